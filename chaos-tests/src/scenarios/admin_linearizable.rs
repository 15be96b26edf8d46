//! Six clients create, update, delete and read connectors through all nodes concurrently, while the Raft leader is
//! killed or paused and comes back. The history must be linearizable (I5); a call without a response may take effect at
//! any later time, or never. The stream keeps running.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::Fixture,
    harness::{Recorder, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct AdminLinearizable;

const CLIENTS: usize = 6;
/// Elections begin 400 to 800 ms after the leader's last message.
const FROZEN_MS: std::ops::RangeInclusive<u64> = 1_000..=3_000;
/// Minimum number of answered calls before the fault, and again after it, for a meaningful history.
const ANSWERED_MIN: usize = 60;
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

impl Scenario for AdminLinearizable {
    fn facts(&self) -> ScenarioInfo {
        let description = "six clients use the admin API of all nodes while the Raft leader is killed or paused";
        ScenarioInfo { faults_per_stage: 5, ..ScenarioInfo::new("admin-linearizable", &[3], description) }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let endpoints = fixture.cluster.nodes.iter().map(|node| node.admin.clone()).collect();
        let recorder = Recorder::start(endpoints, CLIENTS, random.random())?;
        wait_answered(&recorder)?;
        let leader = fixture.cluster.leader()?;
        if random.random_bool(0.5) {
            fixture.fault(&format!("kill the leader {leader}"));
            fixture.cluster.kill(&leader)?;
            fixture.wait_down(&leader)?;
            fixture.cluster.start_node(&leader)?;
        } else {
            let frozen = Duration::from_millis(random.random_range(FROZEN_MS));
            fixture.fault(&format!("pause the leader {leader} for {} ms", frozen.as_millis()));
            let since = std::time::Instant::now();
            fixture.cluster.pause(&leader)?;
            wait_for("the end of the pause", frozen * 2, || (since.elapsed() >= frozen).then_some(()))?;
            fixture.cluster.resume(&leader)?;
        }
        fixture.cluster.wait_settled()?;
        wait_answered(&recorder)?;
        let history = recorder.stop()?;
        let known = history.known();
        let all = history.operations.len();
        *fixture.seen.figures.entry("admin_calls".to_owned()).or_default() += all as f64;
        *fixture.seen.figures.entry("admin_calls_unknown".to_owned()).or_default() += (all - known) as f64;
        if let Err(violation) = history.check() {
            fixture.add_finding(format!("I5: {violation}"));
        }
        Ok(())
    }
}

/// Waits until `ANSWERED_MIN` more calls have been answered.
fn wait_answered(recorder: &Recorder) -> Result<()> {
    let before = recorder.answered();
    wait_for("answered admin calls", ANSWERED_WITHIN, || (recorder.answered() >= before + ANSWERED_MIN).then_some(()))
}
