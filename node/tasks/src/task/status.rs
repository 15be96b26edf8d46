//! A task's report and its events.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use twinfeed_model::{
    event::Event,
    ids::Epoch,
    task::{TaskId, TaskPhase, TaskReport},
};
use twinfeed_runtime::clock::wall_ms;

/// A step that takes longer is reported as waiting, although it has not failed yet.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// Minimum interval between a task's events about bad records.
const SKIPPED_EVENT_INTERVAL: Duration = Duration::from_secs(10);
/// The rate is taken over this many samples, one per second.
const RATE_SAMPLES: usize = 10;
/// Limits on a report, which is sent with every change.
const MESSAGE_CHARS_MAX: usize = 2_000;
const TOPICS_MAX: usize = 100;

pub(super) type Emit = Arc<dyn Fn(Event) + Send + Sync>;

/// What a committed batch held.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) written: u64,
    pub(super) filtered: u64,
    pub(super) skipped: u64,
    pub(super) dead_letters: u64,
    /// The reason for the first skipped record.
    pub(super) first_fault: Option<String>,
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.written += other.written;
        self.filtered += other.filtered;
        self.skipped += other.skipped;
        self.dead_letters += other.dead_letters;
        self.first_fault = self.first_fault.take().or(other.first_fault);
    }
}

/// The status of one task under one epoch.
pub(super) struct Status {
    id: TaskId,
    node: String,
    epoch: Epoch,
    emit: Emit,
    state: Mutex<StatusState>,
}

#[derive(Default)]
struct StatusState {
    report: TaskReport,
    /// The steps in progress, with their start on both clocks.
    steps: BTreeMap<&'static str, (Instant, u64)>,
    /// The first of the errors that it has had since it last ran, in milliseconds since 1970.
    waiting_since_ms: u64,
    /// Skipped records that no event has reported yet.
    unreported: Counts,
    reported_at: Option<Instant>,
    /// Past values of `records_committed`.
    samples: VecDeque<(Instant, u64)>,
}

/// Ends a step, also one that is cancelled.
struct Step<'a>(&'a Status, &'static str);

impl Drop for Step<'_> {
    fn drop(&mut self) {
        self.0.lock().steps.remove(self.1);
    }
}

impl StatusState {
    fn sample_rate(&mut self) {
        if self.samples.back().is_some_and(|(at, _)| at.elapsed() < Duration::from_secs(1)) {
            return;
        }
        let committed = self.report.records_committed;
        if let Some((at, before)) = self.samples.front() {
            self.report.records_per_second = (committed - before) as f64 / at.elapsed().as_secs_f64();
        }
        if self.samples.len() == RATE_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back((Instant::now(), committed));
    }
}

impl Status {
    pub(super) fn new(id: TaskId, node: String, epoch: Epoch, emit: Emit) -> Self {
        let state = StatusState { report: TaskReport { epoch, ..TaskReport::default() }, ..StatusState::default() };
        Self { id, node, epoch, emit, state: Mutex::new(state) }
    }

    fn lock(&self) -> MutexGuard<'_, StatusState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn report(&self) -> TaskReport {
        let mut state = self.lock();
        state.sample_rate();
        let mut report = state.report.clone();
        let slow = state.steps.iter().min_by_key(|(_, since)| **since).filter(|(_, it)| it.0.elapsed() > SLOW_AFTER);
        match (report.phase, slow) {
            (TaskPhase::Waiting, _) => report.set_waiting(state.waiting_since_ms, &state.report.message),
            (TaskPhase::Starting | TaskPhase::Running, Some((what, (since, since_ms)))) => {
                report.set_waiting(*since_ms, &format!("{what} has not responded for {} s", since.elapsed().as_secs()));
            }
            _ => {}
        }
        report
    }

    /// Runs a step that waits for `what`, such as `Kafka`.
    pub(super) async fn step<T>(&self, what: &'static str, work: impl Future<Output = T>) -> T {
        self.lock().steps.insert(what, (Instant::now(), wall_ms()));
        let _step = Step(self, what);
        work.await
    }

    pub(super) fn is_running(&self) -> bool {
        self.lock().report.phase == TaskPhase::Running
    }

    /// Records the task's phase. A change of it is an event.
    pub(super) fn set_phase(&self, phase: TaskPhase, message: &str) {
        let mut state = self.lock();
        let before = std::mem::replace(&mut state.report.phase, phase);
        state.report.message = message.chars().take(MESSAGE_CHARS_MAX).collect();
        state.report.retries += u64::from(phase == TaskPhase::Waiting);
        if before != TaskPhase::Waiting {
            state.waiting_since_ms = wall_ms();
        }
        drop(state);
        match phase {
            _ if phase == before => {}
            TaskPhase::Starting => {}
            TaskPhase::Running if before == TaskPhase::Starting => self.event("task.started", "is running"),
            TaskPhase::Running => self.event("task.recovered", "is running again"),
            TaskPhase::Waiting => self.event("task.waiting", &format!("is waiting: {message}")),
            TaskPhase::Failed => self.event("task.failed", &format!("has failed: {message}")),
        }
    }

    /// Reports records that are lost to the task.
    pub(super) fn gap(&self, text: &str) {
        self.lock().report.last_gap_ms = wall_ms();
        self.event("gap", text);
    }

    pub(super) fn set_lag(&self, lag: Option<u64>) {
        self.lock().report.lag = lag;
    }

    pub(super) fn committed<'a>(&self, counts: Counts, topics: impl IntoIterator<Item = &'a str>) {
        self.add_topics(topics);
        let StatusState { report, unreported, .. } = &mut *self.lock();
        report.records_committed += counts.written;
        report.records_filtered += counts.filtered;
        report.records_skipped += counts.skipped;
        report.dead_letters += counts.dead_letters;
        report.last_commit_ms = wall_ms();
        unreported.add(counts);
    }

    pub(super) fn add_topics<'a>(&self, topics: impl IntoIterator<Item = &'a str>) {
        let report = &mut self.lock().report;
        for topic in topics {
            if report.topics.len() < TOPICS_MAX && !report.topics.iter().any(|known| known == topic) {
                report.topics.push(topic.to_owned());
            }
        }
    }

    /// Emits the event about skipped records, if it is due or the task has ended.
    pub(super) fn report_skipped(&self, has_ended: bool) {
        let mut state = self.lock();
        let is_due = has_ended || state.reported_at.is_none_or(|at| at.elapsed() >= SKIPPED_EVENT_INTERVAL);
        if state.unreported.skipped == 0 || !is_due {
            return;
        }
        state.reported_at = Some(Instant::now());
        let Counts { skipped, dead_letters, first_fault, .. } = std::mem::take(&mut state.unreported);
        drop(state);
        let fate = if dead_letters > 0 { "sent to the dead letter topic" } else { "skipped" };
        let first = first_fault.unwrap_or_default();
        self.event("record.rejected", &format!("found bad records, {skipped} {fate}; first error: {first}"));
    }

    /// Emits an event whose text continues "task N".
    pub(super) fn event(&self, kind: &str, text: &str) {
        let TaskId { connector, index } = &self.id;
        (self.emit)(Event {
            at_ms: wall_ms(),
            kind: kind.to_owned(),
            node: self.node.clone(),
            connector: connector.clone(),
            epoch: self.epoch.0,
            message: format!("task {index} {text}"),
            attributes: [("task".to_owned(), index.to_string())].into(),
        });
    }
}
