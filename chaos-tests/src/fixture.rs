//! The fixture of every scenario: broker, nodes, feed, a redundant connector and a verifier, plus the collected observations.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    rc::Rc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, ensure};
use twinfeed_proto::admin::TargetState;

use crate::{
    harness::{
        Cluster, ClusterOptions, Feed, FeedOptions, Kafka, KafkaOptions, LiveConsumer, OLD_NODE, Silence, StreamId,
        Verifier, VerifierReport, contents, network::Network, wait_for,
    },
    invariants::CONVERGENCE_MS_MAX,
    observation::{Fault, Observation, Recovery, RedundancyPoll, SilentSubscription},
    scenario::Scale,
    testing::unique,
};

/// Name of the main connector of every scenario.
pub const CONNECTOR: &str = "prices";
/// Minimum messages per second for a fault to be meaningful. For a slower feed, half of its rate is required.
const TRAFFIC_MIN: f64 = 100.0;
/// Maximum number of missing message ranges printed after a failure.
const MISSING_SHOWN_MAX: usize = 10;
/// A silence that begins later than this after the end of a fault is not attributed to it.
const SILENCE_BEGINS_MS_MAX: u64 = 5_000;
/// `twinfeed verify` lists this many silences, the longest first, and none below this length.
const SILENCES_LISTED_MAX: usize = 100;
const SILENCE_LISTED_MS_MIN: u64 = 25;
const FINISHED_MAX: Duration = Duration::from_secs(60);
const VERDICT_MAX: Duration = Duration::from_secs(120);
/// Timeout of the verifier for missing messages.
pub const VERIFIER_TIMEOUT: Duration = Duration::from_secs(15);
/// The same timeout where a broker may be killed: on a busy machine an owner can take 23 s to write again.
const VERIFIER_TIMEOUT_WITH_BROKER: Duration = Duration::from_secs(45);
/// Timeout for up to a thousand connectors to become redundant.
const ALL_REDUNDANT_MAX: Duration = Duration::from_secs(120);
/// Feed paths that are silenced before the first subscriber connects.
pub const SILENT_PATHS: [&str; 2] = ["c", "d"];
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// Settings of a fixture.
#[derive(Debug, Clone)]
pub struct FixtureOptions {
    pub feed: FeedOptions,
    pub nodes: usize,
    /// The Kafka that the nodes write to.
    pub kafka: KafkaOptions,
    /// Gives each node a network namespace, so that it can be partitioned. Needs root.
    pub network: bool,
    /// Number of further connectors, named `shared-1` and so on, that subscribe to the same feed.
    pub sharing: usize,
    /// The further connectors were added by `--streams`, not by the scenario. Each fault also waits until they are redundant.
    pub unbidden: bool,
    /// Creates the further connectors once the first is redundant, so that each starts in the middle of the feed.
    pub on_running_feed: bool,
    /// Creates the further connectors stopped.
    pub declared: bool,
    /// Number of topics that the further connectors share; `None` gives each its own. See `Fixture::topic_of`.
    pub topics: Option<usize>,
    /// The further connectors subscribe to silent paths of the feed.
    pub quiet: bool,
    /// Set from the run's settings.
    pub scale: Scale,
    /// Further configuration of the connector. FEED stands for the feed's address, TOPIC for the name of the connector's topic.
    pub connector: Vec<(&'static str, String)>,
    /// Suffixes, appended to the main topic's name, of other topics that hold the stream's records and are verified with it.
    pub further_topics: Vec<String>,
    /// Sends messages on which the transforms fail to a dead letter topic, which is verified with the others.
    pub dead_letters: bool,
    /// Environment of every node.
    pub environment: Vec<(String, String)>,
    /// Runs the node binary with failpoints and seeded bugs.
    pub faulty_node: bool,
    /// The nodes start with the binary of an older release.
    pub old_node: bool,
    /// A seeded bug to enable on every node.
    pub bug: Option<String>,
    /// Enables TLS and authentication on all listeners.
    pub protected: bool,
}

impl Default for FixtureOptions {
    fn default() -> Self {
        Self {
            feed: FeedOptions::default(),
            nodes: 3,
            kafka: KafkaOptions::Shared,
            network: false,
            sharing: 0,
            unbidden: false,
            on_running_feed: false,
            declared: false,
            topics: None,
            quiet: false,
            scale: Scale::Quick,
            connector: Vec::new(),
            further_topics: Vec::new(),
            dead_letters: false,
            environment: Vec::new(),
            faulty_node: false,
            old_node: false,
            bug: None,
            protected: false,
        }
    }
}

impl FixtureOptions {
    /// Returns the number of running connectors.
    pub fn running(&self) -> usize {
        if self.declared { 1 } else { 1 + self.sharing }
    }

    fn node_binary(&self) -> &'static str {
        match (self.faulty_node, self.old_node) {
            (true, _) => "twinfeed-faulty",
            (false, true) => OLD_NODE,
            (false, false) => "twinfeed",
        }
    }

    /// Returns the names and configurations of the further connectors, based on those of the first.
    fn further_connectors(
        &self,
        topic: &str,
        config: &[(&'static str, String)],
        feed: &Feed,
    ) -> Vec<(String, Vec<(&'static str, String)>)> {
        let one = |n| {
            // The last value of a key wins.
            let mut config = config.to_vec();
            config.push(("kafka.topic", topic_of(topic, self.topics, n)));
            if self.quiet {
                config.push(("websocket.url", feed.url(SILENT_PATHS[0])));
                config.push(("twinfeed.websocket.secondary.url", feed.url(SILENT_PATHS[1])));
            }
            (further_connector_name(n), config)
        };
        (1..=self.sharing).map(one).collect()
    }

    /// Returns the comma-separated topics that hold the stream's records. Adds the dead letter keys to `config` if needed.
    fn verified_topics(&self, topic: &str, config: &mut Vec<(&'static str, String)>) -> String {
        let mut judged = vec![topic.to_owned()];
        judged.extend(self.further_topics.iter().map(|further| format!("{topic}{further}")));
        if self.dead_letters {
            let letters = format!("{topic}-dead");
            config.push(("errors.tolerance", "all".to_owned()));
            config.push(("errors.deadletterqueue.topic.name", letters.clone()));
            judged.push(letters);
        }
        judged.join(",")
    }
}

/// A fixture: a running cluster under traffic, and the record of the faults injected into it.
#[derive(Debug)]
pub struct Fixture {
    pub cluster: Cluster,
    pub feed: Feed,
    pub topic: String,
    pub kafka: Kafka,
    pub scale: Scale,
    /// Seed of the feed and of all random choices.
    pub seed: u64,
    /// See `FixtureOptions::topics`.
    topics: Option<usize>,
    unbidden: bool,
    network: Option<Rc<Network>>,
    /// The scenario's observations, including its own findings and figures.
    pub seen: Observation,
    verifier: Verifier,
    last_fault: String,
    traffic_min: f64,
    /// A bug is seeded, so failures are expected and their logs are not kept.
    broken_on_purpose: bool,
}

impl Fixture {
    /// Starts everything and waits until all streams are redundant.
    pub fn start(options: &FixtureOptions) -> Result<Self> {
        let topic = unique("t");
        let names: Vec<String> = (1..=options.nodes).map(|n| format!("n{n}")).collect();
        let network = options.network.then(|| Network::start(&names)).transpose()?.map(Rc::new);
        let host = IpAddr::V4(network.as_ref().map_or(Ipv4Addr::LOCALHOST, |network| network.gateway()));
        let kafka = Kafka::start(options.kafka, host)?;
        let mut environment = options.environment.clone();
        environment.extend(kafka.environment.iter().cloned());
        environment.extend(options.bug.iter().map(|bug| ("TWINFEED_SEEDED_BUG".to_owned(), bug.clone())));
        let cluster = Cluster::start(ClusterOptions {
            nodes: options.nodes,
            bootstrap: kafka.bootstrap().to_owned(),
            binary: options.node_binary(),
            environment,
            network: network.clone(),
            protected: options.protected,
        })?;
        let feed = Feed::start(cluster.dir(), host, &options.feed)?;
        if options.quiet {
            SILENT_PATHS.iter().try_for_each(|path| feed.silence(path))?;
        }
        let mut config = feed.connector(&topic);
        config.push(("websocket.reconnect.interval.ms", "200".to_owned()));
        let here = |value: &str| value.replace("FEED", &feed.address).replace("TOPIC", &topic);
        config.extend(options.connector.iter().map(|(key, value)| (*key, here(value))));
        let judged = options.verified_topics(&topic, &mut config);
        cluster.admin.create(CONNECTOR, &config)?;
        if options.on_running_feed {
            cluster.wait_redundant(CONNECTOR)?;
        }
        let memory_before = cluster.memory_mb();
        let creating = Instant::now();
        let target = if options.declared { TargetState::Stopped } else { TargetState::Running };
        cluster.admin.create_all(&options.further_connectors(&topic, &config, &feed), target)?;
        let timeout =
            if matches!(options.kafka, KafkaOptions::Shared) { VERIFIER_TIMEOUT } else { VERIFIER_TIMEOUT_WITH_BROKER };
        let verifier = Verifier::start(cluster.dir(), kafka.direct(), &judged, &feed, timeout)?;
        let created = Instant::now();
        cluster.wait_redundant(CONNECTOR)?;
        cluster.wait_all_redundant(options.running(), ALL_REDUNDANT_MAX)?;
        let seen = initial_observation(options.sharing, [creating, created], memory_before);
        let broken_on_purpose = options.bug.is_some();
        let scale = options.scale;
        let traffic_min = options.feed.rate.map_or(TRAFFIC_MIN, |rate| TRAFFIC_MIN.min(rate as f64 / 2.0));
        Ok(Self {
            cluster,
            feed,
            topic,
            kafka,
            scale,
            seed: options.feed.seed,
            topics: options.topics,
            unbidden: options.unbidden,
            network,
            seen,
            verifier,
            last_fault: String::new(),
            traffic_min,
            broken_on_purpose,
        })
    }

    /// Starts an additional feed on loopback.
    pub fn further_feed(&self, options: &FeedOptions) -> Result<Feed> {
        Feed::start(self.cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), options)
    }

    /// Returns the topic of the connector `further_connector_name(n)`.
    pub fn topic_of(&self, n: usize) -> String {
        topic_of(&self.topic, self.topics, n)
    }

    /// Returns the topics of all connectors.
    pub fn topics(&self) -> BTreeSet<String> {
        (1..=self.seen.further_connectors).map(|n| self.topic_of(n)).chain([self.topic.clone()]).collect()
    }

    /// Starts a consumer of all connectors' topics. None of the connectors may be silent.
    pub fn start_consumer(&self) -> Result<LiveConsumer> {
        LiveConsumer::start(self.kafka.direct(), &self.topics(), 1 + self.seen.further_connectors)
    }

    /// Returns the nodes' private network.
    ///
    /// # Errors
    /// If `FixtureOptions::network` was not set.
    pub fn network(&self) -> Result<Rc<Network>> {
        self.network.clone().context("this fixture has no private network: set StageOptions::network")
    }

    /// Waits until enough traffic flows for a fault to be meaningful.
    pub fn wait_traffic(&self) -> Result<()> {
        wait_for("traffic before the fault", Duration::from_secs(30), || {
            let connector = self.cluster.admin.connector(CONNECTOR).ok()?;
            (connector.status?.records_per_second > self.traffic_min).then_some(())
        })
        .map_err(|error| self.explain(error))
    }

    /// Returns the stream's progress as the leader sees it. It increases with every commit and every new owner.
    fn progress(&self) -> Option<(u64, u64)> {
        let status = self.cluster.admin.connector(CONNECTOR).ok()?.status?;
        Some((status.epoch, status.records_committed))
    }

    /// Waits until the stream makes progress. It takes two increases, because the first may reflect work done before a
    /// fault that has just ended.
    pub fn wait_progress(&self) -> Result<()> {
        for _ in 0..2 {
            let before = wait_for("the status of the stream", PROGRESS_TIMEOUT, || self.progress());
            let before = before.map_err(|error| self.explain(error))?;
            wait_for("the stream to make progress", PROGRESS_TIMEOUT, || (self.progress()? > before).then_some(()))
                .map_err(|error| self.explain(error))?;
        }
        Ok(())
    }

    /// Records that a fault begins now.
    pub fn fault(&mut self, what: &str) {
        self.last_fault = what.to_owned();
        let at_ms = wall_ms();
        self.seen.faults.push(Fault { what: what.to_owned(), at_ms, over_at_ms: at_ms });
    }

    /// Records that the latest fault has lasted until now.
    pub fn fault_over(&mut self) {
        if let Some(fault) = self.seen.faults.last_mut() {
            fault.over_at_ms = wall_ms();
        }
    }

    /// Returns the number of faults recorded so far.
    pub fn faults(&self) -> usize {
        self.seen.faults.len()
    }

    /// Records a failed check of the scenario itself.
    pub fn add_finding(&mut self, what: String) {
        self.seen.findings.push(what);
    }

    /// Polls whether the stream is redundant, and records the result for the subscription that fell silent at `since`.
    pub fn poll_redundancy(&self, subscription: &mut SilentSubscription, since: Instant) {
        let after_ms = since.elapsed().as_millis() as u64;
        if let Ok(connector) = self.cluster.admin.connector(CONNECTOR) {
            subscription.looks.push(RedundancyPoll { after_ms, redundant: Cluster::shows_redundant(&connector) });
        }
    }

    /// Waits until the stream is redundant, and returns its owner, standby and epoch.
    pub fn roles(&self) -> Result<Roles> {
        if self.unbidden {
            self.cluster.wait_all_redundant(1 + self.seen.further_connectors, ALL_REDUNDANT_MAX)?;
        }
        let connector = self.cluster.wait_redundant(CONNECTOR)?;
        let status = connector.status.context("a connector without status")?;
        ensure!(!status.owner.is_empty(), "no owner");
        Ok(Roles { owner: status.owner, standby: status.standby, epoch: status.epoch })
    }

    /// Waits for an owner of a later epoch that delivers.
    pub fn wait_new_owner(&self, epoch: u64) -> Result<Roles> {
        wait_for("a new owner that delivers", Duration::from_secs(30), || {
            let status = self.cluster.admin.connector(CONNECTOR).ok()?.status?;
            let running = status.state() == twinfeed_proto::admin::ConnectorState::Running;
            (status.epoch > epoch && running).then_some(Roles {
                owner: status.owner,
                standby: status.standby,
                epoch: status.epoch,
            })
        })
        .map_err(|error| self.explain(error))
    }

    /// Waits until the surviving nodes have a leader that reports this node as down.
    pub fn wait_down(&self, name: &str) -> Result<()> {
        wait_for("the others to notice", Duration::from_secs(30), || {
            let status = self.cluster.admin.status().ok()?;
            let down = status.members.iter().any(|m| m.name == name && !m.up);
            (down && !status.leader.is_empty() && status.leader != name).then_some(())
        })
        .map_err(|error| self.explain(error))
    }

    /// Moves the stream to this node, make-before-break.
    pub fn move_to(&self, node: &str) -> Result<()> {
        self.cluster.admin.failover(CONNECTOR, node).map_err(|error| self.explain(error))?;
        self.cluster.wait_redundant(CONNECTOR).map(drop)
    }

    /// Waits until all running nodes are up under one leader and the stream is redundant. Records the time, and returns
    /// whether that happened within the limit.
    pub fn converge(&mut self) -> bool {
        let since = Instant::now();
        let limit = Duration::from_millis(CONVERGENCE_MS_MAX);
        let settled = wait_for("one leader, all nodes, a redundant stream", limit, || {
            self.cluster.is_settled().then_some(())?;
            self.cluster.is_redundant(CONNECTOR)
        });
        self.cluster.sample_nodes();
        let why = settled.as_ref().err().map(|error| format!("{:#}", self.cluster.explain_briefly(error)));
        let took_ms = settled.is_ok().then(|| since.elapsed().as_millis() as u64);
        let after = self.last_fault.clone();
        self.seen.recoveries.push(Recovery { after, took_ms, why: why.unwrap_or_default() });
        took_ms.is_some()
    }

    /// Adds the cluster's status, events and logs to an error.
    pub fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        self.cluster.explain(error)
    }

    /// Ends the feed, and checks that every connector has written the same records, in the same order, as the verified one.
    pub fn compare_streams(&mut self) -> Result<()> {
        self.feed.finish()?;
        self.feed.wait_finished(FINISHED_MAX)?;
        let sent = self.feed.ledger()?.sent();
        let connectors = 1 + self.seen.further_connectors;
        let contents = contents(self.kafka.direct(), self.topics(), (connectors, sent))?;
        let verified = contents.get(&self.topic).and_then(|streams| streams.values().next()).copied();
        let streams =
            || contents.iter().flat_map(|(topic, streams)| streams.iter().map(move |(id, has)| (topic, id, has)));
        for (topic, id, content) in streams().filter(|(.., content)| Some(**content) != verified) {
            let has = content.records;
            let what = if content.records == sent { "which differ from" } else { "instead of" };
            let id = id.map(StreamId::argument).unwrap_or_default();
            self.add_finding(format!(
                "stream {id} wrote {has} records to {topic}, {what} the {sent} messages in order"
            ));
        }
        if streams().count() != connectors {
            self.add_finding(format!("{connectors} connectors wrote {} streams", streams().count()));
        }
        Ok(())
    }

    /// Ends the feed, waits for the last record, and returns the complete observation.
    pub fn close(self) -> Result<Observation> {
        self.feed.finish()?;
        // Broker and network must live to the end of this function: the verifier and the event query need them.
        let Self { mut cluster, feed, verifier, mut seen, kafka: _kafka, network: _network, broken_on_purpose, .. } =
            self;
        let books = verifier.verdict(VERDICT_MAX).map_err(|error| cluster.explain(error))?;
        // Include the scenario's results from other topics.
        seen.books = books.and(seen.books);
        drop(feed);
        seen.events = cluster.admin.events().unwrap_or_default();
        cluster.sample_nodes();
        seen.nodes = cluster.node_histories();
        seen.silence_ms = silences(&seen.books, &seen.faults);
        let broken = seen.books.lost + seen.books.duplicated + seen.books.reordered + seen.books.zombies > 0;
        let unsettled = seen.recoveries.iter().any(|r| r.took_ms.is_none());
        if (broken || unsettled) && !broken_on_purpose {
            seen.events.iter().for_each(|event| eprintln!("{event}"));
            seen.books.missing.iter().take(MISSING_SHOWN_MAX).for_each(|missing| eprintln!("{missing}"));
            cluster.keep();
        }
        Ok(seen)
    }
}

/// Returns the initial observation. The further connectors were created between the two instants and are redundant now.
fn initial_observation(
    further_connectors: usize,
    [creating, created]: [Instant; 2],
    memory_before_mb: f64,
) -> Observation {
    let mut seen = Observation { further_connectors, ..Observation::default() };
    if further_connectors > 0 {
        seen.figures.insert("all_redundant_ms".to_owned(), created.elapsed().as_millis() as f64);
        let a_second = further_connectors as f64 / (created - creating).as_secs_f64();
        seen.figures.insert("created_per_second".to_owned(), a_second.round());
        seen.figures.insert("memory_before_mb".to_owned(), memory_before_mb);
    }
    seen
}

fn topic_of(first: &str, topics: Option<usize>, n: usize) -> String {
    format!("{first}-{}", topics.map_or(n, |topics| (n - 1) % topics + 1))
}

/// Returns the name of a further connector, numbered from 1.
pub fn further_connector_name(n: usize) -> String {
    format!("shared-{n}")
}

/// The stream's role assignment.
#[derive(Debug, Clone)]
pub struct Roles {
    pub owner: String,
    pub standby: String,
    pub epoch: u64,
}

/// Returns the longest silence of each fault. A silence belongs to the last fault before its end. A fault without a listed
/// silence gets the longest one that the verifier could have omitted from its list.
fn silences(books: &VerifierReport, faults: &[Fault]) -> Vec<u64> {
    let unlisted_ms = books.silences.get(SILENCES_LISTED_MAX - 1).map_or(SILENCE_LISTED_MS_MIN, |shortest| shortest.ms);
    let around = |n: usize| {
        let fault = faults[n].at_ms;
        let over = faults[n].over_at_ms;
        let until = faults.get(n + 1).map_or(u64::MAX, |next| next.at_ms);
        let its =
            |s: &&Silence| (fault..until).contains(&(s.from_ms + s.ms)) && s.from_ms < over + SILENCE_BEGINS_MS_MAX;
        books.silences.iter().filter(its).map(|s| s.ms).max().unwrap_or(unlisted_ms)
    };
    (0..faults.len()).map(around).collect()
}

pub(crate) fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_belongs_to_the_last_fault_before_its_end() {
        let fault = |at_ms| Fault { what: "kill".to_owned(), at_ms, over_at_ms: at_ms };
        let silence = |from_ms, ms| Silence { from_ms, ms };
        let silent = vec![silence(990, 60), silence(1_500, 40), silence(9_000, 500), silence(100, 30)];
        let books = VerifierReport { silences: silent, ..VerifierReport::default() };
        assert_eq!(silences(&books, &[fault(1_000), fault(2_000)]), [60, 25]);
        let full = VerifierReport { silences: vec![silence(100, 80); 100], ..VerifierReport::default() };
        assert_eq!(silences(&full, &[fault(1_000)]), [80]);
    }
}
