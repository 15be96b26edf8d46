//! The inputs and outputs of a writer: its entire interface to the outside.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use twinfeed_dedup::{RecordId, TailRecord};

use crate::{
    Epoch, NodeId, StreamId,
    completeness::{BatchCompleteness, ReportedGap},
    event::Event,
    fill::{ArchivePage, ArchiveRequest, FetchError, FillCounts, FillError, TopicScan},
    frame::{Frame, SubscriptionEvent},
    history::{Checkpoint, History, HistoryEntry, Receipt},
    record::OutRecord,
    relay::{OwnerMessage, StandbyMessage},
    report::SubscriptionReport,
    settings::StreamConfig,
};

/// Kafka partition -> offset after the last record known.
pub type Offsets = BTreeMap<i32, i64>;

/// The current time on the monotonic clock and the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Microseconds on a monotonic clock.
    pub us: u64,
    /// Unix time in nanoseconds. Used for record timestamps, and for a takeover by a subscription that is not aligned.
    pub wall_ns: u64,
}

impl Now {
    pub(crate) fn ms(self) -> u64 {
        self.us / 1_000
    }

    pub(crate) fn wall_ms(self) -> u64 {
        self.wall_ns / 1_000_000
    }

    /// Converts an earlier monotonic time to wall-clock time, in milliseconds.
    pub(crate) fn wall_ms_at(self, steady_ms: u64) -> u64 {
        self.wall_ms().saturating_sub(self.ms().saturating_sub(steady_ms))
    }

    /// Converts an earlier wall-clock time to monotonic time, in milliseconds.
    pub(crate) fn ms_at(self, wall_ms: u64) -> u64 {
        self.ms().saturating_sub(self.wall_ms().saturating_sub(wall_ms))
    }
}

/// This node's assigned role for the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssignedRole {
    Owner { epoch: Epoch },
    Standby { epoch: Epoch },
}

impl AssignedRole {
    /// Returns the role of a stream that joined its writer at log index `since`: its epoch is at least that.
    pub(crate) fn since(self, since: Epoch) -> Self {
        match self {
            Self::Owner { epoch } => Self::Owner { epoch: epoch.max(since) },
            Self::Standby { epoch } => Self::Standby { epoch: epoch.max(since) },
        }
    }
}

/// An input to a writer. The caller must never deliver the result of work that an [`WriterOutput`] has cancelled, nor a
/// message from a relay session that has been replaced.
#[doc(hidden)]
#[derive(Debug)]
pub enum WriterInput {
    Assume(AssignedRole),
    /// Adds a stream to this writer. Any earlier stream with its id must have left.
    Join(Box<StreamConfig>),
    /// The stream may have been read before it joined, since `since_ms` (Unix ms): under another owner, in another
    /// process, or before a pause. Sent right after [`WriterInput::Join`]. If its topic holds no record, the gap is reported
    /// from then.
    Resumes {
        stream: StreamId,
        since_ms: u64,
    },
    /// What the stream's headers and its last checkpoint say. Sent before the result of the lookup that has read them.
    Evidence {
        stream: StreamId,
        found: Box<TopicEvidence>,
    },
    /// Removes a stream; its connection delivers nothing more. An owner first commits its pending messages, unless
    /// `at_once` is set. [`WriterOutput::Left`] follows.
    Leave {
        stream: StreamId,
        at_once: bool,
    },
    /// Applies new settings to a stream; see [`StreamConfig`] for what can change. Its role, epoch, merge, retention and
    /// counters stay. Of the merge options, the span and window size apply immediately, and the sizes of rings and of
    /// joining subscriptions' buffers from the next subscription on. The stream's connection ends with this input; the
    /// caller opens a new one, which aligns like any reconnect.
    Configure(Box<StreamConfig>),
    /// Applies new settings with which the stream's connection stays, such as another revision or number of nodes.
    Revise(Box<StreamConfig>),
    /// The stream's subscription messages are changing, and these names, such as symbols, occur only in the new ones.
    NamesAdded {
        stream: StreamId,
        names: Vec<String>,
    },
    /// For an owner: the standby subscribes to other channels from now on, and this node will with its next
    /// [`WriterInput::Configure`]. Until then, and until its new subscription is aligned, a channel that only one of them has
    /// is not a fault.
    Resubscribes(StreamId),
    /// The stream's records go to another topic from now on. An owner writes nothing for the stream until that topic
    /// has been looked up ([`WriterOutput::Find`]). Must not be sent while a write is in flight.
    Retarget {
        stream: StreamId,
        topic: String,
    },
    /// An event of one of the stream's connections on this node.
    Fed {
        stream: StreamId,
        slot: ConnectionSlot,
        event: SubscriptionEvent,
    },
    /// The result of [`WriterOutput::AwaitBookTurn`].
    BookTurn {
        stream: StreamId,
        result: Result<(), FetchError>,
    },
    /// The result of [`WriterOutput::FetchBook`]: the number of the last update that the book contains, and its message.
    BookFetched {
        stream: StreamId,
        hold: u64,
        result: Result<(u64, Frame), FetchError>,
    },
    /// The result of [`WriterOutput::AskArchive`].
    ArchiveAnswered {
        stream: StreamId,
        ticket: u64,
        result: Result<ArchivePage, FetchError>,
    },
    /// The result of [`WriterOutput::Scan`].
    Scanned {
        stream: StreamId,
        ticket: u64,
        result: Result<Box<TopicScan>, String>,
    },
    /// An operator asks for a period in Unix milliseconds to be filled. An output with the same `request` answers.
    Fill {
        stream: StreamId,
        request: u64,
        period_ms: (u64, u64),
    },
    /// The result of [`WriterOutput::Record`].
    Recorded {
        stream: StreamId,
        epoch: Epoch,
        result: Result<Receipt, String>,
    },
    /// The result of [`WriterOutput::Recall`].
    Recalled {
        stream: StreamId,
        epoch: Epoch,
        result: Result<Box<History>, String>,
    },
    /// The record at this offset is the first of its partition that lists these entries.
    Flagged {
        stream: StreamId,
        entries: Vec<ReportedGap>,
        partition: i32,
        offset: i64,
    },
    /// An owner is to write a notice with its "complete through" time to the gap topic.
    AnnounceCompleteness(StreamId),
    /// A result from the stream's spill.
    Spilled {
        stream: StreamId,
        news: SpillResult,
    },
    /// A relay session with this writer's standby has begun, replacing any earlier one.
    StandbyConnected {
        node: NodeId,
    },
    /// A relay session with the second standby has begun. Its messages come from [`crate::Writer::next_for_second_peer`].
    /// The second standby sends nothing, and the end of its session has no effect.
    ReserveConnected,
    FromStandby {
        stream: StreamId,
        message: StandbyMessage,
    },
    /// A relay session with the owner has begun, replacing any earlier one. `in_reserve`: this node is the second
    /// standby and relays nothing.
    OwnerConnected {
        in_reserve: bool,
    },
    FromOwner {
        stream: StreamId,
        message: OwnerMessage,
    },
    /// The other end of the relay has sent a [`PeerMessage::Ledger`].
    Ledger {
        stream: StreamId,
        body: Bytes,
    },
    /// The relay session has ended.
    RelayEnded,
    Opened(Result<TopicLookups, ProducerInitError>),
    /// The results of an [`WriterOutput::Find`], for all or some of its streams: each may be delivered as soon as it is known.
    Found(TopicLookups),
    Written(Result<CommittedBatch, WriterFailure>),
    /// Something that a write or a lookup has shown besides its result. Sent before [`WriterInput::Written`], and after
    /// [`WriterInput::Opened`] or [`WriterInput::Found`].
    KafkaNotice(KafkaNotice),
    /// Whether Kafka has answered an [`WriterOutput::AskKafka`].
    KafkaAnswered(bool),
    /// Stops or resumes writing a stream, which still reads, merges and relays: see [`crate::Writer::split_off`].
    Hold {
        stream: StreamId,
        is_held: bool,
    },
    /// The flush deadline, [`crate::Writer::flush_at_us`], has been reached.
    Flush,
    /// The periodic tick, about 20 per second.
    Tick(TickSnapshot),
    /// No more roles or frames will arrive; an owner commits its pending messages.
    Drain,
}

/// One of a stream's connections on a node.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionSlot {
    Primary,
    /// The owner's second connection while it has no standby, to the other URL if there are two.
    LocalSecondary,
    /// A further connection, which is open only until it has delivered fresh snapshots.
    Snapshots,
}

/// What a lookup has found besides the records of the tail.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct TopicEvidence {
    /// The highest "complete through" time in the records that were read, in Unix milliseconds; 0 if there is none.
    pub complete_through_ms: u64,
    /// The records that follow a hole in their transaction.
    pub after_hole: BTreeSet<RecordId>,
    pub checkpoint: Option<Checkpoint>,
}

/// An observation about Kafka that is not a failure of the writer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum KafkaNotice {
    /// A broker has delayed this writer's requests to enforce a quota.
    Throttled,
    /// These records got a later timestamp, because theirs was too old for `topic`.
    OldTimestamps { stream: StreamId, records: u64, topic: String },
    /// A partition ends this many offsets before what was committed to it. `after_ms` is the receive time of the stream's
    /// last record that it still holds (Unix ms), or 0 if that is unknown.
    RecordsLost { stream: StreamId, partition: String, offsets: i64, after_ms: u64 },
    /// The stream's topic has this many partitions, and by default it writes only to the first.
    UnusedPartitions { stream: StreamId, partitions: usize },
}

/// A snapshot of state that only the caller can observe, passed with each tick.
#[derive(Debug, Clone, Default)]
pub struct TickSnapshot {
    /// The pre-connected takeover clients can reach Kafka.
    pub kafka_connected: bool,
    /// The connections of the streams to check in this tick. An omitted stream is checked in a later one.
    pub lines: Vec<(StreamId, ConnectionSnapshot)>,
}

/// A snapshot of one feed connection.
#[derive(Debug, Clone, Default)]
pub struct ConnectionSnapshot {
    pub subscription: SubscriptionReport,
    /// Number of the connection's events that have not been passed to the writer yet.
    pub waiting: u64,
    /// The snapshot of the local secondary, while there is one.
    pub stand_in: Option<Box<ConnectionSnapshot>>,
}

/// An action for the caller. Outputs must be executed in order.
#[doc(hidden)]
#[derive(Debug)]
pub enum WriterOutput {
    /// Run the takeover sequence, cancelling any that is in progress.
    Open(InitPlan),
    /// Look up these streams' topics (whether they are readable, and their tails) while the producer continues. Several
    /// lookups may be in progress, but only one per stream; [`WriterOutput::Close`] cancels all.
    Find(Vec<LookupPlan>),
    /// The stream has left, and none of its work is in progress.
    Left(StreamId),
    /// Pre-connect the Kafka clients for a takeover. This fences no producer.
    WarmUp,
    /// Write these streams' records in one transaction, in order. Once, and only after a successful producer initialisation.
    Write(Vec<StreamBatch>),
    /// Drop the producer immediately, and cancel all work that uses it.
    Close,
    /// End the relay session.
    EndRelay,
    /// Close the stream's connection and reconnect immediately.
    Reconnect {
        stream: StreamId,
        reason: String,
    },
    /// Pause or resume reading from the stream's current and future connections.
    Block {
        stream: StreamId,
        is_blocked: bool,
    },
    /// Open a further connection for the stream, replacing any earlier one in this slot.
    Connect {
        stream: StreamId,
        slot: ConnectionSlot,
    },
    /// Close that connection and discard its remaining events.
    Disconnect {
        stream: StreamId,
        slot: ConnectionSlot,
    },
    /// Subscribe the connection in [`ConnectionSlot::Snapshots`] to these symbols. That connection subscribes to none by itself.
    RequestSnapshots {
        stream: StreamId,
        symbols: Vec<Arc<str>>,
    },
    /// Have the connection that has this subscription send a ping.
    Ping {
        stream: StreamId,
        subscription: u64,
    },
    /// Do not reconnect the stream within `for_ms` from now; 0: connect immediately. An open connection is not closed.
    StayAway {
        stream: StreamId,
        for_ms: u64,
    },
    /// Wait until the host's budget allows a request for a book. It replaces the stream's last wait.
    AwaitBookTurn {
        stream: StreamId,
        /// A symbol has no valid book.
        is_urgent: bool,
    },
    /// Fetch a symbol's order book at once.
    FetchBook {
        stream: StreamId,
        hold: u64,
        symbol: String,
    },
    /// Send a request to the stream's archive, after a pause. It replaces the stream's last request or scan.
    AskArchive {
        stream: StreamId,
        ticket: u64,
        request: ArchiveRequest,
        after_us: u64,
    },
    /// Read the stream's records, including all that are committed now. It replaces the stream's last request or scan.
    Scan {
        stream: StreamId,
        ticket: u64,
        scan: Box<TopicScan>,
    },
    /// An operator's fill has ended.
    FillEnded {
        stream: StreamId,
        request: u64,
        result: Result<FillCounts, FillError>,
    },
    /// Write these records to the checkpoint topic, after all earlier ones. They must be written even if the stream leaves.
    Record {
        stream: StreamId,
        epoch: Epoch,
        entries: Vec<HistoryEntry>,
    },
    /// Read the stream's history.
    Recall {
        stream: StreamId,
        plan: RecallPlan,
    },
    /// Run this operation on the stream's spill, after all earlier ones. It must run even if the stream leaves.
    Spill {
        stream: StreamId,
        order: SpillRequest,
    },
    /// Check whether this node can reach Kafka, using the pre-connected takeover clients.
    AskKafka,
    Event(Event),
}

/// One stream's records in a transaction.
#[doc(hidden)]
#[derive(Debug)]
pub struct StreamBatch {
    pub records: Arc<Vec<OutRecord>>,
    pub completeness: BatchCompleteness,
}

/// Which headers a new owner needs besides the checkpoint topic. Times are Unix milliseconds.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecallPlan {
    pub epoch: Epoch,
    /// The period for which the headers are searched where no checkpoint says anything. Without an end, none is.
    pub since_ms: u64,
    pub until_ms: Option<u64>,
    /// The former owner has recorded all its gaps. Otherwise the headers after its last checkpoint may list more.
    pub is_continued: bool,
}

/// An operation on a segment (a numbered file) of a stream's spill.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpillRequest {
    /// Append a chunk. If the write fails, the chunk is kept and retried, and still counts as part of the segment.
    Append(u64, Bytes),
    /// Read a segment. One read at a time; answered by [`SpillResult::Read`].
    Read(u64),
    Remove(u64),
}

/// A result from a stream's spill.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpillResult {
    /// Number and size of each segment that existed before the stream joined, oldest first. Sent right after [`WriterInput::Join`].
    Found(Vec<(u64, u64)>),
    /// This many appended bytes no longer occupy memory.
    Written(usize),
    /// A write failed, for this reason.
    Refused(String),
    /// The contents of a segment; empty if its file is missing.
    Read(Result<Bytes, String>),
}

/// A message for the other end of the relay.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub enum PeerMessage {
    ToStandby(StreamId, OwnerMessage),
    ToOwner(StreamId, StandbyMessage),
    /// A standby's marks, or the state of an owner's ledger. The body is opaque, and keeps its order relative to the
    /// other messages. It may be dropped if the other end runs a release that does not know it.
    Ledger(StreamId, Bytes),
}

/// The parameters of a producer initialisation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitPlan {
    pub epoch: Epoch,
    pub streams: Vec<LookupPlan>,
    /// Use the pre-connected clients.
    pub warm: bool,
    /// Check the assignment before the init as well. Safety comes only from the check after the init; this one avoids
    /// disruption, as a zombie that wakes up would otherwise fence the rightful owner once, by its init alone.
    pub ask_first: bool,
}

/// The topic lookup for one stream, run after the producer is initialised and the assignment is confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookupPlan {
    pub stream: StreamId,
    /// No record of the stream should have this epoch or a later one: the node that begins an epoch writes first under it.
    pub unwritten_from: Epoch,
    pub tail_from: TailFrom,
    /// Nothing can be missing, so the last record's receive time is not needed.
    pub redundant: bool,
    /// Receive time of the oldest message that this role holds, in Unix ms.
    pub held_from_ms: Option<u64>,
}

/// Where the tail begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TailFrom {
    /// At the end: none of this node's frames can be in the topic.
    End,
    /// At these acked offsets; for other partitions, at their most recent records.
    Offsets(Offsets),
    /// At the most recent records. Records before these offsets were acked, but not for all frames on this node.
    Recent(Offsets),
}

impl TailFrom {
    /// Returns the known offsets of the partitions that the stream has written to.
    pub fn offsets(&self) -> Option<&Offsets> {
        match self {
            Self::End => None,
            Self::Offsets(known) | Self::Recent(known) => Some(known),
        }
    }

    /// Returns whether the record at this position was acked. `ends`: the current end offsets. An ack beyond the end is
    /// from a topic that has since been deleted and recreated, and is ignored: the new topic's records would otherwise
    /// count as acked and be written again.
    pub fn is_acknowledged(&self, (partition, offset): (i32, i64), ends: &Offsets) -> bool {
        let (Self::Offsets(acked) | Self::Recent(acked)) = self else { return false };
        let is_in_log = |next: &&i64| ends.get(&partition).is_none_or(|end| *next <= end);
        acked.get(&partition).filter(is_in_log).is_some_and(|next| offset < *next)
    }
}

/// The result of a producer initialisation or lookup: the topic state of each stream. A stream whose lookup failed, or
/// that is not listed, is looked up again; the others do not wait for it.
#[derive(Debug)]
pub struct TopicLookups {
    pub streams: Vec<(StreamId, Result<StreamTopicState, WriterFailure>)>,
}

/// The state of a stream in its topic.
#[derive(Debug)]
pub struct StreamTopicState {
    pub tail: Vec<TailRecord>,
    pub offsets: Offsets,
    /// Receive time of the last message in the topic; `None` if there is none.
    pub last_received_at_ms: Option<u64>,
    /// Larger payloads are skipped without an attempt to write them, until the next lookup.
    pub payload_bytes_max: usize,
}

/// A committed transaction whose markers are written, so that nothing can undo it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedBatch {
    /// The offset after the last record, for each written stream and partition.
    pub next_offsets: Vec<(StreamId, Vec<(i32, i64)>)>,
    /// The latest timestamp among the records, -1 for none.
    pub timestamp_ms_max: i64,
    /// Time from begin until the commit returned, in microseconds.
    pub took_us: u64,
    /// Time from the commit's return until consumers could see the records, in microseconds.
    pub settled_us: u64,
    /// The producer must be replaced, although its transaction is committed.
    pub recycle: bool,
    /// The messages for which transforms and converters produced no record, per stream.
    pub unwritten: Vec<(StreamId, SkippedMessages)>,
}

/// Messages of a batch that produced no record, as their connector is configured.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SkippedMessages {
    /// Number of messages dropped by a transform.
    pub filtered: u64,
    /// Number of messages that could not be transformed or converted, with `errors.tolerance` set to `all`.
    pub failed: u64,
    /// The failed messages are in a dead letter queue.
    pub set_aside: bool,
    /// Receive times of the first and the last failed message, in Unix ms.
    pub read_ms: (u64, u64),
    /// What was done with the failed messages, and the first error.
    pub why: String,
}

/// A failed write, producer initialisation or lookup, classified by its remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterFailure {
    /// What failed, why, and what to do.
    pub text: String,
    pub remedy: Remedy,
    /// The streams whose topics or records Kafka refuses, each with its error. They are quarantined, so that the others
    /// can continue. Empty if no particular stream is at fault.
    /// Only used with [`WriterInput::Written`]: in [`TopicLookups`], each failure is already paired with its stream.
    pub at_fault: Vec<(StreamId, WriterFailure)>,
    /// The transaction is aborted for certain, and the producer is still usable; otherwise it must be replaced. Streams
    /// that are not at fault write again without a topic lookup, so the abort must have reached their partitions.
    pub undone: bool,
}

/// The response to a failure. Only an unusable producer is reinitialised; a usable one retries the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Reinitialise immediately: only that settles the outcome, and shows whether this node may continue.
    Reopen,
    /// Like `Reopen`: Kafka has moved something that the producer depends on, and a new one finds it. No backoff applies.
    Follow,
    /// Like `Reopen`, with a known cause: a newer producer has started, or the coordinator has ended this one.
    Fenced,
    /// Reinitialise after a pause.
    Wait,
    /// Only an operator can fix the cause; retry nevertheless.
    Operator,
    /// Kafka rejects this record: skip it, and those that [`WriterFailure::at_fault`] names in the same way.
    LeaveOut { stream: StreamId, sequence: u64 },
    /// Kafka rejects records as invalid, perhaps for their timestamps.
    Restamp,
}

/// The reason why a producer initialisation failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProducerInitError {
    /// The assignment has changed.
    NotOwner,
    /// The assignment could not be confirmed, for this reason.
    Unconfirmed(String),
    Kafka(WriterFailure),
}
