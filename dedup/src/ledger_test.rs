//! Tests of the ledger's rule, with two subscriptions and explicit marks.

use super::*;

const FIRST: SubscriptionId = SubscriptionId(1);
const SECOND: SubscriptionId = SubscriptionId(2);

/// Returns a ledger whose stream began at 1,000 with the first subscription.
fn begun() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.open(FIRST, 1_000);
    ledger.link(FIRST, 1_000);
    ledger
}

fn prove_alive(ledger: &mut Ledger, id: SubscriptionId, at_ms: u64) {
    ledger.alive(id, 0, at_ms);
    ledger.decided(id, 0);
    ledger.update(Position { now_ms: at_ms, assigned: 0 });
    ledger.committed(0);
}

fn bounds(ledger: &mut Ledger) -> Vec<(u64, u64)> {
    ledger.take_gaps().iter().map(|gap| (gap.from_ms, gap.to_ms)).collect()
}

#[test]
fn a_successor_has_a_time_to_continue_from_before_any_mark() {
    assert_eq!(begun().complete_through_ms(), Some(500));
}

#[test]
fn a_mark_counts_once_its_frames_are_decided_and_committed() {
    let mut ledger = begun();
    ledger.alive(FIRST, 3, 5_000);
    for (decided, committed, through_ms) in [(2, 2, 500), (3, 2, 500), (3, 3, 5_000)] {
        ledger.decided(FIRST, decided);
        ledger.update(Position { now_ms: 6_000, assigned: decided });
        ledger.committed(committed);
        assert_eq!(ledger.complete_through_ms(), Some(through_ms));
    }
}

#[test]
fn claims_join_only_if_the_first_is_alive_when_the_second_takes_effect() {
    for (alive_ms, gaps) in [(9_000, vec![]), (8_999, vec![(8_999, 9_000)])] {
        let mut ledger = begun();
        ledger.open(SECOND, 4_900);
        ledger.subscribed(SECOND, 5_000);
        prove_alive(&mut ledger, FIRST, alive_ms);
        assert_eq!(ledger.can_continue(SECOND), gaps.is_empty());
        ledger.set_closed(FIRST, true);
        prove_alive(&mut ledger, SECOND, 20_000);
        assert_eq!((bounds(&mut ledger), ledger.complete_through_ms()), (gaps, Some(20_000)));
    }
}

#[test]
fn a_discarded_frame_is_a_gap_if_no_other_claim_covers_it() {
    let mut ledger = begun();
    prove_alive(&mut ledger, FIRST, 2_000);
    ledger.discarded(FIRST, 3_000);
    prove_alive(&mut ledger, FIRST, 4_000);
    assert_eq!(bounds(&mut ledger), [(2_000, 3_000)]);
}

#[test]
fn a_gap_whose_end_is_unknown_is_extended_while_records_are_written() {
    let mut ledger = Ledger::default();
    ledger.continue_from(1_000);
    ledger.open(SECOND, 2_000);
    let position = Position { now_ms: 2_000, assigned: 0 };
    ledger.update(position);
    ledger.before_writing(Some(SECOND), position);
    for now_ms in [3_000, 6_000, 60_000] {
        ledger.update(Position { now_ms, assigned: 5 });
    }
    assert_eq!(bounds(&mut ledger), [(1_000, 2_000), (2_000, 6_000)]);
}

#[test]
fn the_stream_resumes_with_its_first_subscription_unless_the_second_may_follow_a_break() {
    // The first subscription writes from 2,000, and is not known to take effect. The second takes effect at 6,100, and writes at 7,000.
    let resumed_sequence = |first_wrote_ms, disturb: fn(&mut Ledger)| {
        let mut ledger = Ledger::default();
        ledger.continue_from(1_000);
        [FIRST, SECOND].into_iter().for_each(|id| ledger.open(id, 2_000));
        ledger.subscribed(SECOND, 2_100);
        ledger.update(Position { now_ms: 2_000, assigned: 3 });
        ledger.before_writing(Some(FIRST), Position { now_ms: 2_000, assigned: 3 });
        ledger.before_writing(Some(FIRST), Position { now_ms: first_wrote_ms, assigned: 8 });
        disturb(&mut ledger);
        ledger.before_writing(Some(SECOND), Position { now_ms: 7_000, assigned: 9 });
        let last = ledger.take_gaps().pop().expect("a gap");
        assert_eq!((last.to_ms, last.after_sequence), (6_100, 9));
        last.resumed_sequence
    };
    assert_eq!(resumed_sequence(6_100, |_| ()), 3);
    assert_eq!(resumed_sequence(6_099, |_| ()), 9, "the first subscription may have ended too early");
    assert_eq!(resumed_sequence(6_100, Ledger::break_records), 9);
    assert_eq!(resumed_sequence(6_100, |ledger| ledger.discarded(FIRST, 5_000)), 9);
    assert_eq!(resumed_sequence(6_100, |ledger| ledger.distrust(FIRST, 5_000)), 9);
}

#[test]
fn a_gap_grows_while_only_a_distrusted_subscription_delivers() {
    let mut ledger = begun();
    ledger.distrust(FIRST, 1_000);
    ledger.update(Position { now_ms: 2_000, assigned: 0 });
    ledger.before_writing(Some(FIRST), Position { now_ms: 2_000, assigned: 0 });
    ledger.update(Position { now_ms: 6_000, assigned: 1 });
    assert_eq!(bounds(&mut ledger), [(1_000, 2_000), (2_000, 6_000)]);

    ledger.update(Position { now_ms: 10_000, assigned: 1 });
    assert_eq!(bounds(&mut ledger), [], "nothing has arrived since");

    ledger.discarded(FIRST, 11_000);
    ledger.update(Position { now_ms: 11_000, assigned: 1 });
    assert_eq!(bounds(&mut ledger), [(6_000, 11_000)]);
}

#[test]
fn a_discarded_frame_that_the_other_subscription_accounts_for_is_a_gap_only_if_that_one_is_distrusted() {
    for (is_distrusted, gaps) in [(false, vec![]), (true, vec![(9_000, 10_500)])] {
        let mut ledger = begun();
        ledger.open(SECOND, 1_000);
        ledger.subscribed(SECOND, 1_000);
        ledger.delivering(FIRST, 1_000, 9_000);
        prove_alive(&mut ledger, FIRST, 11_000);
        assert!(!ledger.excuse(FIRST, SECOND, 10_500), "without an idle timeout, a witness's own claim suffices");
        assert!(ledger.excuse(SECOND, FIRST, 10_500));
        if is_distrusted {
            ledger.distrust(FIRST, 9_000);
        }
        ledger.set_closed(FIRST, true);
        prove_alive(&mut ledger, SECOND, 12_000);
        assert_eq!(bounds(&mut ledger), gaps);
    }
}
