//! What a fill wants to know from the topic. The caller reads the stream's records and passes each to [`TopicScan::note`].

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use twinfeed_dedup::FrameKind;

use super::{
    classifier::{Classifier, SYMBOLS_MAX, kind_of},
    index::RecordIndex,
    positions::{KINDS_MAX, KnownNumbers, Samples, Tracker, Undated, keep_sample},
};
use crate::{
    completeness::GapCause,
    history::{Anchor, GapRecord, Hex, RecordOrder, Symbol, SymbolPosition, TopicOffsets, joined_start},
};

/// More copies of one message than this are not kept. A feed that repeats it so often sends it at all times.
pub(super) const SIGHTINGS_MAX: usize = 10_000;

/// Every connection gets a message within this time.
pub(crate) const SKEW_MS: u64 = 500;

/// One record of the stream.
#[derive(Debug, Clone, Copy)]
pub struct TopicRecord<'a> {
    pub order: RecordOrder,
    pub fingerprint: u128,
    /// A subscription has delivered it. Otherwise it is filled, a snapshot or a notice.
    pub is_delivered: bool,
    pub received_ms: u64,
    pub cursor: Option<&'a str>,
    pub value: &'a [u8],
}

/// A read of the stream's records, from some point to the end of each partition.
#[derive(Debug)]
pub struct TopicScan {
    /// Reading begins this many offsets before the first record that was received at `from_ms`, or at `offsets` if those
    /// are earlier.
    pub from_ms: u64,
    pub look_back: i64,
    pub offsets: Option<TopicOffsets>,
    /// These partitions are read only up to these offsets, because their later records are known.
    pub ends: TopicOffsets,
    /// The caller sets these two. `starts` has the offset at which it began to read each partition.
    pub retained: Retained,
    pub starts: TopicOffsets,
    pub(super) index: Option<Box<RecordIndex>>,
    pub(super) goal: Goal,
}

/// Which records the topics still have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retained {
    /// Retention may have removed records that were received before this time.
    pub since_ms: u64,
    /// It has removed none from [`TopicScan::offsets`] on.
    pub has_offsets: bool,
    pub is_compacted: bool,
}

#[derive(Debug)]
pub(super) enum Goal {
    /// The records that have these fingerprints.
    Sightings(Sightings),
    Survey(Box<Survey>),
    /// The records between a stored copy of the positions and this epoch, excluding both ends of the range.
    CatchUp(Box<Tracker>, Range<RecordOrder>),
}

pub(super) type Sightings = HashMap<u128, Vec<Sighting>>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Sighting {
    pub(super) order: RecordOrder,
    pub(super) at_ms: u64,
    pub(super) is_delivered: bool,
    pub(super) kind: Hex,
}

/// Where a gap lies among the records. The clocks of two epochs may disagree, so their order decides too if it is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    /// No record after either of these precedes the gap. The first is exact, and the second is an upper bound.
    pub(crate) after_record: Option<RecordOrder>,
    pub(crate) begun_by_record: Option<RecordOrder>,
    /// Only later records follow it.
    pub(crate) ends_after_record: Option<RecordOrder>,
}

impl Bounds {
    pub(crate) fn of(gap: &GapRecord) -> Self {
        // The other causes have receive times as their bounds, so a record just outside may be older or newer than a lost one.
        let slack_ms = if gap.cause == GapCause::NotSubscribed { 0 } else { SKEW_MS };
        Self {
            from_ms: gap.from_ms.saturating_sub(slack_ms),
            to_ms: gap.to_ms.saturating_add(slack_ms),
            after_record: gap.after_record,
            begun_by_record: gap.begun_by_record,
            ends_after_record: gap.after_record.max(gap.ends_after_record),
        }
    }

    /// Returns the bounds of a period that an operator has asked for, and that contains these gaps.
    pub(super) fn of_period<'a>((from_ms, to_ms): (u64, u64), gaps: impl Iterator<Item = &'a GapRecord>) -> Self {
        Self { from_ms, to_ms, ..gaps.map(Self::of).reduce(Self::including).unwrap_or_default() }
    }

    pub(super) fn including(self, other: Self) -> Self {
        let (after_record, begun_by_record) =
            joined_start((self.after_record, self.begun_by_record), (other.after_record, other.begun_by_record));
        Self {
            from_ms: self.from_ms.min(other.from_ms),
            to_ms: self.to_ms.max(other.to_ms),
            after_record,
            begun_by_record,
            ends_after_record: self.ends_after_record.max(other.ends_after_record),
        }
    }

    pub(crate) fn follows(self, at_ms: u64, order: RecordOrder) -> bool {
        at_ms <= self.from_ms && self.after_record.into_iter().chain(self.begun_by_record).all(|last| order <= last)
    }

    pub(super) fn precedes(self, at_ms: u64, order: RecordOrder) -> bool {
        at_ms >= self.to_ms && Some(order) > self.ends_after_record
    }

    pub(super) fn contains(self, at_ms: u64, order: RecordOrder) -> bool {
        !self.follows(at_ms, order) && !self.precedes(at_ms, order)
    }
}

/// A symbol's first and last record of each kind within a gap. A gap is wider than its loss, so it usually has some.
#[derive(Debug, Default)]
pub(super) struct RecordsWithin(BTreeMap<Hex, [Anchor; 2]>);

impl RecordsWithin {
    pub(super) fn add(&mut self, kind: Hex, anchor: &Anchor) {
        let has_room = self.0.len() < KINDS_MAX;
        match self.0.get_mut(&kind) {
            Some([first, _]) if anchor.record < first.record => first.clone_from(anchor),
            Some([_, last]) if anchor.record > last.record => last.clone_from(anchor),
            None if has_room => drop(self.0.insert(kind, [anchor.clone(), anchor.clone()])),
            _ => {}
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Hex, &Anchor)> {
        self.0.iter().flat_map(|(kind, ends)| ends.iter().map(|anchor| (*kind, anchor)))
    }
}

/// Each symbol's records around a gap and within it, and the numbers that the topic has.
#[derive(Debug)]
pub(super) struct Survey {
    classifier: Classifier,
    bounds: Bounds,
    pub(super) before: BTreeMap<Symbol, SymbolPosition>,
    pub(super) within: BTreeMap<Symbol, RecordsWithin>,
    pub(super) after: BTreeMap<Symbol, BTreeMap<Hex, Anchor>>,
    pub(super) known: KnownNumbers,
    pub(super) samples: Samples,
    pub(super) undated: Undated,
}

impl Survey {
    pub(super) fn new(classifier: Classifier, bounds: Bounds) -> Self {
        let (before, within, after, known, samples, undated) = Default::default();
        Self { classifier, bounds, before, within, after, known, samples, undated }
    }

    fn note(&mut self, record: &TopicRecord<'_>) {
        let Some(mut class) = self.classifier.classify(record.value) else { return };
        // A transform may have changed the number.
        let fields = self.classifier.fields();
        class.numbers = class.numbers.filter(|(_, range)| {
            fields.is_some_and(|fields| fields.fingerprint_of(range.channel, range.to).as_u128() == record.fingerprint)
        });
        if let Some((channel, range)) = &class.numbers {
            self.known.entry(channel.clone()).or_default().add(range.from..range.to.saturating_add(1));
        }
        if !record.is_delivered || self.before.len().max(self.within.len()).max(self.after.len()) >= SYMBOLS_MAX {
            return;
        }
        keep_sample(&mut self.samples, class.kind, record.value);
        let is_repeat = self.before.get(&class.symbol).is_some_and(|it| it.is_repeated_by(&class.anchor(record)));
        let is_undated = is_repeat || self.classifier.is_undated(record.received_ms);
        if self.bounds.follows(record.received_ms, record.order) {
            let position = self.before.entry(class.symbol.clone()).or_default();
            position.add_delivered(class.kind, class.anchor(record), &self.classifier);
        } else if is_undated {
            self.undated.add(&class, record, self.before.get(&class.symbol));
        } else if self.bounds.precedes(record.received_ms, record.order) {
            let kinds = self.after.entry(class.symbol.clone()).or_default();
            if kinds.get(&class.kind).map_or(kinds.len() < KINDS_MAX, |first| record.order < first.record) {
                kinds.insert(class.kind, class.anchor(record));
            }
        } else {
            self.within.entry(class.symbol.clone()).or_default().add(class.kind, &class.anchor(record));
        }
    }
}

impl TopicScan {
    pub(super) fn new(from_ms: u64, offsets: Option<TopicOffsets>, goal: Goal) -> Self {
        let (ends, retained, starts, index) = Default::default();
        Self { from_ms, look_back: 0, offsets, ends, retained, starts, index, goal }
    }

    /// Takes a record. The partitions may be read one after the other.
    pub fn note(&mut self, record: &TopicRecord<'_>) {
        self.index.iter_mut().for_each(|index| index.note(record));
        match &mut self.goal {
            Goal::Sightings(sightings) => {
                if let Some(found) = sightings.get_mut(&record.fingerprint).filter(|found| found.len() < SIGHTINGS_MAX)
                {
                    let TopicRecord { order, received_ms: at_ms, is_delivered, .. } = *record;
                    found.push(Sighting { order, at_ms, is_delivered, kind: kind_of(record.value, |_| {}) });
                }
            }
            Goal::Survey(survey) => survey.note(record),
            Goal::CatchUp(tracker, between) if between.start < record.order && record.order < between.end => {
                catch_up(tracker, record)
            }
            Goal::CatchUp(..) => {}
        }
    }
}

/// Notes a record that the stored positions may lack. If a transform has changed it, its symbol's position stays too old.
fn catch_up(tracker: &mut Tracker, record: &TopicRecord<'_>) {
    let is_unchanged = [FrameKind::Text, FrameKind::Binary]
        .into_iter()
        .any(|kind| tracker.classifier.identity.of(kind, record.value).as_u128() == record.fingerprint);
    let class = tracker.classifier.classify(record.value).filter(|_| is_unchanged);
    let has_kind = |symbol: &SymbolPosition, kind: Hex| symbol.kinds.iter().any(|known| known.kind == kind);
    let symbols = &tracker.latest.symbols;
    let is_familiar =
        class.is_none_or(|class| !record.is_delivered || symbols.values().any(|it| has_kind(it, class.kind)));
    if !is_unchanged || !is_familiar {
        tracker.latest.exact_since_ms = tracker.latest.exact_since_ms.max(record.received_ms + 1);
    }
    if is_unchanged {
        tracker.note(record, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_record_does_not_precede_joined_gaps_whatever_its_time() {
        let by_time = GapRecord::new(1_000, 3_000, GapCause::NotSubscribed);
        let exact = GapRecord { after_record: Some((2, 5)), ..GapRecord::new(2_000, 4_000, GapCause::NotSubscribed) };
        let mut absorbed = by_time.clone();
        assert!(absorbed.absorb(&exact));
        let included = Bounds::of(&by_time).including(Bounds::of(&exact));
        // A clock that is behind has dated the second record before both gaps.
        let preceding = |bounds: Bounds| [(2, 5), (2, 6)].map(|order| bounds.follows(500, order));
        assert_eq!([included, Bounds::of(&absorbed)].map(preceding), [[true, false]; 2]);
    }

    #[test]
    fn a_requested_period_does_not_end_before_the_last_record_within_its_gap() {
        let gap = GapRecord::new(2_000, 3_000, GapCause::NotSubscribed);
        let gap = GapRecord { after_record: Some((2, 5)), ends_after_record: Some((2, 9)), ..gap };
        let bounds = Bounds::of_period((1_000, 4_000), [&gap].into_iter());
        // A clock that is ahead has dated both records after the period.
        assert_eq!([(2, 9), (2, 10)].map(|order| bounds.precedes(60_000, order)), [false, true]);
    }
}
