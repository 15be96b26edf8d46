//! The suite's self-test, one test per seeded bug: a scenario must fail on nodes that have it. `chaos self-test` prints details.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use libtest_mimic::Arguments;
use twinfeed_chaos::{
    self_test,
    tier::{MissingRequirement, Tier},
};

/// A rate that a debug build sustains on two cores shared with everything else.
const RATE: u64 = 2_000;

fn notice(bug: &str) -> Result<()> {
    let mut lines = String::new();
    let noticed = self_test::run(RATE, |known| known == bug, |outcome| lines = outcome.to_string())?;
    eprintln!("{lines}");
    ensure!(noticed, "{lines}");
    Ok(())
}

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    // A scenario mostly waits, and it shares two cores with the nodes that it drives.
    arguments.test_threads = arguments.test_threads.or(Some(2));
    let trial = |bug| Tier::Full.trial(format!("{bug} is noticed"), MissingRequirement::root, move || notice(bug));
    let trials = self_test::bugs().map(trial).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}
