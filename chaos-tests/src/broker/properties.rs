//! Configuration of a test broker. Pure.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
};

use super::acls::SecurePorts;

/// Settings of one broker in a cluster.
#[derive(Debug, Clone)]
pub(super) struct Properties<'a> {
    /// Index in the cluster. The node id is `position + 1`.
    pub(super) position: usize,
    /// Listen address of all brokers.
    pub(super) host: IpAddr,
    pub(super) port: u16,
    /// Number of brokers in the cluster.
    pub(super) brokers: usize,
    /// Controller ports of the first brokers: each is a voter.
    pub(super) controllers: &'a [u16],
    pub(super) proxied: Option<Proxied>,
    /// Listeners that require authentication.
    pub(super) guarded: Option<SecurePorts>,
    /// How long the controller waits for a heartbeat before it fences the broker.
    pub(super) session_ms: u64,
}

/// A second listener, advertised under a proxy's address so that metadata directs the proxy's clients back to the proxy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Proxied {
    pub(super) port: u16,
    pub(super) advertised: SocketAddr,
}

impl Properties<'_> {
    /// Returns `server.properties` for a combined broker and controller, tuned for a quick start: no rebalance delay,
    /// and one partition per internal topic (so one broker coordinates all transactions). Data is replicated to all
    /// brokers, at most three, and acknowledged by a majority.
    pub(super) fn text(&self, directory: &Path) -> String {
        let Self { position, host, port, brokers, controllers, proxied, guarded, session_ms } = self;
        let replicas = (*brokers).min(3);
        let in_sync_min = (*brokers).min(3).div_ceil(2);
        let voters: Vec<String> =
            controllers.iter().zip(1..).map(|(port, id)| format!("{id}@127.0.0.1:{port}")).collect();
        let mut listeners = format!("PLAINTEXT://{host}:{port}");
        let mut roles = "broker";
        if let Some(port) = controllers.get(*position) {
            listeners.push_str(&format!(",CONTROLLER://127.0.0.1:{port}"));
            roles = "broker,controller";
        }
        let mut advertised = format!("PLAINTEXT://{host}:{port}");
        if let Some(Proxied { port, advertised: at }) = proxied {
            listeners.push_str(&format!(",PROXIED://{host}:{port}"));
            advertised.push_str(&format!(",PROXIED://{at}"));
        }
        if let Some(SecurePorts { sasl, certificates }) = guarded {
            let further = format!(",SASL://{host}:{sasl},CERTIFICATES://{host}:{certificates}");
            listeners.push_str(&further);
            advertised.push_str(&further);
        }
        let rights = guarded.map(|_| SecurePorts::text(directory)).unwrap_or_default();
        format!(
            "process.roles={roles}\n\
             node.id={id}\n\
             controller.quorum.voters={voters}\n\
             listeners={listeners}\n\
             advertised.listeners={advertised}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PROXIED:PLAINTEXT,SASL:SASL_SSL,CERTIFICATES:SSL\n\
             controller.listener.names=CONTROLLER\n\
             inter.broker.listener.name=PLAINTEXT\n\
             log.dirs={logs}\n\
             auto.create.topics.enable=false\n\
             num.partitions=1\n\
             default.replication.factor={replicas}\n\
             min.insync.replicas={in_sync_min}\n\
             offsets.topic.replication.factor={replicas}\n\
             offsets.topic.num.partitions=1\n\
             transaction.state.log.replication.factor={replicas}\n\
             transaction.state.log.min.isr={in_sync_min}\n\
             transaction.state.log.num.partitions=1\n\
             share.coordinator.state.topic.replication.factor={replicas}\n\
             share.coordinator.state.topic.min.isr={in_sync_min}\n\
             group.initial.rebalance.delay.ms=0\n\
             broker.session.timeout.ms={session_ms}\n\
             broker.heartbeat.interval.ms=400\n\
             replica.fetch.backoff.ms=50\n\
             broker.rack=rack{position}\n\
             replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n\
             log.cleaner.enable=false\n{rights}",
            id = position + 1,
            voters = voters.join(","),
            logs = directory.join("data").display(),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn three_brokers_replicate_everything_and_need_two_acks() {
        let host = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let one = Properties {
            position: 0,
            host,
            port: 1,
            brokers: 1,
            controllers: &[2],
            proxied: None,
            guarded: None,
            session_ms: 2_000,
        };
        let text = one.text(Path::new("/d"));
        assert!(
            text.contains("\nmin.insync.replicas=1\n") && text.contains("\ndefault.replication.factor=1\n"),
            "{text}"
        );
        let three = Properties { position: 1, brokers: 3, controllers: &[2, 3, 4], ..one };
        let text = three.text(Path::new("/d"));
        assert!(
            text.contains("\nmin.insync.replicas=2\n") && text.contains("\ndefault.replication.factor=3\n"),
            "{text}"
        );
        assert!(
            text.contains("voters=1@127.0.0.1:2,2@127.0.0.1:3,3@127.0.0.1:4\n") && text.contains(":3\nadv"),
            "{text}"
        );
    }
}
