//! A writer's relay session, at either end: receives messages, and sends them while the session has capacity.

use bytes::Bytes;
use twinfeed_cluster::relay_session::{OwnerSession, RelaySession, StandbySession, StreamMessage, Weigh};
use twinfeed_model::{
    ids::StreamId,
    relay::{OwnerMessage, StandbyMessage},
};
use twinfeed_runtime::queue::{Note, Queued, TrySendError};
use twinfeed_writer::{Now, PeerMessage, Writer};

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
    held: Option<Queued<Out>>,
}

/// An event of a relay session.
pub(super) enum RelayEvent {
    FromStandby(StreamMessage<StandbyMessage>),
    FromOwner(StreamMessage<OwnerMessage>),
    /// A message of the other end's ledger.
    Ledger(StreamId, Bytes),
    /// A full session has capacity again.
    Writable,
    Ended,
}

enum SessionEvent<In> {
    Message(In),
    Ledger(StreamId, Bytes),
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
            SessionEvent::Ledger(stream, body) => RelayEvent::Ledger(stream, body),
            SessionEvent::Writable => RelayEvent::Writable,
            SessionEvent::Ended => RelayEvent::Ended,
        },
        Some(RelayEnd::SecondStandby(open)) => loop {
            match open.receive().await {
                SessionEvent::Message(_) | SessionEvent::Ledger(..) => {}
                SessionEvent::Writable => return RelayEvent::Writable,
                SessionEvent::Ended => return RelayEvent::Ended,
            }
        },
        Some(RelayEnd::Owner { open, stood }) => match open.receive().await {
            SessionEvent::Message(message) => {
                *stood = true;
                RelayEvent::FromOwner(message)
            }
            SessionEvent::Ledger(stream, body) => RelayEvent::Ledger(stream, body),
            SessionEvent::Writable => RelayEvent::Writable,
            SessionEvent::Ended => RelayEvent::Ended,
        },
    }
}

/// Moves the writer's outgoing messages into the session while it has capacity. Those of the ledger are dropped unless
/// `peer_knows_ledger`: a message of an unknown kind would end the session.
pub(super) fn send_pending(relay: &mut Option<RelayEnd>, writer: &mut Writer, peer_knows_ledger: bool, now: Now) {
    match relay {
        None => {}
        Some(RelayEnd::Standby(open)) => {
            open.send_pending(|| next_sendable(|| writer.next_for_peer(), peer_knows_ledger, for_standby));
        }
        Some(RelayEnd::SecondStandby(open)) => {
            open.send_pending(|| for_standby(writer.next_for_second_peer(now)?).map(Queued::Item));
        }
        Some(RelayEnd::Owner { open, .. }) => {
            open.send_pending(|| next_sendable(|| writer.next_for_peer(), peer_knows_ledger, for_owner));
        }
    }
}

/// Returns the next message of `next` that the peer knows.
fn next_sendable<M>(
    mut next: impl FnMut() -> Option<PeerMessage>,
    peer_knows_ledger: bool,
    for_peer: fn(PeerMessage) -> Option<M>,
) -> Option<Queued<M>> {
    loop {
        match next()? {
            PeerMessage::Ledger(..) if !peer_knows_ledger => {}
            PeerMessage::Ledger(stream, body) => return Some(Queued::Note(Note { subject: stream.0, body })),
            message => return for_peer(message).map(Queued::Item),
        }
    }
}

fn for_standby(message: PeerMessage) -> Option<StreamMessage<OwnerMessage>> {
    match message {
        PeerMessage::ToStandby(stream, message) => Some(StreamMessage { stream, message }),
        PeerMessage::ToOwner(..) | PeerMessage::Ledger(..) => None,
    }
}

fn for_owner(message: PeerMessage) -> Option<StreamMessage<StandbyMessage>> {
    match message {
        PeerMessage::ToOwner(stream, message) => Some(StreamMessage { stream, message }),
        PeerMessage::ToStandby(..) | PeerMessage::Ledger(..) => None,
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
            message = incoming.recv_any() => match message {
                Some(Queued::Item(message)) => SessionEvent::Message(message),
                Some(Queued::Note(Note { subject, body })) => SessionEvent::Ledger(StreamId(subject), body),
                None => SessionEvent::Ended,
            },
            // Also fires if the receiver is gone; the incoming direction then ends shortly.
            _ = space => SessionEvent::Writable,
        }
    }

    /// Sends messages without waiting, and holds the first one that does not fit.
    fn send_pending(&mut self, mut next: impl FnMut() -> Option<Queued<Out>>) {
        // Checked first: a message taken from the writer would be lost if the receiver is gone.
        while !self.session.outgoing.is_closed() {
            let Some(message) = self.held.take().or_else(&mut next) else { return };
            let weight = message.weight();
            match self.session.outgoing.try_send_any(message, weight) {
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
    use futures_util::FutureExt;
    use twinfeed_cluster::relay_session::{WAITING_BYTES_MAX, direction};

    use super::*;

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
            (asked <= 12).then_some(Queued::Item(Large(asked)))
        };
        open.send_pending(&mut next);
        assert_eq!((sent.bytes(), &open.held), (WAITING_BYTES_MAX, &Some(Queued::Item(Large(5)))));
        assert!(open.receive().now_or_never().is_none(), "no capacity and no incoming message");
        open.send_pending(&mut next);
        assert_eq!(open.held, Some(Queued::Item(Large(5))));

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
    async fn ledger_messages_keep_their_order_and_are_dropped_for_a_peer_that_does_not_know_them() {
        for (peer_knows_ledger, expected) in [(true, vec!["greet", "ledger", "greet"]), (false, vec!["greet", "greet"])]
        {
            let greet = || PeerMessage::ToStandby(StreamId(1), OwnerMessage::Greet);
            let mut pending = [greet(), PeerMessage::Ledger(StreamId(2), "body".into()), greet()].into_iter();
            // The session receives what it sends.
            let (outgoing, incoming) = direction();
            let mut open = SessionEnd::new(RelaySession { incoming, outgoing });
            open.send_pending(|| next_sendable(|| pending.next(), peer_knows_ledger, for_standby));
            let mut received = Vec::new();
            while let Some(event) = open.receive().now_or_never() {
                received.push(match event {
                    SessionEvent::Message(StreamMessage { stream: StreamId(1), .. }) => "greet",
                    SessionEvent::Ledger(StreamId(2), body) if body == "body" => "ledger",
                    _ => "other",
                });
            }
            assert_eq!(received, expected);
        }
    }

    #[tokio::test]
    async fn a_session_without_a_receiver_takes_nothing_from_the_writer() {
        let (outgoing, sent) = direction::<Large>();
        let (far, incoming) = direction::<Large>();
        let mut open = SessionEnd::new(RelaySession { incoming, outgoing });
        let mut asked = 0;
        open.send_pending(|| {
            asked += 1;
            Some(Queued::Item(Large(asked)))
        });
        drop(sent);
        assert!(matches!(open.receive().now_or_never(), Some(SessionEvent::Writable)), "must not wait for ever");
        open.send_pending(|| panic!("the message would be lost"));
        assert_eq!((asked, open.held.is_none()), (5, true));
        drop(far);
        assert!(matches!(open.receive().await, SessionEvent::Ended));
    }
}
