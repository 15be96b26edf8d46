//! The metrics of the file and database tasks on this node, rendered from their current reports at every scrape.

use std::fmt::Error;

use prometheus_client::{
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
};

/// What one task reports. Times are Unix milliseconds, or 0 if unset.
#[derive(Debug, Clone, Default)]
pub struct TaskFacts {
    pub connector: String,
    pub index: u32,
    pub is_running: bool,
    pub has_note: bool,
    pub waiting_since_ms: u64,
    pub committed: u64,
    pub filtered: u64,
    pub skipped: u64,
    pub dead_letters: u64,
    pub retries: u64,
    pub lag: Option<u64>,
    pub last_commit_ms: u64,
    pub last_gap_ms: u64,
}

/// The name of a metric, its help text, and its value for a task.
type Family<T> = (&'static str, &'static str, fn(&TaskFacts) -> T);

const COUNTERS: [Family<u64>; 5] = [
    ("task_records_committed", "Records that the task has written", |task| task.committed),
    ("task_records_filtered", "Records that a transform dropped", |task| task.filtered),
    ("task_records_skipped", "Bad records that were left out, including dead letters", |task| task.skipped),
    ("task_dead_letters", "Bad records that went to the dead letter topic", |task| task.dead_letters),
    ("task_retries", "Times the task was opened again after an error", |task| task.retries),
];

const GAUGES: [Family<Option<f64>>; 6] = [
    (
        "task_has_note",
        "1 while a running task has a note, such as a held-back table, skipped rows or a field that is left out",
        |task| Some(u8::from(task.has_note).into()),
    ),
    ("task_waiting_since_timestamp_seconds", "Unix time at which it began to wait", |task| {
        seconds(task.waiting_since_ms)
    }),
    ("task_running", "1 unless the task is starting, waiting or failed", |task| Some(u8::from(task.is_running).into())),
    ("task_lag", "Offsets, bytes or ids that are left to read; absent while unknown", |task| Some(task.lag? as f64)),
    ("task_last_commit_timestamp_seconds", "Unix time of the last commit", |task| seconds(task.last_commit_ms)),
    ("task_last_gap_timestamp_seconds", "Unix time at which it last missed records", |task| seconds(task.last_gap_ms)),
];

fn seconds(at_ms: u64) -> Option<f64> {
    (at_ms > 0).then_some(at_ms as f64 / 1e3)
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, tasks: &[TaskFacts]) -> Result<(), Error> {
    let numbers: Vec<String> = tasks.iter().map(|task| task.index.to_string()).collect();
    let labelled = || {
        let tasks = tasks.iter().zip(&numbers);
        tasks.map(|(task, number)| (task, [("connector", task.connector.as_str()), ("task", number.as_str())]))
    };
    for (name, help, value) in COUNTERS {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (task, labels) in labelled() {
            metric.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value(task), None)?;
        }
    }
    for (name, help, value) in GAUGES {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (value, labels) in labelled().filter_map(|(task, labels)| Some((value(task)?, labels))) {
            metric.encode_family(&labels)?.encode_gauge(&value)?;
        }
    }
    Ok(())
}
