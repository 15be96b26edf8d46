//! Work that a writer defers, and work that it does at once.

use twinfeed_writer::{Assigned, Epoch, Input, Output};

use crate::{house::House, usual::STREAM};

#[test]
fn a_backlog_does_not_wait_for_the_interval() {
    let mut house = House::new();
    house.frames(STREAM, 25_000);
    let waits = [(); 3].map(|()| {
        let records = house.cut().len();
        house.written();
        house.frames(STREAM, 1);
        (records, house.writer.cut_at_us() > Some(house.at_ms * 1_000))
    });
    assert_eq!(waits, [(10_000, false), (10_000, false), (5_002, true)]);
}

#[test]
fn a_standby_connects_to_kafka_once_its_feed_has_delivered() {
    let mut house = House::opening();
    let warm_ups = |house: &House| house.asked(|output| matches!(output, Output::WarmUp));
    house.give(Input::Assume(Assigned::Standby { epoch: Epoch(6) }));
    house.look();
    assert_eq!(warm_ups(&house), 0);
    (0..2).for_each(|_| house.frames(STREAM, 1));
    assert_eq!(warm_ups(&house), 1);
    house.give(Input::Assume(Assigned::Owner { epoch: Epoch(7) }));
    house.give(Input::Assume(Assigned::Standby { epoch: Epoch(8) }));
    assert_eq!(warm_ups(&house), 2, "the takeover has used up the first");
}
