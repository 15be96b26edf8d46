//! Inputs and relay messages that concern a stream's completeness.

use std::collections::BTreeSet;

use bytes::Bytes;
use twinfeed_dedup::{Mark, RecordId};

use crate::{RelayMessage, StreamId, completeness::ReportedGap, feed_lag::EventTimeReader, frame::Frame};

/// An input for [`Writer::learn`](crate::Writer::learn). It must keep its order relative to the [`Input`](crate::Input)s
/// from the same source.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Fact {
    /// A mark of one of the stream's connections on this node. `subscription` is the id from its `Opened` event. The
    /// mark's time is on the clock of [`Now::us`](crate::Now::us), in milliseconds.
    Marked { stream: StreamId, subscription: u64, mark: Mark },
    /// The other end of the relay has sent a [`Relayed::Ledger`].
    Relayed { stream: StreamId, body: Bytes },
    /// The highest "complete through" time in the stream's records that a lookup has read, in Unix milliseconds. Sent
    /// before the lookup's result.
    TopicCompleteThrough { stream: StreamId, at_ms: u64 },
    /// The stream's subscription messages are changing, and these names, such as symbols, occur only in the new ones.
    NamesAdded { stream: StreamId, names: Vec<String> },
    /// An owner is to write a notice with its "complete through" time to the gap topic.
    AnnounceCompleteness(StreamId),
    /// An owner is to write these messages from the provider's archive, which the topic lacks. With the last of them,
    /// it withdraws the gaps in `filled`.
    Archived { stream: StreamId, frames: Vec<Frame>, filled: Vec<ReportedGap> },
    /// An owner is to report that it has filled a period from the archive. The times are Unix milliseconds.
    Backfilled { stream: StreamId, from_ms: u64, to_ms: u64, written: u64, message: String },
    /// The records that a lookup has found after a hole in their transaction. Sent before the lookup's result.
    #[doc(hidden)]
    RecordsAfterHole { stream: StreamId, records: BTreeSet<RecordId> },
    /// How to read the own time of the stream's messages, if they have one. It applies until the next such fact.
    #[doc(hidden)]
    EventTimes { stream: StreamId, reader: Option<EventTimeReader> },
}

/// A message for the other end of the relay.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Relayed {
    Message(RelayMessage),
    /// A standby's marks, or the state of an owner's ledger. The body is opaque, and keeps its order relative to the
    /// other messages. It may be dropped if the other end runs a release that does not know it.
    Ledger(StreamId, Bytes),
}
