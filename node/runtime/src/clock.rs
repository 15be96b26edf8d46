//! The clocks. The wall clock only timestamps events, records and log entries. No decision depends on it,
//! except a feed's quiet hours and the expiry of credentials, which are given in wall-clock time.

use std::{
    sync::LazyLock,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// Returns milliseconds since the Unix epoch, or 0 if the clock is set before it.
pub fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// Returns nanoseconds since the Unix epoch, or 0 if the clock is set before it.
pub fn wall_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos() as u64)
}

/// Returns the first instant after `now` in a sequence with this period. All sequences of the process have one origin, so
/// timers that are set this way expire together and share a wake-up.
pub fn next_multiple(period: Duration, now: Instant) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    // The origin is set by the first call, so `now` can precede it.
    let since_ns = now.saturating_duration_since(*ORIGIN).as_nanos().cast_signed();
    let before_ns = ORIGIN.saturating_duration_since(now).as_nanos().cast_signed();
    let phase_ns = (since_ns - before_ns).rem_euclid(period.as_nanos().max(1).cast_signed());
    now + period - Duration::from_nanos(phase_ns as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_keeps_its_phase_before_the_first_call() {
        let period = Duration::from_millis(25);
        let multiple = next_multiple(period, Instant::now());
        for periods in [0, 1, 40] {
            let expected = multiple.checked_sub(period * periods).expect("the clock is older");
            for early in [Duration::from_nanos(1), Duration::from_millis(7), period] {
                let now = expected.checked_sub(early).expect("the clock is older");
                assert_eq!(next_multiple(period, now), expected, "{periods} periods and {early:?} earlier");
            }
        }
    }
}
