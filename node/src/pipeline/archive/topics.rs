//! Reads a stream's topics for a backfill, on a blocking thread. An error is a sentence for the operator.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio_util::sync::CancellationToken;
use twinfeed_kafka::{
    coverage::open_gaps,
    kafka::{self, HistoryScope, ScanRange, ScannedRecord, StreamLocation},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::completeness::ReportedGap;

use crate::taps::Taps;

/// The longest read. One for an old gap passes all later records, because an earlier attempt may have written among them.
const READ_MAX: Duration = Duration::from_secs(3_600);

pub(in crate::pipeline) struct Topics {
    pub(in crate::pipeline) kafka: kafka::Options,
    pub(in crate::pipeline) location: Arc<StreamLocation>,
    /// Limits the number of readers on this node.
    pub(in crate::pipeline) taps: Taps,
}

impl Topics {
    /// Returns the gaps that are open, at least those since this time.
    pub(super) async fn open_gaps(&self, since_ms: u64) -> Result<Vec<ReportedGap>, String> {
        self.read(since_ms, |options, scope, cancel| {
            match kafka::read_history(options, scope, Instant::now() + READ_MAX, cancel) {
                Err(kafka::Error::TopicMissing { .. }) => Ok(Vec::new()),
                history => Ok(open_gaps(&history?.partitions)),
            }
        })
        .await
    }

    /// Passes each record in the range to `note`, and returns the state that it has updated.
    pub(super) async fn scan<T: Send + 'static>(
        &self,
        range: ScanRange,
        mut state: T,
        note: impl Fn(&mut T, ScannedRecord<'_>) + Send + 'static,
    ) -> Result<T, String> {
        self.read(range.from_ms, move |options, scope, cancel| {
            let mut visit = |record: ScannedRecord<'_>| note(&mut state, record);
            kafka::scan_records(options, scope, range, Instant::now() + READ_MAX, cancel, &mut visit)?;
            Ok(state)
        })
        .await
    }

    async fn read<T: Send + 'static>(
        &self,
        since_ms: u64,
        read: impl FnOnce(&kafka::Options, &HistoryScope, &CancellationToken) -> Result<T, kafka::Error> + Send + 'static,
    ) -> Result<T, String> {
        let scope = self.location.since(since_ms, wall_ms());
        let scope = scope
            .ok_or("the stream has too many time-based topics in that period; lower twinfeed.backfill.age.max.ms")?;
        let _permit = self.taps.backfills().readers.acquire().await;
        let options = self.kafka.clone();
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let result = tokio::task::spawn_blocking(move || read(&options, &scope, &cancel)).await;
        let result = result.map_err(|error| error.to_string()).and_then(|read| read.map_err(|error| error.to_string()));
        result.map_err(|why| format!("the topic cannot be read: {why}"))
    }
}
