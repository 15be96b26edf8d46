//! The faults and operations that a schedule draws, and the market to which they happen.

use std::{fs, os::unix::fs::FileExt as _, time::Duration};

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value, json};
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{build_shim, delete_topic, sleep_for},
    testing::TestCluster,
};

use super::{
    exchange::Exchange,
    markets::{OUTAGE, QUICK, kill_and_restart, outage, wait_redundant},
    tampering,
};
use crate::providers::provider::now_ms;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const PER_CONNECTION: &str = "twinfeed.market.symbols.per.connection";
pub(super) const CLOCK_SHIM: &str = include_str!("../../src/scenarios/clock_shim.c");

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Event {
    Listing,
    /// The exchange refuses new connections for more than a minute.
    RefusedListing,
    Delisting,
    Outage,
    Change,
    FewerPerConnection,
    OtherTopic,
    RollingRestart,
    Failover,
    Drain,
    Leadership,
    NodeRestart,
    Backfill,
    Kill,
    Freeze,
    Pause,
    Stop,
    ForcedRestart,
    Edit,
    DeleteAndApply,
    DeleteAndRestore,
    DeleteMarketAndApply,
    Copy,
    HangingBroker,
    NodeClock,
    VenueClock,
    Retention,
    RestoreIntoNewNodes,
    LostCheckpoints,
    /// The checkpoint topic refuses writes while two symbols are listed.
    UnrecordedListing,
}

/// Each event, whether it is ordinary, and the calls of the admin API that it makes. After ordinary events, no trade may be missing.
pub(super) const EVENTS: [(Event, bool, &str); 30] = [
    (Event::Listing, true, ""),
    (Event::RefusedListing, true, ""),
    (Event::Delisting, true, ""),
    (Event::Outage, true, ""),
    (Event::Change, true, "ApplyMarket"),
    (Event::FewerPerConnection, true, ""),
    (Event::OtherTopic, true, ""),
    (Event::RollingRestart, true, "RestartConnector"),
    (Event::Failover, true, "FailoverConnector"),
    (Event::Drain, true, "DrainNode UndrainNode"),
    (Event::Leadership, true, "LeadCluster"),
    (Event::NodeRestart, true, ""),
    (Event::Backfill, true, "BackfillConnector"),
    (Event::Kill, false, ""),
    (Event::Freeze, false, ""),
    (Event::Pause, false, "PauseConnector ResumeConnector"),
    (Event::Stop, false, "StopConnector"),
    (Event::ForcedRestart, false, ""),
    (Event::Edit, false, "UpdateConnector"),
    (Event::DeleteAndApply, false, "DeleteConnector"),
    (Event::DeleteAndRestore, false, "BackUpCluster RestoreCluster"),
    (Event::DeleteMarketAndApply, false, "DeleteMarket"),
    (Event::Copy, false, "CreateConnector"),
    (Event::HangingBroker, false, ""),
    (Event::NodeClock, false, ""),
    (Event::VenueClock, false, ""),
    (Event::Retention, false, ""),
    (Event::RestoreIntoNewNodes, false, ""),
    (Event::LostCheckpoints, false, ""),
    (Event::UnrecordedListing, false, ""),
];

pub(super) struct Run {
    pub(super) cluster: TestCluster,
    pub(super) exchange: Exchange,
    pub(super) random: StdRng,
    pub(super) from_ms: u64,
    /// When each event began and ended.
    pub(super) marks_ms: Vec<u64>,
    pub(super) is_ordinary: bool,
    pub(super) checkpoint_topic: String,
    keys: Vec<(&'static str, String)>,
    topics: Vec<String>,
    /// Each node has a file here with the seconds by which its clock is ahead.
    clocks: TempDir,
    /// The clusters that a restore has replaced, for their logs.
    replaced: Vec<TestCluster>,
    /// A schedule that leaves its broker alone uses the shared broker.
    broker: Option<Broker>,
}

/// Returns the seconds by which this process and all its children are ahead of the machine's clock.
pub(super) fn shift_s() -> i64 {
    std::env::var("CLOCK_OFFSET").map_or(0, |path| i64::from_ne_bytes(fs::read(path).unwrap().try_into().unwrap()))
}

fn start_nodes(bootstrap: &str, clocks: &TempDir) -> TestCluster {
    let library = build_shim(clocks.path(), CLOCK_SHIM).unwrap().display().to_string();
    let offsets = clocks.path().join("{node}").display().to_string();
    let key = ("TWINFEED_SECRETS__BACKUP_KEY", "0123456789abcdef0123456789abcdef");
    let variables = [key, ("LD_PRELOAD", &library), ("CLOCK_OFFSET", &offsets)];
    TestCluster::start_on(bootstrap, NODES.len(), &variables).waiting_at_most(Duration::from_secs(240))
}

impl Run {
    pub(super) fn start(venue: &str, random: StdRng, is_ordinary: bool, events: &[Event]) -> Self {
        let own_broker = || Broker::start_with(&BrokerOptions::default(), "", None).unwrap();
        let broker = (events.contains(&Event::HangingBroker) || shift_s() != 0).then(own_broker);
        let clocks = tempfile::tempdir().unwrap();
        NODES.iter().for_each(|node| fs::write(clocks.path().join(node), shift_s().to_ne_bytes()).unwrap());
        let cluster = start_nodes(broker.as_ref().unwrap_or_else(|| Broker::shared()).bootstrap(), &clocks);
        // A schedule has the faults of a year within minutes, and a restore starts nodes that know of no earlier connection.
        let exchange = Exchange::start(&cluster, &format!("{venue} --symbols 4 --busy-every 2 --connections 100 1"));
        // Kraken allows one request a second, which the refreshes share with the fills.
        let own = [
            ("twinfeed.market.symbols.refresh.ms", "5000"),
            (PER_CONNECTION, "2"),
            ("twinfeed.host.connections.max", "30"),
            ("twinfeed.host.connections.window.ms", "1000"),
            ("topic.creation.default.partitions", "3"),
        ];
        let mut run = Self {
            checkpoint_topic: format!("twinfeed-checkpoints-{}", cluster.admin.status().unwrap().cluster_id),
            keys: QUICK.iter().chain(&own).map(|(key, value)| (*key, (*value).to_owned())).collect(),
            topics: vec![exchange.name.clone()],
            random,
            from_ms: 0,
            marks_ms: Vec::new(),
            replaced: Vec::new(),
            cluster,
            exchange,
            is_ordinary,
            clocks,
            broker,
        };
        run.apply(&[]);
        run.settle();
        run.from_ms = now_ms();
        run
    }

    fn apply(&mut self, changes: &[(&'static str, String)]) {
        self.keys.extend_from_slice(changes);
        self.exchange
            .apply(&self.cluster, &Vec::from_iter(self.keys.iter().map(|(key, value)| (*key, value.as_str()))));
    }

    #[track_caller]
    fn wsctl(&self, arguments: &str) -> String {
        let run = || self.cluster.wsctl("n1", None, arguments).unwrap();
        let (mut code, mut printed) = run();
        // Just after a fault, a planned change is refused, with the advice to wait.
        for _ in 0..30 {
            if code != 0 && printed.contains("wait until") {
                sleep_for(Duration::from_secs(1));
                (code, printed) = run();
            }
        }
        assert_eq!(code, 0, "{arguments}: {printed}");
        printed
    }

    fn definitions(&self) -> Vec<Value> {
        let listed: Value = serde_json::from_str(&self.wsctl("market ls -o json")).unwrap();
        listed["items"].as_array().unwrap().clone()
    }

    pub(super) fn listed(&self) -> Vec<String> {
        let mut listed: Vec<String> = serde_json::from_value(self.exchange.control("state")["listed"].take()).unwrap();
        listed.sort();
        listed
    }

    /// Returns whether the connectors have exactly the exchange's symbols.
    pub(super) fn has_listed_symbols(&self) -> bool {
        let connectors: Value = serde_json::from_str(&self.wsctl("connector ls -o json")).unwrap();
        let connectors = connectors["items"].as_array().unwrap();
        self.definitions().iter().all(|definition| {
            let own = connectors.iter().filter(|it| definition["connectors"].as_array().unwrap().contains(&it["name"]));
            let mut placed =
                Vec::from_iter(own.flat_map(|it| it["config"]["twinfeed.symbols"].as_str().unwrap().split(',')));
            placed.sort_unstable();
            placed == self.listed()
        })
    }

    /// Waits until the connectors have exactly the exchange's symbols, and are redundant.
    pub(super) fn settle(&self) {
        self.cluster.wait_until("the exchange's list", || {
            sleep_for(Duration::from_millis(500));
            self.has_listed_symbols()
        });
        wait_redundant(&self.cluster, "");
    }

    fn connector(&mut self) -> String {
        let definitions = self.definitions();
        let connectors = definitions.choose(&mut self.random).unwrap()["connectors"].as_array().unwrap();
        connectors.choose(&mut self.random).unwrap().as_str().unwrap().to_owned()
    }

    pub(super) fn delist(&mut self, symbol: Option<String>) {
        // No archive has a delisted symbol, so its gaps could not be filled any more.
        if self.is_ordinary {
            self.wait_filled();
        }
        let listed = self.listed();
        if let Some(symbol) = symbol.or(listed.choose(&mut self.random).cloned()).filter(|_| listed.len() > 2) {
            self.exchange.control(&format!("delist?symbol={symbol}"));
        }
    }

    pub(super) fn happen(&mut self, event: Event) {
        println!("{} {event:?}", now_ms());
        self.marks_ms.push(now_ms());
        let (market, connector) = (self.exchange.name.clone(), self.connector());
        let node = *NODES.choose(&mut self.random).unwrap();
        let pause = Duration::from_millis(self.random.random_range(500..6_000));
        match event {
            Event::Listing => drop(self.exchange.control("list")),
            Event::RefusedListing => {
                ["refuse", "list"].into_iter().for_each(|command| drop(self.exchange.control(command)));
                sleep_for(Duration::from_secs(75));
                self.exchange.control("up");
            }
            Event::Delisting => self.delist(None),
            Event::Outage => drop(outage(&self.cluster, &[&self.exchange], OUTAGE)),
            Event::Change => {
                self.apply(&[("twinfeed.websocket.pong.timeout.ms", (20_000 + pause.as_millis()).to_string())])
            }
            Event::FewerPerConnection => self.apply(&[(PER_CONNECTION, "1".to_owned())]),
            Event::OtherTopic => {
                let topic = format!("{market}.{}", self.marks_ms.len());
                self.topics.push(topic.clone());
                self.apply(&[("kafka.topic", topic)]);
            }
            Event::RollingRestart => drop(self.wsctl(&format!("connector restart {market}"))),
            Event::Failover => drop(self.wsctl(&format!("connector failover {connector}"))),
            Event::Drain => {
                ["drain", "undrain"].into_iter().for_each(|verb| drop(self.wsctl(&format!("node {verb} {node} --yes"))))
            }
            Event::Leadership => drop(self.wsctl(&format!("cluster transfer-leader {node}"))),
            Event::NodeRestart => {
                self.cluster.terminate(node).unwrap();
                self.cluster.start_node(node).unwrap();
                self.cluster.wait_answering(node).unwrap();
                self.cluster.wait_settled().unwrap();
            }
            // A delisted symbol or a missing archive may fail it, which must lose nothing either.
            Event::Backfill => {
                drop(self.cluster.wsctl("n1", None, &format!("connector backfill {market} --from 15s --to 5s")))
            }
            Event::Kill => kill_and_restart(&mut self.cluster, node),
            Event::Freeze => {
                self.cluster.pause(node).unwrap();
                sleep_for(pause);
                self.cluster.resume(node).unwrap();
                self.cluster.wait_settled().unwrap();
            }
            Event::ForcedRestart => drop(self.wsctl(&format!("connector restart {connector} --force --yes"))),
            Event::HangingBroker
            | Event::NodeClock
            | Event::VenueClock
            | Event::Retention
            | Event::RestoreIntoNewNodes
            | Event::LostCheckpoints
            | Event::UnrecordedListing => self.disturb(event, node, pause),
            _ => self.interrupt(event, &connector, pause),
        }
        self.settle();
        self.marks_ms.push(now_ms());
    }

    /// Does something to a connector or the market, and takes it back after a pause.
    fn interrupt(&mut self, event: Event, connector: &str, pause: Duration) {
        let market = self.exchange.name.clone();
        let backup = format!("{}.backup", self.marks_ms.len());
        let commands = match event {
            Event::Pause => vec![format!("connector pause {market}")],
            Event::Stop => vec![format!("connector stop {connector}")],
            Event::Edit => {
                let symbol = self.listed()[0].clone();
                vec![
                    format!("connector unset {connector} wsctl.market"),
                    format!("connector set {connector} twinfeed.symbols={symbol}"),
                ]
            }
            Event::DeleteAndApply => vec![format!("connector delete {connector} --yes")],
            Event::DeleteAndRestore => {
                vec![format!("cluster backup {backup}"), format!("connector delete {connector} --yes")]
            }
            Event::DeleteMarketAndApply => vec![format!("connector delete {market} --yes")],
            _ => {
                let mut copy: Value =
                    serde_json::from_str(&self.wsctl(&format!("connector get {connector} -o json"))).unwrap();
                fs::write(
                    self.cluster.dir().join("copy.json"),
                    json!({"name": "copy", "config": copy["config"].take()}).to_string(),
                )
                .unwrap();
                vec!["apply -f copy.json".to_owned()]
            }
        };
        commands.iter().for_each(|command| drop(self.wsctl(command)));
        if event == Event::Pause && self.random.random() {
            self.delist(None);
        }
        sleep_for(pause);
        match event {
            Event::Pause | Event::Stop => drop(self.wsctl(&format!("connector resume {market}"))),
            Event::DeleteAndRestore => drop(self.wsctl(&format!("cluster restore {backup} --yes"))),
            Event::DeleteAndApply | Event::DeleteMarketAndApply => self.apply(&[]),
            Event::Copy => drop(self.wsctl("connector delete copy --yes")),
            // The market undoes an edit by itself.
            _ => {}
        }
    }

    /// Breaks something that all connectors depend on.
    fn disturb(&mut self, event: Event, node: &str, pause: Duration) {
        let bootstrap = self.cluster.bootstrap().to_owned();
        match event {
            Event::HangingBroker => {
                self.broker.as_mut().unwrap().pause().unwrap();
                sleep_for(3 * pause);
                self.broker.as_mut().unwrap().resume().unwrap();
            }
            Event::NodeClock => {
                let ahead_s = *[-60, -20, -3, 3, 20, 60].choose(&mut self.random).unwrap();
                self.set_clock(node, ahead_s);
                sleep_for(pause);
            }
            Event::VenueClock => {
                let command = format!("clock?ahead_ms={}", self.random.random_range(-5_000..5_000));
                println!("{command}");
                self.exchange.control(&command);
                sleep_for(pause);
            }
            Event::Retention => {
                let topic = self.topics.choose(&mut self.random).unwrap();
                tampering::remove_share(&bootstrap, topic, self.random.random_range(0..3), self.random.random());
            }
            Event::LostCheckpoints => {
                self.cluster.wait_until("the deletion", || delete_topic(&bootstrap, &self.checkpoint_topic).is_ok());
                sleep_for(pause);
            }
            Event::UnrecordedListing => {
                let limit = |bytes| tampering::limit_batches(&bootstrap, &self.checkpoint_topic, bytes);
                self.cluster.wait_until("the checkpoint topic", || limit("20"));
                (0..2).for_each(|_| drop(self.exchange.control("list")));
                self.settle();
                sleep_for(pause);
                assert!(limit("1048588"));
            }
            _ => {
                let backup = self.cluster.dir().join("last.backup").display().to_string();
                self.wsctl(&format!("cluster backup {backup}"));
                // The restored list may be out of date.
                self.delist(None);
                sleep_for(pause);
                NODES.iter().for_each(|node| self.cluster.kill(node).unwrap());
                self.replaced.push(std::mem::replace(&mut self.cluster, start_nodes(&bootstrap, &self.clocks)));
                self.wsctl(&format!("cluster restore {backup} --yes"));
            }
        }
    }

    /// The nodes have mapped the file, so it must not be truncated.
    fn set_clock(&self, node: &str, ahead_s: i64) {
        println!("the clock of {node} is {ahead_s} s ahead");
        let file = fs::File::options().write(true).open(self.clocks.path().join(node)).unwrap();
        file.write_all_at(&(shift_s() + ahead_s).to_ne_bytes(), 0).unwrap();
    }

    pub(super) fn correct_clocks(&self) {
        NODES.iter().for_each(|node| self.set_clock(node, 0));
    }
}
