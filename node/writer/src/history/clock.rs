//! Compares this node's clock with Kafka's, which stamps the records of the checkpoint topic.
//!
//! Either clock may be the wrong one. So a time is called complete only if it is so by both, and a gap contains its period
//! by both.

use crate::io::Now;

/// A smaller difference is ignored. Gaps begin this much before a loss anyway.
const IGNORED_MS_MAX: i64 = 500;
/// After a clock has been set, gaps may have times from before for this long.
const REMEMBERED_MS: u64 = 10 * 60 * 1_000;
/// A clock that was once behind by years must not make every fill read the whole topic.
const SEARCHED_MS_MAX: u64 = 10 * 60 * 1_000;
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
    /// The earliest and the latest time that Kafka's clock can have shown when the monotonic clock began. So a step of this node's
    /// clock shows at once.
    origins_ms: Option<[i64; 2]>,
    /// The latest and the earliest origin that this node's clock has recently had, each with when it last had it. They are noted
    /// before Kafka's time is known, because the clock may be corrected meanwhile.
    extremes: [Option<(i64, u64)>; 2],
    observed: Option<Now>,
    /// How far the clock of this owner or of an earlier one is known to have been behind.
    behind_ms_max: u64,
}

impl KafkaClock {
    /// Narrows the estimate, or replaces it if the measurement contradicts it. A slow answer therefore changes nothing.
    pub(crate) fn measured(&mut self, time: KafkaTime, now: Now) {
        let origin = |at_us: u64| time.unix_ms.cast_signed() - (at_us / 1_000).cast_signed();
        let new = [origin(time.answered_us) - 1, origin(time.sent_us) + 1];
        let common = self.origins_ms.map(|[earliest, latest]| [earliest.max(new[0]), latest.min(new[1])]);
        self.origins_ms = Some(common.filter(|[earliest, latest]| earliest <= latest).unwrap_or(new));
        self.observe(now);
    }

    /// Returns how far this node's clock is ahead of Kafka's, once that has been measured.
    pub(crate) fn ahead_ms(&self, now: Now) -> Option<i64> {
        self.difference_ms(own_origin_ms(now))
    }

    /// Returns 0 unless the clocks certainly differ, and then the largest difference that the measurements allow.
    fn difference_ms(&self, origin_ms: i64) -> Option<i64> {
        let [most_ms, least_ms] = self.origins_ms?.map(|kafka_ms| origin_ms - kafka_ms);
        Some(if least_ms > IGNORED_MS_MAX {
            most_ms
        } else if most_ms < -IGNORED_MS_MAX {
            least_ms
        } else {
            0
        })
    }

    /// Notes the present setting of this node's clock, for [`Self::widen`].
    pub(crate) fn observe(&mut self, now: Now) {
        self.observed = Some(now);
        self.note_behind(self.behind_ms(now));
        let origin_ms = own_origin_ms(now);
        for (extreme, sign) in self.extremes.iter_mut().zip([1, -1]) {
            if extreme.is_none_or(|(known_ms, at_ms)| {
                sign * origin_ms >= sign * known_ms || now.ms() >= at_ms + REMEMBERED_MS
            }) {
                *extreme = Some((origin_ms, now.ms()));
            }
        }
    }

    /// Returns how far this node's clock is behind Kafka's, if it is.
    pub(crate) fn behind_ms(&self, now: Now) -> Option<u64> {
        self.ahead_ms(now).filter(|ahead_ms| *ahead_ms < 0).map(i64::unsigned_abs)
    }

    /// Notes how far an owner's clock has been behind.
    pub(crate) fn note_behind(&mut self, behind_ms: Option<u64>) {
        self.behind_ms_max = self.behind_ms_max.max(behind_ms.unwrap_or(0));
    }

    /// Returns the earliest receive time that a record of this moment may have.
    pub(crate) fn earliest_received(&self, at_ms: u64) -> u64 {
        at_ms.saturating_sub(self.behind_ms_max.min(SEARCHED_MS_MAX))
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
        // The measurement allows Kafka's clock to be up to 101 ms further behind.
        assert_eq!(clock.earliest(1_080_000, at(20_000, 60_000)), 1_019_899);
        clock.observe(at(20_000, 60_000));
        clock.observe(at(30_000, 0));
        assert_eq!(clock.widen(1_080_000, 1_081_000), (1_019_899, 1_081_000));
        clock.observe(at(20_000 + REMEMBERED_MS, 0));
        assert_eq!(clock.widen(5, 6), (5, 6));
    }

    #[test]
    fn a_slow_answer_neither_understates_a_difference_nor_invents_one() {
        for (ahead_ms, stamped_ms) in [-60_000, -20, 20, 60_000].into_iter().flat_map(|it| [(it, 0), (it, 6_000)]) {
            let mut clock = KafkaClock::default();
            let mut measure = |sent_ms: u64, stamped_ms: u64, answered_ms: u64| {
                let unix_ms = (1_000_000 + stamped_ms).saturating_add_signed(-ahead_ms);
                let now = at(answered_ms, 0);
                clock.measured(KafkaTime { unix_ms, sent_us: sent_ms * 1_000, answered_us: now.us }, now);
                clock.ahead_ms(now).unwrap() * ahead_ms.signum()
            };
            let (slow, quick) = (measure(0, stamped_ms, 6_000), measure(7_000, 7_002, 7_010));
            if ahead_ms.abs() < IGNORED_MS_MAX {
                assert_eq!((slow, quick), (0, 0), "{ahead_ms}, {stamped_ms}");
            } else {
                assert!(
                    slow >= 60_000 && (60_000..60_010).contains(&quick),
                    "{ahead_ms}, {stamped_ms}: {slow}, {quick}"
                );
            }
        }
    }
}
