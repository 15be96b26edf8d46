//! A writer's relay session, at either end: receives messages, and sends them while the session has capacity.

use twinfeed_writer::{Now, RelayMessage, Writer};

use crate::{
    model::relay::{OwnerMessage, StandbyMessage},
    queue::TrySendError,
    relay_session::{OwnerSession, RelaySession, StandbySession, StreamMessage, Weigh},
};

/// An open session, named after the peer's role.
pub(super) enum RelayEnd {
    Standby(SessionEnd<StreamMessage<StandbyMessage>, StreamMessage<OwnerMessage>>),
    /// An owner's session with its second standby, which sends nothing.
    SecondStandby(SessionEnd<StreamMessage<StandbyMessage>, StreamMessage<OwnerMessage>>),
    Owner {
        open: SessionEnd<StreamMessage<OwnerMessage>, StreamMessage<StandbyMessage>>,
        /// The owner has sent a message, so it has accepted the session.
        stood: bool,
    },
}

/// This node's end of a session.
pub(super) struct SessionEnd<In, Out> {
    session: RelaySession<In, Out>,
    /// A message that did not fit; no more are taken from the writer until it is sent. Like messages in flight, it is
    /// lost if the session ends.
    held: Option<Out>,
}

/// An event of a relay session.
pub(super) enum RelayEvent {
    FromStandby(StreamMessage<StandbyMessage>),
    FromOwner(StreamMessage<OwnerMessage>),
    /// A full session has capacity again.
    Writable,
    Ended,
}

enum SessionEvent<In> {
    Message(In),
    Writable,
    Ended,
}

impl RelayEnd {
    pub(super) fn with_standby(session: StandbySession) -> Self {
        Self::Standby(SessionEnd::new(session))
    }

    pub(super) fn with_second_standby(session: StandbySession) -> Self {
        Self::SecondStandby(SessionEnd::new(session))
    }

    pub(super) fn with_owner(session: OwnerSession) -> Self {
        Self::Owner { open: SessionEnd::new(session), stood: false }
    }
}

/// Waits for the session's next event. Never completes without a session.
pub(super) async fn receive(relay: &mut Option<RelayEnd>) -> RelayEvent {
    match relay {
        None => std::future::pending().await,
        Some(RelayEnd::Standby(open)) => match open.receive().await {
            SessionEvent::Message(message) => RelayEvent::FromStandby(message),
            SessionEvent::Writable => RelayEvent::Writable,
            SessionEvent::Ended => RelayEvent::Ended,
        },
        Some(RelayEnd::SecondStandby(open)) => loop {
            match open.receive().await {
                SessionEvent::Message(_) => {}
                SessionEvent::Writable => return RelayEvent::Writable,
                SessionEvent::Ended => return RelayEvent::Ended,
            }
        },
        Some(RelayEnd::Owner { open, stood }) => match open.receive().await {
            SessionEvent::Message(message) => {
                *stood = true;
                RelayEvent::FromOwner(message)
            }
            SessionEvent::Writable => RelayEvent::Writable,
            SessionEvent::Ended => RelayEvent::Ended,
        },
    }
}

/// Moves the writer's outgoing messages into the session while it has capacity.
pub(super) fn send_pending(relay: &mut Option<RelayEnd>, writer: &mut Writer, now: Now) {
    match relay {
        None => {}
        Some(RelayEnd::Standby(open)) => open.send_pending(|| match writer.next_message()? {
            RelayMessage::ToStandby(stream, message) => Some(StreamMessage { stream, message }),
            RelayMessage::ToOwner(..) => None,
        }),
        Some(RelayEnd::SecondStandby(open)) => open.send_pending(|| match writer.next_for_second_standby(now)? {
            RelayMessage::ToStandby(stream, message) => Some(StreamMessage { stream, message }),
            RelayMessage::ToOwner(..) => None,
        }),
        Some(RelayEnd::Owner { open, .. }) => open.send_pending(|| match writer.next_message()? {
            RelayMessage::ToOwner(stream, message) => Some(StreamMessage { stream, message }),
            RelayMessage::ToStandby(..) => None,
        }),
    }
}

impl<In, Out: Weigh> SessionEnd<In, Out> {
    fn new(session: RelaySession<In, Out>) -> Self {
        Self { session, held: None }
    }

    async fn receive(&mut self) -> SessionEvent<In> {
        let Self { session: RelaySession { incoming, outgoing }, held } = self;
        let space = async {
            match held {
                Some(message) => outgoing.wait_for_space(message.weight()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            message = incoming.recv() => message.map_or(SessionEvent::Ended, SessionEvent::Message),
            // Also fires if the receiver is gone; the incoming direction then ends shortly.
            _ = space => SessionEvent::Writable,
        }
    }

    /// Sends messages without waiting, and holds the first one that does not fit.
    fn send_pending(&mut self, mut next: impl FnMut() -> Option<Out>) {
        // Checked first: a message taken from the writer would be lost if the receiver is gone.
        while !self.session.outgoing.is_closed() {
            let Some(message) = self.held.take().or_else(&mut next) else { return };
            let weight = message.weight();
            match self.session.outgoing.try_send(message, weight) {
                Ok(()) => {}
                Err(TrySendError::Full(message)) => {
                    self.held = Some(message);
                    return;
                }
                Err(TrySendError::Closed) => return,
            }
        }
        self.held = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay_session::{WAITING_BYTES_MAX, direction};
    use futures_util::FutureExt;

    /// A numbered message that weighs a quarter of the limit.
    #[derive(Debug, PartialEq)]
    struct Large(u64);

    impl Weigh for Large {
        fn bytes(&self) -> usize {
            WAITING_BYTES_MAX / 4
        }
    }

    #[tokio::test]
    async fn a_full_session_holds_one_message_and_asks_the_writer_for_no_more() {
        let (outgoing, mut sent) = direction::<Large>();
        let (_far, incoming) = direction::<Large>();
        let mut open = SessionEnd::new(RelaySession { incoming, outgoing });
        let mut asked = 0;
        let mut next = || {
            asked += 1;
            (asked <= 12).then_some(Large(asked))
        };
        open.send_pending(&mut next);
        assert_eq!((sent.bytes(), &open.held), (WAITING_BYTES_MAX, &Some(Large(5))));
        assert!(open.receive().now_or_never().is_none(), "no capacity and no incoming message");
        open.send_pending(&mut next);
        assert_eq!(open.held, Some(Large(5)));

        for number in 1..=12 {
            assert_eq!(sent.recv().await, Some(Large(number)), "in order, none left out");
            if open.held.is_some() {
                assert!(matches!(open.receive().now_or_never(), Some(SessionEvent::Writable)));
            }
            open.send_pending(&mut next);
            assert!(sent.bytes() <= WAITING_BYTES_MAX);
        }
        assert!(open.held.is_none() && sent.is_empty());
    }

    #[tokio::test]
    async fn a_session_without_a_receiver_takes_nothing_from_the_writer() {
        let (outgoing, sent) = direction::<Large>();
        let (far, incoming) = direction::<Large>();
        let mut open = SessionEnd::new(RelaySession { incoming, outgoing });
        let mut asked = 0;
        open.send_pending(|| {
            asked += 1;
            Some(Large(asked))
        });
        drop(sent);
        assert!(matches!(open.receive().now_or_never(), Some(SessionEvent::Writable)), "must not wait for ever");
        open.send_pending(|| panic!("the message would be lost"));
        assert_eq!((asked, open.held.is_none()), (5, true));
        drop(far);
        assert!(matches!(open.receive().await, SessionEvent::Ended));
    }
}
