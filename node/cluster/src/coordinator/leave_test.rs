//! Tests of when a leaving node may exit, on a paused clock.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::{collections::BTreeMap, pin::pin};

use futures_util::poll;
use twinfeed_model::{
    command::{Command, Proposal},
    connector::{Config, NodeRecord, TargetState},
    ids::{ClusterId, Epoch},
    report::{NodeReport, NodeView, WriterReport},
};

use super::*;

const ME: NodeId = 1;
const OTHER: NodeId = 2;

/// A cluster of two nodes with one connector, as the leaving node sees it.
struct LeaveFixture {
    state: watch::Sender<Arc<State>>,
    view: watch::Sender<ClusterView>,
    index: u64,
}

impl LeaveFixture {
    fn new() -> Self {
        let state = watch::Sender::new(Arc::default());
        let view = watch::Sender::default();
        let mut fixture = Self { state, view, index: 0 };
        let config = [("websocket.url", "ws://feed"), ("kafka.topic", "t")];
        let config: Config = config.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let node = |id: NodeId| NodeRecord { id, name: format!("n{id}"), ..NodeRecord::default() };
        fixture.apply(Command::bootstrap(ClusterId("c".to_owned()), "c".to_owned(), Epoch::default()));
        fixture.apply(Command::PutNode { node: node(ME) });
        fixture.apply(Command::PutNode { node: node(OTHER) });
        let name = "prices".to_owned();
        fixture.apply(Command::CreateConnector { name, config, target: TargetState::Running });
        fixture.assign(ME);
        fixture.reports(ME, |_| {});
        fixture
    }

    fn apply(&mut self, command: Command) {
        self.index += 1;
        let index = self.index;
        let request_id = self.index.to_string();
        self.state.send_modify(|state| {
            Arc::make_mut(state).apply(index, &Proposal { request_id, asked: 0, proposed_at_ms: 0, command });
        });
    }

    fn writer(&self) -> WriterId {
        self.state.borrow().writers().keys().next().unwrap().clone()
    }

    fn epoch(&self) -> Epoch {
        self.state.borrow().writers()[&self.writer()].assignment.as_ref().map(|a| a.epoch).unwrap_or_default()
    }

    fn assign(&mut self, owner: NodeId) {
        let writer = self.writer();
        let expected_epoch = self.epoch();
        self.apply(Command::Assign {
            writer,
            expected_epoch,
            expected_standby: None,
            owner: Some(owner),
            standby: None,
        });
    }

    /// Both nodes are up, and `owner` alone runs the writer.
    fn reports(&self, owner: NodeId, change: impl Fn(&mut WriterReport)) {
        let mut report = WriterReport { role: Role::Owner, epoch: self.epoch(), ..WriterReport::default() };
        change(&mut report);
        let node = |id: NodeId| {
            let streams: BTreeMap<_, _> =
                (id == owner).then(|| ("prices".to_owned(), Arc::new(report.clone()))).into_iter().collect();
            let report = NodeReport { id, streams, ..NodeReport::default() };
            (id, NodeView { report: report.into(), up: true, last_contact_ms: 0 })
        };
        self.view.send_replace(ClusterView { leader: ME, nodes: [node(ME), node(OTHER)].into() });
    }

    fn nothing_runs(&self) {
        let clear = |node: &mut NodeView| Arc::make_mut(&mut node.report).streams.clear();
        self.view.send_modify(|view| view.nodes.values_mut().for_each(clear));
    }

    fn leaving(&self) -> Leaving {
        let state = self.state.subscribe();
        let view = self.view.subscribe();
        Leaving { me: ME, say: watch::Sender::new(false), state, view }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_until_the_new_owner_delivers() {
    let mut fixture = LeaveFixture::new();
    let leaving = fixture.leaving();
    let is_leaving = leaving.say.subscribe();
    let mut leave = pin!(leaving.leave());
    assert!(poll!(&mut leave).is_pending());
    assert!(*is_leaving.borrow(), "the leader would not move its writers");
    fixture.assign(OTHER);
    fixture.reports(ME, |_| {});
    assert!(poll!(&mut leave).is_pending(), "the writer still runs here");
    fixture.reports(OTHER, |_| {});
    assert!(poll!(&mut leave).is_pending(), "moved, and not delivered yet");
    fixture.reports(OTHER, |report| {
        report.delivering = true;
        report.epoch = Epoch(0);
    });
    assert!(poll!(&mut leave).is_pending(), "that was an earlier epoch");
    fixture.reports(OTHER, |report| report.delivering = true);
    assert!(poll!(&mut leave).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_that_failed_or_has_nothing_to_do_is_not_waited_for() {
    let mut fixture = LeaveFixture::new();
    let mut leave = pin!(fixture.leaving().leave());
    assert!(poll!(&mut leave).is_pending());
    fixture.assign(OTHER);
    fixture.reports(OTHER, |report| report.failed = Some("the topic is gone".to_owned()));
    assert!(poll!(&mut leave).is_ready());

    let mut fixture = LeaveFixture::new();
    let mut leave = pin!(fixture.leaving().leave());
    assert!(poll!(&mut leave).is_pending());
    fixture.apply(Command::DeleteConnector { name: "prices".to_owned(), expected_revision: 0 });
    fixture.nothing_runs();
    assert!(poll!(&mut leave).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_paused_stream_does_not_delay_leaving() {
    let mut fixture = LeaveFixture::new();
    fixture.apply(Command::SetTarget { name: "prices".to_owned(), target: TargetState::Paused });
    fixture.nothing_runs();
    assert!(poll!(pin!(fixture.leaving().leave())).is_ready());
}

#[tokio::test(start_paused = true)]
async fn leaving_waits_no_longer_than_the_timeouts() {
    let mut fixture = LeaveFixture::new();
    let began = Instant::now();
    let leave = fixture.leaving().leave();
    leave.await;
    assert_eq!(began.elapsed().as_secs(), LEAVE_MAX.as_secs(), "the writer was never moved");

    fixture.assign(ME);
    let began = Instant::now();
    let mut leave = pin!(fixture.leaving().leave());
    assert!(poll!(&mut leave).is_pending());
    fixture.assign(OTHER);
    fixture.reports(OTHER, |_| {});
    leave.await;
    assert_eq!(began.elapsed().as_secs(), DELIVERED_WITHIN.as_secs(), "moved, and never delivered");
}

#[tokio::test(start_paused = true)]
async fn the_last_node_leaves_at_once() {
    let fixture = LeaveFixture::new();
    fixture.view.send_modify(|view| view.nodes.get_mut(&OTHER).unwrap().up = false);
    assert!(poll!(pin!(fixture.leaving().leave())).is_ready());
}
