//! Splits bytes into lines.

use serde::{Deserialize, Serialize};

/// Eight times Kafka's default limit for a record. It bounds the memory of a task.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;

const UTF8_BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Bytes at the position that are not delivered. Persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Skip {
    /// The rest of a line that was reported as too long.
    Line,
    /// The NUL bytes that a truncated file starts with if its writer continues at its old position.
    Hole,
}

/// Bytes of a file, and what surrounds them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Chunk<'a> {
    pub(super) bytes: &'a [u8],
    /// None at the start of the file.
    pub(super) previous: Option<u8>,
    pub(super) skip: Option<Skip>,
    /// True if nothing will ever follow, so that an unfinished line is delivered.
    pub(super) is_final: bool,
}

#[derive(Debug)]
pub(super) struct Line<'a> {
    /// Its position in the chunk.
    pub(super) start: usize,
    /// Without the line end. If it is longer than [`LINE_BYTES_MAX`], it may be only the start of the line.
    pub(super) bytes: &'a [u8],
}

#[derive(Debug)]
pub(super) struct Split<'a> {
    pub(super) lines: Vec<Line<'a>>,
    /// The number of bytes that are done.
    pub(super) consumed: usize,
    pub(super) skip: Option<Skip>,
}

/// Returns whether a file that starts with these bytes is in UTF-16 or UTF-32.
pub(super) fn is_wide_encoding(head: &[u8]) -> bool {
    matches!(head, [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [0, 0, 0xFE, 0xFF, ..])
}

/// Returns the first lines of a chunk. A line ends at LF, CRLF or CR.
pub(super) fn split(chunk: Chunk<'_>, lines_max: usize) -> Split<'_> {
    let Chunk { bytes, previous, mut skip, is_final } = chunk;
    let mut start = match previous {
        None if bytes.starts_with(UTF8_BYTE_ORDER_MARK) => UTF8_BYTE_ORDER_MARK.len(),
        // The line was delivered at its CR, before this LF was written.
        Some(b'\r') if bytes.starts_with(b"\n") => 1,
        _ => 0,
    };
    if skip == Some(Skip::Hole) {
        start += bytes[start..].iter().take_while(|byte| **byte == 0).count();
        skip = skip.filter(|_| start == bytes.len());
    }
    let mut lines = Vec::new();
    while start < bytes.len() && lines.len() < lines_max {
        let rest = &bytes[start..];
        let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        if end.is_none() && !is_final && skip.is_none() && rest.len() <= LINE_BYTES_MAX {
            break;
        }
        if skip.is_none() {
            lines.push(Line { start, bytes: &rest[..end.unwrap_or(rest.len())] });
        }
        let is_overlong = skip.is_some() || rest.len() > LINE_BYTES_MAX;
        skip = (end.is_none() && is_overlong).then_some(Skip::Line);
        start += end.map_or(rest.len(), |end| end + if rest[end..].starts_with(b"\r\n") { 2 } else { 1 });
    }
    Split { lines, consumed: start, skip }
}
