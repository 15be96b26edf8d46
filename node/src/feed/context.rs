//! What a session needs to know about the stream that it feeds. A session without a stream, as in a probe, has none of it.

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use tokio::sync::{broadcast, watch};

use super::moderation::ReadPeriod;
use crate::model::report::WriterReport;

/// Reads the cursors of the stream's last committed records, oldest first; `None` if it has no record.
pub(crate) type CursorReader = Arc<dyn Fn() -> BoxFuture<'static, Result<Option<Vec<String>>, String>> + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct StreamContext {
    /// This node's report of the stream. `None` for a subscription that never waits for the other one.
    pub(crate) report: Option<watch::Receiver<Arc<WriterReport>>>,
    pub(crate) cursors: Option<CursorReader>,
    /// The receive times of messages as they are committed, in nanoseconds, if answers wait for that.
    pub(crate) commits: Option<broadcast::Sender<Vec<u64>>>,
    pub(crate) read_period: ReadPeriod,
}

impl fmt::Debug for StreamContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StreamContext")
    }
}
