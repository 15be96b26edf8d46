//! Tests that a second standby that has found its own position writes exactly what the topic lacks at a takeover.

#![allow(clippy::expect_used, reason = "a failed step of a test is a failed test")]

use twinfeed_dedup::{
    Fingerprint, Frame, FrameKind, Merge, MergeOptions, RecordId, Retention, SubscriptionId, TailRecord,
};

const SECOND_STANDBY: SubscriptionId = SubscriptionId(1);
const OWNERS: SubscriptionId = SubscriptionId(2);

/// Returns the n-th payload. Every tenth one is the same.
fn payload(n: u64) -> String {
    if n % 10 == 5 { "again".to_owned() } else { format!("m{n}") }
}

fn fingerprint(n: u64) -> Fingerprint {
    Fingerprint::of(FrameKind::Text, payload(n).as_bytes())
}

fn frame(n: u64) -> Frame<String> {
    Frame { subscription: SECOND_STANDBY, index: n, fingerprint: fingerprint(n), bytes: 1, payload: payload(n) }
}

/// The owner's subscription missed a message, which the standby's delivered much later, so it is out of order in the topic.
#[test]
fn a_repeat_is_not_mistaken_for_a_message_that_was_written_late() {
    let mut topic: Vec<u64> = (1..=380).collect();
    let late = topic.remove(104);
    topic.insert(280, late);
    let record = |at: usize| RecordId { epoch: 1, sequence: at as u64 + 1 };
    let recent_commits: Vec<(RecordId, Fingerprint)> =
        topic[..300].iter().enumerate().map(|(at, n)| (record(at), fingerprint(*n))).collect();

    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(SECOND_STANDBY);
    (1..=350).for_each(|n| retention.frame(frame(n)));
    retention.follow(&recent_commits, |_, _| false).expect("hundreds of messages in common");
    assert!(retention.is_redundant(), "it has found its position");
    (351..=400).for_each(|n| retention.frame(frame(n)));

    let of = |at: usize, n: u64| TailRecord {
        id: record(at),
        fingerprint: fingerprint(n),
        subscription: OWNERS,
        index: n,
        acknowledged: false,
    };
    let tail = topic.iter().enumerate().skip(300).map(|(at, n)| of(at, *n));
    let mut merge = Merge::take_over(MergeOptions::default(), 2, retention, tail, 0);
    let written: Vec<String> = merge
        .next_batch(0, usize::MAX, usize::MAX)
        .expect("the remaining frames")
        .into_iter()
        .map(|record| record.payload)
        .collect();
    assert_eq!(written, (381..=400).map(payload).collect::<Vec<_>>());
}
