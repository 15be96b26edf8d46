//! The gaps that an owner keeps in memory: the open ones, and the latest filled ones, which may have to be checked again.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{GapRecord, HistoryEntry, HistoryRecord, Intervals, Positions, Symbol, joined_start};
use crate::completeness::GapCause;

/// Older gaps are forgotten here. Their records remain.
const OPEN_MAX: usize = 4_096;
const FILLED_MAX: usize = 64;
/// Messages are dropped and rejected one at a time. Such gaps are joined if they are at most this far apart.
const PIECES_APART_MS_MAX: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct KeptGap {
    pub(crate) record: GapRecord,
    /// The symbols' last records before the gap.
    pub(crate) before: Option<Arc<Positions>>,
    /// This epoch has reported it.
    pub(crate) is_own: bool,
    /// A fill has begun, so its bounds must not change.
    pub(crate) is_begun: bool,
    /// The number of fills that have ended without closing it, and the earliest time of the next.
    pub(crate) attempts: u32,
    pub(crate) due_ms: u64,
    /// Those of its missing numbers that have been written since.
    arrived: BTreeMap<Symbol, Intervals>,
    is_changed: bool,
    /// The keys under which it and its positions have been written.
    stored_keys: [Option<String>; 2],
}

#[derive(Debug, Default)]
pub(crate) struct GapList {
    /// By a number that rises with each gap.
    gaps: BTreeMap<u64, KeptGap>,
    next_id: u64,
    has_changes: bool,
    obsolete_keys: Vec<String>,
}

impl GapRecord {
    /// Extends this gap by a later report, unless that is a gap of its own.
    pub(crate) fn absorb(&mut self, next: &Self) -> bool {
        let is_piecemeal = matches!(self.cause, GapCause::BufferFull | GapCause::RecordRejected);
        let apart_ms = if is_piecemeal { PIECES_APART_MS_MAX } else { 0 };
        let is_near = next.from_ms <= self.to_ms + apart_ms && self.from_ms <= next.to_ms + apart_ms;
        let is_same = (self.cause, &self.numbers) == (next.cause, &next.numbers);
        if !is_near || !is_same || !is_piecemeal && self.symbols != next.symbols || self.filled {
            return false;
        }
        if next.symbols.is_empty() {
            self.symbols.clear();
        } else if !self.symbols.is_empty() {
            self.symbols.extend(next.symbols.iter().cloned());
        }
        self.listed.extend(next.listed.iter().cloned());
        self.from_ms = self.from_ms.min(next.from_ms);
        self.to_ms = self.to_ms.max(next.to_ms);
        let last = self.after_record.max(self.ends_after_record).max(next.after_record).max(next.ends_after_record);
        self.resumed_after_record = self.last_break().max(next.last_break()).filter(|record| Some(*record) < last);
        (self.after_record, self.begun_by_record) =
            joined_start((self.after_record, self.begun_by_record), (next.after_record, next.begun_by_record));
        self.ends_after_record = last.filter(|_| last != self.after_record);
        self.books_valid_ms = None;
        true
    }
}

impl GapList {
    /// Adds a gap that this epoch has found.
    pub(crate) fn add(&mut self, mut record: GapRecord, before: Option<Arc<Positions>>) {
        self.has_changes = true;
        let mut latest = self.gaps.values_mut().rev().take(8).filter(|gap| gap.is_own && !gap.is_begun);
        if let Some(gap) = latest.find_map(|gap| gap.record.absorb(&record).then_some(gap)) {
            gap.before.take_if(|positions| positions.at_ms > gap.record.from_ms);
            gap.is_changed = true;
            return;
        }
        // Two gaps must not share a key.
        while self.gaps.values().any(|gap| gap.record.period() == record.period() && gap.record.cause == record.cause) {
            record.to_ms += 1;
        }
        self.keep(KeptGap { is_own: true, is_changed: true, ..KeptGap::new(record, before) });
    }

    /// Adds a gap of an earlier epoch, unless this one knows it. `is_stored` is false if only headers list it.
    pub(crate) fn inherit(&mut self, record: GapRecord, before: Option<(Arc<Positions>, bool)>, is_stored: bool) {
        let is_known = |gap: &KeptGap| (gap.record.period(), gap.record.cause) == (record.period(), record.cause);
        // The history may have been read while one of this epoch's own gaps was still shorter.
        let has_absorbed = |gap: &KeptGap| {
            let is_same = record.after_record.is_some() && gap.record.after_record == record.after_record;
            gap.is_own && is_same && gap.record.from_ms <= record.from_ms && record.to_ms <= gap.record.to_ms
        };
        if self.gaps.values().any(|gap| is_known(gap) || has_absorbed(gap)) {
            return;
        }
        let has_stored_positions = before.as_ref().is_some_and(|(_, is_stored)| *is_stored);
        let stored_keys = [is_stored.then(|| record.key()), has_stored_positions.then(|| record.positions_key())];
        let is_changed = !is_stored || before.is_some() && !has_stored_positions;
        self.has_changes |= is_changed;
        self.keep(KeptGap { is_changed, stored_keys, ..KeptGap::new(record, before.map(|(positions, _)| positions)) });
    }

    /// Takes an open gap that the topic has now. A former owner may have written it after this epoch first read the topic.
    pub(crate) fn review(&mut self, record: &GapRecord) {
        let contains = |gap: &&mut KeptGap| {
            gap.record.cause == record.cause && gap.record.from_ms <= record.from_ms && record.to_ms <= gap.record.to_ms
        };
        let is_whole = |gap: &&mut KeptGap| gap.record.symbols.is_empty() || gap.record.symbols == record.symbols;
        match self
            .gaps
            .values_mut()
            .filter(contains)
            .filter(is_whole)
            .max_by_key(|gap| gap.record.key() == record.key())
        {
            // It has replaced the record that says that the gap is filled.
            Some(known) if known.record.key() == record.key() => {
                known.is_changed |= known.record.filled;
                self.has_changes |= known.record.filled;
            }
            Some(known) if known.is_own && !known.record.filled => {}
            _ => self.inherit(record.clone(), None, true),
        }
    }

    fn keep(&mut self, gap: KeptGap) {
        self.gaps.insert(self.next_id, gap);
        self.next_id += 1;
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &KeptGap)> {
        self.gaps.iter().map(|(id, gap)| (*id, gap))
    }

    pub(crate) fn open(&self) -> impl Iterator<Item = (u64, &KeptGap)> {
        self.iter().filter(|(_, gap)| !gap.record.filled)
    }

    pub(crate) fn get(&self, id: u64) -> Option<&KeptGap> {
        self.gaps.get(&id)
    }

    /// Returns a gap for a change that is not recorded.
    pub(crate) fn schedule(&mut self, id: u64) -> Option<&mut KeptGap> {
        self.gaps.get_mut(&id)
    }

    /// Returns a gap for a change that is recorded.
    pub(crate) fn change(&mut self, id: u64) -> Option<&mut KeptGap> {
        let gap = self.gaps.get_mut(&id)?;
        gap.is_changed = true;
        self.has_changes = true;
        Some(gap)
    }

    /// Returns the ids of the gaps that meet a condition.
    pub(crate) fn select(&self, is_wanted: impl Fn(&KeptGap) -> bool) -> Vec<u64> {
        self.iter().filter(|(_, gap)| is_wanted(gap)).map(|(id, _)| id).collect()
    }

    /// Takes committed numbers that had gone missing in a period. Closes the gaps that now have all of theirs, and returns them.
    pub(crate) fn numbers_arrived(&mut self, numbers: &BTreeMap<Symbol, Intervals>, period: Range<u64>) -> Vec<u64> {
        let mut closed = Vec::new();
        for (id, KeptGap { record, arrived, is_own, is_changed, .. }) in &mut self.gaps {
            // At another time, the same numbers may belong to an earlier count.
            let overlaps = record.from_ms < period.end && period.start < record.to_ms;
            if !*is_own || record.filled || record.numbers.is_empty() || !overlaps {
                continue;
            }
            for (channel, missing) in &record.numbers {
                let Some(new) = numbers.get(channel) else { continue };
                arrived.entry(Arc::clone(channel)).or_default().extend(missing.iter().flat_map(|it| new.within(it)));
            }
            if *arrived == record.numbers {
                record.filled = true;
                record.problem.clear();
                "the missing numbers".clone_into(&mut record.covers);
                *is_changed = true;
                closed.push(*id);
            }
        }
        self.has_changes |= !closed.is_empty();
        closed
    }

    /// Returns whether the gaps that an entry of the headers stands for are among the `closed` ones, or were filled earlier.
    pub(crate) fn is_closed_by(&self, entry: &GapRecord, closed: &[u64]) -> bool {
        let overlaps = |gap: &KeptGap| gap.record.from_ms < entry.to_ms && entry.from_ms < gap.record.to_ms;
        let is_part = |gap: &KeptGap| overlaps(gap) && gap.record.cause == entry.cause;
        // An entry that has been widened for lack of space contains gaps of other causes.
        let is_inside = |gap: &KeptGap| entry.from_ms <= gap.record.from_ms && gap.record.to_ms <= entry.to_ms;
        closed.iter().filter_map(|id| self.get(*id)).any(is_part)
            && !self.open().any(|(id, gap)| overlaps(gap) && !closed.contains(&id) && (is_part(gap) || is_inside(gap)))
    }

    pub(crate) fn has_changes(&self) -> bool {
        self.has_changes
    }

    /// Has everything written again, because the records may be lost.
    pub(crate) fn forget_stored(&mut self) {
        self.has_changes = true;
        for gap in self.gaps.values_mut() {
            gap.is_changed = true;
            gap.stored_keys = [None, None];
        }
    }

    /// Returns the records of the gaps that have changed, and the removals of the keys that they no longer have.
    pub(crate) fn take_entries(&mut self) -> Vec<HistoryEntry> {
        if !std::mem::take(&mut self.has_changes) {
            return Vec::new();
        }
        let mut entries = Vec::new();
        for gap in self.gaps.values_mut().filter(|gap| gap.is_changed) {
            gap.is_changed = false;
            let keys = [Some(gap.record.key()), gap.before.as_ref().map(|_| gap.record.positions_key())];
            if let Some((key, positions)) = keys[1].clone().zip(gap.before.clone())
                && keys[1] != gap.stored_keys[1]
            {
                entries.push(HistoryEntry { key, value: Some(HistoryRecord::Positions(positions)) });
            }
            let value = Some(HistoryRecord::Gap(Box::new(gap.record.clone())));
            entries.push(HistoryEntry { key: gap.record.key(), value });
            let former = std::mem::replace(&mut gap.stored_keys, keys.clone());
            self.obsolete_keys
                .extend(former.into_iter().flatten().filter(|key| !keys.iter().flatten().any(|it| it == key)));
        }
        self.forget_oldest();
        let is_used = |key: &String| self.gaps.values().any(|gap| gap.stored_keys.iter().flatten().any(|it| it == key));
        let obsolete = self.obsolete_keys.drain(..).filter(|key| !is_used(key));
        entries.extend(obsolete.map(|key| HistoryEntry { key, value: None }));
        entries
    }

    fn forget_oldest(&mut self) {
        for (is_filled, kept_max) in [(true, FILLED_MAX), (false, OPEN_MAX)] {
            let mut ids = self.select(|gap| gap.record.filled == is_filled);
            ids.sort_by_key(|id| self.gaps[id].record.to_ms);
            for id in &ids[..ids.len().saturating_sub(kept_max)] {
                let [_, positions_key] = self.gaps.remove(id).map(|gap| gap.stored_keys).unwrap_or_default();
                self.obsolete_keys.extend(positions_key);
            }
        }
    }
}

impl KeptGap {
    fn new(record: GapRecord, before: Option<Arc<Positions>>) -> Self {
        let (arrived, stored_keys) = Default::default();
        Self {
            record,
            before,
            is_own: false,
            is_begun: false,
            attempts: 0,
            due_ms: 0,
            arrived,
            is_changed: false,
            stored_keys,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(channel: &str, range: Range<u64>) -> BTreeMap<Symbol, Intervals> {
        [(channel.into(), std::iter::once(range).collect())].into()
    }

    #[test]
    fn a_gap_that_has_grown_is_not_inherited_from_its_own_record() {
        let gap = |from_ms, to_ms| GapRecord {
            after_record: Some((2, 0)),
            ..GapRecord::new(from_ms, to_ms, GapCause::NotSubscribed)
        };
        let mut gaps = GapList::default();
        gaps.add(gap(10, 20), None);
        gaps.take_entries();
        gaps.add(gap(20, 24), None);
        gaps.inherit(gap(10, 20), None, true);
        let entries: Vec<_> = gaps.take_entries().into_iter().map(|it| (it.key, it.value.is_some())).collect();
        assert_eq!(entries, [(gap(10, 24).key(), true), (gap(10, 20).key(), false)]);
    }

    #[test]
    fn a_gap_is_closed_only_by_all_of_its_own_numbers() {
        let mut gaps = GapList::default();
        for (channel, from_ms, to_ms) in [("A", 100, 900), ("B", 200, 300), ("A", 10, 20)] {
            let gap = GapRecord::new(from_ms, to_ms, GapCause::MissingNumbers);
            gaps.add(GapRecord { numbers: numbers(channel, 5..10), ..gap }, None);
        }
        assert!(gaps.numbers_arrived(&numbers("A", 5..8), 100..900).is_empty());
        assert_eq!(gaps.numbers_arrived(&numbers("A", 8..12), 100..900), [0]);
        assert_eq!(gaps.open().count(), 2);
    }
}
