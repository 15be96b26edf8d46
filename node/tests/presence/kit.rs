//! One node with Raft in a temporary directory and its internal listener on a free port. The listener is served by the
//! real presence server and coordinator, or by fake leaders that die.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex, atomic::AtomicUsize},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
};
use tokio_stream::{
    Stream,
    wrappers::{ReceiverStream, TcpListenerStream},
};
use tonic::{Request, Response, Status, Streaming, transport::Channel};
use twinfeed_node::{
    coordinator::{PresenceClient, PresenceServer, RuntimeWatchdog, coordinator, keep_present},
    events::EventLog,
    model::{
        event::EventWatermarks,
        ids::NodeId,
        report::{ClusterView, StreamReports, WriterReport},
    },
    raft::{Options, RaftHandle},
    supervise::{JobKind, Supervisor},
};
use twinfeed_proto::internal::{
    Envelope, PresenceReport, PresenceView,
    presence_service_client::PresenceServiceClient,
    presence_service_server::{PresenceService, PresenceServiceServer},
};

/// Long enough for a loaded machine. Only a failing test reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The smallest limit that can be configured.
const MESSAGE_BYTES_MAX: usize = 1024 * 1024;

pub(crate) struct Node {
    pub(crate) raft: RaftHandle,
    pub(crate) events: EventLog,
    pub(crate) view: watch::Sender<ClusterView>,
    pub(crate) streams: watch::Sender<StreamReports>,
    supervisor: Supervisor,
    _leaving: watch::Sender<bool>,
    leaving: watch::Receiver<bool>,
    _directory: TempDir,
}

impl Node {
    /// Starts a single node, which becomes leader. `presence` serves its internal address.
    pub(crate) async fn start<P: PresenceService>(presence: P) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (node, _) = Self::found(&listener).await;
        node.serve(listener, presence);
        node
    }

    async fn found(listener: &TcpListener) -> (Self, String) {
        let directory = tempfile::tempdir().unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let options = Options {
            data_dir: directory.path().join("data"),
            name: "n1".into(),
            internal_address: address.clone(),
            admin_address: "127.0.0.1:1".into(),
            ..Options::default()
        };
        let started = RaftHandle::start(options).await.unwrap();
        let raft = started.handle;
        let supervisor = Supervisor::default();
        let driver = started.driver;
        supervisor.spawner().spawn(JobKind::Membership, "driver", |_| async move { Ok(driver.run().await?) });
        let mut state = raft.state();
        let joined = state.wait_for(|state| state.node_named("n1").is_some());
        tokio::time::timeout(TIMEOUT, joined).await.expect("a single node bootstraps its cluster").unwrap();
        let (leaving_sender, leaving) = watch::channel(false);
        let node = Self {
            events: EventLog::new(raft.node_id(), 1),
            raft: raft.clone(),
            view: watch::Sender::default(),
            streams: watch::Sender::default(),
            supervisor,
            _leaving: leaving_sender,
            leaving,
            _directory: directory,
        };
        (node, address)
    }

    fn serve<P: PresenceService>(&self, listener: TcpListener, presence: P) {
        let service = PresenceServiceServer::new(presence)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let server = tonic::transport::Server::builder().add_service(service);
        self.supervisor.spawner().spawn(JobKind::InternalServer, "presence", |_| async move {
            Ok(server.serve_with_incoming(TcpListenerStream::new(listener)).await?)
        });
    }

    /// Starts reporting to the leader.
    pub(crate) fn live(&self) {
        let watchdog = RuntimeWatchdog::new(tokio::time::Instant::now());
        self.beat(&watchdog);
        self.report(watchdog);
    }

    /// Starts feeding the watchdog, as a running stream runtime does.
    pub(crate) fn beat(&self, watchdog: &RuntimeWatchdog) {
        watchdog.beat(&self.supervisor.spawner());
    }

    /// Starts reporting, for as long as this watchdog allows it.
    pub(crate) fn report(&self, watchdog: RuntimeWatchdog) {
        let (_, suspects) = mpsc::channel(1);
        let local = PresenceClient {
            raft: self.raft.clone(),
            name: "n1".into(),
            page: String::new(),
            streams: self.streams.subscribe(),
            pulse: watchdog,
            leaving: self.leaving.clone(),
            events: self.events.clone(),
            suspects,
            view: self.view.clone(),
            message_bytes_max: MESSAGE_BYTES_MAX,
        };
        self.supervisor.spawner().spawn(JobKind::Presence, "presence", |_| async move {
            keep_present(local).await;
            Ok(())
        });
    }
}

/// A series of leaders without state. Each dies as soon as it receives an event; the last one stays alive.
pub(crate) struct FakeLeaders {
    deaths: AtomicUsize,
    reported: watch::Sender<usize>,
    received: Arc<Mutex<Vec<Value>>>,
}

impl FakeLeaders {
    pub(crate) fn new(leaders: usize, reported: watch::Sender<usize>, received: Arc<Mutex<Vec<Value>>>) -> Self {
        Self { deaths: AtomicUsize::new(leaders - 1), reported, received }
    }
}

type ViewStream = Pin<Box<dyn Stream<Item = Result<PresenceView, Status>> + Send>>;

#[tonic::async_trait]
impl PresenceService for FakeLeaders {
    type PresenceStream = ViewStream;

    async fn presence(
        &self,
        request: Request<Streaming<PresenceReport>>,
    ) -> Result<Response<Self::PresenceStream>, Status> {
        let mut reports = request.into_inner();
        let reported = self.reported.clone();
        let received = self.received.clone();
        let dies = self
            .deaths
            .try_update(std::sync::atomic::Ordering::SeqCst, std::sync::atomic::Ordering::SeqCst, |n| n.checked_sub(1))
            .is_ok();
        Ok(Response::new(Box::pin(async_stream::stream! {
            loop {
                yield Ok(bulletin());
                let Ok(Some(report)) = reports.message().await else { return };
                let report: Value = serde_json::from_slice(&report.body).unwrap();
                let events = report["events"].as_array().unwrap().clone();
                if !events.is_empty() {
                    received.lock().unwrap().extend(events);
                    reported.send_modify(|count| *count += 1);
                    if dies {
                        return;
                    }
                }
            }
        })))
    }
}

/// Returns the view of a leader that has received no event.
fn bulletin() -> PresenceView {
    let bulletin = json!({"view": {"leader": 1, "nodes": {}}, "through": {}, "events": []});
    PresenceView { body: serde_json::to_vec(&bulletin).unwrap().into(), more: false }
}

pub(crate) fn report(cluster: &str, from_node: NodeId, to_node: NodeId, of: NodeId) -> PresenceReport {
    report_with_events(envelope(cluster, from_node, to_node), of, &EventWatermarks::default(), &[])
}

fn envelope(cluster: &str, from_node: NodeId, to_node: NodeId) -> Envelope {
    Envelope { cluster_id: cluster.to_owned(), to_node, from_node, version: 1 }
}

fn report_with_events(envelope: Envelope, of: NodeId, through: &EventWatermarks, events: &[Value]) -> PresenceReport {
    let node = json!({
        "id": of, "name": "n", "version": "1", "term": 1, "last_log_index": 1, "applied_index": 1, "streams": {}
    });
    let report = json!({"whole": true, "node": node, "gone": []});
    let reported = json!({"report": report, "suspects": [], "through": through, "events": events});
    PresenceReport { envelope: Some(envelope), body: serde_json::to_vec(&reported).unwrap().into(), more: false }
}

pub(crate) fn reports_of(streams: impl Iterator<Item = (String, WriterReport)>) -> StreamReports {
    streams.map(|(name, report)| (name, watch::Sender::new(Arc::new(report)).subscribe())).collect::<BTreeMap<_, _>>()
}

/// A real single-node leader, and the test's client for it.
pub(crate) struct Leader {
    pub(crate) node: Node,
    address: String,
}

impl Leader {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (node, address) = Node::found(&listener).await;
        let spawner = node.supervisor.spawner();
        let log = node.events.clone();
        let emit = Arc::new(move |event: twinfeed_node::model::event::Event| {
            // Election events are tested elsewhere.
            if event.kind == "gap" {
                log.record(event);
            }
        });
        let (handle, actor) = coordinator(
            (node.raft.clone(), watch::Sender::default().subscribe()),
            "n1".into(),
            Duration::from_secs(5),
            spawner.clone(),
            emit,
        );
        spawner.spawn(JobKind::Coordinator, "coordinator", |_| async move {
            actor.run().await;
            Ok(())
        });
        node.serve(listener, PresenceServer::new(node.raft.clone(), handle, node.events.clone(), spawner.clone()));
        let leader = Self { node, address };
        leader.leads().await;
        leader
    }

    /// Waits until the coordinator knows that it is the leader.
    async fn leads(&self) {
        let me = self.node.raft.node_id();
        let end = tokio::time::Instant::now() + TIMEOUT;
        while self.open(vec![report(&self.cluster_id(), me, me, me)]).await.is_err() {
            assert!(tokio::time::Instant::now() < end, "the node does not become leader");
            tokio::task::yield_now().await;
        }
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.node.raft.status().borrow().cluster_id.0.clone()
    }

    /// Returns an event log for another node.
    pub(crate) fn remote_log(&self) -> EventLog {
        EventLog::new(2, 1)
    }

    async fn client(&self) -> PresenceServiceClient<Channel> {
        PresenceServiceClient::connect(format!("http://{}", self.address)).await.unwrap()
    }

    /// Opens a stream that sends `reports` and stays open.
    async fn open(&self, reports: Vec<PresenceReport>) -> Result<Open, Status> {
        let (out, outbound) = mpsc::channel(16);
        for report in reports {
            out.send(report).await.unwrap();
        }
        let views = self.client().await.presence(ReceiverStream::new(outbound)).await?.into_inner();
        Ok(Open { views, _out: out })
    }

    /// Opens a stream on which another node sends its event log.
    pub(crate) async fn stream(&self, log: &EventLog, node: NodeId) -> Result<RemoteNodeStream, Status> {
        let me = self.node.raft.node_id();
        let events: Vec<Value> = log
            .next_batch(&mut EventWatermarks::default(), 1 << 20)
            .iter()
            .map(|event| serde_json::to_value(event.as_ref()).unwrap())
            .collect();
        let report = report_with_events(envelope(&self.cluster_id(), node, me), node, &log.through(), &events);
        Ok(RemoteNodeStream { open: self.open(vec![report]).await?, log: log.clone() })
    }

    /// Opens a stream that sends nothing, and returns the result.
    pub(crate) async fn silent_stream(&self) -> Result<(), Status> {
        self.open(Vec::new()).await.map(|_| ())
    }

    /// Sends these reports, and returns the status with which the stream ends.
    pub(crate) async fn ended(&self, first: PresenceReport, second: Option<PresenceReport>) -> Status {
        let mut open = match self.open([Some(first), second].into_iter().flatten().collect()).await {
            Ok(open) => open,
            Err(status) => return status,
        };
        let ended = async {
            loop {
                match open.views.message().await {
                    Ok(Some(_)) => {}
                    Ok(None) => panic!("ended without a reason"),
                    Err(status) => return status,
                }
            }
        };
        tokio::time::timeout(TIMEOUT, ended).await.expect("it ends")
    }

    /// Waits until the log holds exactly the events with these timestamps.
    pub(crate) async fn await_events(&self, times: &[u64]) {
        let mut added = self.node.events.added();
        let done = added.wait_for(|_| times_of(&self.node.events) == times);
        tokio::time::timeout(TIMEOUT, done).await.expect("all events arrive").unwrap();
    }
}

pub(crate) struct Open {
    views: Streaming<PresenceView>,
    _out: mpsc::Sender<PresenceReport>,
}

/// Another node's stream.
pub(crate) struct RemoteNodeStream {
    open: Open,
    log: EventLog,
}

impl RemoteNodeStream {
    /// Receives from the leader until the log holds exactly the events with these timestamps.
    pub(crate) async fn await_events(&mut self, times: &[u64]) {
        let received = async {
            while times_of(&self.log) != times {
                let view = self.open.views.message().await.unwrap().expect("the stream continues");
                assert!(!view.more);
                let bulletin: Value = serde_json::from_slice(&view.body).unwrap();
                for event in bulletin["events"].as_array().unwrap() {
                    self.log.receive(serde_json::from_value(event.clone()).unwrap());
                }
            }
        };
        tokio::time::timeout(TIMEOUT, received).await.expect("all events arrive");
    }
}

fn times_of(log: &EventLog) -> Vec<u64> {
    log.follow().0.iter().map(|event| event.event.at_ms).collect()
}
