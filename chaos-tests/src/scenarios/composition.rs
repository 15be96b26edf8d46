//! Two or three overlapping faults, chosen by the seed: nodes are killed, paused or terminated, and the stream is moved,
//! in quick succession and without waiting for recovery, even if the quorum is lost. Then everything is healed. Reported
//! loss is allowed; duplicates, reordering, concurrent writers and failure to converge are not.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::{CONNECTOR, Fixture},
    harness::sleep_for,
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct Composition;

const FAULTS: std::ops::RangeInclusive<usize> = 2..=3;
const APART_MS: std::ops::RangeInclusive<u64> = 0..=1_500;
const LASTS_MS: std::ops::RangeInclusive<u64> = 200..=6_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    Kill,
    Pause,
    Terminate,
    Move,
}

const ACTS: &[Act] = &[Act::Kill, Act::Kill, Act::Pause, Act::Pause, Act::Terminate, Act::Move];

impl Scenario for Composition {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            invariants: Invariant::REPORTED,
            ..ScenarioInfo::new(
                "composition",
                &[5, 40],
                "two or three random faults at once, then everything is healed",
            )
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let mut down = BTreeSet::new();
        let mut frozen = BTreeSet::new();
        let mut scenario = Vec::new();
        for _ in 0..random.random_range(FAULTS) {
            let act = *ACTS.choose(random).context("no acts")?;
            let node = names.choose(random).context("no nodes")?.clone();
            let apart = Duration::from_millis(random.random_range(APART_MS));
            if down.contains(&node) || frozen.contains(&node) {
                continue;
            }
            scenario.push(format!("{act:?} {node}, then {} ms", apart.as_millis()));
            if scenario.len() == 1 {
                fixture.fault("");
            }
            match act {
                Act::Kill => {
                    fixture.cluster.kill(&node)?;
                    down.insert(node);
                }
                Act::Pause => {
                    fixture.cluster.pause(&node)?;
                    frozen.insert(node);
                }
                Act::Terminate => {
                    // This waits for the exit, which the node may delay by trying to move its stream to dead nodes.
                    fixture.cluster.terminate(&node)?;
                    down.insert(node);
                }
                // A cluster without quorum or redundancy may rightly refuse the failover.
                Act::Move => drop(fixture.cluster.admin.failover(CONNECTOR, "")),
            }
            sleep_for(apart);
        }
        let lasts = Duration::from_millis(random.random_range(LASTS_MS));
        sleep_for(lasts);
        fixture.seen.faults.last_mut().context("no fault")?.what =
            format!("{}; healed after {lasts:?}", scenario.join("; "));
        frozen.iter().try_for_each(|node| fixture.cluster.resume(node))?;
        down.iter().try_for_each(|node| fixture.cluster.start_node(node))
    }
}
