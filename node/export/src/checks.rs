//! Checks the records and the rows themselves, without the logic of the verdict (docs/export.md). Pure.
//!
//! A failed check means that the topic is not what its checkpoints say.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use twinfeed_kafka::{kafka::record::Stamp, verdict::StreamEvidence};
use twinfeed_writer::{
    completeness::GapCause,
    history::{Checkpoint, GapRecord, Intervals},
};

use super::{ranges::Ranges, row::Time, stream::Number};

/// The times of neighbouring records, or of neighbouring numbers, may go back by this much.
const DISORDER_MS: u64 = 2_000;
/// Expected records that lie within this time share an entry.
const JOINED_MS: u64 = 250;

/// Follows the sequences in the headers of one stream's records.
#[derive(Default)]
pub(super) struct RecordCheck {
    /// A bit for each sequence, by the epoch and the higher bits.
    seen: HashMap<(u64, u64), u64>,
    /// The epoch, the sequence and the time of each partition's last record in the present topic.
    topic: String,
    last: HashMap<i32, (u64, u64, u64)>,
    /// The records that a later one of their partition accounts for, and that may not have been seen yet.
    expected: Vec<Expected>,
    counts: BTreeMap<u64, u64>,
    filled: u64,
    repeated_ms: Option<u64>,
}

/// Some records of one key of `RecordCheck::seen`, and the time in which they lie. In a topic with several partitions, most records
/// are expected before they are seen.
struct Expected {
    key: (u64, u64),
    bits: u64,
    time: Range<u64>,
}

impl Expected {
    fn is_missing(&self, seen: &HashMap<(u64, u64), u64>) -> bool {
        self.bits & !seen.get(&self.key).copied().unwrap_or(0) != 0
    }
}

impl RecordCheck {
    fn expect(&mut self, epoch: u64, sequence: u64, time: Range<u64>) {
        let (key, bits) = ((epoch, sequence / 64), 1 << (sequence % 64));
        let both = |last: &Expected| last.time.start.min(time.start)..last.time.end.max(time.end);
        if let Some(last) =
            self.expected.last_mut().filter(|it| it.key == key && both(it).end - both(it).start <= JOINED_MS)
        {
            (last.bits, last.time) = (last.bits | bits, both(last));
            return;
        }
        if self.expected.len() == self.expected.capacity() {
            self.expected.retain(|it| it.is_missing(&self.seen));
            self.expected.reserve(self.expected.len());
        }
        self.expected.push(Expected { key, bits, time });
    }

    /// Takes a partition's next record, whose message is of the time `at_ms`. `is_exported` says whether it is in the file.
    pub(super) fn note(&mut self, (topic, partition): (&str, i32), stamp: &Stamp, at_ms: u64, is_exported: bool) {
        let Stamp { epoch, sequence, accounts_from, .. } = *stamp;
        if self.topic != topic {
            (self.topic, self.last) = (topic.to_owned(), HashMap::new());
        }
        let bits = self.seen.entry((epoch, sequence / 64)).or_default();
        let is_repeated = stamp.sub_index == 0 && *bits & (1 << (sequence % 64)) != 0;
        *bits |= 1 << (sequence % 64);
        if is_repeated {
            self.repeated_ms = self.repeated_ms.or(is_exported.then_some(at_ms));
            return;
        }
        *self.counts.entry(epoch).or_default() += 1;
        self.filled += u64::from(stamp.subscription == 0);
        let received_ms = stamp.received_at_ns / 1_000_000;
        if let Some((last_epoch, last, last_ms)) = self.last.insert(partition, (epoch, sequence, received_ms))
            && accounts_from > if last_epoch == epoch { last + 1 } else { 1 }
        {
            self.expect(epoch, accounts_from - 1, last_ms.min(received_ms)..last_ms.max(received_ms) + 1);
        }
    }

    /// Notes that the next record of a partition, or of every partition, does not follow the last one that was taken.
    pub(super) fn skip(&mut self, partition: Option<i32>) {
        self.last.retain(|known, _| partition.is_some_and(|partition| *known != partition));
    }

    /// Returns how the records at the offsets `read` contradict the evidence about a period. `has_skipped` says whether those leave
    /// out later records.
    pub(super) fn contradiction(
        &self,
        evidence: &StreamEvidence,
        period: &Range<u64>,
        read: &Ranges,
        has_skipped: bool,
    ) -> Option<String> {
        if let Some(at_ms) = self.repeated_ms {
            return Some(format!("the topic has a record of {} twice", Time::ms(at_ms)));
        }
        let gaps = || evidence.coverage.history.gaps().map(|(gap, _)| gap);
        let skips_records = |cause| {
            use GapCause::{BufferFull, KafkaLostRecords, RecordRejected, SpillDamaged, Unknown};
            matches!(cause, BufferFull | KafkaLostRecords | RecordRejected | SpillDamaged | Unknown)
        };
        let skipped: Intervals =
            gaps().filter(|gap| skips_records(gap.cause)).map(|gap| widened(&gap.period())).collect();
        let missing = self.expected.iter().filter(|it| it.is_missing(&self.seen));
        let explained: Vec<u64> = missing.clone().map(|it| it.key.0).collect();
        // A filled record of the period can lie anywhere after it.
        let is_read = |gap: &&GapRecord| gap.to_ms > period.start && (!has_skipped || gap.from_ms < period.end);
        let filled = || gaps().filter(is_read).filter(|gap| gap.written > 0);
        let lacks_filled =
            filled().any(|gap| gap.from_ms < period.end) && self.filled < filled().map(|gap| gap.written).sum::<u64>();
        let concerns_period =
            |time: &Range<u64>| period.start < widened(time).end && (lacks_filled || widened(time).start < period.end);
        let mut times = missing.map(|it| &it.time);
        if let Some(time) = times.find(|it| concerns_period(it) && skipped.within((*it).clone()).next().is_none()) {
            return Some(format!(
                "the topic lacks a record from between {} and {}",
                Time::ms(time.start),
                Time::ms(time.end)
            ));
        }
        let is_countable = skipped.is_empty() && evidence.stream.revisions.iter().all(|it| it.writes_all);
        let checkpoints = &evidence.coverage.history.checkpoints;
        let mut firsts =
            checkpoints.values().filter(|it| is_countable && it.part == 1 && !explained.contains(&it.epoch));
        firsts.find_map(|first| {
            let parts = || checkpoints.range((first.epoch, 1)..=(first.epoch, u32::MAX)).map(|(_, it)| it);
            let is_in_period = |it: &Checkpoint| it.complete.within(period.clone()).next().is_some();
            let is_read = |it: &Checkpoint| {
                let mut partitions =
                    it.end_offsets.iter().flat_map(|(topic, ends)| ends.iter().map(move |it| (topic, it)));
                partitions.all(|(topic, (partition, end))| {
                    let own = first.start_offsets.get(topic).and_then(|it| it.get(partition)).copied().unwrap_or(0);
                    read.covers(topic, *partition, own..*end)
                })
            };
            let (found, counted) =
                (self.counts.get(&first.epoch).copied().unwrap_or(0), parts().map(|it| it.records).sum::<u64>());
            (found < counted && parts().any(is_in_period) && parts().all(is_read))
                .then(|| format!("the topic has {found} of the {counted} records of epoch {}", first.epoch))
        })
    }
}

fn widened(time: &Range<u64>) -> Range<u64> {
    time.start.saturating_sub(DISORDER_MS)..time.end.saturating_add(DISORDER_MS)
}

/// Follows the venue's own sequence numbers in one symbol's rows.
#[derive(Default)]
pub(super) struct NumberCheck {
    /// By channel and first number: the last number of a run, and the times of its first and its last row.
    runs: BTreeMap<Number, (u64, u64, u64)>,
    repeated: Option<u64>,
}

impl NumberCheck {
    pub(super) fn note(&mut self, (channel, number): Number, at_ms: u64) {
        match self.runs.range_mut((channel, 0)..=(channel, number)).next_back() {
            Some((_, (last, _, last_ms))) if last.saturating_add(1) == number => (*last, *last_ms) = (number, at_ms),
            // At a later time, the numbers have started again.
            Some((_, (last, _, last_ms))) if number <= *last => {
                self.repeated = self.repeated.or((at_ms <= *last_ms).then_some(number));
            }
            _ => drop(self.runs.insert((channel, number), (number, at_ms, at_ms))),
        }
    }

    /// Returns what is wrong with the numbers. `is_certain` says whether all messages of a time should be among the rows.
    pub(super) fn contradiction(&self, is_certain: impl Fn(Range<u64>) -> bool) -> Option<String> {
        let repeated = self.repeated.map(|number| format!("has the number {number} twice"));
        let mut pairs = self.runs.iter().zip(self.runs.iter().skip(1));
        repeated.or_else(|| {
            pairs.find_map(|(((channel, _), (last, _, last_ms)), ((next_channel, next), (_, next_ms, _)))| {
                let is_hole = channel == next_channel && *next > last + 1 && *last_ms <= next_ms + DISORDER_MS;
                (is_hole && is_certain(widened(&(*last_ms.min(next_ms)..*next_ms.max(last_ms)))))
                    .then(|| format!("lacks the numbers {} to {}", last + 1, next - 1))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(rows: &[(u64, u64)]) -> Option<String> {
        let mut check = NumberCheck::default();
        rows.iter().for_each(|(number, at_s)| check.note((0, *number), at_s * 1_000));
        check.contradiction(|time| time.start >= 10_000)
    }

    #[test]
    fn the_records_of_several_partitions_take_no_memory_once_they_are_seen() {
        let mut check = RecordCheck::default();
        // Each partition is fetched in turn, and one record is missing.
        for (batch, partition) in (0..100).flat_map(|batch| (0..3).map(move |partition| (batch, partition))) {
            for sequence in (batch * 3_000 + 1 + partition..).step_by(3).take(1_000).filter(|it| *it != 150_001) {
                let stamp = Stamp::decode(&[3; 103]).unwrap();
                let stamp = Stamp { epoch: 1, sequence, accounts_from: sequence, sub_index: 0, ..stamp };
                check.note(("t", partition as i32), &stamp, 0, true);
            }
        }
        let missing = check.expected.iter().filter(|it| it.is_missing(&check.seen)).map(|it| it.key);
        assert_eq!(Vec::from_iter(missing), [(1, 150_001 / 64)]);
        assert!(check.expected.capacity() < 1_000, "{}", check.expected.capacity());
    }

    #[test]
    fn a_hole_or_a_repeat_counts_but_a_late_number_and_a_new_start_do_not() {
        assert_eq!(numbers(&[(1, 20), (2, 21), (5, 22)]).unwrap(), "lacks the numbers 3 to 4");
        assert_eq!(numbers(&[(1, 20), (2, 21), (2, 21)]).unwrap(), "has the number 2 twice");
        assert_eq!(numbers(&[(1, 20), (3, 21), (2, 21), (4, 22)]), None);
        assert_eq!(numbers(&[(70, 20), (71, 21), (1, 60), (2, 61)]), None);
        assert_eq!(numbers(&[(1, 20), (2, 21), (1, 60), (2, 61)]), None);
        assert_eq!(numbers(&[(1, 11), (5, 22)]), None, "the hole may lie before the period");
    }
}
