//! The promise on a real broker: every story of the fault matrix at least once, one test each, three at a time. Only
//! silences are not judged: a debug build on a busy machine says nothing about them. `TWINFEED_RUNS` repeats the faults.

use std::{
    process::ExitCode,
    sync::{
        PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

use libtest_mimic::{Arguments, Failed, Trial};
use twinfeed_chaos::{
    run::{self, Settings},
    scenarios,
    story::Story,
    verdict::{RunResult, Verdict},
};

/// What a debug build carries on two cores beside everything else.
const RATE: u64 = 2_000;

/// Until one is valid.
const RUNS_MAX: u64 = 3;

/// Written by a run that needs all of the machine.
static MACHINE: RwLock<()> = RwLock::new(());

/// Runs that repeated an invalid one, over all scenarios.
static RETRIES: AtomicU64 = AtomicU64::new(0);

fn play(story: &dyn Story) -> Result<(), Failed> {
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
    if verdict == Verdict::Pass { Ok(()) } else { Err(lines.into()) }
}

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    // Most of a story is waiting, and it shares two cores with the nodes that it drives.
    arguments.test_threads = arguments.test_threads.or(Some(3));
    let mut stories: Vec<_> = scenarios::ALL.iter().filter(|story| !story.facts().rows.is_empty()).collect();
    // Those that need all of the machine last, so that nobody waits for them.
    stories.sort_by_key(|story| story.facts().needs_all);
    let trials = stories.into_iter().map(|story| Trial::test(story.facts().name, || play(*story))).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if !arguments.list {
        eprintln!("retries after INVALID runs: {}", RETRIES.load(Ordering::Relaxed));
    }
    conclusion.exit_code()
}
