//! One connector under test, with its own server and topic, and the steps that the tests share.

use std::{
    cell::{Cell, RefCell},
    sync::MutexGuard,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use twinfeed_chaos::{
    harness::{Admin, ClusterEvent, LATENCY_SLACK_MS, TopicReader, sleep_for},
    testing::{ScriptedServer, TestCluster, unique},
};
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::completeness::{
    exchange::{ALL_SYMBOLS, Condition, Exchange, FeedOptions, Path, now_ms},
    oracle::{Comparison, Gap, Outcome, Topic},
};

/// Keys of a connector. The last value of a key wins.
pub(crate) type Keys<'a> = &'a [(&'a str, &'a str)];

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(75);
/// A wait pauses for five times as long as its condition took, within these bounds, to leave the machine to the nodes.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The status lags behind the connections. Once they are this old, it describes them and not their predecessors.
const CONNECTION_AGE_MS_MIN: u64 = 1_000;
/// The rate of a feed that is neither quiet nor fast.
pub(crate) const ORDINARY_RATE: f64 = 20.0;
/// The length of the traffic with which a test ends, so that late duplicates and gaps come to light.
const LAST_TRAFFIC: Duration = Duration::from_secs(2);
const EVENTS_SHOWN_MAX: usize = 40;

const DEFAULT_KEYS: Keys<'static> = &[
    ("websocket.reconnect.backoff.max.ms", "500"),
    ("twinfeed.commit.interval.ms", "500"),
    ("twinfeed.writer", "own"),
];
pub(crate) const SINGLE: (&str, &str) = ("twinfeed.redundancy", "single");
pub(crate) const ACKNOWLEDGED: (&str, &str) = ("twinfeed.websocket.subscription.ack.match", "/type=subscribed");
pub(crate) const SEQUENCE_MODE: Keys<'static> = &[
    ("twinfeed.dedup.mode", "sequence"),
    ("twinfeed.dedup.sequence.field", "/seq"),
    ("twinfeed.dedup.sequence.by", "/symbol"),
];
pub(crate) const SUBSCRIPTIONS_KEY: &str = "twinfeed.websocket.subscription.messages";

pub(crate) struct Stream {
    /// The name of the connector and of its topic.
    pub(crate) name: String,
    pub(crate) admin: Admin,
    pub(crate) server: ScriptedServer<Exchange>,
    paths: &'static [Path],
    /// The number of subscription messages that a connection sends.
    pub(crate) subscriptions: Cell<usize>,
    /// The id of the first message that must be in the topic.
    pub(crate) owed_from: Cell<usize>,
    reader: RefCell<TopicReader>,
    topic: RefCell<Topic>,
}

impl Stream {
    /// Starts a server that publishes nothing yet, and creates its connector.
    pub(crate) fn create(cluster: &TestCluster, feed: FeedOptions, keys: Keys<'_>) -> Result<Self> {
        Self::create_on(cluster, ScriptedServer::start(Exchange::new(feed)), keys)
    }

    /// Creates a connector. It subscribes to each order book with a message of its own, and to other feeds with one.
    pub(crate) fn create_on(cluster: &TestCluster, server: ScriptedServer<Exchange>, keys: Keys<'_>) -> Result<Self> {
        let name = unique("complete");
        let feed = server.script().options.clone();
        let subscriptions = if feed.is_book { feed.symbols } else { vec![ALL_SYMBOLS.to_owned()] };
        let mut config = vec![
            ("websocket.url", server.url(Path::Primary.name())),
            ("kafka.topic", name.clone()),
            (SUBSCRIPTIONS_KEY, serde_json::to_string(&subscriptions)?),
        ];
        let is_single = keys.contains(&SINGLE);
        if !is_single {
            config.push(("twinfeed.websocket.secondary.url", server.url(Path::Secondary.name())));
        }
        config.extend(DEFAULT_KEYS.iter().chain(keys).map(|(key, value)| (*key, (*value).to_owned())));
        let admin = Admin::new(cluster.nodes.iter().map(|node| node.admin.clone()).collect())?;
        cluster.create(&name, &config);
        Ok(Self {
            reader: RefCell::new(TopicReader::new(cluster.bootstrap(), &name)?),
            name,
            admin,
            server,
            paths: if is_single { &[Path::Primary] } else { &Path::BOTH },
            subscriptions: Cell::new(subscriptions.len()),
            owed_from: Cell::new(0),
            topic: RefCell::default(),
        })
    }

    /// Creates a connector, starts the flow once it has subscribed, and waits for records and for any redundancy.
    pub(crate) fn flowing(cluster: &TestCluster, feed: FeedOptions, keys: Keys<'_>, per_second: f64) -> Result<Self> {
        let stream = Self::create(cluster, feed, keys)?;
        stream.wait_subscribed()?;
        stream.exchange().start_flow(per_second);
        stream.wait_written(0)?;
        if stream.paths.len() > 1 {
            stream.wait_redundant()?;
        }
        Ok(stream)
    }

    pub(crate) fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.server.script()
    }

    pub(crate) fn status(&self) -> Option<ConnectorStatus> {
        self.admin.connector(&self.name).ok()?.status
    }

    pub(crate) fn events(&self) -> Result<Vec<ClusterEvent>> {
        let mut events = self.wait_plainly("the events", || self.admin.events().ok())?;
        events.retain(|event| event.connector == self.name);
        Ok(events)
    }

    /// Polls until `condition` returns a value. The error describes the stream.
    pub(crate) fn wait<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> Result<T> {
        self.wait_plainly(what, condition).map_err(|error| self.failure(&error.to_string()))
    }

    fn wait_plainly<T>(&self, what: &str, mut condition: impl FnMut() -> Option<T>) -> Result<T> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            let asked = Instant::now();
            if let Some(value) = condition() {
                return Ok(value);
            }
            sleep_for((5 * asked.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        bail!("timed out waiting for {what}")
    }

    pub(crate) fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
        self.wait(what, || holds().then_some(()))
    }

    pub(crate) fn wait_event(&self, kind: &str) -> Result<()> {
        self.wait_until(&format!("the event `{kind}`"), || {
            self.events().is_ok_and(|events| events.iter().any(|event| event.kind == kind))
        })
    }

    /// Returns whether each path has a connection that has sent all its subscription messages.
    fn is_subscribed(&self) -> bool {
        let exchange = self.exchange();
        self.paths.iter().all(|path| {
            exchange.current(*path).is_some_and(|connection| {
                connection.subscriptions.len() == self.subscriptions.get()
                    && connection.opened_ms + CONNECTION_AGE_MS_MIN <= now_ms()
            })
        })
    }

    pub(crate) fn wait_subscribed(&self) -> Result<()> {
        self.wait_until("all subscriptions", || {
            self.is_subscribed() && self.status().is_some_and(|status| status.state() == ConnectorState::Running)
        })
    }

    /// Returns the status if it calls the stream redundant.
    pub(crate) fn redundant_status(&self) -> Option<ConnectorStatus> {
        self.status().filter(|status| !status.at_risk && status.aligned && !status.owner.is_empty())
    }

    /// Waits until the server has all subscriptions and the stream is redundant.
    pub(crate) fn wait_redundant(&self) -> Result<ConnectorStatus> {
        self.wait("a redundant stream", || if self.is_subscribed() { self.redundant_status() } else { None })
    }

    /// Waits until a path has had more than `count` connections, and the newest has begun to subscribe.
    pub(crate) fn wait_reconnected(&self, path: Path, count: usize) -> Result<()> {
        self.wait_until(&format!("a new {} connection", path.name()), || {
            let exchange = self.exchange();
            exchange.connection_count(path) > count
                && exchange.current(path).is_some_and(|connection| !connection.subscriptions.is_empty())
        })
    }

    /// Resets the connection of a path, and waits for the next one.
    pub(crate) fn reset(&self, path: Path) -> Result<()> {
        let count = self.exchange().connection_count(path);
        self.exchange().set(path, Condition::Reset);
        self.wait_reconnected(path, count)
    }

    /// Reads the topic, and returns the highest id in it.
    pub(crate) fn last_written(&self) -> Result<Option<usize>> {
        let mut topic = self.topic.borrow_mut();
        self.reader.borrow_mut().read(|partition, record| topic.add(partition, &record))?;
        Ok(topic.last_id())
    }

    /// Waits until the topic has the message with this id, or a later one.
    pub(crate) fn wait_written(&self, id: usize) -> Result<()> {
        self.wait_until(&format!("a record from message {id} on"), || {
            self.last_written().is_ok_and(|last| last >= Some(id))
        })
    }

    /// Waits until the topic has a message that is published after this call.
    pub(crate) fn wait_progress(&self) -> Result<()> {
        let next = self.exchange().published.len();
        self.wait_written(next)
    }

    /// Waits until the headers call this time complete or a gap. Those of a release without such claims pass at once.
    pub(crate) fn wait_claimed(&self, time_ms: u64) -> Result<()> {
        self.wait_until(&format!("records that are complete through {time_ms}"), || {
            self.last_written().is_ok()
                && self.topic.borrow().claims.complete_through_ms().is_none_or(|through_ms| through_ms >= time_ms)
        })
    }

    pub(crate) fn compare(&self) -> Result<Comparison> {
        self.last_written()?;
        let gaps = self.events()?.iter().filter_map(Gap::of_event).collect();
        Ok(Comparison::new(&self.exchange(), self.owed_from.get(), &self.topic.borrow(), gaps))
    }

    /// Stops the flow, and waits until the topic and the events show this outcome.
    pub(crate) fn expect(&self, outcome: Outcome) -> Result<Comparison> {
        self.exchange().stop_flow();
        let comparison = self.wait(&format!("the outcome {outcome:?}"), || {
            self.compare().ok().filter(|comparison| comparison.shows(outcome) || comparison.rules_out(outcome))
        })?;
        self.require(comparison.shows(outcome), &format!("the outcome is not {outcome:?}"))?;
        Ok(comparison)
    }

    /// Ends a test: the stream must deliver new messages, and then show this outcome. If messages are missing, the traffic
    /// continues until the headers have passed a verdict on their time.
    pub(crate) fn finish(&self, outcome: Outcome) -> Result<Comparison> {
        self.exchange().start_flow(ORDINARY_RATE);
        sleep_for(LAST_TRAFFIC);
        self.wait_progress()?;
        let last_written = self.last_written()?.context("no record")?;
        if let Some(lost) = self.compare()?.missing.iter().rfind(|missing| missing.id < last_written) {
            self.wait_claimed(lost.sent_ms + LATENCY_SLACK_MS)?;
        }
        let comparison = self.expect(outcome)?;
        eprintln!("{}: {comparison}", self.name);
        Ok(comparison)
    }

    /// Like `finish`, after faults that must have lost messages.
    pub(crate) fn finish_with_reported_loss(&self) -> Result<Comparison> {
        let comparison = self.finish(Outcome::WrittenOrReported)?;
        ensure!(!comparison.missing.is_empty(), "the fault is not proven: no message was lost");
        Ok(comparison)
    }

    /// Fails if there is an event of one of these kinds from this time on.
    pub(crate) fn forbid_events(&self, kinds: &[&str], since_ms: u64) -> Result<()> {
        let events = self.events()?;
        match events.iter().find(|event| event.at_ms >= since_ms && kinds.contains(&event.kind.as_str())) {
            Some(event) => Err(self.failure(&format!("unexpected event: {event}"))),
            None => Ok(()),
        }
    }

    /// Fails unless each path has had this many connections.
    pub(crate) fn require_connections(&self, count: usize) -> Result<()> {
        let holds = self.paths.iter().all(|path| self.exchange().connection_count(*path) == count);
        self.require(holds, &format!("each path should have had {count} connections"))
    }

    pub(crate) fn require(&self, holds: bool, otherwise: &str) -> Result<()> {
        if holds { Ok(()) } else { Err(self.failure(otherwise)) }
    }

    /// Returns an error with the state of the topic, the server and the connector.
    pub(crate) fn failure(&self, what: &str) -> anyhow::Error {
        let comparison = self.compare().map_or_else(|error| format!("{error:#}"), |found| found.to_string());
        let connections = Path::BOTH.map(|path| self.exchange().connection_count(path));
        let claims = self.topic.borrow().claims.clone();
        let status = self.status().map(|status| format!("{:?} {}", status.state(), status.message));
        let events = self.events().unwrap_or_default();
        let events: Vec<String> =
            events[events.len().saturating_sub(EVENTS_SHOWN_MAX)..].iter().map(ToString::to_string).collect();
        anyhow!(
            "{what}\n{}: {comparison}\nconnections: {connections:?}\nheaders: {claims:?}\nstatus: {status:?}\n{}",
            self.name,
            events.join("\n")
        )
    }
}
