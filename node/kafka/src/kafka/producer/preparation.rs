//! Prepares a write before its transaction begins: converts the messages, and finds the records that their topics would
//! refuse. Here such a record costs neither a transaction nor a producer, and affects only its own stream.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::{KafkaNotice, SkippedMessages, StreamId};

use super::{
    batch::{Batch, has_key, refused_record},
    ledger::{Ledgers, StreamLedger},
};
use crate::{
    kafka::{
        error::{Error, WriteError, rejected},
        metadata::TopicLimits,
        options::Options,
        record::{LedgerFields, OutRecord},
        topic::NO_KEY,
        topic_access::TopicUse,
    },
    records::{PartitionCounts, Refusal},
};

/// No record is refused or changed because of a topic configuration that was read longer ago than this.
const LIMITS_AGE_MAX: Duration = Duration::from_secs(1);

/// A write that is ready for Kafka.
#[derive(Default)]
pub(super) struct PreparedWrite {
    pub(super) batches: Vec<Batch>,
    /// For each batch, the fields of its first record, if its stream has a ledger.
    pub(super) ledger_fields: Vec<Option<LedgerFields>>,
    pub(super) unwritten: Vec<(u64, SkippedMessages)>,
    /// To be reported once it is committed.
    pub(super) notices: Vec<KafkaNotice>,
}

/// Prepares all batches. If any stream fails, returns those streams and nothing is written.
pub(super) fn prepare(
    batches: Vec<Batch>,
    ledgers: &Ledgers,
    options: &Options,
    partitions: &mut PartitionCounts<'_, Error>,
) -> Result<PreparedWrite, WriteError> {
    let mut write = PreparedWrite::default();
    let mut at_fault = Vec::new();
    for batch in batches {
        if let Err(errors) = write.add(&batch, ledgers.get(&batch.target.stream), options, partitions) {
            at_fault.extend(errors.into_iter().map(|error| (batch.target.stream, error)));
        }
    }
    WriteError::of_streams(at_fault).map_or(Ok(write), Err)
}

impl PreparedWrite {
    /// Adds the records of one stream, or fails with an error for each one that Kafka would refuse.
    fn add(
        &mut self,
        batch: &Batch,
        ledger: Option<&StreamLedger>,
        options: &Options,
        partitions: &mut PartitionCounts<'_, Error>,
    ) -> Result<(), Vec<Error>> {
        let mut tolerated = BTreeMap::new();
        let (mut made, unwritten) = loop {
            let (made, unwritten) = convert(batch, &tolerated, options, partitions).map_err(|error| vec![error])?;
            let known = tolerated.len();
            let mut errors = Vec::new();
            for made in &made {
                for (record, refusal) in refusals(made, options) {
                    if made.tolerates(&refusal) && !tolerated.contains_key(&record.sequence) {
                        tolerated.insert(record.sequence, refusal);
                    } else {
                        errors.push(error(record, &made.target.topic, refusal));
                    }
                }
            }
            match (tolerated.len() > known, errors.is_empty()) {
                (true, _) => {}
                (false, true) => break (made, unwritten),
                (false, false) => return Err(errors),
            }
        };
        // Otherwise the writer has capped the timestamps, because this node's clock is not to be trusted.
        if batch.records.iter().all(|record| record.timestamp_ms == received_ms(record)) {
            self.notices.extend(made.iter_mut().filter_map(|made| replace_old_timestamps(made, options)));
        }
        if let Some(ledger) = ledger {
            let fields = ledger.add_to(&mut made, |topic| options.record_bytes_max(topic));
            self.ledger_fields.extend(fields.into_iter().map(Some));
        }
        self.batches.extend(made);
        self.ledger_fields.resize(self.batches.len(), None);
        self.unwritten.extend((unwritten != SkippedMessages::default()).then_some((batch.target.stream, unwritten)));
        Ok(())
    }
}

/// Returns one batch for each partition that the stream's records go to.
fn convert(
    batch: &Batch,
    refused: &BTreeMap<u64, Refusal>,
    options: &Options,
    partitions: &mut PartitionCounts<'_, Error>,
) -> Result<(Vec<Batch>, SkippedMessages), Error> {
    let Some(conversion) = &batch.conversion else { return Ok((vec![batch.clone()], SkippedMessages::default())) };
    let (made, unwritten) = conversion.convert(&batch.records, &batch.target, refused, &mut |topics| {
        // All other topics were checked when the stream started.
        for topic in topics.keys().filter(|_| batch.target.dated.is_some()) {
            let checked = options.topics.access().check(conversion.connector(), TopicUse::Write, topic);
            checked.map_err(|why| Error::Rejected { what: "cannot write".to_owned(), why, record: None })?;
        }
        partitions(topics)
    })?;
    let batch = |(target, records)| Batch {
        target: Arc::new(target),
        records: Arc::new(records),
        conversion: Some(conversion.clone()),
    };
    Ok((made.into_values().map(batch).collect(), unwritten))
}

/// Applies `check` to the known limits of a topic and, if it finds anything, to the current ones.
fn under_current_limits<T>(options: &Options, topic: &str, check: impl Fn(&TopicLimits) -> Vec<T>) -> Vec<T> {
    let known = options.topics.limits(topic);
    let found = check(&known);
    if found.is_empty() || known.is_newer_than(LIMITS_AGE_MAX, Instant::now()) {
        return found;
    }
    options.describe(&[topic]);
    check(&options.topics.limits(topic))
}

fn refusals<'a>(batch: &'a Batch, options: &Options) -> Vec<(&'a OutRecord, Refusal)> {
    under_current_limits(options, &batch.target.topic, |limits| {
        let bytes_max = options.record_bytes_max_of(limits);
        let now = Instant::now();
        let is_compressed = options.is_compressed();
        let refusal = |record: &OutRecord| {
            if limits.is_compacted() && !has_key(record) {
                Some(Refusal::NoKey(NO_KEY))
            } else if record.bytes() > bytes_max {
                Some(Refusal::TooLarge(Some(bytes_max)))
            } else {
                limits.has_refused(record, is_compressed, now).then_some(Refusal::TooLarge(None))
            }
        };
        batch.records.iter().filter_map(|record| Some((record, refusal(record)?))).collect()
    })
}

fn error(record: &OutRecord, topic: &str, refusal: Refusal) -> Error {
    match refusal {
        Refusal::TooLarge(_) => refused_record(record, topic, refusal.to_string()),
        Refusal::NoKey(why) => rejected(format!("records of topic {topic}"), why),
    }
}

/// Gives each record that is too old for its topic the receive time or, if that is too old as well, the current time.
fn replace_old_timestamps(batch: &mut Batch, options: &Options) -> Option<KafkaNotice> {
    let now_ms = wall_ms() as i64;
    let replacements = under_current_limits(options, &batch.target.topic, |limits| {
        let Some(oldest_ms) = limits.age_ms_max(Instant::now()).map(|ms| now_ms - ms) else { return Vec::new() };
        let old = batch.records.iter().enumerate().filter(|(_, record)| record.timestamp_ms < oldest_ms);
        old.map(|(at, record)| (at, Some(received_ms(record)).filter(|ms| *ms >= oldest_ms).unwrap_or(now_ms)))
            .collect()
    });
    for (at, timestamp_ms) in &replacements {
        Arc::make_mut(&mut batch.records)[*at].timestamp_ms = *timestamp_ms;
    }
    (!replacements.is_empty()).then(|| KafkaNotice::OldTimestamps {
        stream: StreamId(batch.target.stream),
        records: replacements.len() as u64,
        topic: batch.target.topic.clone(),
    })
}

fn received_ms(record: &OutRecord) -> i64 {
    (record.received_at_ns / 1_000_000) as i64
}
