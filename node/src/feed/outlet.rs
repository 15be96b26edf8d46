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
const WAITS: &str = "waiting ";

/// The output channels of a session.
#[derive(Debug)]
pub(super) struct Outlet {
    pub(super) events: Sender<FeedEvent>,
    pub(super) status: watch::Sender<SubscriptionReport>,
    pub(super) stop: CancellationToken,
    /// The redacted URL, for the log.
    pub(super) url: String,
}

impl Outlet {
    /// Sends an event, waiting for space in the inbox. Returns false if the session must stop.
    pub(super) async fn tell(&self, event: FeedEvent) -> bool {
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
            if status.last_error.starts_with(WAITS) {
                status.last_error.clear();
            }
        });
        let connect_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.tell(FeedEvent::Opened { subscription, connect_ms }).await
    }

    pub(super) async fn closed(&self, subscription: u64, kind: EndKind, reason: String) -> bool {
        warn!(url = %self.url, subscription, reason, "subscription ended");
        self.status.send_modify(|status| {
            status.connected = false;
            status.reconnects += 1;
            status.last_error.clone_from(&reason);
        });
        self.tell(FeedEvent::Closed { subscription, kind, reason }).await
    }

    pub(super) async fn gave_up(&self, reason: String) {
        warn!(url = %self.url, reason, "gave up on the subscription");
        self.status.send_modify(|status| status.gave_up = Some(reason.clone()));
        self.tell(FeedEvent::GaveUp { reason }).await;
    }

    /// Reports a wait because the other subscription holds the only session that the server allows.
    pub(super) fn stays_away(&self, wait: Duration) {
        let reason = format!(
            "{WAITS}{} s because the server closes one subscription whenever the other connects; set \
             twinfeed.redundancy=single, or use a separate account in twinfeed.websocket.secondary.url",
            wait.as_secs()
        );
        info!(url = %self.url, reason, "reconnect delayed");
        self.status.send_modify(|status| status.last_error = reason);
    }

    /// Reports a wait for the host's rate limit. Most waits are too short to be shown.
    pub(super) fn waits(&self, host: &str, wait: Duration) {
        if wait >= WAIT_SHOWN {
            let reason =
                format!("{WAITS}{} s to dial {host}: it sent Retry-After, or many dials are queued", wait.as_secs());
            debug!(url = %self.url, reason, "dial delayed");
            self.status.send_modify(|status| status.last_error = reason);
        }
    }
}
