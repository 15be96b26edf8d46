//! The only broker is killed after acknowledging every record of a transaction but before the commit request. It
//! restarts after the owner's commit has timed out. A timeout leaves the outcome unknown: only a new producer and the
//! topic's tail show whether the batch was committed, and here it was not.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    harness::{Action, Armed, KafkaOptions, wait_for},
    stage::{Stage, StageOptions},
    story::{Facts, Story, Unproven},
};

pub(super) struct CommitUnanswered;

/// Longer than the commit timeout (5 s).
const AWAY: Duration = Duration::from_secs(7);

impl Story for CommitUnanswered {
    fn facts(&self) -> Facts {
        Facts {
            needs_faulty_node: true,
            faults_per_stage: 3,
            ..Facts::new(
                "commit-unanswered",
                &[20],
                "the broker dies between the records and the commit of a transaction",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(StageOptions { kafka: KafkaOptions::Own { proxied: false }, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let owner = stage.roles()?.owner;
        stage.fault(&format!("kill the broker before EndTxn of {owner}"));
        let held = Armed::new(&stage.cluster, &owner, "owner.after_produce", Action::Pause)?;
        held.wait_hit(&mut stage.cluster).context(Unproven)?;
        stage.kafka.one()?.stop()?;
        held.release(&stage.cluster)?;
        let since = Instant::now();
        wait_for("the owner to give up", AWAY * 2, || (since.elapsed() >= AWAY).then_some(()))?;
        Ok(stage.kafka.one()?.restart()?)
    }
}
