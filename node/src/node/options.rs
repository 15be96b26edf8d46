//! Builds the options of the node's components from its configuration.

use std::time::Duration;

use twinfeed_cluster::{
    coordinator,
    raft::{self, Seal},
    relay,
};
use twinfeed_kafka::kafka;
use twinfeed_model::ids::{ClusterId, Epoch};
use twinfeed_settings::{NodeConfig, PreparedConfig};
use twinfeed_tasks::task::TaskSettings;
use twinfeed_wire::Credentials;

use super::listeners::protection;
use crate::{api, spill::SpillStore, taps::Taps, worker::Settings};

/// Returns the node's Kafka options without a cluster id, which is not known before the first log entry.
pub(super) fn kafka_options(settings: &Settings) -> kafka::Options {
    let properties = settings.kafka_properties.clone();
    let topics = settings.topics.clone();
    kafka::Options { properties, topics, ..kafka::Options::new(ClusterId::default(), &settings.bootstrap) }
}

pub(super) fn task_settings(settings: &Settings, prepared: &PreparedConfig) -> TaskSettings {
    let Settings { node, dial, emit, .. } = settings.clone();
    TaskSettings { node, kafka: kafka_options(settings), dial, files: prepared.connectors.files.clone(), emit }
}

pub(super) fn admin_limits(config: &NodeConfig) -> api::Limits {
    api::Limits {
        message_bytes_max: config.limits.admin_message_bytes_max,
        relayed_bytes_max: config.limits.internal_message_bytes_max.saturating_sub(relay::OVERHEAD_BYTES_MAX),
    }
}

/// Builds the node's policy for feed connections and secret references.
pub(super) fn dial_options(prepared: &PreparedConfig) -> twinfeed_websocket::DialOptions {
    let config = &prepared.config;
    let options = twinfeed_websocket::DialOptions {
        policy: twinfeed_websocket::Policy {
            allow: config.feeds.allow.clone(),
            deny: config.feeds.deny.clone(),
            ports: config.feeds.ports.clone(),
            plain: config.feeds.plain,
        },
        secrets: config.secrets.sources(),
        ..twinfeed_websocket::DialOptions::default()
    };
    options.with_secret_access(prepared.secret_access.clone())
}

pub(super) fn settings(
    prepared: &PreparedConfig,
    topics: kafka::SharedTopicClients,
    emit: coordinator::Emit,
    spills: SpillStore,
) -> Settings {
    let config = &prepared.config;
    Settings {
        node: config.name.clone(),
        bootstrap: config.kafka.bootstrap.clone(),
        kafka_properties: config.kafka.properties.clone(),
        topics,
        openings: kafka::InitPermits::default(),
        message_bytes_max: config.limits.internal_message_bytes_max,
        dial: dial_options(prepared),
        emit,
        taps: Taps::default(),
        spills,
    }
}

pub(super) fn raft_options(config: &NodeConfig, credentials: Option<&Credentials>) -> raft::Options {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    raft::Options {
        data_dir: config.data_dir.clone(),
        name: config.name.clone(),
        zone: config.zone.clone(),
        internal_address: config.listen.advertise_internal.clone(),
        admin_address: config.listen.advertise_admin.clone(),
        initial_members: config.cluster.members.iter().map(|m| (m.name.clone(), m.address.clone())).collect(),
        cluster_name: config.cluster.name.clone(),
        epoch_floor: Epoch(config.cluster.epoch_floor),
        heartbeat_ms: ms(config.cluster.heartbeat),
        election_ms: (ms(config.cluster.election_min), ms(config.cluster.election_max)),
        message_bytes_max: config.limits.internal_message_bytes_max,
        seal: seal(&config.secrets.store_key),
        protection: protection(config.tls.internal, credentials),
        ..raft::Options::default()
    }
}

/// Returns the keys in a secret, which has one on each line.
pub(super) fn seal(keys: &twinfeed_model::secret::Secret) -> Seal {
    Seal::new(keys.expose().lines().filter(|key| !key.is_empty()))
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, sync::Arc};

    use super::*;

    const FILE: &str = r#"
        name = "n1"
        data_dir = "/data"
        zone = "rack-a"
        [cluster]
        epoch_floor = 900
        name = "prod"
        members = ["n1=10.0.0.1:7400", "n2=10.0.0.2:7400", "n3=10.0.0.3:7400"]
        heartbeat = "50ms"
        election_min = "200ms"
        election_max = "250ms"
        dead_after = "900ms"
        [listen]
        internal = "127.0.0.1:0"
        admin = "127.0.0.1:0"
        http = "127.0.0.1:0"
        advertise_internal = "10.0.0.1:7400"
        advertise_admin = "10.0.0.1:9090"
        [kafka]
        bootstrap = "k1:9092,k2:9092"
        properties = { "security.protocol" = "ssl", "client.id" = "a-${env:CARGO_PKG_NAME}" }
        [feeds]
        allow = []
        deny = ["10.1.0.0/16"]
        ports = [443]
        schemes = ["wss"]
        [secrets]
        env_prefix = "CARGO_PKG_N"
        file_root = "/run/secrets"
        store_key = "0123456789abcdef"
        [limits]
        internal_message_bytes_max = "32MiB"
        admin_message_bytes_max = "2MiB"
    "#;

    fn loaded(text: &str) -> twinfeed_settings::LoadedConfig {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text).expect("written");
        twinfeed_settings::load(Some(file.path())).expect("valid")
    }

    #[test]
    fn every_key_of_the_cluster_reaches_raft() {
        let config = loaded(FILE).config;
        let raft = raft_options(&config, None);
        assert_eq!((raft.name.as_str(), raft.zone.as_str(), raft.cluster_name.as_str()), ("n1", "rack-a", "prod"));
        assert_eq!(raft.data_dir, PathBuf::from("/data"));
        assert_eq!(raft.initial_members.len(), 3);
        assert_eq!((raft.heartbeat_ms, raft.election_ms), (50, (200, 250)));
        assert_eq!(raft.epoch_floor, Epoch(900));
        assert_eq!(raft.internal_address, "10.0.0.1:7400");
        assert_eq!(raft.admin_address, "10.0.0.1:9090");
        assert!(raft.seal.has_keys());
        assert_eq!(raft.message_bytes_max, 32 << 20);
        assert_eq!(admin_limits(&config).message_bytes_max, 2 << 20);
        assert_eq!(admin_limits(&config).relayed_bytes_max, 28 << 20);
    }

    #[tokio::test]
    async fn every_key_of_kafka_and_the_feeds_reaches_the_writers() {
        let prepared = loaded(FILE).prepare().await.expect("the references resolve");
        let spills = SpillStore::open(tempfile::tempdir().expect("a directory").path()).expect("empty");
        let settings = settings(&prepared, kafka::SharedTopicClients::default(), Arc::new(|_| {}), spills);
        assert_eq!(settings.bootstrap, "k1:9092,k2:9092");
        assert_eq!(settings.kafka_properties["client.id"], "a-twinfeed-node");
        assert_eq!(settings.kafka_properties["security.protocol"], "ssl");
        assert_eq!(settings.message_bytes_max, 32 << 20);
        let twinfeed_websocket::Policy { allow, deny, ports, plain } = &settings.dial.policy;
        assert_eq!((allow.as_slice(), deny[0].to_string().as_str()), (&[][..], "10.1.0.0/16"));
        assert_eq!((ports.as_slice(), *plain), (&[443..=443][..], false));
        assert_eq!(settings.dial.secrets.env_prefix, "CARGO_PKG_N");
        assert_eq!(settings.dial.secrets.file_root, PathBuf::from("/run/secrets"));
        let error = loaded(&FILE.replace("PKG_NAME", "PKG_NONE")).prepare().await.expect_err("unset");
        assert!(error.to_string().contains("client.id"));
        let error = loaded("kafka.properties.linger.ms = 1").prepare().await.expect_err("not allowed");
        assert!(error.to_string().contains("linger.ms"));
    }
}
