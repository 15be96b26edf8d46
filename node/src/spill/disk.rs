//! The spill I/O thread. Everything here blocks.
//!
//! A chunk is written to the kernel immediately, so it survives a process crash, and is synced within a second. A chunk
//! whose write fails stays in memory as part of its segment and is retried. Its stream receives no `Written`, and so
//! stops sending once it reaches its in-flight limit.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use tokio::sync::{mpsc::UnboundedSender, oneshot};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::SpillResult;

const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies the file of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentId {
    pub(super) stream: StreamId,
    pub(super) number: u64,
}

pub(super) enum DiskJob {
    Append(SegmentId, Append),
    Read(SegmentId, UnboundedSender<SpillResult>),
    Remove(SegmentId),
    Settle(oneshot::Sender<()>),
}

pub(super) struct Append {
    /// Offset in the file, so that a retry overwrites a partial write.
    pub(super) at: u64,
    pub(super) chunk: Bytes,
    pub(super) results: UnboundedSender<SpillResult>,
}

pub(super) struct SpillDisk {
    dir: PathBuf,
    free_bytes_min: u64,
    unwritten: BTreeMap<SegmentId, VecDeque<Append>>,
    /// Files and directories that still need a sync.
    unsynced: BTreeSet<PathBuf>,
}

impl SpillDisk {
    pub(super) fn new(dir: PathBuf, free_bytes_min: u64) -> Self {
        Self { dir, free_bytes_min, unwritten: BTreeMap::new(), unsynced: BTreeSet::new() }
    }

    /// Returns the size of every segment of every stream.
    pub(super) fn list(&self) -> io::Result<BTreeMap<StreamId, BTreeMap<u64, u64>>> {
        let mut streams: BTreeMap<StreamId, BTreeMap<u64, u64>> = BTreeMap::new();
        for (stream, dir) in default_if_not_found(numbered(&self.dir))? {
            for (segment, file) in numbered(&dir)? {
                streams.entry(StreamId(stream)).or_default().insert(segment, fs::metadata(file)?.len());
            }
        }
        Ok(streams)
    }

    /// Runs jobs until all senders are dropped.
    pub(super) fn run(mut self, jobs: &Receiver<DiskJob>) {
        let mut settled = Instant::now();
        loop {
            let is_settled = self.unwritten.is_empty() && self.unsynced.is_empty();
            let wait = if is_settled { Duration::MAX } else { SYNC_INTERVAL.saturating_sub(settled.elapsed()) };
            match jobs.recv_timeout(wait) {
                Ok(job) => self.work(job),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.flush_and_sync(),
            }
            if settled.elapsed() >= SYNC_INTERVAL {
                self.flush_and_sync();
                settled = Instant::now();
            }
        }
    }

    fn work(&mut self, job: DiskJob) {
        match job {
            DiskJob::Append(segment, append) => {
                self.unwritten.entry(segment).or_default().push_back(append);
                self.write(segment);
            }
            DiskJob::Read(segment, results) => send_result(&results, SpillResult::Read(self.read(segment))),
            DiskJob::Remove(segment) => self.remove(segment),
            DiskJob::Settle(done) => {
                self.flush_and_sync();
                let _ = done.send(());
            }
        }
    }

    fn write(&mut self, segment: SegmentId) {
        let path = self.path(segment);
        let mut appends = self.unwritten.remove(&segment).unwrap_or_default();
        while let Some(append) = appends.pop_front() {
            if let Err(error) = self.append(&path, append.at, &append.chunk) {
                let why = format!(
                    "cannot write {}: {error}; messages wait in memory and are dropped when the buffer is full: make room on the disk",
                    path.display()
                );
                send_result(&append.results, SpillResult::Refused(why));
                appends.push_front(append);
                self.unwritten.insert(segment, appends);
                return;
            }
            send_result(&append.results, SpillResult::Written(append.chunk.len()));
        }
    }

    fn append(&mut self, path: &Path, at: u64, chunk: &[u8]) -> io::Result<()> {
        let dir = path.parent().unwrap_or(path);
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let disk = rustix::fs::statvfs(dir)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(chunk.len() as u64) < self.free_bytes_min {
            let why =
                format!("the last {} MiB of the disk are reserved for the cluster state", self.free_bytes_min >> 20);
            return Err(io::Error::new(ErrorKind::StorageFull, why));
        }
        File::options().write(true).create(true).truncate(at == 0).mode(0o600).open(path)?.write_all_at(chunk, at)?;
        // A new file survives a power loss only if the three directories above it are synced too.
        self.unsynced.extend(path.ancestors().take(if at == 0 { 4 } else { 1 }).map(Path::to_owned));
        Ok(())
    }

    fn read(&self, segment: SegmentId) -> Result<Bytes, String> {
        let path = self.path(segment);
        let unwritten = self.unwritten.get(&segment);
        let is_in_memory = unwritten.and_then(VecDeque::front).is_some_and(|first| first.at == 0);
        let read = if is_in_memory { Ok(Vec::new()) } else { default_if_not_found(fs::read(&path)) };
        let mut bytes = read.map_err(|error| {
            format!(
                "cannot read {}: {error}; the stream waits until you fix the cause, or remove the file to continue with a gap",
                path.display()
            )
        })?;
        for append in unwritten.into_iter().flatten() {
            bytes.resize(append.at as usize, 0);
            bytes.extend_from_slice(&append.chunk);
        }
        Ok(bytes.into())
    }

    fn remove(&mut self, segment: SegmentId) {
        for append in self.unwritten.remove(&segment).into_iter().flatten() {
            send_result(&append.results, SpillResult::Written(append.chunk.len()));
        }
        let path = self.path(segment);
        if let Err(error) = default_if_not_found(fs::remove_file(&path)) {
            tracing::warn!(path = %path.display(), %error, "spill.not_removed");
        }
        // Fails while the directory holds other segments.
        if let Some(directory) = path.parent() {
            let _ = fs::remove_dir(directory);
        }
    }

    fn flush_and_sync(&mut self) {
        for segment in self.unwritten.keys().copied().collect::<Vec<_>>() {
            self.write(segment);
        }
        for path in std::mem::take(&mut self.unsynced) {
            // Checksums detect any data that a failed sync loses.
            if let Err(error) = default_if_not_found(File::open(&path).and_then(|file| file.sync_data())) {
                tracing::error!(path = %path.display(), %error, "spill.not_synced");
            }
        }
    }

    fn path(&self, segment: SegmentId) -> PathBuf {
        self.dir.join(name(segment.stream.0)).join(name(segment.number))
    }
}

/// Returns the file name for a stream id or segment number. Part of the stored format.
pub(super) fn name(number: u64) -> String {
    format!("{number:016x}")
}

/// Lists the entries of a directory that are named by [`name`]. Other entries are ignored.
fn numbered(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    let number = |text: &str| u64::from_str_radix(text, 16).ok().filter(|number| name(*number) == text);
    Ok(paths.into_iter().filter_map(|path| Some((number(path.file_name()?.to_str()?)?, path))).collect())
}

fn default_if_not_found<T: Default>(result: io::Result<T>) -> io::Result<T> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) })
}

fn send_result(results: &UnboundedSender<SpillResult>, result: SpillResult) {
    // The send fails only if the stream has left.
    let _ = results.send(result);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_refused_by_a_full_disk_is_read_from_memory_and_written_when_there_is_space() {
        let dir = tempfile::tempdir().unwrap();
        let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
        let mut disk = SpillDisk::new(dir.path().to_owned(), 0);
        let segment = SegmentId { stream: StreamId(1), number: 0 };
        let append = |at, chunk: &'static str| {
            DiskJob::Append(segment, Append { at, chunk: chunk.into(), results: sender.clone() })
        };
        disk.work(append(0, "one "));
        assert_eq!(results.try_recv(), Ok(SpillResult::Written(4)));
        disk.free_bytes_min = u64::MAX;
        disk.work(append(4, "two"));
        assert!(matches!(results.try_recv(), Ok(SpillResult::Refused(why)) if why.contains("make room")));
        assert_eq!(fs::read(disk.path(segment)).unwrap(), b"one ");
        assert_eq!(disk.read(segment), Ok("one two".into()));
        disk.free_bytes_min = 0;
        disk.flush_and_sync();
        assert_eq!(results.try_recv(), Ok(SpillResult::Written(3)));
        assert_eq!(fs::read(disk.path(segment)).unwrap(), b"one two");
    }

    #[test]
    fn a_missing_file_reads_as_empty_and_an_unreadable_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SpillDisk::new(dir.path().to_owned(), 0);
        let segment = SegmentId { stream: StreamId(1), number: 0 };
        assert_eq!(disk.read(segment), Ok(Bytes::new()));
        fs::create_dir_all(disk.path(segment)).unwrap();
        assert!(disk.read(segment).is_err_and(|why| why.contains("remove the file")));
    }
}
