//! The steps of a transaction that both a write and the diagnosis of its failure take.

use std::time::Duration;

use rdkafka::{
    error::KafkaError,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::{
    batch::{Batch, fitting},
    steps::{AbortError, abort_transaction, flush_within},
};
use crate::{
    kafka::{
        callbacks::KafkaCallbacks,
        error::{self, Error},
        metadata::Tuning,
        options::{LINGER_MS, MESSAGE_TIMEOUT_MS},
        record::{HEADER_KEY, LedgerFields, OutRecord, Stamp},
    },
    records::Target,
};

/// Reports are due at message.timeout.ms; the margin allows for the threads in between.
pub(super) const REPORTS_MS_MAX: u64 = MESSAGE_TIMEOUT_MS + 2_000;
/// Timeout for one query of the last stable offsets, when Kafka is not overloaded.
pub(super) const QUERY_MS_MAX: u64 = 2_000;

/// A librdkafka producer with its settings, and the tag of the cluster that it writes for.
#[derive(Clone, Copy)]
pub(super) struct Transaction<'a> {
    pub(super) producer: &'a BaseProducer<KafkaCallbacks>,
    pub(super) cluster: u32,
    pub(super) tuning: Tuning,
}

impl Transaction<'_> {
    /// Aborts the open transaction, so that another can begin.
    pub(super) fn abort(&self, within: Duration) -> Result<(), Error> {
        abort_transaction(self.producer, self.tuning, within).map_err(|error| match error {
            AbortError::Failed(error) => error::before_commit(&error),
            slow @ AbortError::Slow => Error::Aborted { why: slow.to_string() },
        })
    }

    /// Sends the records of a write. On failure, returns the position of the record that librdkafka refused.
    ///
    /// They are handed over one request per batch at a time, so that none waits behind a request in flight (`LINGER_MS`).
    /// If a request is not answered `within` this time, all the rest follows, and the caller finds out why.
    pub(super) fn send(
        &self,
        batches: &[Batch],
        ledger_fields: &[Option<LedgerFields>],
        within: Duration,
    ) -> Result<(), (KafkaError, usize)> {
        let mut unsent = Vec::with_capacity(batches.len());
        batches.iter().zip(ledger_fields).fold(0, |position, (batch, fields)| {
            unsent.push((position, &*batch.target, batch.records.as_slice(), *fields));
            position + batch.records.len()
        });
        let mut request_bytes = self.tuning.batch_bytes;
        loop {
            for (position, target, records, fields) in &mut unsent {
                let now;
                (now, *records) = records.split_at(fitting(records.iter().map(OutRecord::bytes), request_bytes));
                for record in now {
                    self.producer
                        .send(self.record(*position, target, record, *fields))
                        .map_err(|(e, _)| (e, *position))?;
                    *position += 1;
                    // Only a batch's first record has the flag.
                    if let Some(fields) = fields {
                        fields.gap_flags = 0;
                    }
                }
            }
            unsent.retain(|(_, _, records, _)| !records.is_empty());
            if unsent.is_empty() {
                self.flush();
                return Ok(());
            }
            if !flush_within(self.producer, within) || self.producer.context().has_failures() {
                request_bytes = usize::MAX;
            }
        }
    }

    /// Sends the queued records now. It waits for their reports, but no longer than they would have lingered.
    pub(super) fn flush(&self) {
        flush_within(self.producer, Duration::from_millis(LINGER_MS));
    }

    /// Builds the record at this position of the write.
    pub(super) fn record<'a>(
        &self,
        position: usize,
        target: &'a Target,
        record: &'a OutRecord,
        ledger_fields: Option<LedgerFields>,
    ) -> BaseRecord<'a, [u8], [u8], usize> {
        let stamp = Stamp::of(record, self.cluster);
        let header: &[u8] = match ledger_fields {
            Some(fields) => &fields.encode(&stamp),
            None => &stamp.encode(),
        };
        let own = Header { key: HEADER_KEY, value: Some(header) };
        let mut out: BaseRecord<'_, [u8], [u8], usize> = BaseRecord::with_opaque_to(&target.topic, position)
            .partition(target.partition)
            .payload(record.payload.as_ref())
            .timestamp(record.timestamp_ms);
        let Some(converted) = &record.converted else {
            return out.headers(OwnedHeaders::new_with_capacity(1).insert(own));
        };
        let mut headers = OwnedHeaders::new_with_capacity(converted.headers.len() + 1);
        for (key, value) in &converted.headers {
            headers = headers.insert(Header { key, value: value.as_deref() });
        }
        out.key = converted.key.as_deref();
        out.payload = out.payload.filter(|_| !converted.is_tombstone);
        out.headers(headers.insert(own))
    }
}
