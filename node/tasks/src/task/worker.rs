//! Starts and stops this node's tasks to match the cluster state, and publishes their reports.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    runtime::{Builder, Runtime},
    sync::watch,
};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::{control::Task, raft::RaftHandle};
use twinfeed_model::{
    ids::Epoch,
    task::{TaskId, TaskPhase, TaskReports},
};
use twinfeed_runtime::supervise::{JobError, JobHandle, JobKind, Spawner};

use super::{
    runner::{Runner, TaskSettings},
    status::Status,
    topics::Topics,
};
use crate::registry::Registries;

/// Interval at which reports are published, and ended tasks are replaced.
const TICK: Duration = Duration::from_millis(200);

/// How long a task waits for a new schema before it starts over with the status "waiting".
const SCHEMA_PATIENCE: Duration = Duration::from_secs(2);

/// The tasks of this node.
pub struct TaskWorker {
    raft: RaftHandle,
    settings: TaskSettings,
    spawner: Spawner,
    runtime: TaskRuntime,
    registries: Registries,
    running: BTreeMap<TaskId, RunningTask>,
    reports: watch::Sender<TaskReports>,
}

/// The threads of the tasks, which start with the first one. Tasks convert rows and block on Kafka, so on the streams' runtime
/// they would delay feeds, and use up the threads that resolve their hosts.
struct TaskRuntime(Option<Runtime>);

impl TaskRuntime {
    fn get(&mut self) -> std::io::Result<&Runtime> {
        let runtime = match self.0.take() {
            Some(runtime) => runtime,
            None => Builder::new_multi_thread().enable_all().thread_name("tasks").build()?,
        };
        Ok(self.0.insert(runtime))
    }
}

impl Drop for TaskRuntime {
    fn drop(&mut self) {
        // An ordinary drop would wait for blocking calls, which is not allowed on a runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

struct RunningTask {
    epoch: Epoch,
    status: Arc<Status>,
    handle: JobHandle,
    is_stopping: bool,
}

impl TaskWorker {
    pub fn new(raft: RaftHandle, settings: TaskSettings, spawner: Spawner) -> Self {
        let registries = Registries::new(raft.clone(), settings.dial.clone(), spawner.clone(), SCHEMA_PATIENCE);
        Self {
            raft,
            settings,
            spawner,
            runtime: TaskRuntime(None),
            registries,
            running: BTreeMap::new(),
            reports: watch::Sender::default(),
        }
    }

    pub fn reports(&self) -> watch::Receiver<TaskReports> {
        self.reports.subscribe()
    }

    /// Runs until `stop`, then stops every task.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), JobError> {
        let mut state = self.raft.state();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut is_current = false;
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                changed = state.changed() => changed?,
                // Without a task, only a change of the state can bring work.
                _ = tick.tick(), if !is_current || !self.running.is_empty() => {}
            }
            // While the log is replayed, the state shows assignments of the past.
            is_current = self.raft.has_replayed_log();
            if is_current {
                self.reconcile()?;
                self.publish();
            }
        }
        self.running.values().for_each(|task| task.handle.cancel());
        for task in self.running.values() {
            task.handle.ended().await;
        }
        Ok(())
    }

    fn reconcile(&mut self) -> std::io::Result<()> {
        let state = self.raft.state().borrow().clone();
        let me = self.raft.node_id();
        let mine = state.running_tasks().filter(|task| task.node() == Some(me));
        let wanted: BTreeMap<TaskId, Task<'_>> = mine.map(|task| (task.id(), task)).collect();
        for (id, running) in &mut self.running {
            if wanted.get(id).is_none_or(|task| task.epoch() != running.epoch) {
                running.is_stopping = true;
                running.handle.cancel();
            } else if running.handle.is_ended() {
                running.status.set_phase(TaskPhase::Failed, "it panicked; see the node's log");
            }
        }
        // A task starts only once its predecessor has released its files and connections.
        self.running.retain(|_, running| !(running.is_stopping && running.handle.is_ended()));
        for (id, task) in wanted {
            if !self.running.contains_key(&id) {
                let spawner = self.spawner.on(self.runtime.get()?.handle().clone());
                let started = self.start(&task, &spawner);
                self.running.insert(id, started);
            }
        }
        Ok(())
    }

    fn start(&self, task: &Task<'_>, spawner: &Spawner) -> RunningTask {
        let id = task.id();
        let epoch = task.epoch();
        let settings = self.settings.clone();
        let status = Arc::new(Status::new(id.clone(), settings.node.clone(), epoch, settings.emit.clone()));
        let name = id.to_string();
        let runner = Runner {
            id,
            epoch,
            count: task.set.assignments.len() as u32,
            connector: task.connector.clone(),
            raft: self.raft.clone(),
            settings,
            status: status.clone(),
            topics: Topics::default(),
            is_repair_due: Arc::default(),
            schemas: self.registries.source(task.connector),
        };
        let handle = spawner.spawn(JobKind::Writer, name, |stop| async move {
            runner.run(stop).await;
            Ok(())
        });
        RunningTask { epoch, status, handle, is_stopping: false }
    }

    fn publish(&self) {
        self.running.values().for_each(|running| running.status.report_skipped(false));
        let reports = self.running.iter().map(|(id, running)| (id.to_string(), Arc::new(running.status.report())));
        self.reports.send_replace(reports.collect());
    }
}
