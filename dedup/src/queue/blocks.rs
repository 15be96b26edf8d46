//! A deque of fixed-size blocks, whose memory use stays proportional to its length.
//!
//! A single ring buffer would double when full, stall the stream while it is copied, and touch all its capacity as it
//! wraps around. That takes up to three times the memory that a backlog of small messages needs, when memory is scarcest.

use std::collections::VecDeque;

/// A few hundred kilobytes of records.
const BLOCK_ITEMS_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Blocks<T> {
    /// Older than `last`, oldest first; none is empty.
    earlier: VecDeque<VecDeque<T>>,
    /// The only block while there is no backlog. It stays allocated when empty.
    last: VecDeque<T>,
    len: usize,
}

impl<T> Blocks<T> {
    pub(super) fn new() -> Self {
        Self { earlier: VecDeque::new(), last: VecDeque::new(), len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn push_back(&mut self, item: T) {
        if self.last.len() >= BLOCK_ITEMS_MAX {
            self.earlier.push_back(std::mem::replace(&mut self.last, VecDeque::with_capacity(BLOCK_ITEMS_MAX)));
        }
        self.last.push_back(item);
        self.len += 1;
    }

    /// Puts items before all others.
    pub(super) fn prepend(&mut self, items: VecDeque<T>) {
        self.len += items.len();
        if !items.is_empty() {
            self.earlier.push_front(items);
        }
    }

    pub(super) fn pop_front(&mut self) -> Option<T> {
        self.pop_front_if(|_| true)
    }

    pub(super) fn pop_front_if(&mut self, goes: impl FnOnce(&mut T) -> bool) -> Option<T> {
        let item = self.earlier.front_mut().unwrap_or(&mut self.last).pop_front_if(goes)?;
        self.earlier.pop_front_if(|block| block.is_empty());
        self.len -= 1;
        Some(item)
    }

    pub(super) fn pop_back(&mut self) -> Option<T> {
        if self.last.is_empty() {
            self.last = self.earlier.pop_back()?;
        }
        self.len -= 1;
        self.last.pop_back()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.earlier.iter().flatten().chain(&self.last)
    }

    /// Returns the items after the prefix for which `is_before` holds, which is found by binary search.
    pub(super) fn after(&self, is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        let from = self.earlier.partition_point(|block| block.back().is_some_and(&is_before));
        let blocks = self.earlier.range(from..).chain([&self.last]);
        blocks.flat_map(move |block| block.range(block.partition_point(&is_before)..))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn space(blocks: &Blocks<usize>) -> usize {
        blocks.earlier.iter().chain([&blocks.last]).map(VecDeque::capacity).sum()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn behaves_like_a_deque_with_less_than_two_blocks_of_spare_capacity(
            steps in prop::collection::vec((0..4, 0..3 * BLOCK_ITEMS_MAX), 1..20)
        ) {
            let (mut blocks, mut plain, mut next) = (Blocks::new(), VecDeque::new(), 0);
            for (step, times) in steps {
                for _ in 0..times {
                    match step {
                        0 => prop_assert_eq!(blocks.pop_front(), plain.pop_front()),
                        1 => prop_assert_eq!(blocks.pop_back(), plain.pop_back()),
                        _ => {
                            next += 1;
                            blocks.push_back(next);
                            plain.push_back(next);
                        }
                    }
                }
                prop_assert_eq!(blocks.pop_front_if(|_| false), None);
                prop_assert!(blocks.len() == plain.len() && blocks.iter().eq(&plain));
                let is_before = |item: &usize| *item + times <= next;
                prop_assert!(blocks.after(is_before).eq(plain.iter().filter(|item| !is_before(item))));
                prop_assert!(space(&blocks) < blocks.len() + 2 * BLOCK_ITEMS_MAX);
            }
        }
    }
}
