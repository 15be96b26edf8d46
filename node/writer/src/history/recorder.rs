//! Decides what an owner writes to the checkpoint topic, and when.
//!
//! Every record states something about data that is already committed, so it is true however late it arrives.

use std::{collections::BTreeMap, ops::Range};

use super::{
    Checkpoint, GapRecord, History, HistoryEntry, Intervals, KafkaTime, ListedGap, SymbolList,
    gap_list::GapList,
    late::LateLog,
    lists::{ListLog, symbols_during},
};
use crate::{Backoff, completeness::GapCause};

const INTERVAL_MS: u64 = 60_000;
/// The time between two writes while gaps change.
const PAUSE_MS: u64 = 1_000;
const RETRY: Backoff = Backoff::from_millis(1_000, INTERVAL_MS);
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// A part with this many gaps, or lists of symbols, ends before its day does, so that a checkpoint stays small.
const GAPS_PER_PART_MAX: usize = 128;
const LISTS_PER_PART_MAX: usize = 4;
/// The number of periods that are copied from the headers, and of records that wait while the topic refuses them.
const COPIED_PERIODS_MAX: usize = 4_096;
const WAITING_MAX: usize = 16_384;

/// Kafka's answer to a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The offset of the last record. If it is lower than an earlier one, the topic has been created again.
    pub offset: i64,
    /// `None` if the topic keeps the producer's timestamps.
    pub time: Option<KafkaTime>,
    /// Set if the checkpoint topic has fewer replicas than the stream's topic, to both numbers.
    pub too_few_replicas: Option<[usize; 2]>,
}

#[derive(Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) gaps: GapList,
    pub(crate) lists: ListLog,
    pub(crate) late: LateLog,
    /// The fields of the current part that last from one checkpoint to the next.
    pub(crate) part: Checkpoint,
    /// The part calls no earlier time complete. `None` until the stream has begun.
    pub(crate) from_ms: Option<u64>,
    /// When the stream began, if a checkpoint of any epoch says so.
    pub(crate) began_ms: Option<u64>,
    /// The periods of the gaps that have been reported during the part, or that reach into it.
    excluded: Intervals,
    /// Those gaps, by their ids. `gaps` forgets the old ones.
    listed: BTreeMap<u64, ListedGap>,
    /// The records that are to be written, by their keys, and those of the write in flight.
    waiting: BTreeMap<String, HistoryEntry>,
    in_flight: Option<Vec<HistoryEntry>>,
    /// When the next checkpoint is due, and the earliest time of any write.
    due_ms: u64,
    not_before_ms: u64,
    failures: u32,
    /// A write has succeeded, so this node's clock has been compared with Kafka's if that is possible.
    is_answered: bool,
    last_offset: Option<i64>,
    /// Checkpoints that Kafka has confirmed cover the time before this one.
    recorded_ms: u64,
    /// The write in flight has a gap.
    is_writing_gaps: bool,
    has_claimed: bool,
    /// Why the last write has failed.
    pub(crate) problem: Option<String>,
    pub(crate) too_few_replicas: Option<[usize; 2]>,
}

impl Recorder {
    pub(crate) fn new(part: Checkpoint, from_ms: Option<u64>) -> Self {
        Self { part, from_ms, ..Self::default() }
    }

    /// Notes that a period is not complete.
    pub(crate) fn exclude(&mut self, period: Range<u64>) {
        self.excluded.add(period);
    }

    /// Returns the periods in which the topic may have got a preamble: the stream's start, and its gaps without a subscription.
    pub(crate) fn preambles(&self) -> Intervals {
        let gaps = self.gaps.iter().map(|(_, gap)| &gap.record).filter(|gap| gap.cause == GapCause::NotSubscribed);
        gaps.map(GapRecord::period).chain(self.began_ms.map(|at_ms| 0..at_ms)).collect()
    }

    pub(crate) fn is_answered(&self) -> bool {
        self.is_answered
    }

    /// Returns whether a checkpoint of this epoch has called a period complete.
    pub(crate) fn has_claimed(&self) -> bool {
        self.has_claimed
    }

    /// Has the next checkpoint written without waiting for its interval.
    pub(crate) fn hurry(&mut self) {
        self.due_ms = 0;
    }

    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        self.in_flight.is_none() && now_ms >= self.not_before_ms && (now_ms >= self.due_ms || self.gaps.has_changes())
    }

    /// Returns the time before which a successor must call nothing complete on its own account: the end of the last gap. That
    /// can be later than the stream is complete. It is not known until this node's clock has been compared with Kafka's.
    pub(crate) fn unbroken_since_ms(&self) -> Option<u64> {
        let after_gaps_ms = self.excluded.iter().next_back().map_or(0, |period| period.end);
        self.from_ms.filter(|_| self.is_answered).map(|from_ms| from_ms.max(after_gaps_ms))
    }

    /// Returns since when the stream has been complete without a checkpoint that says so, unless a gap has no record yet.
    pub(crate) fn unrecorded_since_ms(&self) -> Option<u64> {
        let since_ms = self.unbroken_since_ms().filter(|_| !self.gaps.has_changes() && !self.is_writing_gaps);
        since_ms.map(|since_ms| since_ms.max(self.recorded_ms))
    }

    pub(crate) fn enqueue(&mut self, entry: HistoryEntry) {
        if self.waiting.len() < WAITING_MAX || self.waiting.contains_key(&entry.key) {
            self.waiting.insert(entry.key.clone(), entry);
        }
    }

    /// Completes a checkpoint that has the stream's present state, and returns all records that are to be written.
    pub(crate) fn write(&mut self, mut checkpoint: Checkpoint, own: &SymbolList, now_ms: u64) -> Vec<HistoryEntry> {
        checkpoint.through_ms = checkpoint.through_ms.filter(|_| self.is_answered);
        let is_excluded = |gap: &GapRecord| self.excluded.within(gap.period()).next().is_some();
        let gaps = self.gaps.iter().filter(|(_, gap)| is_excluded(&gap.record));
        self.listed.extend(gaps.map(|(id, gap)| (id, ListedGap::of(&gap.record))));
        checkpoint.gaps = self.listed.values().cloned().collect();
        if let Some((from_ms, through_ms)) = self.from_ms.zip(checkpoint.through_ms) {
            checkpoint.complete = self.excluded.outside(from_ms..through_ms);
            checkpoint.lists = self.lists.within(&(from_ms..through_ms), own);
            self.has_claimed |= through_ms > from_ms;
            checkpoint.withdrawn = self.excluded.within(0..from_ms).collect();
            let ended = self.listed.values().filter(|gap| gap.to_ms <= through_ms).count();
            let is_full =
                ended.max(self.excluded.len()) >= GAPS_PER_PART_MAX || checkpoint.lists.len() >= LISTS_PER_PART_MAX;
            // The next part does not depend on a topic that the stream has left.
            let has_left_topic = !self.part.end_offsets.is_empty();
            let is_over = through_ms / DAY_MS > from_ms / DAY_MS || is_full || has_left_topic;
            if is_over && through_ms > from_ms {
                self.begin_part(&checkpoint, through_ms);
            }
        } else {
            checkpoint.withdrawn = self.excluded.clone();
        }
        self.is_writing_gaps |= self.gaps.has_changes();
        self.gaps.take_entries().into_iter().chain([checkpoint.entry()]).for_each(|entry| self.enqueue(entry));
        let mut entries: Vec<HistoryEntry> = std::mem::take(&mut self.waiting).into_values().collect();
        // A key is removed only after the record that replaces it, and a checkpoint follows the gaps that it counts.
        entries.sort_by_key(|entry| (entry.key.starts_with("checkpoint"), entry.value.is_none()));
        self.in_flight = Some(entries.clone());
        self.due_ms = now_ms + INTERVAL_MS;
        self.not_before_ms = now_ms + PAUSE_MS;
        entries
    }

    fn begin_part(&mut self, last: &Checkpoint, from_ms: u64) {
        self.from_ms = Some(from_ms);
        self.excluded.remove(0..from_ms);
        self.listed.retain(|_, gap| gap.to_ms > from_ms);
        self.lists.forget_before(from_ms.saturating_sub(1));
        self.late.begin_part();
        self.part.part += 1;
        self.part.venue_ahead_ms = None;
        self.part.records = 0;
        self.part.began_ms = None;
        self.part.start_offsets.clone_from(&last.end_offsets);
        self.part.end_offsets.clear();
    }

    /// Takes the result of a write. Returns true if the topic has lost what was written to it before.
    pub(crate) fn written(&mut self, result: Result<i64, String>, now_ms: u64) -> bool {
        let entries = self.in_flight.take().unwrap_or_default();
        let offset = match result {
            Ok(offset) => offset,
            Err(why) => {
                for entry in entries {
                    self.waiting.entry(entry.key.clone()).or_insert(entry);
                }
                self.problem = Some(why);
                self.not_before_ms = now_ms + RETRY.delay_ms(self.failures);
                self.failures += 1;
                self.hurry();
                return false;
            }
        };
        self.problem = None;
        self.failures = 0;
        self.is_writing_gaps = false;
        let through_ms = |entry: &HistoryEntry| match &entry.value {
            Some(super::HistoryRecord::Checkpoint(checkpoint)) => checkpoint.through_ms,
            _ => None,
        };
        self.recorded_ms = entries.iter().filter_map(through_ms).max().unwrap_or(0);
        if !std::mem::replace(&mut self.is_answered, true) {
            self.hurry();
        }
        let is_lost = self.last_offset.replace(offset).is_some_and(|last| offset <= last);
        if is_lost {
            self.gaps.forget_stored();
            self.part.searched_until_ms = None;
        }
        is_lost
    }

    /// Adds to the open gaps of all symbols those that earlier epochs had at their time.
    pub(crate) fn list_former_symbols(&mut self, history: &History, own: &SymbolList) {
        for id in self.gaps.select(|gap| !gap.record.filled && gap.record.symbols.is_empty()) {
            let Some(gap) = self.gaps.get(id).map(|gap| &gap.record) else { continue };
            let (period, mut listed) = (gap.period(), gap.listed.clone());
            // The headers can show a stream for up to a minute beyond its last checkpoint.
            let earlier = history.checkpoints.values().filter(|it| !it.lists.is_empty());
            let last = earlier.clone().rfind(|it| it.through_ms.is_some_and(|ms| ms <= period.start));
            let is_unshown = |ms: &u64| earlier.clone().all(|it| it.lists.values().all(|it| !it.covers(*ms..*ms + 1)));
            let last = last.and_then(|it| Some((it, it.through_ms.filter(is_unshown)?)));
            listed.extend(last.iter().flat_map(|(it, ms)| symbols_during(&it.lists, &(*ms..*ms)).collect::<Vec<_>>()));
            listed.extend(earlier.flat_map(|it| symbols_during(&it.lists, &period)));
            if listed != gap.listed {
                // A gap without a list has been filled for the present symbols so far.
                listed.extend(own.symbols().filter(|_| gap.listed.is_empty()).map(Into::into));
                self.gaps.change(id).into_iter().for_each(|gap| gap.record.listed.clone_from(&listed));
            }
        }
    }

    /// Takes over what earlier epochs have recorded, and copies what only their headers show.
    pub(crate) fn recalled(&mut self, history: &History, now_ms: u64) {
        self.began_ms = self.began_ms.or(history.began_ms());
        let from_ms = self.from_ms.unwrap_or(0);
        for (gap, _) in history.gaps().filter(|(gap, _)| gap.to_ms > from_ms) {
            self.exclude(gap.from_ms.max(from_ms)..gap.to_ms);
        }
        let complete = history.complete(now_ms);
        let shown = history.shown.iter().flat_map(|period| complete.within(period.start..period.end.min(from_ms)));
        let mut copied: Vec<Range<u64>> = shown.collect();
        copied.drain(..copied.len().saturating_sub(COPIED_PERIODS_MAX));
        if !copied.is_empty() {
            let earlier = history.checkpoints.get(&(self.part.epoch, 0)).into_iter().flat_map(|it| it.complete.iter());
            let before = history.checkpoints.values().rfind(|it| it.through_ms.is_some_and(|ms| ms <= copied[0].start));
            let checkpoint = Checkpoint {
                connector: self.part.connector.clone(),
                epoch: self.part.epoch,
                at_ms: now_ms,
                start_offsets: before.map(|it| it.end_offsets.clone()).unwrap_or_default(),
                end_offsets: self.part.start_offsets.clone(),
                complete: earlier.chain(copied).collect(),
                ..Checkpoint::default()
            };
            self.enqueue(checkpoint.entry());
        }
        self.part.searched_until_ms = self.from_ms;
        self.hurry();
    }
}
