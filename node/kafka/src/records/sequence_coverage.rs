//! Remembers which sequence numbers a stream's records account for in each partition, and which of its topics have existed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use twinfeed_writer::record::OutRecord;

use super::target::Target;

/// The last sequence number that a stream's records account for. It outlives configurations and producers, because messages
/// filtered at the end of one write are accounted for by the next.
#[derive(Debug, Clone, Default)]
pub struct SequenceCoverage(Arc<Mutex<CoverageState>>);

#[derive(Debug, Clone, Default)]
pub(super) struct CoverageState {
    epoch: u64,
    /// Last sequence of the last converted write, which may have to be converted again, whole or in part.
    last: u64,
    before: CoveredSequences,
    after: CoveredSequences,
    /// The other topics that are known to have existed, by the number of their partition 0. They are never created.
    pub(super) existing: BTreeSet<i32>,
}

/// The last sequence accounted for in each partition, keyed by the partition's number in acks.
pub(super) type CoveredSequences = BTreeMap<i32, u64>;

/// Maximum number of partitions of time-based topics to remember. The most recently written are kept.
const DATED_PARTITIONS_MAX: usize = 4_096;

impl SequenceCoverage {
    pub(super) fn lock(&self) -> MutexGuard<'_, CoverageState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that the partitions with these numbers have existed. If their topics are missing later, they were deleted.
    pub fn have_existed(&self, numbers: impl Iterator<Item = i32>) {
        self.lock().existing.extend(numbers.filter_map(Target::first_of_topic));
    }

    /// Notes records found in the topics, each as partition number, epoch and sequence. If they are part of the last
    /// write, its other records account only for what follows them when they are converted again.
    pub fn are_committed(&self, records: impl Iterator<Item = (i32, u64, u64)>) {
        let state = &mut *self.lock();
        for (number, _, sequence) in records.filter(|(_, epoch, _)| *epoch == state.epoch) {
            for covered in [&mut state.before, &mut state.after] {
                let through = covered.entry(number).or_default();
                *through = sequence.max(*through);
            }
        }
    }
}

impl CoverageState {
    /// Returns the sequences accounted for by the writes before the one that starts with `first`.
    pub(super) fn before(&self, first: &OutRecord) -> CoveredSequences {
        if self.epoch != first.epoch {
            CoveredSequences::new()
        } else if first.sequence <= self.last {
            self.before.clone()
        } else {
            self.after.clone()
        }
    }

    /// Notes a converted write that ends with `last`, and what is accounted for without it and with it.
    pub(super) fn note_write(&mut self, last: &OutRecord, before: CoveredSequences, after: CoveredSequences) {
        (self.epoch, self.last, self.before, self.after) = (last.epoch, last.sequence, before, after);
        self.forget_old_dated_topics();
    }

    fn forget_old_dated_topics(&mut self) {
        while self.after.range(..0).nth(DATED_PARTITIONS_MAX).is_some()
            && let Some((&oldest, _)) = self.after.range(..0).min_by_key(|(_, through)| **through)
        {
            self.after.remove(&oldest);
        }
        if self.existing.range(..0).nth(DATED_PARTITIONS_MAX).is_some() {
            self.existing.retain(|number| *number >= 0);
        }
    }
}
