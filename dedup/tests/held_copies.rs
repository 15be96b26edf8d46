//! Frames that wait on both sides are still copies of each other when they are released, however late that is.

use std::collections::BTreeMap;

use twinfeed_dedup::{
    Confirmation, Fingerprint, Frame, FrameKind, Mark, Merge, MergeOptions, Shape, Side, SubscriptionId,
};

const IDS: [SubscriptionId; 2] = [SubscriptionId(1), SubscriptionId(2)];

#[test]
fn messages_behind_a_suspect_repeat_on_each_side_are_written_once() {
    let mut merge = Merge::new(MergeOptions::default(), 1);
    merge.set_shape_fn(|payload: &String| Shape::of(payload.as_bytes()));
    merge.standby_joined();
    merge.expect_marks(Side::Own, true);
    merge.expect_marks(Side::Standby, true);
    merge.own_subscription(Some(IDS[0]), 0);
    merge.standby_subscription(Some(IDS[1]), 0);
    for id in IDS {
        merge.mark(id, Mark::Subscribed { at_ms: 0, confirmation: Confirmation::Acknowledged }, 0);
    }

    let mut indices = [0; 2];
    let mut written: BTreeMap<String, u32> = BTreeMap::new();
    for now_ms in (20..=80_000).step_by(20) {
        for (side, id) in IDS.into_iter().enumerate() {
            let mut messages = vec![format!(r#"{{"trade":{now_ms}}}"#)];
            // Each connection gets an answer of its own, and the same one again within the span.
            if [20_000, 24_000].contains(&now_ms) {
                messages.push(format!(r#"{{"book":[],"connection":{side}}}"#));
            }
            for payload in messages {
                indices[side] += 1;
                let fingerprint = Fingerprint::of(FrameKind::Text, payload.as_bytes());
                merge.frame(Frame { subscription: id, index: indices[side], fingerprint, bytes: 100, payload }, now_ms);
            }
            if now_ms % 1_000 == 0 {
                merge.mark(id, Mark::Alive { at_ms: now_ms }, now_ms);
                merge.caught_up([Side::Own, Side::Standby][side], now_ms);
            }
        }
        for record in merge.next_batch(now_ms, usize::MAX, usize::MAX).unwrap_or_default() {
            *written.entry(record.payload).or_default() += 1;
        }
        merge.committed();
    }
    written.retain(|payload, _| payload.contains("trade"));
    assert_eq!((written.len(), written.values().filter(|count| **count > 1).count()), (4_000, 0));
}
