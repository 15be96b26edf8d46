//! I1: every message sent to at least one subscription is in the topic, as seen by an independent `read_committed`
//! reader. A scenario whose faults inevitably lose messages declares those periods, and I1' applies within them.

use crate::observation::Observation;

pub(super) fn broken(seen: &Observation) -> Option<String> {
    let books = &seen.books;
    if books.lost == 0 {
        return None;
    }
    let excused = |at_ms: u64| seen.excused.iter().any(|(from_ms, to_ms)| (*from_ms..=*to_ms).contains(&at_ms));
    let outside = books.missing.iter().find(|missing| !excused(missing.from_ms) || !excused(missing.to_ms));
    match outside {
        _ if seen.excused.is_empty() => Some(format!("{} of {} messages are lost", books.lost, books.sent)),
        Some(missing) => {
            Some(format!("{missing}, outside the periods in which this scenario's faults may lose messages"))
        }
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::MissingRange;

    #[test]
    fn one_lost_message_is_a_violation() {
        let mut seen = Observation::default();
        assert_eq!(broken(&seen), None);
        seen.books.lost = 1;
        assert!(broken(&seen).is_some());
    }

    #[test]
    fn loss_is_excused_only_within_a_declared_period() {
        let mut seen = Observation { excused: vec![(1_000, 2_000)], ..Observation::default() };
        seen.books.lost = 5;
        seen.books.missing = vec![MissingRange { first: 10, last: 20, from_ms: 1_000, to_ms: 2_000 }];
        assert_eq!(broken(&seen), None);
        seen.books.missing.push(MissingRange { first: 30, last: 31, from_ms: 1_990, to_ms: 2_001 });
        assert!(broken(&seen).is_some_and(|text| text.contains("30 to 31")));
    }
}
