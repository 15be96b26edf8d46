//! Jars and their contents, fetched once by Maven.

use std::{path::PathBuf, process::Command};

use anyhow::Result;

use crate::cache;

/// Returns the cache directory `name`. The first call on a machine populates it by running Maven with these arguments.
///
/// # Errors
/// If there is no cache directory, Maven is missing, or the download fails.
pub fn fetched(name: &str, arguments: &[&str]) -> Result<PathBuf> {
    cache::filled(name, |directory| {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B"]).args(arguments).arg(format!("-DoutputDirectory={}", directory.display()));
        // No pom.xml applies in that directory, and Maven's leftovers are removed with it on failure.
        cache::run(maven.current_dir(directory))
    })
}
