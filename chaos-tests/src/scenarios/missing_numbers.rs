//! Both lines leave the same numbered messages out. Neither can help the other, but the venue's archive has them: it is asked, what it
//! gives is written, and a topic beside the connector's own says what was missing.

use std::time::Duration;

use anyhow::Result;
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::{FeedOptions, contents, let_pass, wait_for},
    stage::{Stage, StageOptions},
    story::{Facts, Story, proof},
};

pub(super) struct MissingNumbers;

const RATE: u64 = 1_000;
/// One of so many messages is left out.
const ONE_OF: u64 = 50;
/// A gap is told after half a second, and the archive is asked some times a second for what has been told.
const FILLED_MAX: Duration = Duration::from_secs(30);

impl Story for MissingNumbers {
    fn facts(&self) -> Facts {
        let tells = "both lines leave the same messages out; the venue's archive has them";
        Facts { faults_per_stage: 3, ..Facts::new("missing-numbers", &[48], tells) }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let connector = [
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/n"),
            ("twinfeed.dedup.lost.wait.ms", "500"),
            ("twinfeed.backfill.url", "http://FEED/archive?from={from}&to={to}"),
            ("twinfeed.gap.topic.name", "TOPIC-gaps"),
        ];
        // A message without a number is in no archive.
        let feed = FeedOptions { rate: Some(RATE), repeats: 0.0, ..FeedOptions::default() };
        let connector = connector.map(|(key, value)| (key, value.to_owned())).to_vec();
        Ok(StageOptions { feed, connector, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let lacking = Duration::from_millis(random.random_range(1_000..=4_000));
        stage.fault(&format!("both lines lack one of {ONE_OF} messages for {} ms", lacking.as_millis()));
        ["a", "b"].iter().try_for_each(|line| stage.feed.lack(line, ONE_OF))?;
        let_pass(lacking);
        let holes = stage.feed.ledger()?.covered.len();
        ["a", "b"].iter().try_for_each(|line| stage.feed.speak(line))?;
        stage.fault_over();
        proof(holes > 1, "nothing was missing")?;
        // What the archive has given counts as sent, and so has to be in the topic.
        wait_for("the archive to be asked for all", FILLED_MAX, || {
            (stage.feed.ledger().ok()?.covered.len() == 1).then_some(())
        })
    }

    fn epilogue(&self, stage: &mut Stage) -> Result<()> {
        let topic = format!("{}-gaps", stage.topic);
        let told = contents(stage.kafka.direct(), [topic.clone()], (1, 1))?;
        let notices: u64 = told.get(&topic).into_iter().flatten().map(|(_, content)| content.records).sum();
        stage.seen.figures.insert("notices".to_owned(), notices as f64);
        if notices < 2 {
            stage.found(format!("the topic of gaps has {notices} records: each gap is told, and that it was filled"));
        }
        Ok(())
    }
}
