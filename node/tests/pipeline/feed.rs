//! The script of a feed with one schedule. Each connection gets every message from when it connects until it is
//! dropped, with a delay that depends on its path. A third of the messages repeat an earlier payload.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use twinfeed_chaos::testing::{Connection, Link, Script};

/// Messages per millisecond.
const PER_MS: u64 = 2;

/// The schedule: message `n` is due `n / PER_MS` milliseconds after the start.
pub(crate) struct Feed {
    start: Instant,
    /// First message that had a subscriber.
    first: u64,
    /// First message that is not sent.
    end: u64,
    /// Whether each new connection ends the previous one.
    one_session: bool,
    /// Each with its next message.
    connections: Vec<(Connection, u64)>,
}

pub(crate) fn payload(n: u64) -> Vec<u8> {
    let hash = n.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
    if hash.is_multiple_of(3) {
        format!("{{\"hot\":{}}}", hash % 5).into_bytes()
    } else {
        format!("{{\"n\":{n}}}").into_bytes()
    }
}

impl Feed {
    pub(crate) fn new() -> Self {
        Self { start: Instant::now(), first: u64::MAX, end: u64::MAX, one_session: false, connections: Vec::new() }
    }

    /// Returns a feed that allows one connection at a time, as for an account with an exclusive session.
    pub(crate) fn with_one_session() -> Self {
        Self { one_session: true, ..Self::new() }
    }

    /// Drops the connections of a path without a close handshake.
    pub(crate) fn drop_connections(&self, path: &str) {
        let of_path =
            self.connections.iter().filter(|(connection, _)| connection.path() == path.trim_start_matches('/'));
        of_path.for_each(|(connection, _)| connection.set(Link::Dropped));
    }

    pub(crate) fn has_subscriber(&self) -> bool {
        self.first != u64::MAX
    }

    pub(crate) fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64 * PER_MS / 1_000
    }

    /// Ends the schedule a little ahead and returns how often each payload was sent.
    pub(crate) fn finish(&mut self) -> BTreeMap<Vec<u8>, i64> {
        self.end = self.now() + 100;
        let mut sent = BTreeMap::new();
        for n in self.first..self.end {
            *sent.entry(payload(n)).or_default() += 1;
        }
        sent
    }
}

impl Script for Feed {
    const TICK: Duration = Duration::from_millis(1);

    fn open(&mut self, connection: Connection) -> Result<(), u16> {
        if self.one_session {
            self.connections.drain(..).for_each(|(previous, _)| previous.set(Link::Closing));
        }
        let next = self.now() + 1;
        self.first = self.first.min(next);
        self.connections.push((connection, next));
        Ok(())
    }

    fn close(&mut self, connection: &Connection) {
        self.connections.retain(|(open, _)| open != connection);
    }

    fn tick(&mut self) {
        let now = self.now();
        for (connection, next) in &mut self.connections {
            let delay_ms = if connection.path() == "b" { 15 } else { 2 };
            while *next < self.end && *next + delay_ms * PER_MS <= now {
                connection.send(String::from_utf8(payload(*next)).expect("ASCII"));
                *next += 1;
            }
        }
    }
}
