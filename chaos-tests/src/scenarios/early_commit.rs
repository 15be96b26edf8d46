//! A proxy repeats a commit request while the records of a later transaction are only partly written. Kafka cannot tell
//! the two transactions apart, so it commits some partitions and refuses the others. Nothing may be lost or duplicated.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};

use super::kill::TRANSFORMS;
use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{
        KafkaOptions,
        kafka_proxy::{Api, RequestFault},
        wait_for,
    },
    scenario::{Scenario, ScenarioInfo, Unproven},
};

pub(super) struct EarlyCommit;

/// The copy arrives while a Produce is held, and that ends before the owner counts as stalled.
const COPY_AFTER: Duration = Duration::from_millis(600);
const HELD: Duration = Duration::from_millis(1_000);
/// A transaction has a Produce for each of five partitions. If the first one is held, none is committed.
const PRODUCES_PASSED: std::ops::Range<u32> = 1..5;
const ATTEMPTS_MAX: usize = 12;
const PROVEN_MAX: Duration = Duration::from_secs(30);

impl Scenario for EarlyCommit {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo::new("early-commit", &[21], "a repeated EndTxn commits some partitions of a later transaction")
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let connector = TRANSFORMS.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        let kafka = KafkaOptions::Own { proxied: true };
        Ok(FixtureOptions { connector, dead_letters: true, kafka, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        fixture.fault("repeat an EndTxn during a later transaction");
        let before = recoveries_with_records(fixture)?;
        for _ in 0..ATTEMPTS_MAX {
            repeat_commit(fixture, random.random_range(PRODUCES_PASSED)).context(Unproven)?;
            fixture.wait_progress()?;
            if recoveries_with_records(fixture)? > before {
                return Ok(());
            }
        }
        Err(anyhow::anyhow!("no transaction was committed in part")).context(Unproven)
    }
}

/// Repeats the next commit, holds a Produce behind it, and waits until the broker has answered both.
fn repeat_commit(fixture: &Fixture, passed: u32) -> Result<()> {
    let proxy = &fixture.kafka.proxies[0];
    let touched = proxy.touched();
    let late = proxy.late();
    proxy.set(Api::EndTxn, RequestFault::Duplicate(COPY_AFTER), 1);
    wait_for("a commit", PROVEN_MAX, || (proxy.touched() > touched).then_some(()))?;
    proxy.set_in_transaction(passed, RequestFault::Hold(HELD));
    wait_for("the answers to the late requests", PROVEN_MAX, || (proxy.late() >= late + 2).then_some(()))
}

/// Returns how often the owner has found records of a failed write in the topics.
fn recoveries_with_records(fixture: &Fixture) -> Result<usize> {
    let events = fixture.cluster.admin.events()?;
    let recoveries = events.iter().filter(|event| event.kind == "writer.recovered");
    Ok(recoveries.filter(|event| event.attributes.get("tail_records").is_some_and(|count| count != "0")).count())
}
