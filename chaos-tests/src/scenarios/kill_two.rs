//! Two owners die in quick succession, the second right after taking over and before its standby is aligned. A second
//! standby also reads the feed, so nothing may be lost, duplicated or reordered. The cluster has five nodes, so that a
//! quorum remains to assign the next owner.

use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    harness::wait_for,
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story},
};

pub(super) struct KillTwo;

/// Timeout for the second standby to align, which normally takes under two seconds.
const COVERED_WITHIN: Duration = Duration::from_secs(30);

impl Story for KillTwo {
    fn facts(&self) -> Facts {
        Facts {
            faults_per_stage: 3,
            ..Facts::new(
                "kill-two",
                &[1],
                "the owner dies, then its successor as soon as it writes; three nodes read the feed",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let connector = vec![("twinfeed.redundancy", "triple".to_owned())];
        Ok(StageOptions { nodes: 5, connector, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let first = stage.roles()?;
        wait_for("the stream to tolerate two faults", COVERED_WITHIN, || {
            let status = stage.cluster.admin.connector(CONNECTOR).ok()?.status?;
            (status.faults_covered > 1).then_some(())
        })
        .map_err(|error| stage.explain(error))?;
        stage.wait_traffic()?;
        stage.fault(&format!("kill {}, then its successor", first.owner));
        stage.cluster.kill(&first.owner)?;
        let second = stage.wait_new_owner(first.epoch)?;
        stage.cluster.kill(&second.owner)?;
        stage.wait_new_owner(second.epoch)?;
        stage.fault_over();
        for victim in [&first.owner, &second.owner] {
            stage.wait_down(victim)?;
            stage.cluster.start_node(victim)?;
        }
        Ok(())
    }
}
