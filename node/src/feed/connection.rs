//! Subscribes on one open connection, as `conversation` says, and reads it until it ends: frames go out in order and in batches
//! of what is readable at once; own pings prove the peer alive; a close is answered at once. Called by `session`. While the
//! writer's inbox is full the socket is not read: what to do about overflow is the pipeline's decision. It never waits for the
//! peer to take bytes: a stop must not depend on it.

use std::{
    future::{pending, poll_fn},
    mem,
    pin::pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tokio_tungstenite::tungstenite::{
    self, Message,
    error::ProtocolError,
    protocol::{CloseFrame, frame::coding::CloseCode},
};

use super::{
    backoff::Life,
    conversation::{Conversation, Heard},
    dial::{Dialed, Socket},
    error::{Error, Stage, printable},
    inflate::inflated,
    inflow::Inflow,
    outlet::Outlet,
    sent::Sent,
    token::Bearer,
};
use crate::clock::{wall_ms, wall_ns};
use crate::model::{
    frame::{EndKind, FeedEvent, Frame, FrameKind},
    spec::FeedSpec,
};

/// Frames of one event, at most.
const BATCH_FRAMES_MAX: usize = 256;
/// Payload bytes of one event after which no further frame joins it.
pub(super) const BATCH_BYTES_MAX: usize = 256 * 1024;
/// A message is a part of the read buffer and keeps all of that alive, so a backlog would take more than it weighs: it is copied. A larger
/// one is most of its buffer, and takes it along, or the connection would keep it for life.
const COPIED_BYTES_MAX: usize = 16 * 1024;
/// How long a farewell may take; the peer gets it if it is listening, and nobody waits if it is not.
const FAREWELL: Duration = Duration::from_millis(100);
/// Frames that follow each other closer than this are read together, once in a while: each read wakes this task, the writer and the
/// relay, and a busy feed would pay for that with every frame. The kernel has them meanwhile.
const BUSY: Duration = Duration::from_millis(2);
const TOGETHER: Duration = Duration::from_millis(1);
/// A batch of so many frames pays for itself.
const WORTHWHILE: usize = 32;
/// Period after which bytes without a message are forgiven: a quiet feed with server pings lives for months.
const WATCH_PERIOD: Duration = Duration::from_secs(10);

/// How a connection ended.
#[derive(Debug)]
pub(super) enum End {
    /// Asked to stop, or nobody listens any more.
    Stopped,
    /// Asked to connect anew, with this reason.
    Asked(String),
    Lost(Error),
}

/// One connection, and the subscription that becomes of it.
pub(super) struct Connection<'a> {
    socket: Socket,
    sent: Sent,
    bearer: Option<Bearer>,
    conversation: Conversation<'a>,
    inflow: Inflow,
    spec: &'a FeedSpec,
    subscription: u64,
    outlet: &'a Outlet,
    /// Read and not yet handed on.
    frames: Vec<Frame>,
    /// When the dial began.
    dialed_at: Instant,
    opened_at: Instant,
    /// The writer knows of the subscription.
    is_open: bool,
    /// Every subscription message is sent, and answered where an answer is due.
    is_subscribed: bool,
    /// When a pong, a message or a keep-alive last proved the peer alive.
    alive_at: Instant,
    message_at: Instant,
    /// Since when the feed has been silent, hours apart in which it may be.
    idle_since: Instant,
    /// The socket is not looked at before.
    read_at: Instant,
    /// Read since `inflow` was told.
    polled: usize,
    pinged_at: Instant,
    watched_at: Instant,
    /// Since when the peer has not taken what was last sent.
    unflushed_since: Option<Instant>,
    /// What is left to read may say why.
    write_failed: Option<Error>,
    /// Wall clock of the last message on this connection, in milliseconds; 0 before the first.
    last_message_ms: u64,
    /// On this connection, not in the status yet.
    keep_alives: u64,
}

impl<'a> Connection<'a> {
    pub(super) fn new(dialed: Dialed, spec: &'a FeedSpec, subscription: u64, outlet: &'a Outlet) -> Self {
        let now = Instant::now();
        let Dialed { socket, sent, bearer, words, began } = dialed;
        Self {
            socket,
            sent,
            bearer,
            conversation: Conversation::new(spec, words, now),
            inflow: Inflow::new(spec.received_per_second_max, now),
            spec,
            subscription,
            outlet,
            frames: Vec::new(),
            dialed_at: began,
            opened_at: now,
            is_open: false,
            is_subscribed: false,
            alive_at: now,
            message_at: now,
            idle_since: now,
            read_at: now,
            polled: 0,
            pinged_at: now,
            watched_at: now,
            unflushed_since: None,
            write_failed: None,
            last_message_ms: 0,
            keep_alives: 0,
        }
    }

    /// Reads until the connection ends, the session is stopped, or `asked` has a reason to connect anew. Frames read
    /// before the end are handed on before it. There is no life if no subscription came of it: the writer knows of none.
    pub(super) async fn run(mut self, asked: &mut watch::Receiver<String>) -> (End, Option<Life>) {
        let end = self.read(asked).await;
        match &end {
            End::Stopped | End::Asked(_) => self.farewell().await,
            // Flushes the answer to a close frame, which tungstenite has queued.
            End::Lost(_) => {
                let _ = timeout(FAREWELL, self.socket.flush()).await;
            }
        }
        self.publish();
        let life = Life { lived: self.opened_at.elapsed(), brought: self.last_message_ms > 0 };
        (end, self.is_open.then_some(life))
    }

    async fn read(&mut self, asked: &mut watch::Receiver<String>) -> End {
        let mut stopped = pin!(self.outlet.stop.cancelled());
        let mut tick = interval(self.tick_period());
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut end = None;
        loop {
            if !self.is_subscribed && self.conversation.is_subscribed() && self.unflushed_since.is_none() {
                (self.is_subscribed, self.idle_since) = (true, Instant::now());
                // What was asked of a former connection, or of a part of this one, is none of its business.
                asked.mark_unchanged();
            }
            if !(self.open().await && self.hand_on().await) {
                return End::Stopped;
            }
            if let Some(error) = end {
                return End::Lost(error);
            }
            self.read_at = self.read_at.max(self.inflow.read(mem::take(&mut self.polled), Instant::now()));
            let speaks_at = self.conversation.speaks_at().filter(|_| self.unflushed_since.is_none());
            let speaks_at = speaks_at.map(|at| at.max(self.read_at));
            end = tokio::select! {
                biased;
                () = &mut stopped => return End::Stopped,
                reason = next(asked), if self.is_subscribed => return End::Asked(reason),
                _ = tick.tick() => self.check(),
                end = self.next_batch() => end,
                // The next batch begins with what is to be said.
                () = until(speaks_at) => None,
            };
        }
    }

    /// Tells of the subscription once it stands, or brings something before: a thousand messages take minutes at some servers.
    /// False if the session is to stop.
    async fn open(&mut self) -> bool {
        if self.is_open || (!self.is_subscribed && self.frames.is_empty()) {
            return true;
        }
        self.is_open = true;
        self.outlet.opened(self.subscription, self.dialed_at.elapsed()).await
    }

    /// Fine enough that a limit is overrun by a quarter at most, and cheap enough for a thousand idle streams.
    fn tick_period(&self) -> Duration {
        let FeedSpec { ping_interval_ms, pong_timeout_ms, idle_timeout_ms, upgrade_timeout_ms, .. } = *self.spec;
        let answer_timeout_ms = self.spec.conversation.answer_timeout_ms;
        let limits = [ping_interval_ms, pong_timeout_ms, idle_timeout_ms, upgrade_timeout_ms, answer_timeout_ms];
        let least = limits.into_iter().filter(|ms| *ms > 0).min().unwrap_or(1000);
        Duration::from_millis((least / 4).clamp(5, 1000))
    }

    /// Cancel safe, as `poll_batch` is.
    async fn next_batch(&mut self) -> Option<Error> {
        if self.read_at > Instant::now() {
            sleep_until(self.read_at).await;
        }
        poll_fn(|cx| self.poll_batch(cx)).await
    }

    /// Collects what is readable now, without waiting for more once there is something. What is no frame also counts
    /// towards the end of the collection, so that a flood of it cannot keep the task from its timers.
    ///
    /// Cancel safe: what was collected stays in `self.frames`.
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Option<Error>> {
        self.poll_speak(cx);
        let (mut bytes, mut received_at_ns, mut is_read) = (0, 0, false);
        // A batch larger than the queue's bound would wait for an empty queue.
        for _ in 0..BATCH_FRAMES_MAX.min(self.spec.queue_frames_max.max(1)).min(self.inflow.burst()) {
            let next = self.socket.poll_next_unpin(cx);
            self.polled += usize::from(next.is_ready());
            let (kind, payload) = match next {
                // What is no data may let the next message go.
                Poll::Pending if is_read || !self.frames.is_empty() => return Poll::Ready(None),
                Poll::Pending => match self.write_failed.take() {
                    Some(error) => return Poll::Ready(Some(error)),
                    None => return Poll::Pending,
                },
                Poll::Ready(Some(Ok(Message::Text(text)))) => (FrameKind::Text, Bytes::from(text)),
                Poll::Ready(Some(Ok(Message::Binary(binary)))) => (FrameKind::Binary, binary),
                Poll::Ready(Some(Ok(Message::Pong(_)))) => {
                    self.alive_at = Instant::now();
                    continue;
                }
                Poll::Ready(Some(Ok(Message::Ping(_)))) => {
                    self.conversation.ponged(Instant::now());
                    continue;
                }
                // Never returned by a read.
                Poll::Ready(Some(Ok(Message::Frame(_)))) => continue,
                Poll::Ready(Some(Ok(Message::Close(_)))) => return Poll::Ready(Some(self.closed())),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(self.broken(error))),
                Poll::Ready(None) => {
                    return Poll::Ready(Some(self.broken(tungstenite::Error::ConnectionClosed)));
                }
            };
            if received_at_ns == 0 {
                received_at_ns = wall_ns();
            }
            match self.take(Frame { kind, payload, received_at_ns }) {
                Ok(size) => bytes += size,
                Err(error) => return Poll::Ready(Some(error)),
            }
            is_read = true;
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        Poll::Ready(None)
    }

    /// Sorts a message: data waits to be handed on, anything else was for this connection alone. Returns its size.
    fn take(&mut self, mut frame: Frame) -> Result<usize, Error> {
        let is_compressed = frame.kind == FrameKind::Binary && !frame.payload.is_empty();
        if let Some(how) = self.spec.payload_compression.filter(|_| is_compressed) {
            frame = inflated(frame, how, self.spec.message_bytes_max)?;
        }
        let size = frame.payload.len();
        let heard = if frame.is_keep_alive() { Heard::Aside } else { self.conversation.hear(&frame.payload) };
        match heard {
            Heard::Data if size > COPIED_BYTES_MAX => self.frames.push(frame),
            Heard::Data => self.frames.push(Frame { payload: Bytes::copy_from_slice(&frame.payload), ..frame }),
            Heard::Rejection => return Err(self.rejected(&frame.payload)),
            Heard::Aside | Heard::SignOfLife => {
                self.alive_at = Instant::now();
                if heard == Heard::SignOfLife {
                    self.idle_since = self.alive_at;
                }
                self.keep_alives += 1;
            }
        }
        Ok(size)
    }

    /// Writes what is to be said, each message once the peer has taken the one before.
    fn poll_speak(&mut self, cx: &mut Context<'_>) {
        loop {
            if self.unflushed_since.is_some() {
                match self.socket.poll_flush_unpin(cx) {
                    Poll::Pending => return,
                    Poll::Ready(Ok(())) => self.unflushed_since = None,
                    Poll::Ready(Err(error)) => return self.cannot_write(error),
                }
            }
            if self.conversation.speaks_at().is_none() {
                return;
            }
            let now = Instant::now();
            let Some(message) = self.conversation.next(now) else { return };
            match self.socket.start_send_unpin(message) {
                Ok(()) => self.unflushed_since = Some(now),
                Err(error) => return self.cannot_write(error),
            }
        }
    }

    fn cannot_write(&mut self, error: tungstenite::Error) {
        self.unflushed_since = None;
        self.write_failed = Some(Error::from_websocket(error, self.spec.message_bytes_max));
    }

    /// Hands the collected frames on, waiting for room. False if the session is to stop.
    async fn hand_on(&mut self) -> bool {
        let Some(last) = self.frames.last() else { return true };
        let (is_first, received_at_ms) = (self.last_message_ms == 0, last.received_at_ns / 1_000_000);
        let room = self.frames.len();
        let frames = mem::replace(&mut self.frames, Vec::with_capacity(room));
        let full_since = Instant::now();
        if !self.outlet.tell(FeedEvent::Frames { subscription: self.subscription, frames }).await {
            return false;
        }
        self.last_message_ms = received_at_ms;
        if is_first {
            self.publish();
        }
        // Read after the wait for room: while we did not read, we could not see a pong either.
        let now = Instant::now();
        self.conversation.was_not_heard(now.duration_since(full_since));
        if room < WORTHWHILE && now.duration_since(self.message_at) < BUSY {
            self.read_at = now + TOGETHER;
        }
        (self.alive_at, self.message_at, self.idle_since) = (now, now, now);
        true
    }

    /// Tells the status what came. At the pace of the timers: a lock per batch would be felt.
    fn publish(&mut self) {
        let (last_message_ms, keep_alives) = (self.last_message_ms, mem::take(&mut self.keep_alives));
        self.outlet.status.send_if_modified(|status| {
            // 0 before this connection's first, and earlier than the last one where the clock was set back.
            let last_message_ms = if last_message_ms > 0 { last_message_ms } else { status.last_message_ms };
            let is_news = keep_alives > 0 || last_message_ms != status.last_message_ms;
            status.keep_alives += keep_alives;
            status.last_message_ms = last_message_ms;
            is_news
        });
    }

    /// The timers: own pings, dead peer, idle feed.
    fn check(&mut self) -> Option<Error> {
        let dead = |why: String| Some(Error::ended(EndKind::Idle, why));
        let now = Instant::now();
        self.publish();
        if now.duration_since(self.watched_at) >= WATCH_PERIOD {
            self.watched_at = now;
            self.socket.get_mut().forgive();
        }
        let (ping_ms, pong_ms, idle_ms) =
            (self.spec.ping_interval_ms, self.spec.pong_timeout_ms, self.spec.idle_timeout_ms);
        if let Some(error) = self.conversation.overdue(now) {
            return Some(error);
        }
        let is_stuck = |limit_ms| {
            self.unflushed_since.is_some_and(|since| now.duration_since(since) >= Duration::from_millis(limit_ms))
        };
        if !self.is_subscribed && is_stuck(self.spec.upgrade_timeout_ms) {
            return Some(Error::TimedOut { stage: Stage::Subscribe, limit_ms: self.spec.upgrade_timeout_ms });
        }
        if idle_ms > 0 && self.spec.keep_alive.quiet_hours.hold(wall_ms()) {
            self.idle_since = now;
        }
        if idle_ms > 0 && self.is_subscribed && now.duration_since(self.idle_since) >= Duration::from_millis(idle_ms) {
            return dead(format!("no message for {idle_ms} ms (twinfeed.websocket.idle.timeout.ms)"));
        }
        if ping_ms == 0 {
            return None;
        }
        // The last sign of life may be up to one interval older than the ping that asks for the next.
        if now.duration_since(self.alive_at) >= Duration::from_millis(ping_ms + pong_ms) {
            return dead(format!(
                "neither a message nor a pong within {pong_ms} ms of a ping (twinfeed.websocket.pong.timeout.ms)"
            ));
        }
        if is_stuck(pong_ms) {
            return dead(format!("the server took no byte for {pong_ms} ms"));
        }
        if self.unflushed_since.is_none() && now.duration_since(self.pinged_at) >= Duration::from_millis(ping_ms) {
            self.pinged_at = now;
            // Written by `poll_batch`: waiting for the peer here would keep a stop waiting, too.
            self.conversation.ping();
        }
        None
    }

    async fn farewell(&mut self) {
        let close = CloseFrame { code: CloseCode::Normal, reason: "subscription stopped".into() };
        let _ = timeout(FAREWELL, self.socket.send(Message::Close(Some(close)))).await;
    }

    fn rejected(&self, answer: &[u8]) -> Error {
        // It may have been in a message.
        self.bearer.iter().for_each(Bearer::refused);
        let said = self.sent.quoted(answer);
        Error::ended(EndKind::Rejected, format!("the server rejected the subscription: {said}"))
    }

    /// The server's close frame as it came: the library puts its own code in the place of one outside the registry.
    fn closed(&self) -> Error {
        let why = match self.socket.get_ref().closed() {
            None => "the server closed the connection without a code".into(),
            Some((code, reason)) => {
                let reason = printable(&self.sent.without(&reason), 123);
                let gap = if reason.is_empty() { "" } else { " " };
                format!("the server closed the connection: {code}{gap}{reason}")
            }
        };
        Error::ended(EndKind::Closed, why)
    }

    fn broken(&self, error: tungstenite::Error) -> Error {
        use tungstenite::Error as E;
        // A close frame with a reason that is not utf-8 is still one.
        let may_be_close = matches!(error, E::Utf8(_) | E::Protocol(ProtocolError::InvalidCloseSequence));
        if may_be_close && self.socket.get_ref().closed().is_some() {
            return self.closed();
        }
        Error::from_websocket(error, self.spec.message_bytes_max)
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

/// The next reason to connect anew; never, once nobody can ask.
async fn next(asked: &mut watch::Receiver<String>) -> String {
    if asked.changed().await.is_err() {
        return pending().await;
    }
    asked.borrow_and_update().clone()
}
