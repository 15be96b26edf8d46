//! The window entries of one fingerprint, oldest first.
//!
//! Most payloads occur once, so the common chain is a single ordinal. A repeated payload gets a queue and a
//! forward-only cursor per slot, so that a lookup among thousands of equal entries takes amortised constant time.

use std::collections::VecDeque;

use crate::slots::Slot;

/// Ordinals of the entries of one fingerprint.
#[derive(Debug)]
pub(crate) enum EntryChain {
    One(u64),
    Many(Box<Repeats>),
}

/// Ordinals of a repeated payload. Positions count from the start of the chain and never shift.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    ordinals: VecDeque<u64>,
    /// Position of the front, which equals the number of removed ordinals.
    forgotten: u64,
    /// Per slot, the first position that may still match.
    cursors: [u64; Slot::COUNT],
}

impl EntryChain {
    /// Returns the oldest ordinal that `matches`. Once `matches` has rejected an ordinal, it must always reject it.
    pub(crate) fn first_match(&mut self, slot: Slot, matches: impl Fn(u64) -> bool) -> Option<u64> {
        match self {
            Self::One(ordinal) => matches(*ordinal).then_some(*ordinal),
            Self::Many(repeats) => repeats.first_match(slot, matches),
        }
    }

    /// Returns the ordinals, newest first.
    pub(crate) fn newest(&self) -> impl Iterator<Item = u64> {
        let (one, many) = match self {
            Self::One(ordinal) => (Some(ordinal), None),
            Self::Many(repeats) => (None, Some(repeats.ordinals.iter().rev())),
        };
        one.into_iter().chain(many.into_iter().flatten()).copied()
    }

    pub(crate) fn push(&mut self, ordinal: u64) {
        match self {
            Self::One(first) => {
                let ordinals = VecDeque::from([*first, ordinal]);
                *self = Self::Many(Box::new(Repeats { ordinals, ..Repeats::default() }));
            }
            Self::Many(repeats) => repeats.ordinals.push_back(ordinal),
        }
    }

    /// Removes the oldest ordinal; returns whether the chain is now empty.
    pub(crate) fn pop_is_empty(&mut self) -> bool {
        match self {
            Self::One(_) => true,
            Self::Many(repeats) => {
                repeats.ordinals.pop_front();
                repeats.forgotten += 1;
                repeats.ordinals.is_empty()
            }
        }
    }

    /// Resets a slot's cursor for its next subscription.
    pub(crate) fn rewind(&mut self, slot: Slot) {
        if let Self::Many(repeats) = self {
            repeats.cursors[slot.index()] = 0;
        }
    }
}

impl Repeats {
    fn first_match(&mut self, slot: Slot, matches: impl Fn(u64) -> bool) -> Option<u64> {
        let cursor = &mut self.cursors[slot.index()];
        *cursor = (*cursor).max(self.forgotten);
        while let Some(ordinal) = self.ordinals.get((*cursor - self.forgotten) as usize) {
            if matches(*ordinal) {
                return Some(*ordinal);
            }
            *cursor += 1;
        }
        None
    }
}
