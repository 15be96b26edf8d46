//! Reads the captures of real feeds that a benchmark is given.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, ensure};

/// Returns the JSON messages of a file that has one on each line, possibly after a time.
pub(super) fn messages(path: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let messages: Vec<_> = text.lines().filter_map(|line| Some(line[line.find(['{', '['])?..].to_owned())).collect();
    ensure!(!messages.is_empty(), "{} has no JSON message", path.display());
    Ok(messages)
}
