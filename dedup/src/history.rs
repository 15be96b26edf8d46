//! The latest messages of a feed that can replay, however old they are. A replay is recognised by them.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use crate::Fingerprint;
use crate::fingerprint::BuildFoldingHasher;

/// The number of committed messages that are kept.
const MESSAGES_MAX: usize = 131_072;

#[derive(Debug, Default)]
pub(crate) struct History {
    order: VecDeque<Fingerprint>,
    counts: HashMap<Fingerprint, u32, BuildFoldingHasher>,
    /// The last entry is known to be the last message that was written.
    is_complete: bool,
    /// The largest backlog so far. A replay that was requested behind it may arrive after it is committed.
    backlog_max: usize,
}

impl History {
    /// Makes space for this many messages that are not committed yet: a replay begins before them.
    pub(crate) fn keep_uncommitted(&mut self, messages: u64) {
        self.backlog_max = self.backlog_max.max(messages as usize);
    }

    /// Adds the message that has just been written.
    pub(crate) fn push(&mut self, fingerprint: Fingerprint) {
        self.extend([fingerprint]);
        self.is_complete = true;
    }

    /// Adds written messages whose order is not known.
    pub(crate) fn extend(&mut self, fingerprints: impl IntoIterator<Item = Fingerprint>) {
        self.is_complete = false;
        for fingerprint in fingerprints {
            if self.order.len() >= MESSAGES_MAX + self.backlog_max
                && let Some(Entry::Occupied(mut oldest)) =
                    self.order.pop_front().map(|oldest| self.counts.entry(oldest))
            {
                *oldest.get_mut() -= 1;
                if *oldest.get() == 0 {
                    oldest.remove();
                }
            }
            self.order.push_back(fingerprint);
            *self.counts.entry(fingerprint).or_default() += 1;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(crate) fn has(&self, fingerprint: Fingerprint) -> bool {
        self.counts.contains_key(&fingerprint)
    }

    /// Returns whether this is the last message that was written, and no earlier one equals it.
    pub(crate) fn is_last(&self, fingerprint: Fingerprint) -> bool {
        self.is_complete && self.order.back() == Some(&fingerprint) && self.counts.get(&fingerprint) == Some(&1)
    }
}
