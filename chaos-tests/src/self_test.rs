//! The suite's self-test: every seeded bug must make some scenario fail. A scenario that also passes on a broken node proves
//! nothing. The nodes run `twinfeed-faulty` with the bug enabled; `node/runtime/src/faults.rs` explains the bugs.

use std::{fmt, time::Instant};

use anyhow::Result;

use crate::{
    harness,
    run::{self, Settings},
    scenarios,
    verdict::Verdict,
};

/// A seeded bug, and how it must be detected.
struct Seeded {
    bug: &'static str,
    /// The scenarios with their numbers of faults, most likely to detect it first.
    scenarios: &'static [(&'static str, usize)],
    /// Text that the failure reason must contain. A scenario that fails for another reason has not detected the bug.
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

/// Seeds to try before a bug counts as undetected. Detection depends on timing, which no seed guarantees.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

/// Whether and how a bug was detected. `Display` gives human-readable lines.
#[derive(Debug, Clone)]
pub struct Outcome {
    bug: &'static str,
    /// The scenario that failed.
    noticed_by: Option<&'static str>,
    /// One line per fixture that was run: its verdict and first reason.
    played: Vec<String>,
    took_s: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bug, noticed_by, played, took_s } = self;
        let by = noticed_by.map_or("UNNOTICED".to_owned(), |scenario| format!("noticed by {scenario}"));
        write!(f, "{bug:<26} {by} {took_s}s")?;
        played.iter().try_for_each(|line| write!(f, "\n        {line}"))
    }
}

/// Returns the names of the seeded bugs, in the order in which they are tried.
pub fn bugs() -> impl Iterator<Item = &'static str> {
    SEEDED.iter().map(|seeded| seeded.bug)
}

/// For each bug that `wanted` selects, runs its scenarios until one fails with the symptom, and passes the outcome to
/// `report`. Returns whether all were detected. `rate` is in messages per second.
///
/// # Errors
/// If the faulty node cannot be built.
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

fn try_bug(&Seeded { bug, scenarios: candidates, symptom }: &Seeded, rate: u64) -> Result<Outcome> {
    let began = Instant::now();
    let mut outcome = Outcome { bug, noticed_by: None, played: Vec::new(), took_s: 0 };
    for (seed, &(name, runs)) in SEEDS.flat_map(|seed| candidates.iter().map(move |scenario| (seed, scenario))) {
        let settings = Settings { runs, seed, rate, bug: Some(bug.to_owned()), ..Settings::default() };
        let mut has_symptom = false;
        let verdict = run::run(scenarios::find(name)?, &settings, |result| {
            has_symptom |= result.reasons.iter().any(|reason| reason.contains(symptom));
            // Only the first line: an invalid run's reason can be pages long.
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
    fn every_bug_has_scenarios_and_they_all_exist() {
        for Seeded { bug, scenarios: candidates, .. } in SEEDED {
            assert!(!candidates.is_empty(), "{bug}");
            assert!(candidates.iter().all(|(scenario, _)| scenarios::find(scenario).is_ok()), "{bug}: {candidates:?}");
        }
    }
}
