//! One node's disk fails: it is full, or syncing returns an error. The node must exit with a disk error rather than
//! acknowledge what it cannot store, and its streams continue elsewhere. Once the disk works again, the node rejoins
//! without repair and every acknowledged admin write is present. The victim is any node, made the owner half of the time.

use std::{process::Command, time::Duration};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::Fixture,
    harness::{Disk, Process, Writes, wait_for},
    scenario::{Scenario, ScenarioInfo, Unproven},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskFailure {
    Full,
    SyncError,
}

/// Free space for a few writes besides the node's store, which grows with the writes of every fault on a fixture.
const FREE_MIB: u64 = 32;
const END_MAX: Duration = Duration::from_secs(30);

impl Scenario for DiskFailure {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Full => ScenarioInfo::new("disk-full", &[32], "one node's disk fills up, then space is freed"),
            Self::SyncError => ScenarioInfo::new("fsync-error", &[33], "fdatasync fails with EIO on one node"),
        };
        ScenarioInfo { needs_root: true, silence_ms_max: Some(2_500), ..facts }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let victim = names.choose(random).context("no nodes")?.clone();
        let disk = match self {
            Self::Full => Some(on_small_disk(fixture, &victim)?),
            Self::SyncError => None,
        };
        if random.random() && fixture.roles()?.owner != victim {
            fixture.move_to(&victim)?;
        }
        let roles = fixture.roles()?;
        fixture.fault(&format!("{self:?} at {victim}, owner {}", roles.owner));
        let injected = match &disk {
            Some(disk) => disk.fill().map(|()| None),
            None => fail_syncs(fixture, &victim).map(Some),
        }
        .context(Unproven)?;
        let mut writes = Writes::new(format!("w{}", fixture.faults()));
        writes.until(&mut fixture.cluster, END_MAX, |cluster| cluster.has_ended(&victim))?;
        let code = fixture.cluster.wait_exit(&victim, END_MAX)?;
        drop(injected);
        self.check_exit(fixture, &victim, code);
        if let Some(disk) = &disk {
            self.start_on_full_disk(fixture, &victim)?;
            disk.free_space()?;
            // The node must catch up with the writes that the others accepted while it stopped. A faster machine makes more of them.
            disk.enlarge()?;
        }
        fixture.cluster.start_node(&victim)?;
        fixture.cluster.wait_settled()?;
        let lost = writes.lost(&fixture.cluster.admin);
        if !lost.is_empty() {
            fixture.add_finding(format!("I6: acknowledged writes were lost: {lost:?}"));
        }
        match disk {
            Some(disk) => back_on_own_disk(fixture, &victim, disk),
            None => Ok(()),
        }
    }
}

impl DiskFailure {
    fn check_exit(self, fixture: &mut Fixture, victim: &str, code: i32) {
        let log = fixture.cluster.log_tail(victim);
        let word = match self {
            Self::Full => "No space left on device",
            Self::SyncError => "fdatasync of the raft log failed",
        };
        let last = log.lines().last().unwrap_or_default();
        if code == 0 || !last.contains(word) {
            fixture.add_finding(format!(
                "{victim} exited with {code}; its last log line does not contain `{word}`: {last}"
            ));
        }
    }

    /// Checks that a node with a full disk refuses to start and logs why. The attempt must not damage its store.
    fn start_on_full_disk(self, fixture: &mut Fixture, victim: &str) -> Result<()> {
        fixture.cluster.start_node(victim)?;
        let code = fixture.cluster.wait_exit(victim, END_MAX)?;
        self.check_exit(fixture, victim, code);
        Ok(())
    }
}

fn on_small_disk(fixture: &mut Fixture, victim: &str) -> Result<Disk> {
    fixture.cluster.terminate(victim)?;
    let disk = Disk::small(&fixture.cluster.data(victim), FREE_MIB)?;
    fixture.cluster.start_node(victim)?;
    fixture.cluster.wait_settled()?;
    Ok(disk)
}

fn back_on_own_disk(fixture: &mut Fixture, victim: &str, disk: Disk) -> Result<()> {
    fixture.roles()?;
    fixture.cluster.terminate(victim)?;
    disk.move_data_back()?;
    fixture.cluster.start_node(victim)
}

/// Makes every sync of the running node fail from now on. `TracerPid` in `/proc` proves that strace has attached.
fn fail_syncs(fixture: &Fixture, victim: &str) -> Result<Process> {
    let pid = fixture.cluster.pid(victim)?;
    let mut command = Command::new("strace");
    command.args([
        "-f",
        "-q",
        "-o",
        "/dev/null",
        "-e",
        "trace=fdatasync,fsync",
        "-e",
        "inject=fdatasync:error=EIO",
        "-p",
    ]);
    let tracer = Process::start("strace", fixture.cluster.dir(), command.arg(pid.to_string()))?;
    wait_for("strace to attach", Duration::from_secs(10), || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).ok()?;
        let traced = |path: std::path::PathBuf| {
            let status = std::fs::read_to_string(path.join("status")).unwrap_or_default();
            !status.contains("TracerPid:\t0\n")
        };
        threads.flatten().all(|thread| traced(thread.path())).then_some(())
    })?;
    Ok(tracer)
}
