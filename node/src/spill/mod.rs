//! Spill files, in which streams keep their Kafka backlog: `spill/STREAM/SEGMENT` in the data directory
//! (docs/adr/0031). `pipeline` forwards its writers' requests, and `worker` triggers the removal of unused files.
//! Contents are opaque here.
//!
//! One thread runs all requests in order, so a read sees earlier appends, and a hanging disk blocks no writer.

mod disk;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::{mpsc::UnboundedSender, oneshot};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::{SpillRequest, SpillResult};

use self::disk::{DiskJob, SegmentId, SpillDisk};
pub use crate::deprecated::spill::*;

/// Disk space that spills leave free: the Raft log is on the same disk, and a node exits if it cannot write that.
const FREE_BYTES_MIN: u64 = 256 * 1024 * 1024;

/// The spill directory could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the spill directory {}: fix its permissions, or move it away and lose the messages in it", dir.display())]
pub struct SpillOpenError {
    dir: PathBuf,
    source: io::Error,
}

/// The spills of a node. Cheap to clone.
#[derive(Clone)]
pub struct SpillStore {
    /// Bounded by the senders: a stream has at most one read and 16 MiB of appends in flight.
    jobs: mpsc::Sender<DiskJob>,
    streams: Arc<Mutex<BTreeMap<StreamId, StreamFiles>>>,
}

/// A stream's files, as they will be once all queued jobs are done.
struct StreamFiles {
    /// Size in bytes, by segment number.
    segments: BTreeMap<u64, u64>,
    /// Since when no writer has used the files.
    unused_since: Option<Instant>,
}

/// A stream's handle to its files, held while the stream belongs to a writer.
pub struct SpillHandle {
    stream: StreamId,
    spills: SpillStore,
    results: UnboundedSender<SpillResult>,
}

impl SpillStore {
    /// Lists the files left by an earlier process and starts the I/O thread. Blocks.
    ///
    /// # Errors
    /// If the spill directory cannot be listed.
    pub fn open(data_dir: &Path) -> Result<Self, SpillOpenError> {
        let dir = data_dir.join("spill");
        let failed = |source| SpillOpenError { dir: dir.clone(), source };
        let disk = SpillDisk::new(dir.clone(), FREE_BYTES_MIN);
        let unused = |(stream, segments)| (stream, StreamFiles { segments, unused_since: Some(Instant::now()) });
        let streams = disk.list().map_err(failed)?.into_iter().map(unused).collect();
        let (jobs, inbox) = mpsc::channel();
        thread::Builder::new().name("spill".to_owned()).spawn(move || disk.run(&inbox)).map_err(failed)?;
        Ok(Self { jobs, streams: Arc::new(Mutex::new(streams)) })
    }

    /// Returns a stream's handle and its existing segments. The results of its requests are sent to `results`.
    pub fn take(&self, stream: StreamId, results: UnboundedSender<SpillResult>) -> (SpillHandle, SpillResult) {
        let found = self.streams().get_mut(&stream).map(|files| {
            files.unused_since = None;
            files.segments.clone().into_iter().collect()
        });
        (SpillHandle { stream, spills: self.clone(), results }, SpillResult::Found(found.unwrap_or_default()))
    }

    pub fn bytes(&self, stream: StreamId) -> u64 {
        self.streams().get(&stream).map_or(0, |files| files.segments.values().sum())
    }

    /// Removes the files that have been unused for the time that `kept_for` returns for their stream. `None` restarts
    /// that time.
    pub fn sweep(&self, kept_for: impl Fn(StreamId) -> Option<Duration>) {
        let is_over = |stream: &StreamId, files: &mut StreamFiles| {
            let Some(since) = &mut files.unused_since else { return false };
            let Some(kept_for) = kept_for(*stream) else {
                *since = Instant::now();
                return false;
            };
            since.elapsed() >= kept_for
        };
        for (stream, files) in self.streams().extract_if(.., is_over) {
            let bytes: u64 = files.segments.values().sum();
            tracing::info!(stream = %disk::name(stream.0), bytes, "spill.swept");
            for number in files.segments.into_keys() {
                self.send(DiskJob::Remove(SegmentId { stream, number }));
            }
        }
    }

    /// Waits until all earlier requests are durable, except for writes that the disk refuses.
    pub async fn sync(&self) {
        let (done, settled) = oneshot::channel();
        self.send(DiskJob::Settle(done));
        // A thread that has exited has nothing left to do.
        let _ = settled.await;
    }

    fn send(&self, job: DiskJob) {
        if self.jobs.send(job).is_err() {
            tracing::error!("spill.thread_gone");
        }
    }

    fn streams(&self) -> MutexGuard<'_, BTreeMap<StreamId, StreamFiles>> {
        // No critical section can panic half-way through a change.
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpillHandle {
    pub fn submit(&self, request: SpillRequest) {
        let stream = self.stream;
        let mut all = self.spills.streams();
        let files = all.entry(stream).or_insert(StreamFiles { segments: BTreeMap::new(), unused_since: None });
        self.spills.send(match request {
            SpillRequest::Append(segment, chunk) => {
                let bytes = files.segments.entry(segment).or_default();
                let at = std::mem::replace(bytes, *bytes + chunk.len() as u64);
                DiskJob::Append(
                    SegmentId { stream, number: segment },
                    disk::Append { at, chunk, results: self.results.clone() },
                )
            }
            SpillRequest::Read(segment) => DiskJob::Read(SegmentId { stream, number: segment }, self.results.clone()),
            SpillRequest::Remove(segment) => {
                files.segments.remove(&segment);
                DiskJob::Remove(SegmentId { stream, number: segment })
            }
        });
        if files.segments.is_empty() {
            all.remove(&stream);
        }
    }
}

impl Drop for SpillHandle {
    fn drop(&mut self) {
        if let Some(files) = self.spills.streams().get_mut(&self.stream) {
            files.unused_since = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    const STREAM: StreamId = StreamId(0xab);

    #[tokio::test]
    async fn the_next_process_finds_leftover_segments_until_they_are_swept() {
        let dir = tempfile::tempdir().unwrap();
        let (sender, mut results) = unbounded_channel();
        let first = SpillStore::open(dir.path()).unwrap();
        let (spill, _) = first.take(STREAM, unbounded_channel().0);
        for (segment, chunk) in [(9, "gone"), (10, "one "), (10, "two")] {
            spill.submit(SpillRequest::Append(segment, chunk.into()));
        }
        spill.submit(SpillRequest::Remove(9));
        first.sync().await;
        let file = dir.path().join("spill/00000000000000ab/000000000000000a");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        fs::create_dir(dir.path().join("spill/lost+found")).unwrap();

        let second = SpillStore::open(dir.path()).unwrap();
        second.sweep(|_| None);
        let (spill, found) = second.take(STREAM, sender);
        assert_eq!(found, SpillResult::Found(vec![(10, 7)]));
        second.sweep(|_| Some(Duration::ZERO));
        spill.submit(SpillRequest::Read(10));
        assert_eq!(results.recv().await, Some(SpillResult::Read(Ok("one two".into()))), "files in use are never swept");
        drop(spill);
        second.sweep(|_| Some(Duration::ZERO));
        second.sync().await;
        assert_eq!((second.bytes(STREAM), file.parent().unwrap().exists()), (0, false));
    }
}
