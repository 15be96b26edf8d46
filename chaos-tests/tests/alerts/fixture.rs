//! The fixture of the alert scenarios: three nodes, a broker that can be paused, feeds, and connectors whose metrics are recorded.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use anyhow::{Context as _, Result};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
};
use twinfeed_chaos::harness::{
    Cluster, ClusterOptions, Feed, FeedOptions, Kafka, KafkaOptions, exposition, sleep_for, wait_for,
};
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};
use twinfeed_test_databases::Postgres;

use super::{foreign_producer, scraper::Scraper};

pub(super) const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// Low enough that a brief stall of the machine cannot build a backlog that grows by a hundred per second.
pub(super) const RATE: u64 = 120;
/// Large enough to fill the smallest buffer within seconds.
const SIZE_BYTES: u64 = 2_500;
/// Two paths for each dual connector of the feed, and one for the single connector.
const PATHS: &str = "a,b,c,d,e";
/// All compatibility dialects of the metrics.
const DIALECTS: &str = "conduktor-readme,conduktor-runbook,strimzi";
const STEP_MAX: Duration = Duration::from_secs(40);
/// Long enough for dozens of commits, one of which reveals to an owner that it was fenced.
const NOTICED: Duration = Duration::from_millis(400);
/// Smallest buffer that can be configured.
pub(super) const BUFFER_BYTES_MIN: &str = "1048576";

/// Names of the connectors.
pub(super) const PRICES: &str = "prices";
pub(super) const NARROW: &str = "narrow";
pub(super) const QUIET: &str = "quiet";
pub(super) const SINGLE: &str = "lone";

pub(super) struct AlertFixture {
    pub(super) cluster: Cluster,
    pub(super) kafka: Kafka,
    pub(super) feed: Feed,
    /// A feed that never sends anything.
    quiet: Feed,
    /// Feeds started by a scenario, which stop when it ends.
    pub(super) more: Vec<Feed>,
    pub(super) database: Option<Postgres>,
    pub(super) watch: Scraper,
    topics: u32,
}

impl AlertFixture {
    pub(super) fn open() -> Result<Self> {
        let kafka = Kafka::start(KafkaOptions::Own { proxied: false }, HOST)?;
        let cluster = Cluster::start(ClusterOptions {
            environment: vec![("TWINFEED_METRICS__COMPAT".to_owned(), DIALECTS.to_owned())],
            protected: true,
            ..ClusterOptions::new(kafka.bootstrap())
        })?;
        let options = |rate, more: &[&str]| FeedOptions {
            rate: Some(rate),
            size_bytes: SIZE_BYTES,
            // If a pause followed a repeat, the single connection could be stuck, and its time would stay unknown.
            repeats: 0.0,
            more: more.iter().map(|&word| word.to_owned()).collect(),
            ..FeedOptions::default()
        };
        let feed = Feed::start(cluster.dir(), HOST, &options(RATE, &["--paths", PATHS]))?;
        let quiet = Feed::start(cluster.dir(), HOST, &options(10, &["--silent"]))?;
        let nodes: Vec<_> = cluster.nodes.iter().map(|node| (node.name.clone(), node.http.clone())).collect();
        let watch = Scraper::start(&nodes);
        let mut fixture = Self { cluster, kafka, feed, quiet, more: Vec::new(), database: None, watch, topics: 0 };
        // A new broker's first transaction can take longer than the buffer of `narrow` lasts, so no scenario gets the first connectors.
        fixture.refresh()?;
        Ok(fixture)
    }

    /// Recreates all connectors, without any history, and waits until they are healthy.
    pub(super) fn refresh(&mut self) -> Result<()> {
        self.more.clear();
        for name in [PRICES, NARROW, QUIET, SINGLE] {
            // The connector may not exist.
            let _ = self.cluster.admin.delete(name);
        }
        self.topics += 1;
        self.create(PRICES, [self.feed.url("a"), self.feed.url("b")], &[])?;
        self.create(
            NARROW,
            [self.feed.url("c"), self.feed.url("d")],
            &[("twinfeed.buffer.bytes.max", BUFFER_BYTES_MIN)],
        )?;
        self.create(QUIET, [self.quiet.url("a"), self.quiet.url("b")], &[])?;
        self.create(SINGLE, [self.feed.url("e"), self.feed.url("e")], &[("twinfeed.redundancy", "single")])?;
        self.wait_healthy()
    }

    pub(super) fn topic(&self, connector: &str) -> String {
        format!("{connector}-{}", self.topics)
    }

    pub(super) fn create(&self, name: &str, lines: [String; 2], more: &[(&str, &str)]) -> Result<()> {
        let [first, second] = lines;
        let mut config = vec![
            ("websocket.url", first),
            ("twinfeed.websocket.secondary.url", second),
            ("kafka.topic", self.topic(name)),
            ("websocket.reconnect.interval.ms", "200".to_owned()),
            ("websocket.reconnect.backoff.max.ms", "1000".to_owned()),
            // "Complete through" must advance within the few seconds that are extrapolated.
            ("twinfeed.websocket.ping.interval.ms", "500".to_owned()),
        ];
        config.extend(more.iter().map(|(key, value)| (*key, (*value).to_owned())));
        self.cluster.admin.create(name, &config)
    }

    /// Deletes all records that the connector has written so far.
    pub(super) fn delete_records(&self, connector: &str) -> Result<()> {
        let admin: AdminClient<_> = ClientConfig::new().set("bootstrap.servers", self.kafka.bootstrap()).create()?;
        let mut before = TopicPartitionList::new();
        before.add_partition_offset(&self.topic(connector), 0, Offset::End)?;
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        let deleted = runtime.block_on(admin.delete_records(&before, &AdminOptions::new()))?;
        Ok(deleted.elements().iter().try_for_each(|partition| partition.error())?)
    }

    /// Waits until the cluster and all connectors are healthy.
    pub(super) fn wait_healthy(&self) -> Result<()> {
        self.cluster.wait_settled()?;
        // The idle stream too: until it is redundant, a takeover reports a gap.
        for name in [PRICES, NARROW, QUIET] {
            self.cluster.wait_redundant(name)?;
        }
        self.reaches(SINGLE, |status| status.state() == ConnectorState::Running)
    }

    pub(super) fn status(&self, name: &str) -> Result<ConnectorStatus> {
        self.cluster.admin.connector(name)?.status.context("a connector without status")
    }

    pub(super) fn reaches(&self, name: &str, is_it: impl Fn(&ConnectorStatus) -> bool) -> Result<()> {
        let mut last = None;
        wait_for(name, STEP_MAX, || {
            last = self.status(name).ok();
            last.as_ref().filter(|status| is_it(status)).map(drop)
        })
        .with_context(|| format!("{last:?}"))
    }

    /// Waits until a connector is complete through the present.
    pub(super) fn wait_complete(&self, name: &str) -> Result<()> {
        let now_s = std::time::UNIX_EPOCH.elapsed()?.as_secs_f64();
        let series = format!("twinfeed_complete_through_timestamp_seconds{{connector=\"{name}\"}} ");
        wait_for(&series, STEP_MAX, || {
            let scraped: String = self.cluster.nodes.iter().filter_map(|node| exposition(&node.http).ok()).collect();
            let through_s: f64 = scraped.lines().find_map(|line| line.strip_prefix(&series))?.parse().ok()?;
            (through_s >= now_s).then_some(())
        })
    }

    /// Checks that the metrics, and with them the alerts, show the same connectors at risk as status does.
    pub(super) fn check_agreement(&self) -> Result<()> {
        let mut last = None;
        // The two are read at different moments, and a stream's risk may change in between.
        wait_for("status and metrics to agree", STEP_MAX, || {
            let connectors = self.cluster.admin.status().ok()?.connectors.into_iter();
            let at_risk = connectors.filter(|connector| connector.status.as_ref().is_some_and(|status| status.at_risk));
            let in_status: BTreeSet<String> = at_risk.map(|connector| connector.name).collect();
            let scraped: String = self.cluster.nodes.iter().filter_map(|node| exposition(&node.http).ok()).collect();
            let series = scraped.lines().filter_map(|line| line.strip_prefix("twinfeed_at_risk{connector=\""));
            let in_metrics = series.filter_map(|rest| rest.strip_suffix("\"} 1.0")).map(str::to_owned).collect();
            let (in_status, in_metrics) = last.insert((in_status, in_metrics));
            (in_status == in_metrics).then_some(())
        })
        .with_context(|| format!("at risk in status and in metrics: {last:?}"))
    }

    /// Returns the feed path of the owner's or the standby's subscription of `prices`.
    pub(super) fn path(&self, of_owner: bool) -> Result<String> {
        let status = self.status(PRICES)?;
        let node = if of_owner { &status.owner } else { &status.standby };
        let its = status.subscriptions.iter().find(|line| &line.node == node).context("no subscription")?;
        its.url.rsplit('/').next().map(str::to_owned).context("no path")
    }

    /// Moves the single connector off a node, so that it is unaffected when the node stops.
    pub(super) fn spare(&self, node: &str) -> Result<()> {
        if self.status(SINGLE)?.owner == node {
            let other = self.cluster.nodes.iter().find(|other| other.name != node).context("another node")?;
            self.cluster.admin.failover(SINGLE, &other.name)?;
        }
        Ok(())
    }

    /// Moves `prices` to a node.
    pub(super) fn move_to(&self, node: &str) -> Result<()> {
        self.make_owner(PRICES, node)?;
        self.cluster.wait_redundant(PRICES).map(drop)
    }

    /// Makes a node the owner, unless it already is.
    pub(super) fn make_owner(&self, name: &str, node: &str) -> Result<()> {
        if self.status(name)?.owner == node { Ok(()) } else { self.cluster.admin.failover(name, node).map(drop) }
    }

    /// Fences a connector's owner with a foreign producer, and waits until it has recovered. Kafka does not report fencing
    /// as such in the middle of a commit, so it may take several attempts.
    pub(super) fn fence(&self, name: &str) -> Result<()> {
        let id = format!("twinfeed.{}.{name}", self.cluster.admin.status()?.cluster_id);
        let fenced = || self.cluster.total("twinfeed_producer_fenced_total");
        let before = fenced()?;
        wait_for("a producer to be fenced", STEP_MAX, || {
            foreign_producer::fence(self.kafka.bootstrap(), &id).ok()?;
            sleep_for(NOTICED);
            fenced().ok().filter(|&now| now > before).map(drop)
        })?;
        self.wait_healthy()
    }

    /// Kills a node and waits until the others have noticed.
    pub(super) fn kill(&mut self, node: &str) -> Result<()> {
        let epoch = self.status(PRICES)?.epoch;
        let owned = self.status(PRICES)?.owner == node;
        self.cluster.kill(node)?;
        wait_for("the others to notice", STEP_MAX, || {
            let status = self.cluster.admin.status().ok()?;
            status.members.iter().any(|member| member.name == node && !member.up).then_some(())
        })?;
        if owned { self.reaches(PRICES, |status| status.epoch > epoch) } else { Ok(()) }
    }

    /// Restarts the killed nodes.
    pub(super) fn restart_killed(&mut self) -> Result<()> {
        let down: Vec<String> = self.down();
        down.iter().try_for_each(|node| self.cluster.start_node(node))?;
        self.cluster.wait_settled()
    }

    fn down(&self) -> Vec<String> {
        let nodes = self.cluster.nodes.iter().map(|node| node.name.clone());
        nodes.filter(|node| self.cluster.pid(node).is_err()).collect()
    }

    pub(super) fn seconds(&self, seconds: u64) {
        sleep_for(Duration::from_secs(seconds));
    }
}
