//! Streams that join a running writer, get new settings, and leave, without disturbing an unrelated stream.

use bytes::Bytes;
use twinfeed_dedup::Options;
use twinfeed_writer::{
    Input, Message, Opened, Output, Remedy, Settings,
    frame::{Frame, FrameKind},
    relay::{OwnerMessage, StandbyMessage},
};

use crate::{
    house::{COMER, House, found, nothing, refused},
    usual,
};

#[test]
fn a_joining_stream_is_written_under_its_own_epoch_by_the_existing_producer() {
    let mut house = House::new();
    house.comes(8);
    house.frames(usual::STREAM, 3);
    house.frames(COMER, 2);
    assert_eq!(house.cut_streams(), [usual::STREAM], "its topic has not been looked up");
    house.written();
    house.give(found());
    let epochs: Vec<(u64, u64, u64)> = house.cut().iter().map(|r| (r.stream, r.epoch, r.sequence)).collect();
    assert_eq!(epochs, [(COMER.0, 8, 1), (COMER.0, 8, 2)]);
    assert_eq!(house.asked(|output| matches!(output, Output::Open(_))), 0, "the existing producer is kept");
    assert_eq!(house.asked(|output| matches!(output, Output::EndRelay)), 0);
}

#[test]
fn a_stream_that_joins_during_producer_initialisation_is_looked_up_afterwards() {
    let mut house = House::opening();
    house.comes(8);
    assert_eq!(house.asked(|output| matches!(output, Output::Find(_))), 0, "there is no producer yet");
    house.give(usual::opened(nothing()));
    house.look();
    assert_eq!(house.asked(|output| matches!(output, Output::Find(plans) if plans[0].stream == COMER)), 1);
}

#[test]
fn a_failed_topic_lookup_is_retried() {
    let mut house = House::new();
    house.comes(8);
    house.give(Input::Found(Opened { streams: vec![(COMER, Err(refused("no leader", Remedy::Wait)))] }));
    house.look();
    let asked = |house: &House| house.asked(|output| matches!(output, Output::Find(_)));
    assert_eq!(asked(&house), 1, "not at once");
    house.at_ms += 750;
    house.look();
    assert_eq!(asked(&house), 2);
    assert_eq!(house.report(COMER).trouble.as_deref(), Some("no leader"));
    assert_eq!(house.report(usual::STREAM).trouble.as_deref(), None);
}

#[test]
fn a_leaving_stream_is_committed_first_and_accepts_no_more_frames() {
    let mut house = House::new();
    house.comes(8);
    house.give(found());
    let hello = StandbyMessage::Hello { incarnation: 77 };
    house.give(Input::FromStandby { stream: COMER, message: hello });
    house.frames(COMER, 2);
    house.cut();
    house.give(Input::Leave { stream: COMER, at_once: false });
    assert_eq!(left(&house), 0, "two records are in flight");
    house.frames(COMER, 5);
    let frame = Frame { kind: FrameKind::Text, payload: Bytes::from("of the standby"), received_at_ns: 1 };
    let message = StandbyMessage::Frames { subscription: 7, first_index: 1, frames: vec![frame] };
    house.give(Input::FromStandby { stream: COMER, message: StandbyMessage::Subscription(Some(7)) });
    house.give(Input::FromStandby { stream: COMER, message });
    house.written();
    assert_eq!((left(&house), house.writer.cut_at_us()), (1, None));
    assert!(house.writer.report(COMER).is_none());
    assert_eq!(house.asked(|output| matches!(output, Output::EndRelay | Output::Close)), 0, "{:?}", house.outputs);
}

#[test]
fn a_stream_that_leaves_at_once_is_not_waited_for() {
    let mut house = House::new();
    house.comes(8);
    house.give(found());
    house.frames(COMER, 2);
    house.cut();
    house.give(Input::Leave { stream: COMER, at_once: true });
    assert_eq!(left(&house), 1);
    house.frames(usual::STREAM, 1);
    house.written();
    assert_eq!(house.cut().len(), 1);
}

/// A new stream with the same name has joined, and the standby does not know yet.
#[test]
fn a_standby_message_for_a_departed_stream_triggers_a_greeting_and_disturbs_no_other() {
    let mut house = House::new();
    house.comes(8);
    house.give(found());
    while house.writer.next_message().is_some() {}
    let message = StandbyMessage::Frames { subscription: 7, first_index: 90, frames: Vec::new() };
    house.give(Input::FromStandby { stream: COMER, message });
    let said: Vec<Message> = std::iter::from_fn(|| house.writer.next_message()).collect();
    assert!(said.iter().any(|said| matches!(said, Message::ToStandby(COMER, OwnerMessage::Greet))), "{said:?}");
    assert_eq!(house.asked(|output| matches!(output, Output::EndRelay | Output::Close)), 0, "{:?}", house.outputs);
}

#[test]
fn new_settings_change_no_role_and_lose_nothing() {
    let mut house = House::of_two();
    house.frames(COMER, 3);
    let merge = Options { span_ms: 500, ..Options::default() };
    let settings = Settings { stream: COMER, revision: 7, topic: "other".to_owned(), merge, ..usual::settings() };
    house.give(Input::Configure(Box::new(settings)));
    let report = house.report(COMER);
    assert_eq!((report.revision, &*report.tally.topic, report.frames_received), (7, "other", 3));
    assert_eq!(
        house.cut().iter().map(|record| (record.epoch, record.sequence)).last(),
        Some((8, 3)),
        "`since` is kept"
    );
    house.written();
    assert_eq!(house.asked(|output| matches!(output, Output::EndRelay | Output::Close | Output::Left(_))), 0);
}

fn left(house: &House) -> usize {
    house.asked(|output| matches!(output, Output::Left(COMER)))
}
