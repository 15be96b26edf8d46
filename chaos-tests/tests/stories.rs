//! The guarantee on a real broker: the scenarios of the fault matrix, one test each, three at a time. Silences are not judged, because a
//! debug build on a busy machine says nothing about them. `TWINFEED_RUNS` repeats the faults.

use std::{
    process::ExitCode,
    sync::{
        PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::{Result, ensure};
use libtest_mimic::Arguments;
use twinfeed_chaos::{
    run::{self, Settings},
    scenarios,
    story::Story,
    tier::Tier,
    verdict::{RunResult, Verdict},
};

/// The scenarios of the default tier.
const DEFAULT: [&str; 6] =
    ["kill-owner", "kill-owner-and-leader", "pause-owner", "feeds-down", "rolling-restart", "order-book-faults"];

/// With those, one for each class of fault. The other scenarios are in the full tier.
const CI: [&str; 20] = [
    "kill-owner-at-points",
    "zombie-mid-transaction",
    "isolate-owner-from-peers",
    "late-end-txn",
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

/// What a debug build carries on two cores beside everything else.
const RATE: u64 = 2_000;

/// Until one is valid.
const RUNS_MAX: u64 = 3;

/// Written by a run that needs all of the machine.
static MACHINE: RwLock<()> = RwLock::new(());

/// Runs that repeated an invalid one, over all scenarios.
static RETRIES: AtomicU64 = AtomicU64::new(0);

fn play(story: &dyn Story) -> Result<()> {
    let runs = std::env::var("TWINFEED_RUNS").ok().and_then(|n| n.parse().ok()).unwrap_or(1);
    let (mut lines, mut retries) = (String::new(), 0);
    let mut report = |result: &RunResult| {
        eprintln!("{}", result.line());
        lines.push_str(&result.line());
        lines.push('\n');
        retries = result.retries;
    };
    let mut settings = Settings { runs, rate: RATE, ..Settings::default() };
    let (mut verdict, mut runs_left) = (Verdict::Invalid, RUNS_MAX);
    if !story.facts().needs_all {
        let _beside_others = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
        verdict = run::run(story, &settings, &mut report);
        (settings.seed, settings.retries, runs_left) = (settings.seed + 1, 1, runs_left - 1);
    }
    // A stage that could not be set beside others may have been short of processor time. A run that has failed is never repeated.
    if verdict == Verdict::Invalid {
        let _alone = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
        verdict = run::until_valid(story, &settings, runs_left, report);
    }
    RETRIES.fetch_add(retries, Ordering::Relaxed);
    ensure!(verdict == Verdict::Pass, "{lines}");
    Ok(())
}

fn tier_of(name: &str) -> Tier {
    match (DEFAULT.contains(&name), CI.contains(&name)) {
        (true, _) => Tier::Default,
        (_, true) => Tier::Ci,
        _ => Tier::Full,
    }
}

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    // Most of a story is waiting, and it shares two cores with the nodes that it drives.
    arguments.test_threads = arguments.test_threads.or(Some(3));
    let mut stories: Vec<_> = scenarios::ALL.iter().filter(|story| !story.facts().rows.is_empty()).collect();
    // Those that need all of the machine last, so that nobody waits for them.
    stories.sort_by_key(|story| story.facts().needs_all);
    for name in DEFAULT.iter().chain(&CI) {
        assert!(stories.iter().any(|story| story.facts().name == *name), "there is no scenario `{name}`");
    }
    let trial = |story: &&'static dyn Story| {
        let (story, facts) = (*story, story.facts());
        tier_of(facts.name).trial(facts.name, move || facts.missing(), move || play(story))
    };
    let trials = stories.into_iter().map(trial).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if !arguments.list {
        eprintln!("retries after INVALID runs: {}", RETRIES.load(Ordering::Relaxed));
    }
    conclusion.exit_code()
}
