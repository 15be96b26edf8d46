//! Callbacks from librdkafka: delivery reports, broker errors and log lines. `producer`, `tail` and `metadata` give each
//! librdkafka client its own `KafkaCallbacks` and read it from their own threads. It makes no decisions.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Condvar, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use super::{
    blocking::lock,
    error::{ErrorClass, class},
    partition::{KafkaPartition, widen},
};
use rdkafka::{
    ClientContext, Message as _, Timestamp,
    config::RDKafkaLogLevel,
    consumer::ConsumerContext,
    error::{KafkaError, RDKafkaErrorCode as Code},
    message::DeliveryResult,
    producer::ProducerContext,
};
use serde::Deserialize;

/// Code for a record reported as delivered that no broker has acknowledged. It puts no stream at fault.
pub(crate) const UNCONFIRMED: Code = Code::Inconsistent;

/// The callback context of one librdkafka client. Its methods may be called from any thread.
#[derive(Debug, Default)]
pub(crate) struct KafkaCallbacks {
    deliveries: Mutex<DeliveryTracker>,
    settled: Condvar,
    last_error: Mutex<Option<(Code, String)>>,
    /// Why the client cannot log in at all. It takes precedence over `last_error`.
    login_error: Mutex<Option<String>>,
    /// Relaxed is enough: it guards no other data.
    was_throttled: AtomicBool,
}

/// The part of librdkafka's statistics that shows throttling.
#[derive(Deserialize)]
struct Statistics {
    brokers: HashMap<String, BrokerStatistics>,
}

#[derive(Deserialize)]
struct BrokerStatistics {
    /// The delays that the broker has announced since the previous statistics, in milliseconds.
    throttle: Window,
}

#[derive(Deserialize)]
struct Window {
    max: i64,
}

/// Delivery reports of the write in flight. There is one write at a time, and the next begins only when librdkafka
/// holds no record of the previous one, so a report is never counted for the wrong write.
#[derive(Debug, Default)]
struct DeliveryTracker {
    /// Position of each batch's first record in the write.
    starts: Vec<usize>,
    reports: DeliveryReports,
}

/// A record that librdkafka gave up on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Undelivered {
    /// Position of the record in the write.
    pub(crate) position: usize,
    pub(crate) code: Code,
}

/// The delivery reports of a write so far.
#[derive(Debug, Default, Clone)]
pub(crate) struct DeliveryReports {
    /// For each batch, the offsets of its records and the number of records not reported as delivered.
    pub(crate) batches: Vec<(Range<i64>, usize)>,
    pub(crate) failed: Vec<Undelivered>,
    /// Partitions that this producer is not authorised to write to.
    pub(crate) forbidden: Vec<KafkaPartition>,
    /// Number of records without a report.
    pub(crate) missing: usize,
    /// The broker's time in Unix milliseconds, if it has stamped the record that was reported last.
    pub(crate) appended_ms: Option<u64>,
    /// Why the transaction has failed as a whole.
    transaction_error: Option<String>,
}

impl DeliveryReports {
    /// Returns why librdkafka has dropped the records, if none of them has an error of its own.
    pub(crate) fn why_purged(&self) -> Option<&str> {
        let is_purged = |failed: &Undelivered| matches!(failed.code, Code::PurgeQueue | Code::PurgeInflight);
        self.transaction_error.as_deref().filter(|_| self.failed.iter().all(is_purged))
    }
}

impl KafkaCallbacks {
    /// Resets the reports for a new write with batches of these sizes.
    pub(crate) fn expect(&self, sizes: impl IntoIterator<Item = usize>) {
        let batches: Vec<_> = sizes.into_iter().map(|size| (0..0, size)).collect();
        let next = |at: &mut usize, (_, size): &(_, usize)| Some(std::mem::replace(at, *at + size));
        let starts = batches.iter().scan(0, next).collect();
        let missing = batches.iter().map(|(_, size)| size).sum();
        *lock(&self.deliveries) =
            DeliveryTracker { starts, reports: DeliveryReports { batches, missing, ..DeliveryReports::default() } };
    }

    /// Returns whether a write has begun.
    pub(crate) fn has_written(&self) -> bool {
        !lock(&self.deliveries).starts.is_empty()
    }

    pub(crate) fn has_failures(&self) -> bool {
        !lock(&self.deliveries).reports.failed.is_empty()
    }

    /// Blocks until every expected report has arrived or `deadline` has passed, and returns the reports so far.
    pub(crate) fn wait_until(&self, deadline: Instant) -> DeliveryReports {
        let mut deliveries = lock(&self.deliveries);
        while deliveries.reports.missing > 0 {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            deliveries = self.settled.wait_timeout(deliveries, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        deliveries.reports.clone()
    }

    /// Returns the last reported error.
    pub(crate) fn last_error(&self) -> Option<(Code, String)> {
        self.login_error().or_else(|| lock(&self.last_error).clone())
    }

    /// Returns and clears the last reported error. A rejection, such as failed authentication, outlives later lesser
    /// errors.
    pub(crate) fn take_last_error(&self) -> Option<(Code, String)> {
        self.login_error().or(lock(&self.last_error).take())
    }

    /// Returns whether a broker has throttled this client since the last call. Always false without statistics.
    pub(crate) fn take_throttled(&self) -> bool {
        self.was_throttled.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn set_login_error(&self, why: Option<String>) {
        *lock(&self.login_error) = why;
    }

    fn login_error(&self) -> Option<(Code, String)> {
        lock(&self.login_error).clone().map(|why| (Code::Authentication, why))
    }
}

impl ProducerContext for KafkaCallbacks {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, position: usize) {
        let mut deliveries = lock(&self.deliveries);
        let DeliveryTracker { starts, reports } = &mut *deliveries;
        match result {
            // librdkafka treats the success of a request as success of all earlier ones (rd_kafka_dr_implicit_ack), and
            // has no offset for those. But a partition accepts any first sequence number from a new producer
            // (KAFKA-14312). So records that a broker rejected just before it became leader would be committed without
            // being in the log.
            Ok(message) if message.offset() < 0 => reports.failed.push(Undelivered { position, code: UNCONFIRMED }),
            Ok(message) => {
                let batch = starts.partition_point(|start| *start <= position).saturating_sub(1);
                if let Some((span, undelivered)) = reports.batches.get_mut(batch) {
                    widen(span, message.offset());
                    *undelivered = undelivered.saturating_sub(1);
                }
            }
            Err((error, _)) => {
                let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
                reports.failed.push(Undelivered { position, code });
            }
        }
        reports.missing = reports.missing.saturating_sub(1);
        if reports.missing == 0 {
            if let Ok(Timestamp::LogAppendTime(ms)) = result.as_ref().map(|message| message.timestamp()) {
                reports.appended_ms = u64::try_from(ms).ok();
            }
            self.settled.notify_all();
        }
    }
}

impl ConsumerContext for KafkaCallbacks {}

impl ClientContext for KafkaCallbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if let Some(partition) = forbidden(facility, message) {
            lock(&self.deliveries).reports.forbidden.push(partition);
        }
        if facility == "TXNERR" && matches!(level, RDKafkaLogLevel::Error) {
            lock(&self.deliveries).reports.transaction_error = Some(transaction_error(message).to_owned());
        }
        match level {
            RDKafkaLogLevel::Emerg | RDKafkaLogLevel::Alert | RDKafkaLogLevel::Critical | RDKafkaLogLevel::Error => {
                tracing::warn!(target: "twinfeed::kafka", facility, "{message}");
            }
            RDKafkaLogLevel::Warning | RDKafkaLogLevel::Notice => {
                tracing::info!(target: "twinfeed::kafka", facility, "{message}");
            }
            RDKafkaLogLevel::Info | RDKafkaLogLevel::Debug => {
                tracing::debug!(target: "twinfeed::kafka", facility, "{message}");
            }
        }
    }

    fn stats_raw(&self, statistics: &[u8]) {
        let statistics = serde_json::from_slice::<Statistics>(statistics);
        if statistics.is_ok_and(|statistics| statistics.brokers.values().any(|broker| broker.throttle.max > 0)) {
            self.was_throttled.store(true, Ordering::Relaxed);
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
        let mut last_error = lock(&self.last_error);
        let refused = |code| class(code) == ErrorClass::Rejected;
        // "All brokers down" is less informative than the error of an individual broker.
        let is_new = last_error.as_ref().is_none_or(|(known, _)| !refused(*known) && code != Code::AllBrokersDown);
        if refused(code) || is_new {
            *last_error = Some((code, reason.to_owned()));
        }
        tracing::debug!(target: "twinfeed::kafka", ?code, "{reason}");
    }
}

/// Extracts the partition that a producer is not authorised to write to. Kafka rejects the whole transaction, and
/// librdkafka names the partition only in its log (rd_kafka_txn_handle_AddPartitionsToTxn).
fn forbidden(facility: &str, message: &str) -> Option<KafkaPartition> {
    if facility != "ADDPARTS" || !message.ends_with("Topic authorization failed") {
        return None;
    }
    let (topic, rest) = message.split_once("Failed to add partition \"")?.1.split_once("\" [")?;
    Some(KafkaPartition { topic: topic.to_owned(), number: rest.split_once(']')?.0.parse().ok()? })
}

/// Extracts why a transaction has failed, which librdkafka logs before it drops the records (rd_kafka_txn_set_abortable_error0).
fn transaction_error(message: &str) -> &str {
    if message.contains("INVALID_PRODUCER_ID_MAPPING") {
        return "the transactional id has expired, as it does after the broker's transactional.id.expiration.ms without a write";
    }
    message.split_once(" in state ").and_then(|(_, rest)| rest.split_once(": ")).map_or(message, |(_, why)| why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unauthorised_partition_is_at_fault() {
        let line = |why| {
            let line =
                format!("[thrd:main]: 127.0.0.1:9092/1: Failed to add partition \"a.b\" [3] to transaction: {why}");
            forbidden("ADDPARTS", &line)
        };
        let partition = KafkaPartition { topic: "a.b".to_owned(), number: 3 };
        assert_eq!(line("Broker: Topic authorization failed"), Some(partition));
        assert_eq!(line("Broker: Operation not attempted"), None);
    }
}
