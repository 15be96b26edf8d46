//! The state of a scripted feed server: what it has published, and what each connection is still to be sent.
//!
//! A client subscribes to a symbol by sending its name, or to all with `*`. A message has an `id`, which counts all messages
//! from 0, and a number `n`, which counts those of its symbol from 1. A snapshot has the `n` of the last message that it includes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use twinfeed_chaos::testing::{self, Link, Script};

/// The subscription message for all symbols.
pub(crate) const ALL_SYMBOLS: &str = "*";
/// A flow that was not scheduled for longer than this skips the time, so that a slow machine causes no burst.
const CATCH_UP_US_MAX: u64 = 100_000;

/// The two URLs of a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    Primary,
    Secondary,
}

impl Path {
    pub(crate) const BOTH: [Self; 2] = [Self::Primary, Self::Secondary];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Secondary => "secondary",
        }
    }

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Primary => Self::Secondary,
            Self::Secondary => Self::Primary,
        }
    }
}

/// The behaviour of one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Healthy,
    /// Bytes vanish in both directions, so pings go unanswered.
    HalfOpen,
    /// Bytes wait in both directions, and are delivered once the connection is healthy again.
    Stalled,
    /// Pings are answered, but no message is sent.
    Silent,
    /// Pings are answered, and the message with this id is sent in place of each new one.
    Stuck(usize),
    /// Pings are answered at once, and each message waits as long as has passed since `since_ms`, up to `lag_ms`.
    Overloaded {
        since_ms: u64,
        lag_ms: u64,
    },
    /// The server closes the connection after what it has queued.
    Closing,
    Reset,
}

/// The kind of feed.
#[derive(Debug, Clone, Default)]
pub(crate) struct FeedOptions {
    pub(crate) symbols: Vec<String>,
    /// Each subscription message is answered with a snapshot of its symbol.
    pub(crate) is_book: bool,
    /// Each subscription message is acknowledged with a message of the type `subscribed`.
    pub(crate) acknowledges: bool,
    /// Number of recent messages that a new subscription is sent first.
    pub(crate) replayed: usize,
    /// Interval of heartbeats, which differ between connections.
    pub(crate) heartbeat_ms: Option<u64>,
    /// Each message has the time at which it was published, in the field `at`.
    pub(crate) has_timestamps: bool,
    /// Each message names its connection, so that no two copies are equal.
    pub(crate) names_connection: bool,
    /// A path delivers a symbol this many milliseconds late.
    pub(crate) delays: Vec<(Path, String, u64)>,
    /// The connections of this path are silent from their start.
    pub(crate) silent_path: Option<Path>,
    /// Added to `n` to give the field `seq`.
    pub(crate) sequence_offset: u128,
    pub(crate) padding_bytes: usize,
}

impl FeedOptions {
    /// Returns a feed of trades in this many symbols.
    pub(crate) fn trades(symbols: usize) -> Self {
        Self { symbols: (0..symbols).map(symbol_name).collect(), ..Self::default() }
    }

    /// Returns a feed of this many order books.
    pub(crate) fn books(symbols: usize) -> Self {
        Self { is_book: true, ..Self::trades(symbols) }
    }

    /// Makes each path deliver every second symbol late, and the other path the others.
    pub(crate) fn interleaved(mut self, delay_ms: u64) -> Self {
        let paths = Path::BOTH.into_iter().cycle();
        self.delays = paths.zip(&self.symbols).map(|(path, symbol)| (path, symbol.clone(), delay_ms)).collect();
        self
    }
}

/// Returns a name without digits, as real symbols have.
fn symbol_name(number: usize) -> String {
    let letter = |value: usize| char::from(b'A' + (value % 26) as u8);
    format!("X{}{}USD", letter(number / 26), letter(number))
}

/// A message of the feed. Its id is its position in `Exchange::published`.
#[derive(Debug, Clone)]
pub(crate) struct Published {
    pub(crate) kind: &'static str,
    pub(crate) symbol: String,
    pub(crate) number: u64,
    pub(crate) at_ms: u64,
    /// A stuck connection has sent it more than once.
    pub(crate) is_repeated: bool,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) path: Path,
    pub(crate) opened_ms: u64,
    pub(crate) is_open: bool,
    pub(crate) condition: Condition,
    pub(crate) subscriptions: BTreeSet<String>,
    /// The id after which the client asked to resume.
    pub(crate) cursor: Option<usize>,
    socket: testing::Connection,
    last_heartbeat_ms: u64,
}

impl Connection {
    fn send(&self, delay_ms: u64, text: String) {
        let queued_ms = match self.condition {
            Condition::Overloaded { since_ms, lag_ms } => now_ms().saturating_sub(since_ms).min(lag_ms),
            _ => 0,
        };
        if self.is_open && self.condition != Condition::Silent {
            self.socket.send_after(Duration::from_millis(delay_ms + queued_ms), text);
        }
    }

    fn wants(&self, symbol: &str) -> bool {
        self.is_open && (self.subscriptions.contains(ALL_SYMBOLS) || self.subscriptions.contains(symbol))
    }
}

#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) options: FeedOptions,
    pub(crate) published: Vec<Published>,
    /// All connections so far, oldest first.
    pub(crate) connections: Vec<Connection>,
    /// The flow waits while this many messages have been published.
    pub(crate) published_max: usize,
    /// The interval of the flow and the time of its next message, in microseconds.
    flow: Option<(u64, u64)>,
    last_numbers: BTreeMap<String, u64>,
}

impl Exchange {
    pub(crate) fn new(options: FeedOptions) -> Self {
        Self {
            options,
            published: Vec::new(),
            connections: Vec::new(),
            published_max: usize::MAX,
            flow: None,
            last_numbers: BTreeMap::new(),
        }
    }

    /// Publishes messages of all symbols in turn, at this total rate.
    pub(crate) fn start_flow(&mut self, per_second: f64) {
        self.flow = Some(((1e6 / per_second) as u64, now_ms() * 1_000));
    }

    pub(crate) fn stop_flow(&mut self) {
        self.flow = None;
    }

    /// Publishes the messages and heartbeats that are due.
    fn publish_due(&mut self) {
        let now_ms = now_ms();
        while let Some((interval_us, due_us)) = self.flow
            && due_us <= now_ms * 1_000
            && self.published.len() < self.published_max
        {
            self.flow = Some((interval_us, due_us.max(now_ms * 1_000 - CATCH_UP_US_MAX) + interval_us));
            self.publish(1, &Path::BOTH);
        }
        let Some(heartbeat_ms) = self.options.heartbeat_ms else { return };
        for (number, connection) in self.connections.iter_mut().enumerate() {
            if now_ms >= connection.last_heartbeat_ms + heartbeat_ms {
                connection.last_heartbeat_ms = now_ms;
                connection.send(0, format!(r#"{{"type":"heartbeat","connection":{number},"time":{now_ms}}}"#));
            }
        }
    }

    /// Publishes ordinary messages, of which only these paths get a copy.
    pub(crate) fn publish(&mut self, count: usize, paths: &[Path]) {
        let kind = if self.options.is_book { "update" } else { "trade" };
        for _ in 0..count {
            self.publish_kind(kind, paths);
        }
    }

    /// Publishes one message of this type.
    pub(crate) fn publish_kind(&mut self, kind: &'static str, paths: &[Path]) {
        let id = self.published.len();
        let symbol = self.options.symbols[id % self.options.symbols.len()].clone();
        let number = self.last_numbers.entry(symbol.clone()).or_default();
        *number += 1;
        let at_ms = now_ms();
        self.published.push(Published { kind, symbol: symbol.clone(), number: *number, at_ms, is_repeated: false });
        for position in 0..self.connections.len() {
            let connection = &self.connections[position];
            if !paths.contains(&connection.path) || !connection.wants(&symbol) {
                continue;
            }
            let delay = self.options.delays.iter().find(|(path, late, _)| *path == connection.path && *late == symbol);
            let delay_ms = delay.map_or(0, |(.., delay_ms)| *delay_ms);
            let mut sent_id = id;
            if let Condition::Stuck(repeated_id) = connection.condition {
                self.published[repeated_id].is_repeated = true;
                sent_id = repeated_id;
            }
            let text = self.text(sent_id, position);
            self.connections[position].send(delay_ms, text);
        }
    }

    /// Sends a text that is no message of the feed to all connections.
    pub(crate) fn broadcast(&mut self, text: &str) {
        for connection in &mut self.connections {
            connection.send(0, text.to_owned());
        }
    }

    fn text(&self, id: usize, connection: usize) -> String {
        let Published { kind, symbol, number, at_ms, .. } = &self.published[id];
        let sequence = self.options.sequence_offset + u128::from(*number);
        let mut text = format!(r#"{{"type":"{kind}","symbol":"{symbol}","n":{number},"seq":{sequence},"id":{id}"#);
        if self.options.has_timestamps {
            text += &format!(r#","at":{at_ms}"#);
        }
        if self.options.names_connection {
            text += &format!(r#","connection":{connection}"#);
        }
        if self.options.padding_bytes > 0 {
            text += &format!(r#","padding":"{}""#, "0".repeat(self.options.padding_bytes));
        }
        text + "}"
    }

    fn position(&self, socket: &testing::Connection) -> usize {
        self.connections.iter().position(|connection| connection.socket == *socket).unwrap()
    }

    /// Handles a subscription message.
    fn subscribe(&mut self, position: usize, symbol: &str) {
        let mut answers = Vec::new();
        if self.options.acknowledges {
            answers.push(format!(r#"{{"type":"subscribed","symbol":"{symbol}"}}"#));
        }
        if self.options.is_book {
            let number = self.last_numbers.get(symbol).copied().unwrap_or(0);
            answers.push(format!(r#"{{"type":"snapshot","symbol":"{symbol}","n":{number},"levels":[]}}"#));
        }
        let replay_from = match self.connections[position].cursor {
            Some(cursor) => cursor + 1,
            None => self.published.len().saturating_sub(self.options.replayed),
        };
        answers.extend((replay_from..self.published.len()).map(|id| self.text(id, position)));
        let connection = &mut self.connections[position];
        connection.subscriptions.insert(symbol.to_owned());
        for answer in answers {
            connection.send(0, answer);
        }
    }

    /// Returns the newest connection of a path, if it is open.
    pub(crate) fn current(&self, path: Path) -> Option<&Connection> {
        self.connections.iter().rfind(|connection| connection.path == path).filter(|connection| connection.is_open)
    }

    /// Returns how many connections a path has had.
    pub(crate) fn connection_count(&self, path: Path) -> usize {
        self.connections.iter().filter(|connection| connection.path == path).count()
    }

    /// Changes the open connections of a path. Later ones are healthy.
    pub(crate) fn set(&mut self, path: Path, condition: Condition) {
        for connection in self.connections.iter_mut().filter(|connection| connection.path == path) {
            connection.condition = condition;
            connection.socket.set(match condition {
                Condition::Healthy | Condition::Silent | Condition::Stuck(_) | Condition::Overloaded { .. } => Link::Up,
                Condition::HalfOpen => Link::HalfOpen,
                Condition::Stalled => Link::Stalled,
                Condition::Closing => Link::Closing,
                Condition::Reset => Link::Reset,
            });
        }
    }
}

impl Script for Exchange {
    fn open(&mut self, socket: testing::Connection) -> Result<(), u16> {
        let path = Path::BOTH.into_iter().find(|path| socket.path() == path.name()).ok_or(404_u16)?;
        let is_silent = self.options.silent_path == Some(path);
        self.connections.push(Connection {
            path,
            opened_ms: now_ms(),
            is_open: true,
            condition: if is_silent { Condition::Silent } else { Condition::Healthy },
            subscriptions: BTreeSet::new(),
            cursor: socket.parameter("cursor").and_then(|cursor| cursor.parse().ok()),
            socket,
            last_heartbeat_ms: now_ms(),
        });
        Ok(())
    }

    fn receive(&mut self, socket: &testing::Connection, symbol: &str) {
        self.subscribe(self.position(socket), symbol);
    }

    fn close(&mut self, socket: &testing::Connection) {
        let position = self.position(socket);
        self.connections[position].is_open = false;
    }

    fn tick(&mut self) {
        self.publish_due();
    }
}

/// Returns the milliseconds since 1970, which the bounds of gaps use too.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}
