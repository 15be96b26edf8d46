//! Quarantine of a stream that Kafka refuses, both beside an unrelated stream and as the writer's only stream.

use twinfeed_writer::{InTopic, Input, Opened, Output, Remedy, StreamId};

use crate::{
    house::{COMER, House, nothing, refused},
    usual::{self, STREAM},
};

/// Returns an owner of two streams, each with a batch in flight.
fn writing() -> House {
    let mut house = House::of_two();
    house.frames(STREAM, 2);
    house.frames(COMER, 3);
    assert_eq!(house.cut_streams(), [STREAM, COMER]);
    house.outputs.clear();
    house
}

#[test]
fn streams_not_at_fault_write_again_at_once_with_the_same_producer() {
    let mut house = writing();
    house.refused(&[COMER], true, Remedy::Operator);
    let again: Vec<(u64, u64)> = house.cut().iter().map(|record| (record.stream, record.sequence)).collect();
    assert_eq!(again, [(STREAM.0, 1), (STREAM.0, 2)]);
    assert_eq!(house.asked(|output| matches!(output, Output::Open(_) | Output::Close)), 0);
    assert_eq!((house.told("stream.apart").len(), house.told("writer.interrupted").len()), (1, 0));
    assert_eq!(house.report(STREAM).trouble, None);
    assert_eq!(house.report(COMER).trouble.as_deref(), Some("Kafka refuses it"));
}

#[test]
fn a_quarantined_stream_retries_separately_after_a_topic_lookup_and_returns_once_committed() {
    let mut house = writing();
    house.refused(&[COMER], true, Remedy::Wait);
    assert_eq!(house.cut_streams(), [STREAM]);
    house.written();
    house.looks_for(800, || Ok(nothing()));
    assert!(!house.report(COMER).delivering, "the topic is readable, but not yet known to be writable");
    house.frames(STREAM, 1);
    house.frames(COMER, 500);
    assert_eq!(house.cut_streams(), [COMER]);
    house.written();
    assert_eq!((house.told("stream.back").len(), &house.report(COMER).trouble), (1, &None));
    assert_eq!(house.cut_streams(), [STREAM, COMER]);
}

#[test]
fn a_quarantined_stream_backs_off_and_takes_turns_with_the_others() {
    let mut house = writing();
    house.refused(&[COMER], true, Remedy::Wait);
    let (mut trials, mut others) = (Vec::new(), 0);
    for _ in 0..6_000 {
        house.looks_for(10, || Ok(nothing()));
        house.frames(STREAM, 1);
        match house.cut_streams()[..] {
            [STREAM] => {
                others += 1;
                house.written();
            }
            [COMER] => {
                trials.push(house.at_ms);
                house.refused(&[], true, Remedy::Wait);
            }
            ref both => panic!("{both:?} in one batch"),
        }
        house.outputs.clear();
    }
    let pauses: Vec<u64> = trials.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses.iter().all(|pause_ms| (250..31_000).contains(pause_ms)), "{pauses:?}");
    assert!((15..60).contains(&trials.len()) && others + trials.len() == 6_000, "{} {others}", trials.len());
}

#[test]
fn a_lost_producer_is_replaced_for_the_others_at_once() {
    let mut house = writing();
    house.refused(&[COMER], false, Remedy::Operator);
    let plans: Vec<Vec<StreamId>> = house.outputs.iter().filter_map(plan).collect();
    assert_eq!(plans, [[STREAM]], "the refused stream would delay the others");
    house.give(Input::Opened(Ok(Opened { streams: vec![(STREAM, Ok(nothing()))] })));
    assert_eq!(house.cut_streams(), [STREAM], "the batch is not in the tail");
}

fn plan(output: &Output) -> Option<Vec<StreamId>> {
    match output {
        Output::Open(plan) => Some(plan.streams.iter().map(|plan| plan.stream).collect()),
        _ => None,
    }
}

#[test]
fn an_unreadable_topic_does_not_keep_other_streams_from_going_live() {
    let mut house = writing();
    house.refused(&[], false, Remedy::Reopen);
    let streams = vec![(STREAM, Ok(nothing())), (COMER, Err(refused("deleted", Remedy::Operator)))];
    house.give(Input::Opened(Ok(Opened { streams })));
    assert_eq!(house.cut_streams(), [STREAM]);
    house.written();
    assert_eq!(house.cut_streams(), [], "it is unknown whether its batch was written");
    house.looks_for(4_500, || Err(refused("deleted", Remedy::Operator)));
    let report = house.report(COMER);
    assert_eq!((report.failed.as_deref(), report.stalled_ms), (Some("deleted"), 0));
    house.looks_for(10_000, || Ok(InTopic { ..nothing() }));
    assert_eq!(house.cut_streams(), [COMER]);
    house.written();
    assert_eq!(house.report(COMER).failed, None);
}

#[test]
fn a_stream_missing_from_the_initialisation_result_is_looked_up_next() {
    let mut house = writing();
    house.refused(&[], false, Remedy::Reopen);
    house.give(Input::Opened(Ok(Opened { streams: vec![(STREAM, Ok(nothing()))] })));
    assert_eq!(house.cut_streams(), [STREAM]);
    house.written();
    house.looks_for(40, || Ok(nothing()));
    assert_eq!(house.cut_streams(), [COMER]);
    assert!(house.told("stream.apart").is_empty());
}

#[test]
fn a_permanently_hidden_tail_causes_an_occasional_producer_initialisation() {
    let mut house = writing();
    house.refused(&[COMER], true, Remedy::Wait);
    assert_eq!(house.cut_streams(), [STREAM]);
    house.written();
    let mut openings = Vec::new();
    let begun_ms = house.at_ms;
    while house.at_ms < begun_ms + 300_000 {
        house.looks_for(100, || Err(refused("hidden", Remedy::Reopen)));
        house.cut();
        if house.openings() > 0 {
            openings.push((house.at_ms - begun_ms) / 1_000);
            let streams = vec![(STREAM, Ok(nothing())), (COMER, Err(refused("hidden", Remedy::Reopen)))];
            house.give(Input::Opened(Ok(Opened { streams })));
        }
        house.outputs.clear();
    }
    assert_eq!(openings.len(), 4, "{openings:?}");
    assert!((10..12).contains(&openings[0]), "{openings:?}");
}

#[test]
fn an_oversized_record_quarantines_no_stream_and_needs_no_new_producer() {
    let mut house = writing();
    house.refused(&[COMER], true, Remedy::LeaveOut { stream: COMER, sequence: 2 });
    let again: Vec<(u64, u64)> = house.cut().iter().map(|record| (record.stream, record.sequence)).collect();
    assert_eq!(again, [(1, 1), (1, 2), (2, 1), (2, 3)]);
    house.refused(&[], true, Remedy::Restamp);
    assert_eq!(house.cut().len(), 4);
    assert_eq!(house.asked(|output| matches!(output, Output::Open(_) | Output::Close)), 0);
    assert_eq!((house.told("stream.apart").len(), house.told("timestamps.refused").len()), (0, 2));
}

/// The stream waits no longer than it would for a producer, and its owner may be replaced.
#[test]
fn the_only_stream_of_a_writer_is_retried_soon() {
    let mut house = House::new();
    house.frames(STREAM, 2);
    assert_eq!(house.cut_streams(), [STREAM]);
    let mut trials = 0;
    let begun_ms = house.at_ms;
    while house.at_ms < begun_ms + 60_000 {
        house.refused(&[STREAM], true, Remedy::Operator);
        loop {
            house.looks_for(10, || Ok(nothing()));
            if house.cut_streams() == [STREAM] {
                break;
            }
        }
        trials += 1;
    }
    assert!((10..40).contains(&trials), "{trials}");
    assert!(house.report(STREAM).failed.is_some());
    assert_eq!((house.openings(), house.told("stream.apart").len()), (0, 0));
    house.give(usual::written(1));
    assert_eq!((&house.report(STREAM).failed, house.told("writer.recovered").len()), (&None, 1));
}

/// The coordinator replaces an owner that stalls. That helps if Kafka is unreachable, but not if the records are refused.
#[test]
fn a_refused_stream_does_not_stall_even_before_it_counts_as_failed() {
    let stalled_ms = |remedy| {
        let mut house = House::new();
        house.frames(STREAM, 2);
        assert_eq!(house.cut_streams(), [STREAM]);
        house.refused(&[STREAM], true, remedy);
        house.looks_for(2_500, || Ok(nothing()));
        assert_eq!(house.report(STREAM).failed, None);
        house.report(STREAM).stalled_ms
    };
    assert!(stalled_ms(Remedy::Wait) > 2_000);
    assert_eq!(stalled_ms(Remedy::Operator), 0);
}

#[test]
fn a_stream_with_a_new_topic_waits_for_the_lookup_and_the_others_do_not() {
    let mut house = writing();
    house.written();
    house.frames(STREAM, 1);
    house.frames(COMER, 2);
    house.give(Input::Retarget { stream: COMER, topic: "next".to_owned() });
    assert_eq!(house.asked(|output| matches!(output, Output::Find(_))), 1);
    assert_eq!(house.cut_streams(), [STREAM]);
    house.written();
    house.give(Input::Found(Opened { streams: vec![(COMER, Ok(nothing()))] }));
    let written: Vec<(u64, u64)> = house.cut().iter().map(|record| (record.stream, record.sequence)).collect();
    assert_eq!(written, [(COMER.0, 4), (COMER.0, 5)]);
    assert_eq!((&*house.report(COMER).tally.topic, house.openings()), ("next", 0));
}
