//! Carries an operator's request for a backfill from the admin service to the writer that has the stream on this node.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use tokio::sync::{mpsc, oneshot};
use twinfeed_writer::{
    StreamId,
    fill::{FillCounts, FillError},
};

/// Receives the result of a fill, or `None` if this node does not write the stream.
pub(crate) type BackfillReply = oneshot::Sender<Option<Result<FillCounts, FillError>>>;

/// A period to fill from the archive, in Unix milliseconds.
pub(crate) struct BackfillRequest {
    pub(crate) stream: StreamId,
    pub(crate) period_ms: (u64, u64),
    pub(crate) reply: BackfillReply,
}

/// The streams on this node that have an archive, by connector.
#[derive(Default)]
pub(crate) struct Backfills(Mutex<BTreeMap<String, (StreamId, mpsc::Sender<BackfillRequest>)>>);

impl Backfills {
    pub(crate) fn accept(&self, connector: &str, stream: StreamId, writer: mpsc::Sender<BackfillRequest>) {
        let mut streams = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        streams.retain(|_, (_, writer)| !writer.is_closed());
        streams.insert(connector.to_owned(), (stream, writer));
    }

    /// Forgets a stream that has left this writer, unless another one has it by now.
    pub(crate) fn left(&self, stream: StreamId, writer: &mpsc::Sender<BackfillRequest>) {
        let mut streams = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        streams.retain(|_, known| known.0 != stream || !known.1.same_channel(writer));
    }

    /// Returns a connector's stream, and where to send a request for it.
    pub(crate) fn of(&self, connector: &str) -> Option<(StreamId, mpsc::Sender<BackfillRequest>)> {
        let streams = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        streams.get(connector).filter(|(_, writer)| !writer.is_closed()).cloned()
    }
}
