//! Compares the gaps that the cluster reported with the messages actually missing. A loss outside every reported gap
//! is a silent loss. Pure; its only input from the cluster is the events as `wsctl` prints them.

use serde::Deserialize;

use super::Verdict;

/// Tolerance at a gap's bounds: a path is delayed by skew and jitter, and a frame is stamped when read, not when sent.
const SLACK_MS: u64 = 250;

/// The fields of an event that are needed here.
#[derive(Debug, Deserialize)]
struct Event {
    kind: String,
    attributes: Bounds,
}

/// Milliseconds since 1970, as strings like all attributes. A gap that counts dropped messages has no bounds.
#[derive(Debug, Deserialize)]
struct Bounds {
    from_ms: Option<String>,
    to_ms: Option<String>,
}

/// The gaps reported in a list of events.
#[derive(Debug)]
pub(super) struct Reported {
    /// From and to, milliseconds since 1970.
    gaps: Vec<(u64, u64)>,
}

impl Reported {
    /// Parses JSON lines. Ignores events other than gaps with bounds, and lines that are not events.
    pub(super) fn parse(text: &str) -> Self {
        let gap = |line: &str| {
            let event: Event = serde_json::from_str(line).ok().filter(|event: &Event| event.kind == "gap")?;
            Some((event.attributes.from_ms?.parse().ok()?, event.attributes.to_ms?.parse().ok()?))
        };
        Self { gaps: text.lines().filter_map(gap).collect() }
    }

    pub(super) fn count(&self) -> usize {
        self.gaps.len()
    }

    /// Describes the first loss that no reported gap covers.
    pub(super) fn lacks(&self, verdict: &Verdict) -> Option<String> {
        let reported = |at: u64| self.gaps.iter().any(|(from, to)| *from <= at + SLACK_MS && at <= *to + SLACK_MS);
        let silent = verdict.missing.iter().find(|missing| !reported(missing.from_ms) || !reported(missing.to_ms));
        if let Some(missing) = silent {
            let first = missing.first;
            let last = missing.last;
            let from_ms = missing.from_ms;
            let to_ms = missing.to_ms;
            let gaps: Vec<String> = self.gaps.iter().map(|(from, to)| format!("{from}..{to}")).collect();
            let gaps = gaps.join(", ");
            return Some(format!(
                "messages {first} to {last}, sent from {from_ms} to {to_ms}, are missing and no gap covers them; reported gaps: [{gaps}]"
            ));
        }
        let elsewhere = verdict.missing_elsewhere;
        (elsewhere > 0 && self.gaps.is_empty())
            .then(|| format!("{elsewhere} repeats are missing and no gap was reported"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify::{Verifier, account::Missing};

    fn verdict(missing: Vec<Missing>, missing_elsewhere: u64) -> Verdict {
        let pattern = crate::pattern::PatternArgs { seed: 1, size: 60, repeats: 0.0, hot: 1, ..Default::default() };
        let nothing = Verifier::new(crate::pattern::Pattern::new(pattern).expect("valid")).verdict(&[], &[]);
        Verdict { missing, missing_elsewhere, ..nothing }
    }

    fn gap(from_ms: u64, to_ms: u64) -> String {
        format!(r#"{{"kind":"gap","node":"n1","attributes":{{"from_ms":"{from_ms}","to_ms":"{to_ms}"}}}}"#)
    }

    #[test]
    fn a_loss_outside_every_reported_gap_is_silent() {
        let missing = || vec![Missing { first: 10, last: 20, from_ms: 10_000, to_ms: 11_000 }];
        assert!(Reported::parse("").lacks(&verdict(Vec::new(), 0)).is_none());
        assert!(Reported::parse("").lacks(&verdict(missing(), 0)).is_some());
        assert!(Reported::parse(&gap(9_900, 10_700)).lacks(&verdict(missing(), 0)).is_some(), "only its beginning");
        assert!(Reported::parse(&gap(9_900, 10_900)).lacks(&verdict(missing(), 0)).is_none());
        assert!(Reported::parse("").lacks(&verdict(Vec::new(), 1)).is_some(), "repeats count too");
    }

    #[test]
    fn only_gaps_with_bounds_count() {
        let events = [
            &gap(1, 2),
            r#"{"kind":"gap","attributes":{"dropped":"7"}}"#,
            r#"{"kind":"at_risk","attributes":{"from_ms":"1","to_ms":"2"}}"#,
            "not an event",
        ];
        assert_eq!(Reported::parse(&events.join("\n")).count(), 1);
    }
}
