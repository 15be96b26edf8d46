//! A node kills itself (SIGKILL at a failpoint) between two steps of processing a message and is restarted, for each
//! point in turn. The owner dies with a batch flushed but no transaction begun, with all records acknowledged but not
//! committed, and with a commit not yet reported. The standby dies with frames read but not retained, retained but not
//! sent, and resolved but not released. Nothing may be lost or duplicated.

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    fixture::Fixture,
    harness::{ArmedFailpoint, FailpointAction},
    scenario::{Scenario, ScenarioInfo, Unproven},
};

/// The node that dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KillAtPoint {
    Owner,
    Standby,
}

impl KillAtPoint {
    fn points(self) -> &'static [&'static str] {
        match self {
            Self::Owner => &["owner.before_begin", "owner.after_produce", "owner.after_commit"],
            Self::Standby => &["standby.before_retain", "standby.before_send", "standby.before_release"],
        }
    }
}

impl Scenario for KillAtPoint {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Owner => {
                ScenarioInfo::new("kill-owner-at-points", &[1], "the owner dies at each step of a transaction")
            }
            Self::Standby => {
                ScenarioInfo::new("kill-standby-at-points", &[2], "the standby dies at each step of retaining a frame")
            }
        };
        ScenarioInfo { silence_ms_max: Some(1_500), needs_faulty_node: true, faults_per_stage: 4, ..facts }
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        for point in self.points() {
            let roles = fixture.roles()?;
            fixture.wait_traffic()?;
            let victim = if *self == Self::Owner { &roles.owner } else { &roles.standby };
            fixture.fault(&format!("kill {victim} at {point}"));
            ArmedFailpoint::new(&fixture.cluster, victim, point, FailpointAction::Kill)?
                .wait_hit(&mut fixture.cluster)
                .context(Unproven)?;
            if *self == Self::Owner {
                fixture.wait_new_owner(roles.epoch)?;
            }
            fixture.wait_down(victim)?;
            fixture.cluster.start_node(victim)?;
            if !fixture.converge() {
                break;
            }
        }
        Ok(())
    }
}
