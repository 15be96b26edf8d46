//! Checks filled gaps against the sequence numbers that the topic has.
//!
//! An answer by time or cursor can join the topic at both ends and still lack a quiet channel's messages. That shows only at the
//! channel's next record, possibly under another owner. So each channel's numbers are stored with the positions, and a hole in
//! them that touches a filled gap becomes a gap of its own.

use std::{ops::Range, sync::Arc};

use super::{FillContext, Filler, job::Purpose};
use crate::{
    gaps::sequence::SequenceReport,
    history::{ChannelNumbers, Intervals, NumberRun, Symbol},
};

/// The lowest runs beyond this many are forgotten, so that the stored positions stay small.
const RUNS_MAX: usize = 16;

/// Numbers that the topic lacks, and the times between which they were sent.
#[derive(Debug, PartialEq, Eq)]
struct Hole {
    numbers: Range<u64>,
    sent_ms: (u64, u64),
}

impl ChannelNumbers {
    /// Adds a run, in any order.
    pub(super) fn add(&mut self, mut start: u64, mut run: NumberRun) {
        while let Some((first, other)) = self.runs.range(..=run.end).next_back().map(|(first, other)| (*first, *other))
            && other.end >= start
        {
            self.runs.remove(&first);
            start = start.min(first);
            run.end = run.end.max(other.end);
            run.first_ms = run.first_ms.min(other.first_ms);
            run.last_ms = run.last_ms.max(other.last_ms);
        }
        self.runs.insert(start, run);
    }

    /// Adds the newest message of a subscription. If it neither rises nor fills a hole, the numbers have started again.
    pub(super) fn add_newest(&mut self, start: u64, run: NumberRun) {
        if self.runs.range(..=start).next_back().is_none_or(|(_, lower)| lower.end >= run.end) {
            self.runs.clear();
        }
        self.add(start, run);
        while self.runs.len() > RUNS_MAX {
            self.runs.pop_first();
        }
    }

    /// Returns the holes whose times are known.
    fn holes(&self) -> impl Iterator<Item = Hole> {
        let mut from_ms = 0;
        self.runs.values().zip(self.runs.keys().skip(1)).filter_map(move |(lower, start)| {
            from_ms = lower.last_ms.max(from_ms);
            let to_ms = self.runs.range(start..).take(RUNS_MAX).map(|(_, higher)| higher.first_ms).min()?;
            (0 < from_ms && from_ms <= to_ms).then_some(Hole { numbers: lower.end..*start, sent_ms: (from_ms, to_ms) })
        })
    }
}

impl Filler {
    /// Dates a filled message if its own time lies in the gap. Its channel may have no delivered record that bounds a hole above it.
    pub(super) fn date_filled(&mut self, message: &[u8], written_ms: u64) -> Option<()> {
        let job =
            self.round.as_ref().map(|round| &round.job).filter(|job| !matches!(job.purpose, Purpose::Manual(_)))?;
        let (name, range) = self.tracker.classifier.numbers(message)?;
        let channel = self.tracker.latest.channels.get_mut(&name)?;
        let (from_ms, to_ms) = job.period_ms;
        let run = NumberRun { end: range.to.saturating_add(1), first_ms: written_ms, last_ms: from_ms };
        (from_ms..to_ms).contains(&self.rules.time.as_ref()?.read(message)?).then(|| channel.add(range.from, run))
    }

    /// Reports the numbers that a filled gap may lack, unless an open gap lists them.
    pub(super) fn report_holes(&mut self, context: &mut FillContext<'_>) {
        let (positions, expectation) = (&self.tracker.latest, self.expectation(context));
        let archived = positions.channels.iter().filter(|(_, channel)| expectation.is_archived(channel.kind));
        let holes = archived.flat_map(|(name, channel)| channel.holes().map(|hole| (Arc::clone(name), hole)));
        let gaps = &context.owner.recorder.gaps;
        let filled: Intervals =
            gaps.iter().filter(|(_, gap)| gap.record.filled).map(|(_, gap)| gap.record.period()).collect();
        let is_called_filled = |(_, Hole { sent_ms: (from_ms, to_ms), .. }): &(Symbol, Hole)| {
            *from_ms >= positions.exact_since_ms && filled.within(*from_ms..*to_ms).next().is_some()
        };
        let mut unlisted = Vec::new();
        for (name, Hole { numbers, sent_ms }) in holes.filter(is_called_filled).collect::<Vec<_>>() {
            if let Some(channel) = self.tracker.latest.channels.get_mut(&name) {
                channel.add(numbers.start, NumberRun { end: numbers.end, first_ms: sent_ms.1, last_ms: sent_ms.0 });
            }
            let mut listed = gaps.open().filter_map(|(_, gap)| gap.record.numbers.get(&name));
            if !listed.any(|listed| listed.covers(numbers.clone())) {
                unlisted.push((name, numbers, sent_ms));
            }
        }
        if let Some(report) = SequenceReport::of_missing(unlisted) {
            context.reporter.numbers(report, context.now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(records: &[(u64, u64)]) -> ChannelNumbers {
        let mut channel = ChannelNumbers::default();
        for (number, at_ms) in records {
            channel.add_newest(*number, NumberRun { end: number + 1, first_ms: *at_ms, last_ms: *at_ms });
        }
        channel
    }

    fn fill(channel: &mut ChannelNumbers, number: u64) {
        channel.add(number, NumberRun { end: number + 1, first_ms: 900, last_ms: 0 });
    }

    fn holes(channel: &ChannelNumbers) -> Vec<(Range<u64>, (u64, u64))> {
        channel.holes().map(|hole| (hole.numbers, hole.sent_ms)).collect()
    }

    #[test]
    fn a_hole_lies_between_the_delivered_records_around_it_whenever_a_fill_was_written() {
        let mut channel = delivered(&[(4, 40), (5, 50), (9, 90), (10, 100)]);
        fill(&mut channel, 7);
        assert_eq!(holes(&channel), [(6..7, (50, 90)), (8..9, (50, 90))]);
        fill(&mut channel, 6);
        fill(&mut channel, 8);
        assert_eq!(holes(&channel), []);
    }

    #[test]
    fn numbers_below_all_delivered_ones_leave_a_hole_only_if_they_belong_to_a_gap() {
        let mut channel = delivered(&[(13, 130)]);
        fill(&mut channel, 10);
        assert_eq!(holes(&channel), []);
        channel.add(10, NumberRun { end: 11, first_ms: 900, last_ms: 95 });
        assert_eq!(holes(&channel), [(11..13, (95, 130))]);
    }

    #[test]
    fn numbers_that_start_again_begin_a_new_count() {
        assert_eq!(holes(&delivered(&[(3, 10), (4, 20), (1, 30), (2, 40), (4, 50)])), [(3..4, (40, 50))]);
        assert_eq!(holes(&delivered(&[(1, 10), (2, 20), (1, 30), (3, 40)])), [(2..3, (30, 40))]);
    }
}
