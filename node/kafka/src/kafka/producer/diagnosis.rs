//! Finds the streams that caused a write to fail. A transaction of hundreds of streams fails as a whole: Kafka rejects
//! all partitions if one is missing or unauthorised, and librdkafka drops all records if one is rejected. So this
//! module classifies the errors and queries Kafka about every unwritten stream, to report all streams at fault at once.
//!
//! `client` calls it between the failure and the abort. Nothing here commits a transaction.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::Producer as _,
};
use twinfeed_runtime::clock::wall_ms;

use super::{
    batch::{Batch, has_key, record_at, refused_record},
    leadership::transaction_log,
    transaction::{QUERY_MS_MAX, REPORTS_MS_MAX, Transaction},
};
use crate::{
    kafka::{
        callbacks::{DeliveryReports, UNCONFIRMED, Undelivered},
        error::{
            Error, ErrorClass, WriteError, class, describe, is_invalid_record, is_too_large, refusal, rejected,
            unknown_partition,
        },
        options::Options,
        partition::{KafkaPartition, partitions_of},
        record::{FRAMING_BYTES_MAX, OutRecord},
        replicas,
        topic::NO_KEY,
    },
    records::Refusal,
};

/// The streams at fault, by batch index.
type StreamErrors = BTreeMap<usize, Error>;

/// The producer whose write has failed.
pub(super) struct Diagnosis<'a> {
    pub(super) transaction: Transaction<'a>,
    pub(super) options: &'a Options,
    pub(super) transactional_id: &'a str,
}

impl Diagnosis<'_> {
    /// Returns the streams whose partition is missing or has no leader. Empty if Kafka does not answer. It waits for a busy
    /// broker, because only this answer names a deleted topic.
    pub(super) fn without_leader<'a>(&self, batches: impl IntoIterator<Item = &'a Batch>) -> Vec<(u64, Error)> {
        let batches: Vec<&Batch> = batches.into_iter().collect();
        let partitions = partitions_of(batches.iter().map(|batch| batch.target.as_ref()));
        let deadline = Instant::now() + Duration::from_millis(QUERY_MS_MAX);
        let lookup = self.options.lookup();
        let leaders = lookup.and_then(|lookup| lookup.readable.leaders(&partitions, deadline));
        let leaders = leaders.unwrap_or_default();
        let without: BTreeMap<KafkaPartition, Error> = partitions
            .into_iter()
            .zip(leaders)
            .filter_map(|(partition, leader)| Some((partition, leader.err()?)))
            .collect();
        let fault = |batch: &&Batch| Some((batch.target.stream, without.get(&batch.topic_partition())?.clone()));
        batches.iter().filter_map(fault).collect()
    }

    /// Builds the error for a record that librdkafka refused to enqueue.
    pub(super) fn enqueue_failed(&self, batches: &[Batch], position: usize, error: &KafkaError) -> WriteError {
        let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
        let mut reports = self.transaction.producer.context().wait_until(Instant::now());
        reports.failed.push(Undelivered { position, code });
        self.undelivered(batches, &reports)
    }

    /// Builds the error for undelivered records, with every stream at fault. Fencing takes precedence over all else.
    pub(super) fn undelivered(&self, batches: &[Batch], reports: &DeliveryReports) -> WriteError {
        if let Some(error) = self.fatal(reports) {
            return error.into();
        }
        let mut faults = StreamErrors::new();
        let mut judged = BTreeSet::new();
        let mut oversized = BTreeSet::new();
        for failed in reports.failed.iter().filter(is_cause) {
            let Some((number, _)) = record_at(batches, failed.position) else { continue };
            if !judged.insert(number) {
                continue;
            }
            let topic = &batches[number].target.topic;
            if is_too_large(failed.code) {
                if oversized.insert(batches[number].topic_partition()) {
                    faults.extend(self.too_large(batches, reports, number));
                }
            } else {
                match class(failed.code) {
                    ErrorClass::TopicMissing => {
                        faults.insert(number, unknown_partition(topic));
                    }
                    ErrorClass::Rejected => {
                        faults.insert(
                            number,
                            refusal(format!("to write to topic {topic}"), failed.code, describe(failed.code), "WRITE"),
                        );
                    }
                    ErrorClass::Fenced | ErrorClass::Unreachable | ErrorClass::Other => {}
                }
            }
        }
        let is_unwritten =
            |number: &usize| reports.batches.get(*number).is_none_or(|(_, undelivered)| *undelivered > 0);
        let unwritten: Vec<usize> = (0..batches.len()).filter(is_unwritten).collect();
        self.add_forbidden(batches, reports, &mut faults);
        self.add_invalid(batches, &unwritten, oldest_invalid(batches, reports), &mut faults);
        let mut at_fault: Vec<_> =
            faults.iter().map(|(number, e)| (batches[*number].target.stream, e.clone())).collect();
        let rest = unwritten.iter().filter(|number| !faults.contains_key(number)).map(|number| &batches[*number]);
        at_fault.extend(self.without_leader(rest));
        WriteError::of_streams(at_fault).unwrap_or_else(|| Error::Aborted { why: summary(reports) }.into())
    }

    /// Returns the error for a write to these partitions that hangs because too few replicas are in sync, if it does.
    pub(super) fn too_few_replicas(&self, waiting: &[KafkaPartition]) -> Option<Error> {
        let topics = waiting.iter().map(|partition| partition.topic.as_str());
        let log = transaction_log(self.options, self.transactional_id);
        replicas::of_transaction(self.options, log, topics, |it| waiting.contains(it))
    }

    /// Returns the error that ends this producer permanently, if there is one.
    fn fatal(&self, reports: &DeliveryReports) -> Option<Error> {
        let fenced = reports.failed.iter().find(|failed| class(failed.code) == ErrorClass::Fenced);
        let fenced = fenced.map(|failed| (failed.code, describe(failed.code)));
        let (code, why) = self.transaction.producer.client().fatal_error().or(fenced)?;
        Some(match class(code) {
            ErrorClass::Fenced => Error::Fenced { why },
            ErrorClass::Rejected => refusal("to write", code, why, "WRITE"),
            ErrorClass::TopicMissing | ErrorClass::Unreachable | ErrorClass::Other => Error::Aborted { why },
        })
    }

    fn add_forbidden(&self, batches: &[Batch], reports: &DeliveryReports, faults: &mut StreamErrors) {
        for (number, batch) in batches.iter().enumerate() {
            if reports.forbidden.contains(&batch.topic_partition()) {
                let what = format!("to write to topic {}", batch.target.topic);
                let code = Code::TopicAuthorizationFailed;
                faults.insert(number, refusal(what, code, describe(code), "WRITE"));
            }
        }
    }

    /// Kafka rejects an oversized batch, not a record, and the streams of a partition share batches. A record is at fault
    /// only if it was alone in its batch, or exceeds the topic's current limit. Otherwise the next producer makes smaller
    /// batches: of the topic's limit or, if that cannot be read, of half the size.
    fn too_large(&self, batches: &[Batch], reports: &DeliveryReports, number: usize) -> Option<(usize, Error)> {
        let partition = batches[number].topic_partition();
        let topics = &self.options.topics;
        let topic = partition.topic.as_str();
        let batch_bytes = self.transaction.tuning.batch_bytes;
        self.options.describe(&[topic]);
        let refused = reports.failed.iter().filter(|failed| is_too_large(failed.code));
        let refused = refused.filter_map(|failed| record_at(batches, failed.position));
        let refused: Vec<_> = refused.filter(|(other, _)| batches[*other].topic_partition() == partition).collect();
        let (number, largest) = *refused.iter().max_by_key(|(_, record)| record.bytes())?;
        if refused.len() == 1 || largest.bytes() > batch_bytes.min(self.options.record_bytes_max(topic)) {
            topics.update_limits(topic, |limits| limits.refused_size(largest, Instant::now()));
            let refusal = Refusal::TooLarge(None);
            // If it is tolerated, the next attempt makes it a dead letter.
            let is_at_fault = !batches[number].tolerates(&refusal);
            return is_at_fault.then(|| (number, refused_record(largest, topic, refusal.to_string())));
        }
        let bytes: usize = refused.iter().map(|(_, record)| record.bytes() + FRAMING_BYTES_MAX).sum();
        let limit = topics.limits(topic).rules.map(|rules| rules.batch_bytes_max).filter(|limit| *limit < batch_bytes);
        let next = limit.unwrap_or(bytes.min(batch_bytes) / 2);
        topics.history(self.transactional_id, |history| history.limit_batches(next, Instant::now()));
        None
    }

    /// Adds the streams whose records Kafka rejects as invalid: for their timestamps, which can be clamped, or for a
    /// permanent reason. librdkafka reports the exact reason only for the only invalid record of a batch.
    fn add_invalid(
        &self,
        batches: &[Batch],
        unwritten: &[usize],
        invalid: Vec<(usize, &OutRecord, Code)>,
        faults: &mut StreamErrors,
    ) {
        if invalid.is_empty() {
            return;
        }
        let forever = |topic: &str, why: String| rejected(format!("records of topic {topic}"), why);
        let topics: BTreeSet<&str> = unwritten.iter().map(|number| batches[*number].target.topic.as_str()).collect();
        let age_ms_max = |topic: &str| self.options.topics.limits(topic).age_ms_max(Instant::now());
        let ages: BTreeMap<&str, Option<i64>> = topics.iter().map(|topic| (*topic, age_ms_max(topic))).collect();
        self.options.describe(&Vec::from_iter(topics));
        let lacks_key = |batch: &Batch| {
            self.options.topics.limits(&batch.target.topic).is_compacted() && !batch.records.iter().all(has_key)
        };
        for number in unwritten.iter().filter(|number| lacks_key(&batches[**number])) {
            faults.insert(*number, forever(&batches[*number].target.topic, NO_KEY.to_owned()));
        }
        for (number, record, code) in invalid {
            if faults.contains_key(&number) {
                continue;
            }
            let topic = &batches[number].target.topic;
            let is_sure = code != Code::InvalidRecord || batches.len() == 1 && batches[0].records.len() == 1;
            let code = if is_sure { Some(code) } else { self.probe_record(&batches[number], record) };
            let age_ms = wall_ms() as i64 - record.timestamp_ms;
            // A timestamp that was sent although it was known to be too old is not this node's to replace.
            let is_new =
                ages.get(topic.as_str()).copied().flatten().is_none_or(|ms| age_ms <= ms + REPORTS_MS_MAX as i64);
            let is_old = || self.options.topics.update_limits(topic, |it| it.refused_age(age_ms, Instant::now()));
            if code == Some(Code::InvalidTimestamp) && is_new && is_old() {
                continue;
            }
            let why = describe(code.unwrap_or(Code::InvalidRecord));
            let fault = match code {
                Some(Code::InvalidRecord) => {
                    forever(topic, format!("{why}, and timestamps are not the cause; check whether {NO_KEY}"))
                }
                _ => Error::InvalidRecords { why },
            };
            faults.insert(number, fault);
        }
    }

    /// Sends only this record in a new transaction, which is never committed, and returns Kafka's error for it. `None`
    /// if Kafka accepts the record or does not answer.
    fn probe_record(&self, batch: &Batch, record: &OutRecord) -> Option<Code> {
        self.transaction.abort(Duration::from_millis(QUERY_MS_MAX)).ok()?;
        self.transaction.producer.begin_transaction().ok()?;
        self.transaction.producer.context().expect([1]);
        self.transaction.producer.send(self.transaction.record(0, &batch.target, record, None)).ok()?;
        self.transaction.flush();
        let reports =
            self.transaction.producer.context().wait_until(Instant::now() + Duration::from_millis(QUERY_MS_MAX));
        reports.failed.first().map(|failed| failed.code)
    }
}

/// Returns, for each partition that refused records as invalid, the oldest of them with its batch and code. The valid
/// records of a refused batch may have the same code, but if any record is too old, that one is.
fn oldest_invalid<'a>(batches: &'a [Batch], reports: &DeliveryReports) -> Vec<(usize, &'a OutRecord, Code)> {
    let mut oldest = BTreeMap::new();
    for failed in reports.failed.iter().filter(|failed| is_invalid_record(failed.code)) {
        let Some((number, record)) = record_at(batches, failed.position) else { continue };
        let known = oldest.entry(batches[number].topic_partition()).or_insert((number, record, failed.code));
        if record.timestamp_ms < known.1.timestamp_ms {
            *known = (number, record, failed.code);
        }
    }
    oldest.into_values().collect()
}

/// Returns false for a record that failed only because another record failed.
fn is_cause(failed: &&Undelivered) -> bool {
    !matches!(failed.code, Code::PurgeQueue | Code::PurgeInflight | Code::InvalidDifferentRecord)
}

/// Describes a failure that no particular stream caused.
fn summary(reports: &DeliveryReports) -> String {
    let records = |count: usize| if count == 1 { "1 record".to_owned() } else { format!("{count} records") };
    let failed = records(reports.failed.len());
    if let Some(why) = reports.why_purged() {
        return format!("{failed} failed: {why}");
    }
    match reports.failed.iter().find(is_cause).or(reports.failed.first()) {
        Some(Undelivered { code: UNCONFIRMED, .. }) => {
            format!("no acknowledgement for {failed}, although later ones have one")
        }
        Some(Undelivered { code: Code::MessageTimedOut, .. }) => format!("no broker acknowledged {failed} in time"),
        Some(Undelivered { code, .. }) if is_invalid_record(*code) => {
            "a timestamp is older than the topic's message.timestamp.before.max.ms allows, and is replaced".to_owned()
        }
        Some(Undelivered { code, .. }) => format!("{failed} failed: {}", describe(*code)),
        None => format!("{} had no delivery report", records(reports.missing)),
    }
}
