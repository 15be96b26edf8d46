//! What librdkafka tells from its own threads: delivery reports, trouble with brokers, log lines. `client`, `tail` and
//! `topics` give one `Events` to each object of librdkafka and read it from theirs. It decides nothing.

use std::{
    ops::Range,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use super::{
    error::{Class, class},
    markers::widen,
    options::Partition,
};
use rdkafka::{
    ClientContext, Message as _,
    config::RDKafkaLogLevel,
    consumer::ConsumerContext,
    error::{KafkaError, RDKafkaErrorCode as Code},
    message::DeliveryResult,
    producer::ProducerContext,
};

/// Of a record that is reported as delivered though no broker has said so. It blames no stream.
pub(super) const UNCONFIRMED: Code = Code::Inconsistent;

/// The mailbox of one librdkafka object. Its methods are called from any thread.
#[derive(Debug, Default)]
pub(super) struct Events {
    board: Mutex<Board>,
    settled: Condvar,
    trouble: Mutex<Option<(Code, String)>>,
}

/// Delivery reports of the write in flight. One write at a time, and the next one begins when librdkafka has no record of it
/// any more, so no report can be counted for the wrong one.
#[derive(Debug, Default)]
struct Board {
    /// Where each batch begins among the records of the write.
    starts: Vec<usize>,
    reports: Reports,
}

/// A record that librdkafka gave up on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Undelivered {
    /// Position of the record in the write.
    pub(super) position: usize,
    pub(super) code: Code,
}

/// The delivery reports of a write so far.
#[derive(Debug, Default, Clone)]
pub(super) struct Reports {
    /// Of each batch the offsets of its records, and how many records are not reported as delivered.
    pub(super) batches: Vec<(Range<i64>, usize)>,
    pub(super) failed: Vec<Undelivered>,
    /// Partitions that Kafka does not let this producer write to.
    pub(super) forbidden: Vec<Partition>,
    /// Records without a report.
    pub(super) missing: usize,
}

impl Events {
    /// Expects the reports of batches of so many records from now on.
    pub(super) fn expect(&self, sizes: impl IntoIterator<Item = usize>) {
        let batches: Vec<_> = sizes.into_iter().map(|size| (0..0, size)).collect();
        let next = |at: &mut usize, (_, size): &(_, usize)| Some(std::mem::replace(at, *at + size));
        let starts = batches.iter().scan(0, next).collect();
        let missing = batches.iter().map(|(_, size)| size).sum();
        *lock(&self.board) = Board { starts, reports: Reports { batches, missing, ..Reports::default() } };
    }

    /// Blocks until every expected report is there or `deadline` has passed; returns what there is.
    pub(super) fn wait_until(&self, deadline: Instant) -> Reports {
        let mut board = lock(&self.board);
        while board.reports.missing > 0 {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            board = self.settled.wait_timeout(board, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        board.reports.clone()
    }

    /// Returns the last trouble reported.
    pub(super) fn trouble(&self) -> Option<(Code, String)> {
        lock(&self.trouble).clone()
    }

    /// Returns the last trouble reported, and forgets it. A refused login outlives later lesser trouble.
    pub(super) fn take_trouble(&self) -> Option<(Code, String)> {
        lock(&self.trouble).take()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nothing in here can panic half-way through a change.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ProducerContext for Events {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, position: usize) {
        let mut board = lock(&self.board);
        let Board { starts, reports } = &mut *board;
        match result {
            // librdkafka takes the success of a request for that of all before it (rd_kafka_dr_implicit_ack), and has no offset for
            // these. But a partition that has never met the producer takes any sequence number first (KAFKA-14312): what its leader
            // has refused a moment before, as it did not lead yet, would be committed without being there.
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
            self.settled.notify_all();
        }
    }
}

impl ConsumerContext for Events {}

impl ClientContext for Events {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if let Some(partition) = forbidden(facility, message) {
            lock(&self.board).reports.forbidden.push(partition);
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

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
        let mut trouble = lock(&self.trouble);
        let refused = |code| class(code) == Class::Rejected;
        // That no broker is left says less than what became of each.
        let is_news = trouble.as_ref().is_none_or(|(known, _)| !refused(*known) && code != Code::AllBrokersDown);
        if refused(code) || is_news {
            *trouble = Some((code, reason.to_owned()));
        }
        tracing::debug!(target: "twinfeed::kafka", ?code, "{reason}");
    }
}

/// The partition that a producer may not write to. Kafka refuses the transaction as a whole; which of hundreds is to blame
/// librdkafka says in its log and nowhere else (rd_kafka_txn_handle_AddPartitionsToTxn).
fn forbidden(facility: &str, message: &str) -> Option<Partition> {
    if facility != "ADDPARTS" || !message.ends_with("Topic authorization failed") {
        return None;
    }
    let (topic, rest) = message.split_once("Failed to add partition \"")?.1.split_once("\" [")?;
    Some(Partition { topic: topic.to_owned(), number: rest.split_once(']')?.0.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_partition_that_is_forbidden_is_to_blame() {
        let line = |why| {
            let line =
                format!("[thrd:main]: 127.0.0.1:9092/1: Failed to add partition \"a.b\" [3] to transaction: {why}");
            forbidden("ADDPARTS", &line)
        };
        let partition = Partition { topic: "a.b".to_owned(), number: 3 };
        assert_eq!(line("Broker: Topic authorization failed"), Some(partition));
        assert_eq!(line("Broker: Operation not attempted"), None);
    }
}
