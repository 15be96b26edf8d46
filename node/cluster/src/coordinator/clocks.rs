//! Compares the nodes' clocks with the leader's, by the times in their reports. Pure.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use twinfeed_model::ids::NodeId;
use twinfeed_writer::history::CLOCK_TOLERANCE_MS;

/// A measurement lasts this long, so that some of its reports were not delayed.
const MEASURE_FOR: Duration = Duration::from_secs(3);

/// How far each node's clock is ahead of the leader's, in milliseconds.
pub(super) type ClockOffsets = BTreeMap<NodeId, i64>;

/// Measures one node's clock. A delay makes the clock seem behind, so the highest sample is the best.
#[derive(Debug, Default)]
pub(super) struct ClockMeter {
    /// The start of the current measurement, and its highest sample.
    current: Option<(Instant, i64)>,
}

impl ClockMeter {
    /// Adds the wall-clock times of a report. Returns how far the node is ahead if that completes a measurement.
    pub(super) fn add(&mut self, sent_at_ms: u64, received_at_ms: u64, now: Instant) -> Option<i64> {
        let sample = sent_at_ms.wrapping_sub(received_at_ms).cast_signed();
        let (began, highest) = self.current.get_or_insert((now, sample));
        *highest = sample.max(*highest);
        let is_complete = now.duration_since(*began) >= MEASURE_FOR;
        self.current.take_if(|_| is_complete).map(|(_, highest)| highest)
    }
}

/// Returns the offsets if two clocks differ, and otherwise none, to keep the leader's updates small.
pub(super) fn if_different(offsets: &ClockOffsets) -> ClockOffsets {
    let extremes = offsets.values().min().zip(offsets.values().max());
    let differ = extremes.is_some_and(|(least, most)| most.abs_diff(*least) >= CLOCK_TOLERANCE_MS);
    if differ { offsets.clone() } else { ClockOffsets::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delayed_report_does_not_make_a_clock_seem_behind() {
        let began = Instant::now();
        let mut meter = ClockMeter::default();
        let mut add = |sent_at_ms, at_ms| meter.add(sent_at_ms, at_ms, began + Duration::from_millis(at_ms));
        assert_eq!(add(0, 2), None);
        assert_eq!(add(100, 30_000), Some(-2), "the leader was frozen");
        assert_eq!(add(200, 30_000), None);
        assert_eq!(add(33_000, 33_001), Some(-1));
        assert_eq!(add(94_000, 34_000), None);
        assert_eq!(add(97_000, 37_005), Some(60_000));
    }

    #[test]
    fn only_clocks_that_differ_are_passed_on() {
        assert_eq!(if_different(&[(1, 0), (2, 1_999)].into()), ClockOffsets::new());
        let different = ClockOffsets::from([(1, 0), (2, -1_000), (3, 1_000)]);
        assert_eq!(if_different(&different), different);
    }
}
