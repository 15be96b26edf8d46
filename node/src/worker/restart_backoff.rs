//! Restart backoff for writers whose job ended unexpectedly. The first restart is immediate and later delays grow, so
//! that a crashing writer is started once a minute instead of once a second. Pure: time is an argument.

use std::collections::BTreeMap;

use twinfeed_model::ids::WriterId;
use twinfeed_writer::Backoff;

/// The delays from the second failure on.
const BACKOFF: Backoff = Backoff::from_millis(1_000, PAUSE_MS_MAX);
const PAUSE_MS_MAX: u64 = 60_000;
/// Time since a writer's last failure after which its backoff is reset.
const RESET_AFTER_MS: u64 = 10 * PAUSE_MS_MAX;

#[derive(Debug, Clone, Copy)]
struct WriterFailures {
    count: u32,
    last_ms: u64,
    rests_until_ms: u64,
}

/// When each writer that has ended unexpectedly may restart.
#[derive(Debug, Default)]
pub(super) struct RestartSchedule(BTreeMap<WriterId, WriterFailures>);

impl RestartSchedule {
    /// Records an unexpected end and returns the restart delay in milliseconds.
    pub(super) fn ended(&mut self, writer: &WriterId, now_ms: u64) -> u64 {
        self.0.retain(|_, ends| now_ms.saturating_sub(ends.last_ms) < RESET_AFTER_MS);
        let count = self.0.get(writer).map_or(0, |ends| ends.count);
        let pause_ms = match count {
            0 => 0,
            _ => BACKOFF.delay_ms(count - 1),
        };
        let ends = WriterFailures { count: count + 1, last_ms: now_ms, rests_until_ms: now_ms + pause_ms };
        self.0.insert(writer.clone(), ends);
        pause_ms
    }

    /// Returns whether the writer's restart delay is still running.
    pub(super) fn is_backing_off(&self, writer: &WriterId, now_ms: u64) -> bool {
        self.0.get(writer).is_some_and(|ends| now_ms < ends.rests_until_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crashing_writer_restarts_once_a_minute_and_a_healthy_one_at_once() {
        let mut backoff = RestartSchedule::default();
        let writer = WriterId("a".to_owned());
        let other = WriterId("b".to_owned());
        let mut now_ms = 5;
        let mut pauses = Vec::new();
        for _ in 0..9 {
            let pause_ms = backoff.ended(&writer, now_ms);
            assert_eq!(backoff.is_backing_off(&writer, now_ms), pause_ms > 0);
            now_ms += pause_ms;
            assert!(!backoff.is_backing_off(&writer, now_ms));
            pauses.push(pause_ms);
        }
        assert_eq!(pauses, [0, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]);
        assert_eq!(backoff.ended(&other, now_ms), 0, "each writer has its own backoff");
        assert_eq!(backoff.ended(&writer, now_ms + RESET_AFTER_MS), 0);
        assert_eq!(backoff.0.len(), 1, "expired entries are removed");
    }
}
