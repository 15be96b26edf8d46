//! What a session needs to know about the stream that it feeds. A session without a stream, as in a probe, has none of it.

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use tokio::sync::{broadcast, watch};
use twinfeed_model::{report::WriterReport, spec::FeedOptions};

use super::moderation::ReadPeriod;

/// Reads the cursors of the stream's last committed records, oldest first; `None` if it has no record.
pub type CursorReader = Arc<dyn Fn() -> BoxFuture<'static, Result<Option<Vec<String>>, String>> + Send + Sync>;

#[derive(Clone, Default)]
pub struct StreamContext {
    /// This node's report of the stream. `None` for a subscription that never waits for the other one.
    pub report: Option<watch::Receiver<Arc<WriterReport>>>,
    pub cursors: Option<CursorReader>,
    /// The receive times of messages as they are committed, in nanoseconds, if answers wait for that.
    pub commits: Option<broadcast::Sender<Vec<u64>>>,
    pub read_period: ReadPeriod,
    pub options: Arc<FeedOptions>,
}

impl fmt::Debug for StreamContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StreamContext")
    }
}
