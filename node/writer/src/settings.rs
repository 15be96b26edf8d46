//! The settings of a stream.

use std::{collections::BTreeSet, sync::Arc};

use twinfeed_dedup::{MergeOptions, MessageIdentity};

use crate::{
    Epoch, StreamId,
    feed_lag::EventTimeReader,
    fill::ArchiveRules,
    history::{Description, Symbol},
    io::SkippedMessages,
    reader::{PartitionNames, TextReader},
    record::OutRecord,
    snapshots::{BookRules, RefreshRules},
};

/// Memory per frame besides its payload: an entry of about 112 bytes, in a tree with half-full nodes or a queue that doubles.
pub(crate) const FRAME_OVERHEAD_BYTES: usize = 256;

/// Everything that a stream's decisions depend on. [`crate::WriterInput::Configure`] can change all fields of a running
/// stream except `stream`, `since` (which never decreases), `node` and `identity`. Another identity needs a restart of
/// the stream, as no frame read by one node could be matched with the other's.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct StreamConfig {
    pub connector: String,
    pub topic: String,
    /// Number of subscriptions configured across all nodes.
    pub feeds: u8,
    pub stream: StreamId,
    /// The log index at which the stream joined its writer. It writes no smaller epoch, so its epochs never decrease,
    /// whichever writers it had before.
    pub since: Epoch,
    /// Name of this node, for events.
    pub node: String,
    /// The revision of the connector's configuration, for the report.
    pub revision: u64,
    /// What makes two frames copies of one message; the same on both nodes.
    pub identity: MessageIdentity,
    pub merge: MergeOptions,
    pub order: SequenceWaits,
    /// Interval between flushes while there is something to write, in microseconds, if configured. A writer uses the
    /// shortest of its streams' intervals, or else adapts to what Kafka sustains.
    pub commit_interval_us: Option<u64>,
    /// Time for which this node's frames are held back on purpose before the writer gets them, in milliseconds.
    pub read_delay_ms: u64,
    /// Time for which a subscription may be behind the other before it reconnects, in milliseconds; 0: no limit.
    pub behind_ms_max: u64,
    /// Maximum age of a connection, in milliseconds; it then reconnects while the other carries the stream. 0: no limit.
    pub age_ms_max: u64,
    /// Maximum size of the frames that are retained or not yet committed, in bytes.
    pub buffer_bytes_max: usize,
    pub when_full: WhenFull,
    /// Gaps are also reported to the topic's consumers, as notice records.
    pub tells_gaps: bool,
    pub symbol_gaps: crate::completeness::SymbolGaps,
    /// The caller keeps the stream's history in a checkpoint topic, and names the partitions for it.
    pub has_history: bool,
    pub partitions: Option<PartitionNames>,
    pub description: Option<Arc<Description>>,
    /// The configured symbols.
    pub symbols: Vec<Symbol>,
    /// These read a message's symbol, its own time in Unix milliseconds, and the cursor from which the feed replays.
    pub symbol: Option<TextReader>,
    pub event_times: Option<EventTimeReader>,
    pub cursor: Option<TextReader>,
    pub archive: Option<Arc<ArchiveRules>>,
    pub books: Option<BookRules>,
    pub refresh: Option<RefreshRules>,
}

impl StreamConfig {
    /// Returns the revision as the checkpoint topic names it. It differs from the report's in a restored cluster.
    pub(crate) fn recorded_revision(&self) -> u64 {
        self.description.as_ref().map_or(self.revision, |description| description.revision)
    }

    /// Returns whether a record may have come from the archive. A fetched snapshot has no subscription either.
    pub(crate) fn may_be_filled(&self, record: &OutRecord) -> bool {
        let is_archived = |rules: &ArchiveRules| {
            let kind = rules.is_archived.as_ref().filter(|_| self.books.is_some() || self.refresh.is_some());
            kind.is_none_or(|kind| kind.read(&record.payload))
        };
        record.subscription == 0 && !record.is_notice && self.archive.as_deref().is_some_and(is_archived)
    }

    /// Returns the configured symbol of a record, if it has one.
    pub(crate) fn symbol_of(&self, record: &OutRecord) -> Option<Symbol> {
        let name = self.symbol.as_ref()?.read(&record.payload)?;
        self.symbols.iter().find(|symbol| symbol.eq_ignore_ascii_case(&name)).cloned()
    }

    /// Returns the symbols of the records that were received with a batch's failed messages; none if any is not known.
    pub(crate) fn failed_symbols(&self, records: &[OutRecord], unwritten: &SkippedMessages) -> BTreeSet<Symbol> {
        let (first_ms, last_ms) = unwritten.read_ms;
        let failed =
            records.iter().filter(|record| (first_ms..=last_ms).contains(&(record.received_at_ns / 1_000_000)));
        failed.map(|record| self.symbol_of(record)).collect::<Option<_>>().unwrap_or_default()
    }
}

/// The policy for a stream whose buffer is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WhenFull {
    /// The default: new messages of a live feed are worth more, and a server closes a socket that is not read.
    #[default]
    DropOldest,
    DropNewest,
    /// Stop reading the feed.
    Block,
    /// Move the backlog to disk, up to `bytes_max`. Beyond that, drop the oldest messages that are only in memory.
    Spill {
        bytes_max: u64,
    },
}

/// The handling of missing sequence numbers. Has no effect on feeds without them.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SequenceWaits {
    /// Maximum time for which a message waits for its predecessors, in milliseconds.
    pub holdback_ms: u64,
    /// Time after which a number that no subscription has delivered is reported missing, in milliseconds.
    pub lost_wait_ms: u64,
}
