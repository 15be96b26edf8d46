//! Pauses and surges of the whole feed. A pause stops the common schedule, but delayed paths still send what was due
//! before it. The verifier uses the inverse calculation to find a message's due time. Pure: the caller passes the time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Maximum number of pauses and surges. Further ones are refused.
const RATE_PERIODS_MAX: usize = 1_000;

/// A pause or a surge, in milliseconds since message 0 was due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RatePeriod {
    pub from_ms: u64,
    /// None while it is in progress.
    pub to_ms: Option<u64>,
    /// Multiplier of the normal rate; 0 is a pause.
    pub times: u16,
}

/// All pauses and surges so far, in order and without overlaps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Tempo(Vec<RatePeriod>);

impl Tempo {
    /// Starts a pause or surge. Returns false if one is in progress or the limit has been reached.
    pub(super) fn begin(&mut self, elapsed: Duration, times: u16) -> bool {
        let may = self.0.len() < RATE_PERIODS_MAX && self.0.last().is_none_or(|last| last.to_ms.is_some());
        if may {
            self.0.push(RatePeriod { from_ms: next_ms(elapsed), to_ms: None, times });
        }
        may
    }

    /// Ends the current pause or surge. Returns false if there is none.
    pub(super) fn end(&mut self, elapsed: Duration) -> bool {
        let open = self.0.last_mut().filter(|last| last.to_ms.is_none());
        open.map(|last| last.to_ms = Some(next_ms(elapsed).max(last.from_ms))).is_some()
    }

    /// Converts `elapsed` to the time that the schedule would need at its normal rate to reach the same position.
    pub(super) fn active(&self, elapsed: Duration) -> Duration {
        self.0.iter().fold(elapsed, |active, spell| {
            let to = spell.to_ms.map_or(elapsed, Duration::from_millis).min(elapsed);
            let lasted = to.saturating_sub(Duration::from_millis(spell.from_ms));
            (active + lasted * spell.times.into()).saturating_sub(lasted)
        })
    }

    /// The inverse of `active`, in milliseconds.
    fn wall_ms(&self, active_ms: u64) -> u64 {
        let mut ms = active_ms;
        for &RatePeriod { from_ms, to_ms, times } in &self.0 {
            let Some(into_ms) = ms.checked_sub(from_ms) else { break };
            let behind = |to_ms: u64| Some(to_ms + into_ms.checked_sub((to_ms - from_ms) * u64::from(times))?);
            match to_ms.and_then(behind) {
                Some(later_ms) => ms = later_ms,
                None => return from_ms + into_ms / u64::from(times.max(1)),
            }
        }
        ms
    }
}

/// Rounds up to a millisecond, so that all paths send what one of them has already sent in this millisecond.
fn next_ms(elapsed: Duration) -> u64 {
    elapsed.as_micros().div_ceil(1_000) as u64
}

/// The due times of all messages.
#[derive(Debug, Clone, PartialEq)]
pub struct Timetable {
    /// Due time of message 0, in milliseconds since 1970.
    pub began_at_ms: u64,
    pub messages_per_second: f64,
    pub tempo: Tempo,
}

impl Timetable {
    /// Returns the due time of message `n`, in milliseconds since 1970.
    pub fn due_ms(&self, n: u64) -> u64 {
        let active_ms = (n as f64 * 1_000.0 / self.messages_per_second) as u64;
        self.began_at_ms + self.tempo.wall_ms(active_ms)
    }

    /// Returns the time at which message `n` was sent on the first path, in milliseconds since 1970. A message is sent at
    /// the end of its interval, which on a slow feed is seconds after `due_ms`.
    pub fn sent_ms(&self, n: u64) -> u64 {
        self.due_ms(n.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_schedule_stops_during_a_pause_and_resumes_at_the_same_position() {
        let mut tempo = Tempo::default();
        assert!(!tempo.end(ms(50)));
        assert!(tempo.begin(ms(100), 0) && !tempo.begin(ms(110), 0));
        assert_eq!((tempo.active(ms(90)), tempo.active(ms(500))), (ms(90), ms(100)));
        assert!(tempo.end(ms(400)) && tempo.begin(ms(600), 0));
        // A delayed path queries a past time: at 350 the pause was in progress.
        assert_eq!([350, 450, 700].map(|at| tempo.active(ms(at))), [ms(100), ms(150), ms(300)]);
    }

    #[test]
    fn a_message_is_due_when_the_schedule_reaches_it() {
        let mut tempo = Tempo::default();
        assert!(tempo.begin(ms(100), 0) && tempo.end(ms(400)) && tempo.begin(ms(600), 0) && tempo.end(ms(1_000)));
        let table = Timetable { began_at_ms: 10_000, messages_per_second: 1_000.0, tempo };
        assert_eq!([0, 99, 150, 350].map(|n| table.due_ms(n)), [10_000, 10_099, 10_450, 11_050]);
    }

    #[test]
    fn a_slow_message_is_sent_at_the_end_of_its_interval() {
        let table = Timetable { began_at_ms: 0, messages_per_second: 0.5, tempo: Tempo::default() };
        assert_eq!([0, 1].map(|n| table.sent_ms(n)), [2_000, 4_000]);
    }

    #[test]
    fn a_surge_sends_the_same_messages_sooner() {
        let mut tempo = Tempo::default();
        assert!(tempo.begin(ms(100), 10) && tempo.end(ms(200)) && tempo.begin(ms(300), 2));
        let wall = [50, 150, 250, 400];
        let active = [50, 600, 1_150, 1_400];
        assert_eq!(wall.map(|at| tempo.active(ms(at))), active.map(ms));
        assert_eq!(active.map(|at| tempo.wall_ms(at)), wall);
    }

    #[test]
    fn the_number_of_pauses_and_surges_is_bounded() {
        let mut tempo = Tempo::default();
        let began = (0..2_000).filter(|n| tempo.begin(ms(*n), 0) && tempo.end(ms(*n))).count();
        assert_eq!(began, RATE_PERIODS_MAX);
    }
}
