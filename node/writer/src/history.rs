//! A stream's history: the periods that are known to be complete, and its gaps (docs/adr/0049).
//!
//! `records` defines what the checkpoint topic holds. On the owner, `recorder` decides what is written and when, `gap_list`
//! keeps the gaps, `lists` the connections' symbols, `late` the places of late records, and `clock` compares this node's clock with
//! Kafka's. [`History`] evaluates what has been read back.

pub(crate) mod clock;
mod description;
mod due;
pub(crate) mod gap_list;
pub(crate) mod late;
pub(crate) mod lists;
pub(crate) mod recorder;
mod records;

use std::{collections::BTreeMap, ops::Range, sync::Arc};

pub use clock::KafkaTime;
pub use description::Description;
pub use due::{DueList, DueSymbols, LISTING_MS_MAX, MarketRevisions};
pub use lists::{ListPeriods, SymbolList};
pub use recorder::Receipt;
pub use records::{
    Anchor, ChannelNumbers, Checkpoint, CursorRecord, GapRecord, Hex, HistoryEntry, HistoryRecord, KindPosition,
    LATE_MS, LateRecords, ListedGap, NumberRun, Positions, RecordOrder, Symbol, SymbolPosition, TopicOffsets,
};
pub(crate) use records::{POSITIONS_KEY, joined_start};

pub use crate::intervals::Intervals;

/// A time that is further ahead of a clock than this comes from a clock that disagrees with it.
pub const CLOCK_TOLERANCE_MS: u64 = 2_000;

/// What the checkpoint topic and the headers say about a stream.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// By epoch and part.
    pub checkpoints: BTreeMap<(u64, u32), Checkpoint>,
    /// These two are by their keys.
    gaps: BTreeMap<String, GapRecord>,
    pub(crate) positions: BTreeMap<String, Arc<Positions>>,
    /// The periods that an unbroken run of headers shows to be complete.
    pub shown: Intervals,
    /// The gaps that those headers list.
    pub listed: Vec<GapRecord>,
    /// One of the stream's topics is compacted.
    pub is_compacted: bool,
}

impl Checkpoint {
    /// Returns false if its time is ahead of this clock and was not compared with Kafka's.
    pub fn is_credible(&self, now_ms: u64) -> bool {
        self.clock_ahead_ms.is_some() || self.at_ms <= now_ms.saturating_add(CLOCK_TOLERANCE_MS)
    }
}

impl History {
    /// Adds the latest record with this key.
    pub fn insert(&mut self, key: &str, record: HistoryRecord) {
        match record {
            HistoryRecord::Checkpoint(it) => drop(self.checkpoints.insert((it.epoch, it.part), *it)),
            HistoryRecord::Gap(gap) => drop(self.gaps.insert(key.to_owned(), *gap)),
            HistoryRecord::Positions(positions) => drop(self.positions.insert(key.to_owned(), positions)),
            HistoryRecord::Description(_) | HistoryRecord::Due(_) | HistoryRecord::Revisions(_) => {}
        }
    }

    /// Returns the latest checkpoint from which a successor can continue.
    pub fn last_checkpoint(&self, now_ms: u64) -> Option<&Checkpoint> {
        self.checkpoints.values().rfind(|it| it.through_ms.is_some() && it.is_credible(now_ms))
    }

    /// Returns when the stream began, if that is known.
    pub fn began_ms(&self) -> Option<u64> {
        self.checkpoints.values().find_map(|it| it.began_ms)
    }

    /// Returns the recorded gaps, and then those that only headers list. The second value says which it is.
    pub fn gaps(&self) -> impl Iterator<Item = (&GapRecord, bool)> {
        // The fill of some symbols or numbers says nothing about a loss of another kind in its period.
        let is_partial = |gap: &GapRecord| gap.filled && !(gap.symbols.is_empty() && gap.numbers.is_empty());
        let mut recorded: BTreeMap<String, Intervals> = BTreeMap::new();
        let unrecorded = self.listed.iter().filter(move |listed| {
            let periods = recorded.entry(listed.cause.name()).or_insert_with(|| {
                let comparable = self.gaps.values().filter(|gap| gap.cause == listed.cause || !is_partial(gap));
                comparable.map(GapRecord::period).collect()
            });
            !periods.covers(listed.period())
        });
        self.gaps.values().map(|gap| (gap, true)).chain(unrecorded.map(|gap| (gap, false)))
    }

    /// Completes a gap that is known from headers, which give only its times. A checkpoint that lists a gap around it also says
    /// which of the stream's records precede and follow it.
    pub(crate) fn with_record_order(&self, gap: &GapRecord) -> GapRecord {
        let contains = |it: &&ListedGap| it.cause == gap.cause && it.from_ms <= gap.from_ms && gap.to_ms <= it.to_ms;
        let around = self.checkpoints.values().flat_map(|it| &it.gaps).filter(contains);
        let starts = around.clone().flat_map(|it| [it.after_record, it.begun_by_record]);
        let ends = around.flat_map(|it| [it.after_record, it.ends_after_record]);
        GapRecord {
            begun_by_record: starts.chain([gap.begun_by_record]).flatten().min(),
            ends_after_record: ends.chain([gap.ends_after_record]).flatten().max(),
            ..gap.clone()
        }
    }

    /// Returns the periods that some evidence shows to be complete, and that nothing takes back.
    pub fn complete(&self, now_ms: u64) -> Intervals {
        let mut complete = self.shown.clone();
        for checkpoint in self.checkpoints.values() {
            checkpoint.withdrawn.iter().for_each(|period| complete.remove(period));
            complete.extend(checkpoint.complete.iter().filter(|_| checkpoint.is_credible(now_ms)));
        }
        self.gaps().for_each(|(gap, _)| complete.remove(gap.period()));
        complete
    }

    /// Returns the parts of `window` about which only the headers can still say something.
    pub fn unsearched(&self, window: Range<u64>, now_ms: u64) -> Intervals {
        let searched_ms = self.checkpoints.values().filter_map(|it| it.searched_until_ms.max(it.began_ms)).max();
        let mut known = self.complete(now_ms);
        known.extend(self.gaps().map(|(gap, _)| gap.period()));
        known.outside(window.start.max(searched_ms.unwrap_or(0))..window.end)
    }
}
