//! An in-process fake cluster for the `wsctl` tests: the admin API over plain maps. It records calls and can be made
//! to return errors. It only imitates responses; a real node's behaviour is tested in `node/tests`.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    net::SocketAddr,
    pin::Pin,
    process::{Command, Output},
    sync::{Arc, Mutex, MutexGuard},
    thread::JoinHandle,
    time::Duration,
};

use prost_types::Timestamp;
use tokio::{net::TcpListener, sync::oneshot};
use tokio_stream::{Stream, StreamExt as _, wrappers::TcpListenerStream};
use tonic::{Code, Request, Response, Status, transport::Server};
use tonic_types::{ErrorDetails, StatusExt};
use twinfeed_proto::admin::{
    cluster_service_server::{ClusterService, ClusterServiceServer},
    connector_service_server::{ConnectorService, ConnectorServiceServer},
    coverage_service_server::{CoverageService, CoverageServiceServer},
    feed_service_server::{FeedService, FeedServiceServer},
    history_service_server::{HistoryService, HistoryServiceServer},
    maintenance_service_server::{MaintenanceService, MaintenanceServiceServer},
    *,
};

/// The fake's state: recorded requests and canned responses.
#[derive(Default)]
pub(crate) struct FakeState {
    pub(crate) connectors: BTreeMap<String, Connector>,
    pub(crate) members: Vec<Member>,
    pub(crate) problems: Vec<String>,
    pub(crate) events: Vec<Event>,
    /// Errors to return for the next calls instead of the normal responses.
    pub(crate) refusals: VecDeque<Status>,
    /// (method, request id) of every call, in order.
    pub(crate) calls: Vec<(String, String)>,
    pub(crate) created: Option<CreateConnectorRequest>,
    pub(crate) updated: Option<UpdateConnectorRequest>,
    /// The canned comparison. A quarter of its messages are reported as unmatched on the standby's subscription.
    pub(crate) compared: CompareConnectorResponse,
    /// The periods by connector.
    pub(crate) coverage: BTreeMap<String, Vec<ExaminedPeriod>>,
    /// The connectors whose coverage is refused.
    pub(crate) coverage_refusals: BTreeMap<String, Status>,
    pub(crate) histories: HashMap<String, StreamHistory>,
    /// The answer to every call of `HistoryService`.
    pub(crate) history_refusal: Option<Status>,
    /// The number of calls of `ListStreamHistories`, which `calls` omits, and how long each takes.
    pub(crate) history_calls: usize,
    pub(crate) history_takes: Duration,
    /// The last request for coverage, and its `grpc-timeout`.
    pub(crate) covered: Option<(ExamineCoverageRequest, String)>,
    pub(crate) backfill_takes: Duration,
}

/// A running fake cluster; stops when dropped.
pub(crate) struct Cluster {
    pub(crate) address: SocketAddr,
    facts: Arc<Mutex<FakeState>>,
    stop: Option<oneshot::Sender<()>>,
    server: Option<JoinHandle<()>>,
}

#[derive(Clone)]
struct Fake {
    facts: Arc<Mutex<FakeState>>,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        let facts = Arc::new(Mutex::new(FakeState { members: members(), ..FakeState::default() }));
        let fake = Fake { facts: facts.clone() };
        let (stop, stopped) = oneshot::channel::<()>();
        let (bound, address) = std::sync::mpsc::channel();
        let server = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
                bound.send(listener.local_addr().expect("bound")).expect("the test waits");
                let serve = Server::builder()
                    .add_service(ConnectorServiceServer::new(fake.clone()))
                    .add_service(CoverageServiceServer::new(fake.clone()))
                    .add_service(FeedServiceServer::new(fake.clone()))
                    .add_service(HistoryServiceServer::new(fake.clone()))
                    .add_service(MaintenanceServiceServer::new(fake.clone()))
                    .add_service(ClusterServiceServer::new(fake))
                    .serve_with_incoming(TcpListenerStream::new(listener));
                tokio::select! {
                    served = serve => served.expect("serving"),
                    _ = stopped => {}
                }
            });
        });
        let address = address.recv().expect("the server binds");
        Self { address, facts, stop: Some(stop), server: Some(server) }
    }

    pub(crate) fn facts(&self) -> MutexGuard<'_, FakeState> {
        self.facts.lock().expect("no test panics while holding it")
    }

    pub(crate) fn add(&self, connector: Connector) {
        self.facts().connectors.insert(connector.name.clone(), connector);
    }

    pub(crate) fn refuse(&self, status: Status) {
        self.facts().refusals.push_back(status);
    }

    /// Runs the binary against this cluster.
    pub(crate) fn wsctl(&self, arguments: &[&str]) -> Ended {
        wsctl(&self.address.to_string(), arguments)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(server) = self.server.take() {
            let _ = server.join();
        }
    }
}

/// The result of one run of the binary.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs the binary against endpoints.
pub(crate) fn wsctl(endpoints: &str, arguments: &[&str]) -> Ended {
    wsctl_with(endpoints, arguments, &[])
}

/// Like [`wsctl`], with environment variables.
pub(crate) fn wsctl_with(endpoints: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Ended {
    let output: Output = Command::new(env!("CARGO_BIN_EXE_wsctl"))
        .args(arguments)
        .envs(variables.iter().copied())
        .env("WSCTL_ENDPOINTS", endpoints)
        .stdin(std::process::Stdio::null())
        .output()
        .expect("the binary runs");
    Ended {
        code: output.status.code().expect("not killed"),
        stdout: String::from_utf8(output.stdout).expect("UTF-8"),
        stderr: String::from_utf8(output.stderr).expect("UTF-8"),
    }
}

/// A healthy connector as a node would show it.
pub(crate) fn running(name: &str) -> Connector {
    let feed = |role: &str, node: &str| Subscription {
        role: role.into(),
        node: node.into(),
        connected: true,
        connected_since: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
        reconnects: 2,
        last_error: String::new(),
        url: "wss://feed.example/ws".into(),
        last_message: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
        keep_alives: 0,
    };
    let status = ConnectorStatus {
        state: ConnectorState::Running.into(),
        owner: "n2".into(),
        standby: "n3".into(),
        epoch: 14,
        subscriptions: vec![feed("primary", "n2"), feed("secondary", "n3")],
        aligned: true,
        records_committed: 1_234_567,
        records_per_second: 12_431.0,
        frames_received: 1_000,
        frames_deduplicated: 499,
        unacked_records: 17,
        latency_p50_ms: 4.25,
        latency_p99_ms: 8.5,
        topic: "ticks".into(),
        redundancy: Redundancy::Dual.into(),
        has_data: true,
        ..ConnectorStatus::default()
    };
    Connector {
        name: name.into(),
        config: [("websocket.url".to_owned(), "wss://feed.example/ws".to_owned())].into(),
        target_state: TargetState::Running.into(),
        status: Some(status),
        etag: "41".into(),
        revision: 41,
        create_time: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
        update_time: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
    }
}

fn members() -> Vec<Member> {
    let member = |n: u32, role: &str| Member {
        name: format!("n{n}"),
        id: format!("{}", 1_000 + n),
        admin_address: format!("10.0.0.{n}:9090"),
        role: role.into(),
        voter: true,
        up: true,
        term: 7,
        last_log_index: 18_204 - if n == 3 { 3 } else { 0 },
        applied_index: 18_201,
        owned: n,
        standing_by: 1,
        last_contact_ms: 12,
        version: "0.1.0".into(),
        speaks_min: 1,
        speaks_max: 1,
        ..Member::default()
    };
    vec![member(1, "follower"), member(2, "leader"), member(3, "follower")]
}

/// Builds an error status in the form that nodes return.
pub(crate) fn refusal(code: Code, reason: &str, message: &str) -> Status {
    let details = ErrorDetails::with_error_info(reason, "twinfeed.dev", HashMap::new());
    Status::with_error_details(code, message, details)
}

pub(crate) fn not_found(kind: &str, name: &str) -> Status {
    let mut details = ErrorDetails::with_error_info("NOT_FOUND", "twinfeed.dev", HashMap::new());
    details.set_resource_info(kind, name, "", "");
    Status::with_error_details(Code::NotFound, format!("{kind} {name:?} does not exist"), details)
}

impl Fake {
    fn enter(&self, method: &str, request_id: &str) -> Result<MutexGuard<'_, FakeState>, Status> {
        let mut facts = self.facts.lock().expect("no test panics while holding it");
        facts.calls.push((method.to_owned(), request_id.to_owned()));
        match facts.refusals.pop_front() {
            Some(status) => Err(status),
            None => Ok(facts),
        }
    }

    fn check_history_service(&self) -> Result<(), Status> {
        self.facts.lock().expect("no test panics while holding it").history_refusal.clone().map_or(Ok(()), Err)
    }

    fn show(&self, method: &str, name: &str, request_id: &str) -> Result<Connector, Status> {
        let facts = self.enter(method, request_id)?;
        facts.connectors.get(name).cloned().ok_or_else(|| not_found("connector", name))
    }
}

type Answer<T> = Result<Response<T>, Status>;

fn answer<T>(value: T) -> Answer<T> {
    Ok(Response::new(value))
}

#[tonic::async_trait]
impl ConnectorService for Fake {
    async fn create_connector(&self, request: Request<CreateConnectorRequest>) -> Answer<CreateConnectorResponse> {
        let request = request.into_inner();
        let mut facts = self.enter("create", &request.request_id)?;
        let connector = Connector { config: request.config.clone(), ..running(&request.name) };
        if !request.validate_only {
            facts.connectors.insert(request.name.clone(), connector.clone());
        }
        facts.created = Some(request);
        let warnings = vec!["the token is stored as it is".to_owned()];
        answer(CreateConnectorResponse { connector: Some(connector), warnings })
    }

    async fn get_connector(&self, request: Request<GetConnectorRequest>) -> Answer<GetConnectorResponse> {
        let connector = self.show("get", &request.into_inner().name, "")?;
        answer(GetConnectorResponse { connector: Some(connector) })
    }

    /// Returns two connectors per page, to catch a client that does not paginate.
    async fn list_connectors(&self, request: Request<ListConnectorsRequest>) -> Answer<ListConnectorsResponse> {
        let request = request.into_inner();
        let facts = self.enter("list", "")?;
        let mut rest = facts.connectors.values().filter(|connector| connector.name > request.page_token).cloned();
        let connectors: Vec<_> = rest.by_ref().take(2).collect();
        let more = rest.next().is_some();
        let last = connectors.last().map(|connector| connector.name.clone()).unwrap_or_default();
        answer(ListConnectorsResponse { connectors, next_page_token: if more { last } else { String::new() } })
    }

    async fn update_connector(&self, request: Request<UpdateConnectorRequest>) -> Answer<UpdateConnectorResponse> {
        let request = request.into_inner();
        let method = if request.validate_only { "plan" } else { "update" };
        let id = &request.request_id;
        let mut facts = self.enter(method, id)?;
        let stored = facts.connectors.get(&request.name).cloned();
        if stored.is_none() && !request.allow_missing {
            return Err(not_found("connector", &request.name));
        }
        let connector = stored.clone().unwrap_or_else(|| running(&request.name));
        let mut keys: Vec<&String> = connector.config.keys().chain(request.config.keys()).collect();
        keys.sort_unstable();
        keys.dedup();
        let before = |key: &String| stored.as_ref().and_then(|stored| stored.config.get(key)).cloned();
        let change =
            |key: &String| KeyChange { key: key.clone(), before: before(key), after: request.config.get(key).cloned() };
        let changes: Vec<_> = keys.into_iter().map(change).filter(|change| change.before != change.after).collect();
        let effect = match (&stored, changes.is_empty()) {
            (None, _) => Effect::Created,
            (Some(_), true) => Effect::None,
            (Some(_), false) => Effect::InTurn,
        };
        if !request.validate_only {
            facts.updated = Some(request);
        }
        let response = UpdateConnectorResponse { connector: Some(connector), changes, ..Default::default() };
        answer(UpdateConnectorResponse { effect: effect.into(), ..response })
    }

    async fn delete_connector(&self, request: Request<DeleteConnectorRequest>) -> Answer<DeleteConnectorResponse> {
        let request = request.into_inner();
        self.show("delete", &request.name, &request.request_id)?;
        if !request.validate_only {
            self.facts.lock().expect("no test panics while holding it").connectors.remove(&request.name);
        }
        answer(DeleteConnectorResponse {})
    }

    async fn pause_connector(&self, request: Request<PauseConnectorRequest>) -> Answer<PauseConnectorResponse> {
        let request = request.into_inner();
        let connector = self.show("pause", &request.name, &request.request_id)?;
        answer(PauseConnectorResponse { connector: Some(connector) })
    }

    async fn resume_connector(&self, request: Request<ResumeConnectorRequest>) -> Answer<ResumeConnectorResponse> {
        let request = request.into_inner();
        let connector = self.show("resume", &request.name, &request.request_id)?;
        answer(ResumeConnectorResponse { connector: Some(connector) })
    }

    async fn stop_connector(&self, request: Request<StopConnectorRequest>) -> Answer<StopConnectorResponse> {
        let request = request.into_inner();
        let connector = self.show("stop", &request.name, &request.request_id)?;
        answer(StopConnectorResponse { connector: Some(connector) })
    }

    async fn restart_connector(&self, request: Request<RestartConnectorRequest>) -> Answer<RestartConnectorResponse> {
        let request = request.into_inner();
        let connector = self.show("restart", &request.name, &request.request_id)?;
        answer(RestartConnectorResponse { connector: Some(connector) })
    }

    async fn failover_connector(
        &self,
        request: Request<FailoverConnectorRequest>,
    ) -> Answer<FailoverConnectorResponse> {
        let request = request.into_inner();
        let connector = self.show("failover", &request.name, &request.request_id)?;
        let to_node = if request.to_node.is_empty() { "n3".to_owned() } else { request.to_node };
        answer(FailoverConnectorResponse {
            connector: Some(connector),
            from_node: "n2".into(),
            to_node,
            from_epoch: 14,
            to_epoch: 15,
            duration_ms: 87,
            also_moved: Vec::new(),
        })
    }

    async fn compare_connector(&self, request: Request<CompareConnectorRequest>) -> Answer<CompareConnectorResponse> {
        let connector = self.show("compare", &request.into_inner().name, "")?;
        let facts = self.facts.lock().expect("no test panics while holding it");
        let subscriptions = connector.status.unwrap_or_default().subscriptions.into_iter();
        let line = |subscription| ComparedLine { subscription: Some(subscription), ..ComparedLine::default() };
        let mut lines: Vec<_> = subscriptions.map(line).collect();
        if let Some(line) = lines.last_mut() {
            line.alone = facts.compared.messages / 4;
        }
        answer(CompareConnectorResponse { lines, ..facts.compared.clone() })
    }

    async fn get_connector_offsets(
        &self,
        request: Request<GetConnectorOffsetsRequest>,
    ) -> Answer<GetConnectorOffsetsResponse> {
        self.show("offsets", &request.into_inner().name, "")?;
        answer(GetConnectorOffsetsResponse::default())
    }

    async fn alter_connector_offsets(
        &self,
        _: Request<AlterConnectorOffsetsRequest>,
    ) -> Answer<AlterConnectorOffsetsResponse> {
        Err(Status::failed_precondition("the connector reads a WebSocket feed, which has no offsets"))
    }

    type TapConnectorStream = Pin<Box<dyn Stream<Item = Result<TapConnectorResponse, Status>> + Send>>;

    /// Streams two messages, then stays silent.
    async fn tap_connector(&self, request: Request<TapConnectorRequest>) -> Answer<Self::TapConnectorStream> {
        self.show("tap", &request.into_inner().name, "")?;
        let message = |text: &str, binary| TappedMessage {
            receive_time: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
            payload: text.as_bytes().to_vec(),
            binary,
            bytes: text.len() as u64,
            stand_in: false,
        };
        let messages = vec![message("{\"n\":1}", false), message("\u{1}\u{2}", true)];
        let first = tokio_stream::once(Ok(TapConnectorResponse { messages, missed: 0 }));
        answer(Box::pin(first.chain(tokio_stream::pending())))
    }

    type WatchConnectorsStream = Pin<Box<dyn Stream<Item = Result<WatchConnectorsResponse, Status>> + Send>>;

    async fn watch_connectors(&self, _: Request<WatchConnectorsRequest>) -> Answer<Self::WatchConnectorsStream> {
        Err(Status::unimplemented("wsctl does not watch"))
    }
}

#[tonic::async_trait]
impl ClusterService for Fake {
    async fn get_status(&self, _: Request<GetStatusRequest>) -> Answer<GetStatusResponse> {
        let facts = self.enter("status", "")?;
        answer(GetStatusResponse {
            cluster_id: "5f0c".into(),
            cluster_name: "prod-eu".into(),
            leader: "n2".into(),
            term: 7,
            members: facts.members.clone(),
            connectors: facts.connectors.values().cloned().collect(),
            problems: facts.problems.clone(),
            version: "0.1.0".into(),
            linearizable: true,
            cluster_version: 1,
        })
    }

    async fn list_members(&self, _: Request<ListMembersRequest>) -> Answer<ListMembersResponse> {
        let members = self.enter("members", "")?.members.clone();
        answer(ListMembersResponse { members })
    }

    async fn drain_node(&self, request: Request<DrainNodeRequest>) -> Answer<DrainNodeResponse> {
        drop(self.enter("drain", &request.into_inner().request_id)?);
        answer(DrainNodeResponse { moved: vec!["btc".into(), "eth".into()] })
    }

    async fn undrain_node(&self, request: Request<UndrainNodeRequest>) -> Answer<UndrainNodeResponse> {
        drop(self.enter("undrain", &request.into_inner().request_id)?);
        answer(UndrainNodeResponse {})
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        drop(self.enter("remove", &request.into_inner().request_id)?);
        answer(RemoveNodeResponse {})
    }

    async fn lead_cluster(&self, _: Request<LeadClusterRequest>) -> Answer<LeadClusterResponse> {
        drop(self.enter("lead", "")?);
        answer(LeadClusterResponse { leader: "n2".into(), former_leader: "n1".into(), term: 8 })
    }

    /// Upgrades from version 1 to the newest version that all members support.
    async fn upgrade_cluster(&self, request: Request<UpgradeClusterRequest>) -> Answer<UpgradeClusterResponse> {
        let members = self.enter("upgrade", &request.into_inner().request_id)?.members.clone();
        let to_version = members.iter().map(|member| member.speaks_max).min().unwrap_or(1);
        answer(UpgradeClusterResponse { from_version: 1, to_version, members })
    }

    type StreamEventsStream = Pin<Box<dyn Stream<Item = Result<StreamEventsResponse, Status>> + Send>>;

    async fn stream_events(&self, request: Request<StreamEventsRequest>) -> Answer<Self::StreamEventsStream> {
        let request = request.into_inner();
        let facts = self.enter("events", "")?;
        let wanted = |event: &&Event| request.connector.is_empty() || event.connector == request.connector;
        let events: Vec<Event> = facts.events.iter().filter(wanted).cloned().collect();
        let first = events.len().saturating_sub(usize::try_from(request.last).unwrap_or(0));
        let answers: Vec<_> =
            events.into_iter().skip(first).map(|event| Ok(StreamEventsResponse { event: Some(event) })).collect();
        answer(Box::pin(tokio_stream::iter(answers)))
    }

    /// The fake always identifies itself as the owner.
    async fn get_server_info(&self, _: Request<GetServerInfoRequest>) -> Answer<GetServerInfoResponse> {
        answer(GetServerInfoResponse { node: "n2".into(), ..GetServerInfoResponse::default() })
    }

    async fn list_loggers(&self, _: Request<ListLoggersRequest>) -> Answer<ListLoggersResponse> {
        let logger = Logger { name: "root".into(), level: "info".into(), set_time: None };
        answer(ListLoggersResponse { node: "n2".into(), loggers: vec![logger] })
    }

    async fn set_log_level(&self, request: Request<SetLogLevelRequest>) -> Answer<SetLogLevelResponse> {
        drop(self.enter("loglevel", "")?);
        answer(SetLogLevelResponse { node: "n2".into(), loggers: vec![request.into_inner().logger] })
    }

    async fn list_plugins(&self, _: Request<ListPluginsRequest>) -> Answer<ListPluginsResponse> {
        drop(self.enter("plugins", "")?);
        let key = PluginKey {
            name: "kafka.topic".into(),
            r#type: "STRING".into(),
            required: true,
            documentation: "Where to.".into(),
            ..PluginKey::default()
        };
        let plugin = |class: &str, kind: &str, keys| Plugin { class: class.into(), kind: kind.into(), keys };
        let plugins =
            vec![plugin("a.Source", "source", vec![key]), plugin("a.Mask$Value", "transformation", Vec::new())];
        answer(ListPluginsResponse { plugins })
    }
}

#[tonic::async_trait]
impl HistoryService for Fake {
    async fn examine_coverage(&self, request: Request<ExamineCoverageRequest>) -> Answer<ExamineCoverageResponse> {
        self.check_history_service()?;
        let timeout = request.metadata().get("grpc-timeout").and_then(|value| value.to_str().ok()).map(str::to_owned);
        let request = request.into_inner();
        self.show("coverage", &request.name, &request.last_seconds.to_string())?;
        let mut facts = self.facts.lock().expect("no test panics while holding it");
        if let Some(refusal) = facts.coverage_refusals.get(&request.name) {
            return Err(refusal.clone());
        }
        let periods = facts.coverage.get(&request.name).cloned().unwrap_or_default();
        // The canned periods end now.
        let now = periods.last().and_then(|period| period.end_time);
        let end_time = request.end_time.into_iter().chain(now).min_by_key(|time| time.seconds);
        let start_time = request.start_time.or_else(|| periods.first()?.start_time);
        facts.covered = Some((request, timeout.unwrap_or_default()));
        answer(ExamineCoverageResponse { periods, start_time, end_time, ..ExamineCoverageResponse::default() })
    }

    async fn list_stream_histories(
        &self,
        request: Request<ListStreamHistoriesRequest>,
    ) -> Answer<ListStreamHistoriesResponse> {
        let name = request.into_inner().name;
        let (mut histories, takes) = {
            let mut facts = self.facts.lock().expect("no test panics while holding it");
            facts.history_calls += 1;
            (facts.histories.clone(), facts.history_takes)
        };
        self.check_history_service()?;
        tokio::time::sleep(takes).await;
        histories.retain(|connector, _| name.is_empty() || *connector == name);
        answer(ListStreamHistoriesResponse { histories })
    }
}

#[tonic::async_trait]
impl CoverageService for Fake {
    async fn get_coverage(&self, request: Request<GetCoverageRequest>) -> Answer<GetCoverageResponse> {
        let GetCoverageRequest { name, last_seconds } = request.into_inner();
        self.show("older coverage", &name, &last_seconds.to_string())?;
        let periods = self.facts.lock().expect("no test panics while holding it").coverage.get(&name).cloned();
        let plain = |ExaminedPeriod { state, start_time, end_time, cause, positions, .. }| CoveragePeriod {
            state,
            start_time,
            end_time,
            cause,
            positions,
        };
        answer(GetCoverageResponse { periods: periods.into_iter().flatten().map(plain).collect() })
    }

    async fn backfill_connector(
        &self,
        request: Request<BackfillConnectorRequest>,
    ) -> Answer<BackfillConnectorResponse> {
        let BackfillConnectorRequest { name, start_time, end_time } = request.into_inner();
        let [from, to] = [start_time, end_time].map(|time| time.unwrap_or_default().seconds);
        self.show("backfill", &name, &format!("{from} {to}"))?;
        let takes = self.facts.lock().expect("no test panics while holding it").backfill_takes;
        tokio::time::sleep(takes).await;
        answer(BackfillConnectorResponse { fetched: 3, written: 0 })
    }
}

#[tonic::async_trait]
impl FeedService for Fake {
    async fn probe_feed(&self, _: Request<ProbeFeedRequest>) -> Answer<ProbeFeedResponse> {
        drop(self.enter("probe", "")?);
        answer(ProbeFeedResponse::default())
    }
}

#[tonic::async_trait]
impl MaintenanceService for Fake {
    async fn retire_node(&self, request: Request<RetireNodeRequest>) -> Answer<RetireNodeResponse> {
        drop(self.enter("retire", &request.into_inner().node)?);
        answer(RetireNodeResponse::default())
    }

    async fn back_up_cluster(&self, _: Request<BackUpClusterRequest>) -> Answer<BackUpClusterResponse> {
        drop(self.enter("backup", "")?);
        answer(BackUpClusterResponse::default())
    }

    async fn restore_cluster(&self, _: Request<RestoreClusterRequest>) -> Answer<RestoreClusterResponse> {
        drop(self.enter("restore", "")?);
        answer(RestoreClusterResponse::default())
    }
}
