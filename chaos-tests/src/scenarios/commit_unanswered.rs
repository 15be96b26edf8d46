//! The only broker is killed after acknowledging every record of a transaction but before the commit request. It
//! restarts after the owner's commit has timed out. A timeout leaves the outcome unknown: only a new producer and the
//! topic's tail show whether the batch was committed, and here it was not.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{ArmedFailpoint, FailpointAction, KafkaOptions, wait_for},
    scenario::{Scenario, ScenarioInfo, Unproven},
};

pub(super) struct CommitUnanswered;

/// Longer than the commit timeout (5 s).
const AWAY: Duration = Duration::from_secs(7);

impl Scenario for CommitUnanswered {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            needs_faulty_node: true,
            faults_per_stage: 3,
            ..ScenarioInfo::new(
                "commit-unanswered",
                &[20],
                "the broker dies between the records and the commit of a transaction",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { kafka: KafkaOptions::Own { proxied: false }, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let owner = fixture.roles()?.owner;
        fixture.fault(&format!("kill the broker before EndTxn of {owner}"));
        let held = ArmedFailpoint::new(&fixture.cluster, &owner, "owner.after_produce", FailpointAction::Pause)?;
        held.wait_hit(&mut fixture.cluster).context(Unproven)?;
        fixture.kafka.one()?.stop()?;
        held.release(&fixture.cluster)?;
        let since = Instant::now();
        wait_for("the owner to give up", AWAY * 2, || (since.elapsed() >= AWAY).then_some(()))?;
        Ok(fixture.kafka.one()?.restart()?)
    }
}
