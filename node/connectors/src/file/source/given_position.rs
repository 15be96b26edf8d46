//! Finds the line at which to continue from a position that an operator or Kafka Connect has set. An operator counts
//! bytes. Connect counts UTF-16 code units, so its position falls short in a file that is not ASCII.

use crate::{TaskError, file::directory::Opened};

const READ_BYTES: usize = 1 << 20;

/// What a given position means in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A line starts at that byte, or the file is shorter.
    Bytes,
    /// A line starts after that many characters, which is at this byte.
    Characters(u64),
    /// A line starts at that byte, and another one after that many characters.
    Either,
    /// It is inside a line, however it is counted.
    InsideLine,
}

/// Reads the file up to the position.
pub(super) fn meaning(file: &Opened, position: u64) -> Result<Meaning, TaskError> {
    let starts_line = |at: u64| file.read(at - 1, 1).map(|before| matches!(before[..], [] | [b'\n' | b'\r']));
    let as_characters = match byte_after_characters(file, position)? {
        Some(at) if at != position && starts_line(at)? => Some(at),
        _ => None,
    };
    Ok(match (starts_line(position)?, as_characters) {
        (true, None) => Meaning::Bytes,
        (true, Some(_)) => Meaning::Either,
        (false, Some(at)) => Meaning::Characters(at),
        (false, None) => Meaning::InsideLine,
    })
}

/// Returns the byte after the one that begins the last of this many UTF-16 code units; None if the file is shorter.
fn byte_after_characters(file: &Opened, mut left: u64) -> Result<Option<u64>, TaskError> {
    let mut at = 0;
    loop {
        let bytes = file.read(at, READ_BYTES)?;
        if bytes.is_empty() {
            return Ok(None);
        }
        for byte in bytes.iter() {
            at += 1;
            left = left.saturating_sub(match byte {
                0x80..=0xBF => 0,
                0xF0.. => 2,
                _ => 1,
            });
            if left == 0 {
                return Ok(Some(at));
            }
        }
    }
}
