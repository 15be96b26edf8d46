//! The product under a steady load: three nodes and a broker, with a separate feed, connector and topic for each load.
//! Once the stream flows, metrics and the kernel's thread times are sampled from outside every second.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use twinfeed_proto::admin::ConnectorStatus;

use super::{
    cpu::Threads,
    feed::{self, FeedLoad, StampedFeed},
    figure::Figure,
    topics::Topics,
};
use crate::harness::{
    Cluster, ClusterOptions, Distribution, Kafka, KafkaOptions, exposition, sleep_for, values, wait_for,
};

const NODES: usize = 3;
/// A load whose stream takes longer than this to start counts as not sustained. It includes a subscription's allowance of 4 s.
const SETTLE_MAX: Duration = Duration::from_secs(10 + 4);
/// Timeout for a deleted connector to write its backlog, before the next load starts.
const GONE_MAX: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_secs(1);
const SLICE: Duration = Duration::from_secs(1);
/// Fraction of the sent messages that must arrive within the measured time. The last commit may fall just after it.
pub(super) const KEPT_MIN: f64 = 0.95;

const RELAYED: &str = "twinfeed_relay_bytes_total";

/// The load on one connector.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load<'a> {
    /// Number of subscriptions: one, or two on two nodes.
    pub(super) lines: usize,
    pub(super) size_bytes: usize,
    pub(super) rate: u64,
    /// Number of one-second samples.
    pub(super) seconds: usize,
    /// Further keys of the connector.
    pub(super) keys: &'a [(&'static str, u64)],
}

/// Measurements of one load.
#[derive(Debug)]
pub(super) struct LoadResult {
    /// Reason why the load was not sustained, if any.
    pub(super) fell_behind: Option<String>,
    pub(super) records_per_second: f64,
    /// Time from reading the first copy until the commit is acknowledged, in milliseconds.
    pub(super) latency_p50_ms: Option<f64>,
    pub(super) latency_p99_ms: Option<f64>,
    pub(super) transactions_per_second: f64,
    /// Bytes relayed between the stream's nodes per message byte.
    pub(super) relayed_share: f64,
    /// CPU time of all nodes, in microseconds per message.
    pub(super) nodes_us: Option<Figure>,
    pub(super) feed_us: Option<Figure>,
    /// `None` for an external broker.
    pub(super) broker_us: Option<Figure>,
    /// Cores used by nodes, feed and broker together.
    pub(super) busy_cores: f64,
    /// Microseconds per message, by thread name and node role.
    pub(super) threads_us: BTreeMap<String, [f64; NODES]>,
}

/// Roles of the nodes in the measured stream; the columns of `LoadResult::threads_us`.
pub(super) const ROLES: [&str; NODES] = ["owner", "standby", "third node"];

/// The connections that use TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TlsScope {
    None,
    /// All listeners of the nodes use TLS.
    Nodes,
    /// Kafka also uses TLS, and requires authentication.
    NodesAndKafka,
}

pub(super) struct BenchCluster {
    kafka: Kafka,
    cluster: Cluster,
}

/// A sample of all counters.
struct CounterSample {
    at: Instant,
    /// In the order of `Cluster::nodes`.
    nodes: Vec<Threads>,
    feed: Threads,
    broker: Threads,
    /// The connector's and the relay's metric series, from all nodes.
    series: String,
}

impl BenchCluster {
    pub(super) fn start(tls_scope: TlsScope) -> Result<Self> {
        Self::start_binary("twinfeed", tls_scope)
    }

    pub(super) fn start_binary(binary: &'static str, tls_scope: TlsScope) -> Result<Self> {
        let guarded = tls_scope == TlsScope::NodesAndKafka;
        let which = if guarded { KafkaOptions::Guarded { long_lived: true } } else { KafkaOptions::Shared };
        super::broker::warm()?;
        let kafka = Kafka::start(which, IpAddr::V4(Ipv4Addr::LOCALHOST))?;
        let cluster = Cluster::start(ClusterOptions {
            nodes: NODES,
            binary,
            environment: kafka.environment.clone(),
            protected: tls_scope != TlsScope::None,
            ..ClusterOptions::new(kafka.bootstrap())
        })?;
        Ok(Self { kafka, cluster })
    }

    pub(super) fn bootstrap(&self) -> &str {
        self.kafka.direct()
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Calls `write` with a temporary topic, for producers other than Twinfeed.
    pub(super) fn with_topic<T>(&mut self, write: impl FnOnce(&str, &str) -> Result<T>) -> Result<T> {
        write(self.bootstrap(), &Topics::create(self.bootstrap(), 1)?.names[0])
    }

    /// Sets up a load, measures it and removes it.
    pub(super) fn run_load(&mut self, load: &Load<'_>) -> Result<LoadResult> {
        let cluster = &self.cluster;
        let topics = Topics::create(self.bootstrap(), 1)?;
        let topic = topics.names[0].clone();
        let Load { lines: subscribers, size_bytes, rate, .. } = *load;
        let feed = StampedFeed::start(FeedLoad { streams: 1, rate, size_bytes, subscribers })?;
        let redundancy = if load.lines > 1 { "dual" } else { "single" };
        let mut config = vec![
            ("websocket.url", feed.url(0)),
            ("kafka.topic", topic.clone()),
            ("twinfeed.redundancy", redundancy.to_owned()),
            // The default limit would be mistaken for the limit of the machine.
            ("twinfeed.websocket.received.per.second.max", "10000000".to_owned()),
        ];
        config.extend(load.keys.iter().map(|(key, value)| (*key, value.to_string())));
        cluster.admin.create(&topic, &config)?;
        let carried = self.measure(load, &topic);
        self.cluster.admin.delete(&topic)?;
        let own = label(&topic);
        wait_for("the connector to stop", GONE_MAX, || {
            let is_gone = |http: &str| exposition(http).is_ok_and(|text| !text.contains(&own));
            self.cluster.nodes.iter().all(|node| is_gone(&node.http)).then_some(())
        })?;
        carried
    }

    fn measure(&self, load: &Load<'_>, connector: &str) -> Result<LoadResult> {
        wait_for("the stream to flow", SETTLE_MAX, || self.flowing(load, connector))?;
        sleep_for(WARM_UP);
        let roles = self.flowing(load, connector).context("the stream stopped flowing")?;
        let mut moments = vec![self.sample(connector)?];
        for _ in 0..load.seconds {
            sleep_for(SLICE);
            moments.push(self.sample(connector)?);
        }
        let after = self.flowing(load, connector);
        let is_steady = after.as_ref().is_some_and(|now| now.owner == roles.owner && now.standby == roles.standby);
        let role_nodes =
            [&roles.owner, &roles.standby].map(|name| self.cluster.nodes.iter().position(|n| n.name == *name));
        let mut carried = LoadResult::of(&moments, role_nodes, load.size_bytes)?;
        carried.fell_behind = carried.fell_behind.or_else(|| {
            let part = carried.records_per_second / load.rate as f64;
            (part < KEPT_MIN).then(|| format!("{:.0} % arrived in time", part * 100.0))
        });
        carried.fell_behind =
            carried.fell_behind.or_else(|| (!is_steady).then(|| "the stream is no longer redundant".into()));
        // Catching up on an earlier backlog must not count as a rate above the offered one.
        carried.records_per_second = carried.records_per_second.min(load.rate as f64);
        Ok(carried)
    }

    /// Returns the stream's status if it has committed records and has all its subscriptions.
    fn flowing(&self, load: &Load<'_>, connector: &str) -> Option<ConnectorStatus> {
        let connector = self.cluster.admin.connector(connector).ok()?;
        let is_whole = load.lines == 1 || Cluster::shows_redundant(&connector);
        connector.status.filter(|status| is_whole && status.records_committed > 0)
    }

    fn sample(&self, connector: &str) -> Result<CounterSample> {
        let own = label(connector);
        let mut series = String::new();
        let nodes = &self.cluster.nodes;
        for node in nodes {
            let text = exposition(&node.http)?;
            text.lines()
                .filter(|line| line.contains(&own) || line.starts_with(RELAYED))
                .for_each(|line| series.extend([line, "\n"]));
        }
        Ok(CounterSample {
            at: Instant::now(),
            nodes: nodes.iter().map(|node| Threads::of(self.cluster.pid(&node.name)?)).collect::<Result<_>>()?,
            feed: Threads::of(std::process::id())?.filtered(|_, name| name == feed::THREAD),
            broker: self.kafka.pid().map_or_else(|| Ok(Threads::default()), Threads::of)?,
            series,
        })
    }
}

fn label(connector: &str) -> String {
    format!("connector=\"{connector}\"")
}

impl CounterSample {
    fn seconds_since(&self, earlier: &Self) -> f64 {
        (self.at - earlier.at).as_secs_f64()
    }

    fn nodes_ns_since(&self, earlier: &Self) -> f64 {
        self.nodes.iter().zip(&earlier.nodes).map(|(now, before)| now.sum_since(before)).sum()
    }

    fn all_ns_since(&self, earlier: &Self) -> f64 {
        self.nodes_ns_since(earlier) + self.feed.sum_since(&earlier.feed) + self.broker.sum_since(&earlier.broker)
    }

    /// Returns the increase of a counter, summed over all nodes.
    fn count_since(&self, earlier: &Self, name: &str) -> f64 {
        let sum = |moment: &Self| values(&moment.series, name).iter().sum::<f64>();
        sum(self) - sum(earlier)
    }

    fn latency(&self) -> Distribution {
        let mut latency = Distribution::default();
        latency.add(&self.series, "twinfeed_end_to_end_latency_seconds");
        latency
    }
}

impl LoadResult {
    /// Computes the results from samples; `role_nodes` holds the node indexes of owner and standby.
    fn of(moments: &[CounterSample], role_nodes: [Option<usize>; 2], size_bytes: usize) -> Result<Self> {
        let first = moments.first().context("no sample")?;
        let last = moments.last().context("no sample")?;
        let seconds = last.seconds_since(first);
        let records = last.count_since(first, "twinfeed_records_acked_total");
        ensure!(records > 0.0, "no record arrived");
        // Reports lag by up to 50 ms, too much for a one-second slice, so use the rate of the whole measurement.
        let per_second = records / seconds;
        let lost = ["twinfeed_messages_dropped_total", "twinfeed_gap_events_total"];
        let lost = lost.into_iter().find(|name| last.count_since(first, name) > 0.0);
        let us_each = |of: &dyn Fn(&CounterSample, &CounterSample) -> f64| {
            let slices = moments.windows(2);
            Figure::of(slices.map(|pair| of(&pair[1], &pair[0]) / 1e3 / (per_second * pair[1].seconds_since(&pair[0]))))
        };
        let mut threads_us: BTreeMap<String, [f64; NODES]> = BTreeMap::new();
        for (at, (now, before)) in last.nodes.iter().zip(&first.nodes).enumerate() {
            let slot = role_nodes.iter().position(|slot| *slot == Some(at)).unwrap_or(NODES - 1);
            for (name, ns) in now.since(before) {
                threads_us.entry(name.to_owned()).or_default()[slot] += ns / 1e3 / records;
            }
        }
        let latency = last.latency().since(&first.latency());
        Ok(Self {
            fell_behind: lost.map(|name| format!("{name} grew")),
            records_per_second: per_second,
            latency_p50_ms: latency.quantile_ms(0.5),
            latency_p99_ms: latency.quantile_ms(0.99),
            transactions_per_second: last.count_since(first, "twinfeed_commit_duration_seconds_count") / seconds,
            relayed_share: last.count_since(first, RELAYED) / records / size_bytes as f64,
            nodes_us: us_each(&CounterSample::nodes_ns_since),
            feed_us: us_each(&|now, before| now.feed.sum_since(&before.feed)),
            broker_us: us_each(&|now, before| now.broker.sum_since(&before.broker)).filter(|us| us.median > 0.0),
            busy_cores: last.all_ns_since(first) / seconds / 1e9,
            threads_us,
        })
    }
}
