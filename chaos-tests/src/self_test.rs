//! The suite's check of itself: every seeded bug makes some story red. A story that would also pass on a broken node proves
//! nothing by passing on a good one. The nodes are `twinfeed-faulty`, each with the bug; `node/src/faults.rs` explains them.

use std::{fmt, time::Instant};

use anyhow::Result;

use crate::{
    harness,
    run::{self, Settings},
    scenarios,
    verdict::Verdict,
};

/// A seeded bug, and how it must be noticed.
struct Seeded {
    bug: &'static str,
    /// The scenarios with their numbers of faults, the likeliest first.
    scenarios: &'static [(&'static str, usize)],
    /// The reason of the failure must contain this. A scenario that fails for another reason has not noticed the bug.
    symptom: &'static str,
}

const fn seeded(bug: &'static str, scenarios: &'static [(&'static str, usize)], symptom: &'static str) -> Seeded {
    Seeded { bug, scenarios, symptom }
}

const SEEDED: &[Seeded] = &[
    seeded("no-fencing", &[("zombie-mid-transaction", 1), ("pause-owner", 2)], "I2 NoDuplicate"),
    seeded("check-before-init", &[("zombie-before-init", 2)], "I4 SingleWriter"),
    seeded("no-alignment", &[("kill-owner-at-points", 1)], "I2 NoDuplicate"),
    seeded("prefix-acks", &[("kill-owner-interleaved", 3)], "I1 NoLoss"),
    seeded("release-before-commit", &[("kill-owner-at-points", 1)], "I1 NoLoss"),
    seeded("dedup-off", &[("kill-owner", 1)], "I2 NoDuplicate"),
    seeded("flush-without-fdatasync", &[("power-cut-all", 1)], "I6: "),
    seeded("unknown-commit-is-success", &[("commit-unanswered", 1)], "I1 NoLoss"),
    seeded("self-promotion", &[("isolate-owner-from-standby", 2), ("kill-owner", 5)], "I4 SingleWriter"),
];

/// A bug shows when its moment comes, which no seed can promise: so many seeds of its stories before it is unnoticed.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

/// How a bug was noticed, or that it was not. Displayed as lines for people.
#[derive(Debug, Clone)]
pub struct Outcome {
    bug: &'static str,
    /// The story that failed.
    noticed_by: Option<&'static str>,
    /// One line a stage that was played: its verdict and first reason.
    played: Vec<String>,
    took_s: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bug, noticed_by, played, took_s } = self;
        let by = noticed_by.map_or("UNNOTICED".to_owned(), |story| format!("noticed by {story}"));
        write!(f, "{bug:<26} {by} {took_s}s")?;
        played.iter().try_for_each(|line| write!(f, "\n        {line}"))
    }
}

/// Names of the seeded bugs, in the order in which they are tried.
pub fn bugs() -> impl Iterator<Item = &'static str> {
    SEEDED.iter().map(|seeded| seeded.bug)
}

/// Plays the stories of each bug that `wanted` picks until one fails with its symptom, and hands each outcome to `report`; whether all
/// were noticed. `rate` is in messages a second.
///
/// # Errors
/// When the faulty node cannot be built.
pub fn run(rate: u64, wanted: impl Fn(&str) -> bool, mut report: impl FnMut(&Outcome)) -> Result<bool> {
    harness::build_faulty_node()?;
    let mut all_noticed = true;
    for seeded in SEEDED.iter().filter(|seeded| wanted(seeded.bug)) {
        let outcome = try_bug(seeded, rate)?;
        all_noticed &= outcome.noticed_by.is_some();
        report(&outcome);
    }
    Ok(all_noticed)
}

fn try_bug(&Seeded { bug, scenarios: stories, symptom }: &Seeded, rate: u64) -> Result<Outcome> {
    let began = Instant::now();
    let mut outcome = Outcome { bug, noticed_by: None, played: Vec::new(), took_s: 0 };
    for (seed, &(name, runs)) in SEEDS.flat_map(|seed| stories.iter().map(move |story| (seed, story))) {
        let settings = Settings { runs, seed, rate, bug: Some(bug.to_owned()), ..Settings::default() };
        let mut has_symptom = false;
        let verdict = run::run(scenarios::find(name)?, &settings, |result| {
            has_symptom |= result.reasons.iter().any(|reason| reason.contains(symptom));
            // The first line says it; an invalid run's reason goes on for pages.
            let reason = result.reasons.first().and_then(|reason| reason.lines().next()).unwrap_or_default();
            outcome.played.push(format!("{} {name} seed={} {reason}", result.verdict, result.seed));
        });
        if verdict == Verdict::Fail && has_symptom {
            outcome.noticed_by = Some(name);
            break;
        }
    }
    outcome.took_s = began.elapsed().as_secs();
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_has_stories_and_every_story_exists() {
        for Seeded { bug, scenarios: stories, .. } in SEEDED {
            assert!(!stories.is_empty(), "{bug}");
            assert!(stories.iter().all(|(story, _)| scenarios::find(story).is_ok()), "{bug}: {stories:?}");
        }
    }
}
