//! Carries an operator's request for a backfill from the admin service to the stream that this node owns.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use tokio::sync::{Semaphore, mpsc, oneshot};

/// The number of requests that may wait for one stream.
const WAITING_MAX: usize = 4;
/// The number of backfills on a node that read Kafka at once. Each has a thread and a consumer meanwhile.
const READERS_MAX: usize = 4;

/// A period to fill from the archive, in Unix milliseconds.
pub(crate) struct BackfillRequest {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    pub(crate) reply: oneshot::Sender<Result<BackfillCounts, String>>,
}

/// The numbers of messages of a finished backfill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BackfillCounts {
    pub(crate) fetched: u64,
    pub(crate) written: u64,
}

/// The streams that this node owns and that have an archive.
pub(crate) struct Backfills {
    by_connector: Mutex<BTreeMap<String, mpsc::Sender<BackfillRequest>>>,
    pub(crate) readers: Semaphore,
}

impl Default for Backfills {
    fn default() -> Self {
        Self { by_connector: Mutex::default(), readers: Semaphore::new(READERS_MAX) }
    }
}

impl Backfills {
    /// Accepts the requests for a connector, until the receiver is dropped.
    pub(crate) fn accept(&self, connector: &str) -> mpsc::Receiver<BackfillRequest> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let mut senders = self.by_connector.lock().unwrap_or_else(PoisonError::into_inner);
        senders.retain(|_, sender| !sender.is_closed());
        senders.insert(connector.to_owned(), sender);
        receiver
    }

    /// Returns where to send a request, if this node fills the connector's gaps.
    pub(crate) fn of(&self, connector: &str) -> Option<mpsc::Sender<BackfillRequest>> {
        let senders = self.by_connector.lock().unwrap_or_else(PoisonError::into_inner);
        senders.get(connector).filter(|sender| !sender.is_closed()).cloned()
    }
}
