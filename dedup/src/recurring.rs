//! The kinds of messages that keep coming, which tells the live stream from a preamble.

use crate::Shape;

/// Kinds that are remembered; the one that has not come for longest is forgotten.
const KINDS_MAX: usize = 128;
/// A kind recurs once it has come this often over this time: acknowledgements and snapshots come once, or in one burst.
const MESSAGES_MIN: u32 = 3;
const LASTS_MS_MIN: u64 = 500;
/// A feed of free text or binary messages has no kinds: at least this many of its last 32 messages were the first of theirs.
const NOVEL_MIN: u32 = 24;

#[derive(Debug, Clone, Copy)]
struct Kind {
    shape: Shape,
    messages: u32,
    first_ms: u64,
    last_ms: u64,
}

impl Kind {
    fn recurs(&self) -> bool {
        self.messages >= MESSAGES_MIN && self.last_ms >= self.first_ms + LASTS_MS_MIN
    }
}

#[derive(Debug, Default)]
pub(crate) struct Recurring {
    kinds: Vec<Kind>,
    /// One bit for each of the latest messages: it was the first of its kind.
    novel: u32,
}

impl Recurring {
    pub(crate) fn note(&mut self, shape: Shape, at_ms: u64) {
        let new = Kind { shape, messages: 1, first_ms: at_ms, last_ms: at_ms };
        self.novel = self.novel << 1 | 1;
        if let Some(kind) = self.kinds.iter_mut().find(|kind| kind.shape == shape) {
            self.novel &= !1;
            (kind.messages, kind.last_ms) = (kind.messages.saturating_add(1), at_ms);
        } else if self.kinds.len() < KINDS_MAX {
            self.kinds.push(new);
        } else if let Some(oldest) = self.kinds.iter_mut().min_by_key(|kind| kind.last_ms) {
            *oldest = new;
        }
    }

    /// A message of unknown shape counts as part of the live stream, and so does every message of a feed without kinds.
    pub(crate) fn contains(&self, shape: Shape) -> bool {
        shape == Shape::UNKNOWN
            || self.is_free_form()
            || self.kinds.iter().any(|kind| kind.shape == shape && kind.recurs())
    }

    pub(crate) fn is_free_form(&self) -> bool {
        self.novel.count_ones() >= NOVEL_MIN
    }

    /// Called for each new connection, so that a preamble does not recur by reconnecting.
    pub(crate) fn forget_the_rest(&mut self) {
        self.kinds.retain(Kind::recurs);
    }
}
