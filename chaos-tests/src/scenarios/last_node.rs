//! All nodes but the owner are killed. The owner opens a local secondary, so that its connections can close in turn
//! without loss. Then the other nodes restart, and a standby replaces the local secondary.

use std::time::Duration;

use anyhow::Result;
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::wait_for,
    stage::Stage,
    story::{Facts, Story},
};

pub(super) struct LastNode;

/// Covers the ten seconds until the standby is given up, plus the time to connect and align.
const COVERED_MAX: Duration = Duration::from_secs(40);

impl Story for LastNode {
    fn facts(&self) -> Facts {
        Facts {
            // Three disconnects in a row, each soon after the other subscription connected, look like an exclusive session.
            faults_per_stage: 1,
            ..Facts::new("last-node", &[25], "all nodes but the owner die, then its two connections close in turn")
        }
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let owner = stage.roles()?.owner;
        let others: Vec<String> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let others: Vec<String> = others.into_iter().filter(|name| *name != owner).collect();
        let mut covered = times_covered(stage);
        stage.fault(&format!("kill all but {owner}"));
        others.iter().try_for_each(|name| stage.cluster.kill(name))?;
        let first = random.random_range(0..2);
        for path in ["a", "b"].iter().cycle().skip(first).take(4) {
            covered = wait_covered(stage, covered)?;
            if random.random_bool(0.5) { stage.feed.close(path)? } else { stage.feed.reset(path)? }
        }
        wait_covered(stage, covered)?;
        others.iter().try_for_each(|name| stage.cluster.start_node(name))
    }
}

/// Waits for a new report that both connections deliver, which also proves that one of them had closed.
fn wait_covered(stage: &Stage, before: usize) -> Result<usize> {
    let covered = wait_for("the second connection to cover the first", COVERED_MAX, || {
        Some(times_covered(stage)).filter(|times| *times > before)
    });
    covered.map_err(|error| stage.explain(error))
}

fn times_covered(stage: &Stage) -> usize {
    let events = stage.cluster.admin.events().unwrap_or_default();
    events.iter().filter(|event| event.kind == "stand_in.covers").count()
}
