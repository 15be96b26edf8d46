//! A set of numbers or milliseconds, stored as the ranges that it consists of.

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

/// It is stored as a list of pairs, each with the start of a range and its exclusive end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub struct Intervals {
    /// The end of each range by its start. The ranges neither overlap nor touch.
    ends: BTreeMap<u64, u64>,
}

impl Intervals {
    pub fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        if let Some(mut last) = self.ends.last_entry().filter(|last| *last.get() == start) {
            *last.get_mut() = end;
            return;
        }
        while let Some((first, after)) = self.ends.range(..=end).next_back().map(|(first, after)| (*first, *after))
            && after >= start
        {
            self.ends.remove(&first);
            start = start.min(first);
            end = end.max(after);
        }
        self.ends.insert(start, end);
    }

    pub fn remove(&mut self, range: Range<u64>) {
        while !range.is_empty()
            && let Some((first, after)) =
                self.ends.range(..range.end).next_back().map(|(first, after)| (*first, *after))
            && after > range.start
        {
            self.ends.remove(&first);
            for rest in [first..range.start, range.end..after].into_iter().filter(|rest| !rest.is_empty()) {
                self.ends.insert(rest.start, rest.end);
            }
        }
    }

    /// Returns the ranges in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<u64>> + '_ {
        self.ends.iter().map(|(start, end)| *start..*end)
    }

    /// Returns the parts of `range` that are in the set.
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        let first = self.ends.range(..=range.start).next_back().map_or(range.start, |(start, _)| *start);
        let parts = self.ends.range(first..range.end.max(first));
        parts.map(move |(start, end)| range.start.max(*start)..range.end.min(*end)).filter(|part| !part.is_empty())
    }

    /// Returns the parts of `range` that are not in the set.
    #[must_use]
    pub fn outside(&self, range: Range<u64>) -> Self {
        let mut rest = Self::from_iter([range.clone()]);
        self.within(range).for_each(|part| rest.remove(part));
        rest
    }

    pub fn covers(&self, range: Range<u64>) -> bool {
        range.is_empty() || self.ends.range(..=range.start).next_back().is_some_and(|(_, end)| *end >= range.end)
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the number of ranges.
    pub fn len(&self) -> usize {
        self.ends.len()
    }
}

impl Extend<Range<u64>> for Intervals {
    fn extend<I: IntoIterator<Item = Range<u64>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.add(range));
    }
}

impl FromIterator<Range<u64>> for Intervals {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> Self {
        let mut set = Self::default();
        set.extend(ranges);
        set
    }
}

impl From<Vec<(u64, u64)>> for Intervals {
    fn from(pairs: Vec<(u64, u64)>) -> Self {
        pairs.into_iter().map(|(start, end)| start..end).collect()
    }
}

impl From<Intervals> for Vec<(u64, u64)> {
    fn from(set: Intervals) -> Self {
        set.ends.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::writer::rng::SplitMix64;

    #[test]
    fn it_behaves_like_a_set_of_numbers() {
        let mut random = SplitMix64::new(1);
        let mut range = || random.id() % 60..random.id() % 60;
        let numbers = |ranges: &mut dyn Iterator<Item = Range<u64>>| ranges.flatten().collect::<BTreeSet<u64>>();
        let mut set = Intervals::default();
        let mut model = BTreeSet::new();
        for round in 0..2_000 {
            let changed = range();
            if round % 2 == 0 {
                set.add(changed.clone());
                model.extend(changed);
            } else {
                set.remove(changed.clone());
                model.retain(|number| !changed.contains(number));
            }
            let asked = range();
            let (inside, outside): (BTreeSet<u64>, BTreeSet<u64>) = asked.clone().partition(|it| model.contains(it));
            assert_eq!(numbers(&mut set.iter()), model);
            assert_eq!(numbers(&mut set.within(asked.clone())), inside);
            assert_eq!(numbers(&mut set.outside(asked.clone()).iter()), outside);
            assert_eq!(set.covers(asked), outside.is_empty());
        }
    }
}
