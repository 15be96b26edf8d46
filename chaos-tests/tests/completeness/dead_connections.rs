//! Connections that are half-open, stalled, silent or stuck, while their server goes on publishing.

use std::time::Duration;

use anyhow::Result;
use twinfeed_chaos::{harness::sleep_for, testing::TestCluster};

use crate::completeness::{
    exchange::{Condition, FeedOptions, Path},
    oracle::Outcome,
    stream::{Keys, ORDINARY_RATE, SINGLE, Stream},
};

/// A half-open connection times out after 12 to 13 s.
const QUICK_TIMEOUT: Keys<'static> =
    &[("twinfeed.websocket.ping.interval.ms", "1000"), ("twinfeed.websocket.pong.timeout.ms", "12000")];
/// Longer than `twinfeed.dedup.span.ms`, for which a new connection is suspected of sending a preamble.
const BEYOND_THE_SPAN: Duration = Duration::from_secs(11);

/// Starts a redundant stream whose connections are no longer new, and whose feed has fallen quiet.
fn quiet_stream(cluster: &TestCluster, keys: Keys<'_>) -> Result<Stream> {
    let stream = Stream::flowing(cluster, FeedOptions::trades(1), keys, 2.0)?;
    stream.expect(Outcome::Exact)?;
    sleep_for(BEYOND_THE_SPAN);
    stream.wait_redundant()?;
    Ok(stream)
}

/// The only copy of a rare message comes on a new connection, where it looks like a part of the preamble.
pub(crate) fn rare_message_on_new_connection(new: Path) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), QUICK_TIMEOUT, ORDINARY_RATE)?;
    stream.reset(new)?;
    stream.wait_redundant()?;
    let count = stream.exchange().connection_count(new.other());
    stream.exchange().stop_flow();
    // The last trades are still to be sent, and the rare message must be the only one that the dead connection lacks.
    sleep_for(Duration::from_millis(200));
    stream.exchange().set(new.other(), Condition::HalfOpen);
    stream.exchange().publish_kind("halt", &Path::BOTH);
    stream.wait_reconnected(new.other(), count)?;
    stream.expect(Outcome::Exact)?;
    stream.finish(Outcome::Exact).map(drop)
}

/// A copy arrives 14 s after the first, which is later than `twinfeed.dedup.span.ms`.
pub(crate) fn late_copy(stalled: Path) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = quiet_stream(&cluster, &[("twinfeed.websocket.pong.timeout.ms", "60000")])?;
    stream.exchange().set(stalled, Condition::Stalled);
    stream.exchange().publish_kind("auction", &Path::BOTH);
    sleep_for(Duration::from_secs(14));
    stream.exchange().set(stalled, Condition::Healthy);
    // The feed stays quiet while the copy is judged.
    sleep_for(Duration::from_secs(3));
    stream.finish(Outcome::Exact).map(drop)
}

/// The first connection is replaced while the second is dead too, but has not timed out yet.
pub(crate) fn both_half_open(first: Path) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = quiet_stream(&cluster, QUICK_TIMEOUT)?;
    let counts = Path::BOTH.map(|path| (path, stream.exchange().connection_count(path)));
    stream.exchange().set(first, Condition::HalfOpen);
    sleep_for(Duration::from_secs(9));
    stream.exchange().set(first.other(), Condition::HalfOpen);
    stream.exchange().publish(3, &[first.other()]);
    for (path, count) in counts {
        stream.wait_reconnected(path, count)?;
    }
    stream.expect(Outcome::WrittenOrReported)?;
    stream.finish_with_reported_loss().map(drop)
}

/// One connection is reset and replaced while the other is dead, but has not timed out yet.
pub(crate) fn half_open_and_reset(reset: Path) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = quiet_stream(&cluster, QUICK_TIMEOUT)?;
    let count = stream.exchange().connection_count(reset.other());
    stream.exchange().set(reset.other(), Condition::HalfOpen);
    stream.exchange().publish(3, &[reset.other()]);
    stream.reset(reset)?;
    stream.wait_reconnected(reset.other(), count)?;
    stream.expect(Outcome::WrittenOrReported)?;
    stream.finish_with_reported_loss().map(drop)
}

/// The node reads its socket's backlog, and the close behind it, long after the server sent them.
pub(crate) fn closed_during_pause() -> Result<()> {
    let cluster = TestCluster::start(1);
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), &[SINGLE], ORDINARY_RATE)?;
    cluster.pause("n1")?;
    sleep_for(Duration::from_secs(10));
    stream.exchange().set(Path::Primary, Condition::Closing);
    sleep_for(Duration::from_secs(10));
    cluster.resume("n1")?;
    stream.wait_reconnected(Path::Primary, 1)?;
    stream.finish_with_reported_loss().map(drop)
}

/// The primary repeats one message for 30 s, and the secondary has to join again meanwhile.
pub(crate) fn stuck_while_other_reconnects() -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), &[], ORDINARY_RATE)?;
    let last_id = stream.exchange().published.len() - 1;
    stream.exchange().set(Path::Primary, Condition::Stuck(last_id));
    stream.reset(Path::Secondary)?;
    sleep_for(Duration::from_secs(30));
    stream.exchange().set(Path::Primary, Condition::Healthy);
    stream.finish(Outcome::WrittenOrReported).map(drop)
}

/// One connection has never delivered anything, and the other delivers a single burst.
pub(crate) fn burst_beside_silent_connection(silent: Path) -> Result<()> {
    let feed = FeedOptions { silent_path: Some(silent), ..FeedOptions::trades(1) };
    let cluster = TestCluster::start(3);
    let stream = Stream::create(&cluster, feed, &[])?;
    stream.wait_subscribed()?;
    stream.exchange().publish(20, &Path::BOTH);
    stream.expect(Outcome::Written)?;
    stream.finish(Outcome::Written).map(drop)
}
