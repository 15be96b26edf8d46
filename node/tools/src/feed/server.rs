//! The test feed's listener and shared state: the paths, the ledger, and the end of the schedule. One job accepts
//! connections, and one job serves each of them.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::{broadcast, watch},
    time::{Instant, timeout},
};
use tracing::debug;
use twinfeed_runtime::{
    clock::wall_ms,
    supervise::{JobHandle, JobKind, Spawner},
};

use super::{
    Args, Error,
    ledger::{Ledger, Refusal, SubscriberEntry},
    path_state::{Admission, ConnectionCommand, FeedCommandResult, FeedPathState, Withheld},
    request::{Request, answer, refuse, upgrade},
    schedule::Schedule,
    subscriber::Subscriber,
};
use crate::pattern::Pattern;

/// Timeout for reading a request.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(5);

/// Delay after a failed accept.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Capacity of the command channel. A busy connection that falls further behind misses commands, like a slow peer.
const COMMANDS_MAX: usize = 16;

/// A running feed. Dropping it leaves it running; `stop` or its supervisor ends it.
#[derive(Debug)]
pub struct FeedServer {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: JobHandle,
}

/// The state shared by the listener and the subscribers.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) args: Args,
    pub(super) pattern: Pattern,
    ledger: Mutex<Ledger>,
    /// Due time of message 0; None until enough subscribers are connected.
    started: watch::Sender<Option<Instant>>,
    /// Number of messages after which the schedule is over.
    end: watch::Sender<Option<u64>>,
    finished: watch::Sender<bool>,
    stopped: watch::Sender<bool>,
    /// Commands for connections, tagged with the path index.
    commands: broadcast::Sender<(usize, ConnectionCommand)>,
    /// The state of each path, by path index.
    path_states: Mutex<Vec<FeedPathState>>,
    /// The bearer token that subscribers must present, if any.
    token: Mutex<Option<String>>,
    next_id: AtomicU64,
}

impl FeedServer {
    /// Binds the listener and starts serving.
    ///
    /// # Errors
    /// Invalid arguments, an unusable capture, or an address that cannot be bound.
    pub async fn start(args: Args, spawner: &Spawner) -> Result<Self, Error> {
        let pattern = super::pattern(&args)?;
        let bind = |source| Error::Bind { address: args.listen, source };
        let listener = TcpListener::bind(args.listen).await.map_err(bind)?;
        let address = listener.local_addr().map_err(bind)?;
        let shared = Arc::new(Shared {
            ledger: Mutex::new(Ledger::new(pattern.args().clone(), args.rate)),
            end: watch::Sender::new(args.end()),
            started: watch::Sender::new(None),
            finished: watch::Sender::new(false),
            stopped: watch::Sender::new(false),
            commands: broadcast::Sender::new(COMMANDS_MAX),
            path_states: Mutex::new(args.paths.iter().map(|path| FeedPathState::new(&args.faults.on(path))).collect()),
            token: Mutex::new(args.token.clone()),
            next_id: AtomicU64::new(1),
            pattern,
            args,
        });
        if let (Some(every_ms), Some(for_ms)) = (shared.args.faults.silence_every_ms, shared.args.faults.silence_for_ms)
        {
            let shared = Arc::clone(&shared);
            spawner.spawn(JobKind::Tool, "feed-silences", move |_| async move {
                tokio::select! {
                    () = shared.stopped() => {}
                    () = shared.pause_periodically(Duration::from_millis(every_ms), Duration::from_millis(for_ms)) => {}
                }
                Ok(())
            });
        }
        let accepted = Arc::clone(&shared);
        let spawner_of_connections = spawner.clone();
        let accepting = spawner.spawn(JobKind::Tool, "feed-listener", |_| async move {
            loop {
                let Ok((stream, _)) = listener.accept().await else {
                    // Out of file descriptors, or the peer disconnected before the accept. Neither is fatal.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                let shared = Arc::clone(&accepted);
                spawner_of_connections.spawn(JobKind::Tool, "feed-connection", |_| async move {
                    if let Err(error) = shared.serve(stream).await {
                        debug!(%error, "connection to the feed ended");
                    }
                    Ok(())
                });
            }
        });
        Ok(Self { address, shared, accepting })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the WebSocket URL of a path.
    pub fn url(&self, path: &str) -> String {
        format!("ws://{}/{path}", self.address)
    }

    /// Returns a copy of the current ledger.
    pub fn ledger(&self) -> Ledger {
        self.shared.ledger().clone()
    }

    /// Ends the schedule after the messages that are due now.
    pub fn finish(&self) {
        self.shared.finish();
    }

    /// Waits until the schedule has ended and all connected subscribers have been sent everything.
    pub async fn finished(&self) {
        let mut finished = self.shared.finished.subscribe();
        let _ = finished.wait_for(|finished| *finished).await;
    }

    /// Stops listening and drops all connections.
    pub async fn stop(self) {
        self.shared.stopped.send_replace(true);
        self.accepting.stop().await;
    }
}

impl Shared {
    pub(super) fn ledger(&self) -> std::sync::MutexGuard<'_, Ledger> {
        // Poisoning can be ignored, because the entries are consistent at all times.
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn end(&self) -> Option<u64> {
        *self.end.borrow()
    }

    pub(super) fn schedule(&self, path: usize) -> Schedule {
        self.args.schedule(path)
    }

    /// Waits for message 0 to be due.
    pub(super) async fn started(&self) -> Instant {
        let mut started = self.started.subscribe();
        loop {
            if let Some(at) = *started.borrow_and_update() {
                return at;
            }
            // The sender is a field of self, so the channel cannot close.
            let _ = started.changed().await;
        }
    }

    pub(super) async fn stopped(&self) {
        let mut stopped = self.stopped.subscribe();
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }

    /// Waits for the next command for `path`. Never returns once the feed has been dropped.
    pub(super) async fn command(
        commands: &mut broadcast::Receiver<(usize, ConnectionCommand)>,
        path: usize,
    ) -> ConnectionCommand {
        loop {
            match commands.recv().await {
                Ok((target_path, command)) if target_path == path => return command,
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
            }
        }
    }

    pub(super) fn commands(&self) -> broadcast::Receiver<(usize, ConnectionCommand)> {
        self.commands.subscribe()
    }

    /// Decides whether a path accepts a subscriber now. Checked again after the connection subscribes to commands, so
    /// that it cannot miss a `down` in between.
    pub(super) fn admission(&self, path: usize) -> Admission {
        self.path_states().get(path).map_or(Admission::Down, |line| line.admission(Instant::now()))
    }

    /// Returns the messages that a path currently withholds.
    pub(super) fn withheld(&self, path: usize) -> Withheld {
        self.path_states().get(path).map(|line| line.withheld).unwrap_or_default()
    }

    pub(super) fn subscribe_delay_ms(&self, path: usize) -> u32 {
        self.path_states().get(path).map_or(0, |line| line.subscribe_delay_ms)
    }

    /// Pauses the feed periodically, forever. A pause is skipped if it falls within a surge or a pause requested over HTTP.
    async fn pause_periodically(&self, every: Duration, length: Duration) {
        self.started().await;
        loop {
            tokio::time::sleep(every).await;
            if self.set_tempo(Some(0)) {
                tokio::time::sleep(length).await;
                self.set_tempo(None);
            }
        }
    }

    fn path_states(&self) -> std::sync::MutexGuard<'_, Vec<FeedPathState>> {
        self.path_states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes a POST to `surge/<times>`, `<verb>/<path>` or `<verb>/<path>/<number>`. Returns false if it is invalid.
    fn execute(&self, command: &str) -> bool {
        if let Some(times) = command.strip_prefix("surge/") {
            return times.parse().is_ok_and(|times| self.set_tempo(Some(times)));
        }
        let mut parts = command.splitn(3, '/');
        let (Some(verb), Some(name), number) = (parts.next(), parts.next(), parts.next()) else { return false };
        let Some(path) = self.args.paths.iter().position(|path| path == name) else { return false };
        let Ok(number) = number.map(str::parse).transpose() else { return false };
        match self.path_states()[path].execute(verb, number, Instant::now()) {
            FeedCommandResult::Unknown => return false,
            FeedCommandResult::Done => {}
            FeedCommandResult::Forward(command) => {
                // Sending fails only if there are no connections, and then there is nothing to notify.
                let _ = self.commands.send((path, command));
            }
        }
        true
    }

    /// Returns true if a client with this `Authorization` header may subscribe.
    fn is_authorised(&self, authorization: Option<&str>) -> bool {
        let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        token.as_ref().is_none_or(|token| authorization == Some(&format!("Bearer {token}")))
    }

    /// Sets the whole feed's rate multiplier, or with None restores the normal rate. Returns false if a pause or surge is
    /// already in progress, or if there is none to end.
    fn set_tempo(&self, times: Option<u16>) -> bool {
        let Some(elapsed) = self.started.borrow().map(|started| started.elapsed()) else { return false };
        let mut ledger = self.ledger();
        match times {
            Some(times) => ledger.tempo.begin(elapsed, times),
            None => ledger.tempo.end(elapsed),
        }
    }

    /// Returns the position that a path's schedule has reached.
    pub(super) fn due(&self, schedule: &Schedule) -> u64 {
        let Some(elapsed) = self.started.borrow().map(|started| started.elapsed()) else { return 0 };
        schedule.due(elapsed, self.end(), &self.ledger().tempo)
    }

    /// Records a new subscriber and returns its ID. Starts the schedule once enough subscribers are connected.
    pub(super) fn opened(&self, path: &str, first_n: u64, connected_at_ms: u64) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let mut ledger = self.ledger();
        let path = path.to_owned();
        ledger.opened(SubscriberEntry { id, path, first_n, next_n: first_n, sent: 0, connected_at_ms, ended: None });
        if ledger.live().count() >= self.args.wait_subscribers {
            self.begin(&mut ledger);
        }
        id
    }

    /// Returns the position at which a new subscriber of `schedule` starts.
    pub(super) fn position(&self, schedule: &Schedule) -> u64 {
        let due = self.due(schedule);
        if self.args.backfill == 0 {
            return due;
        }
        // Align to a block boundary, like every due position.
        let first = due.saturating_sub(self.args.backfill);
        first - first % schedule.block
    }

    pub(super) fn sent(&self, id: u64, next_n: u64, numbers: Vec<u64>) {
        self.ledger().book(id, next_n, numbers);
        self.check_finished();
    }

    pub(super) fn ended(&self, id: u64, why: &str) {
        self.ledger().ended(id, why.to_owned());
        self.check_finished();
    }

    fn begin(&self, ledger: &mut Ledger) {
        self.started.send_if_modified(|started| {
            let first = started.is_none();
            if first {
                *started = Some(Instant::now());
                ledger.began_at_ms = Some(wall_ms());
            }
            first
        });
    }

    fn finish(&self) {
        let started = *self.started.borrow();
        let schedule = self.schedule(0);
        let mut ledger = self.ledger();
        // The clock is read under the lock of `end`. Otherwise connections could pass the end before it is published, and
        // the ledger would count messages that only some of them were sent.
        self.end.send_modify(|end| {
            let elapsed = started.map_or(Duration::ZERO, |started| started.elapsed());
            *end = Some(schedule.common(elapsed, *end, &ledger.tempo));
        });
        // A feed that never started must still be able to finish.
        self.begin(&mut ledger);
        drop(ledger);
        self.check_finished();
    }

    fn check_finished(&self) {
        let (Some(end), Some(started)) = (self.end(), *self.started.borrow()) else { return };
        let mut ledger = self.ledger();
        let over = self.schedule(0).common(started.elapsed(), None, &ledger.tempo) >= end;
        // Do not wait for a connection that hangs on purpose: it never reaches the end.
        let hangs = |entry: &SubscriberEntry| self.args.faults.on(&entry.path).hang_after_ms.is_some();
        if over && ledger.live().all(|entry| entry.next_n >= end || hangs(entry)) {
            ledger.finished = true;
            self.finished.send_replace(true);
        }
    }

    async fn serve(self: &Arc<Self>, mut stream: TcpStream) -> std::io::Result<()> {
        stream.set_nodelay(true)?;
        let Ok(request) = timeout(REQUEST_MAX, Request::read(&mut stream)).await else { return Ok(()) };
        let Some(request) = request? else { return Ok(()) };
        let name = request.path.trim_start_matches('/').to_owned();
        let path = self.args.paths.iter().position(|path| *path == name);
        match (request.method.as_str(), request.websocket_key.clone(), path) {
            ("GET", Some(_), Some(_)) if !self.is_authorised(request.authorization.as_deref()) => {
                answer(&mut stream, "401 Unauthorized", "{\"message\":\"missing or invalid token\"}").await
            }
            ("GET", Some(key), Some(path)) => self.welcome(stream, path, &key, request.rest).await,
            ("GET", None, _) if name == "ledger" => {
                self.check_finished();
                let body = serde_json::to_string(&*self.ledger()).map_err(std::io::Error::other)?;
                answer(&mut stream, "200 OK", &body).await
            }
            ("GET", None, _) if name == "archive" => answer(&mut stream, "200 OK", &self.archive(&request.query)).await,
            ("POST", None, _) if name.starts_with("token/") => {
                *self.token.lock().unwrap_or_else(PoisonError::into_inner) = Some(name["token/".len()..].to_owned());
                answer(&mut stream, "200 OK", "{}").await
            }
            ("POST", None, _) if name == "start" => {
                self.begin(&mut self.ledger());
                answer(&mut stream, "200 OK", "{}").await
            }
            ("POST", None, _) if name == "finish" => {
                self.finish();
                answer(&mut stream, "200 OK", "{}").await
            }
            ("POST", None, _) if name == "pause" || name == "resume" => {
                let done = self.set_tempo((name == "pause").then_some(0));
                answer(&mut stream, if done { "200 OK" } else { "409 Conflict" }, "{}").await
            }
            ("POST", None, _) if self.execute(&name) => answer(&mut stream, "200 OK", "{}").await,
            _ => {
                let paths = self.args.paths.join(", ");
                let body = format!(
                    "{{\"message\":\"paths are {paths} (websocket), ledger and archive; commands (POST) are start, finish, pause, \
                     surge, resume and token, and, with a path, close, reset, mute, down, up, speak, silence, drip, lack, refuse, delay: see \
                     twinfeed feed --help\"}}"
                );
                answer(&mut stream, "404 Not Found", &body).await
            }
        }
    }

    async fn welcome(
        self: &Arc<Self>,
        mut stream: TcpStream,
        path: usize,
        key: &str,
        rest: Vec<u8>,
    ) -> std::io::Result<()> {
        match self.admission(path) {
            Admission::Down => {
                answer(&mut stream, "503 Service Unavailable", "{\"message\":\"the path is down\"}").await
            }
            Admission::Refused(retry_after_s) => {
                let path = self.args.paths[path].clone();
                self.ledger().refused(Refusal { path, at_ms: wall_ms(), retry_after_s });
                refuse(&mut stream, retry_after_s).await
            }
            Admission::Welcome => {
                upgrade(&mut stream, key).await?;
                Subscriber::new(Arc::clone(self), path).run(stream, rest).await;
                Ok(())
            }
        }
    }
}
