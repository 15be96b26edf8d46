//! Feeds with the traits of real ones: a preamble on every connection, an order book, a low rate, sequence numbers that start again.
//! Each scenario creates a `SideStream`, which defines what its topic must contain.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};

use super::{captures::capture, side_stream::SideStream};
use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{Feed, FeedOptions},
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo, proof},
};

pub(super) enum RealFeed {
    BookCreation,
    BookFaults,
    BookChanges,
    Slow,
    SequenceReset,
    Captures,
}

/// Messages per second of the fixture's main stream, which only proves that the cluster works.
const FIXTURE_RATE: u64 = 250;
const BOOK_RATE: u64 = 50;
const BOOK: &[&str] = &["--book", "20", "--welcome", "--heartbeat-every-ms", "1000"];
/// How much later the second node subscribes: 5 to 25 updates.
const LATE_MS: std::ops::RangeInclusive<u64> = 100..=500;
const SLOW_RATE: u64 = 2;
const RESET_RATE: u64 = 200;
/// The sequence starts again after this many messages, 8 s.
const RESET_AFTER: u64 = 1_600;
/// One pass of a capture takes this long: twice the dedup window, so the next pass is not taken for a copy.
const CAPTURE_S: u64 = 20;
const FEED_MAX: Duration = Duration::from_secs(60);

impl Scenario for RealFeed {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::BookCreation => ScenarioInfo::new(
                "order-book-creation",
                &[49],
                "streams are created on a running order book, with either node first",
            ),
            Self::BookFaults => ScenarioInfo::new(
                "order-book-faults",
                &[49],
                "an order book; each connection reconnects, the owner is killed twice",
            ),
            Self::BookChanges => ScenarioInfo {
                invariants: Invariant::EXCUSED,
                ..ScenarioInfo::new(
                    "order-book-changes",
                    &[49],
                    "an order book goes from single to dual, is paused and resumed",
                )
            },
            Self::Slow => ScenarioInfo {
                invariants: Invariant::EXCUSED,
                ..ScenarioInfo::new(
                    "slow-feed",
                    &[49],
                    "2 messages per second with identical acks: a server outage, a reconnect, a kill",
                )
            },
            Self::SequenceReset => ScenarioInfo::new(
                "sequence-reset",
                &[50],
                "sequence numbers start again at 1, then the owner is killed",
            ),
            Self::Captures => ScenarioInfo::new(
                "captures-with-preambles",
                &[49],
                "a real capture, a preamble on each connection, three kills",
            ),
        };
        ScenarioInfo { needs_captures: matches!(self, Self::Captures), faults_per_stage: 1, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let feed = FeedOptions { rate: Some(FIXTURE_RATE), ..FeedOptions::default() };
        Ok(FixtureOptions { feed, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        match self {
            Self::BookCreation => book_creation(fixture, random),
            Self::BookFaults => {
                let feed = running_book(fixture, if random.random() { "a" } else { "b" }, random)?;
                SideStream::create(fixture, feed, &[])?.run(fixture, |stream, fixture| {
                    ["a", "b"].iter().try_for_each(|path| {
                        stream.reconnect(fixture, path)?;
                        stream.kill_owner(fixture)
                    })
                })
            }
            Self::BookChanges => {
                let feed = running_book(fixture, if random.random() { "a" } else { "b" }, random)?;
                SideStream::create(fixture, feed, &[("twinfeed.redundancy", "single")])?.run(
                    fixture,
                    |stream, fixture| {
                        stream.make_dual(fixture)?;
                        stream.pause(fixture, Duration::from_secs(2))?;
                        stream.kill_owner(fixture)
                    },
                )
            }
            Self::Slow => slow(fixture),
            Self::SequenceReset => sequence_reset(fixture),
            Self::Captures => captures(fixture),
        }
    }
}

/// An order book that is already running, and on which subscribing to `late_path` takes longer.
fn running_book(fixture: &Fixture, late_path: &str, random: &mut StdRng) -> Result<Feed> {
    let feed = SideStream::feed(fixture, BOOK_RATE, 0.0, BOOK)?;
    feed.delay(late_path, random.random_range(LATE_MS))?;
    feed.start_schedule()?;
    Ok(feed)
}

fn book_creation(fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
    // The owner reads path a, the standby path b.
    let mut owner_first = 0_u32;
    let mut standby_first = 0_u32;
    for _ in 0..fixture.scale.pick(4, 50) {
        let feed = running_book(fixture, if owner_first > standby_first { "a" } else { "b" }, random)?;
        SideStream::create(fixture, feed, &[])?.run(fixture, |stream, _| {
            let ledger = stream.feed.ledger()?;
            let first = ledger.connections.iter().min_by_key(|entry| entry.first_n).context("no connection")?;
            *(if first.path == "a" { &mut owner_first } else { &mut standby_first }) += 1;
            // Long enough for a misplaced preamble to be written.
            stream.wait_position(first.first_n + 2 * BOOK_RATE, FEED_MAX)
        })?;
    }
    fixture.seen.figures.insert("owner_first".to_owned(), owner_first.into());
    fixture.seen.figures.insert("standby_first".to_owned(), standby_first.into());
    proof(owner_first > 0 && standby_first > 0, "the same node subscribed first every time")
}

fn slow(fixture: &mut Fixture) -> Result<()> {
    // Two payloads recur, so a subscription that its acks align at the wrong position loses or duplicates them.
    let feed = SideStream::feed(fixture, SLOW_RATE, 0.3, &["--hot", "2"])?;
    SideStream::create(fixture, feed, &[])?.run(fixture, |stream, fixture| {
        // First, while the owner still remembers the acks of the start: equal acks after the outage prove no continuity.
        stream.outage(fixture, Duration::from_secs(5))?;
        stream.reconnect(fixture, "b")?;
        stream.kill_owner(fixture)
    })
}

fn sequence_reset(fixture: &mut Fixture) -> Result<()> {
    let feed = SideStream::feed(fixture, RESET_RATE, 0.0, &["--sequence-reset", &RESET_AFTER.to_string()])?;
    let keys = [("twinfeed.dedup.mode", "sequence"), ("twinfeed.dedup.sequence.field", "/sequence")];
    SideStream::create(fixture, feed, &keys)?.run(fixture, |stream, fixture| {
        stream.wait_position(RESET_AFTER + 50, FEED_MAX)?;
        stream.kill_owner(fixture)?;
        // Past the old maximum, and through the next reset.
        stream.wait_position(2 * RESET_AFTER + RESET_RATE, FEED_MAX)
    })
}

/// The seed picks the capture. No numbered messages are mixed in.
fn captures(fixture: &mut Fixture) -> Result<()> {
    let path = capture(fixture.seed)?;
    let lines = std::fs::read_to_string(&path)?.lines().count() as u64;
    let path = path.display().to_string();
    let flags = ["--replay", &path, "--bridge", "0", "--welcome", "--backfill", "10", "--heartbeat-every-ms", "5000"];
    let feed = SideStream::feed(fixture, lines.div_ceil(CAPTURE_S), 0.0, &flags)?;
    SideStream::create(fixture, feed, &[])?.run(fixture, |stream, fixture| {
        for quarter in 1..=3 {
            stream.wait_position(lines * quarter / 4, FEED_MAX)?;
            stream.kill_owner(fixture)?;
        }
        stream.wait_position(lines, FEED_MAX)
    })
}
