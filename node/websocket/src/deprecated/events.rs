//! The released inboxes of a session, and the conversion of its events for them.

use tokio::time::Instant;
use twinfeed_model::{
    frame::{FeedEvent, SubscriptionEvent},
    spec::FeedSpec,
};
use twinfeed_runtime::queue::{Receiver, Sender, Weight};
use twinfeed_writer::marks::Mark;

use crate::{Session, SessionHandle, Subscription, outlet::EventSender, session::bounded_inbox};

/// An entry in the inbox of a session that supplies marks.
#[deprecated(note = "the daemon no longer uses it; it keeps working")]
#[derive(Debug)]
pub enum SessionEvent {
    Feed(FeedEvent),
    /// A mark of the open subscription. It follows every frame that was read before its proof.
    Marked {
        subscription: u64,
        mark: Mark,
    },
}

/// Creates the channel from a session to its writer. It holds at most `websocket.message.queue.size` frames, and at
/// most 1 MiB or one message. A session also holds one batch that waits for space: up to 256 frames, and 256 KiB plus
/// one message.
#[deprecated(note = "the daemon no longer uses it; it keeps working")]
pub fn inbox(spec: &FeedSpec) -> (Sender<FeedEvent>, Receiver<FeedEvent>) {
    bounded_inbox(spec)
}

impl Session {
    /// Prepares a session that sends its events to `out`, see [`inbox`]. Nothing is dialed before `run`.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn new(subscription: Subscription, out: Sender<FeedEvent>) -> (Self, SessionHandle) {
        Self::sending_to(subscription, EventSender::Released(ReleasedSender::WithoutMarks(out)), None)
    }

    /// Prepares a session that also supplies marks, whose times count from `origin`, and returns its inbox too.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn with_marks(subscription: Subscription, origin: Instant) -> (Self, SessionHandle, Receiver<SessionEvent>) {
        let (events, inbox) = bounded_inbox(&subscription.spec);
        let events = EventSender::Released(ReleasedSender::WithMarks(events));
        let (session, handle) = Self::sending_to(subscription, events, Some(origin));
        (session, handle, inbox)
    }
}

/// The sending side of a released inbox.
#[derive(Debug)]
pub(crate) enum ReleasedSender {
    WithoutMarks(Sender<FeedEvent>),
    WithMarks(Sender<SessionEvent>),
}

impl ReleasedSender {
    /// Sends an event, unless the inbox has no form for it. Returns false if the receiver is gone.
    pub(crate) async fn send(&self, event: SubscriptionEvent, weight: Weight) -> bool {
        let event = match event {
            SubscriptionEvent::Marked { subscription, mark } => Some(SessionEvent::Marked { subscription, mark }),
            other => FeedEvent::of(other).map(SessionEvent::Feed),
        };
        match (self, event) {
            (Self::WithMarks(events), Some(event)) => events.send(event, weight).await.is_ok(),
            (Self::WithoutMarks(events), Some(SessionEvent::Feed(event))) => events.send(event, weight).await.is_ok(),
            _ => true,
        }
    }
}
