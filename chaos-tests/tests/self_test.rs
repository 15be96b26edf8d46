//! The suite's check of itself, one test a seeded bug: a story must fail on nodes that have it. `chaos self-test` tells more.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use libtest_mimic::Arguments;
use twinfeed_chaos::{
    self_test,
    tier::{Missing, Tier},
};

/// What a debug build carries on two cores beside everything else.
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
    // Most of a story is waiting, and it shares two cores with the nodes that it drives.
    arguments.test_threads = arguments.test_threads.or(Some(2));
    let trial = |bug| Tier::Full.trial(format!("{bug} is noticed"), Missing::root, move || notice(bug));
    let trials = self_test::bugs().map(trial).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}
