//! The product under a steady load: three nodes, a broker, and for each load a feed, a connector and a topic of its own. It looks
//! from outside, at metrics and at the kernel's account of threads, a second at a time, and only once everything flows.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use twinfeed_proto::admin::ConnectorStatus;

use super::{cpu::Threads, figure::Figure};
use crate::harness::{
    Cluster, ClusterOptions, Distribution, Feed, FeedOptions, Kafka, KafkaOptions, create_topic, delete_topic,
    exposition, let_pass, values, wait_for,
};

const NODES: usize = 3;
/// A stream that takes longer to come up is not kept up with.
const SETTLE_MAX: Duration = Duration::from_secs(10);
/// What was held back is written to the end before the next load comes.
const GONE_MAX: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_secs(1);
const SLICE: Duration = Duration::from_secs(1);
/// Part of what is sent that must arrive within the measured time: a commit may fall just behind its end.
const KEPT_MIN: f64 = 0.95;
/// Between the two lines, as between any two connections.
const SKEW_MS: u64 = 2;
/// Kafka keeps the data of a deleted topic for a minute otherwise, and a run writes more than there may be room for.
const TOPIC: [(&str, &str); 1] = [("file.delete.delay.ms", "1000")];

const RELAYED: &str = "twinfeed_relay_bytes_total";

/// What a connector has to carry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    /// One, or two on two nodes.
    pub(super) lines: usize,
    pub(super) size_bytes: usize,
    pub(super) rate: u64,
    /// Seconds that are measured, each by itself.
    pub(super) seconds: usize,
    /// Between two commits; None leaves it to the writer.
    pub(super) interval_ms: Option<u64>,
}

/// What became of a load.
#[derive(Debug)]
pub(super) struct Carried {
    /// Why it was not kept up with, if so.
    pub(super) fell_behind: Option<String>,
    pub(super) records_per_second: f64,
    /// From the read of the first copy to the answered commit, milliseconds.
    pub(super) latency_p50_ms: Option<f64>,
    pub(super) latency_p99_ms: Option<f64>,
    pub(super) transactions_per_second: f64,
    /// Bytes between the nodes that have a part in the stream, for each byte of a message.
    pub(super) relayed_share: f64,
    /// Processor time of all nodes, microseconds a message.
    pub(super) nodes_us: Option<Figure>,
    pub(super) feed_us: Option<Figure>,
    /// None of a broker elsewhere.
    pub(super) broker_us: Option<Figure>,
    /// Processors that all of them kept busy.
    pub(super) busy_cores: f64,
    /// By thread and by what its node is to the stream, microseconds a message.
    pub(super) threads_us: BTreeMap<String, [f64; NODES]>,
}

/// What a node is to the stream that is measured; the columns of `Carried::threads_us`.
pub(super) const PLACES: [&str; NODES] = ["owner", "standby", "third node"];

/// Who is kept out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shield {
    None,
    /// All listeners of the nodes speak TLS.
    Nodes,
    /// So does Kafka, and asks who comes.
    NodesAndKafka,
}

pub(super) struct Rig {
    kafka: Kafka,
    cluster: Cluster,
}

/// Everything that is counted, at one moment.
struct Moment {
    at: Instant,
    /// In the order of the cluster.
    nodes: Vec<Threads>,
    feed: Threads,
    broker: Threads,
    /// Of the connector, at all nodes, and of what the nodes exchange.
    series: String,
}

impl Rig {
    pub(super) fn start(shield: Shield) -> Result<Self> {
        Self::start_binary("twinfeed", shield)
    }

    pub(super) fn start_binary(binary: &'static str, shield: Shield) -> Result<Self> {
        let guarded = shield == Shield::NodesAndKafka;
        let which = if guarded { KafkaOptions::Guarded { long_lived: true } } else { KafkaOptions::Shared };
        let kafka = Kafka::start(which, IpAddr::V4(Ipv4Addr::LOCALHOST))?;
        let cluster = Cluster::start(ClusterOptions {
            nodes: NODES,
            binary,
            environment: kafka.environment.clone(),
            protected: shield != Shield::None,
            ..ClusterOptions::new(kafka.bootstrap())
        })?;
        Ok(Self { kafka, cluster })
    }

    pub(super) fn bootstrap(&self) -> &str {
        self.kafka.direct()
    }

    /// Processors that the nodes use with nothing to do.
    pub(super) fn idle_cores(&self) -> Result<f64> {
        let before = self.moment("", None)?;
        let_pass(2 * SLICE);
        let now = self.moment("", None)?;
        Ok(now.nodes_ns_since(&before) / now.seconds_since(&before) / 1e9)
    }

    /// A topic for whoever writes without Twinfeed, gone afterwards.
    pub(super) fn with_topic<T>(&mut self, write: impl FnOnce(&str, &str) -> Result<T>) -> Result<T> {
        let topic = next_topic();
        create_topic(self.bootstrap(), &topic, &TOPIC)?;
        let outcome = write(self.bootstrap(), &topic);
        delete_topic(self.bootstrap(), &topic)?;
        outcome
    }

    /// Sets a load up, measures it, and clears it away.
    pub(super) fn carry(&mut self, load: &Load) -> Result<Carried> {
        let cluster = &self.cluster;
        let (topic, bootstrap) = (next_topic(), self.kafka.direct());
        create_topic(bootstrap, &topic, &TOPIC)?;
        let feed = Feed::start(cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), &load.feed())?;
        let redundancy = if load.lines > 1 { "dual" } else { "single" };
        let mut config = vec![
            ("websocket.url", feed.url("a")),
            ("twinfeed.websocket.secondary.url", feed.url("b")),
            ("kafka.topic", topic.clone()),
            ("twinfeed.redundancy", redundancy.to_owned()),
            // Its default would pass for the limit of the machine.
            ("twinfeed.websocket.received.per.second.max", "10000000".to_owned()),
        ];
        config.extend(load.interval_ms.map(|ms| ("twinfeed.commit.interval.ms", ms.to_string())));
        cluster.admin.create(&topic, &config)?;
        let carried = self.measure(load, &topic, &feed);
        self.cluster.admin.delete(&topic)?;
        let own = label(&topic);
        wait_for("the end of the connector", GONE_MAX, || {
            let is_gone = |http: &str| exposition(http).is_ok_and(|text| !text.contains(&own));
            self.cluster.nodes.iter().all(|node| is_gone(&node.http)).then_some(())
        })?;
        drop(feed);
        delete_topic(self.bootstrap(), &topic)?;
        carried
    }

    fn measure(&self, load: &Load, connector: &str, feed: &Feed) -> Result<Carried> {
        wait_for("the stream to flow", SETTLE_MAX, || self.flowing(load, connector))?;
        let_pass(WARM_UP);
        let roles = self.flowing(load, connector).context("the stream did not go on flowing")?;
        let mut moments = vec![self.moment(connector, Some(feed))?];
        for _ in 0..load.seconds {
            let_pass(SLICE);
            moments.push(self.moment(connector, Some(feed))?);
        }
        let after = self.flowing(load, connector);
        let is_steady = after.as_ref().is_some_and(|now| now.owner == roles.owner && now.standby == roles.standby);
        let places = [&roles.owner, &roles.standby].map(|name| self.cluster.nodes.iter().position(|n| n.name == *name));
        let mut carried = Carried::of(&moments, places, load.size_bytes)?;
        carried.fell_behind = carried.fell_behind.or_else(|| {
            let part = carried.records_per_second / load.rate as f64;
            (part < KEPT_MIN).then(|| format!("{:.0} % arrived in time", part * 100.0))
        });
        carried.fell_behind =
            carried.fell_behind.or_else(|| (!is_steady).then(|| "it is not redundant any more".into()));
        // What it has caught up of an earlier backlog is no rate that it was given.
        carried.records_per_second = carried.records_per_second.min(load.rate as f64);
        Ok(carried)
    }

    /// The stream's state, while records arrive and all lines it should have are there.
    fn flowing(&self, load: &Load, connector: &str) -> Option<ConnectorStatus> {
        let connector = self.cluster.admin.connector(connector).ok()?;
        let is_whole = load.lines == 1 || Cluster::says_redundant(&connector);
        connector.status.filter(|status| is_whole && status.records_committed > 0)
    }

    fn moment(&self, connector: &str, feed: Option<&Feed>) -> Result<Moment> {
        let (own, mut series) = (label(connector), String::new());
        let nodes = &self.cluster.nodes;
        for node in nodes {
            let text = exposition(&node.http)?;
            text.lines()
                .filter(|line| line.contains(&own) || line.starts_with(RELAYED))
                .for_each(|line| series.extend([line, "\n"]));
        }
        let of = |pid: Option<u32>| pid.map_or_else(|| Ok(Threads::default()), Threads::of);
        Ok(Moment {
            at: Instant::now(),
            nodes: nodes.iter().map(|node| Threads::of(self.cluster.pid(&node.name)?)).collect::<Result<_>>()?,
            feed: of(feed.map(|feed| feed.process().pid()))?,
            broker: of(self.kafka.pid())?,
            series,
        })
    }
}

/// A name that no other load on the shared broker has.
fn next_topic() -> String {
    static LOADS: AtomicUsize = AtomicUsize::new(0);
    format!("t-bench-{}-{}", std::process::id(), LOADS.fetch_add(1, Ordering::Relaxed))
}

fn label(connector: &str) -> String {
    format!("connector=\"{connector}\"")
}

impl Load {
    fn feed(&self) -> FeedOptions {
        FeedOptions {
            rate: Some(self.rate),
            size_bytes: self.size_bytes as u64,
            repeats: 0.0,
            skew_ms: SKEW_MS,
            jitter_ms: 0,
            subscribers: self.lines,
            ..FeedOptions::default()
        }
    }
}

impl Moment {
    fn seconds_since(&self, earlier: &Self) -> f64 {
        (self.at - earlier.at).as_secs_f64()
    }

    fn nodes_ns_since(&self, earlier: &Self) -> f64 {
        self.nodes.iter().zip(&earlier.nodes).map(|(now, before)| now.sum_since(before)).sum()
    }

    fn all_ns_since(&self, earlier: &Self) -> f64 {
        self.nodes_ns_since(earlier) + self.feed.sum_since(&earlier.feed) + self.broker.sum_since(&earlier.broker)
    }

    /// How much a counter has grown, at all nodes together.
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

impl Carried {
    /// What lies between moments; `places` are the nodes that have a part in the stream.
    fn of(moments: &[Moment], places: [Option<usize>; 2], size_bytes: usize) -> Result<Self> {
        let (first, last) = (moments.first().context("no moment")?, moments.last().context("no moment")?);
        let seconds = last.seconds_since(first);
        let records = last.count_since(first, "twinfeed_records_acked_total");
        ensure!(records > 0.0, "no record arrived");
        // Reports are 50 ms old at worst, which is much of a second and little of all.
        let per_second = records / seconds;
        let lost = ["twinfeed_messages_dropped_total", "twinfeed_gap_events_total"];
        let lost = lost.into_iter().find(|name| last.count_since(first, name) > 0.0);
        let us_each = |of: &dyn Fn(&Moment, &Moment) -> f64| {
            let slices = moments.windows(2);
            Figure::of(slices.map(|pair| of(&pair[1], &pair[0]) / 1e3 / (per_second * pair[1].seconds_since(&pair[0]))))
        };
        let mut threads_us: BTreeMap<String, [f64; NODES]> = BTreeMap::new();
        for (at, (now, before)) in last.nodes.iter().zip(&first.nodes).enumerate() {
            let place = places.iter().position(|place| *place == Some(at)).unwrap_or(NODES - 1);
            for (name, ns) in now.since(before) {
                threads_us.entry(name.to_owned()).or_default()[place] += ns / 1e3 / records;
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
            nodes_us: us_each(&Moment::nodes_ns_since),
            feed_us: us_each(&|now, before| now.feed.sum_since(&before.feed)),
            broker_us: us_each(&|now, before| now.broker.sum_since(&before.broker)).filter(|us| us.median > 0.0),
            busy_cores: last.all_ns_since(first) / seconds / 1e9,
            threads_us,
        })
    }
}
