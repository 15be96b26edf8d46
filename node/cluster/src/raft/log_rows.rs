//! The persisted layout of the Raft log in sled. Pure encoding and decoding; `log_store` does the IO.
//!
//! | tree | key | value |
//! |---|---|---|
//! | `log` | index (u64) ++ part (u32), big endian | part 0: number of parts (u32, big endian) ++ JSON, maybe sealed; others: the rest |
//! | `meta` | `layout` | `1` |
//! | `meta` | `node_id` | decimal |
//! | `meta` | `vote` | JSON of the vote |
//! | `meta` | `purged` | JSON of the last purged log id |
//! | `meta` | `committed` | JSON of a log id known to be committed; only a hint, it may be stale |
//!
//! Persisted: never change what a key or a value means; a new layout gets a new number.

use super::{
    seal::{Seal, UnsealError, Unsealed},
    type_config::Entry,
};

pub(super) const LAYOUT: &[u8] = b"1";
pub(super) const LAYOUT_KEY: &str = "layout";
pub(super) const NODE_ID_KEY: &str = "node_id";
pub(super) const VOTE_KEY: &str = "vote";
pub(super) const PURGED_KEY: &str = "purged";
pub(super) const COMMITTED_KEY: &str = "committed";

/// Maximum value size in bytes. sled writes any page above 128 KiB to a separate file that it never syncs; a page holds
/// up to 17 rows, so rows of this size keep every page well below that.
const ROW_BYTES_MAX: usize = 4096;

/// A key and its value.
pub(super) type Row = ([u8; 12], Vec<u8>);

/// An entry that cannot be encoded as rows, or rows that do not form a whole entry.
#[derive(Debug, thiserror::Error)]
pub(super) enum RowError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    TooManyParts(#[from] std::num::TryFromIntError),
    #[error("log entry {index} is truncated: {missing} of {parts} parts are missing")]
    Truncated { index: u64, missing: u32, parts: u32 },
}

/// Returns the key of one part of an entry.
pub(super) fn key(index: u64, part: u32) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&index.to_be_bytes());
    key[8..].copy_from_slice(&part.to_be_bytes());
    key
}

/// Returns the rows of one entry, parts in order.
pub(super) fn encode(entry: &Entry, seal: &Seal) -> Result<Vec<Row>, RowError> {
    let index = entry.log_id.index;
    let json = serde_json::to_vec(entry)?;
    let mut bytes = vec![0; 4];
    bytes.extend_from_slice(&seal.seal(&index.to_be_bytes(), &json));
    let parts = u32::try_from(bytes.len().div_ceil(ROW_BYTES_MAX))?;
    bytes[..4].copy_from_slice(&parts.to_be_bytes());
    Ok((0..).zip(bytes.chunks(ROW_BYTES_MAX)).map(|(part, row)| (key(index, part), row.to_vec())).collect())
}

/// Collects rows in key order into entries.
pub(super) struct Decoder<'a> {
    seal: &'a Seal,
    /// The last entry was not sealed with the current key.
    pub(super) is_outdated: bool,
    index: u64,
    parts: u32,
    parts_missing: u32,
    stored: Vec<u8>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(seal: &'a Seal) -> Self {
        Self { seal, is_outdated: false, index: 0, parts: 0, parts_missing: 0, stored: Vec::new() }
    }

    /// Takes the next row; returns an entry when it is complete.
    ///
    /// # Errors
    /// When the rows are damaged, or sealed with an unknown key.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Entry>, UnsealError> {
        let damaged = |why: String| UnsealError::Damaged(why);
        let (index, part) = split_key(key).map_err(damaged)?;
        if self.parts_missing == 0 {
            let first = value.split_first_chunk();
            let (parts, stored) = first.ok_or_else(|| damaged("a log row is too short".to_owned()))?;
            self.index = index;
            self.parts = u32::from_be_bytes(*parts);
            self.parts_missing = self.parts;
            self.stored = stored.to_vec();
        } else {
            self.stored.extend_from_slice(value);
        }
        if index != self.index || self.parts_missing == 0 || part != self.parts - self.parts_missing {
            return Err(damaged(format!("part {part} of log entry {index} is out of place: rows are missing")));
        }
        self.parts_missing -= 1;
        if self.parts_missing > 0 {
            return Ok(None);
        }
        let Unsealed { plain, is_outdated } = self.seal.open(&index.to_be_bytes(), std::mem::take(&mut self.stored))?;
        self.is_outdated = is_outdated;
        let entry = serde_json::from_slice::<Entry>(&plain);
        let entry = entry.map_err(|e| damaged(format!("log entry {index} cannot be decoded: {e}")))?;
        if entry.log_id.index != index {
            return Err(damaged(format!("the row of log entry {index} holds entry {}", entry.log_id.index)));
        }
        Ok(Some(entry))
    }

    /// Checks that the rows pushed so far form complete entries.
    pub(super) fn finish(&self) -> Result<(), RowError> {
        if self.parts_missing == 0 {
            return Ok(());
        }
        Err(RowError::Truncated { index: self.index, missing: self.parts_missing, parts: self.parts })
    }
}

fn split_key(key: &[u8]) -> Result<(u64, u32), String> {
    let whole: Option<(&[u8; 8], &[u8])> = key.split_first_chunk();
    let parts = whole.and_then(|(index, part)| Some((index, <[u8; 4]>::try_from(part).ok()?)));
    let (index, part) = parts.ok_or_else(|| format!("a log key has {} bytes instead of 12", key.len()))?;
    Ok((u64::from_be_bytes(*index), u32::from_be_bytes(part)))
}
