//! How often a writer reads its feeds and uses its relay session (docs/adr/0042). Pure.
//!
//! A standby's delay is harmless: the owner reads the same feeds and only needs frames that its own subscription lacks,
//! and the standby keeps them until they are written. Likewise, a late ack only makes the standby keep them longer.

use std::time::{Duration, Instant};

use twinfeed_runtime::clock::next_multiple;
use twinfeed_websocket::READ_PERIOD;
use twinfeed_writer::AssignedRole;

/// Each relay send costs one message per stream, so its period grows with the number of streams. All periods divide each
/// other and share their phase, so that the writers of a node wake up together.
const RELAY_PERIODS: [(usize, Duration); 3] =
    [(8, Duration::from_millis(100)), (3, Duration::from_millis(50)), (0, Duration::from_millis(25))];
/// The relay period if a server waits for answers, or sends each message on one connection only.
const INTERACTIVE_RELAY_PERIOD: Duration = Duration::from_millis(5);
/// Bounds the error of a standby's receive times, and how long a takeover waits for unread frames.
const STANDBY_READ_PERIOD_MAX: Duration = Duration::from_millis(50);
/// Frames that were read at the end of a period reach the writer within this time, and are still sent with it.
const GRACE: Duration = Duration::from_millis(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pace {
    pub(super) read_period: Duration,
    relay_period: Duration,
}

impl Pace {
    /// A writer that commits rarely has the longest periods, however few its streams are.
    pub(super) fn of(role: AssignedRole, streams: usize, commits_rarely: bool, is_interactive: bool) -> Self {
        let relay_period = RELAY_PERIODS.iter().find(|(streams_min, _)| commits_rarely || streams >= *streams_min);
        match (relay_period.filter(|_| !is_interactive), role) {
            (None, _) => Self { read_period: READ_PERIOD, relay_period: INTERACTIVE_RELAY_PERIOD },
            (Some(&(_, relay_period)), AssignedRole::Standby { .. }) => {
                Self { read_period: relay_period.min(STANDBY_READ_PERIOD_MAX), relay_period }
            }
            (Some(&(_, relay_period)), _) => Self { read_period: READ_PERIOD, relay_period },
        }
    }

    /// Returns until when acks and their confirmations wait for other traffic, whose wake-ups they then share.
    pub(super) fn acks_at(&self, now: Instant) -> Instant {
        now + self.relay_period + GRACE
    }

    /// Returns when frames that are ready `now` are sent. It may have passed.
    pub(super) fn frames_at(&self, now: Instant) -> Instant {
        next_multiple(self.relay_period, now.checked_sub(GRACE).unwrap_or(now))
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::ids::Epoch;

    use super::*;

    const STANDBY: AssignedRole = AssignedRole::Standby { epoch: Epoch(1) };

    #[test]
    fn only_a_standby_whose_server_does_not_wait_for_it_reads_less_often() {
        let read_ms =
            |role, streams, is_interactive| Pace::of(role, streams, false, is_interactive).read_period.as_millis();
        assert_eq!([1, 3, 500].map(|streams| read_ms(STANDBY, streams, false)), [25, 50, 50]);
        assert_eq!([read_ms(STANDBY, 1, true), read_ms(AssignedRole::Owner { epoch: Epoch(1) }, 500, false)], [2, 2]);
        assert_eq!(Pace::of(STANDBY, 1, true, false), Pace::of(STANDBY, 500, false, false));
    }

    #[test]
    fn frames_are_relayed_in_the_period_in_which_they_were_read() {
        let pace = Pace::of(STANDBY, 1, false, false);
        let read_at = next_multiple(pace.read_period, Instant::now() + GRACE);
        assert_eq!(pace.frames_at(read_at + Duration::from_millis(2)), read_at);
        assert_eq!(pace.frames_at(read_at + Duration::from_millis(4)), read_at + pace.relay_period);
    }
}
