//! Power fails at one node or at all of them right after admin writes, and unsynced data is lost. No acknowledged write may
//! be missing, and no store corrupt. With one node the stream loses nothing. With all nodes both subscriptions are gone,
//! so messages sent meanwhile may be missing, within the bounds of a reported gap.

use anyhow::{Context as _, Result};
use rand::{rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    harness::{Disk, Writes},
    invariants::Invariant as I,
    stage::Stage,
    story::{Facts, Story},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PowerCut {
    One,
    All,
}

/// Number of writes just before the power failure; each is 100 KiB.
const WRITES: usize = 8;

impl Story for PowerCut {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::One => Facts {
                silence_ms_max: Some(2_500),
                ..Facts::new("power-cut", &[34], "one node loses power after admin writes, then restarts")
            },
            Self::All => Facts {
                invariants: I::REPORTED,
                ..Facts::new("power-cut-all", &[34], "all nodes lose power at once, then restart")
            },
        };
        Facts { needs_root: true, ..facts }
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let mut names: Vec<String> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        if *self == Self::One {
            names = vec![names.choose(random).context("no nodes")?.clone()];
        }
        let mut disks = Vec::new();
        for name in &names {
            stage.roles()?;
            stage.cluster.terminate(name)?;
            disks.push(Disk::with_power(&stage.cluster.data(name))?);
            stage.cluster.start_node(name)?;
            stage.cluster.wait_settled()?;
        }
        let roles = stage.roles()?;
        let mut writes = Writes::new(format!("w{}", stage.faults()));
        writes.some(&mut stage.cluster, WRITES)?;
        let acknowledged = writes.acknowledged();
        anyhow::ensure!(acknowledged > 0, "no write was acknowledged before the power failure");
        stage.fault(&format!("power cut at {names:?}, owner {}, {acknowledged} writes before", roles.owner));
        disks.iter().try_for_each(Disk::cut)?;
        for name in &names {
            stage.cluster.kill(name)?;
        }
        if *self == Self::One {
            stage.wait_down(&names[0])?;
        }
        disks.iter().try_for_each(Disk::restore)?;
        for name in &names {
            stage.cluster.start_node(name)?;
        }
        // The fault is proven, so a node that cannot start from its store is a finding, not a harness error.
        if stage.cluster.wait_settled().is_err() {
            stage.found(format!("I6: not all nodes restarted from the stores of {names:?}"));
            return Ok(());
        }
        let lost = writes.lost(&stage.cluster.admin);
        if !lost.is_empty() {
            stage.found(format!("I6: acknowledged writes were lost: {lost:?}"));
        }
        for (name, disk) in names.iter().zip(disks) {
            stage.roles()?;
            stage.cluster.terminate(name)?;
            disk.give_back()?;
            stage.cluster.start_node(name)?;
            stage.cluster.wait_settled()?;
        }
        Ok(())
    }
}
