//! A node's clients of the checkpoint topic: one set for each Kafka cluster and login, however many streams use it.

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{self, Receiver, Sender},
    },
    time::{Duration, Instant},
};

use tokio::sync::{Semaphore, oneshot};
use twinfeed_model::ids::ClusterId;
use twinfeed_writer::history::{History, HistoryEntry};

use super::{
    reading::{self, Consumers, ReadRequest},
    writing::{self, WriteRequest, Written},
};
use crate::coverage::verdict::Catalog;
use crate::kafka::{
    blocking::{lock, spawn},
    error::{Error, rejected},
    options::Options,
    properties::ALLOWED_FOR_PRODUCERS,
};

/// The number of reads of data topics that a node runs at once for its own streams.
const READERS_MAX: usize = 4;
/// A store that has not been used for this long is closed when another one is created.
const UNUSED_MAX: Duration = Duration::from_secs(600);

/// The cluster, the bootstrap servers and the properties that concern a connection.
type StoreKey = (ClusterId, String, Vec<(String, String)>);

/// All stores of a node.
pub(super) struct Stores {
    stores: Mutex<Vec<(StoreKey, Arc<Store>, Instant)>>,
    pub(super) readers: Arc<Semaphore>,
}

/// Its threads start with the first request, and end when it is dropped and they have answered all.
#[derive(Default)]
pub(super) struct Store {
    writes: OnceLock<Sender<WriteRequest>>,
    reads: OnceLock<Sender<ReadRequest>>,
    pub(super) consumers: Arc<Consumers>,
}

impl Default for Stores {
    fn default() -> Self {
        Self { stores: Mutex::default(), readers: Arc::new(Semaphore::new(READERS_MAX)) }
    }
}

impl Store {
    pub(super) fn of(options: &Options) -> Arc<Self> {
        let is_relevant = |key: &str| !ALLOWED_FOR_PRODUCERS.contains(&key) && key != "message.max.bytes";
        let properties = options.properties.iter().filter(|(key, _)| is_relevant(key));
        let properties = properties.map(|(key, value)| (key.clone(), value.clone())).collect();
        let key = (options.cluster.clone(), options.bootstrap.clone(), properties);
        let mut stores = lock(&options.topics.checkpoints::<Stores>().stores);
        if let Some((_, store, used)) = stores.iter_mut().find(|(known, ..)| *known == key) {
            *used = Instant::now();
            return Arc::clone(store);
        }
        stores.retain(|(.., used)| used.elapsed() < UNUSED_MAX);
        let store = Arc::<Self>::default();
        stores.push((key, Arc::clone(&store), Instant::now()));
        store
    }

    /// Returns the queue of the thread that reads, which also closes the idle consumers.
    pub(super) fn reads(&self) -> &Sender<ReadRequest> {
        self.reads.get_or_init(|| {
            let consumers = Arc::clone(&self.consumers);
            start("kafka-recall", move |inbox| reading::run(inbox, &consumers))
        })
    }
}

/// If the thread cannot be started, every request is dropped, which its reply shows.
fn start<T: Send + 'static>(name: &str, run: impl FnOnce(&Receiver<T>) + Send + 'static) -> Sender<T> {
    let (sender, inbox) = mpsc::channel();
    spawn(name, move || run(&inbox));
    sender
}

pub(super) fn no_thread() -> Error {
    rejected("to start a thread", "the node has too many threads or too little memory")
}

/// Queues records for the checkpoint topic, without blocking. They are written in order, even if the future is dropped.
pub fn record(
    options: &Options,
    stream: u64,
    entries: Vec<HistoryEntry>,
) -> impl Future<Output = Result<Written, String>> + Send + 'static + use<> {
    record_beside(options, None, stream, entries)
}

/// Like [`record`], and compares the replicas with those of the stream's topic.
pub fn record_beside(
    options: &Options,
    data_topic: Option<String>,
    stream: u64,
    entries: Vec<HistoryEntry>,
) -> impl Future<Output = Result<Written, String>> + Send + 'static + use<> {
    let (reply, answer) = oneshot::channel();
    let store = Store::of(options);
    let writes = store.writes.get_or_init(|| start("kafka-record", writing::run));
    drop(writes.send(WriteRequest { options: options.clone(), stream, data_topic, entries, reply }));
    async move { answer.await.unwrap_or_else(|_| Err(no_thread())).map_err(sentence) }
}

/// Describes why the checkpoint topic cannot be used.
pub(super) fn sentence(error: Error) -> String {
    match error {
        Error::Rejected { what, why, .. } if what.starts_with("to ") => format!("this node is unable {what}: {why}"),
        // The duration would make each failure a new one in the status.
        Error::Unreachable { bootstrap, why, .. } => format!("Kafka at {bootstrap} does not answer ({why})"),
        error => error.to_string(),
    }
}

/// Reads a stream's records. A missing topic has none.
pub async fn read(options: &Options, stream: u64) -> Result<History, Error> {
    Ok(read_catalog(options, Some(stream)).await?.history(stream))
}

/// Reads the records of at least one stream, or else all records.
pub(super) async fn read_catalog(options: &Options, stream: Option<u64>) -> Result<Arc<Catalog>, Error> {
    let (reply, answer) = oneshot::channel();
    drop(Store::of(options).reads().send(ReadRequest { options: options.clone(), stream, reply }));
    answer.await.unwrap_or_else(|_| Err(no_thread()))
}
