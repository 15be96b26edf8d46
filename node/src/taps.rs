//! Taps: listeners that see one connector's messages as this node reads them. A tap never delays the messages; a slow
//! tap misses some instead. `pipeline` publishes the messages, and `api` opens taps.
//!
//! [`Taps`] is all that the admin service shares with this node's streams, so it also carries requests for `backfills`.

mod backfills;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::sync::broadcast::{self, error::RecvError};
use twinfeed_model::frame::Frame;

pub(crate) use self::backfills::{BackfillReply, BackfillRequest, Backfills};
pub use crate::deprecated::taps::*;

/// Number of reads that a tap may lag behind. Each holds at most one batch from a connection.
const READS_MAX: usize = 64;

/// One batch of messages from a connection.
#[derive(Debug)]
pub struct TapBatch {
    /// Number of messages published before these.
    before: u64,
    pub frames: Vec<Frame>,
    /// The batch came from the local secondary, the node's second connection to the feed.
    pub is_stand_in: bool,
}

/// The open taps of this node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Taps(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Number of open taps, across all connectors.
    open: AtomicUsize,
    by_connector: Mutex<BTreeMap<String, TapChannel>>,
    backfills: Backfills,
}

/// The broadcast channel to the taps of one connector.
struct TapChannel {
    batches: broadcast::Sender<Arc<TapBatch>>,
    messages: u64,
}

/// One listener.
pub struct Tap {
    connector: String,
    batches: broadcast::Receiver<Arc<TapBatch>>,
    /// Number of messages that this tap has seen or missed.
    passed: u64,
    taps: Taps,
}

impl Taps {
    pub(crate) fn backfills(&self) -> &Backfills {
        &self.0.backfills
    }

    /// Returns whether any tap is open, on any connector. Called for every read, so it must be cheap.
    pub fn is_any_open(&self) -> bool {
        // A tap opened at this instant may miss this read, which is fine: it only sees later messages.
        self.0.open.load(Ordering::Relaxed) > 0
    }

    /// Publishes a read to the taps of this connector.
    pub fn publish(&self, connector: &str, frames: &[Frame], is_stand_in: bool) {
        let mut taps = self.0.by_connector.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(TapChannel { batches, messages }) = taps.get_mut(connector) {
            // Fails if the last tap is just being dropped.
            let _ = batches.send(Arc::new(TapBatch { before: *messages, frames: frames.to_vec(), is_stand_in }));
            *messages += frames.len() as u64;
        }
    }

    /// Opens a tap on a connector, whether or not this node reads it.
    pub fn open(&self, connector: &str) -> Tap {
        let mut taps = self.0.by_connector.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || TapChannel { batches: broadcast::channel(READS_MAX).0, messages: 0 };
        let TapChannel { batches, messages } = taps.entry(connector.to_owned()).or_insert_with(new);
        self.0.open.fetch_add(1, Ordering::Relaxed);
        Tap { connector: connector.to_owned(), batches: batches.subscribe(), passed: *messages, taps: self.clone() }
    }
}

impl Tap {
    /// Returns the next read, and the number of messages missed before it. Cancel safe.
    pub async fn next(&mut self) -> (Arc<TapBatch>, u64) {
        loop {
            match self.batches.recv().await {
                Ok(read) => {
                    let missed = read.before - self.passed;
                    self.passed = read.before + read.frames.len() as u64;
                    return (read, missed);
                }
                Err(RecvError::Lagged(_)) => {}
                // Cannot happen: the sender is dropped only with the last tap, and this one still exists.
                Err(RecvError::Closed) => std::future::pending().await,
            }
        }
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        let shared = &self.taps.0;
        shared.open.fetch_sub(1, Ordering::Relaxed);
        let mut taps = shared.by_connector.lock().unwrap_or_else(PoisonError::into_inner);
        if taps.get(&self.connector).is_some_and(|tap| tap.batches.receiver_count() <= 1) {
            taps.remove(&self.connector);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use twinfeed_model::frame::FrameKind;

    use super::*;

    fn frame(payload: &'static str) -> Frame {
        Frame { kind: FrameKind::Text, payload: Bytes::from_static(payload.as_bytes()), received_at_ns: 1 }
    }

    #[tokio::test]
    async fn a_tap_sees_only_its_connector_and_closed_taps_cost_nothing() {
        let taps = Taps::default();
        assert!(!taps.is_any_open());
        let mut one = taps.open("a");
        let mut other = taps.open("a");
        assert!(taps.is_any_open());
        taps.publish("b", &[frame("b")], false);
        taps.publish("a", &[frame("1"), frame("2")], true);
        for tap in [&mut one, &mut other] {
            let (read, missed) = tap.next().await;
            assert_eq!((read.frames.len(), read.is_stand_in, missed), (2, true, 0));
        }
        drop(one);
        taps.publish("a", &[frame("3")], false);
        assert_eq!(other.next().await.0.frames.len(), 1, "the other tap still receives");
        drop(other);
        assert!(!taps.is_any_open());
        assert!(taps.0.by_connector.lock().expect("not poisoned").is_empty());
    }

    #[tokio::test]
    async fn a_slow_tap_learns_how_many_messages_it_missed() {
        let taps = Taps::default();
        let mut tap = taps.open("a");
        for _ in 0..READS_MAX + 3 {
            taps.publish("a", &[frame("x"), frame("y")], false);
        }
        assert_eq!(tap.next().await.1, 6);
        assert_eq!(tap.next().await.1, 0);
    }
}
