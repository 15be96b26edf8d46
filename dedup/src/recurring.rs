//! Tracks the kinds of messages that recur, to distinguish the live stream from a preamble.

use crate::Shape;

/// Maximum number of kinds tracked; the least recently seen is evicted.
const KINDS_MAX: usize = 128;
/// Minimum count and duration for a kind to recur. Acknowledgements and snapshots arrive once, or in one burst.
const MESSAGES_MIN: u32 = 3;
const LASTS_MS_MIN: u64 = 500;
/// A feed has no kinds (free text or binary) if at least this many of its last 32 messages were of a new kind.
const NOVEL_MIN: u32 = 24;

#[derive(Debug, Clone, Copy)]
struct KindStats {
    shape: Shape,
    messages: u32,
    first_ms: u64,
    last_ms: u64,
}

impl KindStats {
    fn recurs(&self) -> bool {
        self.messages >= MESSAGES_MIN && self.last_ms >= self.first_ms + LASTS_MS_MIN
    }
}

#[derive(Debug, Default)]
pub(crate) struct Recurring {
    kinds: Vec<KindStats>,
    /// One bit for each of the latest messages: it was the first of its kind.
    novel: u32,
}

impl Recurring {
    pub(crate) fn note(&mut self, shape: Shape, at_ms: u64) {
        let new = KindStats { shape, messages: 1, first_ms: at_ms, last_ms: at_ms };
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

    /// Returns whether a kind is part of the live stream. An unknown shape is, and so is every message of a feed without kinds.
    pub(crate) fn contains(&self, shape: Shape) -> bool {
        shape == Shape::UNKNOWN
            || self.is_free_form()
            || self.kinds.iter().any(|kind| kind.shape == shape && kind.recurs())
    }

    pub(crate) fn is_free_form(&self) -> bool {
        self.novel.count_ones() >= NOVEL_MIN
    }

    /// Forgets the kinds that do not recur. Called for each new connection, so that reconnects do not make a preamble recur.
    pub(crate) fn retain_recurring(&mut self) {
        self.kinds.retain(KindStats::recurs);
    }
}
