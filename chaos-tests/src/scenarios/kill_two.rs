//! Two owners die in quick succession, the second right after taking over and before its standby is aligned. A second
//! standby also reads the feed, so nothing may be lost, duplicated or reordered. The cluster has five nodes, so that a
//! quorum remains to assign the next owner.

use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::wait_for,
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct KillTwo;

/// Timeout for the second standby to align, which normally takes under two seconds.
const COVERED_WITHIN: Duration = Duration::from_secs(30);

impl Scenario for KillTwo {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            faults_per_stage: 3,
            ..ScenarioInfo::new(
                "kill-two",
                &[1],
                "the owner dies, then its successor as soon as it writes; three nodes read the feed",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let connector = vec![("twinfeed.redundancy", "triple".to_owned())];
        Ok(FixtureOptions { nodes: 5, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let first = fixture.roles()?;
        wait_for("the stream to tolerate two faults", COVERED_WITHIN, || {
            let status = fixture.cluster.admin.connector(CONNECTOR).ok()?.status?;
            (status.faults_covered > 1).then_some(())
        })
        .map_err(|error| fixture.explain(error))?;
        fixture.wait_traffic()?;
        fixture.fault(&format!("kill {}, then its successor", first.owner));
        fixture.cluster.kill(&first.owner)?;
        let second = fixture.wait_new_owner(first.epoch)?;
        fixture.cluster.kill(&second.owner)?;
        fixture.wait_new_owner(second.epoch)?;
        fixture.fault_over();
        for victim in [&first.owner, &second.owner] {
            fixture.wait_down(victim)?;
            fixture.cluster.start_node(victim)?;
        }
        Ok(())
    }
}
