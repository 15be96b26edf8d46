//! Tests of the guarantees of a merge and a retention, one short scenario each. The simulation covers longer scenarios.

use proptest::prelude::*;
use twinfeed_dedup::{
    Ack, Confirmation, Fingerprint, Frame, FrameKind, Ignored, Mark, Merge, MergeOptions, Notice, Observed, Record,
    RecordId, Resolved, Retention, Side, SnapshotError, SubscriptionId, TailRecord, ToStandby,
};

const OWN: SubscriptionId = SubscriptionId(71);
const STANDBY: SubscriptionId = SubscriptionId(13);
const LATER: SubscriptionId = SubscriptionId(42);

fn fingerprint(payload: &str) -> Fingerprint {
    Fingerprint::of(FrameKind::Text, payload.as_bytes())
}

fn frame(subscription: SubscriptionId, index: u64, payload: &str) -> Frame<String> {
    Frame { subscription, index, fingerprint: fingerprint(payload), bytes: payload.len(), payload: payload.to_owned() }
}

fn tail_record(id: RecordId, payload: &str, subscription: SubscriptionId, index: u64) -> TailRecord {
    TailRecord { id, fingerprint: fingerprint(payload), subscription, index, acknowledged: false }
}

/// Delivers the payloads `m<from>` to `m<until - 1>`, with indices from `index` on.
fn deliver(
    merge: &mut Merge<String>,
    subscription: SubscriptionId,
    index: u64,
    numbers: std::ops::Range<u64>,
    now_ms: u64,
) {
    for (index, number) in (index..).zip(numbers) {
        merge.frame(frame(subscription, index, &format!("m{number}")), now_ms);
    }
}

fn cut(merge: &mut Merge<String>, now_ms: u64) -> Vec<Record<String>> {
    merge.next_batch(now_ms, 1_000_000, usize::MAX).unwrap_or_default()
}

fn acks(merge: &mut Merge<String>) -> Vec<Ack> {
    let acks = merge.take_messages().into_iter().filter_map(|message| match message {
        ToStandby::Ack(ack) => Some(ack),
        ToStandby::Surplus { .. } => None,
    });
    acks.collect()
}

/// Creates a merge whose two subscriptions have delivered `m0..m100`, all committed and acknowledged.
fn redundant_merge() -> Merge<String> {
    let mut merge = Merge::new(MergeOptions::default(), 7);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, OWN, 1, 0..100, 10);
    deliver(&mut merge, STANDBY, 1, 0..100, 20);
    assert_eq!(cut(&mut merge, 30).len(), 100);
    merge.committed();
    assert!(merge.status().redundant, "{:?}", merge.status());
    merge.take_messages();
    merge.take_notices();
    merge
}

#[test]
fn repeats_of_one_subscription_are_messages() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    for index in 1..=3 {
        assert_eq!(merge.frame(frame(OWN, index, "same"), 0), Observed::Fresh);
    }
    let ids: Vec<RecordId> = cut(&mut merge, 0).iter().map(|record| record.id).collect();
    assert_eq!(ids, [1, 2, 3].map(|sequence| RecordId { epoch: 1, sequence }));
}

#[test]
fn one_batch_is_in_flight_and_limits_hold() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..10, 0);
    assert_eq!(merge.next_batch(0, 4, usize::MAX).map(|batch| batch.len()), Some(4));
    assert_eq!(merge.next_batch(0, 4, usize::MAX), None, "one is in flight");
    merge.committed();
    assert_eq!(merge.next_batch(0, 9, 5).map(|batch| batch.len()), Some(2), "two bytes each");
    merge.committed();
    assert_eq!(merge.next_batch(0, 9, 1).map(|batch| batch.len()), Some(1), "at least one");
}

#[test]
fn a_joining_subscription_is_redundant_only_after_a_commit() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, OWN, 1, 0..100, 10);
    deliver(&mut merge, STANDBY, 1, 50..130, 20);
    assert!(!merge.status().standby_aligned, "50 clean cuts are not enough");
    deliver(&mut merge, OWN, 101, 100..130, 30);
    deliver(&mut merge, STANDBY, 81, 130..150, 30);
    let status = merge.status();
    assert!(status.standby_aligned && !status.redundant && status.at_risk, "{status:?}");
    cut(&mut merge, 40);
    merge.committed();
    assert!(merge.status().redundant && !merge.status().at_risk);
    let last = acks(&mut merge).pop().expect("a commit is acknowledged");
    assert!(last.aligned && last.redundant && last.subscription == STANDBY);
    assert_eq!(last.resolved.len(), 100, "every frame of the standby, individually");
}

#[test]
fn a_quiet_feed_becomes_redundant_without_a_commit() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..20, 0);
    cut(&mut merge, 0);
    merge.committed();
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    for number in 10..20 {
        merge.frame(frame(STANDBY, number - 9, &format!("m{number}")), number * 200);
    }
    assert!(merge.status().standby_aligned, "ten equal frames over two seconds are enough");
    merge.idle_flush(4_000);
    let reported = acks(&mut merge);
    assert_eq!(reported.len(), 1);
    assert!(reported[0].redundant && reported[0].resolved.len() == 10);
    merge.idle_flush(4_010);
    assert_eq!(acks(&mut merge), [], "no change, no ack");
}

#[test]
fn ten_equal_frames_in_one_burst_do_not_align() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..20, 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, STANDBY, 1, 10..20, 5);
    assert!(!merge.status().standby_aligned);
}

/// Returns the number of records that a new owner knows to be in the topic without having delivered them.
fn surplus(retention: Retention<String>) -> usize {
    Merge::take_over(MergeOptions::default(), 8, retention, [], 1_000).status().entries
}

#[test]
fn unseen_records_reach_the_standby_and_leave_its_surplus_again() {
    for (delivered_too, left) in [(0, 3), (2, 1)] {
        let mut merge = redundant_merge();
        let mut retention: Retention<String> = Retention::new(MergeOptions::default());
        retention.subscribed(STANDBY);
        deliver(&mut merge, OWN, 101, 100..103, 40);
        cut(&mut merge, 50);
        merge.committed();
        deliver(&mut merge, STANDBY, 101, 100..100 + delivered_too, 60);
        merge.idle_flush(70);
        for message in merge.take_messages() {
            retention.receive(message).expect("an ack cannot fail to decode");
        }
        assert!(retention.is_redundant());
        assert_eq!(surplus(retention), left);
    }
}

#[test]
fn frames_before_and_beyond_the_next_index_are_ignored() {
    let mut merge = redundant_merge();
    assert_eq!(merge.next_index(STANDBY), Some(101));
    assert_eq!(merge.frame(frame(STANDBY, 100, "m99"), 40), Observed::Ignored(Ignored::AlreadyReceived));
    assert_eq!(merge.frame(frame(STANDBY, 102, "m101"), 40), Observed::Ignored(Ignored::Hole));
    assert_eq!(merge.frame(frame(LATER, 1, "m101"), 40), Observed::Ignored(Ignored::UnknownSubscription));
    merge.standby_subscription(Some(LATER), 50);
    assert_eq!(merge.frame(frame(STANDBY, 101, "m100"), 60), Observed::Ignored(Ignored::Superseded));
    assert_eq!((merge.next_index(STANDBY), merge.next_index(LATER)), (Some(101), Some(1)));
    assert_eq!(merge.standby_next_indices().collect::<Vec<_>>(), [(STANDBY, 101), (LATER, 1)]);
}

#[test]
fn a_lone_subscription_that_reconnects_is_accepted_without_alignment() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..100, 1_000);
    merge.own_subscription(None, 1_100);
    merge.own_subscription(Some(LATER), 1_200);
    deliver(&mut merge, LATER, 1, 150..160, 1_300);
    assert_eq!(cut(&mut merge, 1_400).len(), 100, "it waits for a match");
    merge.committed();
    assert_eq!(cut(&mut merge, 1_600).len(), 10, "and is written in the end");
    let fiat = Notice::AlignedByFiat { subscription: LATER, last_before_ms: Some(1_000), first_after_ms: 1_300 };
    assert_eq!(merge.take_notices(), [fiat]);
}

#[test]
fn a_gap_keeps_its_start_time_however_long_it_lasts() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..5, 1_000);
    cut(&mut merge, 1_010);
    merge.committed();
    merge.own_subscription(None, 1_100);
    merge.own_subscription(Some(LATER), 3_600_000);
    deliver(&mut merge, LATER, 1, 5..9, 3_600_500);
    let fiat = Notice::AlignedByFiat { subscription: LATER, last_before_ms: Some(1_000), first_after_ms: 3_600_500 };
    merge.idle_flush(3_601_000);
    assert_eq!(merge.take_notices(), [fiat]);
    assert_eq!(cut(&mut merge, 3_601_000).len(), 4);
}

#[test]
fn a_lone_subscription_that_reconnects_with_a_backlog_is_matched() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..100, 1_000);
    merge.own_subscription(None, 1_100);
    merge.own_subscription(Some(LATER), 1_200);
    deliver(&mut merge, LATER, 1, 95..110, 1_300);
    assert_eq!(cut(&mut merge, 1_700).len(), 110);
    assert_eq!(merge.take_notices(), [Notice::Aligned { subscription: LATER, after_frames: 5 }]);
}

#[test]
fn a_standby_that_replaces_the_only_subscription_does_not_repeat_its_last_message() {
    let mut merge = redundant_merge();
    merge.own_subscription(None, 100);
    merge.standby_subscription(None, 100);
    merge.expect_marks(Side::Standby, true);
    merge.standby_subscription(Some(LATER), 6_000);
    deliver(&mut merge, LATER, 1, 200..201, 6_010);

    // The next standby has been connected since 5,940.
    let next = SubscriptionId(5);
    merge.standby_joined();
    merge.standby_subscription(Some(next), 6_050);
    deliver(&mut merge, next, 1, 197..203, 6_050);
    merge.mark(next, Mark::Subscribed { at_ms: 5_940, confirmation: Confirmation::SingleRequest }, 6_050);
    merge.idle_flush(6_100);
    let written: Vec<String> = cut(&mut merge, 11_000).into_iter().map(|record| record.payload).collect();
    merge.committed();
    let later = cut(&mut merge, 12_000).into_iter().map(|record| record.payload);
    assert_eq!(written.into_iter().chain(later).collect::<Vec<_>>(), ["m200", "m201", "m202"]);
}

/// No fingerprint can vote for an offset, so the standby never aligns. The owner's messages are still written.
#[test]
fn a_feed_without_unique_payloads_flows_and_stays_at_risk() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    let mut written = 0;
    for index in 1..=20_000 {
        merge.frame(frame(OWN, index, "heartbeat"), index);
        merge.frame(frame(STANDBY, index, "heartbeat"), index);
        if index % 100 == 0 {
            written += cut(&mut merge, index).len();
            merge.committed();
        }
    }
    let status = merge.status();
    assert_eq!(written, 20_000);
    assert!(status.at_risk && !status.standby_aligned, "{status:?}");
    assert_eq!(status.joining_frames, MergeOptions::default().joining_frames_max, "the buffer is bounded");
    let resolved: usize = acks(&mut merge).iter().map(|ack| ack.resolved.len()).sum();
    assert_eq!(resolved, 20_000 - status.joining_frames, "frames that left the buffer need not be retained");
}

/// The owner reconnects and is not aligned when the standby's connection ends. The stream continues with the owner's.
#[test]
fn an_unaligned_own_subscription_takes_over_when_the_reference_ends() {
    let mut merge = redundant_merge();
    merge.own_subscription(None, 50);
    merge.own_subscription(Some(LATER), 60);
    deliver(&mut merge, LATER, 1, 100..110, 100);
    assert_eq!(cut(&mut merge, 150).len(), 0);
    merge.standby_subscription(None, 200);
    assert_eq!(cut(&mut merge, 600).len(), 10);
    assert!(merge.status().own_aligned);
}

#[test]
fn a_silent_reference_does_not_hold_a_delivering_subscription_for_ever() {
    let mut merge = redundant_merge();
    merge.own_subscription(None, 50);
    merge.own_subscription(Some(LATER), 60);
    for index in 1..=60 {
        merge.frame(frame(LATER, index, &format!("m{}", index + 99)), 100 + index * 50);
    }
    assert!(merge.status().own_aligned);
    assert_eq!(cut(&mut merge, 4_000).len(), 60);
}

/// The backlog of a stalled relay arrives in one burst. That does not prove that a quiet owner is silent.
#[test]
fn a_backlog_does_not_make_the_reference_silent() {
    let mut merge = redundant_merge();
    merge.standby_subscription(Some(LATER), 50);
    deliver(&mut merge, OWN, 101, 100..110, 1_000);
    deliver(&mut merge, LATER, 1, 100..110, 60_000);
    merge.idle_flush(61_000);
    assert!(!merge.status().standby_aligned);
    assert_eq!(merge.take_notices(), []);
}

#[test]
fn a_standby_that_lags_beyond_the_window_realigns() {
    let options = MergeOptions { entries_max: 1_024, ring_frames_max: 512, ..MergeOptions::default() };
    let mut merge = Merge::new(options, 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, OWN, 1, 0..100, 0);
    deliver(&mut merge, STANDBY, 1, 0..100, 0);
    assert!(merge.status().standby_aligned);
    deliver(&mut merge, OWN, 101, 100..3_000, 10);
    assert!(merge.take_notices().contains(&Notice::AlignmentLost { subscription: STANDBY }));
    deliver(&mut merge, STANDBY, 101, 100..3_000, 20);
    assert!(merge.status().standby_aligned, "the backlog has aligned it again");
    assert_eq!(cut(&mut merge, 30).len(), 3_000, "and duplicated nothing");
}

#[test]
fn a_subscription_that_ended_does_not_hold_the_window() {
    let mut merge = redundant_merge();
    merge.standby_subscription(None, 50);
    for number in 100..40_000 {
        merge.frame(frame(OWN, number + 1, &format!("m{number}")), number * 10);
        if number % 100 == 0 {
            cut(&mut merge, number * 10);
            merge.committed();
        }
    }
    assert!(merge.status().entries < 2_000, "{:?}", merge.status());
    merge.own_subscription(None, 400_000);
    merge.own_subscription(Some(LATER), 400_010);
    for number in 39_990..80_000 {
        merge.frame(frame(LATER, number - 39_989, &format!("m{number}")), number * 10 + 1_000);
        if number % 100 == 0 {
            cut(&mut merge, number * 10 + 1_000);
            merge.committed();
        }
    }
    assert!(merge.status().entries < 2_000, "{:?}", merge.status());
}

#[test]
fn feeds_that_differ_are_reported_and_their_union_is_written() {
    let mut merge = redundant_merge();
    for number in 0..5_000_u64 {
        let now_ms = 100 + number * 10;
        merge.frame(frame(OWN, number + 101, &format!("n{number}")), now_ms);
        let theirs = if number % 10 == 0 { format!("conflated {number}") } else { format!("n{number}") };
        merge.frame(frame(STANDBY, number + 101, &theirs), now_ms);
        if number % 50 == 0 {
            cut(&mut merge, now_ms);
            merge.committed();
        }
    }
    let reports: Vec<SubscriptionId> = merge
        .take_notices()
        .into_iter()
        .filter_map(|notice| match notice {
            Notice::FeedsDiffer { subscription, .. } => Some(subscription),
            _ => None,
        })
        .collect();
    assert_eq!(reports, [OWN, STANDBY]);
    assert!(merge.status().entries < 4_000, "unmatched entries leave: {:?}", merge.status());
}

#[test]
fn takeover_writes_what_the_topic_lacks_and_nothing_else() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    let ack = Ack {
        subscription: STANDBY,
        unseen: Vec::new(),
        resolved: Vec::new(),
        aligned: true,
        whole: true,
        redundant: true,
    };
    retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
    for (index, payload) in (1..).zip(["a", "b", "a", "c", "d"]) {
        retention.frame(frame(STANDBY, index, payload));
    }
    let record = |sequence| RecordId { epoch: 3, sequence };
    let tail = [
        tail_record(record(1), "a", OWN, 9),
        tail_record(record(2), "c", STANDBY, 4),
        tail_record(record(3), "d", OWN, 10),
        tail_record(record(4), "e", OWN, 11),
    ];
    let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
    let written: Vec<String> = cut(&mut merge, 0).into_iter().map(|record| record.payload).collect();
    assert_eq!(written, ["b", "a"]);
    assert_eq!(merge.frame(frame(STANDBY, 6, "e"), 10), Observed::Duplicate, "live: the surplus is waiting for it");
    assert_eq!(merge.frame(frame(STANDBY, 7, "e"), 10), Observed::Fresh);
}

/// A partitioned owner keeps writing until it is fenced, so its last ack is far out of date. The new standby has
/// connected in the meantime.
#[test]
fn a_joining_subscription_matches_what_a_partitioned_owner_wrote_after_its_last_ack() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    (1..=2_000).for_each(|index| retention.frame(frame(STANDBY, index, &format!("m{index}"))));
    let resolved = (1..=50).map(|index| Resolved { subscription: STANDBY, index, record: RecordId::UNKNOWN }).collect();
    let ack = Ack { subscription: STANDBY, unseen: Vec::new(), resolved, aligned: true, whole: true, redundant: true };
    retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
    let tail = (51..=2_000).map(|n| tail_record(RecordId { epoch: 3, sequence: n }, &format!("m{n}"), OWN, n));
    let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
    assert_eq!(cut(&mut merge, 0).len(), 0, "the topic has everything");
    merge.standby_joined();
    merge.standby_subscription(Some(LATER), 10);
    let mut written = Vec::new();
    // The frames received during the takeover arrive in one burst; later ones arrive on both subscriptions.
    for n in 501..=2_100 {
        merge.frame(frame(LATER, n - 500, &format!("m{n}")), 20);
        if n > 2_000 {
            merge.frame(frame(STANDBY, n, &format!("m{n}")), 20);
        }
        written.extend(cut(&mut merge, 20).into_iter().map(|record| record.payload));
        merge.committed();
    }
    assert!(merge.status().standby_aligned, "{:?}", merge.status());
    let expected: Vec<String> = (2_001..=2_100).map(|n| format!("m{n}")).collect();
    assert_eq!(written, expected);
}

/// A standby whose owner died before aligning it does not know its position in the feed. Its repeats must not be matched
/// with much older records of the topic.
#[test]
fn a_standby_that_was_never_aligned_finds_its_position_in_the_tail() {
    // Every third message is a repeat.
    let payload = |n: u64| if n.is_multiple_of(3) { format!("r{}", n % 4) } else { format!("m{n}") };
    for (first, expected_from) in [(901, 1_001), (1_001, 1_001), (1_011, 1_011)] {
        let mut retention = Retention::new(MergeOptions::default());
        // The surplus of an earlier subscription does not apply to this one.
        retention.subscribed(LATER);
        let unseen = vec![(RecordId { epoch: 2, sequence: 9 }, fingerprint("r1"))];
        let ack =
            Ack { subscription: LATER, unseen, resolved: Vec::new(), aligned: true, whole: true, redundant: true };
        retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
        retention.subscribed(STANDBY);
        for n in first..=1_100 {
            retention.frame(frame(STANDBY, n + 1 - first, &payload(n)));
        }
        assert!(retention.has_unaligned());
        let tail = (1..=1_000).map(|n| tail_record(RecordId { epoch: 3, sequence: n }, &payload(n), OWN, n));
        let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
        let written: Vec<String> = cut(&mut merge, 0).into_iter().map(|record| record.payload).collect();
        let expected: Vec<String> = (expected_from..=1_100).map(payload).collect();
        assert_eq!(written, expected, "frames from {first} on");
    }
}

/// The frames start after the tail, and some repeat its payloads. All of them are new messages.
#[test]
fn a_standby_without_an_overlap_loses_no_repeat() {
    for lacks in [0, 1] {
        let mut retention = Retention::new(MergeOptions::default());
        retention.subscribed(STANDBY);
        let text_of = |n: u64| if n.is_multiple_of(3) { format!("m{}", n - 900 - lacks) } else { format!("m{n}") };
        for n in 1_101..=1_400 {
            retention.frame(frame(STANDBY, n - 1_100, &text_of(n)));
        }
        let tail = (1..=1_000).map(|n| tail_record(RecordId { epoch: 3, sequence: n }, &format!("m{n}"), OWN, n));
        let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
        let written: Vec<String> = cut(&mut merge, 0).into_iter().map(|record| record.payload).collect();
        let expected: Vec<String> = (1_101..=1_400).map(text_of).collect();
        assert_eq!(written, expected);
        assert_eq!(merge.frame(frame(STANDBY, 301, "m999"), 10), Observed::Fresh);
    }
}

/// The unaligned subscription omits a channel, and many payloads occur twice.
#[test]
fn a_standby_that_lacks_a_channel_finds_its_position_in_the_tail() {
    let payload = |n: u64| if n.is_multiple_of(4) { format!("m{}", n / 2) } else { format!("m{n}") };
    let is_lacked = |n: u64| n.is_multiple_of(3);
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    for (index, n) in (1..).zip((701..=1_100).filter(|n| !is_lacked(*n))) {
        retention.frame(frame(STANDBY, index, &payload(n)));
    }
    let tail = (1..=1_000).map(|n| tail_record(RecordId { epoch: 3, sequence: n }, &payload(n), OWN, n));
    let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
    let written: Vec<String> = cut(&mut merge, 0).into_iter().map(|record| record.payload).collect();
    let expected: Vec<String> = (1_001..=1_100).filter(|n| !is_lacked(*n)).map(payload).collect();
    assert_eq!(written, expected);
}

/// The standby's connection ends while a batch is in flight. The ack must not wait for the commit.
#[test]
fn a_standby_is_notified_at_once_when_it_is_no_longer_redundant() {
    let mut merge = redundant_merge();
    deliver(&mut merge, OWN, 101, 100..110, 30);
    assert_eq!(cut(&mut merge, 40).len(), 10);
    merge.standby_subscription(None, 50);
    merge.caught_up(Side::Own, 200);
    assert_eq!(acks(&mut merge).last().map(|ack| ack.redundant), Some(false));
    merge.caught_up(Side::Own, 400);
    assert!(acks(&mut merge).is_empty(), "the change is sent only once");
}

/// Once the owner has forgotten a standby's subscriptions, its acks do not cover their remaining frames.
#[test]
fn the_frames_of_a_forgotten_standby_are_unaligned() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    let ack = Ack {
        subscription: STANDBY,
        unseen: Vec::new(),
        resolved: Vec::new(),
        aligned: true,
        whole: true,
        redundant: true,
    };
    retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
    retention.frame(frame(STANDBY, 1, "x"));
    assert!(!retention.has_unaligned());
    retention.forgotten();
    assert!(retention.has_unaligned());
}

/// The previous subscription was aligned and the current one is not yet. Acknowledged records cannot match the former's
/// frames, but may match the latter's.
#[test]
fn an_aligned_and_an_unaligned_subscription_each_match_their_own_part_of_the_tail() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(LATER);
    let ack = |resolved| Ack {
        subscription: LATER,
        unseen: Vec::new(),
        resolved,
        aligned: true,
        whole: true,
        redundant: true,
    };
    retention.receive(ToStandby::Ack(ack(Vec::new()))).expect("an ack cannot fail to decode");
    // A heartbeat that equals an earlier record, and a message that only this subscription delivered.
    retention.frame(frame(LATER, 1, "heartbeat"));
    retention.frame(frame(LATER, 2, "alone"));
    retention.subscribed(STANDBY);
    for n in 1..=200 {
        retention.frame(frame(STANDBY, n, &format!("m{n}")));
    }
    retention.frame(frame(STANDBY, 201, "heartbeat"));
    let first = ["heartbeat".to_owned()].into_iter().chain((1..=150).map(|n| format!("m{n}")));
    let tail = (1..).zip(first).map(|(n, payload)| TailRecord {
        acknowledged: n <= 140,
        ..tail_record(RecordId { epoch: 3, sequence: n }, &payload, OWN, n)
    });
    let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
    let written: Vec<String> = cut(&mut merge, 0).into_iter().map(|record| record.payload).collect();
    let expected: Vec<String> = ["heartbeat".to_owned(), "alone".to_owned()]
        .into_iter()
        .chain((151..=200).map(|n| format!("m{n}")))
        .chain(["heartbeat".to_owned()])
        .collect();
    assert_eq!(written, expected);
}

#[test]
fn a_retention_drops_the_oldest_frame_and_resumes_a_relay_at_any_index() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    (1..=5).for_each(|index| retention.frame(frame(STANDBY, index, "x")));
    let from: Vec<u64> = retention.retained_from(STANDBY, 4).map(|frame| frame.index).collect();
    assert_eq!(from, [4, 5]);
    assert_eq!(retention.drop_oldest().map(|dropped| (dropped.frame.index, dropped.is_gap)), Some((1, false)));
    let resolved = vec![Resolved { subscription: STANDBY, index: 3, record: RecordId::UNKNOWN }];
    let ack = Ack { subscription: LATER, unseen: Vec::new(), resolved, aligned: true, whole: true, redundant: true };
    retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
    let left: Vec<u64> = retention.retained().map(|frame| frame.index).collect();
    assert_eq!(left, [2, 4, 5]);
    assert!(!retention.is_redundant(), "the ack is for another subscription");
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let mut retention: Retention<String> = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    let message = ToStandby::Surplus { subscription: STANDBY, snapshot: b"TFSP but not really a snapshot".to_vec() };
    assert!(matches!(retention.receive(message), Err(SnapshotError::Version { .. })));
    assert_eq!(surplus(retention), 0);
}

/// Reference model of the window: the count of a payload in the topic is its largest count on any subscription.
fn naive(frames: &[(bool, u8)]) -> Vec<u8> {
    let mut written = Vec::new();
    let mut seen = [[0; 256]; 2];
    for (is_standby, payload) in frames {
        let count = &mut seen[usize::from(*is_standby)][usize::from(*payload)];
        *count += 1;
        if *count > written.iter().filter(|written| *written == payload).count() {
            written.push(*payload);
        }
    }
    written
}

proptest! {
    /// For aligned subscriptions in any order and with any repeats, the output equals that of the reference model.
    #[test]
    fn the_window_agrees_with_the_naive_model(frames in prop::collection::vec((any::<bool>(), 0_u8..6), 0..400), commits in 1_usize..40) {
        let mut merge = redundant_merge();
        let (mut indices, mut written) = ([100_u64; 2], Vec::new());
        for (number, (is_standby, payload)) in frames.iter().enumerate() {
            indices[usize::from(*is_standby)] += 1;
            let subscription = if *is_standby { STANDBY } else { OWN };
            merge.frame(frame(subscription, indices[usize::from(*is_standby)], &format!("hot{payload}")), 20_000);
            if number % commits == 0 {
                written.extend(cut(&mut merge, 100));
                merge.committed();
            }
        }
        // A repeat that the other subscription has not delivered is held back for a while, so only the counts are those of the model.
        written.extend(cut(&mut merge, 60_000));
        merge.committed();
        merge.idle_flush(60_000);
        let mut payloads: Vec<u8> = written.iter().map(|record| record.payload.as_bytes()[3] - b'0').collect();
        let mut expected = naive(&frames);
        payloads.sort_unstable();
        expected.sort_unstable();
        prop_assert_eq!(payloads, expected);
        // Every frame of the standby is resolved exactly once. Index 0 is not a frame: it removes a record from the surplus.
        let mut resolved: Vec<u64> = acks(&mut merge).iter().flat_map(|ack| &ack.resolved).map(|frame| frame.index).collect();
        resolved.retain(|index| *index > 0);
        resolved.sort_unstable();
        prop_assert_eq!(resolved, (101..=indices[1]).collect::<Vec<u64>>());
    }
}

// --- bytes -----------------------------------------------------------------------------------------------------------------------

fn heavy(subscription: SubscriptionId, index: u64, payload: &str, bytes: usize) -> Frame<String> {
    Frame { bytes, ..frame(subscription, index, payload) }
}

/// A standby whose copies differ never aligns. Its buffer has a separate limit, so no record is dropped because of it.
#[test]
fn a_joining_subscription_that_never_aligns_costs_no_record() {
    const FRAME_BYTES: usize = 40_000;
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    let mut written = 0;
    let mut resolved = 0;
    for index in 1..=10_000 {
        merge.frame(heavy(OWN, index, &format!("own {index}"), FRAME_BYTES), index);
        merge.frame(heavy(STANDBY, index, &format!("standby {index}"), FRAME_BYTES), index);
        let held = merge.bytes();
        assert!(held.joining <= MergeOptions::default().joining_bytes_max, "{held:?}");
        assert_eq!(held.ready, merge.status().ready_records * FRAME_BYTES);
        if index % 50 == 0 {
            written += cut(&mut merge, index).len();
            assert_eq!(merge.bytes().in_flight, 50 * FRAME_BYTES);
            assert_eq!(merge.bytes().ready, 0);
            merge.committed();
            resolved += acks(&mut merge).iter().map(|ack| ack.resolved.len()).sum::<usize>();
        }
    }
    assert_eq!(written, 10_000);
    let joining = merge.status().joining_frames;
    assert_eq!(joining * FRAME_BYTES, merge.bytes().joining);
    assert_eq!(
        resolved,
        10_000 - joining,
        "frames that left the buffer are resolved, so the standby need not keep them"
    );
}

#[test]
fn one_frame_is_always_allowed() {
    let options = MergeOptions { joining_bytes_max: 65_536, ..MergeOptions::default() };
    let mut merge = Merge::new(options, 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, OWN, 1, 0..5, 0);
    for index in 1..=3 {
        merge.frame(heavy(STANDBY, index, "large", 1_000_000), 0);
        assert_eq!((merge.status().joining_frames, merge.bytes().joining), (1, 1_000_000));
    }
    merge.frame(heavy(STANDBY, 4, "small", 10), 0);
    assert_eq!((merge.status().joining_frames, merge.bytes().joining), (1, 10));
}

/// No other subscription delivers these frames, so none may be dropped.
#[test]
fn a_full_buffer_without_a_reference_is_accepted_and_not_evicted() {
    let options = MergeOptions { joining_bytes_max: 65_536, ..MergeOptions::default() };
    let mut merge = Merge::new(options, 1);
    merge.own_subscription(Some(OWN), 0);
    deliver(&mut merge, OWN, 1, 0..10, 0);
    merge.own_subscription(None, 10);
    merge.own_subscription(Some(LATER), 20);
    for index in 1..=100 {
        merge.frame(heavy(LATER, index, &format!("after {index}"), 10_000), 30);
    }
    assert_eq!(cut(&mut merge, 40).len(), 110);
    assert!(matches!(merge.take_notices()[..], [Notice::AlignedByFiat { .. }]));
}

#[test]
fn sums_of_bytes_are_exact() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.own_subscription(Some(OWN), 0);
    for index in 1..=10 {
        merge.frame(heavy(OWN, index, &format!("m{index}"), index as usize), 0);
    }
    assert_eq!(merge.bytes().ready, 55);
    assert_eq!(merge.drop_oldest().map(|record| record.bytes), Some(1));
    assert_eq!(merge.drop_oldest().map(|record| record.bytes), Some(2));
    assert_eq!(merge.next_batch(0, 2, usize::MAX).map(|batch| batch.len()), Some(2));
    let held = merge.bytes();
    assert_eq!((held.ready, held.in_flight, held.joining, held.total()), (45, 7, 0, 52));
    merge.committed();
    assert_eq!(merge.bytes().total(), 45);

    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    (1..=5).for_each(|index| retention.frame(heavy(STANDBY, index, "x", 100)));
    assert_eq!(retention.bytes(), 500);
    let resolved = vec![Resolved { subscription: STANDBY, index: 3, record: RecordId::UNKNOWN }];
    let ack =
        Ack { subscription: STANDBY, unseen: Vec::new(), resolved, aligned: false, whole: true, redundant: false };
    retention.receive(ToStandby::Ack(ack.clone())).expect("an ack cannot fail to decode");
    retention.receive(ToStandby::Ack(ack)).expect("an ack cannot fail to decode");
    assert_eq!(retention.bytes(), 400);
    retention.drop_oldest();
    retention.subscribed(LATER);
    retention.forget_except(|_| false);
    assert_eq!((retention.bytes(), retention.retained_frames()), (0, 0));
}

/// Dropping a frame is a gap only if the owner relies on it. The standby is then not redundant until the frame is resolved.
#[test]
fn a_full_retention_reports_which_drop_is_a_gap() {
    let ack = |resolved: &[u64], redundant| {
        let resolved =
            resolved.iter().map(|&index| Resolved { subscription: STANDBY, index, record: RecordId::UNKNOWN });
        let unseen = Vec::new();
        let resolved = resolved.collect();
        ToStandby::Ack(Ack { subscription: STANDBY, unseen, resolved, aligned: redundant, whole: true, redundant })
    };
    let is_gap = |retention: &mut Retention<String>| retention.drop_oldest().map(|dropped| dropped.is_gap);
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    (1..=9).for_each(|index| retention.frame(frame(STANDBY, index, "x")));
    assert_eq!(is_gap(&mut retention), Some(false), "the owner's own subscription has it");
    retention.receive(ack(&[2], true)).expect("an ack cannot fail to decode");
    assert!(retention.is_redundant());
    assert_eq!(is_gap(&mut retention), Some(true), "the owner relies on frame 3");
    assert!(!retention.is_redundant(), "despite the owner's ack");
    retention.receive(ack(&[4], true)).expect("an ack cannot fail to decode");
    assert!(!retention.is_redundant());
    retention.receive(ack(&[3], true)).expect("an ack cannot fail to decode");
    assert!(retention.is_redundant(), "its content is in the topic after all");
    // After a reconnect, the owner relies on the earlier subscription's frames, but not yet on the new one's.
    retention.subscribed(LATER);
    retention.frame(frame(LATER, 1, "x"));
    assert_eq!(
        (0..6).map(|_| is_gap(&mut retention)).collect::<Vec<_>>(),
        [true, true, true, true, true, false].map(Some)
    );
    retention.frame(frame(LATER, 2, "x"));
    retention.owner_gone();
    assert_eq!(is_gap(&mut retention), Some(true), "no other node has it now");
}

// --- windows that are too small -----------------------------------------------------------------------------------------------------

/// The standby lags beyond the window, and then the owner's connection ends. However slowly the backlog arrives, it causes
/// no duplicates.
#[test]
fn a_lone_subscription_that_lags_beyond_the_window_duplicates_nothing() {
    let options = MergeOptions { entries_max: 1_024, ring_frames_max: 512, ..MergeOptions::default() };
    let mut merge = Merge::new(options, 1);
    merge.own_subscription(Some(OWN), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    deliver(&mut merge, OWN, 1, 0..100, 0);
    deliver(&mut merge, STANDBY, 1, 0..100, 0);
    assert!(merge.status().standby_aligned);
    deliver(&mut merge, OWN, 101, 100..1_100, 10);
    merge.own_subscription(None, 20);
    // The relay was slow, and its backlog arrives gradually over more than a second.
    let mut written = cut(&mut merge, 30).len();
    merge.committed();
    for (index, number) in (101..).zip(100..2_000) {
        let now_ms = 40 + number;
        merge.frame(frame(STANDBY, index, &format!("m{number}")), now_ms);
    }
    merge.caught_up(Side::Standby, 3_000);
    written += cut(&mut merge, 15_000).len();
    assert_eq!(written, 2_000, "{:?}", merge.take_notices());
}

#[test]
fn a_window_that_is_full_before_its_span_reports_the_shorter_span() {
    let options = MergeOptions { entries_max: 1_024, ..MergeOptions::default() };
    let mut merge = Merge::new(options, 1);
    merge.own_subscription(Some(OWN), 0);
    for number in 0..3_000 {
        merge.frame(frame(OWN, number + 1, &format!("m{number}")), number);
    }
    let held_ms = merge.status().span_cut_to_ms.expect("1,024 entries cover one second of the ten-second span");
    assert!((1_000..1_100).contains(&held_ms), "{held_ms}");
    merge.idle_flush(70_000);
    assert_eq!(merge.status().span_cut_to_ms, None);
}

/// The joining subscription's first frames are older than the reference's last frame. The gap's bounds include both.
#[test]
fn a_gap_never_ends_before_it_begins() {
    let mut merge = redundant_merge();
    merge.own_subscription(None, 50);
    merge.own_subscription(Some(LATER), 60);
    deliver(&mut merge, LATER, 1, 500..510, 428);
    deliver(&mut merge, STANDBY, 101, 100..110, 482);
    merge.standby_subscription(None, 490);
    merge.idle_flush(2_000);
    let fiat = Notice::AlignedByFiat { subscription: LATER, last_before_ms: Some(428), first_after_ms: 482 };
    assert_eq!(merge.take_notices(), [Notice::MayDuplicate { subscription: LATER, frames: 20 }, fiat]);
}

/// The new owner's subscription has been silent since before the takeover, undetected. The gap begins with the last
/// message that either node received.
#[test]
fn a_gap_after_a_takeover_begins_with_what_was_delivered_last() {
    let mut retention = Retention::new(MergeOptions::default());
    retention.subscribed(STANDBY);
    let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, [], 10_000);
    merge.delivered_until(Some(9_400), Some(9_000));
    merge.standby_joined();
    merge.standby_subscription(Some(LATER), 10_500);
    deliver(&mut merge, LATER, 1, 1..100, 10_600);
    for at_ms in (10_700..14_000).step_by(100) {
        Side::BOTH.into_iter().for_each(|side| merge.caught_up(side, at_ms));
    }
    deliver(&mut merge, LATER, 100, 100..200, 14_000);
    merge.idle_flush(14_500);
    let fiat = Notice::AlignedByFiat { subscription: LATER, last_before_ms: Some(9_400), first_after_ms: 10_600 };
    assert_eq!(merge.take_notices(), [fiat]);
    while let Some(_batch) = merge.next_batch(14_500, 1_000, usize::MAX) {
        merge.committed();
    }
    let status = merge.status();
    assert!(!status.own_aligned && status.redundant && status.at_risk, "{status:?}");
    merge.frame(frame(STANDBY, 1, "m150"), 14_600);
    assert!(merge.status().at_risk, "one copy does not prove a position");
    deliver(&mut merge, STANDBY, 2, 151..180, 14_700);
    assert!(merge.status().at_risk, "these may be repeats of what it lacked");
    deliver(&mut merge, STANDBY, 31, 180..200, 15_800);
    for (index, at_ms) in [(200, 15_800), (230, 16_900)] {
        deliver(&mut merge, LATER, index, index..index + 30, at_ms);
        deliver(&mut merge, STANDBY, index - 149, index..index + 30, at_ms + 50);
    }
    assert!(!merge.status().at_risk, "the skew is measured by now, so silence would be detected");
}

/// Both sides are connected and idle. The first message arrives and the owner dies, with or without having written it.
#[test]
fn the_first_message_after_an_idle_time_is_safe() {
    for written in [false, true] {
        let mut retention = Retention::new(MergeOptions::default());
        retention.subscribed(STANDBY);
        retention.frame(frame(STANDBY, 1, "first"));
        let id = RecordId { epoch: 3, sequence: 1 };
        let tail = written.then_some(tail_record(id, "first", OWN, 1));
        let mut merge = Merge::take_over(MergeOptions::default(), 4, retention, tail, 0);
        assert_eq!(cut(&mut merge, 0).len(), usize::from(!written));
    }
}

/// The new owner has no subscription, and its standby delivers messages that the former owner wrote while this node was frozen.
#[test]
fn an_owner_without_a_subscription_aligns_its_standby_with_the_topic() {
    let written = |n: u64| tail_record(RecordId { epoch: 3, sequence: n + 1 }, &format!("m{n}"), OWN, n + 1);
    let mut merge =
        Merge::take_over(MergeOptions::default(), 4, Retention::new(MergeOptions::default()), (0..200).map(written), 0);
    merge.standby_joined();
    merge.standby_subscription(Some(LATER), 10);
    deliver(&mut merge, LATER, 1, 100..210, 20);
    let payloads: Vec<String> = cut(&mut merge, 1_000).into_iter().map(|record| record.payload).collect();
    assert_eq!(payloads, (200..210).map(|n| format!("m{n}")).collect::<Vec<_>>());
}

/// The only remaining subscription ends just after it was aligned. A restarted standby delivers frames from before that cut.
#[test]
fn frames_from_before_an_alignment_serve_as_a_reference_too() {
    let mut merge = redundant_merge();
    merge.own_subscription(Some(LATER), 40);
    deliver(&mut merge, STANDBY, 101, 100..200, 50);
    deliver(&mut merge, LATER, 1, 110..200, 60);
    assert!(merge.status().own_aligned);
    merge.standby_joined();
    merge.own_subscription(None, 70);
    merge.own_subscription(Some(SubscriptionId(43)), 75);
    merge.standby_subscription(Some(SubscriptionId(14)), 80);
    deliver(&mut merge, SubscriptionId(14), 1, 100..210, 90);
    assert_eq!(cut(&mut merge, 1_000).len(), 110, "m100 to m209, each once");
}

/// The owner's subscription starts before its reference, with a payload that recurs later. A reconnected standby's cut falls
/// between the two occurrences.
#[test]
fn a_repeat_from_before_the_reference_does_not_replace_a_later_message() {
    let payload = |n: u64| if [5, 85].contains(&n) { "again".to_owned() } else { format!("m{n}") };
    let bring = |merge: &mut Merge<String>, subscription, numbers: std::ops::Range<u64>| {
        (1..).zip(numbers).for_each(|(index, n)| _ = merge.frame(frame(subscription, index, &payload(n)), 10));
    };
    let mut merge = Merge::take_over(MergeOptions::default(), 4, Retention::new(MergeOptions::default()), [], 0);
    merge.standby_joined();
    merge.standby_subscription(Some(STANDBY), 0);
    bring(&mut merge, STANDBY, 10..200);
    merge.own_subscription(Some(OWN), 10);
    bring(&mut merge, OWN, 0..200);
    merge.standby_subscription(Some(LATER), 10);
    bring(&mut merge, LATER, 10..200);
    assert_eq!(cut(&mut merge, 20).len(), 190);
}
