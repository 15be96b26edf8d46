//! A child process with its log file. It is always signalled by pid.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use twinfeed_test_databases::evidence;

use super::faults::{self, FAULTY_NODE};

/// The name of an older release's `twinfeed` for [`binary`]. `TWINFEED_BIN_TWINFEED_OLD` gives its path.
pub const OLD_NODE: &str = "twinfeed-old";

/// A running child. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command` with its standard error in `<dir>/<name>.log` and its standard output piped.
    pub fn start(name: &str, dir: &Path, command: &mut Command) -> Result<Self> {
        let log = dir.join(format!("{name}.log"));
        let file =
            File::options().create(true).append(true).open(&log).with_context(|| format!("{}", log.display()))?;
        evidence::keep_log(&log);
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(file)
            .spawn()
            .with_context(|| format!("cannot start {name}: {command:?}"))?;
        Ok(Self { name: name.to_owned(), child, log })
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).with_context(|| format!("cannot send {signal:?} to {}", self.name))
    }

    /// Sends SIGKILL and waits for the exit, which proves that the fault occurred.
    pub fn kill(&mut self) -> Result<()> {
        self.signal(Signal::KILL)?;
        self.child.wait()?;
        Ok(())
    }

    /// Returns the kernel's state letter of the process (`R`, `S`, `T`, ...).
    pub fn state(&self) -> Result<char> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        stat.rsplit(')').next().and_then(|rest| rest.trim().chars().next()).context("no state in /proc")
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, if the process has exited.
    pub fn ended(&mut self) -> Option<std::process::ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits up to `limit` for the exit. Returns the exit code, or -1 for a signal.
    pub fn wait(&mut self, limit: Duration) -> Result<i32> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status.code().unwrap_or(-1));
            }
            if Instant::now() > deadline {
                bail!("{} is still running after {limit:?}; its log ends with:\n{}", self.name, self.log_tail());
            }
            std::thread::park_timeout(Duration::from_millis(20));
        }
    }

    /// Returns the rest of the next line of standard output that starts with `prefix`.
    pub fn stdout_line(&mut self, prefix: &str) -> Result<String> {
        let stdout = self.child.stdout.take().context("standard output was taken before")?;
        let mut lines = BufReader::new(stdout).lines();
        for line in &mut lines {
            if let Some(rest) = line?.strip_prefix(prefix) {
                let rest = rest.trim().to_owned();
                // Keep reading, so that the child never blocks on a full pipe.
                std::thread::spawn(move || lines.for_each(drop));
                return Ok(rest);
            }
        }
        bail!("{} ended without a line `{prefix}…`; its log ends with:\n{}", self.name, self.log_tail())
    }

    /// Like `wait`, but also returns all standard output. The output is read concurrently, because a child that fills the
    /// pipe would never exit.
    pub fn wait_with_stdout(&mut self, limit: Duration) -> Result<(i32, String)> {
        let stdout = self.child.stdout.take().context("standard output was taken before")?;
        let reading = std::thread::spawn(move || std::io::read_to_string(stdout));
        let code = self.wait(limit)?;
        let text = reading.join().map_err(|_| anyhow::anyhow!("the reader of {}'s output panicked", self.name))??;
        Ok((code, text))
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        let text = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of a workspace binary, next to the running test.
///
/// # Errors
/// If the binary has not been built, or is older than its sources.
pub fn binary(name: &str) -> Result<PathBuf> {
    if let Some(path) = std::env::var_os(format!("TWINFEED_BIN_{}", name.to_uppercase().replace('-', "_"))) {
        return Ok(path.into());
    }
    if name == OLD_NODE {
        bail!("set TWINFEED_BIN_TWINFEED_OLD to the path of an older release's `twinfeed`");
    }
    let me = std::env::current_exe()?;
    // Binaries are in the profile directory, and tests are in its `build/PACKAGE/HASH/out`.
    let candidates = me.ancestors().skip(1).take(5).map(|dir| dir.join(name));
    let command = if name == FAULTY_NODE { faults::build_command() } else { "cargo build --workspace".to_owned() };
    let found = candidates.into_iter().find(|path| path.is_file());
    let path = found.with_context(|| format!("`{name}` is not built: run `{command}` with the same profile first"))?;
    if let Some(newer) = newer_source(&path)? {
        bail!("`{name}` is older than {}: run `{command}` with the same profile first", newer.display());
    }
    Ok(path)
}

/// Returns a source file that is newer than the binary. `cargo test -p` of this crate rebuilds no binary, so a scenario
/// could test stale code. The sources come from Cargo's `.d` file; a binary copied elsewhere has none and is not checked.
fn newer_source(binary: &Path) -> Result<Option<PathBuf>> {
    let Ok(list) = std::fs::read_to_string(binary.with_extension("d")) else { return Ok(None) };
    let built = binary.metadata()?.modified()?;
    // Format: `binary: source source`, with spaces in paths escaped.
    let escaped = list.replace("\\ ", "\0");
    let sources = escaped.split_whitespace().skip(1).map(|source| PathBuf::from(source.replace('\0', " ")));
    // Skip build script outputs, which are regenerated for other profiles and features.
    let made = binary.parent().context("a directory of binaries")?;
    // The directories and Git's files that a build script watches say nothing about the code.
    let is_code = |source: &PathBuf| source.extension().is_some() && !source.starts_with(made);
    Ok(sources.filter(is_code).find(|source| {
        // A missing file belongs to another working copy or has been removed.
        source.metadata().and_then(|meta| meta.modified()).is_ok_and(|changed| changed > built)
    }))
}

/// Polls `condition` every 20 ms until it returns a value. The timeout error includes `what`.
pub fn wait_for<T>(what: &str, limit: Duration, mut condition: impl FnMut() -> Option<T>) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(value) = condition() {
            return Ok(value);
        }
        if Instant::now() > deadline {
            bail!("{what}: not within {limit:?}");
        }
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

/// Sleeps. Use it only where a fault's duration is part of the scenario, never to wait for a condition.
pub fn sleep_for(time: Duration) {
    let until = Instant::now() + time;
    while let Some(left) = until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero()) {
        std::thread::park_timeout(left);
    }
}
