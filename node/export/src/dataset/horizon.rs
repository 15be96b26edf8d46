//! Decides which parts of a market are due, and says how long Kafka can still supply them. Pure.

use std::{ops::Range, time::Duration};

use super::{
    days::{self, Day, Reach},
    parts::{Part, Parts},
};
use crate::{layout::Layout, row::Time};

/// The times from which a round is planned.
pub(super) struct Times {
    /// The period that the command asks for.
    pub(super) from_ms: Option<u64>,
    pub(super) to_ms: u64,
    /// From the creation of the first connector to the end of the last.
    pub(super) recording: Range<u64>,
    /// The time of the oldest record, if retention has removed earlier records.
    pub(super) oldest_ms: Option<u64>,
    pub(super) now_ms: u64,
}

pub(super) struct Horizon {
    layout: Layout,
    /// The finished parts that are asked for.
    pub(super) due: Range<u64>,
    /// Further parts will be due.
    is_running: bool,
    /// When the recording began, unless the dataset has an earlier part.
    pub(super) began_ms: Option<u64>,
    /// Since when Kafka has all records, and for how long it keeps them.
    pub(super) retained_ms: u64,
    pub(super) kept_ms: Option<u64>,
    /// The last round has written all that can be written.
    pub(super) is_up_to_date: bool,
}

impl Horizon {
    pub(super) fn new(layout: Layout) -> Self {
        Self {
            layout,
            due: 0..0,
            is_running: false,
            began_ms: None,
            retained_ms: 0,
            kept_ms: None,
            is_up_to_date: false,
        }
    }

    /// Plans a round. Returns the period that the round must judge, which includes the existing parts even if they are not asked for.
    pub(super) fn advance(&mut self, parts: &Parts, times: &Times) -> Range<u64> {
        let (layout, created_ms, now_ms) = (self.layout, times.recording.start, times.now_ms);
        let available_ms = times.oldest_ms.unwrap_or(0).max(created_ms);
        let stored =
            parts.keys().next().zip(parts.keys().next_back()).map(|(first, last)| *first..layout.period(*last).end);
        let earliest_ms = available_ms.min(stored.as_ref().map_or(u64::MAX, |it| it.start));
        let from_ms = times.from_ms.map_or(earliest_ms, |ms| ms.max(created_ms));
        let to_ms = times.to_ms.min(times.recording.end);
        self.due = layout.floor(from_ms)..layout.ceil(to_ms).min(layout.floor(now_ms));
        self.is_running = to_ms > self.due.end || to_ms >= now_ms;
        let stored = stored.unwrap_or(self.due.clone());
        self.began_ms = (stored.start >= layout.floor(created_ms)).then_some(created_ms);
        self.retained_ms = layout.floor(available_ms.min(stored.end));
        self.retained_ms.max(self.due.start.min(stored.start)).max(created_ms)..self.due.end.max(stored.end).min(now_ms)
    }

    pub(super) fn days(&self, parts: &Parts) -> Vec<Day> {
        let from_ms = if self.is_up_to_date { u64::MAX } else { self.retained_ms };
        days::days(self.layout, parts, &self.due, Reach::From(from_ms))
    }

    /// Returns the start of the oldest part that Kafka still has, and that is missing, unfinished, or may be filled.
    fn lacking_ms(&self, parts: &Parts) -> u64 {
        let is_lacking = |start_ms: &u64| {
            let intact = parts.get(start_ms).filter(|part| part.damage.is_none());
            intact.map_or(!self.is_up_to_date, Part::can_improve)
        };
        let retained = self.layout.ceil(self.retained_ms).max(self.due.start)..self.due.end;
        self.layout.starts(&retained).find(is_lacking).unwrap_or(self.due.end)
    }

    /// Returns a warning if the records that the dataset lacks will have used half of their time in Kafka when the next part ends.
    pub(super) fn warning(&self, parts: &Parts, now_ms: u64) -> Option<String> {
        let lacking_ms = self.lacking_ms(parts);
        // Nothing more is due of a period that has ended.
        let kept_ms = self.kept_ms.filter(|_| lacking_ms < self.due.end || self.is_running)?;
        (self.layout.ceil(now_ms).saturating_sub(lacking_ms) >= kept_ms / 2).then(|| {
            format!(
                "Kafka keeps its records for about {}, and the dataset is not finished from {} on. Those records can be removed from \
                 {} on; export more often, or raise the topic's retention",
                length(kept_ms),
                Time::ms(lacking_ms),
                Time::ms(lacking_ms.saturating_add(kept_ms))
            )
        })
    }

    /// Returns what a user should know after a single run.
    pub(super) fn notes(&self, parts: &Parts) -> Vec<String> {
        let first = self.due.is_empty().then(|| format!("no part of {} is finished yet", self.layout));
        let again = self.kept_ms.map(|kept_ms| {
            let (kept, until) = (length(kept_ms), Time::ms(self.lacking_ms(parts).saturating_add(kept_ms)));
            format!("Kafka keeps its records for about {kept}, so export again well before {until}")
        });
        [first, again].into_iter().flatten().filter(|_| self.is_running).collect()
    }
}

fn length(ms: u64) -> String {
    let unit_ms = if ms < 3_600_000 { 1_000 } else { 3_600_000 };
    humantime::format_duration(Duration::from_millis(ms - ms % unit_ms)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn a_round_covers_the_finished_parts_that_kafka_has_and_the_stored_parts() {
        let mut horizon = Horizon::new(Layout::parse("1h").unwrap());
        let now_ms = 10 * HOUR + 5;
        let times = Times { from_ms: None, to_ms: now_ms, recording: HOUR + 7..u64::MAX, oldest_ms: None, now_ms };
        assert_eq!(horizon.advance(&Parts::new(), &times), HOUR + 7..10 * HOUR);
        assert_eq!((horizon.due.clone(), horizon.began_ms), (HOUR..10 * HOUR, Some(HOUR + 7)));

        let parts = Parts::from_iter([2, 3, 4].map(|hour| (hour * HOUR, Part::default())));
        let times = Times { from_ms: Some(8 * HOUR), oldest_ms: Some(3 * HOUR + 1), ..times };
        assert_eq!(horizon.advance(&parts, &times), 3 * HOUR..10 * HOUR);
        assert_eq!(horizon.due, 8 * HOUR..10 * HOUR);

        // The part from 08:00 is missing, and the next part ends three hours later.
        let warns = [6 * HOUR, 7 * HOUR].map(|kept_ms| {
            horizon.kept_ms = Some(kept_ms);
            horizon.warning(&parts, now_ms).is_some()
        });
        assert_eq!(warns, [true, false]);
    }
}
