//! A writer's report: the single source of status, presence, metrics and the status page.
//!
//! A report covers one tenure, that is, one role and epoch. When either changes, its counters restart and its series end.

pub use crate::deprecated::report::*;
use std::{
    ops::{Deref, DerefMut},
    sync::{Arc, LazyLock},
};

use serde::{Deserialize, Serialize};
use twinfeed_dedup::{DiscardReason, FrameCounts, MergeStatus, SubscriptionId};

use crate::{Epoch, NodeId, comparison::Comparison, frame::EndKind, reporting::meter::Histogram};

/// Role of a node for one writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum Role {
    Owner,
    #[default]
    Standby,
}

/// One subscription at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct SubscriptionReport {
    pub connected: bool,
    pub connected_since_ms: u64,
    pub reconnects: u64,
    pub last_error: String,
    /// Without user info and query.
    pub url: String,
    /// When the last message arrived, on this or an earlier connection; 0 before the first. Keep-alives do not count.
    #[serde(default)]
    pub last_message_ms: u64,
    /// Number of empty messages so far. They never become records.
    #[serde(default)]
    pub keep_alives: u64,
    /// The reason, if the subscription has stopped reconnecting.
    #[serde(default)]
    pub gave_up: Option<String>,
}

/// The local secondary: the second connection of an owner without a standby.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct LocalSecondaryReport {
    pub subscription: SubscriptionReport,
    /// It is aligned with the owner's primary subscription.
    pub aligned: bool,
    /// Losing either connection loses nothing that both deliver. Losing the node does.
    pub covers: bool,
}

/// The state of one stream at one node's writer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
pub struct WriterReport {
    pub role: Role,
    pub epoch: Epoch,
    /// The connector revision that is running, which may be older than the stored one; 0 from a node that omits it.
    #[serde(default)]
    pub revision: u64,
    pub subscription: SubscriptionReport,
    /// Owner: the producer is initialised and has fenced all others, and records can be committed.
    pub delivering: bool,
    /// Owner: the node whose relay is connected. `aligned` and `redundant` refer to that node only.
    #[serde(default)]
    pub standby: Option<NodeId>,
    /// Owner: the standby's subscription is aligned with the owner's.
    pub aligned: bool,
    /// Owner: the standby is aligned and not behind, and one commit has followed, so losing the owner loses nothing.
    /// Standby: the owner has confirmed this.
    pub redundant: bool,
    /// Owner: redundant, and the owner's subscription keeps up too. Losing a node or a subscription loses nothing that
    /// both subscriptions deliver.
    #[serde(default)]
    pub covered: bool,
    /// Owner: statistics that compare the two subscriptions.
    #[serde(default)]
    pub lines: SubscriptionStats,
    /// Owner: the differences between the two subscriptions, while they differ and have been compared.
    #[serde(default)]
    pub comparison: Option<Arc<Comparison>>,
    /// Owner: the local secondary, while no standby is relaying. Fields about the standby's subscription then describe
    /// it instead, except for `aligned`, `redundant` and `covered`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stand_in: Option<LocalSecondaryReport>,
    /// Owner: for how long records have been waiting without a commit, in milliseconds; 0 when none is waiting, and
    /// after a permanent failure.
    #[serde(default)]
    pub stalled_ms: u64,
    /// Standby: for how long Kafka has answered all its metadata requests, in milliseconds. These are sent only while
    /// the owner's acks are overdue; 0 otherwise.
    #[serde(default)]
    pub kafka_reached_ms: u64,
    /// Standby: the pre-connected takeover producer has connected with this configuration.
    #[serde(default)]
    pub kafka_connected: bool,
    /// The node was assigned as owner before this process started. Its in-memory state is gone, so it may only start
    /// under a new epoch (sequences are dense per epoch).
    #[serde(default)]
    pub needs_epoch: bool,
    /// The reason, if the stream cannot recover by itself.
    pub failed: Option<String>,
    /// A current problem that may be transient (broker unreachable, connection refused by the feed).
    pub trouble: Option<String>,
    pub frames_received: u64,
    pub frames_deduplicated: u64,
    /// Owner: frames that were neither written nor a duplicate.
    #[serde(default, skip_serializing_if = "Discarded::is_empty")]
    pub discarded: Discarded,
    pub records_committed: u64,
    pub records_per_second: f64,
    pub unacked_records: u64,
    pub retained_frames: u64,
    /// Size of the stream's spill on this node's disk.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub spilled_bytes: u64,
    pub latency_p50_ms: f64,
    pub latency_p99_ms: f64,
    /// Counters for this node's own metrics, which are not sent to other nodes, and observations of the feed, which are.
    #[serde(default, skip_serializing_if = "LocalCounters::has_no_observations")]
    pub tally: LocalCounters,
}

/// Discarded frames by [`DiscardReason`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct Discarded {
    pub preamble: u64,
    pub passive: u64,
    pub stuck: u64,
}

impl Discarded {
    /// Returns the label and the count of each reason.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        DiscardReason::ALL.map(DiscardReason::as_str).into_iter().zip([self.preamble, self.passive, self.stuck])
    }

    /// Returns the sum over all reasons.
    pub fn total(&self) -> u64 {
        self.iter().map(|(_, count)| count).sum()
    }

    fn is_empty(&self) -> bool {
        self.total() == 0
    }
}

impl From<&FrameCounts> for Discarded {
    fn from(counts: &FrameCounts) -> Self {
        let [preamble, passive, stuck] = counts.discarded;
        Self { preamble, passive, stuck }
    }
}

/// A [`StreamCounters`] that is allocated on first use: it is most of a report's size, and every node holds all others' reports.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LocalCounters {
    #[serde(skip)]
    counters: Option<Box<StreamCounters>>,
    #[serde(skip)]
    complete_through_ms: u64,
    #[serde(skip)]
    standby_subscription: Option<SubscriptionId>,
    #[doc(hidden)]
    #[serde(default)]
    pub feed: FeedObservations,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<Arc<HistoryStatus>>,
}

/// An owner's open gaps, and the state of its fills and checkpoints. Times are Unix milliseconds.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryStatus {
    /// The recent gaps that are not filled, and those of them that the stream's archive should fill.
    pub open_gaps: u64,
    pub fillable_gaps: u64,
    pub oldest_gap_ms: Option<u64>,
    /// The fillable gaps whose fill has failed only for symbols that have left the list, and the start of the oldest other gap.
    pub delisted_gaps: u64,
    pub oldest_fillable_ms: Option<u64>,
    /// No subscription has continued the stream since this time.
    pub interrupted_since_ms: Option<u64>,
    /// The stream is interrupted, and no new subscription delivers messages either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_without_messages: bool,
    pub fill: Option<FillProgress>,
    #[serde(skip_serializing_if = "BookStatus::is_empty")]
    pub books: BookStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<RequestPause>,
    /// Why checkpoints cannot be written.
    pub checkpoint_problem: Option<String>,
    /// Set if the checkpoint topic has fewer replicas than the stream's topic, to both numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_few_replicas: Option<[usize; 2]>,
    /// How far this node's clock is ahead of Kafka's, rounded towards zero to a whole number of seconds.
    pub clock_ahead_ms: i64,
    /// Every earlier message is in the topic or in a gap. Only a market's stream reports it, because it changes all the time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accounted_ms: Option<u64>,
    /// Nothing waits for Kafka, and the feed has been silent until this time. It is `u64::MAX` while the feed is unreachable. Only
    /// a market's stream reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_until_ms: Option<u64>,
}

/// The order books that a stream fetches by HTTP, or renews over a further connection.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BookStatus {
    pub symbols: u64,
    /// The symbols whose books cannot be rebuilt from the topic now.
    pub missing: u64,
    /// Why a book keeps failing.
    pub problem: Option<String>,
    /// The symbols whose fresh snapshots should have been written by now, and why the last attempt has failed.
    pub overdue: u64,
    pub overdue_reason: Option<String>,
}

impl BookStatus {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A time in which no request is sent to the stream's provider.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestPause {
    pub until_ms: u64,
    pub reason: String,
}

/// The state of one fill.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FillProgress {
    pub from_ms: u64,
    pub to_ms: u64,
    /// An operator has asked for it.
    pub is_manual: bool,
    pub symbols_done: u64,
    pub symbols: u64,
    pub written: u64,
    /// Its last attempt has failed for `reason`. Otherwise that says what it waits for, if anything.
    pub is_stuck: bool,
    pub reason: String,
}

/// What a node has seen of its feed that bears on the guarantee (`docs/guarantee.md`).
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FeedObservations {
    /// How long after their own times the latest messages arrived on this node's connection; `None` if they have no times.
    pub lag_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unusual_silence: Option<UnusualSilence>,
    /// Owner: replacing the owner's connection before the next message would make the present silence a gap.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_data: bool,
    pub ignores_pings: bool,
    /// Owner: a data message of the last minutes equalled an earlier one.
    pub repeats_data: bool,
    /// Owner: the mode is `sequence`, and the messages have no number that can be read.
    pub lacks_numbers: bool,
}

/// A silence of a feed without an idle timeout that is far longer than any before it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnusualSilence {
    /// When the last message arrived, in Unix milliseconds.
    pub since_ms: u64,
    pub longest_before_ms: u64,
}

impl LocalCounters {
    fn has_no_observations(&self) -> bool {
        self.feed == FeedObservations::default() && self.history.is_none()
    }

    #[doc(hidden)]
    pub fn history(&self) -> &HistoryStatus {
        static NOTHING: LazyLock<HistoryStatus> = LazyLock::new(HistoryStatus::default);
        self.history.as_deref().unwrap_or(&NOTHING)
    }

    /// Returns the time through which an owner's stream is complete or its gaps are reported, in Unix milliseconds; 0 if
    /// it is unknown. It is added when a report is published, and is not compared.
    pub fn complete_through_ms(&self) -> u64 {
        self.complete_through_ms
    }

    /// Sets [`Self::complete_through_ms`].
    pub fn set_complete_through_ms(&mut self, at_ms: u64) {
        self.complete_through_ms = at_ms;
    }

    /// Returns the other subscription of an owner's stream. The report's `covered` refers to this subscription.
    pub fn standby_subscription(&self) -> Option<SubscriptionId> {
        self.standby_subscription
    }

    /// Sets [`Self::standby_subscription`].
    pub fn set_standby_subscription(&mut self, subscription: Option<SubscriptionId>) {
        self.standby_subscription = subscription;
    }
}

impl Deref for LocalCounters {
    type Target = StreamCounters;

    fn deref(&self) -> &StreamCounters {
        static NOTHING: LazyLock<StreamCounters> = LazyLock::new(StreamCounters::default);
        self.counters.as_deref().unwrap_or(&NOTHING)
    }
}

impl DerefMut for LocalCounters {
    fn deref_mut(&mut self) -> &mut StreamCounters {
        self.counters.get_or_insert_default()
    }
}

impl From<StreamCounters> for LocalCounters {
    fn from(counters: StreamCounters) -> Self {
        Self { counters: Some(Box::new(counters)), ..Self::default() }
    }
}

impl PartialEq for LocalCounters {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
            && self.standby_subscription == other.standby_subscription
            && self.feed == other.feed
            && self.history == other.history
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl WriterReport {
    /// Returns whether the report is for this role and epoch rather than an earlier one.
    pub fn is_of(&self, role: Role, epoch: Epoch) -> bool {
        self.role == role && self.epoch == epoch
    }

    /// Returns whether the local secondary would carry the stream if the first connection were lost.
    pub fn local_secondary_covers(&self) -> bool {
        self.stand_in.as_ref().is_some_and(|stand_in| stand_in.covers)
    }

    /// Returns whether the running revision is older than `revision`. False for older nodes, which do not report it.
    pub fn is_older_than(&self, revision: u64) -> bool {
        self.revision > 0 && self.revision < revision
    }
}

/// Statistics that compare the owner's and the standby's subscription, as seen by the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct SubscriptionStats {
    /// Both are connected and neither has delivered anything since, nor the owner's for 2 s: nothing to compare yet.
    pub idle: bool,
    /// For how long the owner's subscription has been behind the standby's, in milliseconds; 0 while it keeps up.
    pub own_behind_ms: u64,
    /// For how long the standby's subscription has been behind the owner's.
    pub standby_behind_ms: u64,
    /// Unmatched messages of the last minute: those that only the owner or only the standby delivered, out of `of`.
    pub own_alone: u64,
    pub standby_alone: u64,
    pub of: u64,
    /// For how long one subscription has been delivering without being aligned with the other.
    pub unmatched_ms: u64,
    /// The usual delay between the two copies of a message.
    pub skew_ms: u64,
}

impl SubscriptionStats {
    /// Returns `alone` as a share of the last minute's messages: the share that losing that subscription would cost now.
    pub fn part(&self, alone: u64) -> f64 {
        if self.of == 0 { 0.0 } else { alone as f64 / self.of as f64 }
    }
}

/// Why a frame or record will never be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DropReason {
    /// The buffer's limit was reached.
    BufferFull,
    /// Larger than Kafka accepts.
    Oversize,
    /// A transform or converter failed, and `errors.tolerance` is `all`.
    Failed,
}

/// Why another node became the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverReason {
    OwnerDead,
    CannotDeliver,
    /// Requested by an operator, a drain, a stop of the owner's node, or rebalancing.
    Requested,
}

impl FailoverReason {
    /// Returns the label used in metrics and events.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OwnerDead => "owner_dead",
            Self::CannotDeliver => "cannot_deliver",
            Self::Requested => "requested",
        }
    }
}

/// A takeover by this node in this tenure.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TakeoverReport {
    pub reason: FailoverReason,
    /// Time from applying the assignment to the first delivery.
    pub seconds: f64,
}

/// The counters of one tenure.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamCounters {
    /// The connector and topic that the counters belong to.
    pub connector: Arc<str>,
    pub topic: Arc<str>,
    /// Number of subscriptions configured across all nodes.
    pub feeds: u8,
    /// Frames and payload bytes read from this node's connection, and the last receive time in Unix ns.
    pub received: u64,
    pub received_bytes: u64,
    pub last_received_at_ns: u64,
    /// Connections that ended or failed, by [`EndKind`].
    pub reconnects: [u64; EndKind::ALL.len()],
    /// The same counters for the local secondary.
    pub stand_in: ConnectionCounters,
    /// By [`DropReason`].
    pub dropped: [u64; DropReason::ALL.len()],
    /// Messages that a transform dropped by design.
    pub filtered: u64,
    /// Messages in a dead letter queue.
    pub dead_letters: u64,
    /// Frames that became a message.
    pub accepted: u64,
    /// Duplicates received from this node's connection, and from the standby's.
    pub deduplicated: [u64; 2],
    /// This and the next three fields outlive a tenure.
    pub gap_events: u64,
    pub gap_messages: u64,
    /// When the last possible loss was reported, milliseconds since 1970; 0 without one.
    pub last_gap_at_ms: u64,
    pub fenced: u64,
    pub takeover: Option<TakeoverReport>,
    pub latency: Histogram,
    pub batch_records: Histogram,
    pub commit: Histogram,
    /// Bytes buffered by the writer, and their limit.
    pub held_bytes: u64,
    pub held_bytes_max: u64,
    /// 0: the stream does not spill.
    pub spilled_bytes_max: u64,
    pub ready_records: u64,
    /// The status of the owner's merge.
    pub merge: MergeStatus,
}

/// Counters of one connection: frames and bytes received, and disconnects or failed attempts by [`EndKind`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConnectionCounters {
    pub received: u64,
    pub received_bytes: u64,
    pub reconnects: [u64; EndKind::ALL.len()],
}

impl DropReason {
    pub const ALL: [Self; 3] = [Self::BufferFull, Self::Oversize, Self::Failed];
}
