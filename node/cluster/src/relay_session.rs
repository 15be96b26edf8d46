//! The relay session type shared by `relay`, which keeps a session open, and `pipeline`, which uses it: an ordered,
//! byte-bounded queue in each direction. A full session blocks only the message that does not fit.
//!
//! The messages of a stream's ledger travel in the same queues, as notes whose subject is the stream.

use twinfeed_model::{
    ids::{Epoch, NodeId, StreamId},
    relay::{OwnerMessage, StandbyMessage},
};
use twinfeed_runtime::queue::{Queued, Receiver, Sender, Weight, channel};

pub use crate::deprecated::relay_session::*;

/// Maximum bytes queued in one direction at each end; a single larger message is also admitted. Equal to the session's
/// HTTP/2 window.
pub const WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Room for about one message per stream. Any more stay with the writer, which can still merge or drop them.
const WAITING_MESSAGES_MAX: usize = 128;

/// A relay session. It ends when either end closes.
#[derive(Debug)]
pub struct RelaySession<In, Out> {
    pub incoming: Receiver<In>,
    pub outgoing: Sender<Out>,
}

/// A message tagged with its stream: one session carries all streams of a writer.
#[derive(Debug)]
pub struct StreamMessage<M> {
    pub stream: StreamId,
    pub message: M,
}

/// The owner's end of a session with a standby.
pub type StandbySession = RelaySession<StreamMessage<StandbyMessage>, StreamMessage<OwnerMessage>>;

/// The standby's end of a session with the owner.
pub type OwnerSession = RelaySession<StreamMessage<OwnerMessage>, StreamMessage<StandbyMessage>>;

/// A relay session offered to a running writer. One for another epoch is dropped, and the standby retries.
#[derive(Debug)]
pub enum SessionOffer {
    /// Standby `node` has connected to this owner, to relay its frames or as the second standby.
    Standby { session: StandbySession, epoch: Epoch, node: NodeId, is_reserve: bool },
    /// This standby has connected to its owner, to relay its frames or as the second standby.
    Owner { session: OwnerSession, epoch: Epoch, in_reserve: bool },
}

/// A message whose size counts against a session's limits.
pub trait Weigh {
    /// Returns its size in memory.
    fn bytes(&self) -> usize;

    /// Returns its weight in a session's queue.
    fn weight(&self) -> Weight {
        Weight { items: 1, bytes: self.bytes() }
    }
}

impl Weigh for StreamMessage<StandbyMessage> {
    fn bytes(&self) -> usize {
        self.message.bytes()
    }
}

impl Weigh for StreamMessage<OwnerMessage> {
    fn bytes(&self) -> usize {
        self.message.bytes()
    }
}

impl<M: Weigh> Weigh for Queued<M> {
    fn bytes(&self) -> usize {
        match self {
            Self::Item(message) => message.bytes(),
            Self::Note(ledger) => ledger.body.len(),
        }
    }
}

/// Creates the queue for one direction of a session at one end.
pub fn direction<M: Weigh>() -> (Sender<M>, Receiver<M>) {
    channel(WAITING_MESSAGES_MAX, WAITING_BYTES_MAX)
}
