//! The two files beside the output: the committed state, and the journal of the batch that is being appended.
//!
//! Both consist of a header line (format, length and hash of the rest), a line of JSON, and lines of output.

use std::{collections::BTreeMap, os::unix::fs::FileExt};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    TaskError,
    file::{
        directory::{Directory, Opened, failure},
        identity::Identity,
    },
};

const STATE_SUFFIX: &str = ".twinfeed-state";
const NEW_STATE_SUFFIX: &str = ".twinfeed-new";
pub(super) const JOURNAL_SUFFIX: &str = ".twinfeed-journal";
const FORMAT: &str = "twinfeed-file-sink-1";
/// Far above any batch. It keeps a foreign file of this name from exhausting the memory.
const SIDE_FILE_BYTES_MAX: usize = 1 << 30;
/// Side files hold records, so only the node's user may read them.
pub(super) const PRIVATE: Mode = Mode::RUSR.union(Mode::WUSR);

pub(in crate::file) fn is_side_file(name: &str) -> bool {
    name.starts_with('.') && [STATE_SUFFIX, NEW_STATE_SUFFIX, JOURNAL_SUFFIX].iter().any(|it| name.ends_with(it))
}

/// The next offset and the fingerprint, by topic and partition.
pub(super) type Positions = BTreeMap<String, BTreeMap<i32, (i64, i64)>>;

/// What is committed. Persisted.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// Counts the batches, and so tells whether the one in the journal is committed.
    pub(super) sequence: u64,
    /// The connector that opened the file last.
    pub(super) writer: String,
    /// By the name of the connector.
    pub(super) positions: BTreeMap<String, Positions>,
}

/// Where a batch is about to be appended. Persisted.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Intent {
    pub(super) file: Identity,
    /// The length of the file before the batch.
    pub(super) start: u64,
    /// The fingerprint of the content before `start`.
    pub(super) fingerprint: String,
    /// The state after the batch.
    pub(super) next: State,
}

fn encode(head: &impl Serialize, lines: &[u8]) -> Vec<u8> {
    let head = serde_json::to_vec(head).expect("the keys of all maps are strings or numbers");
    let body = [&head, b"\n".as_slice(), lines].concat();
    [format!("{FORMAT} {} {:016x}\n", body.len(), xxh3_64(&body)).as_bytes(), &body].concat()
}

/// Returns None if the content is incomplete or damaged. Bytes after its end are left from a longer, earlier content.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, Vec<u8>)> {
    let (header, rest) = first_line(bytes)?;
    let (length, hash) = std::str::from_utf8(header).ok()?.strip_prefix(FORMAT)?.trim_start().split_once(' ')?;
    let body = rest.get(..length.parse().ok()?).filter(|body| u64::from_str_radix(hash, 16) == Ok(xxh3_64(body)))?;
    let (head, lines) = first_line(body)?;
    Some((serde_json::from_slice(head).ok()?, lines.to_vec()))
}

fn first_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

fn write(file: &Opened, bytes: &[u8]) -> Result<(), TaskError> {
    file.file.write_all_at(bytes, 0).map_err(|error| failure("write", &file.path, error))?;
    file.sync()
}

/// Returns the state, and the lines that its positions include but that are still to be appended.
pub(super) fn read_state(directory: &Directory) -> Result<Option<(State, Vec<u8>)>, TaskError> {
    let Some(file) = directory.open(&directory.hidden_name(STATE_SUFFIX), OFlags::RDONLY)? else { return Ok(None) };
    decode(&file.read(0, SIDE_FILE_BYTES_MAX)?).map(Some).ok_or_else(|| {
        TaskError::Blocked(format!(
            "{} is damaged or from a newer version, so it is unknown which records were written; restore it, \
             or delete it to continue from the consumer group's offsets, which may repeat records",
            file.path.display()
        ))
    })
}

/// Writes the next state under a temporary name. It has no effect before [`publish_state`].
pub(super) fn prepare_state(directory: &Directory, state: &State, owed: &[u8]) -> Result<(), TaskError> {
    let name = directory.hidden_name(NEW_STATE_SUFFIX);
    directory.remove(&name)?;
    write(&directory.create(&name, OFlags::WRONLY | OFlags::EXCL, PRIVATE)?, &encode(state, owed))
}

/// Replaces the state with the prepared one, atomically and durably.
pub(super) fn publish_state(directory: &Directory) -> Result<(), TaskError> {
    directory.rename(&directory.hidden_name(NEW_STATE_SUFFIX), &directory.hidden_name(STATE_SUFFIX))?;
    directory.sync()
}

/// Returns None if the journal is empty or incomplete, in which case no byte of its batch was appended.
pub(super) fn read_journal(journal: &Opened) -> Result<Option<(Intent, Vec<u8>)>, TaskError> {
    Ok(decode(&journal.read(0, SIDE_FILE_BYTES_MAX)?))
}

pub(super) fn write_journal(journal: &Opened, intent: &Intent, lines: &[u8]) -> Result<(), TaskError> {
    write(journal, &encode(intent, lines))
}
