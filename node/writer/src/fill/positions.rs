//! Keeps each symbol's last records as they are committed, and a copy of them from before any gap that is still to come.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    classifier::{Class, Classifier, SYMBOLS_MAX},
    scan::{Bounds, TopicRecord},
    windows::cursor_number,
};
use crate::history::{
    Anchor, Hex, Intervals, KindPosition, NumberRun, Positions, Symbol, SymbolPosition, TopicOffsets,
};

/// The number of records that are kept of each kind. Two show the direction of an answer, and one more allows for disorder.
const ANCHORS_MAX: usize = 3;
pub(super) const KINDS_MAX: usize = 8;
const FILLED_MAX: usize = 256;
const UNDATED_MAX: usize = 16;
/// A record that follows a silence of this length is kept, because it may be the first after a gap.
const SILENCE_MS_MIN: u64 = 1_000;
/// The number of ranges of known numbers in a channel. The lowest are forgotten.
const RANGES_MAX: usize = 4_096;
/// One message of each kind is kept, to say how the archive's messages differ.
const SAMPLES_MAX: usize = 16;
const SAMPLE_BYTES_MAX: usize = 16 * 1024;

/// The sequence numbers that the topic has, by channel.
pub(super) type KnownNumbers = HashMap<Symbol, Intervals>;
pub(super) type Samples = BTreeMap<Hex, Bytes>;

/// The records that may belong to a preamble.
#[derive(Debug, Clone, Default)]
pub(super) struct Undated {
    /// Each symbol's first and latest ones, with their kinds. An answer must reach both ends of what the topic has within a gap.
    records: BTreeMap<Symbol, Vec<(Hex, Anchor)>>,
    /// The kinds of which a preamble has repeated an earlier message.
    repeated: BTreeSet<Hex>,
}

impl Undated {
    /// `earlier` is the symbol's position before this record.
    pub(super) fn add(&mut self, class: &Class, record: &TopicRecord<'_>, earlier: Option<&SymbolPosition>) {
        let anchor = class.anchor(record);
        if earlier.is_some_and(|it| it.is_repeated_by(&anchor)) && self.repeated.len() < SYMBOLS_MAX {
            self.repeated.insert(class.kind);
        }
        let records = self.records.entry(Arc::clone(&class.symbol)).or_default();
        if records.len() >= UNDATED_MAX {
            records.drain(1..=records.len() - (UNDATED_MAX - 1));
        }
        records.push((class.kind, anchor));
    }

    /// Returns the records whose messages were sent during a gap: those within it, unless the server greets with old messages of
    /// their kind. `before` is the symbol's position before the gap.
    pub(super) fn sent_within(&self, symbol: &Symbol, bounds: Bounds, before: &SymbolPosition) -> Vec<&(Hex, Anchor)> {
        let records = self.records.get(symbol).into_iter().flatten();
        let within = records.filter(|(_, it)| bounds.contains(it.at_ms, it.record));
        let known = within.clone().filter(|(_, it)| before.is_repeated_by(it)).map(|(kind, _)| *kind);
        let repeated: BTreeSet<Hex> = known.chain(self.repeated.iter().copied()).collect();
        within.filter(|(kind, _)| !repeated.contains(kind)).collect()
    }
}

impl SymbolPosition {
    fn add(&mut self, kind: Hex, anchor: Anchor) {
        let index = self.kinds.iter().position(|known| known.kind == kind).unwrap_or_else(|| {
            if self.kinds.len() >= KINDS_MAX {
                self.kinds.sort_by_key(|known| known.newest().map(|anchor| anchor.record));
                self.kinds.remove(0);
            }
            self.kinds.push(KindPosition { kind, ..KindPosition::default() });
            self.kinds.len() - 1
        });
        let position = &mut self.kinds[index];
        let previous = position.last.last();
        if previous.is_some_and(|previous| previous.record >= anchor.record) {
            return;
        }
        let previous_ms = previous.map_or(0, |previous| previous.at_ms);
        if let Some(previous) = previous.filter(|previous| previous.cursor != anchor.cursor) {
            position.earlier_cursor.clone_from(&previous.cursor);
            position.earlier_cursor_ms = Some(previous.at_ms);
        }
        if anchor.at_ms >= previous_ms + SILENCE_MS_MIN {
            position.resumed = Some((previous_ms, anchor.clone()));
        }
        if position.last.len() >= ANCHORS_MAX {
            position.last.remove(0);
        }
        position.last.push(anchor);
    }

    /// Returns whether a later record has a message that the topic had at this position, as a preamble may.
    pub(super) fn is_repeated_by(&self, later: &Anchor) -> bool {
        let is_original = |it: &Anchor| it.is_repeated_by(later.fingerprint, later.at_ms);
        self.filled.contains(&later.fingerprint) || self.kinds.iter().flat_map(|it| &it.last).any(is_original)
    }

    /// Returns whether a request can begin at a later record. One that may be old needs a number or cursor above all those here.
    pub(super) fn is_followed_by(&self, anchor: &Anchor, classifier: &Classifier) -> bool {
        let rank = |it: &Anchor| match &it.cursor {
            Some(cursor) => Some(cursor_number(cursor)),
            None => it.number.filter(|_| classifier.is_by_number).map(|number| Some(number.into())),
        };
        let ranks = || self.kinds.iter().filter_map(|it| rank(it.newest()?));
        !classifier.is_undated(anchor.at_ms) && !self.is_repeated_by(anchor) || rank(anchor) > ranks().max()
    }

    /// Adds a record as an anchor if it can be one, and otherwise only its fingerprint.
    pub(super) fn add_delivered(&mut self, kind: Hex, anchor: Anchor, classifier: &Classifier) {
        if self.is_followed_by(&anchor, classifier) {
            self.add(kind, anchor)
        } else {
            self.add_filled(anchor.fingerprint)
        }
    }

    pub(super) fn add_filled(&mut self, fingerprint: Hex) {
        self.has_more_filled |= self.filled.len() >= FILLED_MAX;
        if !self.has_more_filled {
            self.filled.push(fingerprint);
        }
    }
}

impl Anchor {
    /// Returns whether a record of this time has the same message, as a preamble may. Real repeats follow each other more closely.
    pub(super) fn is_repeated_by(&self, fingerprint: Hex, at_ms: u64) -> bool {
        self.fingerprint == fingerprint && self.at_ms + SILENCE_MS_MIN <= at_ms
    }
}

impl KindPosition {
    pub(super) fn newest(&self) -> Option<&Anchor> {
        self.last.last()
    }
}

impl Class {
    pub(super) fn anchor(&self, record: &TopicRecord<'_>) -> Anchor {
        Anchor {
            at_ms: record.received_ms,
            record: record.order,
            fingerprint: Hex(record.fingerprint),
            number: self.numbers.as_ref().map(|(_, range)| range.to),
            cursor: record.cursor.map(str::to_owned),
        }
    }
}

pub(super) fn keep_sample(samples: &mut Samples, kind: Hex, message: &[u8]) {
    if samples.len() < SAMPLES_MAX && message.len() <= SAMPLE_BYTES_MAX {
        samples.entry(kind).or_insert_with(|| Bytes::copy_from_slice(message));
    }
}

/// The positions of a stream, and its known numbers, as a series of records leaves them.
#[derive(Debug, Clone)]
pub(crate) struct Tracker {
    pub(super) classifier: Classifier,
    pub(super) latest: Positions,
    pub(super) known: KnownNumbers,
    pub(super) samples: Samples,
    pub(super) undated: Undated,
}

impl Tracker {
    pub(super) fn new(classifier: Classifier, latest: Positions) -> Self {
        Self { classifier, latest, known: KnownNumbers::new(), samples: Samples::new(), undated: Undated::default() }
    }

    /// Notes a message that a subscription has delivered or a fill has written. Records that come from several partitions
    /// are not `in_order`.
    pub(super) fn note(&mut self, record: &TopicRecord<'_>, in_order: bool) {
        self.latest.at_ms = self.latest.at_ms.max(record.received_ms);
        self.latest.record = self.latest.record.max(record.order);
        let Some(class) = self.classifier.classify(record.value) else { return };
        let is_undated = self.classifier.is_undated(record.received_ms);
        let is_newest = in_order && !is_undated;
        let is_late = self.note_numbers(&class, record.is_delivered && is_newest) && in_order;
        self.note_run(&class, record, is_newest);
        if self.latest.symbols.len() >= SYMBOLS_MAX && !self.latest.symbols.contains_key(&class.symbol) {
            self.latest.exact_since_ms = record.received_ms;
            return;
        }
        let is_archived = self.classifier.knows_archived() || self.latest.archived_kinds.contains(&class.kind);
        let position = self.latest.symbols.entry(Arc::clone(&class.symbol)).or_default();
        if !record.is_delivered || is_late {
            return position.add_filled(Hex(record.fingerprint));
        }
        keep_sample(&mut self.samples, class.kind, record.value);
        if is_undated {
            self.undated.add(&class, record, Some(position));
        }
        if is_archived && is_newest {
            position.filled.clear();
            position.has_more_filled = false;
        }
        position.add_delivered(class.kind, class.anchor(record), &self.classifier);
    }

    /// Keeps a message's numbers for `continuity`. A fill by number checks each channel itself.
    fn note_run(&mut self, class: &Class, record: &TopicRecord<'_>, in_order: bool) {
        let Some((name, range)) = class.numbers.as_ref().filter(|_| !self.classifier.is_by_number) else { return };
        let channel = self.latest.channels.entry(Arc::clone(name)).or_default();
        let last_ms = if record.is_delivered { record.received_ms } else { 0 };
        let run = NumberRun { end: range.to.saturating_add(1), first_ms: record.received_ms, last_ms };
        if record.is_delivered || channel.runs.is_empty() {
            channel.kind = class.kind;
        }
        if record.is_delivered && in_order { channel.add_newest(range.from, run) } else { channel.add(range.from, run) }
    }

    /// Returns whether the message fills a hole. Any other number that does not rise begins a new count.
    fn note_numbers(&mut self, class: &Class, may_restart: bool) -> bool {
        let Some((channel, range)) = &class.numbers else { return false };
        let known = self.known.entry(Arc::clone(channel)).or_default();
        let numbers = range.from..range.to.saturating_add(1);
        let lowest = known.iter().next().map_or(0, |first| first.start);
        let rises = known.iter().next_back().is_none_or(|last| numbers.end > last.end);
        let is_late = !rises && range.from >= lowest && !known.covers(numbers.clone());
        if may_restart && !rises && !is_late {
            *known = Intervals::default();
        }
        known.add(numbers);
        let first = known.iter().next();
        if let Some(first) = first.filter(|_| known.len() > RANGES_MAX) {
            known.remove(first);
        }
        is_late
    }

    /// Adds what was known before this tracker's first record.
    pub(super) fn prepend(&mut self, earlier: Self) {
        let Positions { at_ms, record, exact_since_ms, archived_kinds, symbols, channels, .. } = earlier.latest;
        self.latest.at_ms = self.latest.at_ms.max(at_ms);
        self.latest.record = self.latest.record.max(record);
        self.latest.exact_since_ms = exact_since_ms;
        self.latest.archived_kinds.extend(archived_kinds);
        for (symbol, mut position) in symbols {
            let later = self.latest.symbols.remove(&symbol).unwrap_or_default();
            for KindPosition { kind, last, resumed, .. } in later.kinds {
                let first = resumed.map(|(_, anchor)| anchor).filter(|anchor| !last.contains(anchor));
                first.into_iter().chain(last).for_each(|anchor| position.add_delivered(kind, anchor, &self.classifier));
            }
            position.has_more_filled |= later.has_more_filled;
            let unknown: Vec<Hex> = later.filled.into_iter().filter(|it| !position.filled.contains(it)).collect();
            unknown.into_iter().for_each(|fingerprint| position.add_filled(fingerprint));
            self.latest.symbols.insert(symbol, position);
        }
        for (name, mut channel) in channels {
            let later = self.latest.channels.remove(&name).unwrap_or_default();
            later.runs.into_iter().for_each(|(start, run)| channel.add(start, run));
            self.latest.channels.insert(name, channel);
        }
        for (channel, numbers) in earlier.known {
            self.known.entry(channel).or_default().extend(numbers.iter());
        }
        for (symbol, records) in earlier.undated.records {
            self.undated.records.entry(symbol).or_default().splice(..0, records);
        }
        self.undated.repeated.extend(earlier.undated.repeated);
        earlier.samples.iter().for_each(|(kind, message)| keep_sample(&mut self.samples, *kind, message));
    }
}

/// Copies of the positions. A gap begins no earlier than the stream is complete, so it takes the settled one.
#[derive(Debug, Default)]
pub(super) struct Copies {
    pending: Option<Arc<Positions>>,
    pub(super) settled: Option<Arc<Positions>>,
    /// `settled` has not been written to the checkpoint topic.
    pub(super) is_unrecorded: bool,
}

impl Copies {
    /// Settles the pending copy once the stream is complete through its last record, and takes the next one.
    pub(super) fn advance(&mut self, latest: &Positions, through_ms: u64, offsets: impl FnOnce() -> TopicOffsets) {
        let is_current = |copy: &Arc<Positions>| {
            (copy.record, &copy.archived_kinds, copy.exact_since_ms)
                == (latest.record, &latest.archived_kinds, latest.exact_since_ms)
        };
        if self.pending.is_none() && !self.settled.as_ref().is_some_and(is_current) {
            self.pending = Some(Arc::new(Positions { offsets: offsets(), ..latest.clone() }));
        }
        if let Some(copy) = self.pending.take_if(|copy| copy.at_ms <= through_ms) {
            self.settled = Some(copy);
            self.is_unrecorded = true;
        }
    }
}
