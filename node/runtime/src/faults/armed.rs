//! Fault points and seeded bugs of a `twinfeed-faulty` process, controlled by two environment variables.
//!
//! `TWINFEED_FAULTS_DIR` names a directory. A file there that is named after a point and contains `kill`, `stop` or
//! `pause` arms that point. The first thread to reach it takes the file, writes its pid to `<point>.hit` as proof, and
//! then sends itself SIGKILL or SIGSTOP, or waits. After a stop or a pause it continues only once the `.hit` file is
//! removed, so SIGCONT alone does not move it past the point. The file `points` lists every point of this binary.
//! `TWINFEED_SEEDED_BUG` names one bug.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
    thread,
    time::Duration,
};

use rustix::process::{Signal, getpid, kill_process};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::{Bug, Point};

const DIRECTORY_VARIABLE: &str = "TWINFEED_FAULTS_DIR";
const BUG_VARIABLE: &str = "TWINFEED_SEEDED_BUG";
/// Interval at which a waiting point checks whether its `.hit` file has been removed.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

const POINTS: [(Point, &str); 17] = [
    (Point::BeforeSaveVote, "raft.before_save_vote"),
    (Point::AfterSaveVote, "raft.after_save_vote"),
    (Point::BeforeAppend, "raft.before_append"),
    (Point::AfterAppend, "raft.after_append"),
    (Point::BeforeRename, "raft.before_rename"),
    (Point::AfterRename, "raft.after_rename"),
    (Point::StandbyBeforeRetain, "standby.before_retain"),
    (Point::StandbyBeforeSend, "standby.before_send"),
    (Point::StandbyBeforeRelease, "standby.before_release"),
    (Point::OwnerBeforeBegin, "owner.before_begin"),
    (Point::OwnerAfterProduce, "owner.after_produce"),
    (Point::OwnerAfterCommit, "owner.after_commit"),
    (Point::OpeningBeforeInit, "opening.before_init"),
    (Point::OpeningAfterInit, "opening.after_init"),
    (Point::OpeningAfterCheck, "opening.after_check"),
    (Point::OpeningInTail, "opening.in_tail"),
    (Point::OpeningAfterTail, "opening.after_tail"),
];

const BUGS: [(Bug, &str); 9] = [
    (Bug::NoFencing, "no-fencing"),
    (Bug::CheckBeforeInit, "check-before-init"),
    (Bug::NoAlignment, "no-alignment"),
    (Bug::PrefixAcks, "prefix-acks"),
    (Bug::ReleaseBeforeCommit, "release-before-commit"),
    (Bug::DedupOff, "dedup-off"),
    (Bug::FlushWithoutFdatasync, "flush-without-fdatasync"),
    (Bug::UnknownCommitIsSuccess, "unknown-commit-is-success"),
    (Bug::SelfPromotion, "self-promotion"),
];

/// Set once by `arm`; a process that never calls it has neither points nor a bug.
static FAULTS: OnceLock<Faults> = OnceLock::new();

/// A reason not to start. Running anyway would make a fault that was never injected look survived.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("unknown bug `{name}`; set {BUG_VARIABLE} to one of {}", names(&BUGS))]
    UnknownBug { name: String },
    #[error("cannot use the directory {} from {DIRECTORY_VARIABLE}; create it and make it writable", path.display())]
    Directory {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// Reads the environment and enables the fault points and the bug that it names. Call once, first thing in `main`.
///
/// # Errors
/// [`Error::UnknownBug`] for a name that is not in the table, [`Error::Directory`] when points could not be armed.
pub fn arm() -> Result<(), Error> {
    let directory = std::env::var_os(DIRECTORY_VARIABLE).map(PathBuf::from);
    let faults = Faults::new(directory, std::env::var(BUG_VARIABLE).ok().as_deref())?;
    // Only `main` calls this, so nothing has been set before.
    let _ = FAULTS.set(faults);
    Ok(())
}

/// Marks a fault point in blocking code, or in a task that may block during a test.
pub fn point(point: Point) {
    let Some(hit) = FAULTS.get().and_then(|faults| faults.take(point)) else { return };
    hit.send_signal();
    let multi = Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread);
    let wait = || {
        while hit.is_held() {
            thread::sleep(POLL_INTERVAL);
        }
    };
    if multi { tokio::task::block_in_place(wait) } else { wait() }
}

/// Marks a fault point in a task that must not block its thread.
pub async fn pass(point: Point) {
    let Some(hit) = FAULTS.get().and_then(|faults| faults.take(point)) else { return };
    hit.send_signal();
    while hit.is_held() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether this bug is seeded.
pub fn bug(bug: Bug) -> bool {
    FAULTS.get().is_some_and(|faults| faults.bug == Some(bug))
}

/// Applies the seeded bug to the merge options, if it is a bug of the merge.
pub fn seeded(options: twinfeed_dedup::MergeOptions) -> twinfeed_dedup::MergeOptions {
    let bug = FAULTS.get().and_then(|faults| faults.bug).and_then(merge_bug);
    twinfeed_dedup::MergeOptions { bug, ..options }
}

fn merge_bug(bug: Bug) -> Option<twinfeed_dedup::MergeBug> {
    match bug {
        Bug::NoAlignment => Some(twinfeed_dedup::MergeBug::NoAlignment),
        Bug::PrefixAcks => Some(twinfeed_dedup::MergeBug::PrefixAcks),
        Bug::ReleaseBeforeCommit => Some(twinfeed_dedup::MergeBug::ReleaseBeforeCommit),
        Bug::DedupOff => Some(twinfeed_dedup::MergeBug::DedupOff),
        Bug::NoFencing
        | Bug::CheckBeforeInit
        | Bug::FlushWithoutFdatasync
        | Bug::UnknownCommitIsSuccess
        | Bug::SelfPromotion => None,
    }
}

fn names<T>(table: &[(T, &str)]) -> String {
    table.iter().map(|(_, name)| *name).collect::<Vec<_>>().join(", ")
}

#[derive(Debug)]
struct Faults {
    directory: Option<PathBuf>,
    bug: Option<Bug>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultAction {
    Kill,
    Stop,
    Pause,
}

/// An armed point that has been reached. `proof` is the path of its `.hit` file.
#[derive(Debug)]
struct FaultHit {
    action: FaultAction,
    proof: PathBuf,
}

impl Faults {
    fn new(directory: Option<PathBuf>, bug: Option<&str>) -> Result<Self, Error> {
        let known = |name: &str| BUGS.iter().find(|(_, known)| *known == name).map(|(bug, _)| *bug);
        let bug = bug.map(|name| known(name).ok_or_else(|| Error::UnknownBug { name: name.to_owned() })).transpose()?;
        if let Some(path) = &directory {
            let listed = POINTS.map(|(_, name)| format!("{name}\n")).concat();
            fs::write(path.join("points"), listed).map_err(|source| Error::Directory { path: path.clone(), source })?;
        }
        Ok(Self { directory, bug })
    }

    /// Takes the file that arms a point, if there is one. Of several concurrent callers, only one gets it.
    fn take(&self, point: Point) -> Option<FaultHit> {
        let directory = self.directory.as_ref()?;
        let (_, name) = POINTS.iter().find(|(known, _)| *known == point)?;
        let trigger = directory.join(name);
        let text = fs::read_to_string(&trigger).ok()?;
        let action = match text.trim() {
            "kill" => FaultAction::Kill,
            "stop" => FaultAction::Stop,
            "pause" => FaultAction::Pause,
            other => {
                tracing::error!(point = name, order = other, "unknown fault; expected kill, stop or pause");
                return None;
            }
        };
        FaultHit::claim(directory, name, &trigger, action).ok()
    }
}

impl FaultHit {
    fn claim(directory: &Path, name: &str, trigger: &Path, action: FaultAction) -> io::Result<Self> {
        let taken = directory.join(format!("{name}.taken"));
        fs::rename(trigger, &taken)?;
        // The rename makes the file visible only when it is complete, and before the fault is injected.
        fs::write(&taken, format!("{}\n", getpid().as_raw_nonzero()))?;
        let proof = directory.join(format!("{name}.hit"));
        fs::rename(&taken, &proof)?;
        Ok(Self { action, proof })
    }

    /// Sends the signal. It may be delivered a moment later, on another thread, so the caller must always wait
    /// afterwards.
    fn send_signal(&self) {
        let signal = match self.action {
            FaultAction::Kill => Signal::KILL,
            FaultAction::Stop => Signal::STOP,
            FaultAction::Pause => return,
        };
        kill_process(getpid(), signal).expect("a process may signal itself");
    }

    fn is_held(&self) -> bool {
        self.proof.exists()
    }
}

#[cfg(test)]
#[path = "armed_test.rs"]
mod tests;
