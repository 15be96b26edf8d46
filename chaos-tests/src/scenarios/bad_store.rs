//! A node is killed and restarts with an untrustworthy store: its log is corrupt, its log is missing while its identity
//! remains, or its disk is empty. It must not vote or serve. It exits or waits outside the cluster, and logs what to do.
//! Once removed and started with an empty directory, it becomes a member again, all under load.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::Fixture,
    harness::wait_for,
    scenario::{Scenario, ScenarioInfo},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BadStore {
    Corrupt,
    WithoutLog,
    Empty,
}

const END_MAX: Duration = Duration::from_secs(20);
/// Distance between corrupted bytes, small enough to hit every log record.
const WRONG_BYTE_EVERY: usize = 64;

impl Scenario for BadStore {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Corrupt => {
                ScenarioInfo::new("store-corrupt", &[35], "a killed node's log is corrupted; the node is replaced")
            }
            Self::WithoutLog => {
                ScenarioInfo::new("store-without-log", &[37], "a killed node loses its log but keeps its id")
            }
            Self::Empty => {
                ScenarioInfo::new("store-empty", &[37], "a killed node's disk is wiped; it is removed and rejoins")
            }
        };
        ScenarioInfo { silence_ms_max: Some(2_500), ..facts }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let victim = names.choose(random).context("no nodes")?.clone();
        let roles = fixture.roles()?;
        fixture.fault(&format!("{self:?} at {victim}, owner {}", roles.owner));
        fixture.cluster.kill(&victim)?;
        fixture.wait_down(&victim)?;
        let data = fixture.cluster.data(&victim);
        let (reason, exits) = match self {
            Self::Corrupt => {
                corrupt(&data.join("raft/log/db"), random.random_range(0..WRONG_BYTE_EVERY))?;
                ("cannot be trusted", true)
            }
            Self::WithoutLog => {
                fs::remove_dir_all(data.join("raft"))?;
                ("cannot be trusted", true)
            }
            Self::Empty => {
                fs::remove_dir_all(&data)?;
                ("wsctl node remove", false)
            }
        };
        fixture.cluster.start_node(&victim)?;
        self.stays_outside(fixture, &victim, reason, exits)?;
        fixture.cluster.admin.remove_node(&victim)?;
        if *self != Self::Empty {
            fs::remove_dir_all(&data)?;
            fixture.cluster.start_node(&victim)?;
        }
        fixture.cluster.wait_settled()
    }
}

impl BadStore {
    /// Checks that the node stays out of the cluster and logs why.
    fn stays_outside(self, fixture: &mut Fixture, victim: &str, reason: &str, exits: bool) -> Result<()> {
        if exits {
            let code = fixture.cluster.wait_exit(victim, END_MAX)?;
            ensure!(code != 0, "{victim} exited with 0 on an untrustworthy store");
        }
        let logged = wait_for("the node to log the reason", END_MAX, || {
            let log = fixture.cluster.log_tail(victim);
            log.lines().last().is_some_and(|last| last.contains(reason)).then_some(log)
        });
        let last = logged.unwrap_or_else(|_| fixture.cluster.log_tail(victim));
        for needed in [reason, "wsctl node remove"] {
            if !last.contains(needed) {
                fixture.add_finding(format!("{victim} does not log `{needed}`: {last}"));
            }
        }
        let status = fixture.cluster.admin.status()?;
        if status.members.iter().any(|member| member.name == victim && member.up) {
            fixture.add_finding(format!("{victim} is an active member with an untrustworthy store"));
        }
        Ok(())
    }
}

fn corrupt(file: &Path, first: usize) -> Result<()> {
    let mut bytes = fs::read(file)?;
    let before = bytes.clone();
    bytes.iter_mut().skip(first).step_by(WRONG_BYTE_EVERY).for_each(|byte| *byte ^= 0x55);
    ensure!(bytes != before, "{} is too short to corrupt", file.display());
    Ok(fs::write(file, bytes)?)
}
