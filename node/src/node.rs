//! The composition root of a node: creates the components, wires their handles, and orders startup and shutdown. All
//! decisions are made in the components.

mod authenticator;
mod certificates;
mod issuer_keys;
mod listeners;
mod metric_sources;
mod options;
mod own_process;
mod readiness;
pub mod recover;
mod rollout_gate;
pub mod standalone;

use std::{path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use clap::Args as ClapArgs;
use futures_util::FutureExt as _;
use listeners::{Listeners, serve};
use options::{admin_limits, dial_options, kafka_options, raft_options, seal, settings, task_settings};
use standalone::Setup;
use tokio::{
    runtime::Runtime,
    sync::{mpsc, watch},
};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::{
    access::IssuerKeys,
    coordinator::{self, Leaving, PresenceClient, PresenceServer},
    events::{self, EventLog, Journal},
    raft::{self, RaftHandle},
    relay::{self, RelayServer},
};
use twinfeed_kafka::{
    aws::{MskLogin, Token},
    kafka,
};
use twinfeed_model::{event::Event, report::ClusterView, task::TaskReports};
use twinfeed_proto::internal::{
    Envelope, presence_service_server::PresenceServiceServer, relay_service_server::RelayServiceServer,
};
use twinfeed_runtime::{
    clock::wall_ms,
    supervise::{self, JobError, JobKind, Runtimes, Spawner, Supervisor},
};
use twinfeed_settings::{LoadedConfig, MetricsAccess, NodeConfig, PreparedConfig};
use twinfeed_tasks::task::TaskWorker;
use twinfeed_telemetry::{Metrics, levels::Levels, otlp::Export};
use twinfeed_wire::{ConnectionPeer, Listener};

pub use crate::deprecated::node::*;
use crate::{
    api::{
        self, Admin,
        connect::{Connect, FetchClusterId},
        http,
    },
    spill::SpillStore,
    worker::{Settings, Worker},
};

const SUSPECTS_MAX: usize = 64;
/// Threads per runtime, except the streams' runtime. One may be busy with a snapshot, relayed frames or a placement round.
const NARROW_THREADS: usize = 2;
/// Timeout for fetching the Kafka cluster id. It is short because a REST client is waiting.
const CLUSTER_ID_MAX: Duration = Duration::from_secs(2);

/// `twinfeed node`.
#[derive(Debug, ClapArgs)]
#[command(after_help = "Examples:\n  twinfeed node --config node.toml")]
pub struct Args {
    /// The node's TOML file. Without it, the defaults and TWINFEED_… variables apply
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Stop when standard input closes, so that the node does not outlive its parent process
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

/// Runs a node until it receives a signal. The exit code is 0, 1 after a failure, or 78 for an invalid configuration.
pub fn run(args: &Args) -> ExitCode {
    match twinfeed_settings::load(args.config.as_deref()) {
        Ok(loaded) => run_loaded(loaded, args.exit_with_stdin, None),
        Err(error) => refuse(&error),
    }
}

/// Reports an invalid configuration.
fn refuse(error: &dyn std::error::Error) -> ExitCode {
    print_error(error);
    ExitCode::from(twinfeed_settings::EXIT_CODE)
}

fn run_loaded(loaded: LoadedConfig, exit_with_stdin: bool, setup: Option<Setup>) -> ExitCode {
    let levels = match twinfeed_telemetry::logging::init(&loaded.config.log) {
        Ok(levels) => levels,
        Err(error) => return refuse(&error),
    };
    loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    own_process::prepare();
    let runtimes = match runtimes() {
        Ok(runtimes) => runtimes,
        Err(error) => {
            print_error(&error);
            return ExitCode::FAILURE;
        }
    };
    let [runtime, .., work] = &runtimes;
    let prepared = match runtime.block_on(loaded.prepare()) {
        Ok(prepared) => prepared,
        Err(error) => return refuse(&error),
    };
    prepared.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let traces = match loaded.traces.map(|to| Export::start(&to, &prepared.config.name, work.handle())).transpose() {
        Ok(traces) => traces,
        Err(error) => return refuse(&error),
    };
    let stop = CancellationToken::new();
    if exit_with_stdin {
        own_process::stop_with_stdin(stop.clone());
    }
    let [raft, control, opening, work] = runtimes.each_ref().map(|runtime| runtime.handle().clone());
    let handles = Runtimes { raft, control, opening, work };
    let outcome = runtime.block_on(run_until_stopped(prepared, setup, levels, stop, handles));
    drop(traces);
    runtimes.into_iter().rev().for_each(Runtime::shutdown_background);
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "node.failed");
            print_error(&*error);
            ExitCode::FAILURE
        }
    }
}

/// Builds the runtimes for [`Runtimes`].
fn runtimes() -> std::io::Result<[Runtime; 4]> {
    let runtime = |name: &str| {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.enable_all().thread_name(name);
        builder
    };
    let narrow = |name| runtime(name).worker_threads(NARROW_THREADS).build();
    Ok([narrow("raft")?, narrow("control")?, narrow("opening")?, runtime("work").build()?])
}

/// Prints an error and its causes to stderr.
pub fn print_error(error: &dyn std::error::Error) {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    // The stream may be closed, and the exit code must still be the caller's.
    let _ = std::io::Write::write_all(&mut std::io::stderr(), format!("error: {text}\n").as_bytes());
}

/// The node's metrics and log levels.
struct NodeTelemetry<'a> {
    metrics: &'a Metrics,
    levels: Levels,
}

/// The handles needed for shutdown.
struct Running {
    raft: RaftHandle,
    leaving: Leaving,
    ready: http::Check,
    admin: Admin,
}

async fn run_until_stopped(
    mut prepared: PreparedConfig,
    setup: Option<Setup>,
    levels: Levels,
    stop: CancellationToken,
    runtimes: Runtimes,
) -> Result<(), JobError> {
    let listeners = Listeners::bind(&prepared.config, prepared.credentials.as_ref()).await?;
    listeners.fill_in_ports(&mut prepared.config.listen)?;
    let config = &prepared.config;
    let metrics = Metrics::with_compat(&config.name, env!("CARGO_PKG_VERSION"), &config.dialects);
    let counting = metrics.clone();
    let count: supervise::Observer = Box::new(move |ended| {
        counting.task_ended(ended.kind.as_str(), ended.outcome.as_str());
    });
    let supervisor = Supervisor::new(count, Some(runtimes));
    let page = listeners.page.clone();
    let telemetry = NodeTelemetry { metrics: &metrics, levels };
    let (set_up, is_set_up) = watch::channel(setup.is_none());
    let running = start(&prepared, listeners, telemetry, is_set_up, &supervisor.spawner()).await?;
    tracing::info!(
        node = %config.name, internal = %config.listen.internal, admin = %config.listen.admin,
        http = %config.listen.http, %page, "node.started"
    );
    let setup_failure = async {
        if let Some(setup) = setup {
            setup.apply(&running.admin, &config.data_dir).await?;
            set_up.send_replace(true);
        }
        std::future::pending::<Result<(), JobError>>().await
    };
    let failed = tokio::select! {
        () = stop_signal() => None,
        () = stop.cancelled() => None,
        Err(error) = setup_failure => Some(error.to_string()),
        ended = supervisor.fatal() => Some(format!("{ended}; see the log for details")),
    };
    running.ready.fail("stopping");
    // A second signal skips the graceful shutdown.
    let grace = config.limits.shutdown_grace;
    let cause = failed.as_ref().and_then(|_| running.raft.failure());
    let stopping = async {
        if failed.is_none() {
            running.leaving.leave().await;
        }
        running.raft.retire();
        let report = supervisor.stop(grace).await;
        for (kind, name) in &report.left {
            tracing::warn!(kind = kind.as_str(), name, "node.task_left");
        }
        running.raft.clone().shutdown().await;
    };
    tokio::select! { () = stopping => {}, () = stop_signal() => tracing::warn!("node.stopped_at_once") }
    match (cause, failed) {
        (Some(cause), _) => Err(cause.into()),
        (None, Some(why)) => Err(why.into()),
        (None, None) => Ok(()),
    }
}

async fn start(
    prepared: &PreparedConfig,
    listeners: Listeners,
    NodeTelemetry { metrics, levels }: NodeTelemetry<'_>,
    is_set_up: watch::Receiver<bool>,
    spawner: &Spawner,
) -> Result<Running, JobError> {
    let config = &prepared.config;
    let credentials = prepared.credentials.as_ref();
    let raft::Started { handle: raft, routes, driver } = RaftHandle::start(raft_options(config, credentials)).await?;
    let (events, journal, spills) = open_data(config, &raft).await?;
    let emit = emitter(events.clone());
    let view = watch::Sender::new(ClusterView::default());
    let (leaving, is_leaving) = watch::channel(false);
    let registry = relay::OwnerRegistry::default();
    let (coordination, coordinator) = coordinator::coordinator(
        (raft.clone(), view.subscribe()),
        config.name.clone(),
        config.cluster.dead_after,
        spawner.clone(),
        emit.clone(),
    );
    let coordinator = coordinator.rebalancing(config.cluster.rebalance);
    let (suspect, suspects) = mpsc::channel(SUSPECTS_MAX);
    let keys = spawn_credential_reload(prepared, &raft, &emit, spawner);
    let topics = kafka_clients(prepared, &emit, spawner).await.with_access(prepared.connectors.topics.clone());
    let settings = settings(prepared, topics, emit, spills);
    let fetch_cluster_id = cluster_id_fetcher(&settings);
    let taps = settings.taps.clone();
    let dial = settings.dial.clone();
    let kafka = kafka_options(&settings);
    let task_settings = task_settings(&settings, prepared);
    let tasks = TaskWorker::new(raft.clone(), task_settings, spawner.clone());
    let worker = Worker::new(raft.clone(), settings, spawner.clone(), registry.clone(), suspect)
        .rebalancing(config.cluster.rebalance);
    let local = PresenceClient {
        raft: raft.clone(),
        name: config.name.clone(),
        page: listeners.page,
        streams: worker.reports(),
        pulse: coordinator::RuntimeWatchdog::new(tokio::time::Instant::now()),
        leaving: is_leaving,
        events: events.clone(),
        suspects,
        view: view.clone(),
        message_bytes_max: config.limits.internal_message_bytes_max,
    };
    let relay = RelayServer { accepts: accepts(raft.clone()), registry, spawner: spawner.clone() };
    let presence = PresenceServer::new(raft.clone(), coordination, events.clone(), spawner.clone());
    let routes = routes.add_service(relay_service(relay, config)).add_service(presence_service(presence, config));
    let routes = routes.add_service(api::log_level_service(raft.clone(), levels.clone()));
    let mut admin = Admin::new(raft.clone(), view.subscribe(), events, levels, admin_limits(config))
        .with_authenticator(authenticator::authenticator(config, &keys))
        .with_backup_keys(seal(&config.secrets.backup_key))
        .with_streams(worker.reports())
        .with_tasks(tasks.reports(), kafka)
        .with_connectors(prepared.connectors.defaults.clone(), dial.clone());
    admin.taps = taps;
    let routes = routes.add_service(api::providers::service(admin.clone(), dial.hosts.budgets().clone()));
    let routes = routes.add_service(api::dials::service(admin.raft.clone(), dial.hosts.dials().clone()));
    metric_sources::connect(metrics, &admin, &worker, credentials.cloned());

    spawner.spawn(JobKind::InternalServer, "internal listener", |stop| serve(listeners.internal, routes, stop));
    spawner.spawn(JobKind::Membership, "membership", |_| async move { Ok(driver.run().await?) });
    spawner.spawn(JobKind::Coordinator, "coordinator", |_| async move {
        coordinator.run().await;
        Ok(())
    });
    spawner.spawn(JobKind::EventJournal, "event journal", |stop| journal.run(stop));
    spawner.spawn(JobKind::Coordinator, "markets", |_| admin.clone().keep_markets().map(Ok));
    spawn_presence(local, tasks.reports(), spawner);
    spawn_workers(worker, tasks, is_set_up, spawner);
    serve_admin(&admin, fetch_cluster_id, listeners.admin, listeners.connect, spawner);
    let ready = serve_http(listeners.http, config, metrics, spawner, &admin);
    summarize(config.summary, metrics, spawner);
    let leaving = Leaving { me: raft.node_id(), say: leaving, state: raft.state(), view: view.subscribe() };
    Ok(Running { raft, leaving, ready, admin })
}

fn spawn_presence(local: PresenceClient, tasks: watch::Receiver<TaskReports>, spawner: &Spawner) {
    local.pulse.beat(spawner);
    spawner.spawn(JobKind::Presence, "presence", |_| async move {
        coordinator::keep_present_with_tasks(local, tasks).await;
        Ok(())
    });
}

/// Starts the workers. They wait until the node is set up, so that no connector runs with an outdated configuration.
fn spawn_workers(streams: Worker, tasks: TaskWorker, is_set_up: watch::Receiver<bool>, spawner: &Spawner) {
    let may_run = async |mut is_set_up: watch::Receiver<bool>, stop: &CancellationToken| {
        stop.run_until_cancelled(is_set_up.wait_for(|is| *is)).await.is_some_and(|waited| waited.is_ok())
    };
    let copy = is_set_up.clone();
    spawner.spawn(JobKind::Worker, "task worker", move |stop| async move {
        if may_run(copy, &stop).await { tasks.run(stop).await } else { Ok(()) }
    });
    spawner.spawn(JobKind::Worker, "worker", move |stop| async move {
        if may_run(is_set_up, &stop).await { streams.run(stop).await } else { Ok(()) }
    });
}

/// Serves the admin API, and the Kafka Connect REST API if it has a listener.
fn serve_admin(
    admin: &Admin,
    fetch_cluster_id: FetchClusterId,
    grpc: Listener,
    rest: Option<Listener>,
    spawner: &Spawner,
) {
    let (admin, guard) = (admin.clone(), admin.guard());
    let connect = Connect::new(admin.clone(), guard.clone(), fetch_cluster_id);
    spawner.spawn(JobKind::AdminServer, "admin listener", |stop| admin.serve(grpc, guard, stop));
    if let Some(listener) = rest {
        spawner.spawn(JobKind::AdminServer, "connect listener", |stop| async move {
            Ok(connect.serve(listener, stop).await?)
        });
    }
}

/// Starts the periodic stream summary in the log, if it is enabled.
fn summarize(every: Duration, metrics: &Metrics, spawner: &Spawner) {
    if every.is_zero() {
        return;
    }
    let metrics = metrics.clone();
    spawner.spawn(JobKind::Summary, "summary", move |_| async move {
        tokio::join!(
            twinfeed_telemetry::summary::log_periodically(metrics, every),
            twinfeed_telemetry::repeats::report_periodically(every)
        );
        Ok(())
    });
}

/// Starts the jobs that reload the node's certificates and the issuer's keys.
fn spawn_credential_reload(
    prepared: &PreparedConfig,
    raft: &RaftHandle,
    emit: &coordinator::Emit,
    spawner: &Spawner,
) -> IssuerKeys {
    let config = &prepared.config;
    if let Some(credentials) = prepared.credentials.clone() {
        let node = config.name.clone();
        let emit = emit.clone();
        let raft = raft.clone();
        spawner.spawn(JobKind::Certificates, "certificates", |_| async move {
            certificates::watch(credentials, raft, node, emit).await;
            Ok(())
        });
    }
    let keys = IssuerKeys::default();
    if let Some(issuer) = &config.access.issuer {
        let keys = keys.clone();
        let issuer = issuer.clone();
        let options = dial_options(prepared);
        spawner.spawn(JobKind::Certificates, "issuer's keys", |_| async move {
            issuer_keys::refresh(keys, issuer, options).await;
            Ok(())
        });
    }
    keys
}

/// Creates the Kafka clients that all writers share, and starts renewing their token if the node logs in with IAM.
async fn kafka_clients(
    prepared: &PreparedConfig,
    emit: &coordinator::Emit,
    spawner: &Spawner,
) -> kafka::SharedTopicClients {
    let Some(options) = prepared.aws.clone() else { return kafka::SharedTopicClients::default() };
    let emit = emit.clone();
    let login = MskLogin::start(options, prepared.config.name.clone(), move |event| emit(event), spawner).await;
    kafka::SharedTopicClients::with_token_source(Arc::new(move || {
        let Token { value, principal, expires_at_ms } = login.current().map_err(|error| error.to_string())?;
        Ok(kafka::OAuthToken { value, principal, expires_at_ms })
    }))
}

/// Fetches the Kafka cluster id through the metadata clients that all writers share.
fn cluster_id_fetcher(settings: &Settings) -> FetchClusterId {
    let options = kafka_options(settings);
    Arc::new(move || options.topics.cluster_id(&options, CLUSTER_ID_MAX))
}

fn relay_service(relay: RelayServer, config: &NodeConfig) -> RelayServiceServer<RelayServer> {
    RelayServiceServer::new(relay)
        .max_decoding_message_size(config.limits.internal_message_bytes_max)
        .max_encoding_message_size(config.limits.internal_message_bytes_max)
}

fn presence_service(presence: PresenceServer, config: &NodeConfig) -> PresenceServiceServer<PresenceServer> {
    PresenceServiceServer::new(presence)
        .max_decoding_message_size(config.limits.internal_message_bytes_max)
        .max_encoding_message_size(config.limits.internal_message_bytes_max)
}

/// Serves metrics and probes. Returns the readiness check that must fail when the node stops.
fn serve_http(
    listener: Listener,
    config: &NodeConfig,
    metrics: &Metrics,
    spawner: &Spawner,
    admin: &Admin,
) -> http::Check {
    let raft = admin.raft.clone();
    let guard = (config.access.metrics == MetricsAccess::Readers).then(|| admin.guard());
    let live = http::Checks::default();
    let ready = http::Checks::default();
    live.add("process").pass();
    let readiness = readiness::follow(raft.clone(), &ready);
    let gate = rollout_gate::open(admin.clone(), &ready, config.limits.rollout_wait).map(Ok);
    let not_stopping = ready.add("running");
    not_stopping.pass();
    let options = http::Options { metrics: metrics.clone(), live, ready, guard };
    spawner.spawn(JobKind::HttpServer, "metrics listener", |stop| async move {
        Ok(http::serve(listener, options, stop).await?)
    });
    let metrics = metrics.clone();
    spawner.spawn(JobKind::Readiness, "readiness", |_| async move {
        tokio::try_join!(readiness, gate, metric_sources::count_leader_changes(&raft, &metrics)).map(drop)
    });
    not_stopping
}

/// Opens the event journal and the spills. Raft must have opened the data directory first, which locks it.
async fn open_data(config: &NodeConfig, raft: &RaftHandle) -> Result<(EventLog, Journal, SpillStore), JobError> {
    let data_dir = config.data_dir.clone();
    let me = raft.node_id();
    let open = move || (events::open(&data_dir, me, wall_ms()), SpillStore::open(&data_dir));
    let ((events, journal), spills) = tokio::task::spawn_blocking(open).await?;
    Ok((events, journal, spills?))
}

/// Returns the function that logs and records this node's events.
fn emitter(events: EventLog) -> coordinator::Emit {
    Arc::new(move |event: Event| {
        let Event { kind, connector, epoch, message, .. } = &event;
        if event.reports_loss() {
            tracing::warn!(event = %kind, %connector, epoch, "{message}");
        } else {
            tracing::info!(event = %kind, %connector, epoch, "{message}");
        }
        events.record(event);
    })
}

fn accepts(raft: RaftHandle) -> relay::EnvelopeCheck {
    Arc::new(move |peer: Option<&ConnectionPeer>, envelope: &Envelope| raft.check(peer, Some(envelope)))
}

async fn stop_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut term), Ok(mut int)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) else {
        return std::future::pending().await;
    };
    tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
}
