//! A node kills itself (SIGKILL at a failpoint) between two steps of processing a message and is restarted, for each
//! point in turn. The owner dies with a batch flushed but no transaction begun, with all records acknowledged but not
//! committed, and with a commit not yet reported. The standby dies with frames read but not retained, retained but not
//! sent, and resolved but not released. Nothing may be lost or duplicated.

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    harness::{Action, Armed},
    stage::Stage,
    story::{Facts, Story, Unproven},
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

impl Story for KillAtPoint {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Owner => Facts::new("kill-owner-at-points", &[1], "the owner dies at each step of a transaction"),
            Self::Standby => {
                Facts::new("kill-standby-at-points", &[2], "the standby dies at each step of retaining a frame")
            }
        };
        Facts { silence_ms_max: Some(1_500), needs_faulty_node: true, faults_per_stage: 4, ..facts }
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        for point in self.points() {
            let roles = stage.roles()?;
            stage.wait_traffic()?;
            let victim = if *self == Self::Owner { &roles.owner } else { &roles.standby };
            stage.fault(&format!("kill {victim} at {point}"));
            Armed::new(&stage.cluster, victim, point, Action::Kill)?.wait_hit(&mut stage.cluster).context(Unproven)?;
            if *self == Self::Owner {
                stage.wait_new_owner(roles.epoch)?;
            }
            stage.wait_down(victim)?;
            stage.cluster.start_node(victim)?;
            if !stage.converge() {
                break;
            }
        }
        Ok(())
    }
}
