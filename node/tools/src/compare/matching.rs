//! Pairs the equal records of two topics. Pure.

use std::ops::Range;

/// A record, ordered by content and then by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seen {
    pub(super) digest: u128,
    pub(super) time_ms: i64,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

/// The result for one window of time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Matching {
    /// The first topic's records that have a counterpart.
    pub(super) pairs: usize,
    /// The records of each topic that have no counterpart, the oldest first.
    pub(super) unmatched: [Vec<Seen>; 2],
}

/// Pairs each record with at most one equal record of the other topic whose time differs by at most `skew_ms`, so that
/// real repeats count. Records outside the window serve only as counterparts.
pub(super) fn pair(mut topics: [Vec<Seen>; 2], window: &Range<i64>, skew_ms: i64) -> Matching {
    topics.iter_mut().for_each(|records| records.sort_unstable());
    let inside = |side: usize| topics[side].iter().filter(|record| window.contains(&record.time_ms));
    // One topic at a time, so that no record outside the window takes the counterpart of one inside.
    let unmatched = [0, 1].map(|side| without_counterpart(inside(side), &topics[1 - side], skew_ms));
    Matching { pairs: inside(0).count() - unmatched[0].len(), unmatched }
}

/// Gives each record the oldest free counterpart, and returns those that get none. Both inputs are sorted.
fn without_counterpart<'a>(records: impl Iterator<Item = &'a Seen>, others: &[Seen], skew_ms: i64) -> Vec<Seen> {
    let mut others = others.iter().peekable();
    let lacks_one = |record: &&Seen| {
        while others.next_if(|it| (it.digest, it.time_ms) < (record.digest, record.time_ms - skew_ms)).is_some() {}
        others.next_if(|it| (it.digest, it.time_ms) <= (record.digest, record.time_ms + skew_ms)).is_none()
    };
    let mut unmatched: Vec<Seen> = records.filter(lacks_one).copied().collect();
    unmatched.sort_unstable_by_key(|it| (it.time_ms, it.offset));
    unmatched
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of pairs and the times of the unmatched records, for a window of 100..200 and a skew of 10.
    fn result(topics: [&[(u128, i64)]; 2]) -> (usize, [Vec<i64>; 2]) {
        let seen = |&(digest, time_ms): &(u128, i64)| Seen { digest, time_ms, partition: 0, offset: 0 };
        let found = pair(topics.map(|records| records.iter().map(seen).collect()), &(100..200), 10);
        (found.pairs, found.unmatched.map(|records| records.iter().map(|it| it.time_ms).collect()))
    }

    #[test]
    fn a_repeat_needs_a_counterpart_of_its_own_within_the_skew() {
        assert_eq!(result([&[(1, 110), (1, 111), (2, 120)], &[(2, 115), (1, 112)]]), (2, [vec![111], vec![]]));
        assert_eq!(result([&[(1, 110)], &[(1, 121), (2, 110)]]), (0, [vec![110], vec![110, 121]]));
    }

    #[test]
    fn the_edges_of_the_window_make_no_difference() {
        assert_eq!(result([&[(1, 101), (2, 205), (3, 95)], &[(1, 95), (2, 199), (4, 200)]]), (1, [vec![], vec![]]));
        assert_eq!(result([&[(1, 95), (1, 101)], &[(1, 101)]]), (1, [vec![], vec![]]));
    }
}
