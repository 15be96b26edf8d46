//! Seeds, and the feeds that are drawn from them.

use std::env;

use crate::{
    cluster::Cluster,
    prng::Prng,
    server::{Content, Feed, Heartbeats},
};

pub(crate) const SEEDS: u64 = 400;

/// Returns the seeds that `TWINFEED_SEED` lists, or else a range.
pub(crate) fn seeds() -> Vec<u64> {
    let number = |text: &str| text.parse::<u64>().expect("a number");
    if let Ok(listed) = env::var("TWINFEED_SEED") {
        return listed.split(',').map(number).collect();
    }
    let setting = |name| env::var(name).ok().map(|value| number(&value));
    let from = setting("TWINFEED_SEEDS_FROM").unwrap_or(0);
    (from..from + setting("TWINFEED_SEEDS").unwrap_or(SEEDS)).collect()
}

pub(crate) fn pick<T: Copy>(prng: &mut Prng, values: &[T]) -> T {
    values[prng.below(values.len())]
}

pub(crate) fn draw_feed(prng: &mut Prng) -> Feed {
    // High rates are rare, because they take most of the time.
    let per_second = match prng.below(400) {
        0 => 10_000.0,
        1..8 => 1_000.0,
        _ => pick(prng, &[1.0 / 30.0, 0.125, 0.5, 1.0, 3.0, 10.0, 20.0, 50.0, 120.0]),
    };
    // Longer than the dedup window.
    let reuse_ms = 15_000;
    let content = match prng.below(9) {
        0..3 => Content::Trades { repeats: pick(prng, &[0.0, 0.1, 0.3]) },
        3..6 => Content::Book,
        8 if prng.chance(0.5) => {
            Content::Recounted { reset_after: pick(prng, &[30, 300]), silence_ms: 15_000, reuse_ms }
        }
        8 => Content::Recounted { reset_after: 30.max((30.0 * per_second) as u64), silence_ms: 0, reuse_ms },
        _ => Content::Numbered {
            reset_after: pick(prng, &[30, 300, 10_000]).max((15.0 * per_second) as u64),
            tickers: prng.chance(0.3),
        },
    };
    // A replay shortly before the numbers restart with the same bytes is indistinguishable from a resent message.
    let has_replay = matches!(content, Content::Trades { .. } | Content::Numbered { .. });
    let every_ms = pick(prng, &[1_000, 5_000, 30_000]);
    let latency_ms_max = pick(prng, &[5, 50, 300]);
    Feed {
        content,
        is_irregular: prng.chance(0.7),
        has_welcome: prng.chance(0.5),
        acks: pick(prng, &[0, 1, 4, 12]),
        replay: if has_replay { pick(prng, &[0, 0, 5, 30, 100]) } else { 0 },
        heartbeats: pick(
            prng,
            &[Heartbeats::None, Heartbeats::None, Heartbeats::Unique { every_ms }, Heartbeats::Equal { every_ms }],
        ),
        subscribe_ms: pick(prng, &[1, 20, 300, 2_500]),
        latency_ms: [0; 2].map(|_| 1 + prng.below(latency_ms_max) as u64),
        ..Feed::plain(per_second)
    }
}

/// Adds what makes a connection's state hard to judge: many symbols that interleave, subscriptions under a rate limit, rare
/// kinds of message, and a server that answers no pings.
pub(crate) fn with_hard_traits(mut feed: Feed, prng: &mut Prng) -> Feed {
    let is_distinct = feed.content == Content::Book || feed.content == Content::Trades { repeats: 0.0 };
    if is_distinct && prng.chance(0.5) {
        feed.symbols = pick(prng, &[2, 10, 100]);
        feed.symbol_delay_ms = pick(prng, &[0, 20, 150]);
        feed.requests = pick(prng, &[1, feed.symbols.min(50)]);
        feed.pace_ms = pick(prng, &[1, 300]);
    }
    if !matches!(feed.content, Content::Numbered { .. } | Content::Recounted { .. }) {
        feed.rare = pick(prng, &[0.0, 0.02]);
    }
    feed.is_acknowledged = prng.chance(0.3);
    // Without pongs, the client ends a connection that is silent for long.
    let is_steady = feed.interval_us <= 2_000_000 && !feed.is_irregular;
    feed.answers_pings = !is_steady || matches!(feed.content, Content::Recounted { .. }) || prng.chance(0.6);
    feed
}

/// Creates a stream on a feed that is already running, with either node first.
pub(crate) fn create(cluster: &mut Cluster, prng: &mut Prng) {
    if cluster.is_verbose {
        println!("{:?}", cluster.server.feed);
    }
    cluster.run_ms(prng.below(120) as u64 * cluster.server.feed.interval_ms());
    cluster.create(pick(prng, &[-2_000, -100, -5, 0, 5, 100, 2_000]));
}
