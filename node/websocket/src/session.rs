//! Keeps one subscription alive: dial, read until the connection ends, wait, dial again. A worker spawns `Session::run`
//! for each subscription and stops it through the handle. Every connection is a new subscription with a new random id,
//! because what one connection delivered implies nothing about where the next one starts.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    sync::{Notify, broadcast, watch},
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{debug, warn};
use twinfeed_model::{
    feed_url::FeedUrl,
    frame::{EndKind, FeedEvent},
    report::SubscriptionReport,
    spec::FeedSpec,
};
use twinfeed_net::{DialOptions, Error, Redactor};
use twinfeed_runtime::queue::{self, Receiver, Sender};

use super::{
    backoff::{ConnectionSummary, ReconnectAttempts},
    connection::{Connection, ConnectionEnd, ConnectionSetup},
    context::StreamContext,
    cursor::ResumePoint,
    dial::{DialTarget, client_for, dial},
    outlet::{EventSender, FailureCause, Problem, SessionEvent, SessionOutput},
    renewal,
};

/// Users filter logs by the path under which the daemon exports the client.
const LOG_TARGET: &str = "twinfeed_node::feed::session";
/// Bytes that may queue between socket and writer, unless one message may be larger. About a second of a busy feed.
const INBOX_BYTES: usize = 1024 * 1024;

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
pub fn inbox(spec: &FeedSpec) -> (Sender<FeedEvent>, Receiver<FeedEvent>) {
    bounded_inbox(spec)
}

fn bounded_inbox<T>(spec: &FeedSpec) -> (Sender<T>, Receiver<T>) {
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
}

/// The handle that controls a session. Dropping it stops the session.
#[derive(Debug)]
pub struct SessionHandle {
    stop: DropGuard,
    status: watch::Receiver<SubscriptionReport>,
    asks: watch::Sender<String>,
    away: watch::Sender<Instant>,
    ping_requests: Arc<Notify>,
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

impl Session {
    /// Prepares a session that sends its events to `out`, see [`inbox`]. Nothing is dialed before `run`.
    pub fn new(subscription: Subscription, out: Sender<FeedEvent>) -> (Self, SessionHandle) {
        Self::sending_to(subscription, EventSender::WithoutMarks(out))
    }

    /// Prepares a session that also supplies marks, whose times count from `origin`, and returns its inbox too.
    pub fn with_marks(subscription: Subscription, origin: Instant) -> (Self, SessionHandle, Receiver<SessionEvent>) {
        let (events, inbox) = bounded_inbox(&subscription.spec);
        let (session, handle) = Self::sending_to(subscription, EventSender::WithMarks { events, origin });
        (session, handle, inbox)
    }

    fn sending_to(subscription: Subscription, events: EventSender) -> (Self, SessionHandle) {
        let url = subscription.url.public.clone();
        let (status, watched) =
            watch::channel(SubscriptionReport { url: url.clone(), ..SubscriptionReport::default() });
        let (asks, asked) = watch::channel(String::new());
        let (away, until) = watch::channel(Instant::now());
        let stop = CancellationToken::new();
        let ping_requests = Arc::new(Notify::new());
        let handle = SessionHandle {
            stop: stop.clone().drop_guard(),
            status: watched,
            asks,
            away,
            ping_requests: Arc::clone(&ping_requests),
        };
        let outlet = SessionOutput {
            events,
            status,
            problem: watch::Sender::new(Problem::Connection),
            stop,
            ping_requests,
            url,
            cursor: watch::Sender::new(None),
            sent: watch::Sender::default(),
            last_failure: watch::Sender::new(None),
        };
        (Self { subscription, outlet, context: StreamContext::default(), asked, away: until }, handle)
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

    /// Keeps the subscription alive until it is stopped or gives up. Giving up is reported in a final event.
    pub async fn run(mut self) {
        let spec = Arc::clone(&self.subscription.spec);
        let mut backoff = ReconnectAttempts::new(spec.reconnect_interval_ms, spec.reconnect_backoff_max_ms);
        loop {
            let wait = match self.attempt(&mut backoff).await {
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

    /// Dials once, and reads the resulting connection and those that replace it until one ends.
    async fn attempt(&self, backoff: &mut ReconnectAttempts) -> SessionStep {
        let mut connection = match self.outlet.stop.run_until_cancelled(self.connect(None)).await {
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
            let reading = async {
                let (end, summary) = connection.run(&mut asked, &replaced).await;
                ended.cancel();
                self.ended(subscription, end, summary, backoff).await
            };
            let opened_at = Instant::now();
            let outlet = &self.outlet;
            let renewing = async {
                let announcement = announcement.wait_for(Option::is_some).await.ok()?.clone()?;
                // A server that announces the end of every new connection gets the usual backoff.
                if opened_at.elapsed() < renewal::AGE_MIN {
                    ended.run_until_cancelled(sleep_until(opened_at + renewal::AGE_MIN)).await?;
                }
                let renewal = Box::pin(self.renew(&announcement, &ended));
                outlet.stop.run_until_cancelled(renewal).await.flatten().inspect(|_| replaced.cancel())
            };
            match tokio::join!(reading, renewing) {
                (SessionStep::Stopped, _) => return SessionStep::Stopped,
                (_, Some(successor)) => connection = successor,
                (step, None) => return step,
            }
        }
    }

    /// Opens a connection, to the URL that the server has announced if there is one. Boxed, because the future is larger
    /// than a connection's and short-lived: its memory is freed on connect.
    fn connect<'a: 'b, 'b>(&'a self, announced: Option<&'b str>) -> BoxFuture<'b, Result<Box<Connection<'a>>, Error>> {
        let Subscription { url, spec, dial: options } = &self.subscription;
        let outlet = &self.outlet;
        async move {
            let ResumePoint { value, skipped } = self.resume_point().await?;
            let target = DialTarget { url, spec, cursor: value.as_deref(), announced };
            let dialed = dial(target, options, |host, wait| outlet.report_dial_wait(host, wait)).await?;
            let subscribes = announced.is_none() || spec.rules.renewal.as_ref().is_some_and(|it| it.resubscribes);
            let commits = self.context.commits.as_ref().map(broadcast::Sender::subscribe);
            let read_period = self.context.read_period.clone();
            let setup = ConnectionSetup {
                spec,
                client: client_for(options, spec),
                outlet,
                skipped,
                subscribes,
                commits,
                read_period,
            };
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
        Ok(match (committed, self.outlet.cursor.borrow().clone()) {
            (Some(cursors), _) if !cursors.is_empty() => ResumePoint::after(&cursors, spec),
            (_, Some(last_read)) => ResumePoint::after(&[last_read], spec),
            // The initial cursor would repeat what the topic has.
            (Some(_), None) => ResumePoint::default(),
            (None, None) => ResumePoint::after(&[], spec),
        })
    }

    /// Returns a subscribed connection that can replace the one whose end was announced. Returns `None` if an attempt
    /// fails after that one has `ended`.
    async fn renew(&self, announcement: &[u8], ended: &CancellationToken) -> Option<Box<Connection<'_>>> {
        let field = self.subscription.spec.rules.renewal.as_ref()?.url.as_ref();
        let mut url = field.and_then(|field| field.text(announcement)).filter(|url| url != "null");
        ended.run_until_cancelled(renewal::wait_for_turn(self.context.report.clone())).await;
        loop {
            let error = match self.connect(url.take().as_deref()).await {
                Err(error) => error,
                Ok(mut successor) => match successor.overlap(ended).await {
                    Ok(()) => return Some(successor),
                    Err(ConnectionEnd::Lost(error)) => error,
                    Err(_) => return None,
                },
            };
            self.outlet.report_side_task(Err(format!("cannot renew the subscription: {}", error.reason())));
            ended.run_until_cancelled(sleep(renewal::RETRY)).await?;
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
            (ConnectionEnd::ReconnectRequested(reason), Some(summary)) => {
                backoff.closed(summary);
                (EndKind::Restart, reason, SessionStep::Again(Duration::ZERO))
            }
            (ConnectionEnd::Lost(error), Some(summary)) => {
                let wait = backoff.ended(summary, rand::random());
                (error.kind(), error.reason(), self.next(&error, backoff, wait))
            }
        };
        if self.outlet.closed(subscription, kind, reason).await { next } else { SessionStep::Stopped }
    }

    /// Handles an attempt that did not result in a subscription.
    async fn connect_failed(&self, error: &Error, backoff: &mut ReconnectAttempts) -> SessionStep {
        let wait = backoff.failed(rand::random()).max(error.retry_after().unwrap_or_default());
        let reason = error.reason();
        let attempt = backoff.attempts();
        let retry_in_ms = milliseconds(wait);
        if attempt <= 1 {
            warn!(target: LOG_TARGET, url = %self.subscription.url.public, attempt, retry_in_ms, reason, "cannot subscribe");
        } else {
            // Status, metrics and events report repeated failures; a warning per attempt would flood the log.
            debug!(target: LOG_TARGET, url = %self.subscription.url.public, attempt, retry_in_ms, reason, "cannot subscribe");
        }
        self.outlet.show(Problem::Connection, &reason);
        let next = self.next(error, backoff, wait);
        // The last failure is reported by `GaveUp` instead, since there is no next attempt.
        if matches!(next, SessionStep::GivesUp(_))
            || self.outlet.send(FeedEvent::ConnectFailed { kind: error.kind(), reason, attempt, retry_in_ms }).await
        {
            next
        } else {
            SessionStep::Stopped
        }
    }

    /// Records a failure, and decides whether to dial again.
    fn next(&self, error: &Error, backoff: &ReconnectAttempts, wait: Duration) -> SessionStep {
        self.outlet.last_failure.send_replace(Some(FailureCause::of(error)));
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
