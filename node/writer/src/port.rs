//! What goes into a writer and what comes out: the whole of its dealings with the world.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use twinfeed_dedup::TailRecord;

use crate::{
    Epoch, NodeId, StreamId,
    event::Event,
    frame::{FeedEvent, Frame},
    order::Numbers,
    record::OutRecord,
    relay::{OwnerMessage, StandbyMessage},
    report::SubscriptionReport,
    settings::Settings,
};

/// Kafka partition -> offset after the last record known.
pub type Offsets = BTreeMap<i32, i64>;

/// The present moment, by both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Microseconds on a clock that never runs backwards.
    pub us: u64,
    /// Nanoseconds since 1970. Timestamps of records rest on it, and a takeover by a subscription that is not aligned.
    pub wall_ns: u64,
}

impl Now {
    pub(crate) fn ms(self) -> u64 {
        self.us / 1_000
    }

    pub(crate) fn wall_ms(self) -> u64 {
        self.wall_ns / 1_000_000
    }

    /// The wall-clock time of an earlier moment of the steady clock, in milliseconds.
    pub(crate) fn wall_ms_at(self, steady_ms: u64) -> u64 {
        self.wall_ms().saturating_sub(self.ms().saturating_sub(steady_ms))
    }

    /// The reverse.
    pub(crate) fn ms_at(self, wall_ms: u64) -> u64 {
        self.ms().saturating_sub(self.wall_ms().saturating_sub(wall_ms))
    }
}

/// What this node is to be for the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assigned {
    Owner { epoch: Epoch },
    Standby { epoch: Epoch },
}

impl Assigned {
    /// The same for a stream that has come to its writer at this index.
    pub(crate) fn since(self, since: Epoch) -> Self {
        match self {
            Self::Owner { epoch } => Self::Owner { epoch: epoch.max(since) },
            Self::Standby { epoch } => Self::Standby { epoch: epoch.max(since) },
        }
    }
}

/// Everything that can happen to a writer. Whoever runs it never delivers a result of work that an [`Output`] has ended, nor a
/// message of a relay session that has been followed by another.
#[derive(Debug)]
pub enum Input {
    Assume(Assigned),
    /// The stream belongs to this writer from here on. One of its name has left before.
    Join(Box<Settings>),
    /// The stream may have been read before it joined, from `since_ms` (milliseconds since 1970) on: under another owner, in another
    /// process, or before a pause. Sent right after [`Input::Join`]. If its topic holds no record, the gap is reported from then.
    Resumes {
        stream: StreamId,
        since_ms: u64,
    },
    /// It does not any more; its own connection brings nothing further. What an owner has of it is to be committed, unless it leaves
    /// `at_once`. [`Output::Left`] follows.
    Leave {
        stream: StreamId,
        at_once: bool,
    },
    /// A stream that is here goes on under these settings; see [`Settings`] for what changes. Its role, epoch, merge, retention and counts
    /// stay. Of the merge's options the span and the window's size hold at once, those of rings and joining subscriptions' buffers from the
    /// next subscription on: its connection has ended with this, and whoever runs the writer makes a new one, which aligns like every
    /// reconnect.
    Configure(Box<Settings>),
    /// The stream's records are made under another revision: nothing else of it has changed.
    Revise {
        stream: StreamId,
        revision: u64,
    },
    /// The stream is meant to be read on this many nodes from now on. This node's connection stays.
    Feeds {
        stream: StreamId,
        feeds: u8,
    },
    /// For an owner: the standby subscribes to other channels from now on, and this node will with its next [`Input::Configure`].
    /// Until then, and until its new subscription is aligned, a channel that only one of them has is not a fault.
    Resubscribes(StreamId),
    /// The stream's records go to another topic from now on. An owner writes nothing of the stream until that topic has been
    /// looked up ([`Output::Find`]). Must not be given while a write is in flight.
    Retarget {
        stream: StreamId,
        topic: String,
    },
    /// Of the stream's own subscription.
    Fed {
        stream: StreamId,
        event: FeedEvent,
    },
    /// What was found of an [`Output::Backfill`], or why nothing was.
    Backfilled {
        stream: StreamId,
        found: Result<Vec<Frame>, String>,
    },
    /// Of the stream's files.
    Spilled {
        stream: StreamId,
        news: SpillNews,
    },
    /// Of its stand-in, see [`Output::ConnectStandIn`].
    StandInFed {
        stream: StreamId,
        event: FeedEvent,
    },
    /// A relay session with the standby of this writer has begun; it is the only one from here on.
    StandbyConnected {
        node: NodeId,
    },
    /// The same with a third node, which stands by in reserve: what it is to hear is asked for by [`crate::Writer::next_for_reserve`]. It has
    /// nothing to say, and its end changes nothing.
    ReserveConnected,
    FromStandby {
        stream: StreamId,
        message: StandbyMessage,
    },
    /// A relay session with the owner has begun; it is the only one from here on. `in_reserve`: nothing is relayed in it.
    OwnerConnected {
        in_reserve: bool,
    },
    FromOwner {
        stream: StreamId,
        message: OwnerMessage,
    },
    /// The relay session has ended.
    RelayEnded,
    Opened(Result<Opened, OpenError>),
    /// What an [`Output::Find`] has found, of all its streams or of some: each may be told as soon as it is known.
    Found(Opened),
    Written(Result<Committed, Failure>),
    /// Whether Kafka has answered an [`Output::AskKafka`].
    KafkaAnswered(bool),
    /// The moment of [`crate::Writer::cut_at_us`] has come.
    Cut,
    /// Some twenty times a second.
    Look(Sight),
    /// No more roles and frames will come; what an owner has is to be committed.
    Drain,
}

/// What only whoever runs the writer can see.
#[derive(Debug, Clone, Default)]
pub struct Sight {
    /// The clients that wait for a takeover reach Kafka.
    pub kafka_connected: bool,
    /// Of the writer's streams; one that is left out is looked at the next time.
    pub lines: Vec<(StreamId, LineSight)>,
}

/// The same of one stream's own connection.
#[derive(Debug, Clone, Default)]
pub struct LineSight {
    pub subscription: SubscriptionReport,
    /// Events of the connection that the writer has not been given yet.
    pub waiting: u64,
    /// The same of the stand-in's, while there is one.
    pub stand_in: Option<Box<LineSight>>,
}

/// Everything that a writer asks for, in this order.
#[derive(Debug)]
pub enum Output {
    /// Run the takeover sequence, instead of any other that is under way.
    Open(Plan),
    /// Find out whether the topics of these streams can be read, and what they hold of them, while the producer goes on. Several may
    /// be under way, no stream in two of them; [`Output::Close`] ends all.
    Find(Vec<StreamPlan>),
    /// The stream has left: nothing of it is under way.
    Left(StreamId),
    /// Connect what a takeover will need; nobody is fenced by it.
    WarmUp,
    /// Write these in one transaction: the records of some streams, in order. Once, and only after an opening that succeeded.
    Write(Vec<Arc<Vec<OutRecord>>>),
    /// Let go of the producer and of whatever is under way with it, at once.
    Close,
    /// End the relay session.
    EndRelay,
    /// End the stream's own connection and make a new one at once.
    Reconnect {
        stream: StreamId,
        reason: String,
    },
    /// Stop reading the stream's connections, whichever there are and will be, or read on.
    Block {
        stream: StreamId,
        is_blocked: bool,
    },
    /// Make a second connection for the stream, to the other URL if there are two, instead of any former one of this kind.
    ConnectStandIn(StreamId),
    /// End that connection; nothing more that it brings is heard.
    DisconnectStandIn(StreamId),
    /// Once the stream's own connection has ended, or while it has none, do not connect for so long from now on; 0: connect at once.
    StayAway {
        stream: StreamId,
        for_ms: u64,
    },
    /// Look elsewhere for the messages of these numbers. One question of a stream at a time, and each is answered by [`Input::Backfilled`].
    Backfill {
        stream: StreamId,
        numbers: Numbers,
    },
    /// Do this with the stream's files, after all that was asked before. It is done even if the stream leaves.
    Spill {
        stream: StreamId,
        order: SpillOrder,
    },
    /// Ask whether Kafka can be reached from here, over the clients that wait for a takeover.
    AskKafka,
    Event(Event),
}

/// What is done with a segment of a stream's spill: a file with a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpillOrder {
    /// What the disk refuses is kept and tried again, and is part of the segment all the same.
    Append(u64, Bytes),
    /// One at a time; answered by [`SpillNews::Read`].
    Read(u64),
    Remove(u64),
}

/// What is heard of a stream's spill.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpillNews {
    /// Number and bytes of the segments that were there before the stream came, oldest first; told right after [`Input::Join`].
    Found(Vec<(u64, u64)>),
    /// So many appended bytes take no memory any more.
    Written(usize),
    /// Why the disk refuses to write.
    Refused(String),
    /// Of a segment that is gone, nothing.
    Read(Result<Bytes, String>),
}

/// A message for the other end of the relay.
#[derive(Debug, Clone)]
pub enum Message {
    ToStandby(StreamId, OwnerMessage),
    ToOwner(StreamId, StandbyMessage),
}

/// What to open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub epoch: Epoch,
    pub streams: Vec<StreamPlan>,
    /// Use the clients that were warmed up for it.
    pub warm: bool,
    /// Ask for the assignment before the init as well. Not for safety (only the check after the init gives that) but
    /// for peace: a zombie that wakes up would otherwise fence the rightful owner once, by its init alone.
    pub ask_first: bool,
}

/// What an opening has to find out for one stream, once the producer is open and the assignment is confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamPlan {
    pub stream: StreamId,
    /// No record of the stream has this epoch, or a later one: who begins an epoch is the first to write under it.
    pub unwritten_from: Epoch,
    pub tail_from: TailFrom,
    /// Nothing can be missing, so nobody asks when the last record was read.
    pub redundant: bool,
    /// When the oldest message was read that this role holds, in milliseconds since 1970.
    pub held_from_ms: Option<u64>,
}

/// Where the tail begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TailFrom {
    /// Nothing that this node holds can be in the topic.
    End,
    /// From these acked offsets; partitions not named are read from their last records.
    Offsets(Offsets),
    /// The last records. Those before these offsets were acked, but not for all that this node holds.
    Recent(Offsets),
}

impl TailFrom {
    /// Of the partitions that the stream has written to, as far as they are known.
    pub fn offsets(&self) -> Option<&Offsets> {
        match self {
            Self::End => None,
            Self::Offsets(known) | Self::Recent(known) => Some(known),
        }
    }

    /// Whether the record at this place was acked. `ends`: where the partitions end now. An ack that speaks of more than there is was of a
    /// topic that has been deleted and made anew since: of the records that are there it says nothing, and taken for acked they would be
    /// written again.
    pub fn is_acknowledged(&self, (partition, offset): (i32, i64), ends: &Offsets) -> bool {
        let (Self::Offsets(acked) | Self::Recent(acked)) = self else { return false };
        let speaks_of_it = |next: &&i64| ends.get(&partition).is_none_or(|end| *next <= end);
        acked.get(&partition).filter(speaks_of_it).is_some_and(|next| offset < *next)
    }
}

/// A producer may write now, and this is in the topics already. Whose topic could not be looked at is asked for again, and so is who
/// is not named; the others do not wait for them.
#[derive(Debug)]
pub struct Opened {
    pub streams: Vec<(StreamId, Result<InTopic, Failure>)>,
}

/// What the topic of a stream holds of it.
#[derive(Debug)]
pub struct InTopic {
    pub tail: Vec<TailRecord>,
    pub offsets: Offsets,
    /// When the last message that is in the topic was read off the wire; None when there is none.
    pub last_received_at_ms: Option<u64>,
    /// Largest payload that Kafka takes, in bytes.
    pub payload_bytes_max: usize,
}

/// A transaction that is in the topic, closed, so that nothing can undo it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Per stream that was written, and touched partition, the offset after the last record.
    pub next_offsets: Vec<(StreamId, Vec<(i32, i64)>)>,
    /// The latest timestamp among the records, -1 for none.
    pub timestamp_ms_max: i64,
    /// From begin to the answered commit, in microseconds.
    pub took_us: u64,
    /// From the answered commit until readers saw the records, in microseconds.
    pub settled_us: u64,
    /// The producer is finished, though its transaction is committed.
    pub recycle: bool,
    /// Per stream whose transforms and converters made no record of some messages.
    pub unwritten: Vec<(StreamId, Unwritten)>,
}

/// Messages of a batch that became no record, as their connector's configuration says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unwritten {
    /// A transform dropped them.
    pub filtered: u64,
    /// They could not be transformed or converted, and `errors.tolerance` is `all`.
    pub failed: u64,
    /// These are in a dead letter queue.
    pub set_aside: bool,
    /// When the first and the last of these were read, milliseconds since 1970.
    pub read_ms: (u64, u64),
    /// What has become of these, and what was wrong with the first.
    pub why: String,
}

/// Why something could not be written or opened, by what is done about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// What, why, and what to do.
    pub text: String,
    pub remedy: Remedy,
    /// Streams whose topics or records Kafka refuses, and why each: they are set apart, so that the others can go on. Empty: nobody in
    /// particular.
    /// Read with [`Input::Written`] only: in [`Opened`] a failure is of the stream beside it.
    pub at_fault: Vec<(StreamId, Failure)>,
    /// Nothing of the transaction is in any topic or will be, and the same producer can write on. Else it is finished. Whoever is not at
    /// fault writes again without a look at its topic, so the abort must have reached its partitions.
    pub undone: bool,
}

/// What is done about a failure. Opening anew is for a producer that is finished; one that is not writes again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Open anew at once: only that makes the outcome definite, or says whether this node may go on.
    Reopen,
    /// The same: Kafka has moved what the producer depends on, and a new one finds it. That says nothing of how slow Kafka is.
    Follow,
    /// As with `Reopen`, and Kafka has said why: a newer producer has begun, or the coordinator has ended this one.
    Fenced,
    /// Open anew after a pause.
    Wait,
    /// Only an operator can help; it is tried again all the same.
    Operator,
    /// Kafka refuses this one record: leave it out.
    LeaveOut { stream: StreamId, sequence: u64 },
    /// Kafka refuses records as invalid: perhaps their timestamps.
    Restamp,
}

/// Why the writer may not write now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenError {
    /// The assignment has moved on.
    NotOwner,
    /// It could not be found out; the text says why.
    Unconfirmed(String),
    Kafka(Failure),
}
