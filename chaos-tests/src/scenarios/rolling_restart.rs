//! All nodes are restarted in turn with SIGTERM, as in an upgrade, whatever their roles: owner, standby or Raft leader.
//! Each must exit with code 0, and the next one is stopped only when the stream is redundant again. A node hands its
//! streams over before it exits, so the topic is barely affected.

use anyhow::{Result, ensure};
use rand::{rngs::StdRng, seq::SliceRandom as _};

use crate::{
    fixture::{CONNECTOR, Fixture},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct RollingRestart;

impl Scenario for RollingRestart {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(300),
            faults_per_stage: 3,
            ..ScenarioInfo::new("rolling-restart", &[36], "rolling restart of all nodes with SIGTERM")
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        restart_all(fixture, random)
    }
}

/// Restarts every node, each when the stream is redundant again.
pub(super) fn restart_all(fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
    let mut names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    names.shuffle(random);
    for name in names {
        let roles = fixture.roles()?;
        let leads = fixture.cluster.leader()? == name;
        fixture.fault(&format!("SIGTERM of {name}, owner {}, leads: {leads}", roles.owner));
        let code = fixture.cluster.terminate(&name)?;
        ensure!(code == 0, "{name} exited with {code} after SIGTERM");
        fixture.cluster.start_node(&name)?;
        fixture.cluster.wait_answering(&name)?;
        fixture.cluster.wait_settled()?;
        fixture.cluster.wait_redundant(CONNECTOR)?;
    }
    Ok(())
}
