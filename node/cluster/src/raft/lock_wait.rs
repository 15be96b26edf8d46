//! Waits for the locks of a data directory, which an exiting process may still hold.

use std::{
    thread,
    time::{Duration, Instant},
};

/// A killed process keeps its locks until the kernel has torn it down, and a forked child shares them until it calls
/// `exec`, so a held lock may be free within milliseconds.
const WAIT_MAX: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Calls `take` until its result is not `held`, at most for `WAIT_MAX`, and returns the last result. Blocks.
pub(super) fn wait_for_lock<T>(mut take: impl FnMut() -> T, held: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let result = take();
        if !held(&result) || Instant::now() > deadline {
            return result;
        }
        thread::sleep(RETRY_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_acquired_once_it_is_released() {
        let mut attempts = 0;
        let taken = wait_for_lock(
            || {
                attempts += 1;
                attempts > 3
            },
            |taken| !taken,
        );
        assert!(taken);
        assert_eq!(attempts, 4);
    }
}
