//! All nodes but the owner are killed. The owner opens a local secondary, so that its connections can close in turn
//! without loss. Then the other nodes restart, and a standby replaces the local secondary.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::Fixture,
    harness::wait_for,
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct LastNode;

/// Covers the ten seconds until the standby is given up, plus the time to connect and align.
const COVERED_MAX: Duration = Duration::from_secs(40);

impl Scenario for LastNode {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            // Three disconnects in a row, each soon after the other subscription connected, look like an exclusive session.
            faults_per_stage: 1,
            ..ScenarioInfo::new(
                "last-node",
                &[25],
                "all nodes but the owner die, then its two connections close in turn",
            )
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let owner = fixture.roles()?.owner;
        let others: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let others: Vec<String> = others.into_iter().filter(|name| *name != owner).collect();
        let mut covered = times_covered(fixture);
        fixture.fault(&format!("kill all but {owner}"));
        others.iter().try_for_each(|name| fixture.cluster.kill(name))?;
        let first = random.random_range(0..2);
        for path in ["a", "b"].iter().cycle().skip(first).take(4) {
            covered = wait_covered(fixture, covered)?;
            if random.random_bool(0.5) { fixture.feed.close(path)? } else { fixture.feed.reset(path)? }
        }
        wait_covered(fixture, covered)?;
        others.iter().try_for_each(|name| fixture.cluster.start_node(name))
    }
}

/// Waits for a new report that both connections deliver, which also proves that one of them had closed.
fn wait_covered(fixture: &Fixture, before: usize) -> Result<usize> {
    let covered = wait_for("the second connection to cover the first", COVERED_MAX, || {
        Some(times_covered(fixture)).filter(|times| *times > before)
    });
    covered.map_err(|error| fixture.explain(error))
}

fn times_covered(fixture: &Fixture) -> usize {
    let events = fixture.cluster.admin.events().unwrap_or_default();
    events.iter().filter(|event| event.kind == "stand_in.covers").count()
}
