//! The contract of `docs/guarantee.md`, and feeds that are drawn on either side of it. Which side a run is on follows from its
//! feed and its faults alone.

use crate::{
    draw::{draw_feed, pick, with_hard_traits},
    prng::Prng,
    server::{Content, Feed},
};

const SKEW_MS: u64 = 500;
const ALLOWANCE_MS: u64 = 4_000;

/// A way in which a server breaks the contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Breach {
    RepeatedData,
    ReusedNumbers,
    NoPongs,
    /// It falls behind, and its messages have no timestamp.
    Lag,
    /// A connection is silent or stuck, or omits a rare message.
    Omissions,
    SlowSubscription,
}

impl Breach {
    pub(crate) const ALL: [Self; 6] =
        [Self::RepeatedData, Self::ReusedNumbers, Self::NoPongs, Self::Lag, Self::Omissions, Self::SlowSubscription];
}

/// Returns how a feed breaks the contract even without a fault.
pub(crate) fn breach_of(feed: &Feed) -> Option<Breach> {
    match feed.content {
        Content::Trades { repeats } if repeats > 0.0 => Some(Breach::RepeatedData),
        Content::Cycle => Some(Breach::RepeatedData),
        Content::Recounted { .. } | Content::Numbered { tickers: true, .. } => Some(Breach::ReusedNumbers),
        Content::Numbered { reset_after, .. } if reset_after < u64::MAX => Some(Breach::ReusedNumbers),
        _ if !feed.answers_pings => Some(Breach::NoPongs),
        _ if feed.latency_ms.iter().any(|ms| ms + feed.symbol_delay_ms > SKEW_MS) => Some(Breach::Lag),
        _ if feed.subscribe_ms + feed.stagger_ms > ALLOWANCE_MS => Some(Breach::SlowSubscription),
        _ => None,
    }
}

/// Draws a feed that keeps the contract, or breaks it only in this way. For [`Breach::Lag`] and [`Breach::Omissions`], the
/// faults have to do that.
pub(crate) fn draw(prng: &mut Prng, breach: Option<Breach>) -> Feed {
    let mut feed = draw_feed(prng);
    let reuses_numbers = |feed: &Feed| matches!(feed.content, Content::Numbered { .. } | Content::Recounted { .. });
    while breach == Some(Breach::ReusedNumbers) && !reuses_numbers(&feed) {
        feed = draw_feed(prng);
    }
    feed.content = match (breach, feed.content) {
        (Some(Breach::RepeatedData), _) => Content::Trades { repeats: pick(prng, &[0.1, 0.3]) },
        (Some(Breach::ReusedNumbers), content) | (_, content @ Content::Book) => content,
        (_, Content::Trades { .. } | Content::Cycle) => Content::Trades { repeats: 0.0 },
        (_, _) => Content::Numbered { reset_after: u64::MAX, tickers: false },
    };
    let mut feed = Feed { answers_pings: true, ..with_hard_traits(feed, prng) };
    feed.acknowledges_early = prng.chance(0.5);
    feed.has_similar_snapshots = prng.chance(0.3);
    if feed.symbols > 1 && prng.chance(0.5) {
        feed.subscribe_ms = pick(prng, &[1, 300]);
        feed.stagger_ms = 3_500;
    } else if feed.is_acknowledged && feed.acknowledges_early {
        feed.subscribe_ms = pick(prng, &[1_300, feed.subscribe_ms]);
    }
    match breach {
        None => {
            feed.has_timestamps = prng.chance(0.4);
            feed.clock_ahead_ms = pick(prng, &[0, 0, 200, -2_000]);
        }
        // Without pongs, the client ends a connection that is silent for long, and a silent one is found only on a steady feed.
        Some(breach @ (Breach::NoPongs | Breach::Omissions)) => {
            feed.interval_us = feed.interval_us.min(if breach == Breach::NoPongs { 2_000_000 } else { 100_000 });
            feed.is_irregular = false;
            feed.answers_pings = breach != Breach::NoPongs;
        }
        Some(Breach::SlowSubscription) => feed.subscribe_ms = pick(prng, &[4_500, 6_000, 8_000]),
        Some(Breach::RepeatedData | Breach::ReusedNumbers | Breach::Lag) => {}
    }
    feed
}
