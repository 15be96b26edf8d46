//! Compatibility metrics, under the names that existing Kafka Connect dashboards and alerts query, from the same reports.
//! A name is exposed only if Twinfeed has an equivalent value. docs/metrics-from-jmx.md lists the others, with reasons.

use std::{
    fmt::Error,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
};
use twinfeed_writer::report::{Role, SubscriptionReport, WriterReport};

use super::{
    derived::{Derived, capacity, last_message_seconds},
    facts::{Facts, StateLabel},
};

/// A set of compatibility metric names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompatNames {
    /// The README of Conduktor's connector.
    ConduktorReadme,
    /// The runbook of Conduktor's connector.
    ConduktorRunbook,
    /// Strimzi's dashboard and alerts for Kafka Connect.
    Strimzi,
}

impl CompatNames {
    /// Parses a value of `metrics.compat`.
    ///
    /// # Errors
    /// When the name is unknown.
    pub fn named(name: &str) -> Result<Self, String> {
        match name {
            "conduktor-readme" => Ok(Self::ConduktorReadme),
            "conduktor-runbook" => Ok(Self::ConduktorRunbook),
            "strimzi" => Ok(Self::Strimzi),
            _ => Err(format!("`{name}` is unknown: use conduktor-readme, conduktor-runbook or strimzi")),
        }
    }
}

/// Every connector has one task, as in the original connector.
const TASK: (&str, &str) = ("task", "0");
/// Maximum length of the `url` label, as in the original connector.
const URL_CHARS_MAX: usize = 50;

/// A per-stream metric: name, help, type and value.
type StreamMetric = (&'static str, &'static str, MetricType, fn(&WriterReport) -> Option<f64>);

const TASK_METRICS: [StreamMetric; 4] = [
    (
        "kafka_connect_source_task_metrics_source_record_poll",
        "Messages accepted, each once",
        MetricType::Counter,
        |report| owner(report, report.tally.accepted as f64),
    ),
    (
        "kafka_connect_source_task_metrics_source_record_write",
        "Records in committed transactions",
        MetricType::Counter,
        |report| owner(report, report.records_committed as f64),
    ),
    (
        "kafka_connect_source_task_metrics_source_record_active_count",
        "Messages accepted and not yet committed",
        MetricType::Gauge,
        |report| owner(report, report.unacked_records as f64),
    ),
    (
        "kafka_connect_source_task_metrics_poll_batch_avg_time_ms",
        "Median time from reading a message to its commit, over the last minute",
        MetricType::Gauge,
        |report| owner(report, report.latency_p50_ms),
    ),
];

/// The MBean's attributes, named like those in the runbook's alerts. Counters are exposed as gauges, because these names
/// are not valid for a counter.
const SUBSCRIPTION_METRICS: [StreamMetric; 12] = [
    ("websocket_isConnected", "1 while the subscription is connected", MetricType::Gauge, |report| {
        Some(f64::from(u8::from(report.subscription.connected)))
    }),
    ("websocket_MessagesReceived", "Frames read from the subscription", MetricType::Gauge, |report| {
        Some(report.tally.received as f64)
    }),
    ("websocket_MessagesDropped", "Frames that will never be written", MetricType::Gauge, |report| {
        Some(dropped(report))
    }),
    ("websocket_DropRate", "Percentage of frames that will never be written", MetricType::Gauge, |report| {
        Some(100.0 * dropped(report) / report.tally.received.max(1) as f64)
    }),
    ("websocket_TotalReconnects", "Connections that ended or failed to connect", MetricType::Gauge, |report| {
        Some(report.tally.reconnects.iter().sum::<u64>() as f64)
    }),
    ("websocket_UptimeMillis", "Age of the current connection; 0 without one", MetricType::Gauge, |report| {
        let SubscriptionReport { connected, connected_since_ms, .. } = report.subscription;
        Some(if connected { millis_since(connected_since_ms as f64) } else { 0.0 })
    }),
    ("websocket_MillisSinceLastMessage", "Age of the last message; -1 before the first", MetricType::Gauge, |report| {
        let last_ms = 1e3 * last_message_seconds(report);
        Some(if last_ms > 0.0 { millis_since(last_ms) } else { -1.0 })
    }),
    ("websocket_RecordsProduced", "Records in committed transactions", MetricType::Gauge, |report| {
        owner(report, report.records_committed as f64)
    }),
    ("websocket_LagCount", "Messages accepted and not yet committed", MetricType::Gauge, |report| {
        owner(report, report.unacked_records as f64)
    }),
    ("websocket_QueueSize", "Messages waiting for a transaction", MetricType::Gauge, |report| {
        owner(report, report.tally.ready_records as f64)
    }),
    ("websocket_QueueCapacity", "Buffer capacity in messages of the current size", MetricType::Gauge, |report| {
        owner(report, capacity(report) as f64)
    }),
    ("websocket_QueueUtilizationPercent", "Queue size as a percentage of its capacity", MetricType::Gauge, |report| {
        owner(report, 100.0 * report.tally.ready_records as f64 / capacity(report).max(1) as f64)
    }),
];

fn dropped(report: &WriterReport) -> f64 {
    report.tally.dropped.iter().sum::<u64>() as f64
}

fn millis_since(at_ms: f64) -> f64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    (now.as_secs_f64() * 1e3 - at_ms).max(0.0).round()
}

fn owner(report: &WriterReport, value: f64) -> Option<f64> {
    (report.role == Role::Owner).then_some(value)
}

/// A collector for the configured compatibility metrics.
#[derive(Debug)]
pub(super) struct CompatCollector {
    pub(super) derived: Arc<Derived>,
    pub(super) compat_names: Vec<CompatNames>,
}

impl Collector for CompatCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let facts = self.derived.facts();
        let is_exposed = |names| self.compat_names.contains(&names);
        if is_exposed(CompatNames::ConduktorReadme) {
            let labels = |report: &WriterReport| [("connector", report.tally.connector.to_string()), task()];
            of_streams(&mut encoder, &facts, &TASK_METRICS, labels)?;
        }
        if is_exposed(CompatNames::ConduktorRunbook) {
            let labels = |report: &WriterReport| {
                [("connector_name", report.tally.connector.to_string()), ("url", host(&report.subscription.url))]
            };
            of_streams(&mut encoder, &facts, &SUBSCRIPTION_METRICS, labels)?;
        }
        // Only the leader knows the connectors' states.
        if is_exposed(CompatNames::Strimzi) && facts.raft.is_leader {
            of_worker(&mut encoder, &facts)?;
        }
        Ok(())
    }
}

fn task() -> (&'static str, String) {
    (TASK.0, TASK.1.to_owned())
}

fn of_streams(
    encoder: &mut DescriptorEncoder<'_>,
    facts: &Facts,
    metrics: &[StreamMetric],
    labels: impl Fn(&WriterReport) -> [(&'static str, String); 2],
) -> Result<(), Error> {
    let streams: Vec<_> = facts.streams.iter().map(|report| (labels(report), report)).collect();
    for (name, help, kind, of) in metrics {
        let mut metric = encoder.encode_descriptor(name, help, None, *kind)?;
        for (labels, report) in &streams {
            let Some(value) = of(report) else { continue };
            let mut sample = metric.encode_family(labels)?;
            match kind {
                MetricType::Counter => sample.encode_counter::<NoLabelSet, _, u64>(&value, None)?,
                _ => sample.encode_gauge(&value)?,
            }
        }
    }
    Ok(())
}

/// Presents the leader as Connect's only worker, so that a sum over all workers gives the cluster's totals.
fn of_worker(encoder: &mut DescriptorEncoder<'_>, facts: &Facts) -> Result<(), Error> {
    let has_task = |state: &StateLabel| *state != StateLabel::Stopped;
    let tasks = facts.states.iter().filter(|(_, state)| has_task(state)).count();
    for (name, help, count) in [
        ("kafka_connect_worker_connector_count", "Leader only: connectors of the cluster", facts.states.len()),
        ("kafka_connect_worker_task_count", "Leader only: connectors that are not stopped", tasks),
    ] {
        encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&(count as f64))?;
    }
    for state in ["running", "paused", "failed", "unassigned", "destroyed"] {
        let name = format!("kafka_connect_worker_connector_{state}_task_count");
        let help = format!("Leader only: 1 if the connector is {state}");
        let mut metric = encoder.encode_descriptor(&name, &help, None, MetricType::Gauge)?;
        for (connector, present) in &facts.states {
            let is = f64::from(u8::from(status(*present) == state));
            metric.encode_family(&[("connector", connector.as_str())])?.encode_gauge(&is)?;
        }
    }
    let help = "Leader only: 1 for the connector's current state";
    let mut metric = encoder.encode_descriptor("kafka_connect_connector_status", help, None, MetricType::Gauge)?;
    for (connector, state) in &facts.states {
        let labels = [("connector", connector.as_str()), ("status", status(*state))];
        metric.encode_family(&labels)?.encode_gauge(&1.0)?;
    }
    let mut metric = encoder.encode_descriptor("kafka_connect_connector_task_status", help, None, MetricType::Gauge)?;
    for (connector, state) in facts.states.iter().filter(|(_, state)| has_task(state)) {
        let labels = [("connector", connector.as_str()), TASK, ("status", status(*state))];
        metric.encode_family(&labels)?.encode_gauge(&1.0)?;
    }
    Ok(())
}

/// Returns the state under Connect's name, in lower case as in its metrics.
const fn status(state: StateLabel) -> &'static str {
    match state {
        StateLabel::Running => "running",
        StateLabel::Paused => "paused",
        StateLabel::Stopped => "stopped",
        StateLabel::Failed => "failed",
        StateLabel::Unassigned | StateLabel::Unknown => "unassigned",
        StateLabel::Starting => "restarting",
    }
}

/// Reduces a URL to its host, because some providers put keys in the path or query. Sanitised as in the original connector.
fn host(url: &str) -> String {
    let host = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = host.split(['/', '?', '#']).next().unwrap_or_default();
    let host = host.rsplit('@').next().unwrap_or_default();
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    host.chars().take(URL_CHARS_MAX).map(|letter| if fits(letter) { letter } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use twinfeed_writer::report::StreamCounters;

    use super::*;
    use crate::{Exposition, Metrics, RaftFacts};

    fn stream(connector: &str, role: Role) -> Arc<WriterReport> {
        let url = "wss://feed.example/ws/secret".to_owned();
        Arc::new(WriterReport {
            role,
            subscription: SubscriptionReport { connected: true, url, ..SubscriptionReport::default() },
            records_committed: 5,
            tally: StreamCounters {
                connector: connector.into(),
                received: 8,
                accepted: 7,
                dropped: [1, 0, 1],
                ..StreamCounters::default()
            }
            .into(),
            ..WriterReport::default()
        })
    }

    /// Renders the leader's compatibility metrics.
    fn rendered(compat_names: &[&str]) -> String {
        let compat_names: Vec<CompatNames> =
            compat_names.iter().map(|name| CompatNames::named(name).expect(name)).collect();
        let metrics = Metrics::with_compat("n1", "0.0.0", &compat_names);
        metrics.derive_from(|| Facts {
            streams: vec![stream("trades", Role::Owner), stream("quotes", Role::Standby)],
            states: vec![("trades".to_owned(), StateLabel::Running), ("idle".to_owned(), StateLabel::Stopped)],
            raft: RaftFacts { is_leader: true, ..RaftFacts::default() },
            ..Facts::default()
        });
        let text = metrics.render(Exposition::Prometheus);
        let is_own = |line: &&str| ["twinfeed_", "process_"].iter().any(|prefix| line.contains(prefix));
        text.lines().filter(|line| !is_own(line)).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn only_the_configured_compatibility_names_are_exposed() {
        let names = |compat_names: &[&str]| -> BTreeSet<String> {
            rendered(compat_names).lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect()
        };
        let readme = [
            "kafka_connect_source_task_metrics_poll_batch_avg_time_ms gauge",
            "kafka_connect_source_task_metrics_source_record_active_count gauge",
            "kafka_connect_source_task_metrics_source_record_poll_total counter",
            "kafka_connect_source_task_metrics_source_record_write_total counter",
        ];
        let runbook = [
            "websocket_DropRate gauge",
            "websocket_LagCount gauge",
            "websocket_MessagesDropped gauge",
            "websocket_MessagesReceived gauge",
            "websocket_MillisSinceLastMessage gauge",
            "websocket_QueueCapacity gauge",
            "websocket_QueueSize gauge",
            "websocket_QueueUtilizationPercent gauge",
            "websocket_RecordsProduced gauge",
            "websocket_TotalReconnects gauge",
            "websocket_UptimeMillis gauge",
            "websocket_isConnected gauge",
        ];
        let strimzi = [
            "kafka_connect_connector_status gauge",
            "kafka_connect_connector_task_status gauge",
            "kafka_connect_worker_connector_count gauge",
            "kafka_connect_worker_connector_destroyed_task_count gauge",
            "kafka_connect_worker_connector_failed_task_count gauge",
            "kafka_connect_worker_connector_paused_task_count gauge",
            "kafka_connect_worker_connector_running_task_count gauge",
            "kafka_connect_worker_connector_unassigned_task_count gauge",
            "kafka_connect_worker_task_count gauge",
        ];
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        assert!(names(&[]).is_empty(), "none are configured");
        assert_eq!(names(&["conduktor-readme"]), set(&readme));
        assert_eq!(names(&["conduktor-runbook"]), set(&runbook));
        assert_eq!(names(&["strimzi"]), set(&strimzi));
        assert_eq!(names(&["strimzi", "conduktor-readme"]), set(&[&strimzi[..], &readme].concat()));
        assert!(CompatNames::named("jmx").expect_err("an unknown name").contains("strimzi"));
    }

    #[test]
    fn compatibility_metrics_match_the_reports() {
        let text = rendered(&["conduktor-readme", "conduktor-runbook", "strimzi"]);
        for line in [
            r#"kafka_connect_source_task_metrics_source_record_poll_total{connector="trades",task="0"} 7.0"#,
            r#"kafka_connect_source_task_metrics_source_record_write_total{connector="trades",task="0"} 5.0"#,
            r#"websocket_isConnected{connector_name="quotes",url="feed.example"} 1.0"#,
            r#"websocket_DropRate{connector_name="trades",url="feed.example"} 25.0"#,
            r#"websocket_MillisSinceLastMessage{connector_name="trades",url="feed.example"} -1.0"#,
            "kafka_connect_worker_connector_count 2.0",
            "kafka_connect_worker_task_count 1.0",
            r#"kafka_connect_worker_connector_running_task_count{connector="trades"} 1.0"#,
            r#"kafka_connect_worker_connector_running_task_count{connector="idle"} 0.0"#,
            r#"kafka_connect_connector_status{connector="idle",status="stopped"} 1.0"#,
            r#"kafka_connect_connector_task_status{connector="trades",task="0",status="running"} 1.0"#,
        ] {
            assert!(text.lines().any(|have| have == line), "{line} is missing in\n{text}");
        }
        let of_standby = r#"record_poll_total{connector="quotes""#;
        assert!(!text.contains(of_standby), "a sum over the nodes would count each message twice");
    }

    #[test]
    fn a_url_is_reduced_to_its_host() {
        assert_eq!(host("wss://mainnet.example.io/ws/v3/0123456789abcdef"), "mainnet.example.io");
        assert_eq!(host("wss://me:secret@feed.example:9443?token=secret"), "feed.example_9443");
        assert_eq!(host(""), "");
    }
}
