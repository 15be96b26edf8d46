//! The outputs of a session: events for the writer, the status, and log lines. `session` and `connection` report
//! through it; it makes no decisions.

use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::{
    clock::wall_ms,
    model::{
        frame::{EndKind, FeedEvent},
        report::SubscriptionReport,
    },
    queue::{Sender, Weight},
};

/// Shortest wait for the host's rate limit that is shown in the status.
const WAIT_SHOWN: Duration = Duration::from_secs(1);
/// Prefix of a wait notice. The notice is stored in `last_error`, and cleared once there is a connection.
const WAIT_NOTICE_PREFIX: &str = "waiting ";

/// The output channels of a session.
#[derive(Debug)]
pub(super) struct SessionOutput {
    pub(super) events: Sender<FeedEvent>,
    pub(super) status: watch::Sender<SubscriptionReport>,
    pub(super) stop: CancellationToken,
    /// The redacted URL, for the log.
    pub(super) url: String,
}

impl SessionOutput {
    /// Sends an event, waiting for space in the inbox. Returns false if the session must stop.
    pub(super) async fn send(&self, event: FeedEvent) -> bool {
        let weight = Weight { items: event.frames(), bytes: event.bytes() };
        tokio::select! {
            biased;
            sent = self.events.send(event, weight) => sent.is_ok(),
            () = self.stop.cancelled() => false,
        }
    }

    pub(super) async fn opened(&self, subscription: u64, took: Duration) -> bool {
        info!(url = %self.url, subscription, "subscribed");
        self.status.send_modify(|status| {
            status.connected = true;
            status.connected_since_ms = wall_ms();
            if status.last_error.starts_with(WAIT_NOTICE_PREFIX) {
                status.last_error.clear();
            }
        });
        let connect_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.send(FeedEvent::Opened { subscription, connect_ms }).await
    }

    pub(super) async fn closed(&self, subscription: u64, kind: EndKind, reason: String) -> bool {
        warn!(url = %self.url, subscription, reason, "subscription ended");
        self.status.send_modify(|status| {
            status.connected = false;
            status.reconnects += 1;
            status.last_error.clone_from(&reason);
        });
        self.send(FeedEvent::Closed { subscription, kind, reason }).await
    }

    pub(super) async fn gave_up(&self, reason: String) {
        warn!(url = %self.url, reason, "gave up on the subscription");
        self.status.send_modify(|status| status.gave_up = Some(reason.clone()));
        self.send(FeedEvent::GaveUp { reason }).await;
    }

    /// Reports a wait because the other subscription holds the only session that the server allows.
    pub(super) fn report_exclusive_session_wait(&self, wait: Duration) {
        let reason = format!(
            "{WAIT_NOTICE_PREFIX}{} s because the server closes one subscription whenever the other connects; set \
             twinfeed.redundancy=single, or use a separate account in twinfeed.websocket.secondary.url",
            wait.as_secs()
        );
        info!(url = %self.url, reason, "reconnect delayed");
        self.status.send_modify(|status| status.last_error = reason);
    }

    /// Reports a wait for the host's rate limit. Most waits are too short to be shown.
    pub(super) fn report_dial_wait(&self, host: &str, wait: Duration) {
        if wait >= WAIT_SHOWN {
            let reason = format!(
                "{WAIT_NOTICE_PREFIX}{} s to dial {host}: it sent Retry-After, or many dials are queued",
                wait.as_secs()
            );
            debug!(url = %self.url, reason, "dial delayed");
            self.status.send_modify(|status| status.last_error = reason);
        }
    }
}
