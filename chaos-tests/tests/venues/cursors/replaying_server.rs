//! A server of numbered events that replays from a cursor. The path of a connection selects what is unusual about it.

use std::time::Instant;

use twinfeed_chaos::testing::{Connection, Link, Script};

/// Replays its whole history, whatever the cursor, and takes a few seconds to reach that cursor.
pub(super) const EARLY: &str = "early";
/// Gives every fifth event a cursor that is 100 too low.
pub(super) const DISORDERED: &str = "disordered";
/// Refuses the cursors from before the end of the last outage.
pub(super) const FORGETFUL: &str = "forgetful";
/// Puts the event into a list, and the cursor beside that list.
pub(super) const ENVELOPE: &str = "envelope";

/// The number of events that precede the server's start.
const HISTORY: u64 = 3_000;
const EVENT_INTERVAL_MS: u64 = 20;
/// The pace at which `EARLY` replays the history.
const HISTORY_PER_TICK: u64 = 20;

pub(super) struct Replays {
    started: Instant,
    is_down: bool,
    oldest_kept: u64,
    readers: Vec<Reader>,
}

struct Reader {
    connection: Connection,
    cursor: Option<u64>,
    live_from: u64,
    next: u64,
}

impl Replays {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), is_down: false, oldest_kept: 0, readers: Vec::new() }
    }

    /// Returns the number of the next event.
    pub(super) fn next_event(&self) -> u64 {
        HISTORY + self.started.elapsed().as_millis() as u64 / EVENT_INTERVAL_MS
    }

    /// Closes all connections, and accepts none until the outage ends.
    pub(super) fn begin_outage(&mut self) {
        self.is_down = true;
        self.readers.iter().for_each(|reader| reader.connection.set(Link::Dropped));
    }

    pub(super) fn end_outage(&mut self) {
        self.oldest_kept = self.next_event();
        self.is_down = false;
    }
}

impl Script for Replays {
    fn open(&mut self, connection: Connection) -> Result<(), u16> {
        let cursor = connection.parameter("cursor").and_then(|cursor| cursor.parse::<u64>().ok());
        if self.is_down {
            return Err(503);
        }
        if connection.path() == FORGETFUL && cursor.is_some_and(|cursor| cursor < self.oldest_kept) {
            return Err(400);
        }
        let live_from = self.next_event();
        self.readers.push(Reader { connection, cursor, live_from, next: if cursor.is_some() { 0 } else { live_from } });
        Ok(())
    }

    fn close(&mut self, connection: &Connection) {
        self.readers.retain(|reader| reader.connection != *connection);
    }

    fn tick(&mut self) {
        let next_event = self.next_event();
        for Reader { connection, cursor, live_from, next } in &mut self.readers {
            let path = connection.path();
            let end = if path == EARLY && *next < HISTORY { *next + HISTORY_PER_TICK } else { next_event };
            for n in std::mem::replace(next, end)..end {
                let c = if path == DISORDERED && n % 5 == 0 { n.saturating_sub(100) } else { n };
                let event = if path == ENVELOPE { format!(r#""data":[{{"n":{n}}}]"#) } else { format!(r#""n":{n}"#) };
                if n >= *live_from || path == EARLY || Some(c) >= *cursor {
                    connection.send(format!(r#"{{"c":{c},{event}}}"#));
                }
            }
        }
    }
}
