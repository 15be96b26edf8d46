//! The supervision of jobs, and the only file that may call `tokio::spawn`. A job is a named future that runs in the
//! background. It is not called a task, as in Tokio, because a task is a part of a connector.
//!
//! A job's kind determines what happens when it fails and when the node stops. Every job that ends is logged and counted
//! once, as an exit, an error or a panic.
//! Modules get a cheap `Spawner`; `node.rs` owns the `Supervisor`, waits for `fatal()` and calls `stop()`. It never
//! restarts a job: only the code that started one knows whether it is still needed.

pub use crate::deprecated::supervise::*;
use std::{
    any::Any,
    collections::BTreeMap,
    error::Error,
    fmt,
    future::Future,
    panic::AssertUnwindSafe,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, sleep, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The error of a job: any error type, so that `?` works inside jobs.
pub type JobError = Box<dyn Error + Send + Sync>;

/// A callback for every job that ends; used to count them.
pub type Observer = Box<dyn Fn(&Ended) + Send + Sync>;

/// The purpose of a job. Exhaustive on purpose: a new kind must define how it fails and how it stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobKind {
    /// The admin listeners: gRPC, and the Kafka Connect REST API.
    AdminServer,
    /// Leader only: computes assignments from the state of the cluster.
    Coordinator,
    /// Starts and stops this node's roles to match the cluster state.
    Worker,
    /// One WebSocket subscription with its reconnects.
    FeedSession,
    /// One writer, from its inbox to Kafka.
    Writer,
    /// The producer initialisation of one writer, or the fetch of a schema that a write waits for.
    Opening,
    /// One relay stream between a standby and an owner.
    Relay,
    /// Sends this node's reports to the leader.
    Presence,
    /// Watchdog that shows presence that the stream runtime is still running.
    Pulse,
    /// The leader's end of one node's reports.
    PresenceStream,
    /// One liveness probe of a node.
    Probe,
    /// Keeps readiness and the Raft metrics up to date.
    Readiness,
    /// Logs a summary of the streams' health.
    Summary,
    /// Writes events that must outlive the process to disk.
    EventJournal,
    /// Rereads the node's certificates.
    Certificates,
    /// Bootstrap, join, and changes of this node's address.
    Membership,
    /// Part of a tool such as `twinfeed feed`; never in a node.
    Tool,
    /// The gRPC listener for the other nodes.
    InternalServer,
    /// Metrics and probes. Stopped last, so that a stopping node can be monitored.
    HttpServer,
}

/// The node's reaction when a job fails, panics, or ends without being asked to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnError {
    /// The node cannot work without it: `Supervisor::fatal` fires.
    StopNode,
    /// The job's parent sees the outcome through the handle.
    Report,
}

/// The handling of a job after it is asked to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnCancel {
    /// It may finish in-flight work for this many milliseconds, and is then dropped.
    Drain { drain_ms_max: u64 },
    /// It is dropped at its next await point.
    Abort,
}

impl JobKind {
    /// Every kind, in the order in which `Supervisor::stop` ends them.
    pub const STOP_ORDER: [Self; 19] = [
        Self::AdminServer,
        Self::Coordinator,
        Self::Worker,
        Self::FeedSession,
        Self::Writer,
        Self::Opening,
        Self::Relay,
        Self::Presence,
        Self::Pulse,
        Self::PresenceStream,
        Self::Probe,
        Self::Readiness,
        Self::Summary,
        Self::Certificates,
        Self::Membership,
        // After every kind that may emit events.
        Self::EventJournal,
        Self::Tool,
        Self::InternalServer,
        Self::HttpServer,
    ];

    /// Returns the node's reaction to a failure of this kind of job.
    pub const fn on_error(self) -> OnError {
        match self {
            Self::AdminServer
            | Self::Coordinator
            | Self::Worker
            | Self::Presence
            | Self::Pulse
            | Self::InternalServer
            | Self::HttpServer => OnError::StopNode,
            Self::FeedSession
            | Self::Writer
            | Self::Opening
            | Self::Relay
            | Self::PresenceStream
            | Self::Probe
            | Self::Readiness
            | Self::Summary
            | Self::Certificates
            | Self::EventJournal
            | Self::Membership
            | Self::Tool => OnError::Report,
        }
    }

    /// Returns how a job of this kind ends when asked to stop.
    pub const fn on_cancel(self) -> OnCancel {
        match self {
            // The worker drains its writers, and a writer its batch: one commit takes at most message.timeout.ms.
            Self::Worker => OnCancel::Drain { drain_ms_max: 12_000 },
            Self::Writer => OnCancel::Drain { drain_ms_max: 10_000 },
            Self::AdminServer | Self::FeedSession | Self::Relay | Self::InternalServer | Self::HttpServer => {
                OnCancel::Drain { drain_ms_max: 2_000 }
            }
            // One write and one fdatasync.
            Self::EventJournal => OnCancel::Drain { drain_ms_max: 2_000 },
            Self::Coordinator
            | Self::Opening
            | Self::Presence
            | Self::Pulse
            | Self::PresenceStream
            | Self::Probe
            | Self::Readiness
            | Self::Summary
            | Self::Certificates
            | Self::Membership
            | Self::Tool => OnCancel::Abort,
        }
    }

    /// Returns the kind as a metric label.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AdminServer => "admin_server",
            Self::Coordinator => "coordinator",
            Self::Worker => "worker",
            Self::FeedSession => "feed_session",
            Self::Writer => "writer",
            Self::Opening => "opening",
            Self::Relay => "relay",
            Self::Presence => "presence",
            Self::Pulse => "pulse",
            Self::PresenceStream => "presence_stream",
            Self::Probe => "probe",
            Self::Readiness => "readiness",
            Self::Summary => "summary",
            Self::Certificates => "certificates",
            Self::EventJournal => "event_journal",
            Self::Membership => "membership",
            Self::Tool => "tool",
            Self::InternalServer => "internal_server",
            Self::HttpServer => "http_server",
        }
    }
}

/// The Tokio runtimes of a node. A job waits for all jobs woken before it on the same runtime, which takes a tenth of
/// a second per step with a thousand busy feeds.
#[derive(Debug, Clone)]
pub struct Runtimes {
    /// Raft has its own runtime, because a late heartbeat would cost the cluster its leader.
    pub raft: Handle,
    /// Failure detection and role assignment. Separate from Raft: with ten thousand streams a round of decisions is
    /// slow.
    pub control: Handle,
    /// Producer initialisation. Separate from `control`: creating a Kafka client blocks for several milliseconds.
    pub opening: Handle,
    pub work: Handle,
}

impl Runtimes {
    fn of(&self, kind: JobKind) -> &Handle {
        match kind {
            JobKind::InternalServer | JobKind::Membership => &self.raft,
            JobKind::Coordinator | JobKind::Probe | JobKind::Presence | JobKind::PresenceStream | JobKind::Worker => {
                &self.control
            }
            JobKind::Opening => &self.opening,
            // Includes the watchdog, which monitors this runtime.
            _ => &self.work,
        }
    }
}

/// How a job ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It returned `Ok`.
    Exit,
    /// It returned an error; the text is the whole chain of sources.
    Error(String),
    /// It panicked; the text is the panic's message.
    Panic(String),
    /// It was asked to stop and was dropped, immediately or after its drain time.
    Aborted,
}

impl Outcome {
    /// Returns the outcome as a metric label.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Exit => "exit",
            Self::Error(_) => "error",
            Self::Panic(_) => "panic",
            Self::Aborted => "aborted",
        }
    }
}

/// A job that ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub kind: JobKind,
    pub name: String,
    pub outcome: Outcome,
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}`: ", self.kind.as_str(), self.name)?;
        match &self.outcome {
            Outcome::Error(why) => write!(f, "error: {why}"),
            Outcome::Panic(why) => write!(f, "panic: {why}"),
            Outcome::Exit => f.write_str("exit"),
            Outcome::Aborted => f.write_str("aborted"),
        }
    }
}

/// The result of `Supervisor::stop`.
#[derive(Debug, Default)]
pub struct StopReport {
    /// Jobs that ended during the stop, oldest first.
    pub ended: Vec<Ended>,
    /// Jobs still running at the end of the grace period; the process must not wait for them.
    pub left: Vec<(JobKind, String)>,
}

/// The owner of all jobs of a process. Dropping it asks every job to stop.
#[derive(Debug)]
pub struct Supervisor {
    shared: Arc<Shared>,
}

/// A handle with which modules start jobs. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Spawner {
    shared: Arc<Shared>,
    /// Takes the place of the runtime of each kind.
    runtime: Option<Handle>,
}

/// A handle to stop a job or wait for its end. Dropping it leaves the job running.
#[derive(Debug, Clone)]
pub struct JobHandle {
    stop: CancellationToken,
    outcome: watch::Receiver<Option<Outcome>>,
}

struct Shared {
    /// One token per kind, indexed by discriminant. Each job's token is a child of its kind's.
    stops: [CancellationToken; JobKind::STOP_ORDER.len()],
    trackers: [TaskTracker; JobKind::STOP_ORDER.len()],
    running: Mutex<BTreeMap<u64, (JobKind, String)>>,
    next_id: AtomicU64,
    stopping: AtomicBool,
    ended_while_stopping: Mutex<Vec<Ended>>,
    fatal: watch::Sender<Option<Ended>>,
    observer: Observer,
    /// `None`: jobs run on the runtime that spawns them.
    runtimes: Option<Runtimes>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("running", &self.running).finish_non_exhaustive()
    }
}

impl Default for Supervisor {
    fn default() -> Self {
        Self::new(Box::new(|_| {}), None)
    }
}

impl Supervisor {
    /// Creates a supervisor that calls `observer` for every job that ends.
    pub fn new(observer: Observer, runtimes: Option<Runtimes>) -> Self {
        Self {
            shared: Arc::new(Shared {
                stops: std::array::from_fn(|_| CancellationToken::new()),
                trackers: std::array::from_fn(|_| TaskTracker::new()),
                running: Mutex::default(),
                next_id: AtomicU64::new(0),
                stopping: AtomicBool::new(false),
                ended_while_stopping: Mutex::default(),
                fatal: watch::Sender::new(None),
                observer,
                runtimes,
            }),
        }
    }

    /// Returns a handle for starting jobs.
    pub fn spawner(&self) -> Spawner {
        Spawner { shared: self.shared.clone(), runtime: None }
    }

    /// Waits for the first failure of a job that the node cannot work without.
    ///
    /// # Cancel safety
    /// Nothing is lost: a later call returns the same job.
    pub async fn fatal(&self) -> Ended {
        let mut fatal = self.shared.fatal.subscribe();
        let first = fatal.wait_for(Option::is_some).await.expect("the sender lives in self");
        first.clone().expect("waited for Some")
    }

    /// Stops all jobs, kind by kind in `JobKind::STOP_ORDER`. Each kind gets its drain time, within `grace` in total.
    pub async fn stop(self, grace: Duration) -> StopReport {
        let deadline = Instant::now() + grace;
        self.shared.stopping.store(true, Ordering::SeqCst);
        for kind in JobKind::STOP_ORDER {
            let slot = kind as usize;
            self.shared.stops[slot].cancel();
            self.shared.trackers[slot].close();
            if timeout_at(deadline, self.shared.trackers[slot].wait()).await.is_err() {
                break;
            }
        }
        // If time ran out, cancel the remaining kinds too, and report the jobs that still run.
        self.shared.stops.iter().for_each(CancellationToken::cancel);
        StopReport {
            ended: std::mem::take(&mut *lock(&self.shared.ended_while_stopping)),
            left: lock(&self.shared.running).values().cloned().collect(),
        }
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::SeqCst);
        self.shared.stops.iter().for_each(CancellationToken::cancel);
    }
}

impl Spawner {
    /// Returns a spawner whose jobs all run on one runtime.
    pub fn on(&self, runtime: Handle) -> Self {
        Self { shared: self.shared.clone(), runtime: Some(runtime) }
    }

    /// Starts a job. `work` receives the token that asks it to stop. If its kind has already been stopped, the token
    /// is already cancelled.
    pub fn spawn<W, F>(&self, kind: JobKind, name: impl Into<String>, work: W) -> JobHandle
    where
        W: FnOnce(CancellationToken) -> F,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let stop = self.shared.stops[kind as usize].child_token();
        let (outcome, outcome_seen) = watch::channel(None);
        let id = self.shared.next_id.fetch_add(1, Ordering::Relaxed);
        let name = name.into();
        lock(&self.shared.running).insert(id, (kind, name.clone()));
        let end = JobEndGuard { shared: self.shared.clone(), id, stop: stop.clone(), outcome };
        // Box first: each wrapping future would hold the inner one twice, and a thousand connections are a thousand
        // jobs.
        let work = supervised(kind, stop.clone(), work(stop.clone()).boxed());
        let tracker = &self.shared.trackers[kind as usize];
        let job = async move {
            let outcome = work.await;
            end.report(Ended { kind, name, outcome });
        };
        #[expect(clippy::disallowed_methods, reason = "the only place where jobs are spawned")]
        match self.runtime.as_ref().or(self.shared.runtimes.as_ref().map(|runtimes| runtimes.of(kind))) {
            Some(runtime) => drop(tracker.spawn_on(job, runtime)),
            None => drop(tracker.spawn(job)),
        }
        JobHandle { stop, outcome: outcome_seen }
    }
}

/// Runs `work` under the stop policy of its kind and returns its outcome.
async fn supervised<F>(kind: JobKind, stop: CancellationToken, work: F) -> Outcome
where
    F: Future<Output = Result<(), JobError>>,
{
    let overdue = async {
        stop.cancelled().await;
        match kind.on_cancel() {
            OnCancel::Abort => {}
            OnCancel::Drain { drain_ms_max } => sleep(Duration::from_millis(drain_ms_max)).await,
        }
    };
    tokio::select! {
        // Poll the work first, so that a finished job counts as finished even if the stop arrives at the same instant.
        biased;
        result = AssertUnwindSafe(work).catch_unwind() => match result {
            Ok(Ok(())) => Outcome::Exit,
            Ok(Err(error)) => Outcome::Error(chain(error.as_ref())),
            Err(panic) => Outcome::Panic(panic_text(panic.as_ref())),
        },
        () = overdue => Outcome::Aborted,
    }
}

/// Guard that reports the end of a job, as aborted if the runtime drops the job.
struct JobEndGuard {
    shared: Arc<Shared>,
    id: u64,
    stop: CancellationToken,
    outcome: watch::Sender<Option<Outcome>>,
}

impl JobEndGuard {
    fn report(self, ended: Ended) {
        let asked = self.stop.is_cancelled();
        log_end(&ended, asked);
        (self.shared.observer)(&ended);
        if self.shared.stopping.load(Ordering::SeqCst) {
            lock(&self.shared.ended_while_stopping).push(ended.clone());
        }
        let failed = match ended.outcome {
            Outcome::Error(_) | Outcome::Panic(_) => true,
            // A server that returns without being asked to is as unavailable as one that failed.
            Outcome::Exit => !asked,
            Outcome::Aborted => false,
        };
        if failed && ended.kind.on_error() == OnError::StopNode {
            self.shared.fatal.send_if_modified(|first| {
                let new = first.is_none();
                first.get_or_insert(ended.clone());
                new
            });
        }
        self.outcome.send_replace(Some(ended.outcome));
    }
}

impl Drop for JobEndGuard {
    fn drop(&mut self) {
        lock(&self.shared.running).remove(&self.id);
        self.outcome.send_if_modified(|outcome| {
            let dropped = outcome.is_none();
            outcome.get_or_insert(Outcome::Aborted);
            dropped
        });
    }
}

impl JobHandle {
    /// Asks the job to stop and returns immediately.
    pub fn cancel(&self) {
        self.stop.cancel();
    }

    /// Asks the job to stop and waits for its end, for at most the drain time of its kind.
    pub async fn stop(self) -> Outcome {
        self.stop.cancel();
        self.ended().await
    }

    /// Waits for the end of the job.
    ///
    /// # Cancel safety
    /// Nothing is lost: a later call returns the same outcome.
    pub async fn ended(&self) -> Outcome {
        let mut outcome = self.outcome.clone();
        match outcome.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().expect("waited for Some"),
            Err(_) => Outcome::Aborted,
        }
    }

    /// Returns whether the job has ended.
    pub fn is_ended(&self) -> bool {
        self.outcome.borrow().is_some()
    }
}

fn log_end(ended: &Ended, asked: bool) {
    let kind = ended.kind.as_str();
    let name = ended.name.as_str();
    let outcome = ended.outcome.as_str();
    match &ended.outcome {
        Outcome::Exit | Outcome::Aborted => {
            tracing::debug!(event = "task.ended", kind, name, outcome, asked, "task ended");
        }
        Outcome::Error(why) | Outcome::Panic(why) => {
            tracing::error!(event = "task.ended", kind, name, outcome, asked, err = why, "task failed");
        }
    }
}

/// Formats an error and all its sources on one line.
fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    if let Some(text) = panic.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text.clone()
    } else {
        "panicked with a non-string payload".to_owned()
    }
}

/// Locks a mutex, ignoring poisoning: the guarded collections are consistent after every statement.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[path = "supervise_test.rs"]
mod tests;
