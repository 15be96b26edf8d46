//! Captures of real feeds through two resets and two kills. Each new connection gets the capture's preamble.

use std::{
    collections::HashSet,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use twinfeed_chaos::{
    harness::sleep_for,
    testing::{Connection, Link, Script, ScriptedServer, TestCluster, unique},
    tier::MissingRequirement,
};

const CAPTURES: [&str; 12] = [
    "binance-delivery",
    "bitmex",
    "bitstamp",
    "bybit",
    "coinbase",
    "deribit",
    "kraken",
    "books/binance-futures",
    "books/kucoin",
    "preambles/bitget",
    "preambles/gateio",
    "preambles/gemini",
];
/// The preamble consists of the greetings, acknowledgements and long messages of this time.
const PREAMBLE_S: f64 = 4.0;
const SNAPSHOT_BYTES_MIN: usize = 1_000;
const CONTROL_WORDS: [&str; 7] = [
    "\"subscribe\"",
    "\"subscriptions\"",
    "subscription_succeeded",
    "subscriptionStatus",
    "systemStatus",
    "elcome",
    "\"ack\"",
];
/// At its own pace, a capture would end before the last fault.
const SLOWDOWN: f64 = 2.0;
const REDUNDANT_WITHIN: Duration = Duration::from_secs(60);

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/feeds")
}

pub(crate) fn missing() -> Option<MissingRequirement> {
    (!directory().exists()).then(|| MissingRequirement::Data(directory()))
}

#[derive(Default)]
struct Venue {
    preamble: Vec<String>,
    /// Each live message, with its time from the start.
    live: Vec<(Duration, String)>,
    sent: usize,
    /// The capture starts once two connections are open.
    started: Option<Instant>,
    connections: Vec<Connection>,
    opened: usize,
}

impl Venue {
    fn read(name: &str) -> Result<Self> {
        let mut venue = Self::default();
        let mut first_s = None;
        for line in fs::read_to_string(directory().join(format!("{name}.tsv")))?.lines() {
            let (time, payload) = line.split_once('\t').context("a line without a tab")?;
            let time_s: f64 = time.parse()?;
            let at_s = (time_s - *first_s.get_or_insert(time_s)).max(0.0);
            let is_control = CONTROL_WORDS.iter().any(|word| payload.contains(word));
            if at_s < PREAMBLE_S && (is_control || payload.len() >= SNAPSHOT_BYTES_MIN) {
                venue.preamble.push(payload.to_owned());
            } else {
                venue.live.push((Duration::from_secs_f64(at_s * SLOWDOWN), payload.to_owned()));
            }
        }
        Ok(venue)
    }
}

impl Script for Venue {
    fn open(&mut self, connection: Connection) -> Result<(), u16> {
        self.opened += 1;
        for mut payload in self.preamble.clone() {
            let digit = payload.rfind(|it: char| it.is_ascii_digit()).filter(|_| payload.len() >= SNAPSHOT_BYTES_MIN);
            if let Some(at) = digit {
                payload.replace_range(at..=at, &self.opened.to_string());
            }
            connection.send(payload);
        }
        self.connections.push(connection);
        self.started = self.started.or((self.connections.len() == 2).then(Instant::now));
        Ok(())
    }

    fn close(&mut self, connection: &Connection) {
        self.connections.retain(|open| open != connection);
    }

    fn tick(&mut self) {
        let Some(elapsed) = self.started.map(|started| started.elapsed()) else { return };
        while let Some((_, payload)) = self.live.get(self.sent).filter(|(at, _)| *at <= elapsed) {
            self.connections.iter().for_each(|connection| connection.send(payload.clone()));
            self.sent += 1;
        }
    }
}

pub(crate) fn two_resets_and_two_kills() -> Result<()> {
    let mut cluster = TestCluster::start(3);
    let mut streams = Vec::new();
    for capture in CAPTURES {
        let server = ScriptedServer::start(Venue::read(capture)?);
        let name = unique(&capture.replace('/', "-"));
        let urls = [("websocket.url", server.url("a")), ("twinfeed.websocket.secondary.url", server.url("b"))];
        let keys = [("kafka.topic", name.clone()), ("websocket.reconnect.interval.ms", "100".to_owned())];
        cluster.create(&name, &[urls, keys].concat());
        streams.push((name, server));
    }
    for path in ["a", "b"] {
        cluster.wait_all_redundant(streams.len(), REDUNDANT_WITHIN)?;
        for (_, server) in &streams {
            server.script().connections.iter().filter(|it| it.path() == path).for_each(|it| it.set(Link::Reset));
        }
        // The status lags behind the connections.
        sleep_for(Duration::from_secs(2));
        cluster.wait_all_redundant(streams.len(), REDUNDANT_WITHIN)?;
        let owner = cluster.kill_owner(&streams[0].0);
        sleep_for(Duration::from_secs(2));
        cluster.start_node(&owner)?;
    }
    cluster.wait_all_redundant(streams.len(), REDUNDANT_WITHIN)?;
    for (name, server) in &streams {
        cluster.wait_until("the end of the capture", || {
            let venue = server.script();
            venue.sent == venue.live.len()
        });
        let live: Vec<Vec<u8>> = server.script().live.iter().map(|(_, payload)| payload.clone().into_bytes()).collect();
        let is_live: HashSet<&Vec<u8>> = live.iter().collect();
        let written = cluster.wait("the last message", || {
            let values = cluster.records(name).into_iter().map(|record| record.value);
            let written: Vec<Vec<u8>> = values.filter(|value| is_live.contains(value)).collect();
            (written.last() == live.last()).then_some(written)
        });
        let gaps = cluster.events(name, "gap");
        ensure!(
            written == live && gaps.is_empty(),
            "{name}: {} records of {} messages; {gaps:?}",
            written.len(),
            live.len()
        );
    }
    Ok(())
}
