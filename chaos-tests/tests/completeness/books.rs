//! Order books, each with a subscription message and a snapshot of its own.

use anyhow::Result;
use twinfeed_chaos::testing::TestCluster;

use crate::completeness::{
    exchange::{FeedOptions, Path, now_ms},
    oracle::Outcome,
    stream::{ACKNOWLEDGED, SUBSCRIPTIONS_KEY, Stream},
};

/// A rate limit under which 48 to 60 subscription messages take 13 to 20 s.
const PACED: (&str, &str) = ("twinfeed.websocket.messages.per.second", "5");
/// Updates per second, of all books together.
const UPDATE_RATE: f64 = 100.0;
/// Until the kill only the first books have updates, so that a connection looks complete long before it has subscribed.
const BUSY_BOOKS: usize = 3;

/// The snapshots of a connection that subscribes slowly come among the updates of its earlier books.
pub(crate) fn reset_with_paced_subscriptions(reset: Path) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::books(48), &[PACED], UPDATE_RATE)?;
    let reset_ms = now_ms();
    stream.reset(reset)?;
    stream.wait_redundant()?;
    stream.finish(Outcome::Exact)?;
    stream.forbid_events(&["line.behind"], reset_ms)?;
    let counts = [reset, reset.other()].map(|path| stream.exchange().connection_count(path));
    stream.require(counts == [2, 1], "a healthy connection was cut")
}

/// The owner is killed as soon as the status calls a new stream redundant.
pub(crate) fn kill_after_creation() -> Result<()> {
    let mut cluster = TestCluster::start(3);
    let stream = Stream::create(&cluster, acknowledged_books(), &[PACED, ACKNOWLEDGED])?;
    stream.exchange().options.symbols.truncate(BUSY_BOOKS);
    stream.exchange().start_flow(UPDATE_RATE);
    kill_as_soon_as_redundant(&mut cluster, &stream)
}

/// The owner is killed as soon as the status calls a stream redundant whose standby has had to subscribe again.
pub(crate) fn kill_after_reset() -> Result<()> {
    let mut cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, acknowledged_books(), &[PACED, ACKNOWLEDGED], UPDATE_RATE)?;
    stream.exchange().options.symbols.truncate(BUSY_BOOKS);
    stream.reset(Path::Secondary)?;
    stream.wait_until("a stream at risk", || stream.status().is_some_and(|status| status.at_risk))?;
    kill_as_soon_as_redundant(&mut cluster, &stream)
}

fn acknowledged_books() -> FeedOptions {
    FeedOptions { acknowledges: true, ..FeedOptions::books(60) }
}

fn kill_as_soon_as_redundant(cluster: &mut TestCluster, stream: &Stream) -> Result<()> {
    let status = stream.wait("a redundant stream", || stream.redundant_status())?;
    let subscribed =
        Path::BOTH.map(|path| stream.exchange().current(path).map_or(0, |connection| connection.subscriptions.len()));
    cluster.kill(&status.owner)?;
    stream.exchange().options.symbols = acknowledged_books().symbols;
    stream.wait_until("a new owner", || stream.status().is_some_and(|now| now.epoch > status.epoch))?;
    stream.wait_progress()?;
    let books = stream.subscriptions.get();
    stream
        .require(subscribed == [books; 2], &format!("called redundant with {subscribed:?} of {books} subscriptions"))?;
    stream.finish(Outcome::Exact).map(drop)
}

/// A change of the configuration adds one book to `books` others.
pub(crate) fn added_symbol(books: usize, updates_per_second: f64) -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::books(books), &[], updates_per_second)?;
    let symbols = FeedOptions::books(books + 1).symbols;
    stream.exchange().options.symbols.clone_from(&symbols);
    stream.subscriptions.set(symbols.len());
    stream.admin.configure(&stream.name, &[(SUBSCRIPTIONS_KEY, serde_json::to_string(&symbols)?)])?;
    stream.wait_redundant()?;
    // Every book gets another update.
    let next_round = stream.exchange().published.len() + symbols.len();
    stream.wait_written(next_round)?;
    stream.finish(Outcome::Exact).map(drop)
}
