//! Subscribes on one open connection, as `protocol` directs, and reads it until it ends. Called by `session`.
//! Frames are forwarded in order, in batches of whatever is readable. Pings check that the peer is alive, and a close
//! is answered immediately. The socket is not read while the writer's inbox is full: the pipeline decides how to handle
//! overflow. Writes never block on the peer, because a stop must not depend on it.
//!
//! This file has the event loop and the timers. `exchange` reads and writes the socket, and `forwarding` fills the inbox.

mod exchange;
mod forwarding;

use std::{collections::VecDeque, future::pending, mem, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt, future::OptionFuture};
use tokio::{
    sync::{broadcast, watch},
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tokio_tungstenite::tungstenite::{
    Message,
    protocol::{CloseFrame, frame::coding::CloseCode},
};
use tokio_util::sync::CancellationToken;
use twinfeed_model::{frame::EndKind, spec::FeedSpec};
use twinfeed_net::{Bearer, Client, DialStage, Error};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::marks::Mark;

use self::forwarding::Overlap;
use super::{
    backoff::ConnectionSummary,
    calls::{CallOutcome, Calls},
    context::StreamContext,
    cursor::ResumePoint,
    decoding::Decoder,
    dial::{Dialed, Socket},
    intake::Intake,
    last_message::LastMessage,
    moderation::Moderation,
    outgoing::OutgoingMessages,
    outlet::SessionOutput,
    protocol::FeedProtocol,
    read_limit::ReadLimiter,
    server_values::ServerValues,
    subscribing::{FatalRejection, Turn},
    values::Values,
};

/// Timeout for sending the close frame. It is short so that a peer that does not read delays nothing.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// Timeout for the server's close frame, if the messages before it matter.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which the flood guard is reset: a quiet feed may send nothing but pings for months.
const WATCH_PERIOD: Duration = Duration::from_secs(10);

/// How a connection ended.
#[derive(Debug)]
pub(super) enum ConnectionEnd {
    /// A stop was requested, or the receiver of the events is gone.
    Stopped,
    /// A reconnect was requested, for this reason.
    ReconnectRequested(String),
    Lost(Error),
    /// The server closed it with one of the codes after which the session must give up.
    Fatal(Error),
}

/// What a connection is opened with, besides its socket.
pub(super) struct ConnectionSetup<'a> {
    pub(super) spec: &'a FeedSpec,
    pub(super) client: Client<'a>,
    pub(super) outlet: &'a SessionOutput,
    pub(super) context: &'a StreamContext,
    pub(super) resume_point: ResumePoint,
    /// False if the server has carried the subscriptions over from another connection.
    pub(super) subscribes: bool,
    /// Set if the connection subscribes to symbols only on request.
    pub(super) symbol_requests: Option<watch::Receiver<Vec<Arc<str>>>>,
}

/// One connection and the subscription on it.
pub(super) struct Connection<'a> {
    socket: Socket,
    decoder: Decoder,
    intake: Intake<'a>,
    outgoing: OutgoingMessages,
    values: Values,
    /// Taken while the connection is read, like `commits`.
    calls: Option<Box<Calls<'a>>>,
    /// The receive times of committed messages, if answers wait for them.
    commits: Option<broadcast::Receiver<Vec<u64>>>,
    symbol_requests: Option<watch::Receiver<Vec<Arc<str>>>>,
    /// Set until the connection has replaced its predecessor.
    overlap: Option<Overlap>,
    /// The marks that have not been forwarded yet, each with the number of unforwarded frames that precede it.
    marks: Vec<(usize, Mark)>,
    /// The marks that have no place among the frames yet, each with the message that was incomplete when it arrived.
    waiting_marks: VecDeque<(Option<u64>, Mark)>,
    /// The server's last rejection, safe to display.
    last_rejection: String,
    last_message: LastMessage,
    /// The server's first announcement of a disconnect.
    announcement: watch::Sender<Option<Bytes>>,
    bearer: Option<Bearer>,
    protocol: FeedProtocol<'a>,
    inflow: ReadLimiter,
    moderation: Moderation,
    spec: &'a FeedSpec,
    context: &'a StreamContext,
    pub(super) subscription: u64,
    pub(super) limited_host: Option<String>,
    outlet: &'a SessionOutput,
    /// When the dial began.
    dialed_at: Instant,
    opened_at: Instant,
    /// The writer has been notified of the subscription.
    is_open: bool,
    /// Every subscription message has been sent, and acknowledged where that is required.
    is_subscribed: bool,
    /// When a pong, a message or a keep-alive last proved the peer alive.
    alive_at: Instant,
    /// Start of the current silence, not counting quiet hours.
    idle_since: Instant,
    /// Earliest time of the next read from the socket.
    read_at: Instant,
    /// Number of items read and not yet charged to `inflow`.
    polled: usize,
    pinged_at: Instant,
    watched_at: Instant,
    /// When the write that is still unflushed began.
    unflushed_since: Option<Instant>,
    /// A write error, held back because the unread input may explain it.
    write_failed: Option<Error>,
    /// Why a message could not be built.
    unsendable: Option<Error>,
    /// Wall clock of the last message on this connection, in milliseconds; 0 before the first.
    last_message_ms: u64,
    /// Keep-alives received on this connection and not yet added to the status.
    keep_alives: u64,
}

impl<'a> Connection<'a> {
    pub(super) fn new(dialed: Dialed, setup: ConnectionSetup<'a>) -> Self {
        let now = Instant::now();
        let Dialed { socket, outgoing, values, decoder, bearer, began, limited_host } = dialed;
        let ConnectionSetup { spec, client, outlet, context, resume_point, subscribes, symbol_requests } = setup;
        let commits = context.commits.as_ref().map(broadcast::Sender::subscribe);
        let calls = values.calls().next().map(|_| Box::new(Calls::new(&values, client, subscribes, now)));
        let mut protocol = FeedProtocol::new(spec, &context.options, subscribes, now);
        if symbol_requests.is_some() {
            protocol.subscriber.await_requests();
        }
        let mut intake = Intake::new(spec, &context.options, resume_point);
        protocol.server_values = ServerValues::used_by(outgoing.templates().chain(values.templates()));
        protocol.has_calls = calls.as_ref().is_some_and(|calls| calls.follow_greeting());
        protocol.set_mark_origin(spec, outlet.mark_origin.unwrap_or(now));
        intake.answers_after_commit = commits.is_some();
        let rules = &context.options.connection;
        let [read_interval, collect_period] = [rules.read_interval_ms, rules.collect_ms].map(Duration::from_millis);
        Self {
            socket,
            decoder,
            intake,
            outgoing,
            values,
            calls,
            commits,
            symbol_requests,
            overlap: None,
            marks: Vec::new(),
            waiting_marks: VecDeque::new(),
            last_rejection: String::new(),
            last_message: LastMessage::default(),
            announcement: watch::Sender::new(None),
            bearer,
            protocol,
            inflow: ReadLimiter::new(spec.received_per_second_max, now),
            moderation: Moderation::new(context.read_period.clone(), read_interval, collect_period),
            spec,
            context,
            subscription: rand::random(),
            limited_host,
            outlet,
            dialed_at: began,
            opened_at: now,
            is_open: false,
            is_subscribed: false,
            alive_at: now,
            idle_since: now,
            read_at: now,
            polled: 0,
            pinged_at: now,
            watched_at: now,
            unflushed_since: None,
            write_failed: None,
            unsendable: None,
            last_message_ms: 0,
            keep_alives: 0,
        }
    }

    pub(super) fn announcement(&self) -> watch::Receiver<Option<Bytes>> {
        self.announcement.subscribe()
    }

    /// Reads until the connection ends, the session is stopped, `asked` requests a reconnect, or it is `replaced`. Frames
    /// already read are forwarded first. Returns no `ConnectionSummary` if the writer was never notified of a subscription.
    pub(super) async fn run(
        mut self: Box<Self>,
        asked: &mut watch::Receiver<String>,
        replaced: &CancellationToken,
    ) -> (ConnectionEnd, Option<ConnectionSummary>) {
        asked.mark_unchanged();
        let end = self.read(asked, replaced).await.unwrap_or_else(|| {
            ConnectionEnd::ReconnectRequested("the server announced a disconnect, so the connection is replaced".into())
        });
        match &end {
            ConnectionEnd::Stopped | ConnectionEnd::ReconnectRequested(_) => self.send_close().await,
            // Flush the reply to a close frame, which tungstenite has queued.
            ConnectionEnd::Lost(_) | ConnectionEnd::Fatal(_) => {
                let _ = timeout(CLOSE_TIMEOUT, self.socket.flush()).await;
            }
        }
        if self.spec.rules.messages.is_distributed && matches!(end, ConnectionEnd::ReconnectRequested(_)) {
            // No other connection has the messages that were sent before the server saw the close.
            let (_keeps_open, mut never) = watch::channel(String::new());
            let _ = timeout(DRAIN_TIMEOUT, Box::pin(self.read(&mut never, &CancellationToken::new()))).await;
        }
        self.publish();
        self.outlet.show_warning(String::new());
        // Kept only for a probe.
        if self.outlet.sent.receiver_count() > 0 {
            self.outlet.sent.send_replace(mem::take(&mut self.values.sent));
        }
        let summary =
            ConnectionSummary { lived: self.opened_at.elapsed(), delivered_message: self.last_message_ms > 0 };
        (end, self.is_open.then_some(summary))
    }

    /// Returns `None` if `until` is cancelled or the overlap is over; the connection can then be read further.
    async fn read(&mut self, asked: &mut watch::Receiver<String>, until: &CancellationToken) -> Option<ConnectionEnd> {
        let mut stopped = pin!(self.outlet.stop.cancelled());
        let mut interrupted = pin!(until.cancelled());
        let ping_requests = &self.outlet.ping_requests;
        let mut ping_requested = pin!(ping_requests.notified());
        let mut tick = interval(self.tick_period());
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut end = None;
        let mut calls = self.calls.take();
        let mut commits = self.commits.take();
        let mut symbol_requests = self.symbol_requests.take();
        let end = loop {
            if !self.is_subscribed && self.protocol.is_subscribed() && self.unflushed_since.is_none() {
                self.subscribed();
                // Ignore reconnect requests made for an earlier connection, or before this one was fully subscribed.
                asked.mark_unchanged();
            }
            self.collect_marks();
            if self.overlap.is_none() && !(self.open().await && self.forward().await) {
                break Some(ConnectionEnd::Stopped);
            }
            let overlap_ends_at = self.extend_overlap();
            if let Some(error) = end {
                break Some(self.lost(error));
            }
            self.read_at = self.read_at.max(self.inflow.read(mem::take(&mut self.polled), Instant::now()));
            let send_at = self.protocol.next_send_at().filter(|_| self.unflushed_since.is_none());
            let send_at = send_at.map(|at| at.max(self.read_at));
            let is_greeted = self.protocol.is_greeted();
            if let Some(calls) = calls.as_mut() {
                calls.begin_due(&mut self.values, is_greeted);
            }
            end = tokio::select! {
                biased;
                () = &mut stopped => break Some(ConnectionEnd::Stopped),
                () = &mut interrupted, if self.spec.rules.renewal.is_some() => break None,
                () = at(overlap_ends_at) => break None,
                reason = next(asked), if self.is_subscribed => break Some(ConnectionEnd::ReconnectRequested(reason)),
                _ = tick.tick() => self.check(),
                // During an overlap, the requests are for the predecessor.
                () = &mut ping_requested, if self.is_open => {
                    ping_requested.set(ping_requests.notified());
                    self.protocol.marking.request_ping();
                    None
                }
                Some(result) = OptionFuture::from(calls.as_mut().map(|calls| calls.next(is_greeted))) => {
                    let outcome = calls.as_mut().map(|calls| calls.ended(result, &mut self.values));
                    outcome.and_then(|outcome| self.called(outcome))
                }
                Some(received_ns) = OptionFuture::from(commits.as_mut().map(broadcast::Receiver::recv)) => {
                    // After a lag some messages get no answer, and the server sends them again.
                    self.protocol.committed(&received_ns.unwrap_or_default());
                    None
                }
                Some(symbols) = OptionFuture::from(symbol_requests.as_mut().map(next)) => {
                    self.protocol.subscriber.request(&symbols);
                    None
                }
                () = at(self.moderation.ends_at()) => {
                    self.moderation.end(&**self.socket.get_ref().transport());
                    None
                }
                end = self.next_batch() => end,
                // The next batch starts by sending what is due.
                () = at(send_at) => None,
            };
        };
        self.calls = calls;
        self.commits = commits;
        self.symbol_requests = symbol_requests;
        if self.forward_collected().await { end } else { Some(ConnectionEnd::Stopped) }
    }

    fn lost(&self, error: Error) -> ConnectionEnd {
        let fatal_codes = &self.context.options.connection.fatal_close_codes;
        match self.socket.get_ref().closed() {
            Some((code, _)) if fatal_codes.iter().any(|codes| codes.contains(&code)) => ConnectionEnd::Fatal(error),
            _ => ConnectionEnd::Lost(error),
        }
    }

    /// Notes that every subscription message has been flushed, and acknowledged where that is required.
    fn subscribed(&mut self) {
        let now = Instant::now();
        self.is_subscribed = true;
        self.idle_since = now;
        if self.outlet.mark_origin.is_some() {
            self.protocol.prove_subscription(now);
        }
    }

    fn called(&mut self, outcome: CallOutcome) -> Option<Error> {
        match outcome {
            CallOutcome::Failed(error) => return Some(error),
            CallOutcome::Subscribable => self.protocol.called(),
            CallOutcome::KeptAlive(result) => self.outlet.report_side_task(result),
            CallOutcome::Nothing => {}
        }
        None
    }

    /// Returns a period that overruns a timeout by at most a quarter and is cheap enough for a thousand idle streams.
    fn tick_period(&self) -> Duration {
        let FeedSpec { ping_interval_ms, pong_timeout_ms, idle_timeout_ms, upgrade_timeout_ms, .. } = *self.spec;
        let answer_timeout_ms = self.spec.conversation.answer_timeout_ms;
        let limits = [ping_interval_ms, pong_timeout_ms, idle_timeout_ms, upgrade_timeout_ms, answer_timeout_ms];
        let least = limits.into_iter().filter(|ms| *ms > 0).min().unwrap_or(1000);
        Duration::from_millis((least / 4).clamp(5, 1000))
    }

    /// Updates the status. Called from the timers, because taking the lock for every batch would be too slow.
    fn publish(&mut self) {
        let last_message_ms = self.last_message_ms;
        let keep_alives = mem::take(&mut self.keep_alives);
        self.outlet.status.send_if_modified(|status| {
            // Not `max`: the value is 0 before this connection's first message, and decreases if the clock is set back.
            let last_message_ms = if last_message_ms > 0 { last_message_ms } else { status.last_message_ms };
            let is_news = keep_alives > 0 || last_message_ms != status.last_message_ms;
            status.keep_alives += keep_alives;
            status.last_message_ms = last_message_ms;
            is_news
        });
        if self.spec.rules.cursor.is_some() {
            self.outlet.cursor_setback.send_modify(|known| *known = self.intake.cursors.setback.max(*known));
        }
    }

    /// Runs the timers of symbols and of a replay, and shows their problems in the status.
    fn review(&mut self, now: Instant) -> Result<(), FatalRejection> {
        let mut turn = Turn::default();
        if self.context.options.symbols.silence_ms > 0 {
            let report = self.context.report.as_ref().map(|report| report.borrow().clone());
            turn = Turn::of(report.as_deref(), wall_ms(), self.spec.keep_alive.quiet_hours.contains(wall_ms()));
        }
        self.protocol.subscriber.review(now, turn)?;
        if self.is_subscribed {
            self.intake.review_replay(now);
        }
        // During an overlap, the status describes the predecessor.
        if self.is_open {
            let mut warnings = self.protocol.subscriber.warnings(&self.last_rejection);
            warnings.extend(self.spec.rules.cursor.as_ref().and_then(|spec| self.intake.cursors.warning(spec)));
            self.outlet.show_warning(warnings.join("; "));
        }
        Ok(())
    }

    /// Runs the timers: pings, dead peer detection and the idle timeout.
    fn check(&mut self) -> Option<Error> {
        let dead = |why: String| Some(Error::ended(EndKind::Idle, why));
        let now = Instant::now();
        self.publish();
        self.last_message.sample_next();
        if now.duration_since(self.watched_at) >= WATCH_PERIOD {
            self.watched_at = now;
            self.socket.get_mut().reset();
        }
        let ping_ms = self.spec.ping_interval_ms;
        let pong_ms = self.spec.pong_timeout_ms;
        let idle_ms = self.spec.idle_timeout_ms;
        if self.review(now).is_err() {
            return Some(self.rejected());
        }
        if let Some(error) = self.protocol.overdue(now) {
            return Some(error);
        }
        let is_stuck = |limit_ms| {
            self.unflushed_since.is_some_and(|since| now.duration_since(since) >= Duration::from_millis(limit_ms))
        };
        if !self.is_subscribed && is_stuck(self.spec.upgrade_timeout_ms) {
            return Some(Error::TimedOut { stage: DialStage::Subscribe, limit_ms: self.spec.upgrade_timeout_ms });
        }
        if idle_ms > 0 && self.spec.keep_alive.quiet_hours.contains(wall_ms()) {
            self.idle_since = now;
            self.protocol.marking.feed_delivered();
        }
        if idle_ms > 0 && self.is_subscribed && now.duration_since(self.idle_since) >= Duration::from_millis(idle_ms) {
            return dead(format!("no message for {idle_ms} ms (twinfeed.websocket.idle.timeout.ms)"));
        }
        if ping_ms == 0 {
            return None;
        }
        // The last sign of life may precede the unanswered ping by up to one ping interval.
        if now.duration_since(self.alive_at) >= Duration::from_millis(ping_ms + pong_ms) {
            return dead(format!(
                "neither a message nor a pong within {pong_ms} ms of a ping (twinfeed.websocket.pong.timeout.ms)"
            ));
        }
        if is_stuck(pong_ms) {
            return dead(format!("the server accepted no data for {pong_ms} ms"));
        }
        if self.unflushed_since.is_none() && now.duration_since(self.pinged_at) >= Duration::from_millis(ping_ms) {
            self.pinged_at = now;
            // `poll_batch` sends it: waiting for the peer here would also delay a stop.
            self.protocol.ping();
        }
        None
    }

    async fn send_close(&mut self) {
        let close = CloseFrame { code: CloseCode::Normal, reason: "subscription stopped".into() };
        let _ = timeout(CLOSE_TIMEOUT, self.socket.send(Message::Close(Some(close)))).await;
    }
}

async fn at(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

/// Waits for the next request. Never returns once the sender is dropped.
async fn next<T: Clone>(asked: &mut watch::Receiver<T>) -> T {
    if asked.changed().await.is_err() {
        return pending().await;
    }
    asked.borrow_and_update().clone()
}
