//! The outputs of a session: events for the writer, the status, and log lines. `session` and `connection` report
//! through it; it makes no decisions.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use twinfeed_model::{
    frame::{EndKind, Frame, SubscriptionEvent},
    report::{SubscriptionProblem, SubscriptionReport},
    spec::FeedSpec,
};
use twinfeed_net::{Error, Redactor};
use twinfeed_runtime::{
    clock::wall_ms,
    queue::{Sender, Weight},
};
use twinfeed_writer::marks::Mark;

use super::deprecated::ReleasedSender;

/// Maximum number of frames in one event.
pub(super) const BATCH_FRAMES_MAX: usize = 256;
/// Shortest wait for the host's rate limit that is shown in the status.
pub(super) const WAIT_SHOWN: Duration = Duration::from_secs(1);

/// Why a connection failed or ended, for callers that act on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// The server answered the upgrade with this HTTP status.
    UpgradeRefused(u16),
    /// The server's handshake or frames were not valid for this connection.
    ProtocolViolation,
    /// The server closed the connection, or rejected the subscription.
    EndedByServer,
    Other,
}

impl FailureCause {
    pub(super) fn of(error: &Error) -> Self {
        match error {
            Error::NotUpgraded(refusal) => Self::UpgradeRefused(refusal.status),
            Error::Ended { kind: EndKind::Handshake | EndKind::Protocol, .. } => Self::ProtocolViolation,
            Error::Ended { kind: EndKind::Closed | EndKind::Rejected, .. } => Self::EndedByServer,
            _ => Self::Other,
        }
    }
}

/// What the error in the status describes, which decides when it is cleared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Problem {
    /// A connection failed or ended. The text stays until the next problem.
    Connection,
    /// The session waits before it dials. The text is cleared once there is a connection.
    DialWait,
    /// A call beside the open connection failed. The text is cleared by the next success.
    SideTask,
}

/// The texts from which the problem in the status is built.
#[derive(Debug)]
pub(super) struct ShownProblems {
    problem: Problem,
    text: String,
    /// What the open connection does not deliver, such as a rejected symbol.
    warning: String,
}

impl Default for ShownProblems {
    fn default() -> Self {
        Self { problem: Problem::Connection, text: String::new(), warning: String::new() }
    }
}

impl ShownProblems {
    /// A warning hides the error of an earlier connection, because it is about the present one.
    fn current(&self) -> Option<SubscriptionProblem> {
        let Self { problem, text, warning } = self;
        match (warning.is_empty(), text.is_empty()) {
            (true, true) => None,
            (true, false) => Some(SubscriptionProblem::Error(text.clone())),
            (false, false) if *problem == Problem::SideTask => {
                Some(SubscriptionProblem::Warning(format!("{warning}; {text}")))
            }
            (false, _) => Some(SubscriptionProblem::Warning(warning.clone())),
        }
    }
}

/// The sending side of a session's inbox.
#[derive(Debug)]
pub(super) enum EventSender {
    Inbox(Sender<SubscriptionEvent>),
    Released(ReleasedSender),
}

/// The output channels of a session.
#[derive(Debug)]
pub(super) struct SessionOutput {
    pub(super) events: EventSender,
    /// The start of the clock that marks use, or `None` if the inbox takes no marks.
    pub(super) mark_origin: Option<Instant>,
    pub(super) status: watch::Sender<SubscriptionReport>,
    pub(super) shown: watch::Sender<ShownProblems>,
    pub(super) stop: CancellationToken,
    /// Notified when the writer wants a mark from the open connection.
    pub(super) ping_requests: Arc<Notify>,
    /// The time of the last `Alive` mark that was sent to the writer.
    pub(super) alive_ms: AtomicU64,
    /// The redacted URL, for the log.
    pub(super) url: String,
    /// The cursor of the last message that was sent to the writer.
    pub(super) cursor: watch::Sender<Option<String>>,
    /// The most that a cursor of this session's connections was below an earlier one.
    pub(super) cursor_setback: watch::Sender<u128>,
    pub(super) sent: watch::Sender<Redactor>,
    pub(super) last_failure: watch::Sender<Option<FailureCause>>,
}

impl SessionOutput {
    /// Sends an event, waiting for space in the inbox. Returns false if the session must stop.
    pub(super) async fn send(&self, event: SubscriptionEvent) -> bool {
        let weight = Weight { items: event.frames(), bytes: event.bytes() };
        let sending = async {
            match &self.events {
                EventSender::Inbox(events) => events.send(event, weight).await.is_ok(),
                EventSender::Released(events) => events.send(event, weight).await,
            }
        };
        tokio::select! {
            biased;
            is_sent = sending => is_sent,
            () = self.stop.cancelled() => false,
        }
    }

    pub(super) async fn send_mark(&self, subscription: u64, mark: Mark) -> bool {
        let is_sent = self.send(SubscriptionEvent::Marked { subscription, mark }).await;
        if let Mark::Alive { at_ms } = mark {
            self.alive_ms.store(at_ms, Ordering::Relaxed);
        }
        is_sent
    }

    /// Sends frames in events of the usual size: a list or an overlap may have many more.
    pub(super) async fn send_frames(&self, subscription: u64, frames: Vec<Frame>, spec: &FeedSpec) -> bool {
        if let Some(cursor) =
            spec.rules.cursor.as_ref().and_then(|it| frames.iter().rev().find_map(|frame| it.of(&frame.payload)))
        {
            self.cursor.send_replace(Some(cursor.into_owned()));
        }
        if frames.len() <= BATCH_FRAMES_MAX {
            return self.send(SubscriptionEvent::Frames { subscription, frames }).await;
        }
        for frames in frames.chunks(BATCH_FRAMES_MAX).map(<[Frame]>::to_vec) {
            if !self.send(SubscriptionEvent::Frames { subscription, frames }).await {
                return false;
            }
        }
        true
    }

    /// Shows a problem in the status. Returns false if the status showed it already.
    pub(super) fn show(&self, problem: Problem, text: &str) -> bool {
        self.shown.send_modify(|shown| {
            shown.problem = problem;
            text.clone_into(&mut shown.text);
        });
        self.publish_problem()
    }

    /// Shows what the open connection does not deliver. An empty text removes the warning.
    pub(super) fn show_warning(&self, warning: String) {
        if self.shown.borrow().warning == warning {
            return;
        }
        if !warning.is_empty() {
            warn!(url = %self.url, reason = warning, "the subscription has a warning");
        }
        self.shown.send_modify(|shown| shown.warning = warning);
        self.publish_problem();
    }

    fn publish_problem(&self) -> bool {
        let problem = self.shown.borrow().current();
        self.status.send_if_modified(|status| SubscriptionProblem::write(problem, status))
    }

    /// Removes the problem from the status if it is of this kind.
    fn clear(&self, problem: Problem) {
        if self.shown.borrow().problem == problem {
            self.show(problem, "");
        }
    }

    /// Reports the result of a keep-alive call or a renewal, beside a connection that stays open.
    pub(super) fn report_side_task(&self, result: Result<(), String>) {
        let Err(reason) = result else { return self.clear(Problem::SideTask) };
        if self.show(Problem::SideTask, &format!("{reason}; retrying while the connection stays open")) {
            warn!(url = %self.url, reason, "retrying beside the open connection");
        }
    }

    pub(super) async fn opened(&self, subscription: u64, took: Duration) -> bool {
        info!(url = %self.url, subscription, "subscribed");
        self.clear(Problem::DialWait);
        self.status.send_modify(|status| {
            status.connected = true;
            status.connected_since_ms = wall_ms();
        });
        let connect_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.send(SubscriptionEvent::Opened { subscription, connect_ms }).await
    }

    pub(super) async fn closed(&self, subscription: u64, kind: EndKind, reason: String) -> bool {
        warn!(url = %self.url, subscription, reason, "subscription ended");
        self.shown.send_replace(ShownProblems { text: reason.clone(), ..ShownProblems::default() });
        self.status.send_modify(|status| {
            status.connected = false;
            status.reconnects += 1;
            SubscriptionProblem::write(Some(SubscriptionProblem::Error(reason.clone())), status);
        });
        self.send(SubscriptionEvent::Closed { subscription, kind, reason }).await
    }

    pub(super) async fn gave_up(&self, reason: String) {
        warn!(url = %self.url, reason, "gave up on the subscription");
        self.status.send_modify(|status| status.gave_up = Some(reason.clone()));
        self.send(SubscriptionEvent::GaveUp { reason }).await;
    }

    /// Reports that the next connection leaves out the cursor. The status still has the server's refusal.
    pub(super) fn report_refused_cursor(&self) {
        let refusal = self.shown.borrow().text.clone();
        warn!(url = %self.url, reason = refusal, "connecting without the cursor");
        self.show(Problem::Connection, &format!("the cursor was left out after the server refused it: {refusal}"));
    }

    /// Reports a wait because the other subscription holds the only session that the server allows.
    pub(super) fn report_exclusive_session_wait(&self, wait: Duration) {
        let reason = format!(
            "waiting {} s because the server closes one subscription whenever the other connects; set \
             twinfeed.redundancy=single, or use a separate account in twinfeed.websocket.secondary.url",
            wait.as_secs()
        );
        info!(url = %self.url, reason, "reconnect delayed");
        self.show(Problem::DialWait, &reason);
    }

    /// Reports a wait for the host's rate limit. Most waits are too short to be shown. The wait for the cluster's turn has no
    /// known length.
    pub(super) fn report_dial_wait(&self, host: &str, wait: Option<Duration>) {
        let reason = match wait {
            Some(wait) if wait < WAIT_SHOWN => return,
            Some(wait) => {
                format!("waiting {} s to dial {host}: it sent Retry-After, or many dials are queued", wait.as_secs())
            }
            None => format!("waiting to dial {host}: other connections have used twinfeed.host.connections.max"),
        };
        debug!(url = %self.url, reason, "dial delayed");
        self.show(Problem::DialWait, &reason);
    }
}
