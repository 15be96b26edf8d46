//! Healthy connections that differ in their order, their messages or their bytes.

use std::time::Duration;

use anyhow::Result;
use twinfeed_chaos::{
    harness::{sleep_for, wait_for},
    testing::TestCluster,
};

use crate::completeness::{
    exchange::{FeedOptions, Path},
    oracle::Outcome,
    stream::{Keys, ORDINARY_RATE, SEQUENCE_MODE, Stream},
};

/// Each connection delivers another one of two symbols 150 ms late, and each is cut once.
pub(crate) fn interleaved_symbols(keys: Keys<'_>) -> Result<()> {
    let feed = FeedOptions::trades(2).interleaved(150);
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, feed, keys, 2.0 * ORDINARY_RATE)?;
    for path in Path::BOTH {
        stream.reset(path)?;
        stream.wait_redundant()?;
    }
    stream.finish(Outcome::Exact).map(drop)
}

/// Three of the first live messages of a new primary connection never come on the secondary.
pub(crate) fn first_messages_on_one_connection(keys: Keys<'_>) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), keys, ORDINARY_RATE)?;
    stream.exchange().stop_flow();
    stream.reset(Path::Primary)?;
    stream.exchange().publish(1, &Path::BOTH);
    stream.exchange().publish(3, &[Path::Primary]);
    stream.exchange().start_flow(ORDINARY_RATE);
    stream.wait_redundant()?;
    stream.finish(Outcome::WrittenOrReported).map(drop)
}

/// Both connections lack three numbers, which do not fit into 64 bits.
pub(crate) fn huge_sequence_numbers() -> Result<()> {
    let feed = FeedOptions { sequence_offset: 1 << 70, ..FeedOptions::trades(1) };
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, feed, SEQUENCE_MODE, ORDINARY_RATE)?;
    stream.exchange().publish(3, &[]);
    stream.wait_until("a status that names the field without usable numbers", || {
        stream.status().is_some_and(|status| status.note.contains("twinfeed.dedup.sequence.field"))
    })
}

/// Each connection has heartbeats of its own, which the connector is not told to ignore.
pub(crate) fn own_heartbeats() -> Result<()> {
    let feed = FeedOptions { heartbeat_ms: Some(1_000), ..FeedOptions::trades(1) };
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, feed, &[], ORDINARY_RATE)?;
    sleep_for(Duration::from_secs(20));
    stream.finish(Outcome::Exact)?;
    stream.forbid_events(&["feeds.differ", "lines.differ_at", "line.behind"], 0)?;
    stream.require_connections(1)
}

/// Connections that cannot be aligned deliver 2,000 messages a second into a buffer of 1 MiB, and then fall silent.
pub(crate) fn unaligned_connections_fall_silent() -> Result<()> {
    const MESSAGES: usize = 20_000;
    /// The flow waits for the topic, so that a slow machine does not overflow the buffer, which holds about 3,000 messages.
    const BACKLOG_MAX: usize = 1_500;
    let mut feed = FeedOptions { names_connection: true, ..FeedOptions::trades(1) };
    feed.delays.push((Path::Secondary, feed.symbols[0].clone(), 20));
    let keys = [("twinfeed.buffer.bytes.max", "1048576"), ("twinfeed.commit.interval.ms", "50")];
    let cluster = TestCluster::start(3);
    let stream = Stream::create(&cluster, feed, &keys)?;
    stream.wait_subscribed()?;
    stream.exchange().published_max = BACKLOG_MAX;
    stream.exchange().start_flow(2_000.0);
    let written = wait_for("all records", Duration::from_secs(180), || {
        let written = stream.last_written().ok()?? + 1;
        stream.exchange().published_max = MESSAGES.min(written + BACKLOG_MAX);
        (written >= MESSAGES).then_some(())
    });
    stream.require(written.is_ok(), "the records stopped")?;
    sleep_for(Duration::from_secs(12));
    stream.expect(Outcome::Exact)?;
    stream.exchange().published_max = usize::MAX;
    stream.finish(Outcome::Exact)?;
    stream.require_connections(1)
}
