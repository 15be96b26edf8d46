//! The verdict of one run, and its result line.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::{
    invariants::{Invariant, honest_completeness},
    observation::Observation,
    scenario::ScenarioInfo,
};

/// Outcome of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Verdict {
    Pass,
    /// No fault was proven, and no invariant is broken. Never counts as passed.
    Invalid,
    Fail,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pass => "PASS",
            Self::Invalid => "INVALID",
            Self::Fail => "FAIL",
        })
    }
}

/// The result of one fixture and its faults.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunResult {
    pub story: String,
    pub rows: Vec<u8>,
    pub seed: u64,
    pub verdict: Verdict,
    /// Broken invariants with their findings, or why the run is invalid.
    pub reasons: Vec<String>,
    pub faults: usize,
    pub sent: u64,
    pub written: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub reordered: u64,
    pub zombies: u64,
    /// Silence of the topic around each fault, milliseconds.
    pub silence_ms: Vec<u64>,
    pub figures: BTreeMap<String, f64>,
    pub took_s: u64,
    /// The command that reproduces the run.
    pub repeat: String,
}

impl RunResult {
    /// Creates an INVALID result with its reason.
    pub(crate) fn invalid(facts: &ScenarioInfo, seed: u64, why: String) -> Self {
        Self { reasons: vec![why], ..Self::of(facts, seed, Verdict::Invalid, &Observation::default()) }
    }

    /// Checks the scenario's invariants. The bound on silences is checked only if `strict`.
    pub(crate) fn evaluate(facts: &ScenarioInfo, seed: u64, strict: bool, seen: &Observation) -> Self {
        let judged = |invariant: &&Invariant| strict || **invariant != Invariant::BoundedSilence;
        let broken = facts.invariants.iter().filter(judged).filter_map(|invariant| {
            invariant.broken(facts, seen).map(|what| format!("{} {invariant:?}: {what}", invariant.id()))
        });
        let mut reasons: Vec<String> = broken.collect();
        reasons.extend(honest_completeness::broken(seen));
        let verdict = if reasons.is_empty() { Verdict::Pass } else { Verdict::Fail };
        if verdict == Verdict::Fail {
            let further = seen.books.findings.iter().filter(|finding| !reasons.contains(finding));
            let further: Vec<String> = further.take(5).cloned().collect();
            reasons.extend(further);
        }
        Self { reasons, ..Self::of(facts, seed, verdict, seen) }
    }

    /// Adds the errors that ended the run early. They fail it if a fault was proven, and never hide a broken invariant.
    pub(crate) fn with_errors(mut self, errors: Vec<String>, fault_proven: bool) -> Self {
        if !errors.is_empty() {
            self.verdict = self.verdict.max(if fault_proven { Verdict::Fail } else { Verdict::Invalid });
            self.reasons.splice(0..0, errors);
        }
        self
    }

    fn of(facts: &ScenarioInfo, seed: u64, verdict: Verdict, seen: &Observation) -> Self {
        Self {
            story: facts.name.to_owned(),
            rows: facts.rows.to_vec(),
            seed,
            verdict,
            reasons: Vec::new(),
            faults: seen.faults.len(),
            sent: seen.books.sent,
            written: seen.books.written,
            lost: seen.books.lost,
            duplicated: seen.books.duplicated,
            reordered: seen.books.reordered,
            zombies: seen.books.zombies,
            silence_ms: seen.silence_ms.clone(),
            figures: seen.figures.clone(),
            took_s: 0,
            repeat: String::new(),
        }
    }

    /// Formats the result for the terminal.
    pub fn line(&self) -> String {
        let Silences { p50, p99, max } = Silences::of(&self.silence_ms);
        let silence =
            if self.silence_ms.is_empty() { "-".to_owned() } else { format!("p50={p50} p99={p99} max={max}") };
        let mut line = format!(
            "{:<7} {} seed={} faults={} silence_ms {silence} sent={} lost={} duplicated={} {}s",
            self.verdict.to_string(),
            self.story,
            self.seed,
            self.faults,
            self.sent,
            self.lost,
            self.duplicated,
            self.took_s
        );
        for (name, figure) in &self.figures {
            line.push_str(&format!(" {name}={figure:.1}"));
        }
        for reason in &self.reasons {
            line.push_str(&format!("\n        {reason}"));
        }
        if self.verdict != Verdict::Pass {
            line.push_str(&format!("\n        repeat: {}", self.repeat));
        }
        line
    }
}

/// Median, 99th percentile and maximum, milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Silences {
    pub p50: u64,
    pub p99: u64,
    pub max: u64,
}

impl Silences {
    pub fn of(silences: &[u64]) -> Self {
        let mut sorted = silences.to_vec();
        sorted.sort_unstable();
        // Nearest rank: with fewer than a hundred silences, the 99th percentile is the maximum.
        let rank = |percent: usize| sorted.get((sorted.len() * percent).div_ceil(100).max(1) - 1).copied().unwrap_or(0);
        Self { p50: rank(50), p99: rank(99), max: rank(100) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FACTS: ScenarioInfo =
        ScenarioInfo { silence_ms_max: Some(100), ..ScenarioInfo::new("story", &[1], "a story") };

    #[test]
    fn one_broken_invariant_fails_the_run_and_is_named() {
        let mut seen = Observation::default();
        assert_eq!(RunResult::evaluate(&FACTS, 1, true, &seen).verdict, Verdict::Pass);
        seen.books.lost = 2;
        let result = RunResult::evaluate(&FACTS, 1, true, &seen);
        assert_eq!(result.verdict, Verdict::Fail);
        assert!(result.reasons[0].contains("NoLoss"), "{:?}", result.reasons);
    }

    #[test]
    fn an_error_is_invalid_only_without_a_proven_fault_and_without_a_broken_invariant() {
        let verdict = |lost, fault_proven| {
            let mut seen = Observation::default();
            seen.books.lost = lost;
            RunResult::evaluate(&FACTS, 1, true, &seen).with_errors(vec!["timeout".to_owned()], fault_proven).verdict
        };
        assert_eq!([verdict(0, false), verdict(0, true)], [Verdict::Invalid, Verdict::Fail]);
        assert_eq!([verdict(1, false), verdict(1, true)], [Verdict::Fail, Verdict::Fail]);
    }

    #[test]
    fn silences_are_checked_only_in_strict_mode() {
        let seen = Observation { silence_ms: vec![101], ..Observation::default() };
        assert_eq!(RunResult::evaluate(&FACTS, 1, true, &seen).verdict, Verdict::Fail);
        assert_eq!(RunResult::evaluate(&FACTS, 1, false, &seen).verdict, Verdict::Pass);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let hundred: Vec<u64> = (1..=100).rev().collect();
        let Silences { p50, p99, max } = Silences::of(&hundred);
        assert_eq!((p50, p99, max), (50, 99, 100));
        let Silences { p50, p99, max } = Silences::of(&[7]);
        assert_eq!((p50, p99, max), (7, 7, 7));
        assert_eq!(Silences::of(&[]).max, 0);
    }
}
