//! A stream that exceeds its buffer limit either drops messages and reports which, or stops reading.

use twinfeed_dedup::Fingerprint;
use twinfeed_writer::{
    AssignedRole, Epoch, Input, Output, RelayMessage, StreamSettings, WhenFull,
    frame::{Frame, FrameKind},
    relay::{OwnerMessage, StandbyMessage},
};

use crate::{
    defaults::{self, STREAM},
    owner_fixture::OwnerFixture,
};

/// Buffer size for five messages of at most 275 bytes each.
const FIVE: usize = 1_440;

/// Returns an owner that has read twenty messages at once and then ticked.
fn full(when_full: WhenFull) -> OwnerFixture {
    let mut fixture = OwnerFixture::new();
    fixture.give(Input::Configure(Box::new(StreamSettings {
        buffer_bytes_max: FIVE,
        when_full,
        ..defaults::settings()
    })));
    fixture.frames(STREAM, 20);
    fixture.tick();
    fixture
}

fn blocks(fixture: &OwnerFixture) -> Vec<bool> {
    let reported = |output: &Output| match output {
        Output::Block { is_blocked, .. } => Some(*is_blocked),
        _ => None,
    };
    fixture.outputs.iter().filter_map(reported).collect()
}

#[test]
fn the_oldest_or_newest_messages_are_dropped_and_a_gap_reports_how_many() {
    for (when_full, kept) in [(WhenFull::DropOldest, 15..20), (WhenFull::DropNewest, 0..5)] {
        let mut fixture = full(when_full);
        let left: Vec<u64> = fixture
            .flush()
            .iter()
            .map(|record| String::from_utf8_lossy(&record.payload).rsplit(' ').next().unwrap_or_default().parse())
            .map(|number| number.expect("a number"))
            .collect();
        assert_eq!(left, kept.collect::<Vec<_>>(), "{when_full:?}");
        let [gap] = fixture.events("gap")[..] else { panic!("{:?}", fixture.outputs) };
        assert_eq!((gap.attributes["dropped"].as_str(), gap.attributes.contains_key("from_ms")), ("15", true));
        assert!(blocks(&fixture).is_empty());

        // Later messages are written despite the gap before them.
        fixture.written();
        fixture.frames(STREAM, 2);
        assert_eq!(fixture.flush().len(), 2);
        fixture.written();
        fixture.tick();
        assert_eq!(fixture.report(STREAM).unacked_records, 0);
    }
}

#[test]
fn a_feed_that_may_block_loses_nothing_and_resumes_once_half_the_buffer_is_free() {
    let mut fixture = full(WhenFull::Block);
    fixture.tick();
    assert_eq!(blocks(&fixture), [true], "blocked once");
    assert_eq!(fixture.flush().len(), 20);
    fixture.tick();
    assert_eq!(blocks(&fixture), [true, false]);
    assert_eq!(
        (fixture.events("gap").len(), fixture.events("feed.blocked").len(), fixture.events("feed.unblocked").len()),
        (0, 1, 1)
    );

    let mut fixture = full(WhenFull::Block);
    fixture.give(Input::Configure(Box::new(StreamSettings { buffer_bytes_max: FIVE, ..defaults::settings() })));
    fixture.tick();
    assert_eq!(blocks(&fixture), [true, false], "the new configuration drops instead");
    let mut fixture = full(WhenFull::Block);
    fixture.give(Input::Assume(AssignedRole::Standby { epoch: Epoch(6) }));
    fixture.tick();
    assert_eq!(blocks(&fixture), [true, false], "the new role holds nothing yet");
}

#[test]
fn a_backlog_behind_a_missing_payload_ends_the_session_and_is_requested_again() {
    let mut fixture = OwnerFixture::new();
    let subscription = 7;
    let frames = |first_index, bytes| {
        let frame = Frame { kind: FrameKind::Text, payload: vec![b'x'; bytes].into(), received_at_ns: 1 };
        StandbyMessage::Frames { subscription, first_index, frames: vec![frame] }
    };
    let fingerprints = vec![Fingerprint::from_u128(1)];
    let unknown = StandbyMessage::Digests { subscription, first_index: 2, received_at_ns: 1, fingerprints };
    for message in [StandbyMessage::Subscription(Some(subscription)), frames(1, 1), unknown] {
        fixture.give(defaults::from_standby(message));
    }
    let megabytes = (3..100).position(|index| {
        fixture.give(defaults::from_standby(frames(index, 1 << 20)));
        fixture.count_outputs(|output| matches!(output, Output::EndRelay)) > 0
    });
    assert_eq!(megabytes, Some(31));
    defaults::standby_connected(2, 9).into_iter().for_each(|input| fixture.give(input));
    let message = fixture.writer.next_message();
    assert!(
        matches!(&message, Some(RelayMessage::ToStandby(_, OwnerMessage::Welcome { next })) if *next == [(7, 2)]),
        "{message:?}"
    );
}
