//! The verifier on feeds with preambles: order books, acknowledgements, `--in-order` and `--from-first-record`.

use super::{Record, Verdict, Verifier};
use crate::{
    book::Snapshot,
    own_message::{Ack, OwnMessage, OwnMessageKind},
    pattern::{Pattern, PatternArgs},
};

const SENT: u64 = 300;

fn book() -> Pattern {
    Pattern::new(PatternArgs { book: Some(20), ..PatternArgs::default() }).unwrap()
}

fn snapshot(position: u64) -> Vec<Vec<u8>> {
    vec![Snapshot::at(&book(), position).unwrap().payload().into_bytes()]
}

fn messages(pattern: &Pattern, numbers: impl IntoIterator<Item = u64>) -> Vec<Vec<u8>> {
    numbers.into_iter().map(|n| pattern.payload(n).to_vec()).collect()
}

fn updates(numbers: impl IntoIterator<Item = u64>) -> Vec<Vec<u8>> {
    messages(&book(), numbers)
}

/// Gives every record its own subscription, so that only the feed's order can reveal a misplaced one.
fn judge(mut verifier: Verifier, parts: &[Vec<Vec<u8>>]) -> Verdict {
    for (sequence, payload) in (0..).zip(parts.iter().flatten()) {
        let provenance = Some(super::Provenance {
            stream: 1,
            epoch: 1,
            sequence,
            accounts_from: sequence,
            sub_index: 0,
            subscription: sequence,
            index: 1,
        });
        verifier.record(&Record { partition: (0, 0), offset: sequence as i64, payload, provenance, arrived_at_ms: 0 });
    }
    verifier.verdict(&[(0, SENT)], &[(0, SENT)])
}

#[test]
fn a_preamble_is_counted_and_a_book_that_starts_with_its_snapshot_passes() {
    let welcome = OwnMessage { own: OwnMessageKind::Greeting, connection: 1, number: 1, seed: 1 }.payload();
    let preamble = [welcome, Ack { ack: 1, seed: 1 }.payload(), Ack { ack: 2, seed: 1 }.payload()];
    let parts = [preamble.map(String::into_bytes).to_vec(), snapshot(0), updates(0..SENT)];
    let verdict = judge(Verifier::new(book()).in_order(true), &parts);
    assert!(verdict.holds() && verdict.findings.is_empty(), "{verdict:?}");
    assert_eq!((verdict.greetings, verdict.acks, verdict.snapshots, verdict.foreign), (1, 2, 1, 0));
}

#[test]
fn a_late_a_missing_and_a_premature_snapshot_each_make_the_book_wrong() {
    let late = [snapshot(0), updates(0..75), snapshot(5), updates(75..SENT)];
    let premature = [snapshot(0), updates(0..5), snapshot(75), updates(5..SENT)];
    for parts in [&late[..], &premature, &[updates(0..SENT)]] {
        let verdict = judge(Verifier::new(book()), parts);
        assert_eq!((verdict.lost, verdict.duplicated, verdict.reordered), (0, 0, 0));
        assert!(verdict.book_errors > 0 && !verdict.holds(), "{verdict:?}");
    }
}

#[test]
fn after_a_gap_the_book_is_right_only_with_a_new_snapshot() {
    let errors =
        |middle| judge(Verifier::new(book()), &[snapshot(0), updates(0..50), middle, updates(90..SENT)]).book_errors;
    assert_eq!(errors(snapshot(90)), 0);
    assert!(errors(Vec::new()) > 0);
}

#[test]
fn in_order_finds_late_messages_of_another_subscription() {
    let pattern = Pattern::new(PatternArgs::default()).unwrap();
    let parts = [messages(&pattern, (5..75).chain(0..5).chain(75..SENT))];
    assert_eq!(judge(Verifier::new(pattern.clone()), &parts).reordered, 0);
    assert_eq!(judge(Verifier::new(pattern).in_order(true), &parts).reordered, 5);
}

#[test]
fn in_order_checks_the_lines_of_a_capture_and_tolerates_a_gap() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), (0..100).map(|n| format!("0\tline {}\n", n % 70)).collect::<String>()).unwrap();
    for bridge in [0, 10] {
        let args = PatternArgs { replay: Some(file.path().into()), bridge, ..PatternArgs::default() };
        let pattern = Pattern::new(args).unwrap();
        let reordered = |numbers: Vec<u64>| {
            judge(Verifier::new(pattern.clone()).in_order(true), &[messages(&pattern, numbers)]).reordered
        };
        assert_eq!(reordered((0..SENT).collect()), 0);
        assert_eq!(reordered((0..40).chain(60..SENT).collect()), 0);
        assert!(reordered((0..40).chain([41, 40]).chain(42..SENT).collect()) > 0, "bridge {bridge}");
    }
}

#[test]
fn from_the_first_record_only_later_messages_are_required() {
    let verdict = |from_first, first| {
        judge(Verifier::new(book()).since_first_record(from_first), &[snapshot(10), updates(first..SENT)])
    };
    assert_eq!(verdict(false, 10).lost, 10);
    let complete = verdict(true, 10);
    assert_eq!((complete.first_n, complete.sent, complete.holds()), (Some(10), SENT - 10, true));
    assert_eq!(verdict(true, 12).lost, 2, "the snapshot fixes the start");
}
