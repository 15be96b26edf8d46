//! Finds out how much of an interrupted batch reached the file, and removes a part of one where that harms nothing else.

use rustix::fs::OFlags;

use super::side_files::Intent;
use crate::{
    TaskError,
    file::{
        directory::{Directory, Opened},
        identity::Sample,
        rotated,
    },
};

/// How much another program may have appended between the sink's look at the file and its write, for the batch to be found.
const FOREIGN_BYTES_MAX: usize = 1 << 20;

/// Returns whether `tail`, the end of a file, holds nothing but bytes of `batch`. After a power loss, blocks that were not
/// written read as NUL.
fn is_only_batch(tail: &[u8], batch: &[u8]) -> bool {
    tail.len() <= batch.len() && tail.iter().zip(batch).all(|(found, written)| found == written || *found == 0)
}

/// Returns the length of the whole lines at the start of `batch` that are in `tail`.
fn written_length(tail: &[u8], batch: &[u8]) -> usize {
    let mut line_starts = (0..tail.len()).filter(|at| *at == 0 || tail[at - 1] == b'\n');
    if line_starts.any(|at| tail[at..].starts_with(batch)) {
        return batch.len();
    }
    let common = tail.iter().zip(batch).take_while(|(found, written)| found == written).count();
    batch[..common].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)
}

/// Returns what follows the start of the batch, or None if the file no longer has its earlier content.
fn read_tail(file: &Opened, intent: &Intent, batch: &[u8]) -> Result<Option<Vec<u8>>, TaskError> {
    let is_intact = Sample::matches(file, intent.start, &intent.fingerprint)?;
    is_intact.then(|| file.read(intent.start, batch.len() + FOREIGN_BYTES_MAX)).transpose()
}

/// Removes the batch or a part of it from the end of the file. Returns false if anything else is there.
pub(super) fn undo(file: &Opened, intent: &Intent, batch: &[u8]) -> Result<bool, TaskError> {
    match read_tail(file, intent, batch)? {
        Some(tail) if tail.is_empty() => file.sync().map(|()| true),
        Some(tail) if is_only_batch(&tail, batch) => file.cut(intent.start).map(|()| true),
        _ => Ok(false),
    }
}

/// Returns how many bytes of the batch are durably written and stay so. `journal_us` is when the batch began.
pub(super) fn settle(
    directory: &Directory,
    output: &Opened,
    intent: &Intent,
    batch: &[u8],
    journal_us: u64,
) -> Result<usize, TaskError> {
    let original = if output.identity == intent.file {
        Some(output.duplicate()?)
    } else {
        let renamed = directory.siblings(|entry| entry.identity == intent.file)?;
        renamed.first().map(|entry| directory.open_entry(entry, OFlags::RDWR)).transpose()?
    };
    if let Some(file) = &original
        && let Some(tail) = read_tail(file, intent, batch)?
        // An empty file looks the same before the batch and after a truncation, so only a copy can tell.
        && (intent.start > 0 || !tail.is_empty())
    {
        let written = written_length(&tail, batch);
        if written < batch.len() && undo(file, intent, batch)? {
            return Ok(0);
        }
        return file.sync().map(|()| written);
    }
    // The batch may live on in a copy. The sink did not write a copy, and so never shortens it.
    let copies = directory
        .siblings(|entry| entry.time_us() >= journal_us && rotated::rank(&directory.file, &entry.name).is_some())?;
    let mut written = 0;
    for entry in copies.iter().map(Some).chain([None]) {
        let file = entry.map_or_else(|| output.duplicate(), |entry| directory.open_entry(entry, OFlags::RDONLY))?;
        if let Some(tail) = read_tail(&file, intent, batch)? {
            written = written.max(written_length(&tail, batch));
            file.sync()?;
        }
    }
    Ok(written)
}
