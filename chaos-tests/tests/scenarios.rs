//! The guarantee on a real broker: the scenarios of the default and CI tiers, one test each, three at a time. Silences are not checked,
//! because they are meaningless for a debug build on a busy machine; the full tier runs `chaos all` on a release build for that.
//! `TWINFEED_RUNS` repeats the faults.

use std::{
    process::ExitCode,
    sync::{PoisonError, RwLock},
};

use anyhow::{Result, ensure};
use libtest_mimic::Arguments;
use twinfeed_chaos::{
    run::{self, Settings},
    scenario::Scenario,
    scenarios,
    tier::Tier,
    verdict::Verdict,
};

/// The scenarios of the default tier.
const DEFAULT: [&str; 6] =
    ["kill-owner", "kill-owner-and-leader", "pause-owner", "feeds-down", "rolling-restart", "order-book-faults"];

/// The further scenarios of the CI tier. Together with the default ones, they cover each class of fault.
const CI: [&str; 21] = [
    "kill-owner-at-points",
    "zombie-mid-transaction",
    "isolate-owner-from-peers",
    "late-end-txn",
    "early-commit",
    "spill-kill-owner",
    "captures-with-preambles",
    "clock-jump",
    "power-cut",
    "member-replaced",
    "composition",
    "silent-standby-line",
    "shared-topic",
    "unaligned-with-limits",
    "give-up",
    "retry-after",
    "hostile-clients",
    "changing-venue",
    "missing-numbers",
    "slow-feed",
    "sequence-reset",
];

/// Messages per second. Three clusters of a debug build share two cores, so the rate leaves room for a machine that is half as fast.
/// A stream that cannot keep up never becomes redundant again after a fault.
const RATE: u64 = 500;

/// Locked for writing by a scenario that needs the whole machine.
static MACHINE: RwLock<()> = RwLock::new(());

/// Fails unless every run passes. An INVALID run is a failure too.
fn run_scenario(scenario: &dyn Scenario) -> Result<()> {
    let runs = std::env::var("TWINFEED_RUNS").ok().and_then(|n| n.parse().ok()).unwrap_or(1);
    let is_exclusive = scenario.facts().is_exclusive(false);
    let _exclusive = is_exclusive.then(|| MACHINE.write().unwrap_or_else(PoisonError::into_inner));
    let _shared = (!is_exclusive).then(|| MACHINE.read().unwrap_or_else(PoisonError::into_inner));
    let mut lines = Vec::new();
    let verdict = run::run(scenario, &Settings { runs, rate: RATE, ..Settings::default() }, |result| {
        eprintln!("{}", result.line());
        lines.push(result.line());
    });
    ensure!(verdict == Verdict::Pass, "{}", lines.join("\n"));
    Ok(())
}

fn main() -> Result<ExitCode> {
    let mut arguments = Arguments::from_args();
    // A scenario mostly waits, and it shares two cores with the nodes that it drives.
    arguments.test_threads = arguments.test_threads.or(Some(3));
    let names = DEFAULT.map(|name| (Tier::Default, name)).into_iter().chain(CI.map(|name| (Tier::Ci, name)));
    let mut scenarios = names.map(|(tier, name)| Ok((tier, scenarios::find(name)?))).collect::<Result<Vec<_>>>()?;
    // Exclusive scenarios run last, so that no other waits for them.
    scenarios.sort_by_key(|(_, scenario)| scenario.facts().is_exclusive(false));
    let trial = |(tier, scenario): (Tier, &'static dyn Scenario)| {
        tier.trial(scenario.facts().name, move || scenario.facts().missing(), move || run_scenario(scenario))
    };
    Ok(libtest_mimic::run(&arguments, scenarios.into_iter().map(trial).collect()).exit_code())
}
