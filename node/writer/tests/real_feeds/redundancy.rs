//! How long a stream takes to become redundant when each connection has a preamble and heartbeats.

use crate::{
    cluster::Cluster,
    draw::{create, draw_feed, pick, seeds},
    prng::Prng,
    server::{Feed, Heartbeats},
};

/// Five seconds beyond the allowance for a subscription to take effect.
const MS_MAX: u64 = 4_000 + 5_000;
const MESSAGES_MAX: usize = 10;
/// Allowed for the last of those messages to arrive, beyond the latency, and for a commit and the next status report.
const REPORT_MS: u64 = 200;

/// Runs until the stream is redundant. Returns the time since the newer connection opened, which is now, and whether that is in time.
fn time_redundancy(cluster: &mut Cluster) -> (u64, bool) {
    let opened_us = cluster.now_us;
    let feed = cluster.server.feed.clone();
    let is_redundant = cluster.await_redundant(120_000.max(40 * feed.interval_ms()));
    let took_ms = (cluster.now_us - opened_us) / 1_000;
    let delay_ms = feed.latency_ms.into_iter().max().unwrap_or(0) + REPORT_MS;
    let live = opened_us + feed.subscribe_ms * 1_000..cluster.now_us.saturating_sub(delay_ms * 1_000);
    let messages = cluster.server.sent.iter().filter(|message| live.contains(&message.sent_us)).count();
    (took_ms, is_redundant && (took_ms <= MS_MAX || messages < MESSAGES_MAX))
}

#[test]
fn ninety_nine_percent_are_redundant_within_ten_messages_or_nine_seconds() {
    let mut times_ms = Vec::new();
    let mut late = 0;
    for seed in seeds() {
        let mut prng = Prng::new(!seed);
        let every_ms = pick(&mut prng, &[1_000, 5_000, 30_000]);
        let heartbeats = pick(&mut prng, &[Heartbeats::Unique { every_ms }, Heartbeats::Equal { every_ms }]);
        let mut cluster = Cluster::new(Feed { has_welcome: true, heartbeats, ..draw_feed(&mut prng) }, seed);
        create(&mut cluster, &mut prng);
        let created = time_redundancy(&mut cluster);
        cluster.run_ms(prng.below(15_000) as u64);
        cluster.restart_standby();
        for (took_ms, is_in_time) in [created, time_redundancy(&mut cluster)] {
            if !is_in_time {
                println!("seed {seed}: {took_ms} ms on {:?}", cluster.server.feed);
                late += 1;
            }
            times_ms.push(took_ms);
        }
    }
    times_ms.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| times_ms[times_ms.len() * percent / 100]);
    println!("{late} of {} were late; p50 {p50} ms, p99 {p99} ms", times_ms.len());
    assert!(100 * late <= times_ms.len());
}

/// The frames of the allowance contain several heartbeats, which divide them into equally long runs.
#[test]
fn a_busy_feed_with_heartbeats_for_each_connection_is_redundant_in_time() {
    for (seed, per_second) in (0..).zip([300.0, 700.0, 2_000.0, 4_000.0]) {
        for every_ms in [500, 1_000] {
            let feed = Feed { heartbeats: Heartbeats::Unique { every_ms }, ..Feed::plain(per_second) };
            let mut cluster = Cluster::new(feed, seed);
            cluster.create(5);
            let created = time_redundancy(&mut cluster);
            cluster.restart_standby();
            for (took_ms, is_in_time) in [created, time_redundancy(&mut cluster)] {
                assert!(is_in_time, "{took_ms} ms at {per_second}/s with a heartbeat every {every_ms} ms");
            }
        }
    }
}
