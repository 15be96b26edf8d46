//! The feed generator for all simulations of this crate: the messages that a server sends, and their times.

use twinfeed_dedup::{Fingerprint, FrameKind};

use super::prng::Prng;

/// The parameters of a feed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FeedParams {
    pub(crate) messages: usize,
    /// Mean time between two messages.
    pub(crate) gap_ms: f64,
    /// Share of messages that repeat an earlier payload.
    pub(crate) repeats: f64,
}

/// One message of the feed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedMessage {
    pub(crate) sent_us: u64,
    pub(crate) fingerprint: Fingerprint,
}

/// Generates a feed of unique payloads, with a share drawn from a few frequent ones.
pub(crate) fn make_feed(shape: FeedParams, prng: &mut Prng) -> Vec<SimulatedMessage> {
    let hot = [1, 3, 20][prng.below(3)];
    let mut sent_us = 0;
    (0..shape.messages)
        .map(|number| {
            sent_us += prng.exponential_ms(shape.gap_ms);
            let is_hot = prng.chance(shape.repeats);
            let payload = if is_hot { format!("hot {}", prng.below(hot)) } else { format!("message {number}") };
            SimulatedMessage { sent_us, fingerprint: Fingerprint::of(FrameKind::Text, payload.as_bytes()) }
        })
        .collect()
}
