//! Notes where an owner has written records late, so that a reader of an old period can skip the rest of the topic. Pure.

use std::ops::Range;

use super::{Checkpoint, LATE_MS, LateRecords, TopicOffsets};

/// A checkpoint has at most this many entries, and about this many offsets in them. The last entry grows to take the rest.
const ENTRIES_MAX: usize = 64;
const OFFSETS_MAX: usize = 4_096;

/// What has been committed since the last checkpoint, and the entries of the current part.
#[derive(Debug, Default)]
pub(crate) struct LateLog {
    entries: Vec<LateRecords>,
    /// The end offsets of the last checkpoint, and the time through which the stream was complete then.
    last: Option<(TopicOffsets, Option<u64>)>,
    /// The earliest receive time of the new records, and the period of those that have come from an archive.
    received_ms: Option<u64>,
    filled: Option<Range<u64>>,
}

fn including(known: Option<Range<u64>>, period: Range<u64>) -> Range<u64> {
    known.map_or(period.clone(), |known| known.start.min(period.start)..known.end.max(period.end))
}

impl LateLog {
    pub(crate) fn note_received(&mut self, received_ms: u64) {
        self.received_ms = Some(self.received_ms.map_or(received_ms, |known_ms| known_ms.min(received_ms)));
    }

    /// Notes a record from an archive. Without a time of its own, its message can be of any earlier time.
    pub(crate) fn note_filled(&mut self, event_ms: Option<u64>, received_ms: u64) {
        let period = event_ms.map_or(0..received_ms, |at_ms| at_ms..at_ms.saturating_add(1));
        self.filled = Some(including(self.filled.take(), period));
    }

    /// Returns the entries for the next checkpoint. The epoch's first checkpoint continues the stream from `inherited_ms`.
    pub(crate) fn entries(&mut self, next: &Checkpoint, inherited_ms: Option<u64>) -> Vec<LateRecords> {
        let last = self.last.replace((next.end_offsets.clone(), next.through_ms));
        let (start_offsets, through_ms) = last.unwrap_or_else(|| (next.start_offsets.clone(), None));
        let now_ms = next.at_ms.saturating_add(next.clock_ahead_ms.unwrap_or(0).min(0).unsigned_abs());
        let since_ms = self.received_ms.take().map(|ms| through_ms.or(inherited_ms).map_or(ms, |other| other.min(ms)));
        let delayed = since_ms.filter(|since_ms| since_ms.saturating_add(LATE_MS) < now_ms).map(|ms| ms..now_ms);
        let filled = self.filled.take();
        if let Some(period) = delayed.map(|delayed| including(filled.clone(), delayed)).or(filled) {
            let (count, offsets) = (self.entries.len(), next.end_offsets.values().map(|it| it.len()).sum::<usize>());
            let is_full = count >= ENTRIES_MAX || count * offsets >= OFFSETS_MAX;
            let earlier = self.entries.pop_if(|last| is_full || last.end_offsets == start_offsets);
            let period = including(earlier.as_ref().map(|it| it.from_ms..it.to_ms), period);
            self.entries.push(LateRecords {
                from_ms: period.start,
                to_ms: period.end,
                start_offsets: earlier.map_or(start_offsets, |it| it.start_offsets),
                end_offsets: next.end_offsets.clone(),
            });
        }
        self.entries.clone()
    }

    pub(crate) fn begin_part(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the entries of a checkpoint at this minute, each as its period in minutes and its offsets. A minute has 100 offsets.
    fn entries(log: &mut LateLog, minute: u64, through_minute: u64) -> Vec<(Range<u64>, Range<i64>)> {
        let next = Checkpoint {
            at_ms: minute * 60_000,
            through_ms: Some(through_minute * 60_000),
            end_offsets: [("t".to_owned(), [(0, minute.cast_signed() * 100)].into())].into(),
            ..Checkpoint::default()
        };
        let short = |it: LateRecords| {
            (it.from_ms / 60_000..it.to_ms / 60_000, it.start_offsets["t"][&0]..it.end_offsets["t"][&0])
        };
        log.entries(&next, None).into_iter().map(short).collect()
    }

    #[test]
    fn fills_and_delayed_records_are_listed_and_timely_records_are_not() {
        let mut log = LateLog::default();
        entries(&mut log, 100, 100);
        log.note_received(100 * 60_000);
        assert_eq!(entries(&mut log, 101, 101), []);
        for minute in [102, 103] {
            log.note_filled(Some((minute - 90) * 60_000), minute * 60_000);
            entries(&mut log, minute, minute);
        }
        assert_eq!(entries(&mut log, 120, 103), [(12..13, 10_100..10_300)], "an outage without records adds nothing");
        log.note_received(120 * 60_000);
        assert_eq!(entries(&mut log, 121, 121), [(12..13, 10_100..10_300), (103..121, 12_000..12_100)]);
        log.begin_part();
        log.note_filled(None, 122 * 60_000);
        assert_eq!(entries(&mut log, 122, 122), [(0..122, 12_100..12_200)]);
    }

    #[test]
    fn the_last_entry_takes_all_further_fills_of_a_part() {
        let mut log = LateLog::default();
        entries(&mut log, 1, 1);
        for minute in 2..=300 {
            if minute % 2 == 0 {
                log.note_filled(Some(minute * 60_000), minute * 60_000);
            }
            entries(&mut log, minute, minute);
        }
        let all = entries(&mut log, 301, 301);
        assert_eq!((all.len(), all.last()), (ENTRIES_MAX, Some(&(128..300, 12_700..30_000))));
    }
}
