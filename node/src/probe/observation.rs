//! Reads a feed on two connections for some seconds, and keeps a bounded part of what each delivers.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tokio::time::{Instant, interval, sleep, timeout_at};
use twinfeed_model::{
    frame::{Frame, SubscriptionEvent},
    report::SubscriptionProblem,
    spec::{ConnectorSettings, FeedOptions, FeedSpec},
};
use twinfeed_net::Redactor;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_websocket::{DialOptions, FailureCause, Session, StreamContext, Subscription};
use twinfeed_writer::marks::Mark;

use super::delimiters::Delimiter;

/// The second connection starts this much later, so that what belongs to a connection's start or counts from it differs.
const STAGGER: Duration = Duration::from_millis(1_100);
const PING_EVERY: Duration = Duration::from_secs(1);
/// The first frames are kept for the preamble, and the last for the comparison.
const FIRST_FRAMES: usize = 64;
const LAST_FRAMES: usize = 10_000;
const BYTES_MAX: usize = 4 * 1024 * 1024;

/// What one connection delivered.
#[derive(Debug, Default)]
pub(super) struct Observation {
    pub(super) is_opened: bool,
    /// The Unix time at which the server had answered every subscription message.
    pub(super) subscribed_ms: Option<u64>,
    pub(super) ignores_pings: bool,
    /// Why it failed or ended early.
    pub(super) error: Option<String>,
    /// What it did not deliver although it stayed open, such as a rejected symbol.
    pub(super) warning: Option<String>,
    pub(super) cause: Option<FailureCause>,
    pub(super) first: Vec<Frame>,
    pub(super) last: VecDeque<Frame>,
    pub(super) messages: u64,
    /// What it sent, and the server may quote.
    pub(super) sent: Redactor,
    bytes: [usize; 2],
}

impl Observation {
    pub(super) fn push(&mut self, frame: Frame) {
        self.messages += 1;
        if self.first.len() < FIRST_FRAMES && self.bytes[0] < BYTES_MAX {
            self.bytes[0] += frame.payload.len();
            self.first.push(frame.clone());
        }
        while self.last.len() >= LAST_FRAMES || self.bytes[1] > BYTES_MAX {
            self.bytes[1] -= self.last.pop_front().map_or(self.bytes[1], |oldest| oldest.payload.len());
        }
        self.bytes[1] += frame.payload.len();
        self.last.push_back(frame);
    }

    /// Returns the frames that were kept, in order.
    pub(super) fn frames(&self) -> impl Iterator<Item = &Frame> + Clone {
        let dropped = self.messages as usize - self.last.len();
        self.first.iter().take(dropped).chain(&self.last)
    }

    /// Returns what the connection would have delivered with its frames split at `delimiter`.
    pub(super) fn split(&self, delimiter: &Delimiter) -> Self {
        let Self { is_opened, ignores_pings, cause, .. } = *self;
        let (error, warning) = (self.error.clone(), self.warning.clone());
        let mut split = Self { is_opened, ignores_pings, cause, error, warning, ..Self::default() };
        delimiter.messages(&self.last).for_each(|message| split.push(message));
        split.first = delimiter.messages(&self.first).take(FIRST_FRAMES).collect();
        // The frames that were not kept are assumed to have as many parts as the others.
        split.messages = split.messages * self.messages / self.last.len().max(1) as u64;
        split
    }
}

pub(super) async fn observe(settings: &ConnectorSettings, dial: &DialOptions, duration: Duration) -> [Observation; 2] {
    let mut spec = FeedSpec { reconnect_enabled: false, ..settings.spec.feed.clone() };
    // A replay would be mistaken for the feed's rate, and an answer could make the server drop a message for good.
    if let Some(cursor) = &mut spec.rules.cursor {
        cursor.initial = None;
    }
    spec.keep_alive.reply.take_if(|_| spec.rules.messages.is_distributed || spec.rules.messages.keeps_answered);
    let first = Subscription::new(spec, false, dial.clone());
    let until = Instant::now() + STAGGER + duration;
    let second = first.other_subscription();
    let later = async {
        sleep(STAGGER).await;
        read(second, &settings.options, until).await
    };
    tokio::join!(read(first, &settings.options, until), later).into()
}

async fn read(subscription: Subscription, options: &Arc<FeedOptions>, until: Instant) -> Observation {
    let (session, handle, mut events) = Session::subscribe(subscription, Instant::now());
    let session = session.with_context(StreamContext { options: Arc::clone(options), ..StreamContext::default() });
    let sent = session.sent();
    let last_failure = session.last_failure();
    let collecting = async {
        let mut seen = Observation::default();
        let mut pings = interval(PING_EVERY);
        loop {
            let event = tokio::select! {
                event = timeout_at(until, events.recv()) => event,
                _ = pings.tick() => {
                    handle.request_ping();
                    continue;
                }
            };
            match event {
                Ok(Some(SubscriptionEvent::Opened { .. })) => seen.is_opened = true,
                Ok(Some(SubscriptionEvent::Frames { frames, .. })) => {
                    frames.into_iter().for_each(|frame| seen.push(frame))
                }
                Ok(Some(SubscriptionEvent::Marked { mark: Mark::AnswersPings(answers), .. })) => {
                    seen.ignores_pings = !answers
                }
                Ok(Some(SubscriptionEvent::Marked { mark: Mark::Subscribed { .. }, .. })) => {
                    seen.subscribed_ms.get_or_insert(wall_ms());
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        match SubscriptionProblem::of(&handle.status().borrow()) {
            Some(SubscriptionProblem::Error(error)) => seen.error = Some(error),
            Some(SubscriptionProblem::Warning(warning)) => seen.warning = Some(warning),
            None => {}
        }
        seen.cause = *last_failure.borrow();
        handle.stop().await;
        seen.sent = sent.borrow().clone();
        seen
    };
    tokio::join!(session.run(), collecting).1
}
