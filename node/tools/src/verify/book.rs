//! A consumer that rebuilds the order book from the topic, compared with the server's book after every record. Pure.

use crate::{
    book::{Snapshot, Update},
    pattern::Pattern,
};

/// The server's book is advanced by at most this many single updates; beyond that, computing it from scratch is cheaper.
const STEPS_MAX: u64 = 4_096;

/// The two books of one stream.
#[derive(Debug, Default)]
pub(super) struct BookCheck {
    /// None before the first snapshot.
    consumer: Option<Vec<u64>>,
    /// At the newest position that any record has shown, so a record from the past makes the two differ.
    server: Option<Snapshot>,
}

impl BookCheck {
    /// Replaces the consumer's book; returns whether it equals the server's.
    pub(super) fn snapshot(&mut self, pattern: &Pattern, snapshot: Snapshot) -> bool {
        self.consumer = Some(snapshot.levels);
        self.matches_at(pattern, snapshot.position)
    }

    /// Applies message `n`; returns whether the consumer's book equals the server's. Always true for a feed without a book.
    pub(super) fn update(&mut self, pattern: &Pattern, n: u64) -> bool {
        let Some(Update { level, quantity }) = Update::of(pattern, n) else { return true };
        if let Some(levels) = &mut self.consumer {
            levels[level] = quantity;
        }
        self.matches_at(pattern, n.saturating_add(1))
    }

    fn matches_at(&mut self, pattern: &Pattern, position: u64) -> bool {
        match &mut self.server {
            Some(server) if position.saturating_sub(server.position) <= STEPS_MAX => {
                for Update { level, quantity } in (server.position..position).filter_map(|n| Update::of(pattern, n)) {
                    server.levels[level] = quantity;
                }
                server.position = server.position.max(position);
            }
            _ => self.server = Snapshot::at(pattern, position),
        }
        self.consumer.as_ref() == self.server.as_ref().map(|server| &server.levels)
    }
}
