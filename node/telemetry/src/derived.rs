//! Stream and cluster metrics, rendered from the current reports at every scrape. A series therefore exists exactly as long
//! as the role that it describes, and has the same source as status. Metric names are API: `tests/metrics.golden` pins them.

use std::{fmt::Error, sync::OnceLock};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet},
    metrics::MetricType,
};
use twinfeed_writer::{
    BATCH_RECORDS, Histogram, LATENCY_SECONDS,
    frame::EndKind,
    report::{DropReason, Role, SubscriptionReport, SubscriptionStats, WriterReport},
};

use super::{
    facts::{Facts, Risks, StateLabel},
    tasks::{self, TaskFacts},
};

/// Histogram buckets for takeovers, from a warm standby's milliseconds up to 30 s.
const FAILOVER_SECONDS: [f64; 12] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0];

type Source<T> = Box<dyn Fn() -> T + Send + Sync>;

/// A collector that renders the facts from its source. It has no data until the source is set.
#[derive(Default)]
pub(super) struct Derived {
    pub(super) source: OnceLock<Source<Facts>>,
    pub(super) risks: OnceLock<Source<Risks>>,
    pub(super) tasks: OnceLock<Source<Vec<TaskFacts>>>,
    pub(super) certificate_warning_s: OnceLock<Source<Option<u64>>>,
    pub(super) node_name: String,
}

impl std::fmt::Debug for Derived {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Derived").finish_non_exhaustive()
    }
}

impl Derived {
    pub(super) fn facts(&self) -> Facts {
        self.source.get().map(|source| source()).unwrap_or_default()
    }

    pub(super) fn risks(&self) -> Risks {
        self.risks.get().map(|source| source()).unwrap_or_default()
    }
}

type Labels<'a> = Vec<(&'static str, &'a str)>;

enum Value<'a> {
    Count(u64),
    Gauge(f64),
    Histogram(&'a Histogram, &'static [f64]),
    /// A histogram with a single observation.
    Once(f64, &'static [f64]),
}

/// The series of one report, each with its labels other than `connector`.
type Series<'a> = Vec<(Labels<'a>, Value<'a>)>;

/// A per-stream metric family.
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    of: for<'a> fn(&'a WriterReport) -> Series<'a>,
}

const fn family(
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    of: for<'a> fn(&'a WriterReport) -> Series<'a>,
) -> Family {
    Family { name, help, kind, of }
}

const FAMILIES: &[Family] = &[
    family(
        "feeds_configured",
        "Subscriptions configured for the connector: 2 when dual",
        MetricType::Gauge,
        |report| one(Value::Gauge(f64::from(report.tally.feeds))),
    ),
    family("messages_received", "Frames read from the subscription", MetricType::Counter, |report| {
        each_subscription(report, Value::Count(report.tally.received), |_| Value::Count(report.tally.stand_in.received))
    }),
    family("received_bytes", "Payload bytes read from the subscription", MetricType::Counter, |report| {
        let bytes = report.tally.stand_in.received_bytes;
        each_subscription(report, Value::Count(report.tally.received_bytes), |_| Value::Count(bytes))
    }),
    family("messages_dropped", "Frames that will never be written, by reason", MetricType::Counter, |report| {
        DropReason::ALL.map(|why| (reason(report, dropped(why)), count(&report.tally.dropped, why as usize))).into()
    }),
    family("feed_connected", "1 while the subscription is connected", MetricType::Gauge, |report| {
        each_subscription(report, flag(report.subscription.connected), |stand_in| flag(stand_in.connected))
    }),
    family(
        "feed_last_message_timestamp_seconds",
        "Unix time of the last frame; absent before the first",
        MetricType::Gauge,
        |report| {
            let stand_in = |subscription: &SubscriptionReport| Value::Gauge(subscription.last_message_ms as f64 / 1e3);
            after_zero(each_subscription(report, Value::Gauge(last_message_seconds(report)), stand_in))
        },
    ),
    family(
        "feed_lag_seconds",
        "How long after their own time the latest messages arrived; only with twinfeed.timestamp.field",
        MetricType::Gauge,
        |report| report.tally.feed.lag_ms.map(|ms| one(Value::Gauge(ms as f64 / 1e3))).unwrap_or_default(),
    ),
    family(
        "feed_connected_since_timestamp_seconds",
        "Unix time of the last successful connect; absent while there is no connection",
        MetricType::Gauge,
        |report| {
            let since = |subscription: &SubscriptionReport| {
                let is_there = f64::from(u8::from(subscription.connected));
                Value::Gauge(subscription.connected_since_ms as f64 / 1e3 * is_there)
            };
            after_zero(each_subscription(report, since(&report.subscription), since))
        },
    ),
    family(
        "feed_reconnects",
        "Connections that ended or failed to connect, by reason",
        MetricType::Counter,
        |report| {
            let series = |kind: EndKind| {
                let at = kind as usize;
                let stand_in = |_: &SubscriptionReport| count(&report.tally.stand_in.reconnects, at);
                let mut lines = each_subscription(report, count(&report.tally.reconnects, at), stand_in);
                lines.iter_mut().for_each(|(labels, _)| labels.push(("reason", ended(kind))));
                lines
            };
            EndKind::ALL.into_iter().flat_map(series).collect()
        },
    ),
    family("messages_accepted", "Frames that became a message: the first copy to arrive", MetricType::Counter, |r| {
        owner(r, || one(Value::Count(r.tally.accepted)))
    }),
    family("messages_deduplicated", "Frames that duplicate the other subscription's", MetricType::Counter, |report| {
        let [primary, secondary] = report.tally.deduplicated;
        let series = [("primary", primary), ("secondary", secondary)];
        owner(report, || series.map(|(feed, copies)| (vec![("feed", feed)], Value::Count(copies))).into())
    }),
    family("messages_discarded", "Frames neither written nor deduplicated, by reason", MetricType::Counter, |r| {
        // Most reasons stay at zero. Omitting them keeps a scrape of a thousand connectors small.
        let occurred = r.discarded.iter().filter(|(_, frames)| *frames > 0);
        occurred.map(|(reason, frames)| (vec![("reason", reason)], Value::Count(frames))).collect()
    }),
    family("records_acked", "Records in committed transactions", MetricType::Counter, |report| {
        owner(report, || vec![(vec![("topic", &*report.tally.topic)], Value::Count(report.records_committed))])
    }),
    family("messages_filtered", "Messages that a transform dropped", MetricType::Counter, |report| {
        owner(report, || one(Value::Count(report.tally.filtered)))
    }),
    family("dead_letters", "Messages that went to a dead letter queue", MetricType::Counter, |report| {
        owner(report, || one(Value::Count(report.tally.dead_letters)))
    }),
    family("unacked_records", "Messages accepted and not yet committed", MetricType::Gauge, |report| {
        owner(report, || one(Value::Gauge(report.unacked_records as f64)))
    }),
    family("queue_messages", "Messages waiting for a transaction", MetricType::Gauge, |report| {
        owner(report, || one(Value::Gauge(report.tally.ready_records as f64)))
    }),
    family("queue_capacity_messages", "Buffer capacity in messages of the current size", MetricType::Gauge, |r| {
        owner(r, || one(Value::Gauge(capacity(r) as f64)))
    }),
    family("queue_bytes", "Bytes held for messages that are not committed", MetricType::Gauge, |report| {
        owner(report, || one(Value::Gauge(report.tally.held_bytes as f64)))
    }),
    family("spill_bytes", "Bytes spilled to this node's disk that wait for Kafka", MetricType::Gauge, |report| {
        spilling(report, || one(Value::Gauge(report.spilled_bytes as f64)))
    }),
    family("dedup_window_entries", "Entries in the deduplication window", MetricType::Gauge, |report| {
        owner(report, || one(Value::Gauge(report.tally.merge.entries as f64)))
    }),
    family("retained_frames", "Frames kept until Kafka has them", MetricType::Gauge, |report| {
        standby(report, || one(Value::Gauge(report.retained_frames as f64)))
    }),
    family("retained_bytes", "Bytes held for frames that are kept until Kafka has them", MetricType::Gauge, |report| {
        standby(report, || one(Value::Gauge(report.tally.held_bytes as f64)))
    }),
    family("aligned", "1 while the standby's subscription is aligned with the owner's", MetricType::Gauge, |report| {
        owner(report, || dual(report, || one(flag(report.aligned))))
    }),
    family(
        "line_behind_seconds",
        "How long the subscription has been behind the other; 0 while it keeps up",
        MetricType::Gauge,
        |report| {
            let SubscriptionStats { own_behind_ms, standby_behind_ms, .. } = report.lines;
            let seconds = [own_behind_ms, standby_behind_ms].map(|ms| ms as f64 / 1e3);
            owner(report, || dual(report, || both_subscriptions(seconds)))
        },
    ),
    family(
        "feed_alone_ratio",
        "Fraction of the last minute's messages that only this subscription delivered",
        MetricType::Gauge,
        |report| {
            let alone = [report.lines.own_alone, report.lines.standby_alone].map(|alone| report.lines.part(alone));
            owner(report, || dual(report, || both_subscriptions(alone)))
        },
    ),
    family("gap_events", "Possible losses reported", MetricType::Counter, |report| {
        one(Value::Count(report.tally.gap_events))
    }),
    family(
        "gap_messages",
        "Messages known to be missing; gaps of unknown size are not included",
        MetricType::Counter,
        |report| one(Value::Count(report.tally.gap_messages)),
    ),
    family(
        "last_gap_timestamp_seconds",
        "Unix time of the last possible loss that this node reported; absent without one",
        MetricType::Gauge,
        |report| {
            let at_ms = Some(report.tally.last_gap_at_ms).filter(|at_ms| *at_ms > 0);
            at_ms.map(|at_ms| (Vec::new(), Value::Gauge(at_ms as f64 / 1e3))).into_iter().collect()
        },
    ),
    family("open_gaps", "Recent gaps that are not filled; absent without one", MetricType::Gauge, |report| {
        unless_zero(report.tally.history().open_gaps as f64)
    }),
    family(
        "fillable_gaps",
        "Open gaps that the archive should fill; absent without one",
        MetricType::Gauge,
        |report| unless_zero(report.tally.history().fillable_gaps as f64),
    ),
    family("fill_stuck", "1 while the last attempt of a fill has failed; absent otherwise", MetricType::Gauge, |r| {
        unless_zero(r.tally.history().fill.as_ref().is_some_and(|fill| fill.is_stuck).into())
    }),
    family(
        "fill_progress_ratio",
        "Fraction of the symbols that the current fill has done; absent without a fill",
        MetricType::Gauge,
        |report| {
            let fill = report.tally.history().fill.iter();
            fill.flat_map(|fill| one(Value::Gauge(fill.symbols_done as f64 / fill.symbols.max(1) as f64))).collect()
        },
    ),
    family("checkpoints_failing", "1 while checkpoints cannot be written; absent otherwise", MetricType::Gauge, |r| {
        unless_zero(r.tally.history().checkpoint_problem.is_some().into())
    }),
    family(
        "clock_ahead_seconds",
        "How far the owner's clock is ahead of Kafka's; absent if under a second or unknown",
        MetricType::Gauge,
        |report| unless_zero(report.tally.history().clock_ahead_ms as f64 / 1e3),
    ),
    family(
        "end_to_end_latency_seconds",
        "Time from reading the first copy of a message to its commit",
        MetricType::Histogram,
        |report| owner(report, || one(Value::Histogram(&report.tally.latency, &LATENCY_SECONDS))),
    ),
    family("produce_batch_messages", "Records per transaction", MetricType::Histogram, |report| {
        owner(report, || one(Value::Histogram(&report.tally.batch_records, &BATCH_RECORDS)))
    }),
    family("commit_duration_seconds", "Time from transaction begin to commit", MetricType::Histogram, |report| {
        owner(report, || one(Value::Histogram(&report.tally.commit, &LATENCY_SECONDS)))
    }),
    family("producer_epoch", "Epoch of the assignment the producer writes under", MetricType::Gauge, |report| {
        owner(report, || one(Value::Gauge(report.epoch.0 as f64)))
    }),
    family("producer_fenced", "Times this producer was fenced by a newer one", MetricType::Counter, |report| {
        one(Value::Count(report.tally.fenced))
    }),
    family("failovers", "The takeover that made this node the owner, by reason", MetricType::Counter, |report| {
        let takeover = report.tally.takeover.iter().filter(|_| report.role == Role::Owner);
        takeover.map(|takeover| (vec![("reason", takeover.reason.as_str())], Value::Count(1))).collect()
    }),
    family(
        "failover_duration_seconds",
        "Time from applying the assignment to the first delivery",
        MetricType::Histogram,
        |report| {
            let takeover = report.tally.takeover.iter().filter(|_| report.role == Role::Owner);
            takeover.map(|takeover| (Vec::new(), Value::Once(takeover.seconds, &FAILOVER_SECONDS))).collect()
        },
    ),
];

impl Collector for Derived {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let facts = self.facts();
        for Family { name, help, kind, of } in FAMILIES {
            let mut metric = encoder.encode_descriptor(name, help, None, *kind)?;
            for report in &facts.streams {
                for (more, value) in of(report) {
                    let mut labels = vec![("connector", &*report.tally.connector)];
                    labels.extend(more);
                    sample(metric.encode_family(&labels)?, &value)?;
                }
            }
        }
        let help = "1 on the node that owns the stream";
        let mut metric = encoder.encode_descriptor("stream_owner", help, None, MetricType::Gauge)?;
        for report in facts.streams.iter().filter(|report| report.role == Role::Owner) {
            let labels = vec![("connector", &*report.tally.connector), ("node", self.node_name.as_str())];
            sample(metric.encode_family(&labels)?, &Value::Gauge(1.0))?;
        }
        completeness(&mut encoder, &facts)?;
        health(&mut encoder, &self.risks())?;
        tasks::encode(&mut encoder, &self.tasks.get().map(|source| source()).unwrap_or_default())?;
        cluster(&mut encoder, &facts)?;
        let Some(at_s) = self.certificate_warning_s.get().and_then(|source| source()) else { return Ok(()) };
        let help = "Unix time from which this node warns that its certificate or one of its CAs expires";
        let metric =
            encoder.encode_descriptor("certificate_warning_timestamp_seconds", help, None, MetricType::Gauge)?;
        sample(metric, &Value::Gauge(at_s as f64))
    }
}

/// Maximum number of streams for which a node exports its "complete through" time. It bounds the size of a scrape.
const LEAST_COMPLETE_MAX: usize = 100;

fn completeness(encoder: &mut DescriptorEncoder<'_>, facts: &Facts) -> Result<(), Error> {
    let help =
        "Unix time before which every message is in Kafka or in a reported gap, for the 100 streams with the oldest";
    let mut metric = encoder.encode_descriptor("complete_through_timestamp_seconds", help, None, MetricType::Gauge)?;
    let owned = facts.streams.iter().filter(|report| report.role == Role::Owner);
    let mut times: Vec<_> =
        owned.map(|report| (report.tally.complete_through_ms(), &*report.tally.connector)).collect();
    times.retain(|(through_ms, _)| *through_ms > 0);
    times.sort_unstable();
    for (through_ms, connector) in times.into_iter().take(LEAST_COMPLETE_MAX) {
        sample(metric.encode_family(&vec![("connector", connector)])?, &Value::Gauge(through_ms as f64 / 1e3))?;
    }
    Ok(())
}

fn health(encoder: &mut DescriptorEncoder<'_>, risks: &Risks) -> Result<(), Error> {
    let help = "1 while a single fault would lose data of a dual stream";
    let mut metric = encoder.encode_descriptor("at_risk", help, None, MetricType::Gauge)?;
    for (connector, risk) in risks {
        sample(metric.encode_family(&vec![("connector", connector.as_str())])?, &flag(risk.at_risk))?;
    }
    let help = "1 while both subscriptions of a dual stream are connected and neither has delivered a message";
    let mut metric = encoder.encode_descriptor("idle", help, None, MetricType::Gauge)?;
    for (connector, risk) in risks {
        sample(metric.encode_family(&vec![("connector", connector.as_str())])?, &flag(risk.idle))?;
    }
    Ok(())
}

fn cluster(encoder: &mut DescriptorEncoder<'_>, facts: &Facts) -> Result<(), Error> {
    let help = "On the leader, and on a node without one: 1 for the connector's current state, 0 for all others";
    let mut metric = encoder.encode_descriptor("connector_state", help, None, MetricType::Gauge)?;
    for (connector, present) in &facts.states {
        // UNKNOWN is rare. Omitting it while it is 0 keeps a scrape of a thousand connectors small.
        for state in StateLabel::ALL.into_iter().chain((*present == StateLabel::Unknown).then_some(*present)) {
            let labels = vec![("connector", connector.as_str()), ("state", state.as_str())];
            sample(metric.encode_family(&labels)?, &flag(state == *present))?;
        }
    }
    let raft = &facts.raft;
    for (name, help, value) in [
        ("raft_has_leader", "1 while this node knows a leader", f64::from(u8::from(raft.has_leader))),
        ("raft_is_leader", "1 on the leader", f64::from(u8::from(raft.is_leader))),
        ("raft_term", "Raft term", raft.term as f64),
        ("raft_voters", "Voters in the current membership", raft.voters as f64),
        ("raft_last_log_index", "Index of the last log entry", raft.last_log_index as f64),
        ("raft_applied_index", "Index of the last applied entry", raft.applied_index as f64),
    ] {
        sample(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?, &Value::Gauge(value))?;
    }
    let name = "raft_peer_last_contact_seconds";
    let help = "Leader only: seconds since the last contact with the peer";
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (peer, seconds) in &facts.peers {
        sample(metric.encode_family(&vec![("peer", peer.as_str())])?, &Value::Gauge(*seconds))?;
    }
    let help = "Bytes between standbys and owners, before TLS, counted by the standby";
    let mut metric = encoder.encode_descriptor("relay_bytes", help, None, MetricType::Counter)?;
    for (direction, bytes) in [("sent", facts.relay.sent), ("received", facts.relay.received)] {
        sample(metric.encode_family(&vec![("direction", direction)])?, &Value::Count(bytes))?;
    }
    if let Some(ends) = facts.certificate_ends_s {
        let help = "Unix time of the earliest expiry of this node's certificate and its CAs";
        let metric =
            encoder.encode_descriptor("certificate_expiry_timestamp_seconds", help, None, MetricType::Gauge)?;
        sample(metric, &Value::Gauge(ends))?;
    }
    Ok(())
}

fn sample(mut metric: MetricEncoder<'_>, value: &Value<'_>) -> Result<(), Error> {
    match value {
        Value::Count(count) => metric.encode_counter::<NoLabelSet, _, u64>(count, None),
        Value::Gauge(gauge) => metric.encode_gauge(gauge),
        Value::Histogram(histogram, bounds) => {
            let counts = histogram.counts.iter().copied().chain(std::iter::repeat(0));
            let buckets: Vec<(f64, u64)> = bounds.iter().copied().chain([f64::INFINITY]).zip(counts).collect();
            metric.encode_histogram::<NoLabelSet>(histogram.sum, histogram.counts.iter().sum(), &buckets, None)
        }
        Value::Once(seen, bounds) => {
            let bucket = bounds.partition_point(|bound| bound < seen);
            let bounds = bounds.iter().copied().chain([f64::INFINITY]).enumerate();
            let buckets: Vec<(f64, u64)> = bounds.map(|(at, bound)| (bound, u64::from(at == bucket))).collect();
            metric.encode_histogram::<NoLabelSet>(*seen, 1, &buckets, None)
        }
    }
}

fn one(value: Value<'_>) -> Series<'_> {
    vec![(Vec::new(), value)]
}

/// Omits a gauge that is zero for a healthy stream, which keeps a scrape of a thousand connectors small.
fn unless_zero(gauge: f64) -> Series<'static> {
    if gauge == 0.0 { Vec::new() } else { one(Value::Gauge(gauge)) }
}

fn owner<'a>(report: &WriterReport, series: impl FnOnce() -> Series<'a>) -> Series<'a> {
    if report.role == Role::Owner { series() } else { Vec::new() }
}

fn standby<'a>(report: &WriterReport, series: impl FnOnce() -> Series<'a>) -> Series<'a> {
    if report.role == Role::Standby { series() } else { Vec::new() }
}

/// Emits redundancy series only for streams with more than one subscription: the others are not meant to survive a fault.
fn dual<'a>(report: &WriterReport, series: impl FnOnce() -> Series<'a>) -> Series<'a> {
    if report.tally.feeds > 1 { series() } else { Vec::new() }
}

fn spilling<'a>(report: &WriterReport, series: impl FnOnce() -> Series<'a>) -> Series<'a> {
    if report.tally.spilled_bytes_max > 0 || report.spilled_bytes > 0 { series() } else { Vec::new() }
}

/// Emits a series for the node's own subscription and, as `secondary`, one for an owner's local secondary.
fn each_subscription<'a>(
    report: &WriterReport,
    own: Value<'a>,
    stand_in: impl FnOnce(&SubscriptionReport) -> Value<'a>,
) -> Series<'a> {
    let second = report.stand_in.as_ref().map(|local| (vec![("feed", "secondary")], stand_in(&local.subscription)));
    [(feed(report), own)].into_iter().chain(second).collect()
}

/// Drops timestamps that are not set.
fn after_zero(mut series: Series<'_>) -> Series<'_> {
    series.retain(|(_, value)| !matches!(value, Value::Gauge(at) if *at <= 0.0));
    series
}

/// Emits the owner's values for the primary and the secondary subscription.
fn both_subscriptions(values: [f64; 2]) -> Series<'static> {
    let [primary, secondary] = values.map(Value::Gauge);
    vec![(vec![("feed", "primary")], primary), (vec![("feed", "secondary")], secondary)]
}

/// Returns the time of the last message. Until one arrives in the current role, the earlier time applies, so that a role
/// change does not hide a silent feed. Not the maximum of the two: after the clock steps back, that would be in the future.
pub(super) fn last_message_seconds(report: &WriterReport) -> f64 {
    match report.tally.last_received_at_ns {
        0 => report.subscription.last_message_ms as f64 / 1e3,
        ns => ns as f64 / 1e9,
    }
}

fn flag(is: bool) -> Value<'static> {
    Value::Gauge(f64::from(u8::from(is)))
}

fn count(counts: &[u64], index: usize) -> Value<'static> {
    Value::Count(counts[index])
}

fn feed(report: &WriterReport) -> Labels<'static> {
    let feed = match report.role {
        Role::Owner => "primary",
        Role::Standby => "secondary",
    };
    vec![("feed", feed)]
}

fn reason(report: &WriterReport, reason: &'static str) -> Labels<'static> {
    let mut labels = feed(report);
    labels.push(("reason", reason));
    labels
}

const fn dropped(reason: DropReason) -> &'static str {
    match reason {
        DropReason::BufferFull => "buffer_full",
        DropReason::Oversize => "oversize",
        DropReason::Failed => "failed",
    }
}

const fn ended(kind: EndKind) -> &'static str {
    match kind {
        EndKind::Connect => "connect",
        EndKind::Handshake => "handshake",
        EndKind::Closed => "closed",
        EndKind::Idle => "idle",
        EndKind::Protocol => "protocol",
        EndKind::Oversize => "oversize",
        EndKind::Restart => "restart",
        EndKind::Rejected => "rejected",
    }
}

/// Converts the buffer's byte limit into messages, using the average size of the pending messages.
pub(super) fn capacity(report: &WriterReport) -> u64 {
    const USUAL_BYTES: u64 = 512;
    let counters = &report.tally;
    // A spill holds all pending messages, including those that are also in memory.
    let spills = report.spilled_bytes > 0 && counters.spilled_bytes_max > 0;
    let (bytes, bytes_max) = if spills {
        (report.spilled_bytes, counters.spilled_bytes_max)
    } else {
        (counters.held_bytes, counters.held_bytes_max)
    };
    bytes_max / bytes.checked_div(report.unacked_records).unwrap_or(USUAL_BYTES).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_in_messages_follows_from_the_byte_limit() {
        let mut report = WriterReport::default();
        report.tally.held_bytes_max = 512_000;
        assert_eq!(capacity(&report), 1_000);
        report.tally.held_bytes_max = 25_600;
        report.tally.held_bytes = 12_800;
        report.unacked_records = 50;
        assert_eq!(capacity(&report), 100, "half of the bytes, half of the messages");
    }
}
