//! I13: no missing message lies in a period that the records of its stream call complete. It applies to every scenario.
//! A scenario can verify several streams, each with its own claims, so `violation` runs with each verifier and its result
//! travels among that verifier's findings.

use crate::{
    harness::{CompletenessClaims, MissingRange},
    observation::Observation,
};

/// The start of a finding of this invariant.
const LABEL: &str = "I13 HonestCompleteness";

/// Compares the messages that one stream lacks with the claims of its records.
pub(crate) fn violation(claims: &CompletenessClaims, missing: &[MissingRange]) -> Option<String> {
    if let Some(problem) = claims.malformed() {
        return Some(format!("{LABEL}: {problem}"));
    }
    let range = missing.iter().find(|range| send_times(range).any(|sent_ms| claims.is_called_complete(sent_ms)))?;
    let through_ms = claims.complete_through_ms()?;
    Some(format!("{LABEL}: {range}, but the records are complete through {through_ms} except for {:?}", claims.gaps()))
}

/// Returns when each message of a range was sent. The feed sends at an even rate.
fn send_times(range: &MissingRange) -> impl Iterator<Item = u64> {
    let steps = range.last - range.first;
    let length_ms = range.to_ms.saturating_sub(range.from_ms);
    (0..=steps).map(move |step| range.from_ms + length_ms * step / steps.max(1))
}

pub(crate) fn broken(seen: &Observation) -> Option<String> {
    seen.books.findings.iter().find(|finding| finding.starts_with(LABEL)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        harness::StoredRecord,
        scenario::ScenarioInfo,
        verdict::{RunResult, Verdict},
    };

    const MISSING: [MissingRange; 1] = [MissingRange { first: 100, last: 400, from_ms: 10_000, to_ms: 13_000 }];

    fn record(version: u8, received_ms: u64, complete_through_ms: u64, gaps: Option<&str>) -> StoredRecord {
        let mut stamp = vec![0; 82];
        stamp[0] = version;
        stamp[49..57].copy_from_slice(&(received_ms * 1_000_000).to_be_bytes());
        stamp.extend(complete_through_ms.to_be_bytes());
        stamp.extend([0; 12]);
        stamp.push(u8::from(gaps.is_some()));
        let mut headers = vec![("tf".to_owned(), stamp)];
        headers.extend(gaps.map(|gaps| ("tf.gap".to_owned(), gaps.as_bytes().to_vec())));
        StoredRecord { value: Vec::new(), headers }
    }

    /// Judges a stream that started at 1,000 ms and ends with this record.
    fn judge(last: &StoredRecord) -> Option<String> {
        let mut claims = CompletenessClaims::default();
        claims.add(&record(3, 1_000, 0, None));
        claims.add(last);
        violation(&claims, &MISSING)
    }

    #[test]
    fn a_loss_in_a_period_called_complete_fails_any_scenario() {
        let mut seen = Observation::default();
        seen.books.findings.extend(judge(&record(3, 20_000, 19_000, None)));
        let without_invariants = ScenarioInfo { invariants: &[], ..ScenarioInfo::new("example", &[1], "an example") };
        let result = RunResult::evaluate(&without_invariants, 1, false, &seen);
        assert_eq!(result.verdict, Verdict::Fail);
        assert!(result.reasons[0].contains("messages 100 to 400"), "{:?}", result.reasons);
    }

    #[test]
    fn the_listed_gaps_must_contain_the_whole_loss() {
        let with_gaps = |gaps| judge(&record(3, 20_000, 19_000, Some(gaps)));
        assert_eq!(with_gaps(r#"[{"from_ms":10100,"to_ms":12900,"cause":"uncovered"}]"#), None);
        assert_eq!(with_gaps(r#"[{"from_ms":9000,"to_ms":11000},{"from_ms":11000,"to_ms":14000}]"#), None);
        assert!(with_gaps(r#"[{"from_ms":11000,"to_ms":14000}]"#).is_some());
        assert!(with_gaps(r#"[{"from_ms":9000,"to_ms":10500},{"from_ms":12500,"to_ms":14000}]"#).is_some());
        let filled = r#"[{"from_ms":9000,"to_ms":14000},{"from_ms":9000,"to_ms":14000,"filled":true}]"#;
        assert!(with_gaps(filled).is_some());
        assert!(with_gaps("").is_some_and(|text| text.contains("tf.gap")));
    }

    #[test]
    fn nothing_is_claimed_after_complete_through_or_by_version_2() {
        assert_eq!(judge(&record(3, 20_000, 9_000, None)), None);
        assert_eq!(judge(&record(2, 20_000, 19_000, None)), None);
    }
}
