//! The drills of deploy/drill.sh in a real container engine: kill, pause and partition the owner, and kill a sink and its
//! database. Silences are not checked. The same engine runs the recording of deploy/record/compose.yaml.

mod engine;
mod recording;

use std::{
    path::Path,
    process::{Command, ExitCode},
    sync::{Arc, OnceLock},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use engine::Engine;
use libtest_mimic::Arguments;
use twinfeed_chaos::tier::Tier;

const QUICK: [&str; 4] = ["kill-owner", "pause-owner", "cut-owner-from-peers", "database-sink"];

const ABOVE_BASE_BYTES_MAX: u64 = 120_000_000;

/// The drills of one cluster, run once for all tests.
struct Drills {
    engine: Engine,
    output: OnceLock<String>,
}

impl Drills {
    /// Prints a drill's verdict line, and fails with the whole output unless it is PASS.
    fn verdict(&self, name: &str) -> Result<()> {
        let output = self.output.get_or_init(|| self.run(&QUICK));
        let line = output.lines().find(|line| is_verdict_of(line, name)).with_context(|| output.clone())?;
        eprintln!("{line}");
        ensure!(line.starts_with("PASS"), "{output}");
        Ok(())
    }

    fn run(&self, names: &[&str]) -> String {
        let mut command = self.engine.command(&deploy("drill.sh"));
        match command.arg("--lenient").args(names).output() {
            Ok(output) => String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            Err(error) => format!("cannot run deploy/drill.sh: {error}"),
        }
    }

    /// Checks that the image is small and does not run as root.
    fn image(&self) -> Result<()> {
        let size = |image: &str| -> Result<u64> {
            Ok(self.engine.docker(&["image", "inspect", "--format", "{{.Size}}", image])?.trim().parse()?)
        };
        let above = size(engine::IMAGE)?.saturating_sub(size(engine::BASE)?);
        eprintln!("{} MB above its base, {} binaries", above / 1_000_000, profile());
        ensure!(above <= ABOVE_BASE_BYTES_MAX, "the image is {above} bytes above its base");
        let user = self.engine.docker(&["image", "inspect", "--format", "{{.Config.User}}", engine::IMAGE])?;
        ensure!(user.trim() == "65532:65532", "the image runs as `{user}`");
        let read_only = ["run", "--rm", "--read-only", "--network", "none", engine::IMAGE, "config", "check"];
        let printed = self.engine.docker(&read_only)?;
        ensure!(printed.contains("the configuration is valid"), "{printed}");
        Ok(())
    }
}

/// Returns whether a line is the drill's verdict, such as `PASS kill-owner: …`.
fn is_verdict_of(line: &str, name: &str) -> bool {
    let rest = ["PASS ", "FAIL ", "INVALID "].iter().find_map(|verdict| line.strip_prefix(verdict));
    rest.and_then(|rest| rest.strip_prefix(name)).is_some_and(|rest| rest.starts_with(':'))
}

fn profile() -> &'static str {
    if cfg!(debug_assertions) { "debug" } else { "release" }
}

fn deploy(file: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(file)
}

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    // The drills share one cluster and the machine's cores.
    arguments.test_threads = Some(1);
    let shared = Arc::new(OnceLock::new());
    let trial = |name: &'static str| {
        let shared = Arc::clone(&shared);
        let test = move || {
            let drills =
                shared.get_or_init(|| Engine::ready().map(|engine| Drills { engine, output: OnceLock::new() }));
            let drills = drills.as_ref().map_err(|error| anyhow!("{error}"))?;
            match name {
                "image" => drills.image(),
                "recording" => recording::test(&drills.engine),
                _ => drills.verdict(name),
            }
        };
        Tier::Full.trial(name, || None, test)
    };
    libtest_mimic::run(&arguments, ["image", "recording"].into_iter().chain(QUICK).map(trial).collect()).exit_code()
}

/// Returns a command that runs a deploy/ script, isolated from anything else on the machine.
fn script(path: &Path) -> Command {
    let pid = std::process::id();
    let mut command = Command::new(path);
    command.env("TWINFEED_IMAGE", engine::IMAGE).env("COMPOSE_PROJECT_NAME", format!("twinfeed-test-{pid}"));
    // Derive subnet and host address from the pid, so that they are unlikely to collide with other runs.
    command
        .env("TWINFEED_NET", format!("10.{}", 215 + pid % 40))
        .env("TWINFEED_HOST", format!("127.77.{}.1", pid % 250));
    command
}
