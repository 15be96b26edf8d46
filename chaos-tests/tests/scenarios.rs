//! The guarantee on a real broker: the scenarios of the default and CI tiers, one test each. Silences are not checked,
//! because they are meaningless for a debug build on a busy machine; the full tier runs `chaos all` on a release build for that.
//! `TWINFEED_RUNS` repeats the faults.

use std::sync::{PoisonError, RwLock};

use anyhow::{Result, ensure};
use libtest_mimic::Trial;
use rand::rngs::StdRng;
use twinfeed_chaos::{
    fixture::{Fixture, FixtureOptions},
    run::{self, Settings},
    scenario::{Scale, Scenario, ScenarioInfo},
    scenarios,
    testing::STEADY_ROLES,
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

/// The scenarios in which the cluster must notice a silent node, or must not mistake a node for one. The others have [`STEADY_ROLES`].
const WITH_REAL_TIMEOUTS: [&str; 9] = [
    "pause-owner",
    "zombie-mid-transaction",
    "isolate-owner-from-peers",
    "late-end-txn",
    "clock-jump",
    "power-cut",
    "composition",
    "shared-topic",
    "hostile-clients",
];

/// A scenario on nodes with [`STEADY_ROLES`].
struct Steady<'a>(&'a dyn Scenario);

impl Scenario for Steady<'_> {
    fn facts(&self) -> ScenarioInfo {
        self.0.facts()
    }

    fn stage_at(&self, scale: Scale, seed: u64) -> Result<FixtureOptions> {
        let mut options = self.0.stage_at(scale, seed)?;
        options.environment.splice(..0, STEADY_ROLES.iter().map(|(name, value)| ((*name).into(), (*value).into())));
        Ok(options)
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        self.0.fault(fixture, random)
    }

    fn epilogue(&self, fixture: &mut Fixture) -> Result<()> {
        self.0.epilogue(fixture)
    }
}

/// Locked for writing by a scenario that needs the whole machine. cargo-nextest goes by the `alone` in its name instead.
static MACHINE: RwLock<()> = RwLock::new(());

/// Fails unless every run passes. An INVALID run is a failure too.
fn run_scenario(scenario: &dyn Scenario) -> Result<()> {
    let runs = std::env::var("TWINFEED_RUNS").ok().and_then(|n| n.parse().ok()).unwrap_or(1);
    let is_exclusive = scenario.facts().is_exclusive(false);
    let _exclusive = is_exclusive.then(|| MACHINE.write().unwrap_or_else(PoisonError::into_inner));
    let _shared = (!is_exclusive).then(|| MACHINE.read().unwrap_or_else(PoisonError::into_inner));
    let scenario = if WITH_REAL_TIMEOUTS.contains(&scenario.facts().name) { scenario } else { &Steady(scenario) };
    let mut lines = Vec::new();
    let verdict = run::run(scenario, &Settings { runs, rate: RATE, ..Settings::default() }, |result| {
        eprintln!("{}", result.line());
        lines.push(result.line());
    });
    ensure!(verdict == Verdict::Pass, "{}", lines.join("\n"));
    Ok(())
}

pub(crate) fn trials() -> Result<Vec<Trial>> {
    let names = DEFAULT.map(|name| (Tier::Default, name)).into_iter().chain(CI.map(|name| (Tier::Ci, name)));
    let mut scenarios = names.map(|(tier, name)| Ok((tier, scenarios::find(name)?))).collect::<Result<Vec<_>>>()?;
    // Exclusive scenarios run last, so that no other waits for them.
    scenarios.sort_by_key(|(_, scenario)| scenario.facts().is_exclusive(false));
    let trial = |(tier, scenario): (Tier, &'static dyn Scenario)| {
        let group = if scenario.facts().is_exclusive(false) { "alone::" } else { "" };
        tier.trial(
            format!("scenarios::{group}{}", scenario.facts().name),
            move || scenario.facts().missing(),
            move || run_scenario(scenario),
        )
    };
    Ok(scenarios.into_iter().map(trial).collect())
}
