//! Keeps one subscription alive: dial, read until the connection ends, wait, dial again. A worker spawns `Session::run`
//! for each subscription and stops it through the handle. Every connection is a new subscription with a new random id,
//! because what one connection delivered implies nothing about where the next one starts.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{debug, warn};
use twinfeed_model::{
    connection_keys::FATAL_CLOSE_CODES,
    feed_url::FeedUrl,
    frame::{EndKind, SubscriptionEvent},
    report::SubscriptionReport,
    spec::FeedSpec,
};
use twinfeed_net::{DialOptions, Error, Redactor, dials::DialPriority};
use twinfeed_runtime::queue::{self, Receiver, Sender};

use super::{
    backoff::{ConnectionSummary, ReconnectAttempts},
    connection::{Connection, ConnectionEnd, ConnectionSetup},
    context::StreamContext,
    cursor::{ResumePoint, may_refuse_cursor},
    dial::{DialTarget, client_for, dial},
    outlet::{EventSender, FailureCause, Problem, SessionOutput},
    renewal,
};

/// Bytes that may queue between socket and writer, unless one message may be larger. About a second of a busy feed.
const INBOX_BYTES: usize = 1024 * 1024;
/// After this many refusals in a row, the next attempt leaves the cursor out. That gives up the replay, so one is too few.
const CURSOR_REFUSALS_MAX: u32 = 2;

/// The URL and settings of a subscription.
#[derive(Debug, Clone)]
pub struct Subscription {
    /// The primary or the secondary URL of `spec`.
    pub url: FeedUrl,
    pub spec: Arc<FeedSpec>,
    pub dial: DialOptions,
}

impl Subscription {
    /// Creates the primary subscription of `spec`, or the secondary one.
    pub fn new(spec: FeedSpec, secondary: bool, dial: DialOptions) -> Self {
        let url = spec.secondary_url.as_ref().filter(|_| secondary).unwrap_or(&spec.primary_url).clone();
        Self { url, spec: Arc::new(spec), dial }
    }

    /// Returns the other subscription: the same feed at the other URL, if it has two.
    pub fn other_subscription(&self) -> Self {
        let Self { url, spec, dial } = self;
        let other = spec.secondary_url.as_ref().filter(|secondary| *secondary != url).unwrap_or(&spec.primary_url);
        Self { url: other.clone(), spec: Arc::clone(spec), dial: dial.clone() }
    }
}

/// Creates the channel from a session to its writer. It holds at most `websocket.message.queue.size` frames, and at
/// most 1 MiB or one message. A session also holds one batch that waits for space: up to 256 frames, and 256 KiB plus
/// one message.
pub(super) fn bounded_inbox<T>(spec: &FeedSpec) -> (Sender<T>, Receiver<T>) {
    queue::channel(spec.queue_frames_max, INBOX_BYTES.max(spec.message_bytes_max))
}

/// The task that keeps a subscription alive.
#[derive(Debug)]
pub struct Session {
    subscription: Subscription,
    outlet: SessionOutput,
    context: StreamContext,
    asked: watch::Receiver<String>,
    /// Earliest time of the next dial.
    away: watch::Receiver<Instant>,
    symbol_requests: watch::Receiver<Vec<Arc<str>>>,
    subscribes_on_request: bool,
    /// The number of attempts in a row that the server may have failed because of their cursor.
    cursor_refusals: AtomicU32,
    /// When the last attempt failed, unless a subscription has followed.
    failed_at: Mutex<Option<Instant>>,
}

/// The handle that controls a session. Dropping it stops the session.
#[derive(Debug)]
pub struct SessionHandle {
    stop: DropGuard,
    status: watch::Receiver<SubscriptionReport>,
    asks: watch::Sender<String>,
    away: watch::Sender<Instant>,
    ping_requests: Arc<Notify>,
    symbol_requests: watch::Sender<Vec<Arc<str>>>,
}

impl SessionHandle {
    /// Returns a watch of the connection state, reconnect count, last message and last error.
    pub fn status(&self) -> watch::Receiver<SubscriptionReport> {
        self.status.clone()
    }

    /// Closes the current connection and reconnects immediately. `Closed` carries the reason, and no failure is
    /// counted. Does nothing while there is no connection, since one is already being opened.
    pub fn reconnect(&self, reason: &str) {
        self.asks.send_replace(reason.to_owned());
    }

    /// Blocks new dials for `wait` from now. An open connection is not affected.
    pub fn delay_dials(&self, wait: Duration) {
        self.away.send_replace(Instant::now() + wait);
    }

    /// Asks the open connection for a ping, whose answer yields a mark. It is sent when the rate limits allow.
    pub fn request_ping(&self) {
        self.ping_requests.notify_one();
    }

    /// Subscribes to these listed symbols, if the session has [`Session::with_symbols_on_request`]. A request replaces an earlier
    /// request that the connection has not seen yet.
    #[doc(hidden)]
    pub fn request_symbols(&self, symbols: Vec<Arc<str>>) {
        self.symbol_requests.send_replace(symbols);
    }

    /// Stops the session and waits until its socket is closed; at most a fraction of a second.
    pub async fn stop(self) {
        let mut status = self.status;
        self.stop.disarm().cancel();
        // The sender lives as long as the session.
        while status.changed().await.is_ok() {}
    }
}

/// The next step of a session after an attempt or a connection.
enum SessionStep {
    Stopped,
    /// Dial again after this delay.
    Again(Duration),
    GivesUp(String),
}

/// What follows a connection whose end the server has announced.
enum Renewal<'a> {
    /// A connection that is subscribed already.
    Successor(Box<Connection<'a>>),
    /// A connection that is opened after the old one is closed, to the announced URL if there is one.
    Reconnect(Option<String>),
}

impl Session {
    /// Prepares a session, and returns its inbox too. The times of its marks count from `origin`. Nothing is dialed before
    /// `run`.
    #[doc(hidden)]
    pub fn subscribe(
        subscription: Subscription,
        origin: Instant,
    ) -> (Self, SessionHandle, Receiver<SubscriptionEvent>) {
        let (events, inbox) = bounded_inbox(&subscription.spec);
        let (session, handle) = Self::sending_to(subscription, EventSender::Inbox(events), Some(origin));
        (session, handle, inbox)
    }

    pub(super) fn sending_to(
        subscription: Subscription,
        events: EventSender,
        mark_origin: Option<Instant>,
    ) -> (Self, SessionHandle) {
        let url = subscription.url.public.clone();
        let (status, watched) =
            watch::channel(SubscriptionReport { url: url.clone(), ..SubscriptionReport::default() });
        let (asks, asked) = watch::channel(String::new());
        let (away, until) = watch::channel(Instant::now());
        let stop = CancellationToken::new();
        let ping_requests = Arc::new(Notify::new());
        let (symbol_requests, requested) = watch::channel(Vec::new());
        let handle = SessionHandle {
            symbol_requests,
            stop: stop.clone().drop_guard(),
            status: watched,
            asks,
            away,
            ping_requests: Arc::clone(&ping_requests),
        };
        let outlet = SessionOutput {
            events,
            mark_origin,
            status,
            shown: watch::Sender::default(),
            stop,
            ping_requests,
            alive_ms: 0.into(),
            url,
            cursor: watch::Sender::new(None),
            cursor_setback: watch::Sender::new(0),
            sent: watch::Sender::default(),
            last_failure: watch::Sender::new(None),
        };
        let session = Self {
            subscription,
            outlet,
            context: StreamContext::default(),
            asked,
            away: until,
            symbol_requests: requested,
            subscribes_on_request: false,
            cursor_refusals: AtomicU32::new(0),
            failed_at: Mutex::default(),
        };
        (session, handle)
    }

    /// Returns a watch of the values that the last connection sent, once it has ended.
    pub fn sent(&self) -> watch::Receiver<Redactor> {
        self.outlet.sent.subscribe()
    }

    /// Returns a watch of why the last connection failed or ended.
    pub fn last_failure(&self) -> watch::Receiver<Option<FailureCause>> {
        self.outlet.last_failure.subscribe()
    }

    pub fn with_context(self, context: StreamContext) -> Self {
        Self { context, ..self }
    }

    /// Leaves out the messages of the symbols' template, until [`SessionHandle::request_symbols`] names symbols.
    #[doc(hidden)]
    pub fn with_symbols_on_request(self) -> Self {
        Self { subscribes_on_request: true, ..self }
    }

    /// Keeps the subscription alive until it is stopped or gives up. Giving up is reported in a final event.
    pub async fn run(mut self) {
        let spec = Arc::clone(&self.subscription.spec);
        let mut backoff = ReconnectAttempts::new(spec.reconnect_interval_ms, spec.reconnect_backoff_max_ms);
        let mut announced_url = None;
        loop {
            let wait = match self.attempt(&mut backoff, &mut announced_url).await {
                SessionStep::Stopped => return,
                SessionStep::GivesUp(reason) => return self.outlet.gave_up(reason).await,
                SessionStep::Again(wait) => wait,
            };
            tokio::select! {
                biased;
                () = self.outlet.stop.cancelled() => return,
                () = sleep(wait) => {}
            }
            tokio::select! {
                biased;
                () = self.outlet.stop.cancelled() => return,
                () = delay_dials(&mut self.away, |wait| self.outlet.report_exclusive_session_wait(wait)) => {}
            }
        }
    }

    /// Dials once, and reads the resulting connection and those that replace it until one ends. `announced_url`
    /// passes a URL from one attempt to the next.
    async fn attempt(&self, backoff: &mut ReconnectAttempts, announced_url: &mut Option<String>) -> SessionStep {
        let url = announced_url.take();
        let mut connection =
            match self.outlet.stop.run_until_cancelled(self.connect(url.as_deref(), self.priority())).await {
                None => return SessionStep::Stopped,
                Some(Ok(connection)) => connection,
                Some(Err(error)) => return self.connect_failed(&error, backoff).await,
            };
        let mut asked = self.asked.clone();
        loop {
            let replaced = CancellationToken::new();
            let ended = CancellationToken::new();
            let subscription = connection.subscription;
            let mut announcement = connection.announcement();
            let limited_host = connection.limited_host.take();
            let reporting = OptionFuture::from(limited_host.map(|host| Box::pin(self.report_accepted(host, &ended))));
            let reading = async {
                let (end, summary) = connection.run(&mut asked, &replaced).await;
                ended.cancel();
                self.ended(subscription, end, summary, backoff).await
            };
            let opened_at = Instant::now();
            let outlet = &self.outlet;
            let renewing = async {
                let announcement = announcement.wait_for(Option::is_some).await.ok()?.clone()?;
                let announced_at = Instant::now();
                // A server that announces the end of every new connection gets the usual backoff.
                if opened_at.elapsed() < renewal::AGE_MIN {
                    ended.run_until_cancelled(sleep_until(opened_at + renewal::AGE_MIN)).await?;
                }
                let renewal = Box::pin(self.renew(&announcement, announced_at, &ended));
                outlet.stop.run_until_cancelled(renewal).await.flatten().inspect(|_| replaced.cancel())
            };
            let (step, renewal, _) = tokio::join!(reading, renewing, reporting);
            match (step, renewal) {
                (SessionStep::Stopped, _) => return SessionStep::Stopped,
                (_, Some(Renewal::Successor(successor))) => connection = successor,
                (SessionStep::Again(_), Some(Renewal::Reconnect(url))) => {
                    *announced_url = url;
                    return SessionStep::Again(renewal::RECONNECT_DELAY);
                }
                (step, _) => return step,
            }
        }
    }

    fn priority(&self) -> DialPriority {
        match &self.context.report {
            _ if self.subscribes_on_request => DialPriority::Further,
            Some(report) if renewal::needs_handover(&report.borrow()) => DialPriority::Unconnected,
            _ => DialPriority::Standby,
        }
    }

    fn failed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.failed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the host's limit once the connection is subscribed, which ends the slow attempts of an outage.
    async fn report_accepted(&self, host: String, ended: &CancellationToken) {
        let mut status = self.outlet.status.subscribe();
        let is_connected = async { status.wait_for(|status| status.connected).await.is_ok() };
        if ended.run_until_cancelled(is_connected).await == Some(true) {
            *self.failed_at() = None;
            ended.run_until_cancelled(self.subscription.dial.hosts.dials().accepted(&host)).await;
        }
    }

    /// Opens a connection, to the URL that the server has announced if there is one. Boxed, because the future is larger
    /// than a connection's and short-lived: its memory is freed on connect.
    fn connect<'a: 'b, 'b>(
        &'a self,
        announced: Option<&'b str>,
        priority: DialPriority,
    ) -> BoxFuture<'b, Result<Box<Connection<'a>>, Error>> {
        let Subscription { url, spec, dial: options } = &self.subscription;
        let outlet = &self.outlet;
        async move {
            let context = &self.context;
            let resume_point = self.resume_point().await?;
            let cursor = resume_point.value.as_deref();
            let failed_at = *self.failed_at();
            let target =
                DialTarget { url, spec, feed_options: &context.options, cursor, announced, priority, failed_at };
            let dialed = dial(target, options, |host, wait| outlet.report_dial_wait(host, wait)).await?;
            let subscribes = announced.is_none() || spec.rules.renewal.as_ref().is_some_and(|it| it.resubscribes);
            let client = client_for(options, spec);
            let symbol_requests = self.subscribes_on_request.then(|| self.symbol_requests.clone());
            let setup = ConnectionSetup { spec, client, outlet, context, resume_point, subscribes, symbol_requests };
            Ok(Box::new(Connection::new(dialed, setup)))
        }
        .boxed()
    }

    /// Returns the position of the last committed record. In a topic without one, that of the last message read here.
    async fn resume_point(&self) -> Result<ResumePoint, Error> {
        let Some(spec) = &self.subscription.spec.rules.cursor else { return Ok(ResumePoint::default()) };
        let committed = match &self.context.cursors {
            Some(read) => {
                read().await.map_err(|why| Error::Unusable(format!("the cursor cannot be read from Kafka: {why}")))?
            }
            None => None,
        };
        let has_records = committed.is_some();
        let last_read = self.outlet.cursor.borrow().clone();
        let cursors = committed.filter(|cursors| !cursors.is_empty()).unwrap_or_else(|| Vec::from_iter(last_read));
        let set_by_operator = self.context.options.connection.cursor_override.as_ref();
        if let Some(set) = set_by_operator.filter(|set| set.last.as_ref() == cursors.last()) {
            return Ok(ResumePoint::at(set.replacement.clone()));
        }
        if cursors.is_empty() {
            // In a topic with records, the initial cursor would repeat them.
            return Ok(ResumePoint::at(spec.initial.clone().filter(|_| !has_records)));
        }
        if self.cursor_refusals.load(Ordering::Relaxed) >= CURSOR_REFUSALS_MAX {
            self.cursor_refusals.store(0, Ordering::Relaxed);
            self.outlet.report_refused_cursor();
            return Ok(ResumePoint::at(None));
        }
        Ok(ResumePoint::after(&cursors, spec, *self.outlet.cursor_setback.borrow()))
    }

    /// Waits for this subscription's turn, and returns what replaces the connection whose end was announced. Returns
    /// `None` if an attempt fails after that one has `ended`.
    async fn renew(
        &self,
        announcement: &[u8],
        announced_at: Instant,
        ended: &CancellationToken,
    ) -> Option<Renewal<'_>> {
        let field = self.subscription.spec.rules.renewal.as_ref()?.url.as_ref();
        let mut url = field.and_then(|field| field.text(announcement)).filter(|url| url != "null");
        let report = &self.context.report;
        ended.run_until_cancelled(renewal::wait_for_turn(report.clone(), announced_at)).await;
        if self.context.options.connection.closes_before_renewal {
            // Without an overlap, an owner keeps its connection for as long as no other one could take its place.
            if report.as_ref().is_some_and(|report| renewal::goes_second(&report.borrow())) {
                ended.run_until_cancelled(renewal::wait_until_carried(report.clone())).await;
            }
            return Some(Renewal::Reconnect(url.map(String::from)));
        }
        loop {
            // The old connection is about to end, so its successor is as urgent as a standby.
            let error = match self.connect(url.take().as_deref(), DialPriority::Standby).await {
                Err(error) => error,
                Ok(mut successor) => match successor.overlap(ended).await {
                    Ok(()) => return Some(Renewal::Successor(successor)),
                    Err(ConnectionEnd::Lost(error) | ConnectionEnd::Fatal(error)) => error,
                    Err(_) => return None,
                },
            };
            *self.failed_at() = Some(Instant::now());
            self.outlet.report_side_task(Err(format!("cannot renew the subscription: {}", error.reason())));
            // The account may allow no further connection. The old one can go first if the other subscription has the stream.
            let is_refused =
                matches!(FailureCause::of(&error), FailureCause::UpgradeRefused(_) | FailureCause::EndedByServer);
            tokio::select! {
                biased;
                () = ended.cancelled() => return None,
                () = renewal::wait_until_carried(report.clone()), if is_refused => return Some(Renewal::Reconnect(None)),
                () = sleep(renewal::RETRY) => {}
            }
        }
    }

    /// Reports the end of a connection.
    async fn ended(
        &self,
        subscription: u64,
        end: ConnectionEnd,
        summary: Option<ConnectionSummary>,
        backoff: &mut ReconnectAttempts,
    ) -> SessionStep {
        let (kind, reason, next) = match (end, summary) {
            (ConnectionEnd::Stopped, _) => return SessionStep::Stopped,
            (ConnectionEnd::ReconnectRequested(_), None) => return SessionStep::Again(Duration::ZERO),
            (ConnectionEnd::Lost(error), None) => return self.connect_failed(&error, backoff).await,
            (ConnectionEnd::Fatal(error), summary) => {
                self.outlet.last_failure.send_replace(Some(FailureCause::of(&error)));
                let reason = error.reason();
                let next = SessionStep::GivesUp(format!("{reason}; that code is in {FATAL_CLOSE_CODES}"));
                if summary.is_none() {
                    self.outlet.show(Problem::Connection, &reason);
                    return next;
                }
                (error.kind(), reason, next)
            }
            (ConnectionEnd::ReconnectRequested(reason), Some(summary)) => {
                backoff.closed(summary);
                (EndKind::Restart, reason, SessionStep::Again(Duration::ZERO))
            }
            (ConnectionEnd::Lost(error), Some(summary)) => {
                let wait = backoff.ended(summary, rand::random());
                (error.kind(), error.reason(), self.next(&error, backoff, wait))
            }
        };
        if summary.is_some_and(|summary| summary.delivered_message) {
            self.cursor_refusals.store(0, Ordering::Relaxed);
        }
        if self.outlet.closed(subscription, kind, reason).await { next } else { SessionStep::Stopped }
    }

    /// Handles an attempt that did not result in a subscription.
    async fn connect_failed(&self, error: &Error, backoff: &mut ReconnectAttempts) -> SessionStep {
        *self.failed_at() = Some(Instant::now());
        let wait = backoff.failed(rand::random()).max(error.retry_after().unwrap_or_default());
        let reason = error.reason();
        let attempt = backoff.attempts();
        let retry_in_ms = milliseconds(wait);
        if attempt <= 1 {
            warn!(url = %self.subscription.url.public, attempt, retry_in_ms, reason, "cannot subscribe");
        } else {
            // Status, metrics and events report repeated failures; a warning per attempt would flood the log.
            debug!(url = %self.subscription.url.public, attempt, retry_in_ms, reason, "cannot subscribe");
        }
        self.outlet.show(Problem::Connection, &reason);
        let next = self.next(error, backoff, wait);
        // The last failure is reported by `GaveUp` instead, since there is no next attempt.
        if matches!(next, SessionStep::GivesUp(_))
            || self
                .outlet
                .send(SubscriptionEvent::ConnectFailed { kind: error.kind(), reason, attempt, retry_in_ms })
                .await
        {
            next
        } else {
            SessionStep::Stopped
        }
    }

    /// Records a failure, and decides whether to dial again.
    fn next(&self, error: &Error, backoff: &ReconnectAttempts, wait: Duration) -> SessionStep {
        self.outlet.last_failure.send_replace(Some(FailureCause::of(error)));
        let refusals = if may_refuse_cursor(error) { self.cursor_refusals.load(Ordering::Relaxed) + 1 } else { 0 };
        self.cursor_refusals.store(refusals.min(CURSOR_REFUSALS_MAX), Ordering::Relaxed);
        let spec = &self.subscription.spec;
        let used_up = spec.reconnect_attempts_max.is_some_and(|max| backoff.attempts() >= max);
        let why = match (spec.reconnect_enabled, used_up) {
            (true, false) => return SessionStep::Again(wait),
            (false, _) => "websocket.reconnect.enabled is false".to_owned(),
            (true, true) => format!("gave up after {} attempts", backoff.attempts()),
        };
        SessionStep::GivesUp(format!("{}; {why}", error.reason()))
    }
}

/// Waits until the deadline in `until`, which may change meanwhile.
async fn delay_dials(until: &mut watch::Receiver<Instant>, waits: impl Fn(Duration)) {
    loop {
        let at = *until.borrow_and_update();
        if at <= Instant::now() {
            return;
        }
        waits(at - Instant::now());
        tokio::select! {
            // Without a handle the session is about to stop.
            Ok(()) = until.changed() => {}
            () = sleep_until(at) => return,
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "session_test.rs"]
mod tests;
