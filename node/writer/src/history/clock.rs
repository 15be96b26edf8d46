//! Compares this node's clock with Kafka's, which stamps the records of the checkpoint topic.
//!
//! Either clock may be the wrong one. So a time is called complete only if it is so by both, and a gap contains its period
//! by both.

use crate::io::Now;

/// A smaller difference is ignored. Gaps begin this much before a loss anyway.
const IGNORED_MS_MAX: u64 = 500;
/// After a clock has been set, gaps may have times from before for this long.
const REMEMBERED_MS: u64 = 10 * 60 * 1_000;
/// A gap ends at most this long after it is reported, when the next subscription has taken effect.
const FUTURE_MS_MAX: u64 = 5_000;

/// Kafka's clock showed `unix_ms` between these two times of [`Now::us`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KafkaTime {
    pub unix_ms: u64,
    pub sent_us: u64,
    pub answered_us: u64,
}

#[derive(Debug, Default)]
pub(crate) struct KafkaClock {
    /// Kafka's time when the monotonic clock began. So a step of this node's clock shows at once.
    origin_ms: Option<i64>,
    /// The latest and the earliest origin that this node's clock has recently had, each with when it last had it. They are noted
    /// before Kafka's time is known, because the clock may be corrected meanwhile.
    extremes: [Option<(i64, u64)>; 2],
    observed: Option<Now>,
}

impl KafkaClock {
    /// Keeps the estimate if the measurement allows it. A slow answer therefore changes nothing.
    pub(crate) fn measured(&mut self, time: KafkaTime, now: Now) {
        let origin = |at_us: u64| time.unix_ms.cast_signed() - (at_us / 1_000).cast_signed();
        let possible = origin(time.answered_us) - 1..=origin(time.sent_us) + 1;
        let estimate = self.origin_ms.unwrap_or(own_origin_ms(now));
        let middle = possible.start().midpoint(*possible.end());
        self.origin_ms = Some(if possible.contains(&estimate) { estimate } else { middle });
        self.observe(now);
    }

    /// Returns how far this node's clock is ahead of Kafka's, once that has been measured.
    pub(crate) fn ahead_ms(&self, now: Now) -> Option<i64> {
        self.difference_ms(own_origin_ms(now))
    }

    fn difference_ms(&self, origin_ms: i64) -> Option<i64> {
        let ahead_ms = origin_ms - self.origin_ms?;
        Some(if ahead_ms.unsigned_abs() > IGNORED_MS_MAX { ahead_ms } else { 0 })
    }

    /// Notes the present setting of this node's clock, for [`Self::widen`].
    pub(crate) fn observe(&mut self, now: Now) {
        self.observed = Some(now);
        let origin_ms = own_origin_ms(now);
        for (extreme, sign) in self.extremes.iter_mut().zip([1, -1]) {
            if extreme.is_none_or(|(known_ms, at_ms)| {
                sign * origin_ms >= sign * known_ms || now.ms() >= at_ms + REMEMBERED_MS
            }) {
                *extreme = Some((origin_ms, now.ms()));
            }
        }
    }

    /// Returns the earlier of a time of this node and the same moment by Kafka's clock.
    pub(crate) fn earliest(&self, wall_ms: u64, now: Now) -> u64 {
        wall_ms.saturating_sub(self.ahead_ms(now).unwrap_or(0).max(0).cast_unsigned())
    }

    /// Returns the period that contains this one by both clocks.
    pub(crate) fn widen(&self, from_ms: u64, to_ms: u64) -> (u64, u64) {
        let Some(now) = self.observed else { return (from_ms, to_ms) };
        let [ahead_ms, behind_ms] =
            self.extremes.map(|it| it.and_then(|(origin_ms, _)| self.difference_ms(origin_ms)).unwrap_or(0));
        let present_ms = (-self.ahead_ms(now).unwrap_or(0)).max(0);
        let latest_ms = now.wall_ms().saturating_add_signed(present_ms) + FUTURE_MS_MAX;
        let widest_ms = to_ms.saturating_add_signed((-behind_ms).max(0)).min(latest_ms);
        (from_ms.saturating_add_signed(-ahead_ms.max(0)), widest_ms.max(to_ms.saturating_add_signed(present_ms)))
    }
}

/// Returns the time that this node's clock gives for the start of the monotonic one.
fn own_origin_ms(now: Now) -> i64 {
    now.wall_ms().cast_signed() - now.ms().cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64, ahead_ms: u64) -> Now {
        Now { us: ms * 1_000, wall_ns: (1_000_000 + ms + ahead_ms) * 1_000_000 }
    }

    #[test]
    fn a_slow_answer_is_no_difference_and_a_step_shows_without_an_answer() {
        let mut clock = KafkaClock::default();
        clock.measured(KafkaTime { unix_ms: 1_009_000, sent_us: 0, answered_us: 9_100_000 }, at(9_100, 0));
        assert_eq!(clock.ahead_ms(at(9_100, 0)), Some(0));
        assert_eq!(clock.earliest(1_080_000, at(20_000, 60_000)), 1_020_000);
        clock.observe(at(20_000, 60_000));
        clock.observe(at(30_000, 0));
        assert_eq!(clock.widen(1_080_000, 1_081_000), (1_020_000, 1_081_000));
        clock.observe(at(20_000 + REMEMBERED_MS, 0));
        assert_eq!(clock.widen(5, 6), (5, 6));
    }
}
