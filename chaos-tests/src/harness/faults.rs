//! External control of the failpoints of `twinfeed-faulty` nodes: arm a point, wait for proof that it fired, and resume
//! the node. Scenarios use this module; the node's side is in node/runtime/src/faults.rs.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use super::{cluster::Cluster, process::wait_for};

/// The node's binary with failpoints and seeded bugs.
pub(super) const FAULTY_NODE: &str = "twinfeed-faulty";
/// Arguments to build it, next to debug tests or release binaries. Cargo must unify dependency features as it did for
/// those, or one extra tokio feature would recompile all dependencies.
const BUILD: &[&str] = &["build", "--workspace", "--features", "twinfeed-node/faults", "--bin", FAULTY_NODE];
/// Timeout for hitting a point that every batch or takeover passes; ample even on a loaded machine.
const HIT_MAX: Duration = Duration::from_secs(30);
/// Timeout for a signal that the node sends to itself to take effect.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The action that a node performs once at a failpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailpointAction {
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Stop,
    /// Wait at the point while the rest of the node keeps running.
    Pause,
}

impl FailpointAction {
    fn word(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Pause => "pause",
        }
    }
}

/// An armed failpoint, which may or may not have fired.
#[derive(Debug)]
#[must_use = "an armed point proves nothing until it is hit"]
pub struct ArmedFailpoint {
    node: String,
    point: &'static str,
    action: FailpointAction,
    directory: PathBuf,
}

impl ArmedFailpoint {
    /// Arms a point, such as `opening.after_init`, so that the node performs `action` the next time it gets there.
    ///
    /// # Errors
    /// If the node has no such point, or was built without failpoints.
    pub fn new(cluster: &Cluster, node: &str, point: &'static str, action: FailpointAction) -> Result<Self> {
        let directory = directory(cluster.dir(), node);
        let known =
            fs::read_to_string(directory.join("points")).with_context(|| format!("{node} has no failpoints"))?;
        ensure!(known.lines().any(|line| line == point), "{node} has no point {point}; it has\n{known}");
        let armed = Self { node: node.to_owned(), point, action, directory };
        let _ = fs::remove_file(armed.proof());
        armed.order()?;
        Ok(armed)
    }

    /// Resumes a node that waits at the point, and re-arms the point with another action.
    pub fn then(self, action: FailpointAction) -> Result<Self> {
        let next = Self { action, ..self };
        next.order()?;
        fs::remove_file(next.proof())?;
        Ok(next)
    }

    fn order(&self) -> Result<()> {
        // Write and rename, so that the node never sees a partial file.
        let draft = self.directory.join(format!("{}.draft", self.point));
        fs::write(&draft, self.action.word())?;
        Ok(fs::rename(&draft, self.directory.join(self.point))?)
    }

    /// Waits until the node has hit the point and the kernel reports it as dead or stopped.
    ///
    /// # Errors
    /// If that does not happen, which leaves the fault unproven.
    pub fn wait_hit(&self, cluster: &mut Cluster) -> Result<()> {
        let Self { node, point, action, .. } = self;
        let what = format!("{node} to hit {point}");
        let pid = wait_for(&what, HIT_MAX, || fs::read_to_string(self.proof()).ok())?;
        let process = cluster.process(node)?;
        ensure!(pid.trim() == process.pid().to_string(), "{point} was hit by process {pid}, not by {node}");
        match action {
            FailpointAction::Kill => {
                let code = cluster.wait_exit(node, SIGNAL_TIMEOUT)?;
                ensure!(code == -1, "{node} ended with exit code {code} at {point} instead of by a signal");
                Ok(())
            }
            FailpointAction::Pause => Ok(()),
            FailpointAction::Stop => {
                wait_for("the process to stop", SIGNAL_TIMEOUT, || (process.state().ok()? == 'T').then_some(()))
            }
        }
    }

    /// Resumes a node that is stopped or waiting at the point.
    pub fn release(self, cluster: &Cluster) -> Result<()> {
        fs::remove_file(self.proof())?;
        if self.action == FailpointAction::Stop { cluster.resume(&self.node) } else { Ok(()) }
    }

    fn proof(&self) -> PathBuf {
        self.directory.join(format!("{}.hit", self.point))
    }
}

/// Returns the directory from which a node reads its armed points.
pub(super) fn directory(cluster: &Path, node: &str) -> PathBuf {
    cluster.join(format!("{node}.faults"))
}

/// Builds `twinfeed-faulty` next to the running test, once per process. An up-to-date build takes half a second; after
/// `cargo test` only three crates are compiled.
///
/// # Errors
/// If Cargo fails; the error includes its output.
pub fn build_faulty_node() -> Result<()> {
    static BUILT: OnceLock<Result<(), String>> = OnceLock::new();
    BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}"))).clone().map_err(anyhow::Error::msg)
}

fn build() -> Result<()> {
    // `./dev test` has built it, so that no compiler runs beside the tests.
    if env::var_os("TWINFEED_BIN_TWINFEED_FAULTY").is_some() {
        return Ok(());
    }
    let me = env::current_exe()?;
    let profile = me.ancestors().find(|dir| dir.ends_with("debug") || dir.ends_with("release"));
    let profile = profile.with_context(|| format!("{} is in no target directory", me.display()))?;
    let target = profile.parent().context("a target directory")?;
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| env!("CARGO").into()));
    // There are no examples, but `--examples` makes Cargo include dev-dependencies in feature unification.
    command.args(BUILD).arg("--locked").arg(if profile.ends_with("release") { "--release" } else { "--examples" });
    command.arg("--target-dir").arg(target).current_dir(env!("CARGO_MANIFEST_DIR"));
    // The package variables that Cargo sets for a test must not leak into the build's environment.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_BIN_") {
            command.env_remove(&name);
        }
    }
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Returns the command to build it by hand.
pub(super) fn build_command() -> String {
    format!("cargo {}", BUILD.join(" "))
}
