//! Periods in which only one side was delivering. Whether that side was complete is known only once the other is back: a
//! side that lacks messages as soon as it is compared is assumed to have lacked them before, so they may be lost.

use std::ops::RangeInclusive;

/// A side that lacks nothing for this long after the other is back was complete before too. This is long enough to
/// notice a channel with one message every few seconds.
const PROVEN_AFTER_MS: u64 = 5_000;
/// If a side starts to lack messages later than twice their usual interval after the other is back, it has delivered some
/// of them and was complete before. That delay is clamped to this range; the lower bound allows for bursts.
const BEGAN_WITHIN_MS: RangeInclusive<u64> = 200..=PROVEN_AFTER_MS;

/// The periods for which one side's completeness is not proven.
#[derive(Debug, Default)]
pub(crate) struct SoloPeriods {
    /// Start of the current period in which this side is the only live and aligned one.
    since_ms: Option<u64>,
    /// The last such period, until the side is proven complete or incomplete.
    past: Option<(u64, u64)>,
    /// Since when the side has been compared with the other one after that period.
    compared_from_ms: u64,
}

impl SoloPeriods {
    /// Begins a period: the other side last delivered at `from_ms` and has dropped out.
    pub(crate) fn begin(&mut self, from_ms: u64) {
        if self.since_ms.is_none() {
            let unproven = self.past.take();
            self.since_ms = Some(unproven.map_or(from_ms, |(from, _)| from.min(from_ms)));
        }
    }

    /// Ends the period: the other side is back and delivers from `at_ms` on.
    pub(crate) fn end(&mut self, at_ms: u64) {
        if let Some(from_ms) = self.since_ms.take() {
            self.past = Some((from_ms, at_ms.max(from_ms)));
            self.compared_from_ms = at_ms.max(from_ms);
        }
    }

    /// Notes that both sides had delivered the same messages since this time when the other one was aligned.
    pub(crate) fn agreed_since(&mut self, at_ms: u64) {
        self.compared_from_ms = self.compared_from_ms.min(at_ms);
    }

    /// Backdates the current period, because the other side had stopped delivering earlier.
    pub(crate) fn backdate(&mut self, at_ms: u64) {
        self.since_ms = self.since_ms.map(|since_ms| since_ms.min(at_ms));
    }

    /// Notes that the side lacks none of the messages up to `through_ms`.
    pub(crate) fn proven(&mut self, through_ms: u64) {
        self.past.take_if(|_| through_ms >= self.compared_from_ms.saturating_add(PROVEN_AFTER_MS));
    }

    /// Notes that the side has lacked one message every `every_ms` since `since_ms`. Returns the period in which such
    /// messages may have been lost, if the side probably lacked them then too.
    pub(crate) fn lacks(&mut self, since_ms: u64, every_ms: u64) -> Option<(u64, u64)> {
        let within_ms = every_ms.saturating_mul(2).clamp(*BEGAN_WITHIN_MS.start(), *BEGAN_WITHIN_MS.end());
        self.past.take().filter(|_| since_ms <= self.compared_from_ms.saturating_add(within_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_backdated_to_when_the_other_side_fell_silent() {
        let mut solo = SoloPeriods::default();
        solo.backdate(5_000);
        assert_eq!(solo.since_ms, None, "no period has begun");
        solo.begin(10_000);
        solo.backdate(9_000);
        solo.backdate(9_500);
        solo.end(20_000);
        assert_eq!(solo.lacks(20_000, 10), Some((9_000, 20_000)));
    }

    #[test]
    fn unproven_periods_are_merged() {
        let mut solo = SoloPeriods::default();
        solo.begin(1_000);
        solo.begin(2_000);
        solo.end(3_000);
        solo.proven(3_000 + PROVEN_AFTER_MS - 1);
        solo.begin(7_000);
        solo.end(9_000);
        assert_eq!(solo.lacks(9_100, 10), Some((1_000, 9_000)));
        assert_eq!(solo.lacks(9_100, 10), None, "a period is reported once");
    }

    #[test]
    fn a_side_that_lacks_nothing_at_first_was_complete_before() {
        let mut solo = SoloPeriods::default();
        solo.begin(1_000);
        solo.end(3_000);
        solo.proven(3_000 + PROVEN_AFTER_MS);
        assert_eq!(solo.lacks(9_000, 10), None);
        for (since_ms, every_ms, is_reported) in [
            (21_200, 10, true),
            (21_201, 10, false),
            (23_000, 1_000, true),
            (23_001, 1_000, false),
            (26_001, 9_000, false),
        ] {
            solo.begin(20_000);
            solo.end(21_000);
            assert_eq!(solo.lacks(since_ms, every_ms).is_some(), is_reported, "since {since_ms}, one in {every_ms} ms");
        }
    }
}
