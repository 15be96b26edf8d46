//! The content of a write: the records of many streams, each batch with its own destination. Pure.

use std::sync::Arc;

use crate::{
    kafka::{
        error::Error,
        partition::KafkaPartition,
        record::{HEADER_KEY, LEDGER_STAMP_BYTES, OutRecord},
    },
    records::{Conversion, Refusal, Target},
};

/// The size of a record in a request, besides its content: at most 32 bytes of fields, and Twinfeed's header.
const FRAMING_BYTES: usize = 32 + HEADER_KEY.len() + LEDGER_STAMP_BYTES;

/// The records of one stream in a write, and their destination.
#[derive(Debug, Clone)]
pub struct Batch {
    pub target: Arc<Target>,
    pub records: Arc<Vec<OutRecord>>,
    /// `None`: the records are written unchanged.
    pub conversion: Option<Conversion>,
}

impl Batch {
    pub(super) fn topic_partition(&self) -> KafkaPartition {
        KafkaPartition::of(&self.target)
    }

    /// Returns whether the stream's configuration handles such a record like a message that cannot be converted.
    pub(super) fn tolerates(&self, refusal: &Refusal) -> bool {
        self.conversion.as_ref().is_some_and(|conversion| conversion.tolerates(refusal, &self.target.topic))
    }
}

/// Returns the batch index and the record at `position`, which counts across all batches of a write.
pub(super) fn record_at(batches: &[Batch], mut position: usize) -> Option<(usize, &OutRecord)> {
    for (number, batch) in batches.iter().enumerate() {
        match batch.records.get(position) {
            Some(record) => return Some((number, record)),
            None => position -= batch.records.len(),
        }
    }
    None
}

/// Returns how many records of these sizes fit into a request, from the first. A larger record is sent alone.
pub(super) fn fitting(sizes: impl Iterator<Item = usize>, request_bytes: usize) -> usize {
    let totals = sizes.scan(0, |total, size| {
        *total += size + FRAMING_BYTES;
        Some(*total)
    });
    totals.enumerate().take_while(|(position, total)| *position == 0 || *total <= request_bytes).count()
}

pub(super) fn has_key(record: &OutRecord) -> bool {
    record.converted.as_ref().is_some_and(|converted| converted.key.is_some())
}

pub(super) fn refused_record(record: &OutRecord, topic: &str, why: String) -> Error {
    let sequence = record.sequence;
    let bytes = record.bytes();
    Error::Rejected {
        what: format!(
            "Kafka refuses a record of {bytes} bytes for topic {topic} (epoch={} sequence={sequence})",
            record.epoch
        ),
        why,
        record: Some((record.stream, sequence)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_takes_what_fits_and_at_least_one_record() {
        let of = |sizes: &[usize]| fitting(sizes.iter().map(|size| size - FRAMING_BYTES), 1_000);
        assert_eq!([of(&[]), of(&[500, 500, 200]), of(&[500, 501, 200]), of(&[5_000, 200])], [0, 2, 1, 1]);
    }
}
