//! The owner is killed while the two sides of the feed differ in timing or order, repeat messages, or replay their latest
//! messages to each new subscriber. The seed selects the variant of each fixture.

use anyhow::Result;
use rand::rngs::StdRng;

use super::kill::Kill;
use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::FeedOptions,
    scenario::{Scenario, ScenarioInfo},
};

/// The unusual property of the feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FeedShape {
    /// One side lags, by anything from zero to almost the whole span.
    Skewed,
    /// A new subscriber first gets a replay of the latest messages.
    Backfilling,
    /// A few payloads make up most messages, or every other message is the same; sent in bursts.
    Repeating,
    /// Messages are shuffled within `REORDER_MS`, differently on each side.
    Shuffled,
}

/// The span in the skew scenario.
const SPAN_MS: u64 = 2_000;
/// Messages per second of the skewed feed. Subscriptions align only while they are fewer than 8,192 messages apart
/// (docs/guarantee.md); the largest skew is 7,200 messages at this rate.
const SKEWED_RATE: u64 = 4_000;
/// A fixture starts with a redundant stream, and alignment needs dozens of positions, among the latest 8,192 messages,
/// that no message is reordered across. Shuffling within 200 ms leaves too few, and such a stream is reported at risk.
const REORDER_MS: u64 = 20;

impl Scenario for FeedShape {
    fn facts(&self) -> ScenarioInfo {
        let (name, rows, description): (_, &'static [u8], _) = match self {
            Self::Skewed => ("skewed-feeds", &[27], "kill -9 of the owner; one side lags by 0 to 90 % of the span"),
            Self::Backfilling => {
                ("backfilling-feed", &[28], "kill -9 of the owner; the feed replays recent messages on connect")
            }
            Self::Repeating => {
                ("repeating-feed", &[29], "kill -9 of the owner; up to 95 % repeats, bursts, heartbeats")
            }
            Self::Shuffled => ("shuffled-feeds", &[30], "kill -9 of the owner; order differs within 20 ms"),
        };
        ScenarioInfo { faults_per_stage: 2, ..ScenarioInfo::new(name, rows, description) }
    }

    fn stage(&self, seed: u64) -> Result<FixtureOptions> {
        let pick = |choices: &[u64]| choices[(seed as usize) % choices.len()];
        let usual = FeedOptions::default();
        let (feed, span_ms) = match self {
            Self::Skewed => {
                let skew_ms = pick(&[SPAN_MS / 2, SPAN_MS * 9 / 10, 0]);
                (FeedOptions { skew_ms, rate: Some(SKEWED_RATE), ..usual }, Some(SPAN_MS))
            }
            Self::Backfilling => {
                let more = vec!["--backfill".to_owned(), pick(&[500, 10, 5_000]).to_string()];
                (FeedOptions { more, ..usual }, None)
            }
            Self::Repeating => {
                // A heartbeat between any two messages; a thousand hot payloads; almost only repeats.
                let (repeats, hot) = [(0.5, 1), (0.7, 1_000), (0.95, 20)][(seed as usize) % 3];
                let more = vec!["--hot".to_owned(), hot.to_string()];
                (FeedOptions { repeats, more, jitter_ms: 50, ..usual }, None)
            }
            Self::Shuffled => {
                let more = vec!["--reorder-ms".to_owned(), REORDER_MS.to_string()];
                (FeedOptions { repeats: 0.1, more, ..usual }, None)
            }
        };
        let connector = span_ms.map(|ms| ("twinfeed.dedup.span.ms", ms.to_string())).into_iter().collect();
        Ok(FixtureOptions { feed, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        Kill::Owner.fault(fixture, random)
    }
}
