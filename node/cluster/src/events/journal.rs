//! The event journal: keeps loss events, which report possibly missing messages, on disk so that they survive a restart
//! of one node or all. It is one file of JSON lines, `<data_dir>/events.jsonl`, bounded like the event log. A dedicated
//! job appends and syncs, never the code that reports an event. Unreadable lines are skipped and counted.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use twinfeed_model::{event::NumberedEvent, ids::NodeId};
use twinfeed_runtime::supervise::JobError;

use super::{
    log::{EventLog, Unwritten},
    store::{EvictedEvents, LOSSES_BYTES_MAX},
};

const FILE: &str = "events.jsonl";
/// The size at which the file is rewritten. JSON is larger than the log's own byte count, and the further margin avoids
/// a rewrite for every event.
const FILE_BYTES_MAX: u64 = 4 * LOSSES_BYTES_MAX as u64;
/// Delay before retrying a failed write, for example on a full disk.
const RETRY: Duration = Duration::from_secs(5);

/// One line of the file. Persisted: never rename a field.
#[derive(Debug, Default, Serialize, Deserialize)]
struct JournalLine {
    /// Marks the start of a process, or of a rewritten file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    begins: Option<JournalHeader>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event: Option<NumberedEvent>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct JournalHeader {
    life: u64,
    forgotten: EvictedEvents,
}

/// The journal's writer. Run it as a supervised job.
#[derive(Debug)]
pub struct Journal {
    log: EventLog,
    file: JournalFile,
}

/// Restores the events of this node's earlier incarnations, and starts a new one with a higher number. Blocks. An
/// unusable journal never stops the node: the error is logged and the write is retried.
pub fn open(data_dir: &Path, me: NodeId, now_ms: u64) -> (EventLog, Journal) {
    let path = data_dir.join(FILE);
    let mut read = Contents::default();
    match tail(&path) {
        Ok(bytes) => read = Contents::of(&bytes),
        Err(error) => {
            // Move the file aside instead of overwriting it: an operator may still be able to read it.
            let aside = fs::rename(&path, path.with_extension("unreadable"));
            tracing::error!(path = %path.display(), %error, put_aside = aside.is_ok(), "events.unreadable");
            read.damaged = 1;
        }
    }
    if read.damaged > 0 {
        tracing::error!(path = %path.display(), lines = read.damaged, "events.damaged");
        read.forgotten.losses += read.damaged;
    }
    // Using the clock keeps incarnation numbers increasing even if the file was deleted.
    let log = EventLog::new(me, now_ms.max(read.life.saturating_add(1)));
    log.restore(read.events, read.forgotten);
    // Rewrite now, so that damage is not counted twice and the next incarnation sees this one's number.
    log.want_rewrite();
    let mut journal = Journal { log: log.clone(), file: JournalFile { path, open: None, bytes: 0 } };
    journal.file.write_all_of(&log);
    (log, journal)
}

impl Journal {
    /// Writes new events until `stop`, and then the remaining ones.
    ///
    /// # Errors
    /// When the blocking write job panics or is cancelled. Write errors are logged and retried.
    pub async fn run(self, stop: CancellationToken) -> Result<(), JobError> {
        let Self { log, mut file } = self;
        let mut added = log.added();
        loop {
            let stopping = stop.is_cancelled();
            added.mark_unchanged();
            let of = log.clone();
            let written;
            (file, written) = tokio::task::spawn_blocking(move || {
                let written = file.write_all_of(&of);
                (file, written)
            })
            .await?;
            if stopping {
                return Ok(());
            }
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep(RETRY), if !written => {}
                // Cannot fail: this job keeps the log alive.
                _ = added.changed(), if written => {}
            }
        }
    }
}

#[derive(Debug)]
struct JournalFile {
    path: PathBuf,
    open: Option<File>,
    bytes: u64,
}

impl JournalFile {
    /// Writes the log's unwritten events. Returns false on failure, in which case the next call writes them again.
    fn write_all_of(&mut self, log: &EventLog) -> bool {
        let outcome = match log.unwritten() {
            Unwritten::Lines(lines) if lines.is_empty() => Ok(()),
            Unwritten::Lines(lines) => self.append(&lines),
            Unwritten::All { all, forgotten } => {
                self.replace(JournalHeader { life: log.incarnation(), forgotten }, &all)
            }
        };
        if let Err(error) = &outcome {
            tracing::error!(path = %self.path.display(), %error, "events.unwritten: a restart would lose these events");
        }
        // After a failure the file may end in a partial line.
        if outcome.is_err() || self.bytes > FILE_BYTES_MAX {
            log.want_rewrite();
        }
        outcome.is_ok()
    }

    fn append(&mut self, events: &[Arc<NumberedEvent>]) -> io::Result<()> {
        let text = lines(events)?;
        let file = self.open.as_mut().ok_or_else(|| io::Error::other("the file is not open"))?;
        file.write_all(&text)?;
        self.bytes += text.len() as u64;
        file.sync_data()
    }

    /// Replaces the file atomically: a power failure leaves either the old or the new file intact.
    fn replace(&mut self, begins: JournalHeader, events: &[Arc<NumberedEvent>]) -> io::Result<()> {
        self.open = None;
        let mut text = line(&JournalLine { begins: Some(begins), event: None })?;
        text.extend(lines(events)?);
        let beside = self.path.with_extension("tmp");
        // Events name servers and topics, so only the owner of the data directory may read them.
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
        file.write_all(&text)?;
        file.sync_all()?;
        fs::rename(&beside, &self.path)?;
        File::open(self.path.parent().unwrap_or(Path::new(".")))?.sync_all()?;
        self.bytes = text.len() as u64;
        self.open = Some(file);
        Ok(())
    }
}

fn line(line: &JournalLine) -> io::Result<Vec<u8>> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    Ok(text)
}

fn lines(events: &[Arc<NumberedEvent>]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for event in events {
        text.extend(line(&JournalLine { begins: None, event: Some(NumberedEvent::clone(event)) })?);
    }
    Ok(text)
}

/// Reads the end of the file, up to the most that this node could have written. A missing file is empty.
fn tail(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let most = 2 * FILE_BYTES_MAX;
    let excess = file.metadata()?.len().saturating_sub(most);
    file.seek(SeekFrom::Start(excess))?;
    let mut bytes = Vec::new();
    file.take(most).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The parsed contents of a journal file.
#[derive(Debug, Default)]
struct Contents {
    events: Vec<NumberedEvent>,
    life: u64,
    forgotten: EvictedEvents,
    damaged: u64,
}

impl Contents {
    fn of(bytes: &[u8]) -> Self {
        let mut contents = Self::default();
        for text in bytes.split(|byte| *byte == b'\n').filter(|text| !text.is_empty()) {
            match serde_json::from_slice::<JournalLine>(text) {
                Ok(JournalLine { begins: Some(begins), .. }) => {
                    contents.life = contents.life.max(begins.life);
                    contents.forgotten = begins.forgotten;
                }
                Ok(JournalLine { event: Some(event), .. }) => {
                    contents.events.push(event);
                }
                Ok(JournalLine { begins: None, event: None }) | Err(_) => contents.damaged += 1,
            }
        }
        contents
    }
}

#[cfg(test)]
#[path = "journal_test.rs"]
mod tests;
