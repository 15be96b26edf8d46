//! A writer's relay session, at either end: receives messages, and sends them while the session has capacity.

use twinfeed_writer::{Message, Now, Writer};

use crate::{
    model::relay::{OwnerMessage, StandbyMessage},
    queue::TrySendError,
    relay_session::{Of, OwnerSession, Session, StandbySession, Weigh},
};

/// An open session, named after the peer's role.
pub(super) enum Relay {
    Standby(Open<Of<StandbyMessage>, Of<OwnerMessage>>),
    /// An owner's session with its second standby, which sends nothing.
    Reserve(Open<Of<StandbyMessage>, Of<OwnerMessage>>),
    Owner {
        open: Open<Of<OwnerMessage>, Of<StandbyMessage>>,
        /// The owner has sent a message, so it has accepted the session.
        stood: bool,
    },
}

/// This node's end of a session.
pub(super) struct Open<In, Out> {
    session: Session<In, Out>,
    /// A message that did not fit; no more are taken from the writer until it is sent. Like messages in flight, it is
    /// lost if the session ends.
    held: Option<Out>,
}

/// An event of a relay session.
pub(super) enum Relayed {
    FromStandby(Of<StandbyMessage>),
    FromOwner(Of<OwnerMessage>),
    /// A full session has capacity again.
    Room,
    Ended,
}

enum Heard<In> {
    Message(In),
    Room,
    Ended,
}

impl Relay {
    pub(super) fn with_standby(session: StandbySession) -> Self {
        Self::Standby(Open::new(session))
    }

    pub(super) fn with_reserve(session: StandbySession) -> Self {
        Self::Reserve(Open::new(session))
    }

    pub(super) fn with_owner(session: OwnerSession) -> Self {
        Self::Owner { open: Open::new(session), stood: false }
    }
}

/// Waits for the session's next event. Never completes without a session.
pub(super) async fn hear(relay: &mut Option<Relay>) -> Relayed {
    match relay {
        None => std::future::pending().await,
        Some(Relay::Standby(open)) => match open.hear().await {
            Heard::Message(message) => Relayed::FromStandby(message),
            Heard::Room => Relayed::Room,
            Heard::Ended => Relayed::Ended,
        },
        Some(Relay::Reserve(open)) => loop {
            match open.hear().await {
                Heard::Message(_) => {}
                Heard::Room => return Relayed::Room,
                Heard::Ended => return Relayed::Ended,
            }
        },
        Some(Relay::Owner { open, stood }) => match open.hear().await {
            Heard::Message(message) => {
                *stood = true;
                Relayed::FromOwner(message)
            }
            Heard::Room => Relayed::Room,
            Heard::Ended => Relayed::Ended,
        },
    }
}

/// Moves the writer's outgoing messages into the session while it has capacity.
pub(super) fn speak(relay: &mut Option<Relay>, writer: &mut Writer, now: Now) {
    match relay {
        None => {}
        Some(Relay::Standby(open)) => open.speak(|| match writer.next_message()? {
            Message::ToStandby(stream, message) => Some(Of { stream, message }),
            Message::ToOwner(..) => None,
        }),
        Some(Relay::Reserve(open)) => open.speak(|| match writer.next_for_reserve(now)? {
            Message::ToStandby(stream, message) => Some(Of { stream, message }),
            Message::ToOwner(..) => None,
        }),
        Some(Relay::Owner { open, .. }) => open.speak(|| match writer.next_message()? {
            Message::ToOwner(stream, message) => Some(Of { stream, message }),
            Message::ToStandby(..) => None,
        }),
    }
}

impl<In, Out: Weigh> Open<In, Out> {
    fn new(session: Session<In, Out>) -> Self {
        Self { session, held: None }
    }

    async fn hear(&mut self) -> Heard<In> {
        let Self { session: Session { incoming, outgoing }, held } = self;
        let room = async {
            match held {
                Some(message) => outgoing.room(message.weight()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            message = incoming.recv() => message.map_or(Heard::Ended, Heard::Message),
            // Also fires if the receiver is gone; the incoming direction then ends shortly.
            _ = room => Heard::Room,
        }
    }

    /// Sends messages without waiting, and holds the first one that does not fit.
    fn speak(&mut self, mut next: impl FnMut() -> Option<Out>) {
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
        let mut open = Open::new(Session { incoming, outgoing });
        let mut asked = 0;
        let mut next = || {
            asked += 1;
            (asked <= 12).then_some(Large(asked))
        };
        open.speak(&mut next);
        assert_eq!((sent.bytes(), &open.held), (WAITING_BYTES_MAX, &Some(Large(5))));
        assert!(open.hear().now_or_never().is_none(), "no capacity and no incoming message");
        open.speak(&mut next);
        assert_eq!(open.held, Some(Large(5)));

        for number in 1..=12 {
            assert_eq!(sent.recv().await, Some(Large(number)), "in order, none left out");
            if open.held.is_some() {
                assert!(matches!(open.hear().now_or_never(), Some(Heard::Room)));
            }
            open.speak(&mut next);
            assert!(sent.bytes() <= WAITING_BYTES_MAX);
        }
        assert!(open.held.is_none() && sent.is_empty());
    }

    #[tokio::test]
    async fn a_session_without_a_receiver_takes_nothing_from_the_writer() {
        let (outgoing, sent) = direction::<Large>();
        let (far, incoming) = direction::<Large>();
        let mut open = Open::new(Session { incoming, outgoing });
        let mut asked = 0;
        open.speak(|| {
            asked += 1;
            Some(Large(asked))
        });
        drop(sent);
        assert!(matches!(open.hear().now_or_never(), Some(Heard::Room)), "must not wait for ever");
        open.speak(|| panic!("the message would be lost"));
        assert_eq!((asked, open.held.is_none()), (5, true));
        drop(far);
        assert!(matches!(open.hear().await, Heard::Ended));
    }
}
