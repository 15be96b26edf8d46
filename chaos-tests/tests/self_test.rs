//! The suite's self-test, one test per seeded bug: a scenario must fail on nodes that have it. `chaos self-test` prints details.

use anyhow::{Result, ensure};
use libtest_mimic::Trial;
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

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |bug| Tier::Full.trial(format!("self_test::{bug}"), MissingRequirement::root, move || notice(bug));
    self_test::bugs().map(trial).collect()
}
