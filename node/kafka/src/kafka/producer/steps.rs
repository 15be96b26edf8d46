//! What the producers of streams and of tasks do in the same way: flush, collect delivery reports, and abort a transaction.

use std::{
    ffi::c_int,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rdkafka::{
    bindings::rd_kafka_flush,
    error::KafkaError,
    producer::{BaseProducer, Producer as _},
    types::RDKafkaRespErr,
};

use crate::kafka::{blocking::spawn, callbacks::KafkaCallbacks, metadata::Tuning};

/// Why a producer must not begin another transaction after an abort.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AbortError {
    #[error(transparent)]
    Failed(KafkaError),
    /// The request may have been sent twice, and its late copy would abort a later transaction.
    #[error("Kafka was slow to abort a transaction, so the producer is replaced as a precaution")]
    Slow,
}

/// Aborts the open transaction, so that another can begin.
pub(crate) fn abort_transaction(
    producer: &BaseProducer<KafkaCallbacks>,
    tuning: Tuning,
    within: Duration,
) -> Result<(), AbortError> {
    let started_at = Instant::now();
    producer.abort_transaction(within).map_err(AbortError::Failed)?;
    if tuning.may_hide_retry(started_at.elapsed()) { Err(AbortError::Slow) } else { Ok(()) }
}

/// Sends the queued records now. Returns whether all of them were reported in time.
#[allow(unsafe_code, reason = "rdkafka's `flush` ends before librdkafka notices it, and then polls for 100 ms")]
pub(crate) fn flush_within(producer: &BaseProducer<KafkaCallbacks>, within: Duration) -> bool {
    let ms = c_int::try_from(within.as_millis()).unwrap_or(c_int::MAX);
    // SAFETY: the borrow keeps the handle alive, and the function may be called from any thread.
    let code = unsafe { rd_kafka_flush(producer.client().native_ptr(), ms) };
    code == RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR
}

/// Starts a thread that serves the producer's delivery reports until `stop` is set. `slice` gives the length of each
/// poll, which bounds how late the thread notices `stop`. Returns false if no thread could be started.
pub(crate) fn spawn_polling(
    producer: Arc<BaseProducer<KafkaCallbacks>>,
    stop: Arc<AtomicBool>,
    slice: fn(&BaseProducer<KafkaCallbacks>) -> Duration,
) -> bool {
    spawn("kafka-poll", move || {
        while !stop.load(Ordering::Relaxed) {
            producer.poll(slice(&producer));
        }
    })
}
