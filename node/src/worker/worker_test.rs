//! Tests of writers whose task ends unexpectedly, with the real cluster state of a single node.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use tempfile::TempDir;
use twinfeed_cluster::raft;
use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::{Config, NodeRecord, TargetState},
    ids::Epoch,
    report::WriterReport,
};
use twinfeed_runtime::supervise::{JobKind, Supervisor};

use super::*;

struct WorkerFixture {
    worker: Worker,
    writer: WriterId,
    supervisor: Supervisor,
    directory: TempDir,
}

/// Starts a worker whose node has this role for one running connector. Neither its feed nor its Kafka exists.
async fn fixture(role: Role) -> WorkerFixture {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::default();
    let handle = start(&directory, &supervisor).await;
    handle.state().wait_for(|state| state.node_named("n1").is_some()).await.unwrap();
    let propose = async |command| {
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command };
        assert!(matches!(handle.propose(proposal).await.unwrap(), Outcome::Done { .. }));
    };
    propose(Command::PutNode { node: NodeRecord { id: 2, name: "n2".into(), ..NodeRecord::default() } }).await;
    let config = [("websocket.url", "ws://127.0.0.1:1/"), ("kafka.topic", "t")];
    let config: Config = config.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let name = "c".to_owned();
    let writer = WriterId("c".to_owned());
    let me = handle.node_id();
    propose(Command::CreateConnector { name, config, target: TargetState::Running }).await;
    let (owner, standby) = match role {
        Role::Owner => (me, 2),
        Role::Standby => (2, me),
    };
    propose(Command::Assign {
        writer: writer.clone(),
        expected_epoch: Epoch(0),
        expected_standby: None,
        owner: Some(owner),
        standby: Some(standby),
    })
    .await;
    let worker = work(handle, &supervisor).await;
    WorkerFixture { worker, writer, supervisor, directory }
}

/// Starts Raft on a single node, with an epoch floor so that no epoch equals a log index.
async fn start(directory: &TempDir, supervisor: &Supervisor) -> RaftHandle {
    let data_dir = directory.path().join("data");
    let epoch_floor = Epoch(1_000);
    let options = raft::Options { data_dir, name: "n1".into(), epoch_floor, ..raft::Options::default() };
    let raft::Started { handle, driver, .. } = RaftHandle::start(options).await.unwrap();
    supervisor.spawner().spawn(JobKind::Membership, "driver", |_| async move { Ok(driver.run().await?) });
    handle
}

async fn work(handle: RaftHandle, supervisor: &Supervisor) -> Worker {
    let settings = Settings {
        node: "n1".into(),
        bootstrap: "127.0.0.1:1".into(),
        kafka_properties: [].into_iter().collect(),
        topics: twinfeed_kafka::kafka::SharedTopicClients::default(),
        openings: twinfeed_kafka::kafka::InitPermits::default(),
        message_bytes_max: 68 << 20,
        dial: twinfeed_websocket::DialOptions::default(),
        emit: std::sync::Arc::new(|_| {}),
        taps: crate::taps::Taps::default(),
        spills: crate::spill::SpillStore::open(tempfile::tempdir().expect("a directory").path()).expect("empty"),
    };
    let (suspects, _) = mpsc::channel(1);
    let mut worker = Worker::new(handle, settings, supervisor.spawner(), relay::OwnerRegistry::default(), suspects);
    worker.reconcile().await;
    worker
}

impl WorkerFixture {
    async fn panic(&mut self) {
        let job = self.supervisor.spawner().spawn(JobKind::Writer, "broken", |_| async { panic!("broken") });
        job.ended().await;
        self.worker.running.get_mut(&self.writer).unwrap().replace_task(job);
        self.worker.restart_ended().await;
    }

    fn runs(&self) -> bool {
        self.worker.running[&self.writer].offers().is_some()
    }

    fn report(&self) -> WriterReport {
        WriterReport::clone(&self.worker.running[&self.writer].reports().next().unwrap().1.borrow())
    }
}

#[tokio::test]
async fn a_standby_whose_task_panics_restarts_at_once_and_then_with_backoff() {
    let mut setup = fixture(Role::Standby).await;
    assert!(setup.runs());
    setup.panic().await;
    assert!(setup.runs(), "at once, the first time: {:?}", setup.report());
    setup.panic().await;
    let report = setup.report();
    assert!(!setup.runs() && report.failed.is_none(), "{report:?}");
    assert!(report.trouble.unwrap().contains("restarts within a minute"));
    // Neither the periodic check nor a reconciliation starts it before the backoff is over.
    setup.worker.restart_ended().await;
    setup.worker.reconcile().await;
    assert!(!setup.runs());
    setup.worker.backoff = RestartSchedule::default();
    setup.worker.restart_ended().await;
    assert!(setup.runs());
}

#[tokio::test]
async fn an_owner_whose_task_panics_requests_a_new_epoch_at_once() {
    let mut setup = fixture(Role::Owner).await;
    assert!(setup.runs());
    setup.panic().await;
    let report = setup.report();
    assert!(!setup.runs() && report.needs_epoch && report.failed.is_none(), "{report:?}");
}

#[tokio::test]
async fn an_owner_from_an_earlier_process_starts_only_under_a_new_epoch() {
    let mut setup = fixture(Role::Owner).await;
    setup.worker.raft.clone().shutdown().await;
    let raft = start(&setup.directory, &setup.supervisor).await;
    let replayed = raft.log_index_at_start();
    raft.status().wait_for(|status| status.applied_index >= replayed).await.unwrap();
    setup.worker = work(raft, &setup.supervisor).await;
    let report = setup.report();
    assert!(!setup.runs() && report.needs_epoch && report.epoch > Epoch(1_000), "{report:?}");
}
