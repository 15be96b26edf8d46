//! Tells the standby which books the topic has, so that a takeover without a gap does not fetch them again.
//!
//! The owner's list may miss a break of its last moments. The standby therefore checks the numbers of its own connection too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Books, Breaks, Step};
use crate::{frame::Frame, io::Now};

/// The valid books of a stream. It is part of a ledger message, so never rename a field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ValidBooks {
    /// The hash of the settings with which they were fetched.
    digest: u64,
    /// By symbol in lower case.
    books: BTreeMap<String, ValidBook>,
}

/// Its times are Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct ValidBook {
    number: u64,
    since_ms: u64,
    due_ms: Option<u64>,
}

impl Books {
    /// Returns how long a new book may wait to be listed. A longer list is sent less often.
    pub(super) fn handover_interval_ms(&self) -> u64 {
        self.symbols.len() as u64
    }

    /// Returns the list that replaces `sent`, if one is due. It gains books only if `are_committed`, but loses them at once.
    pub(crate) fn next_handover(&mut self, sent: &ValidBooks, are_committed: bool, now: Now) -> Option<ValidBooks> {
        self.handover_due_ms.take_if(|due_ms| *due_ms == 0 || are_committed && *due_ms <= now.ms())?;
        self.handover_due_ms = (!are_committed).then_some(now.ms().max(1));
        let books = self.symbols.iter().filter_map(|(key, symbol)| {
            let since_ms = now.wall_ms_at(symbol.valid_since_ms?);
            let due_ms = symbol.hold.map(|_| now.ms()).or(symbol.due_ms);
            let due_ms = due_ms.map(|due_ms| now.wall_ms() + due_ms.saturating_sub(now.ms()));
            let is_listed = sent.books.get(key).is_some_and(|listed| listed.number == symbol.book);
            (are_committed || is_listed).then(|| (key.clone(), ValidBook { number: symbol.book, since_ms, due_ms }))
        });
        Some(ValidBooks { digest: self.rules.digest, books: books.collect() })
    }

    /// Notes the frames of a node that is not the owner. After a takeover, no book may be older than they are.
    pub(crate) fn observe(&mut self, frames: &[Frame], now_ms: u64) {
        for frame in frames {
            let Some((key, update)) = self.recognise(frame) else { continue };
            let Some(symbol) = self.symbols.get_mut(&key) else { continue };
            (symbol.passed, symbol.passed_ms) = (Some(update.last), now_ms);
            symbol.broken_through = symbol.broken_through.max(match symbol.step(&update) {
                Step::Continues => None,
                Step::Skips => update.first.map(|first| first - 1),
                Step::Restarts => Some(u64::MAX),
            });
        }
    }

    /// Begins a new owner's books. `inherited` is empty unless its subscription continues the stream without a gap.
    pub(crate) fn begin_epoch(&mut self, is_continued: bool, inherited: &ValidBooks, now: Now) {
        self.has_unseen |= is_continued;
        self.breaks = Breaks::default();
        self.due.clear();
        self.handover_due_ms = Some(0);
        for (key, symbol) in &mut self.symbols {
            let broken_through = symbol.broken_through.take();
            let book = inherited.books.get(key);
            let book = book.filter(|book| inherited.digest == self.rules.digest && broken_through <= Some(book.number));
            let due_in_ms = |due_ms: u64| due_ms.saturating_sub(now.wall_ms()).min(self.rules.interval_ms);
            symbol.due_ms = book.map_or(Some(0), |book| Some(now.ms() + due_in_ms(book.due_ms?)));
            symbol.valid_since_ms = book.map(|book| now.ms_at(book.since_ms));
            symbol.book = book.map_or(0, |book| book.number);
            symbol.failures = 0;
            // The former owner may have had a gap that it did not get to repair.
            symbol.may_have_restarted |= is_continued;
            self.due.extend(symbol.due_ms.map(|due_ms| (due_ms, key.clone())));
        }
    }
}
