//! Remembers the records that fills have read and those that were committed since, so that no round reads them again.

use std::collections::BTreeMap;

use twinfeed_dedup::FrameKind;

use super::{
    classifier::{Classifier, kind_of},
    scan::{Retained, SIGHTINGS_MAX, Sighting, Sightings, TopicRecord, TopicScan},
};
use crate::{
    history::{RecordOrder, TopicOffsets},
    record::OutRecord,
};

const RECORDS_MAX: usize = 1_000_000;

/// The records that may equal a message of the archive.
#[derive(Debug)]
pub(super) struct RecordIndex {
    classifier: Classifier,
    /// `None` once there are too many.
    records: Option<BTreeMap<(u128, RecordOrder), Sighting>>,
}

impl RecordIndex {
    pub(super) fn new(classifier: Classifier) -> Self {
        Self { classifier, records: Some(BTreeMap::new()) }
    }

    /// Returns whether a record with this message is remembered.
    pub(super) fn keeps(&mut self, message: &[u8]) -> bool {
        self.classifier.classify(message).is_some() || self.classifier.numbers(message).is_some()
    }

    pub(super) fn note(&mut self, record: &TopicRecord<'_>) {
        let TopicRecord { order, fingerprint, received_ms: at_ms, is_delivered, value, .. } = *record;
        // A record that a transform has changed may have been any message.
        let is_changed = |it: &Self| it.classifier.identity.of(FrameKind::Text, value).as_u128() != fingerprint;
        if self.records.is_some() && (self.keeps(value) || is_changed(self)) {
            let sighting = Sighting { order, at_ms, is_delivered, kind: kind_of(value, |_| {}) };
            self.records.get_or_insert_default().insert((fingerprint, order), sighting);
            self.records.take_if(|records| records.len() > RECORDS_MAX);
        }
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.records.is_none()
    }

    fn merge(&mut self, other: Self) {
        let merged = self.records.take().zip(other.records).map(|(own, other)| {
            let (mut larger, smaller) = if own.len() > other.len() { (own, other) } else { (other, own) };
            larger.extend(smaller);
            larger
        });
        self.records = merged.filter(|records| records.len() <= RECORDS_MAX);
    }
}

/// All such records from some offsets to the end of the topic.
#[derive(Debug)]
pub(super) struct KnownRecords {
    pub(super) index: RecordIndex,
    /// When a fill last needed them, on the writer's clock.
    pub(super) used_ms: u64,
    /// Where the index begins in each partition; `None` until the first read has ended.
    starts: Option<TopicOffsets>,
    /// What the last read was asked for, and what it has found out about retention.
    last_read: (u64, Option<TopicOffsets>, Retained),
    /// The sequence of the last record that was committed without a break, and the number of messages that the stream had dropped.
    progress: (u64, u64),
}

impl KnownRecords {
    pub(super) fn new(classifier: Classifier, progress: (u64, u64)) -> Self {
        Self { index: RecordIndex::new(classifier), used_ms: 0, starts: None, last_read: Default::default(), progress }
    }

    pub(super) fn committed(&mut self, records: &[OutRecord]) {
        for record in records {
            self.progress.0 += u64::from(record.sequence == self.progress.0 + 1);
            self.index.note(&TopicRecord {
                order: (record.epoch, record.sequence),
                fingerprint: record.fingerprint,
                is_delivered: record.subscription != 0,
                received_ms: record.received_at_ns / 1_000_000,
                cursor: None,
                value: &record.payload,
            });
        }
    }

    /// Takes what a read has found. That read has ended where the index began.
    pub(super) fn extend(&mut self, scan: &mut TopicScan, retained: Retained) {
        scan.index.take().into_iter().for_each(|index| self.index.merge(*index));
        let starts = self.starts.get_or_insert_default();
        for (topic, offsets) in std::mem::take(&mut scan.starts) {
            starts.entry(topic).or_default().extend(offsets);
        }
        self.last_read = (scan.from_ms, scan.offsets.take(), retained);
    }

    /// Returns where the index begins, if it still equals the topic from there on. A dropped message may have been noted as
    /// committed.
    pub(super) fn starts(&self, progress: (u64, u64)) -> Option<&TopicOffsets> {
        self.starts.as_ref().filter(|_| self.progress == progress && !self.index.is_too_large())
    }

    /// Returns what retention had left, if a read from this time and these offsets would find nothing new.
    pub(super) fn covers(&self, from_ms: u64, offsets: Option<&TopicOffsets>) -> Option<Retained> {
        let (read_from_ms, read_offsets, retained) = &self.last_read;
        (*read_from_ms <= from_ms && read_offsets.as_ref() == offsets).then_some(*retained)
    }

    pub(super) fn sightings(&self, fingerprints: impl Iterator<Item = u128>) -> Sightings {
        let of = |fingerprint: u128| {
            let all = (fingerprint, (0, 0))..=(fingerprint, (u64::MAX, u64::MAX));
            let found = self.index.records.iter().flat_map(|records| records.range(all.clone()));
            (fingerprint, found.map(|(_, sighting)| *sighting).take(SIGHTINGS_MAX).collect())
        };
        fingerprints.map(of).collect()
    }
}
