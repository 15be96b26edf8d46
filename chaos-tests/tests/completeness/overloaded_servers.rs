//! Servers that fall behind while they answer pings, and one that asks its only client for a new connection.

use std::time::Duration;

use anyhow::Result;
use twinfeed_chaos::{harness::sleep_for, testing::TestCluster};

use crate::completeness::{
    exchange::{Condition, FeedOptions, Path, now_ms},
    oracle::Outcome,
    stream::{Keys, ORDINARY_RATE, SINGLE, Stream},
};

pub(crate) const TIMESTAMPS: Keys<'static> = &[("twinfeed.timestamp.field", "/at")];

fn stamped_trades() -> FeedOptions {
    FeedOptions { has_timestamps: true, ..FeedOptions::trades(1) }
}

/// The server falls behind on both connections, and then drops them with its backlog.
pub(crate) fn backlog_is_dropped(lag_s: u64) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, stamped_trades(), TIMESTAMPS, ORDINARY_RATE)?;
    let overloaded = Condition::Overloaded { since_ms: now_ms(), lag_ms: lag_s * 1_000 };
    Path::BOTH.into_iter().for_each(|path| stream.exchange().set(path, overloaded));
    let shown = format!("the feed lags by {lag_s} s");
    let owner = stream.wait(&shown, || stream.status().filter(|status| status.note.contains(&shown)))?.owner;
    let measured_s = cluster.total("twinfeed_feed_lag_seconds")? / 2.0;
    stream.require((measured_s - lag_s as f64).abs() < 1.5, &format!("the metric says {measured_s} s"))?;

    Path::BOTH.into_iter().for_each(|path| stream.exchange().set(path, Condition::Reset));
    stream.finish_with_reported_loss()?;
    stream
        .wait_until("a status without a lag", || stream.status().is_some_and(|status| !status.note.contains("lags")))?;
    let log = std::fs::read_to_string(cluster.dir().join(format!("{owner}.log")))?;
    let is_warned = log.lines().any(|line| line.contains("WARN") && line.contains("messages may be missing"));
    stream.require(is_warned, "the gap is not logged as a warning")
}

/// The server falls 20 s behind on the primary only.
pub(crate) fn primary_lags(keys: Keys<'_>) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, stamped_trades(), keys, ORDINARY_RATE)?;
    stream.exchange().set(Path::Primary, Condition::Overloaded { since_ms: now_ms(), lag_ms: 20_000 });
    sleep_for(Duration::from_secs(50));
    stream.finish(Outcome::Exact).map(drop)
}

/// The server announces a disconnect to the only connection of a stream.
pub(crate) fn renewal_without_standby() -> Result<()> {
    let cluster = TestCluster::start(1);
    let keys = [SINGLE, ("twinfeed.websocket.renew.match", "/type=reconnect")];
    let stream = Stream::flowing(&cluster, FeedOptions::books(2), &keys, ORDINARY_RATE)?;
    stream.exchange().broadcast(r#"{"type":"reconnect"}"#);
    stream.wait_until("the end of the old connection", || !stream.exchange().connections[0].is_open)?;
    let renewed_ms = now_ms();
    stream.wait_claimed(renewed_ms)?;
    stream.require_connections(2)?;
    stream.finish(Outcome::Exact).map(drop)
}
