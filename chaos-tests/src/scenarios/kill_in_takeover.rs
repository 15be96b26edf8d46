//! A second fault during recovery from the first. The owner dies after a commit that its standby does not know of. The
//! standby takes over and dies too, at each point in turn from applying the assignment to its first commit. With two
//! faults, frames that only these two nodes had may be lost. But nothing is duplicated, no epoch decreases, and the third
//! node or a restarted one continues without an operator.

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    harness::{Action, Armed},
    invariants::Invariant,
    stage::Stage,
    story::{Facts, Story, Unproven},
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

impl Story for KillInTakeover {
    fn facts(&self) -> Facts {
        Facts {
            invariants: Invariant::REPORTED,
            needs_faulty_node: true,
            faults_per_stage: 2,
            ..Facts::new("kill-in-takeover", &[5], "the owner dies, then its successor at each step of the takeover")
        }
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        for point in POINTS {
            let roles = stage.roles()?;
            stage.wait_traffic()?;
            let second = Armed::new(&stage.cluster, &roles.standby, point, Action::Kill)?;
            stage.fault(&format!("kill {}, then {} at {point}", roles.owner, roles.standby));
            // The batch is committed but not acknowledged, so there is a tail to read.
            Armed::new(&stage.cluster, &roles.owner, "owner.after_commit", Action::Kill)?
                .wait_hit(&mut stage.cluster)
                .context(Unproven)?;
            second.wait_hit(&mut stage.cluster)?;
            // Only one of three nodes is left, and assigning an owner needs a quorum.
            stage.cluster.start_node(&roles.owner)?;
            stage.cluster.start_node(&roles.standby)?;
            stage.wait_new_owner(roles.epoch)?;
            if !stage.converge() {
                break;
            }
        }
        Ok(())
    }
}
