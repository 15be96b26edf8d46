//! A second fault during recovery from the first. The owner dies after a commit that its standby does not know of. The
//! standby takes over and dies too, at each point in turn from applying the assignment to its first commit. With two
//! faults, frames that only these two nodes had may be lost. But nothing is duplicated, no epoch decreases, and the third
//! node or a restarted one continues without an operator.

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    fixture::Fixture,
    harness::{ArmedFailpoint, FailpointAction},
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo, Unproven},
};

pub(super) struct KillInTakeover;

/// In the order in which a takeover reaches them.
const POINTS: [&str; 8] = [
    "opening.before_init",
    "opening.after_init",
    "opening.after_check",
    "opening.in_tail",
    "opening.after_tail",
    "owner.before_begin",
    "owner.after_produce",
    "owner.after_commit",
];

impl Scenario for KillInTakeover {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            invariants: Invariant::REPORTED,
            needs_faulty_node: true,
            faults_per_stage: 2,
            ..ScenarioInfo::new(
                "kill-in-takeover",
                &[5],
                "the owner dies, then its successor at each step of the takeover",
            )
        }
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        for point in POINTS {
            let roles = fixture.roles()?;
            fixture.wait_traffic()?;
            let second = ArmedFailpoint::new(&fixture.cluster, &roles.standby, point, FailpointAction::Kill)?;
            fixture.fault(&format!("kill {}, then {} at {point}", roles.owner, roles.standby));
            // The batch is committed but not acknowledged, so there is a tail to read.
            ArmedFailpoint::new(&fixture.cluster, &roles.owner, "owner.after_commit", FailpointAction::Kill)?
                .wait_hit(&mut fixture.cluster)
                .context(Unproven)?;
            second.wait_hit(&mut fixture.cluster)?;
            // Only one of three nodes is left, and assigning an owner needs a quorum.
            fixture.cluster.start_node(&roles.owner)?;
            fixture.cluster.start_node(&roles.standby)?;
            fixture.wait_new_owner(roles.epoch)?;
            if !fixture.converge() {
                break;
            }
        }
        Ok(())
    }
}
