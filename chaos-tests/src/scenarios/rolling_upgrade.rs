//! A cluster of an older release is upgraded node by node under load, then downgraded the same way. The older binary is not part of the
//! repository, so `cargo test` does not run this scenario; `harness::OLD_NODE` explains how to provide the binary.

use anyhow::{Result, ensure};
use rand::rngs::StdRng;

use super::rolling_restart::restart_all;
use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{OLD_NODE, binary},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct RollingUpgrade;

impl Scenario for RollingUpgrade {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(300),
            faults_per_stage: 3,
            needs_old_node: true,
            ..ScenarioInfo::new("rolling-upgrade", &[], "rolling upgrade from an older release to this one, and back")
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        for name in ["twinfeed", OLD_NODE] {
            fixture.cluster.use_binary(name);
            restart_all(fixture, random)?;
            let wanted = binary(name)?.canonicalize()?;
            for node in &fixture.cluster.nodes {
                let running = std::fs::read_link(format!("/proc/{}/exe", fixture.cluster.pid(&node.name)?))?;
                ensure!(running == wanted, "{} runs {}, not {}", node.name, running.display(), wanted.display());
            }
        }
        Ok(())
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        ensure!(
            binary(OLD_NODE)?.canonicalize()? != binary("twinfeed")?.canonicalize()?,
            "both binaries are the same file"
        );
        Ok(FixtureOptions::default())
    }
}
