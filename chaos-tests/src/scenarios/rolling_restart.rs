//! All nodes are restarted in turn with SIGTERM, as in an upgrade, whatever their roles: owner, standby or Raft leader.
//! Each must exit with code 0, and the next one is stopped only when the stream is redundant again. A node hands its
//! streams over before it exits, so the topic is barely affected.

use anyhow::{Result, ensure};
use rand::{rngs::StdRng, seq::SliceRandom as _};

use crate::{
    stage::{CONNECTOR, Stage},
    story::{Facts, Story},
};

pub(super) struct RollingRestart;

impl Story for RollingRestart {
    fn facts(&self) -> Facts {
        Facts {
            silence_ms_max: Some(300),
            faults_per_stage: 3,
            ..Facts::new("rolling-restart", &[36], "rolling restart of all nodes with SIGTERM")
        }
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        restart_all(stage, random)
    }
}

/// Restarts every node, each when the stream is redundant again.
pub(super) fn restart_all(stage: &mut Stage, random: &mut StdRng) -> Result<()> {
    let mut names: Vec<String> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    names.shuffle(random);
    for name in names {
        let roles = stage.roles()?;
        let leads = stage.cluster.leader()? == name;
        stage.fault(&format!("SIGTERM of {name}, owner {}, leads: {leads}", roles.owner));
        let code = stage.cluster.terminate(&name)?;
        ensure!(code == 0, "{name} exited with {code} after SIGTERM");
        stage.cluster.start_node(&name)?;
        stage.cluster.wait_settled()?;
        stage.cluster.wait_redundant(CONNECTOR)?;
    }
    Ok(())
}
