//! Runs one task under one epoch: an attempt from the stored offsets, and after an error a delay and another attempt.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use tokio_util::sync::CancellationToken;
use twinfeed_cluster::raft::RaftHandle;
use twinfeed_connectors::{AllowedPaths, Connector, TaskContext, TaskError};
use twinfeed_kafka::kafka;
use twinfeed_model::{
    classes::task_class,
    connector::{self, Config},
    ids::Epoch,
    spec::{FieldError, TaskSpec, is_resolved},
    spec_keys::MESSAGE_BYTES_LARGEST,
    task::{TaskId, TaskPhase},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_transform::SchemaSource;
use twinfeed_writer::Backoff;

use super::{
    bad_records::BadRecords,
    host::NodeHost,
    sink, source,
    status::{Emit, Status},
    topics::Topics,
};

/// The first delay before another attempt, which doubles up to a limit. A fault that needs an operator has the higher one.
const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(2);
const BLOCKED_DELAY_MAX: Duration = Duration::from_secs(10);
/// How long a task that is asked to stop may take to finish its batch. Dropping it loses nothing.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// What all tasks of this node share.
#[derive(Clone)]
pub struct TaskSettings {
    pub node: String,
    /// Its cluster id is not set.
    pub kafka: kafka::Options,
    pub dial: twinfeed_net::DialOptions,
    pub files: AllowedPaths,
    pub emit: Emit,
}

/// One task under one epoch.
pub(super) struct Runner {
    pub(super) id: TaskId,
    pub(super) epoch: Epoch,
    pub(super) count: u32,
    pub(super) connector: connector::Connector,
    pub(super) raft: RaftHandle,
    pub(super) settings: TaskSettings,
    pub(super) status: Arc<Status>,
    pub(super) topics: Topics,
    /// Whether an attempt of a source has found open records, and has not yet verified its last transaction.
    pub(super) is_repair_due: Arc<AtomicBool>,
    pub(super) schemas: Arc<dyn SchemaSource>,
}

/// One attempt: the task's configuration with its references resolved.
pub(super) struct Attempt<'a> {
    pub(super) runner: &'a Runner,
    pub(super) spec: Arc<TaskSpec>,
    pub(super) kafka: kafka::Options,
    pub(super) context: TaskContext,
    pub(super) bad_records: BadRecords,
    pub(super) stop: &'a CancellationToken,
}

impl Runner {
    /// Runs until `stop`. A failed task stays failed until then.
    pub(super) async fn run(self, stop: CancellationToken) {
        let grace = async {
            stop.cancelled().await;
            tokio::time::sleep(STOP_GRACE).await;
        };
        tokio::select! { () = self.attempts(&stop) => {}, () = grace => {} }
        stop.cancelled().await;
        self.status.report_skipped(true);
    }

    async fn attempts(&self, stop: &CancellationToken) {
        let mut delay = DELAY_MIN;
        let mut is_confirmed = false;
        while !stop.is_cancelled() {
            // An attempt also ends without an error, when a sink's partitions have changed.
            let Err(error) = self.attempt(&mut is_confirmed, stop).await else { continue };
            if stop.is_cancelled() {
                return;
            }
            let delay_max = match &error {
                TaskError::Failed(why) => return self.status.set_phase(TaskPhase::Failed, why),
                TaskError::Blocked(_) => BLOCKED_DELAY_MAX,
                TaskError::Unavailable(_) => DELAY_MAX,
                TaskError::Fenced(_) => {
                    is_confirmed = false;
                    BLOCKED_DELAY_MAX
                }
            };
            let backoff = Backoff::new(DELAY_MIN, delay_max);
            delay = if self.status.is_running() { backoff.first() } else { backoff.after(delay) };
            self.status.set_phase(TaskPhase::Waiting, &error.to_string());
            self.topics.expire();
            stop.run_until_cancelled(tokio::time::sleep(delay)).await;
        }
    }

    async fn attempt(&self, is_confirmed: &mut bool, stop: &CancellationToken) -> Result<(), TaskError> {
        let attempt = self.status.step("a file with secrets", self.prepare(stop)).await?;
        // A sink's target checks epochs itself, so a sink also recovers while the cluster has no leader.
        if !*is_confirmed || matches!(attempt.spec.connector, Connector::Source(_)) {
            self.confirm().await?;
            *is_confirmed = true;
        }
        match attempt.spec.connector.clone() {
            Connector::Source(source) => source::run(&attempt, &*source).await,
            Connector::Sink(sink) => sink::run(&attempt, &*sink).await,
        }
    }

    /// Checks, linearizably, that the task is still assigned to this node under this epoch.
    pub(super) async fn confirm(&self) -> Result<(), TaskError> {
        let unknown = |error| TaskError::Unavailable(format!("cannot confirm the task's assignment: {error}"));
        let state = self.raft.read().await.map_err(unknown)?;
        let task = state.tasks_of(&self.id.connector).nth(self.id.index as usize);
        if task.is_some_and(|task| task.node() == Some(self.raft.node_id()) && task.epoch() == self.epoch) {
            return Ok(());
        }
        Err(TaskError::Fenced("the task has been moved or changed".to_owned()))
    }

    async fn prepare<'a>(&'a self, stop: &'a CancellationToken) -> Result<Attempt<'a>, TaskError> {
        let connector::Connector { name, config, .. } = &self.connector;
        let dial = self.settings.dial.for_connector(name);
        let class = task_class(config).ok_or_else(|| TaskError::Failed("this release lacks the class".to_owned()))?;
        let resolvable = config.iter().filter(|(key, _)| is_resolved(class, key));
        let resolvable: Config = resolvable.map(|(key, value)| (key.clone(), value.clone())).collect();
        let resolved = dial
            .secret_reader()
            .resolve_all(&resolvable)
            .await
            .map_err(|error| TaskError::Blocked(error.to_string()))?;
        let (mut spec, _) = TaskSpec::parse(class, name, config, &resolved).map_err(invalid)?;
        let forbidden = self.settings.kafka.topics.access().task_errors(name, config, &spec, wall_ms());
        if !forbidden.is_empty() {
            return Err(invalid(forbidden));
        }
        spec.chain = spec.chain.with_schemas(&self.schemas);
        if spec.connector.is_local() && !self.is_tied_to_node() {
            return Err(TaskError::Failed("the connector uses a file, so it needs twinfeed.node".to_owned()));
        }
        let cluster = self.raft.state().borrow().cluster_id().clone();
        let mut kafka = self.settings.kafka.clone();
        kafka.cluster = cluster.clone();
        kafka.message_bytes_max = MESSAGE_BYTES_LARGEST;
        kafka.properties.extend(kafka::overrides(&spec.producer_overrides, 0).map_err(invalid)?.properties);
        let context = TaskContext {
            connector: name.clone(),
            index: self.id.index,
            count: self.count,
            cluster: cluster.0,
            epoch: self.epoch.0,
            files: self.settings.files.clone(),
            host: Arc::new(NodeHost { dial }),
        };
        let bad_records = BadRecords { task: self.id.clone(), policy: spec.errors.clone() };
        Ok(Attempt { runner: self, spec: Arc::new(spec), kafka, context, bad_records, stop })
    }

    fn is_tied_to_node(&self) -> bool {
        self.raft.state().borrow().task_sets().get(&self.id.connector).is_none_or(|set| set.node.is_some())
    }
}

pub(super) fn invalid(errors: Vec<FieldError>) -> TaskError {
    let messages: Vec<String> = errors.into_iter().map(|error| error.message).collect();
    TaskError::Failed(format!("invalid configuration: {}", messages.join("; ")))
}
