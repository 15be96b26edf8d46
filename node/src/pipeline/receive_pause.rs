//! Finds the pause after which a topic's receive times may be wrong. A frozen owner reads its socket's backlog when it
//! resumes, and stamps those old messages with the current time. If it commits only some of them before it is replaced,
//! the topic seems to reach further than it does. Pure.

use std::ops::Range;

/// Shorter pauses are within the margin of a gap.
const PAUSE_MS_MIN: u64 = 1_000;

/// Returns the earliest pause in the receive times that is longer than the time since it ended. After that time, its
/// backlog has been read. The pause may also be a silence of the feed, which only another subscription can tell.
pub(super) fn last_pause(mut received_ms: Vec<u64>) -> Option<Range<u64>> {
    received_ms.sort_unstable();
    let last_ms = *received_ms.last()?;
    let mut pauses = received_ms.windows(2).map(|pair| pair[0]..pair[1]);
    pauses.find(|pause| pause.end - pause.start >= PAUSE_MS_MIN.max(last_ms - pause.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_until_as_much_time_has_passed_again() {
        assert_eq!(last_pause(vec![]), None);
        assert_eq!(last_pause(vec![100, 1_099, 1_100]), None);
        assert_eq!(last_pause(vec![9_000, 100, 9_001, 200]), Some(200..9_000), "partitions are read in any order");
        assert_eq!(last_pause(vec![100, 9_000, 10_500]), Some(100..9_000), "the backlog may span a later pause");
        assert_eq!(last_pause(vec![100, 1_100, 1_700, 2_300]), None);
    }
}
