//! Power fails at one node or at all of them right after admin writes, and unsynced data is lost. No acknowledged write may
//! be missing, and no store corrupt. With one node the stream loses nothing. With all nodes both subscriptions are gone,
//! so messages sent meanwhile may be missing, within the bounds of a reported gap.

use anyhow::{Context as _, Result};
use rand::{rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::Fixture,
    harness::{Disk, Writes},
    invariants::Invariant as I,
    scenario::{Scenario, ScenarioInfo},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PowerCut {
    One,
    All,
}

/// Number of writes just before the power failure; each is 100 KiB.
const WRITES: usize = 8;

impl Scenario for PowerCut {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::One => ScenarioInfo {
                silence_ms_max: Some(2_500),
                ..ScenarioInfo::new("power-cut", &[34], "one node loses power after admin writes, then restarts")
            },
            Self::All => ScenarioInfo {
                invariants: I::REPORTED,
                ..ScenarioInfo::new("power-cut-all", &[34], "all nodes lose power at once, then restart")
            },
        };
        ScenarioInfo { needs_root: true, ..facts }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let mut names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        if *self == Self::One {
            names = vec![names.choose(random).context("no nodes")?.clone()];
        }
        let mut disks = Vec::new();
        for name in &names {
            fixture.roles()?;
            fixture.cluster.terminate(name)?;
            disks.push(Disk::with_power(&fixture.cluster.data(name))?);
            fixture.cluster.start_node(name)?;
            fixture.cluster.wait_settled()?;
        }
        let roles = fixture.roles()?;
        let mut writes = Writes::new(format!("w{}", fixture.faults()));
        writes.some(&mut fixture.cluster, WRITES)?;
        let acknowledged = writes.acknowledged();
        anyhow::ensure!(acknowledged > 0, "no write was acknowledged before the power failure");
        fixture.fault(&format!("power cut at {names:?}, owner {}, {acknowledged} writes before", roles.owner));
        disks.iter().try_for_each(Disk::lose_power)?;
        for name in &names {
            fixture.cluster.kill(name)?;
        }
        if *self == Self::One {
            fixture.wait_down(&names[0])?;
        }
        disks.iter().try_for_each(Disk::restore)?;
        for name in &names {
            fixture.cluster.start_node(name)?;
        }
        // The fault is proven, so a node that cannot start from its store is a finding, not a harness error.
        if fixture.cluster.wait_settled().is_err() {
            fixture.add_finding(format!("I6: not all nodes restarted from the stores of {names:?}"));
            return Ok(());
        }
        let lost = writes.lost(&fixture.cluster.admin);
        if !lost.is_empty() {
            fixture.add_finding(format!("I6: acknowledged writes were lost: {lost:?}"));
        }
        for (name, disk) in names.iter().zip(disks) {
            fixture.roles()?;
            fixture.cluster.terminate(name)?;
            disk.move_data_back()?;
            fixture.cluster.start_node(name)?;
            fixture.cluster.wait_settled()?;
        }
        Ok(())
    }
}
