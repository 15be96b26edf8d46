//! Raft's vote and log on sled, durable against power loss. openraft is its only user.
//!
//! sled's `flush` ends in `sync_file_range`, which neither writes the file's metadata nor flushes the disk's cache, so
//! every write here ends with `fdatasync` of `<dir>/db`. One thread performs all writes in request order, and syncs
//! once for all that have queued up. A failed sync aborts the process: the kernel drops the dirty pages and reports
//! success the next time, so no later sync could be trusted.
//!
//! openraft does not stop a replication task before it changes the log. A task of a former term or membership may read
//! while entries are truncated, replaced or purged, and any error of that read would end the node.

use std::{
    fmt::Debug,
    fs::{self, File},
    ops::{Bound, RangeBounds},
    path::Path,
    sync::{Arc, PoisonError, RwLock},
    thread,
};

use openraft::{
    AnyError, EntryPayload, LogState, OptionalSend, RaftLogReader, StorageIOError,
    storage::{LogFlushed, RaftLogStorage},
};
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot, watch};
use twinfeed_model::{
    ids::NodeId,
    version::{SUPPORTED_VERSIONS, UnsupportedVersion},
};
use twinfeed_runtime::faults::{self, Bug, Point};

use super::{
    durable_file,
    error::{Error, newer_layout},
    log_rows::{self, COMMITTED_KEY, Decoder, LAYOUT, LAYOUT_KEY, NODE_ID_KEY, PURGED_KEY, VOTE_KEY},
    open_sled,
    seal::{Seal, UnsealError},
    state_change::StateChange,
    type_config::{Entry, LogId, StorageError, TypeConfig, Vote},
};

/// Maximum number of writes queued for the log thread. openraft issues one at a time; the rest is slack.
const WRITES_QUEUED_MAX: usize = 16;
/// Maximum bytes of entries in one message to a follower, not counting the last entry. None of them is committed
/// before all have arrived.
const READ_BYTES_MAX: usize = 128 * 1024;

/// The store of one node; clones share it.
#[derive(Clone)]
pub(super) struct LogStore {
    trees: Arc<Trees>,
    writes: mpsc::Sender<Write>,
}

/// Resolves (with an error) once every clone of a store is gone and its files are closed.
pub(super) type Closed = oneshot::Receiver<()>;

/// The properties that `open` expects of the store.
#[derive(Debug, Clone)]
pub(super) struct Expected {
    pub(super) node_id: NodeId,
    /// The node's name, for error messages.
    pub(super) node_name: String,
    /// True when a store was here before: a missing or empty one is then an error, not a first start.
    pub(super) exists: bool,
    pub(super) seal: Seal,
}

struct Trees {
    seal: Seal,
    log: sled::Tree,
    /// Held to read entries, and exclusively to add or remove one. sled's iterators are not snapshots: they can see
    /// some rows of a batch without the others.
    whole_entries: RwLock<()>,
    /// The last vote that this process saved.
    vote: watch::Sender<Vote>,
    meta: sled::Tree,
    db: sled::Db,
    db_file: File,
    // Last: dropped when the files above are closed.
    _closed: oneshot::Sender<()>,
}

struct Write {
    change: Change,
    done: oneshot::Sender<Result<(), String>>,
}

/// The reason why a store cannot be used.
enum StoreCheckError {
    Damaged(String),
    /// It was written by a later release.
    Later(UnsupportedVersion),
    /// It has a row layout of a later release, which this binary does not know.
    Layout(String),
    /// It is sealed with a key that this node does not have.
    Locked,
}

impl From<String> for StoreCheckError {
    fn from(why: String) -> Self {
        Self::Damaged(why)
    }
}

enum Change {
    Append(Vec<Entry>),
    Vote(Vec<u8>),
    Committed(Vec<u8>),
    TruncateFrom(u64),
    PurgeThrough { index: u64, log_id: Vec<u8> },
}

impl LogStore {
    /// Opens or creates the store in `dir` and checks every row. Blocks.
    ///
    /// # Errors
    /// [`Error::Damaged`] when anything stored is missing or wrong: an acknowledged vote or entry may be lost, so the
    /// node must be replaced. [`Error::Refused`] when a later release wrote entries that this binary does not know,
    /// [`Error::Io`] when the directory cannot be used.
    pub(super) fn open(dir: &Path, expected: &Expected) -> Result<(Self, Closed), Error> {
        let damaged = |why| Error::Damaged { path: dir.to_owned(), node: expected.node_name.clone(), why };
        let io = |source| Error::Io { path: dir.to_owned(), source };
        if expected.exists && !fs::exists(dir.join("db")).map_err(io)? {
            return Err(damaged("the log is missing".to_owned()));
        }
        let db = match open_sled::open(dir) {
            Ok(db) => db,
            Err(sled::Error::Io(source)) => return Err(io(source)),
            Err(e) => return Err(damaged(e.to_string())),
        };
        let db_file = File::open(dir.join("db")).map_err(io)?;
        let (closed, on_closed) = oneshot::channel();
        let trees = Trees {
            seal: expected.seal.clone(),
            log: db.open_tree("log").map_err(|e| damaged(e.to_string()))?,
            whole_entries: RwLock::default(),
            vote: watch::Sender::default(),
            meta: db.open_tree("meta").map_err(|e| damaged(e.to_string()))?,
            db,
            db_file,
            _closed: closed,
        };
        if expected.exists {
            trees.check(expected).map_err(|unfit| match unfit {
                StoreCheckError::Damaged(why) => damaged(why),
                StoreCheckError::Later(why) => Error::refused(format!("this binary {why}")),
                StoreCheckError::Layout(layout) => Error::refused(newer_layout("Raft log", &layout)),
                StoreCheckError::Locked => Error::refused(UnsealError::Locked.to_string()),
            })?;
        } else {
            trees.initialise(expected).map_err(|e| damaged(e.to_string()))?;
        }
        for path in [dir, dir.parent().unwrap_or(dir)] {
            durable_file::sync_directory(path).map_err(io)?;
        }
        let trees = Arc::new(trees);
        let (writes, queue) = mpsc::channel(WRITES_QUEUED_MAX);
        let owned = trees.clone();
        let path = dir.to_owned();
        thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || write_loop(owned, queue, &path))
            .map_err(io)?;
        Ok((Self { trees, writes }, on_closed))
    }

    /// Watches the votes that are saved. A newer leader's vote is saved before any entry is truncated for it.
    pub(super) fn saved_vote(&self) -> watch::Receiver<Vote> {
        self.trees.vote.subscribe()
    }

    async fn write(&self, change: Change) -> Result<(), AnyError> {
        let (done, result) = oneshot::channel();
        let stopped = || AnyError::error("the log thread has stopped");
        self.writes.send(Write { change, done }).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?.map_err(AnyError::error)
    }

    fn read_entries(&self, range: (Bound<u64>, Bound<u64>), bytes_max: usize) -> Result<Vec<Entry>, String> {
        let rows = (
            range.0.map(|index| log_rows::key(index, 0)),
            match range.1 {
                Bound::Included(index) => Bound::Included(log_rows::key(index, u32::MAX)),
                Bound::Excluded(index) => Bound::Excluded(log_rows::key(index, 0)),
                Bound::Unbounded => Bound::Unbounded,
            },
        );
        // sled panics on an inverted range; openraft may ask for an empty one.
        if matches!((&rows.0, &rows.1), (Bound::Included(a), Bound::Excluded(b)) if a >= b) {
            return Ok(Vec::new());
        }
        let mut entries = Vec::new();
        let mut decoder = Decoder::new(&self.trees.seal);
        let mut bytes = 0;
        let _unchanged = self.trees.whole_entries.read().unwrap_or_else(PoisonError::into_inner);
        for row in self.trees.log.range(rows) {
            let (key, value) = row.map_err(|e| e.to_string())?;
            bytes += value.len();
            if let Some(entry) = decoder.push(&key, &value).map_err(|e| e.to_string())? {
                entries.push(entry);
                if bytes >= bytes_max {
                    break;
                }
            }
        }
        decoder.finish().map_err(|e| e.to_string())?;
        Ok(entries)
    }

    fn read_meta<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, String> {
        let value = self.trees.meta.get(key).map_err(|e| e.to_string())?;
        value.map(|bytes| serde_json::from_slice(&bytes).map_err(|e| e.to_string())).transpose()
    }
}

fn read_error(why: String) -> StorageIOError<NodeId> {
    StorageIOError::read_logs(AnyError::error(why))
}

impl Trees {
    fn initialise(&self, expected: &Expected) -> sled::Result<()> {
        // Clear anything left by an interrupted first start.
        self.log.clear()?;
        self.meta.clear()?;
        self.meta.insert(LAYOUT_KEY, LAYOUT)?;
        self.meta.insert(NODE_ID_KEY, expected.node_id.to_string().as_bytes())?;
        self.make_durable()
    }

    fn check(&self, expected: &Expected) -> Result<(), StoreCheckError> {
        let meta = |key: &str| self.meta.get(key).map_err(|e| e.to_string());
        match meta(LAYOUT_KEY)? {
            None => return Err("the log is empty, but this node has taken part in votes".to_owned().into()),
            Some(layout) if layout != LAYOUT => {
                return Err(StoreCheckError::Layout(String::from_utf8_lossy(&layout).into_owned()));
            }
            Some(_) => {}
        }
        if meta(NODE_ID_KEY)?.is_none_or(|id| id != expected.node_id.to_string().as_bytes()) {
            return Err("the log belongs to another node".to_owned().into());
        }
        meta(VOTE_KEY)?.map(|v| serde_json::from_slice::<Vote>(&v).map_err(|e| e.to_string())).transpose()?;
        let purged = meta(PURGED_KEY)?.map(|v| serde_json::from_slice::<LogId>(&v).map_err(|e| e.to_string()));
        self.check_entries(purged.transpose()?)
    }

    fn check_entries(&self, purged: Option<LogId>) -> Result<(), StoreCheckError> {
        let mut next = purged.map_or(0, |id| id.index + 1);
        // An interrupted purge leaves whole entries behind, which are already marked as purged.
        self.remove_entries(0, next).map_err(|e| e.to_string())?;
        let mut decoder = Decoder::new(&self.seal);
        let mut outdated = Vec::new();
        let mut allowed = SUPPORTED_VERSIONS.max;
        for row in &self.log {
            let (key, value) = row.map_err(|e| e.to_string())?;
            let unfit = |unopened| match (unopened, SUPPORTED_VERSIONS.check_stored(allowed)) {
                (UnsealError::Locked, _) => StoreCheckError::Locked,
                (UnsealError::Damaged(why), Ok(())) => StoreCheckError::Damaged(why),
                (UnsealError::Damaged(_), Err(later)) => StoreCheckError::Later(later),
            };
            if let Some(entry) = decoder.push(&key, &value).map_err(unfit)? {
                if entry.log_id.index != next {
                    return Err(format!("log entry {next} is missing").into());
                }
                next += 1;
                // The command may have been refused, so this only decides whether an undecodable entry is newer or damaged.
                if let EntryPayload::Normal(StateChange::Proposal(proposal)) = &entry.payload {
                    allowed = allowed.max(proposal.command.allows().unwrap_or_default());
                }
                if decoder.is_outdated {
                    outdated.push(entry);
                }
            }
        }
        decoder.finish().map_err(|e| e.to_string())?;
        self.reseal(&outdated)
    }

    /// Rewrites each entry atomically with the current key. No entry gets fewer rows, since none is ever unsealed.
    fn reseal(&self, entries: &[Entry]) -> Result<(), StoreCheckError> {
        if entries.is_empty() {
            return Ok(());
        }
        entries.iter().try_for_each(|entry| self.put(entry))?;
        Ok(self.make_durable().map_err(|e| e.to_string())?)
    }

    fn put(&self, entry: &Entry) -> Result<(), String> {
        let mut batch = sled::Batch::default();
        for (key, row) in log_rows::encode(entry, &self.seal).map_err(|e| e.to_string())? {
            batch.insert(&key, row);
        }
        self.change_entry(batch).map_err(|e| e.to_string())
    }

    fn change_entry(&self, rows: sled::Batch) -> sled::Result<()> {
        let _unread = self.whole_entries.write().unwrap_or_else(PoisonError::into_inner);
        self.log.apply_batch(rows)
    }

    fn make_durable(&self) -> sled::Result<()> {
        self.db.flush()?;
        if faults::bug(Bug::FlushWithoutFdatasync) {
            return Ok(());
        }
        if let Err(e) = self.db_file.sync_data() {
            tracing::error!(error = %e, "fdatasync of the raft log failed: aborting, restart re-reads what is on disk");
            std::process::abort();
        }
        Ok(())
    }

    fn perform(&self, change: &Change) -> Result<(), String> {
        let text = |e: sled::Error| e.to_string();
        match change {
            // Entry by entry, ascending: whatever a crash loses was not acknowledged, and no hole can form.
            Change::Append(entries) => entries.iter().try_for_each(|entry| self.put(entry)),
            Change::Vote(vote) => self.meta.insert(VOTE_KEY, vote.as_slice()).map(drop).map_err(text),
            Change::Committed(log_id) => self.meta.insert(COMMITTED_KEY, log_id.as_slice()).map(drop).map_err(text),
            Change::TruncateFrom(index) => self.truncate_from(*index).map_err(text),
            Change::PurgeThrough { index, log_id } => {
                // Write the mark durably first: entries below it then count as purged, so a partial removal leaves no hole.
                self.meta.insert(PURGED_KEY, log_id.as_slice()).map_err(text)?;
                self.make_durable().map_err(text)?;
                self.remove_entries(0, index + 1).map_err(text)
            }
        }
    }

    /// Newest first, so that a crash leaves a shorter log instead of a hole.
    fn truncate_from(&self, index: u64) -> sled::Result<()> {
        let from = log_rows::key(index, 0);
        while let Some((key, _)) = self.log.last()?.filter(|(key, _)| key.as_ref() >= from.as_slice()) {
            let newest = u64::from_be_bytes(key[..8].try_into().expect("keys have 12 bytes: checked at open"));
            self.remove_entries(newest, newest + 1)?;
        }
        Ok(())
    }

    /// Oldest first, each entry as a whole.
    fn remove_entries(&self, from: u64, to: u64) -> sled::Result<()> {
        let mut batch = sled::Batch::default();
        let mut batched: Option<[u8; 8]> = None;
        for key in self.log.range(log_rows::key(from, 0)..log_rows::key(to, 0)).keys() {
            let key = key?;
            let index = key.first_chunk().copied();
            if batched.is_some() && index != batched {
                self.change_entry(std::mem::take(&mut batch))?;
            }
            batched = index;
            batch.remove(key);
        }
        self.change_entry(batch)
    }
}

fn write_loop(trees: Arc<Trees>, mut queue: mpsc::Receiver<Write>, dir: &Path) {
    let mut failed: Option<String> = None;
    let mut group = Vec::with_capacity(WRITES_QUEUED_MAX);
    while queue.blocking_recv_many(&mut group, WRITES_QUEUED_MAX) > 0 {
        if failed.is_none() {
            failed = perform_group(&trees, &group).err();
            if let Some(why) = &failed {
                // The effect of a partly written group is unknown, so no later write may build on it.
                tracing::error!(dir = %dir.display(), error = why, "raft log write failed: no further write is accepted");
            }
        }
        for write in group.drain(..) {
            // The caller may have given up; the write stands anyway.
            let _ = write.done.send(failed.clone().map_or(Ok(()), Err));
        }
    }
}

fn perform_group(trees: &Trees, group: &[Write]) -> Result<(), String> {
    group.iter().try_for_each(|write| trees.perform(&write.change))?;
    // A lost `committed` only means a later catch-up; it becomes durable with the next real write.
    if group.iter().all(|write| matches!(write.change, Change::Committed(_))) {
        return Ok(());
    }
    trees.make_durable().map_err(|e| e.to_string())
}

fn json<T: serde::Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("votes and log ids are plain numbers")
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        Ok(self.read_entries(range, usize::MAX).map_err(read_error)?)
    }

    /// Returns nothing once `start` is gone: later entries would leave a hole in the follower's log.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        let store = self.clone();
        let range = (Bound::Included(start), Bound::Excluded(end));
        // One task per follower decodes the same entries, which could occupy every thread that sends heartbeats.
        let read = tokio::task::spawn_blocking(move || store.read_entries(range, READ_BYTES_MAX)).await;
        let entries = read.unwrap_or_else(|e| Err(e.to_string())).map_err(read_error)?;
        Ok(if entries.first().is_some_and(|first| first.log_id.index == start) { entries } else { Vec::new() })
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let last_purged_log_id: Option<LogId> = self.read_meta(PURGED_KEY).map_err(read_error)?;
        let last = self.trees.log.last().map_err(|e| read_error(e.to_string()))?;
        let last_log_id = match last.as_ref().and_then(|(key, _)| key.first_chunk()) {
            None => None,
            Some(index) => {
                let index = u64::from_be_bytes(*index);
                let range = (Bound::Included(index), Bound::Included(index));
                self.read_entries(range, usize::MAX).map_err(read_error)?.pop().map(|entry| entry.log_id)
            }
        };
        Ok(LogState { last_purged_log_id, last_log_id: last_log_id.or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        faults::pass(Point::BeforeSaveVote).await;
        self.write(Change::Vote(json(vote))).await.map_err(StorageIOError::write_vote)?;
        self.trees.vote.send_replace(*vote);
        faults::pass(Point::AfterSaveVote).await;
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.read_meta(VOTE_KEY).map_err(|why| StorageIOError::read_vote(AnyError::error(why)))?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let Some(committed) = committed else { return Ok(()) };
        self.write(Change::Committed(json(&committed))).await.map_err(|e| StorageIOError::write(e).into())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.read_meta(COMMITTED_KEY).map_err(read_error)?)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        faults::pass(Point::BeforeAppend).await;
        self.write(Change::Append(entries)).await.map_err(StorageIOError::write_logs)?;
        faults::pass(Point::AfterAppend).await;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.write(Change::TruncateFrom(log_id.index)).await.map_err(|e| StorageIOError::write_logs(e).into())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        let change = Change::PurgeThrough { index: log_id.index, log_id: json(&log_id) };
        self.write(change).await.map_err(|e| StorageIOError::write_logs(e).into())
    }
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod tests;
