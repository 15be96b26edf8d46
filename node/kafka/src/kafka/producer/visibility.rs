//! Waits for the last stable offset, up to which `read_committed` consumers see a partition; `markers` says why.

use std::{
    ops::Range,
    thread,
    time::{Duration, Instant},
};

use rdkafka::{
    Offset,
    producer::{BaseProducer, Producer as _},
};
use twinfeed_writer::Backoff;

use super::{
    markers::{MARKER_TIMEOUT_MIN, MarkerState},
    transaction::QUERY_MS_MAX,
};
use crate::kafka::{
    callbacks::KafkaCallbacks,
    error::Error,
    options::{MARKERS_MS_MAX, Options},
    partition::KafkaPartition,
};

/// Pause before each check for markers; it doubles. The first check usually finds them. Together with the millisecond
/// that librdkafka waits before AddPartitionsToTxn, it also keeps the next transaction from reaching the coordinator
/// while this one is still ending, which would cost a fixed 20 ms (rd_kafka_txn_handle_AddPartitionsToTxn).
const POLL_PAUSE_MIN: Duration = Duration::from_millis(1);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(20);
const POLL_PAUSE_FIRST_MAX: Duration = Duration::from_millis(100);

/// Maximum number of aborts to close what a predecessor left open. One is enough, unless its marker is skipped too.
pub(crate) const CLEARS_MAX: usize = 3;
/// Time allowed for an open transaction in a partition to end by itself. Those of other streams last a few
/// milliseconds; one that a dead predecessor left open does not end.
pub(super) const OTHERS_MS_MAX: u64 = 100;

/// The offsets of a transaction's records in one partition.
pub(crate) type PartitionSpan = (KafkaPartition, Range<i64>);

/// Waits until the markers of a committed transaction are written. A broker that does not answer may have died between
/// the decision and the marker, so the outcome is unknown until one answers. A missing topic is not waited for, so that
/// other streams can continue; the next producer finds out whether it was deleted or only briefly unknown.
///
/// Returns the partitions in which another producer's open transaction hides whether the marker is written.
pub(crate) fn wait_for_markers(
    options: &Options,
    touched: &[PartitionSpan],
    answered: Instant,
    usual: Duration,
) -> Result<Vec<KafkaPartition>, Error> {
    let topics = &options.topics;
    let timeout =
        || topics.marker_latency().timeout(MARKER_TIMEOUT_MIN..=Duration::from_millis(MARKERS_MS_MAX), Instant::now());
    let is_closed = |span: &Range<i64>, stable| MarkerState::of(span, stable) != MarkerState::Open;
    let is_open = |((_, span), stable): &(&PartitionSpan, Result<i64, Error>)| {
        !stable.as_ref().is_ok_and(|at| is_closed(span, *at))
    };
    // Each check loads the broker. Use half of the last duration, which included the check and would otherwise only
    // grow.
    let pause = (usual / 2).clamp(POLL_PAUSE_MIN, POLL_PAUSE_FIRST_MAX);
    loop {
        let stable = poll_stable_offsets(options, touched, pause, answered + timeout(), is_closed);
        let hidden =
            touched.iter().zip(&stable).filter(|((_, span), stable)| stable.as_ref().is_ok_and(|at| *at < span.start));
        let hidden = hidden.map(|((partition, _), _)| partition.clone()).collect();
        let Some(((partition, span), stable)) = touched.iter().zip(stable).find(is_open) else {
            topics.marker_latency().took(answered.elapsed(), Instant::now());
            return Ok(hidden);
        };
        // Recompute the timeout: other writers may have seen slower markers meanwhile.
        if is_missing(&stable) || answered.elapsed() >= timeout() {
            let end = stable.map_or_else(|e| e.to_string(), |stable| format!("the last stable offset is {stable}"));
            let from = span.start;
            let why = "committed, but the records in";
            return Err(Error::OutcomeUnknown {
                why: format!("{why} {partition} from offset {from} are not visible: {end}"),
            });
        }
    }
}

/// Polls the last stable offsets of these partitions, with one request per leader, until each `is_done` or is
/// missing, or `until` has passed. Returns the last result for each.
pub(crate) fn poll_stable_offsets(
    options: &Options,
    spans: &[PartitionSpan],
    mut pause: Duration,
    until: Instant,
    is_done: impl Fn(&Range<i64>, i64) -> bool,
) -> Vec<Result<i64, Error>> {
    let began = Instant::now();
    let mut seen: Vec<Result<i64, Error>> = spans.iter().map(|_| Ok(i64::MIN)).collect();
    let mut waiting: Vec<usize> = (0..spans.len()).collect();
    while !waiting.is_empty() {
        thread::sleep(pause);
        // A slow broker is a busy one: the longer it takes, the less often it is polled.
        let backoff = Backoff::new(POLL_PAUSE_MIN, POLL_PAUSE_MAX.max(began.elapsed() / 4));
        pause = backoff.after(pause).max(backoff.first());
        let asked: Vec<KafkaPartition> = waiting.iter().map(|at| spans[*at].0.clone()).collect();
        // Mistaking a busy broker for a dead one would open another producer and add to its load.
        let usual = Duration::from_millis(QUERY_MS_MAX);
        let most = Duration::from_millis(MARKERS_MS_MAX);
        let deadline = Instant::now() + options.topics.marker_latency().timeout(usual..=most, Instant::now());
        let stable = match options.lookup() {
            Ok(lookup) => lookup.readable.offsets(&asked, Offset::End, deadline),
            Err(error) => return spans.iter().map(|_| Err(error.clone())).collect(),
        };
        waiting.iter().zip(stable).for_each(|(at, stable)| seen[*at] = stable);
        waiting.retain(|at| {
            !is_missing(&seen[*at]) && !seen[*at].as_ref().is_ok_and(|stable| is_done(&spans[*at].1, *stable))
        });
        if Instant::now() >= until {
            break;
        }
    }
    seen
}

/// Returns whether records are open before those of the caller's open transaction. The last stable offset is at its first
/// record otherwise.
pub(crate) fn is_open_before(options: &Options, delivered: &[PartitionSpan]) -> Result<bool, Error> {
    let until = Instant::now() + Duration::from_millis(OTHERS_MS_MAX);
    let stable = poll_stable_offsets(options, delivered, Duration::ZERO, until, |span, at| at >= span.start);
    for ((_, span), stable) in delivered.iter().zip(stable) {
        if stable? < span.start {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Waits until librdkafka no longer counts the reported messages as in flight, which happens just after the last
/// report. A commit that starts in between would hit rdkafka's 100 ms poll.
pub(crate) fn settle(producer: &BaseProducer<KafkaCallbacks>, deadline: Instant) {
    while producer.in_flight_count() > 0 && Instant::now() < deadline {
        thread::sleep(Duration::from_micros(20));
    }
}

fn is_missing(seen: &Result<i64, Error>) -> bool {
    matches!(seen, Err(Error::TopicMissing { .. }))
}
