//! Files that must outlive a failed test. A test cannot know that it will fail or be timed out, so it always leaves them in the
//! directory `TWINFEED_TEST_EVIDENCE`, and `.config/run-test` removes that after a pass.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// Returns the directory, if this test has one.
pub fn directory() -> Option<PathBuf> {
    let directory = PathBuf::from(env::var_os("TWINFEED_TEST_EVIDENCE")?);
    fs::create_dir_all(&directory).expect("TWINFEED_TEST_EVIDENCE names a writable directory");
    Some(directory)
}

/// Links a log into the directory, so that it is kept when its own temporary directory is removed.
pub fn keep_log(log: &Path) {
    let Some(directory) = directory().filter(|directory| !log.starts_with(directory)) else { return };
    let name = log.strip_prefix(env::temp_dir()).unwrap_or(log).to_string_lossy().replace('/', "-");
    // The log of a process that is started again is linked already.
    let _ = fs::hard_link(log, directory.join(name.trim_start_matches(['.', '-'])));
}
