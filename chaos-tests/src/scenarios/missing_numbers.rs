//! Both subscriptions miss the same numbered messages, so neither can fill the other's gaps. The connector backfills them
//! from the feed server's archive, and reports the gaps in a separate topic.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{FeedOptions, contents, sleep_for, wait_for},
    scenario::{Scenario, ScenarioInfo, proof},
};

pub(super) struct MissingNumbers;

const RATE: u64 = 1_000;
/// One in this many messages is omitted.
const ONE_OF: u64 = 50;
/// A gap is reported after half a second, and the archive is queried for reported gaps several times a second.
const FILLED_MAX: Duration = Duration::from_secs(30);

impl Scenario for MissingNumbers {
    fn facts(&self) -> ScenarioInfo {
        let description =
            "both subscriptions miss the same messages, which are backfilled from the feed server's archive";
        ScenarioInfo { faults_per_stage: 3, ..ScenarioInfo::new("missing-numbers", &[48], description) }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let connector = [
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/n"),
            ("twinfeed.dedup.lost.wait.ms", "500"),
            ("twinfeed.backfill.url", "http://FEED/archive?from={from}&to={to}"),
            ("twinfeed.gap.topic.name", "TOPIC-gaps"),
        ];
        // No repeats: a message without a number is not in the archive.
        let feed = FeedOptions { rate: Some(RATE), repeats: 0.0, ..FeedOptions::default() };
        let connector = connector.map(|(key, value)| (key, value.to_owned())).to_vec();
        Ok(FixtureOptions { feed, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let lacking = Duration::from_millis(random.random_range(1_000..=4_000));
        fixture.fault(&format!("both subscriptions miss one in {ONE_OF} messages for {} ms", lacking.as_millis()));
        ["a", "b"].iter().try_for_each(|line| fixture.feed.omit(line, ONE_OF))?;
        sleep_for(lacking);
        let holes = fixture.feed.ledger()?.covered.len();
        ["a", "b"].iter().try_for_each(|line| fixture.feed.unsilence(line))?;
        fixture.fault_over();
        proof(holes > 1, "nothing was missing")?;
        // Messages served by the archive count as sent, so they must be in the topic.
        wait_for("all gaps to be requested from the archive", FILLED_MAX, || {
            (fixture.feed.ledger().ok()?.covered.len() == 1).then_some(())
        })
    }

    fn epilogue(&self, fixture: &mut Fixture) -> Result<()> {
        let topic = format!("{}-gaps", fixture.topic);
        let reported = contents(fixture.kafka.direct(), [topic.clone()], (1, 1))?;
        let notices: u64 = reported.get(&topic).into_iter().flatten().map(|(_, content)| content.records).sum();
        fixture.seen.figures.insert("notices".to_owned(), notices as f64);
        if notices < 2 {
            fixture.add_finding(format!(
                "the gap topic has {notices} records, but each gap and its backfill must be reported"
            ));
        }
        Ok(())
    }
}
