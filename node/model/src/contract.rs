//! The clauses of the contract in `docs/guarantee.md` that a feed can be seen to break, each with its remedy. The probe and the
//! status use the same words.

use std::fmt;

use crate::{
    feed_keys::{PING_MESSAGE, PONG_MATCH},
    spec_keys::{DEDUP_MODE, TIMESTAMP_FIELD},
};

/// A server is expected to send a message to all its connections within this time.
pub const SKEW_MS_MAX: u64 = 500;
/// A shorter lag is not shown: clocks differ, and some feeds count whole seconds.
pub const LAG_SHOWN_MS_MIN: u64 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokenClause {
    RepeatedData,
    NoPongs,
    /// One connection gets its messages this much later than the other, and they have no own time.
    Skew {
        ms: u64,
    },
    /// Messages arrive this long after their own time.
    Lag {
        ms: u64,
    },
}

impl fmt::Display for BrokenClause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RepeatedData => write!(
                f,
                "the feed repeats data messages, so a fault can rarely lose or duplicate one without a gap; if they have \
                 numbers, set {DEDUP_MODE}=sequence, and if the repeats are unwanted, {DEDUP_MODE}=distinct"
            ),
            Self::NoPongs => write!(
                f,
                "the server answers no pings, so a gap can begin too late; if it has a ping of its own, set {PING_MESSAGE} \
                 and {PONG_MATCH}"
            ),
            Self::Skew { ms } => write!(
                f,
                "one connection lags {:.1} s behind the other, so a gap can begin too late; set {TIMESTAMP_FIELD}",
                *ms as f64 / 1e3
            ),
            Self::Lag { ms } => write!(
                f,
                "the feed lags by {} s: its messages arrive that long after their {TIMESTAMP_FIELD}, and a lost connection \
                 loses the server's backlog, within a gap; subscribe to less on each connection, and check this node's CPU \
                 and clock",
                (ms + 500) / 1_000
            ),
        }
    }
}
