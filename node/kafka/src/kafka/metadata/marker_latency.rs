//! How long Kafka has recently taken to write transaction markers. Pure.

use std::{
    ops::RangeInclusive,
    time::{Duration, Instant},
};

/// If markers have been slow recently, the timeout is this multiple of the slowest.
const MARKER_TIMEOUT_FACTOR: u32 = 3;
/// How long the slowest markers are remembered.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Recent marker latency, as observed by all writers of a node. While Kafka creates a thousand topics, markers take
/// seconds. A writer that assumed them skipped would open another producer and add to the load.
#[derive(Debug, Default)]
pub(crate) struct MarkerLatency {
    slowest: Option<(Duration, Instant)>,
}

impl MarkerLatency {
    pub(crate) fn took(&mut self, took: Duration, now: Instant) {
        if self.recent_max(now) <= took {
            self.slowest = Some((took, now));
        }
    }

    /// Returns the timeout for markers, or for anything that is no slower than they are, clamped to `bounds`.
    pub(crate) fn timeout(&self, bounds: RangeInclusive<Duration>, now: Instant) -> Duration {
        (self.recent_max(now) * MARKER_TIMEOUT_FACTOR).clamp(*bounds.start(), *bounds.end())
    }

    fn recent_max(&self, now: Instant) -> Duration {
        let slowest = self.slowest.filter(|(_, at)| now.saturating_duration_since(*at) < REMEMBERED);
        slowest.map_or(Duration::ZERO, |(took, _)| took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKER_TIMEOUT_MIN: Duration = Duration::from_secs(5);

    #[test]
    fn recent_slow_markers_extend_the_timeout_for_a_limited_time() {
        let mut pace = MarkerLatency::default();
        let began = Instant::now();
        let max = Duration::from_secs(13);
        let at = |seconds| began + Duration::from_secs(seconds);
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(0)), MARKER_TIMEOUT_MIN);
        pace.took(Duration::from_secs(4), at(0));
        pace.took(Duration::from_millis(2), at(10));
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(59)), Duration::from_secs(12), "the slowest counts");
        pace.took(Duration::from_secs(9), at(59));
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(59)), max);
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(119)), MARKER_TIMEOUT_MIN);
    }
}
