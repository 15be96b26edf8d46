//! The content of checkpoint topics: the streams with their descriptions and histories, and the markets' lists and revisions.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use twinfeed_writer::history::{
    Checkpoint, Description, DueList, History, HistoryRecord, LISTING_MS_MAX, MarketRevisions,
};

use super::MessageKind;

/// The latest value of each key. A value is parsed only when it is needed, because most are soon replaced.
#[derive(Debug, Default)]
pub struct Catalog {
    /// By the id of a stream or market, and by key. Each value has a number that rises in the order of the records.
    values: BTreeMap<u64, BTreeMap<String, (u64, Vec<u8>)>>,
    inserted: u64,
}

/// A stream, as its descriptions show it.
#[derive(Debug, Clone)]
pub struct RecordedStream {
    pub id: u64,
    pub latest: Arc<Description>,
    /// Oldest first.
    pub revisions: Vec<Arc<Description>>,
    /// When it was deleted.
    pub end_ms: Option<u64>,
}

/// Leaves out a record that cannot be parsed. Like any lost record, it only makes an answer less certain.
fn parse(key: &str, value: &[u8]) -> Option<HistoryRecord> {
    let parsed = HistoryRecord::parse(key, value)?;
    parsed.inspect_err(|error| tracing::debug!(key, %error, "ignoring a record of the checkpoint topic")).ok()
}

impl Catalog {
    /// Takes a partition's next record.
    pub fn insert(&mut self, id: u64, key: &str, value: Option<&[u8]>) {
        let values = self.values.entry(id).or_default();
        self.inserted += 1;
        match value {
            Some(value) => drop(values.insert(key.to_owned(), (self.inserted, value.to_vec()))),
            None => drop(values.remove(key)),
        }
    }

    pub fn history(&self, stream: u64) -> History {
        let mut history = History::default();
        for (key, (_, value)) in self.values.get(&stream).into_iter().flatten() {
            parse(key, value).into_iter().for_each(|record| history.insert(key, record));
        }
        history
    }

    /// Returns the records of an id whose keys have a prefix, in the order in which they were written.
    fn records(&self, id: u64, prefix: &str) -> impl Iterator<Item = HistoryRecord> {
        let values = self.values.get(&id).into_iter().flat_map(|values| values.range(prefix.to_owned()..));
        let mut values: Vec<_> = values.take_while(|(key, _)| key.starts_with(prefix)).collect();
        values.sort_by_key(|(_, (number, _))| *number);
        values.into_iter().filter_map(|(key, (_, value))| parse(key, value))
    }

    pub fn is_described(&self, stream: u64) -> bool {
        self.records(stream, "description/").next().is_some()
    }

    pub(super) fn due_lists(&self) -> impl Iterator<Item = Arc<DueList>> {
        let records = self.values.keys().flat_map(|id| self.records(*id, "due/"));
        records.filter_map(|record| if let HistoryRecord::Due(list) = record { Some(list) } else { None })
    }

    pub(super) fn market_revisions(&self) -> impl Iterator<Item = Arc<MarketRevisions>> {
        let records = self.values.keys().flat_map(|id| self.records(*id, "revisions/"));
        records
            .filter_map(|record| if let HistoryRecord::Revisions(revisions) = record { Some(revisions) } else { None })
    }

    /// Returns all streams, ordered by the names of their connectors and then by their creation.
    pub fn streams(&self) -> Vec<RecordedStream> {
        let mut streams: Vec<RecordedStream> = self.values.keys().filter_map(|id| self.stream(*id)).collect();
        streams.sort_by_cached_key(|it| {
            let Description { cluster, connector, created_ms, .. } = &*it.latest;
            (connector.len(), connector.clone(), cluster.clone(), *created_ms)
        });
        // A stream has ended at the latest when another got its name, unless a restore has brought it back since.
        for index in 1..streams.len() {
            let (next, own) = (Arc::clone(&streams[index].latest), &mut streams[index - 1]);
            let is_namesake = (&next.cluster, &next.connector) == (&own.latest.cluster, &own.latest.connector);
            if is_namesake && next.revision > own.latest.revision {
                own.end_ms = Some(own.end_ms.unwrap_or(u64::MAX).min(next.created_ms));
            }
        }
        streams
    }

    pub(crate) fn stream(&self, id: u64) -> Option<RecordedStream> {
        let (mut revisions, mut end_ms) = (Vec::new(), None);
        for record in self.records(id, "description/") {
            let HistoryRecord::Description(description) = record else { continue };
            // A restored stream is described again after its deletion.
            end_ms = description.deleted.then_some(description.since_ms);
            revisions.extend(Some(description).filter(|it| !it.deleted));
        }
        Some(RecordedStream { id, latest: Arc::clone(revisions.last()?), revisions, end_ms })
    }
}

impl RecordedStream {
    /// Returns its market and its definition.
    pub fn membership(&self) -> Option<(&str, &str)> {
        let market = self.revisions.iter().rev().find_map(|it| it.market.as_deref())?;
        Some((market, self.latest.connector.rsplit_once('-')?.0))
    }

    /// Returns the name of its definition, or else of its connector. The streams of one group carry the same messages.
    pub fn group(&self) -> &str {
        self.membership().map_or(&self.latest.connector, |(_, definition)| definition)
    }

    pub fn exists_in(&self, period: &Range<u64>) -> bool {
        self.latest.created_ms < period.end && self.end_ms.is_none_or(|end_ms| end_ms > period.start)
    }

    pub fn may_have(&self, symbol: &str) -> bool {
        let has = |names: &[String]| names.is_empty() || names.iter().any(|name| name.eq_ignore_ascii_case(symbol));
        self.revisions.iter().any(|it| has(&it.symbols))
    }

    pub fn has(&self, kind: MessageKind) -> bool {
        let Description { has_snapshots, update_field, number_field, archive_age_ms, .. } = &*self.latest;
        match kind {
            MessageKind::Books => *has_snapshots,
            MessageKind::Trades => {
                !has_snapshots || update_field.is_some() || number_field.is_some() || archive_age_ms.is_some()
            }
        }
    }

    /// Returns each revision with the period in which it was the stored one.
    pub(super) fn stored(&self) -> impl Iterator<Item = (Range<u64>, &Description)> {
        let starts = self.revisions.iter().skip(1).map(|it| it.since_ms);
        let ends = starts.clone().chain([self.end_ms.unwrap_or(u64::MAX)]);
        let periods = [self.latest.created_ms].into_iter().chain(starts).zip(ends).map(|(start, end)| start..end);
        periods.zip(self.revisions.iter().map(|it| &**it))
    }

    /// Returns the topics that can have its messages from this time on. Only checkpoints name the time-based topics, and those
    /// of a lost description.
    pub fn topics_since<'a>(
        &self,
        from_ms: u64,
        checkpoints: impl IntoIterator<Item = &'a Checkpoint>,
    ) -> BTreeSet<String> {
        let first =
            self.revisions.iter().rposition(|it| it.since_ms.saturating_add(LISTING_MS_MAX) <= from_ms).unwrap_or(0);
        let mut topics: BTreeSet<String> = self.revisions[first..].iter().flat_map(|it| it.topics.clone()).collect();
        for checkpoint in checkpoints.into_iter().filter(|it| it.at_ms >= from_ms) {
            let start_ms = checkpoint.complete.iter().next().map(|first| first.start);
            let begins_late = start_ms.is_some_and(|ms| from_ms < ms.saturating_add(LISTING_MS_MAX));
            let starts = checkpoint.start_offsets.keys().filter(|_| begins_late);
            topics.extend(starts.chain(checkpoint.end_offsets.keys()).cloned());
        }
        let is_it = |topic: &str, name: &Option<String>| name.as_deref() == Some(topic);
        topics.retain(|topic| {
            !self.revisions.iter().any(|it| is_it(topic, &it.gap_topic) || is_it(topic, &it.dead_letter_topic))
        });
        topics
    }
}
