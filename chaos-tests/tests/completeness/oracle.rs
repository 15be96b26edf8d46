//! Compares the records of a topic and the reported gaps with what the server has published.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::Deserialize;
use twinfeed_chaos::harness::{ClusterEvent, CompletenessClaims, LATENCY_SLACK_MS, StoredRecord};

use crate::completeness::exchange::Exchange;

/// Number of items that a description lists.
const LISTED_MAX: usize = 6;

/// The fields of a record's value that identify it. Heartbeats and acknowledgements lack `n`.
#[derive(Debug, Deserialize)]
struct Value {
    symbol: String,
    n: u64,
    /// Absent from a snapshot.
    id: Option<usize>,
}

/// The records of a topic so far, in the order of each partition.
#[derive(Debug, Default)]
pub(crate) struct Topic {
    values: Vec<(i32, Value)>,
    pub(crate) claims: CompletenessClaims,
}

impl Topic {
    pub(crate) fn add(&mut self, partition: i32, record: &StoredRecord) {
        self.claims.add(record);
        if let Ok(value) = serde_json::from_slice(&record.value) {
            self.values.push((partition, value));
        }
    }

    /// Returns the highest id of a message in the topic.
    pub(crate) fn last_id(&self) -> Option<usize> {
        self.values.iter().filter_map(|(_, value)| value.id).max()
    }
}

/// The bounds of a reported gap, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gap {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

impl Gap {
    pub(crate) fn of_event(event: &ClusterEvent) -> Option<Self> {
        let bound = |key: &str| event.attributes.get(key)?.parse().ok();
        if event.kind == "gap" { Some(Self { from_ms: bound("from_ms")?, to_ms: bound("to_ms")? }) } else { None }
    }

    /// Reads a record of the gap topic.
    pub(crate) fn of_notice(record: &StoredRecord) -> Option<Self> {
        let notice: serde_json::Value = serde_json::from_slice(&record.value).ok()?;
        let bound = |key: &str| notice["attributes"][key].as_str()?.parse().ok();
        if notice["kind"] == "gap" { Some(Self { from_ms: bound("from_ms")?, to_ms: bound("to_ms")? }) } else { None }
    }

    pub(crate) fn contains(self, sent_ms: u64) -> bool {
        self.from_ms <= sent_ms + LATENCY_SLACK_MS && sent_ms <= self.to_ms + LATENCY_SLACK_MS
    }
}

/// What a test requires. No outcome allows a duplicate, a reordering within a symbol, or a wrong book.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Every message is written, and no gap is reported.
    Exact,
    /// Every message is written.
    Written,
    /// Every message is written or lies within a gap.
    WrittenOrReported,
}

/// A message that the topic lacks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Missing {
    pub(crate) id: usize,
    pub(crate) sent_ms: u64,
}

/// The result of a comparison. Lists of numbers hold the ids of messages.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    published: usize,
    pub(crate) missing: Vec<Missing>,
    /// Missing, and outside every gap event.
    pub(crate) unreported: Vec<usize>,
    /// Missing, although the headers call their time complete.
    called_complete: Vec<usize>,
    duplicated: Vec<usize>,
    reordered: Vec<usize>,
    book_errors: Vec<String>,
    malformed_header: Option<String>,
    pub(crate) gaps: Vec<Gap>,
}

impl Comparison {
    /// Compares the topic with the messages from the id `owed_from` on. A book is owed from its first snapshot on.
    pub(crate) fn new(exchange: &Exchange, owed_from: usize, topic: &Topic, gaps: Vec<Gap>) -> Self {
        let malformed_header = topic.claims.malformed().map(str::to_owned);
        let mut comparison = Self { published: exchange.published.len(), gaps, malformed_header, ..Self::default() };
        let written = comparison.check_order(exchange, topic);
        let first_snapshots = if exchange.options.is_book { comparison.check_books(topic) } else { BTreeMap::new() };
        for (id, message) in exchange.published.iter().enumerate().skip(owed_from) {
            let is_in_snapshot = first_snapshots.get(&message.symbol).is_some_and(|number| message.number <= *number);
            if is_in_snapshot || written.contains(&id) {
                continue;
            }
            comparison.missing.push(Missing { id, sent_ms: message.at_ms });
            if !comparison.gaps.iter().any(|gap| gap.contains(message.at_ms)) {
                comparison.unreported.push(id);
            }
            if topic.claims.is_called_complete(message.at_ms) {
                comparison.called_complete.push(id);
            }
        }
        comparison
    }

    /// Finds duplicates and reorderings, and returns the ids in the topic.
    fn check_order(&mut self, exchange: &Exchange, topic: &Topic) -> BTreeSet<usize> {
        let mut written = BTreeSet::new();
        let mut highest_numbers = BTreeMap::new();
        for (partition, value) in &topic.values {
            let Some(id) = value.id else { continue };
            if !written.insert(id) {
                // While a stuck connection is the only one, its repeats cannot be told from real ones.
                if !exchange.published[id].is_repeated {
                    self.duplicated.push(id);
                }
                continue;
            }
            let highest = highest_numbers.entry((partition, &value.symbol)).or_insert(0);
            if value.n < *highest {
                self.reordered.push(id);
            }
            *highest = value.n.max(*highest);
        }
        written
    }

    /// Follows each book as a consumer would, and returns the number of its first snapshot.
    fn check_books(&mut self, topic: &Topic) -> BTreeMap<String, u64> {
        let mut first_snapshots = BTreeMap::new();
        let mut positions: BTreeMap<&str, u64> = BTreeMap::new();
        for (_, Value { symbol, n, id }) in &topic.values {
            let is_snapshot = id.is_none();
            if is_snapshot {
                first_snapshots.entry(symbol.clone()).or_insert(*n);
            }
            match positions.insert(symbol, *n) {
                None if !is_snapshot => self.book_errors.push(format!("{symbol}: update {n} precedes any snapshot")),
                Some(position) if is_snapshot && *n < position => {
                    self.book_errors.push(format!("{symbol}: snapshot {n} follows update {position}"));
                }
                Some(position) if !is_snapshot && *n <= position => {
                    self.book_errors.push(format!("{symbol}: update {n} follows a book at {position}"));
                }
                _ => {}
            }
        }
        first_snapshots
    }

    /// Returns whether something is wrong that no later record or event can put right.
    pub(crate) fn rules_out(&self, outcome: Outcome) -> bool {
        !self.duplicated.is_empty()
            || !self.reordered.is_empty()
            || !self.book_errors.is_empty()
            || self.malformed_header.is_some()
            || (outcome == Outcome::Exact && !self.gaps.is_empty())
    }

    pub(crate) fn shows(&self, outcome: Outcome) -> bool {
        let is_accounted_for = match outcome {
            Outcome::Exact | Outcome::Written => self.missing.is_empty(),
            Outcome::WrittenOrReported => self.unreported.is_empty() && self.called_complete.is_empty(),
        };
        is_accounted_for && !self.rules_out(outcome)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} published, {} missing", self.published, self.missing.len())?;
        if let (Some(first), Some(last)) = (self.missing.first(), self.missing.last()) {
            write!(f, " (ids {} to {}, sent from {} to {})", first.id, last.id, first.sent_ms, last.sent_ms)?;
        }
        list(f, "missing outside every gap", &self.unreported)?;
        list(f, "missing in a period called complete", &self.called_complete)?;
        list(f, "duplicated", &self.duplicated)?;
        list(f, "out of order", &self.reordered)?;
        list(f, "errors in books", &self.book_errors)?;
        list(f, "malformed header", self.malformed_header.as_slice())?;
        list(f, "gaps", &self.gaps)
    }
}

fn list(f: &mut fmt::Formatter<'_>, what: &str, items: &[impl fmt::Debug]) -> fmt::Result {
    if items.is_empty() {
        return Ok(());
    }
    write!(f, "; {} {what}: {:?}", items.len(), &items[..items.len().min(LISTED_MAX)])
}
