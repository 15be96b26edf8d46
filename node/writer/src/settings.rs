//! What a writer is told of a stream, once.

use twinfeed_dedup::{Identity, Options as MergeOptions};

use crate::{Epoch, StreamId};

/// What a frame costs besides its payload: an entry of about 112 bytes, in a tree whose nodes are half full or a queue that doubles.
pub(crate) const FRAME_OVERHEAD_BYTES: usize = 256;

/// Everything a stream's decisions depend on. [`crate::Input::Configure`] changes all of it but `stream`, `since` (which never gets
/// smaller), `node` and `identity`, while the stream runs: with another identity a stream begins anew, as nothing that one node has read could
/// be matched with what the other has.
#[derive(Debug, Clone)]
pub struct Settings {
    pub connector: String,
    pub topic: String,
    /// Subscriptions that the connector wants on all nodes together.
    pub feeds: u8,
    pub stream: StreamId,
    /// The log index at which the stream came to its writer: no record of it has a smaller epoch, so whatever writers it had before,
    /// its epochs never decrease.
    pub since: Epoch,
    /// Name of this node, for events.
    pub node: String,
    /// Of the connector's configuration, for the report.
    pub revision: u64,
    /// What makes two frames copies of one message; the same on both nodes.
    pub identity: Identity,
    pub merge: MergeOptions,
    pub order: OrderSettings,
    /// Time between two cuts while there is something to write, in microseconds, if the stream asks for one; a writer goes by the
    /// shortest of its streams, and else by what Kafka keeps up with.
    pub commit_interval_us: Option<u64>,
    /// How long a line may lack what its twin has delivered before it is connected anew, in milliseconds; 0: never.
    pub behind_ms_max: u64,
    /// Largest age of a line's connection, after which it is made anew while its twin carries the stream, in milliseconds; 0: any.
    pub age_ms_max: u64,
    /// Frames retained or not yet committed, in bytes.
    pub buffer_bytes_max: usize,
    pub when_full: WhenFull,
    /// What is missing is told to the readers of the records, too.
    pub tells_gaps: bool,
}

/// What a stream does that holds more than it may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WhenFull {
    /// The newest are worth more to a live feed, and a socket that is not read is closed by its server.
    #[default]
    DropOldest,
    DropNewest,
    /// The feed is not read.
    Block,
    /// What waits goes to disk, up to so many bytes. Beyond them the oldest go of what is in memory alone.
    Spill {
        bytes_max: u64,
    },
}

/// What is done where numbers of a feed are missing; without effect where messages have none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OrderSettings {
    /// How long a message waits for those before it, in milliseconds.
    pub holdback_ms: u64,
    /// After how long a number that came on no line is told missing, in milliseconds.
    pub lost_wait_ms: u64,
    /// Whoever runs the writer may find missing numbers elsewhere, see [`crate::Output::Backfill`].
    pub backfills: bool,
}
