//! A stream that exceeds its buffer limit either drops messages and reports which, or stops reading.

use twinfeed_dedup::Fingerprint;
use twinfeed_writer::{
    Assigned, Epoch, Input, Message, Output, Settings, WhenFull,
    frame::{Frame, FrameKind},
    relay::{OwnerMessage, StandbyMessage},
};

use crate::{
    house::House,
    usual::{self, STREAM},
};

/// Buffer size for five messages of at most 275 bytes each.
const FIVE: usize = 1_440;

/// Returns an owner that has read twenty messages at once and then ticked.
fn full(when_full: WhenFull) -> House {
    let mut house = House::new();
    house.give(Input::Configure(Box::new(Settings { buffer_bytes_max: FIVE, when_full, ..usual::settings() })));
    house.frames(STREAM, 20);
    house.look();
    house
}

fn blocks(house: &House) -> Vec<bool> {
    let told = |output: &Output| match output {
        Output::Block { is_blocked, .. } => Some(*is_blocked),
        _ => None,
    };
    house.outputs.iter().filter_map(told).collect()
}

#[test]
fn the_oldest_or_newest_messages_are_dropped_and_a_gap_reports_how_many() {
    for (when_full, kept) in [(WhenFull::DropOldest, 15..20), (WhenFull::DropNewest, 0..5)] {
        let mut house = full(when_full);
        let left: Vec<u64> = house
            .cut()
            .iter()
            .map(|record| String::from_utf8_lossy(&record.payload).rsplit(' ').next().unwrap_or_default().parse())
            .map(|number| number.expect("a number"))
            .collect();
        assert_eq!(left, kept.collect::<Vec<_>>(), "{when_full:?}");
        let [gap] = house.told("gap")[..] else { panic!("{:?}", house.outputs) };
        assert_eq!((gap.attributes["dropped"].as_str(), gap.attributes.contains_key("from_ms")), ("15", true));
        assert!(blocks(&house).is_empty());

        // Later messages are written despite the gap before them.
        house.written();
        house.frames(STREAM, 2);
        assert_eq!(house.cut().len(), 2);
        house.written();
        house.look();
        assert_eq!(house.report(STREAM).unacked_records, 0);
    }
}

#[test]
fn a_feed_that_may_block_loses_nothing_and_resumes_once_half_the_buffer_is_free() {
    let mut house = full(WhenFull::Block);
    house.look();
    assert_eq!(blocks(&house), [true], "blocked once");
    assert_eq!(house.cut().len(), 20);
    house.look();
    assert_eq!(blocks(&house), [true, false]);
    assert_eq!(
        (house.told("gap").len(), house.told("feed.blocked").len(), house.told("feed.unblocked").len()),
        (0, 1, 1)
    );

    let mut house = full(WhenFull::Block);
    house.give(Input::Configure(Box::new(Settings { buffer_bytes_max: FIVE, ..usual::settings() })));
    house.look();
    assert_eq!(blocks(&house), [true, false], "the new configuration drops instead");
    let mut house = full(WhenFull::Block);
    house.give(Input::Assume(Assigned::Standby { epoch: Epoch(6) }));
    house.look();
    assert_eq!(blocks(&house), [true, false], "the new role holds nothing yet");
}

#[test]
fn a_backlog_behind_a_missing_payload_ends_the_session_and_is_requested_again() {
    let mut house = House::new();
    let subscription = 7;
    let frames = |first_index, bytes| {
        let frame = Frame { kind: FrameKind::Text, payload: vec![b'x'; bytes].into(), received_at_ns: 1 };
        StandbyMessage::Frames { subscription, first_index, frames: vec![frame] }
    };
    let fingerprints = vec![Fingerprint::from_u128(1)];
    let unknown = StandbyMessage::Digests { subscription, first_index: 2, received_at_ns: 1, fingerprints };
    for message in [StandbyMessage::Subscription(Some(subscription)), frames(1, 1), unknown] {
        house.give(usual::from_standby(message));
    }
    let megabytes = (3..100).position(|index| {
        house.give(usual::from_standby(frames(index, 1 << 20)));
        house.asked(|output| matches!(output, Output::EndRelay)) > 0
    });
    assert_eq!(megabytes, Some(31));
    usual::standby_connected(2, 9).into_iter().for_each(|input| house.give(input));
    let said = house.writer.next_message();
    assert!(
        matches!(&said, Some(Message::ToStandby(_, OwnerMessage::Welcome { next })) if *next == [(7, 2)]),
        "{said:?}"
    );
}
