//! Releases the excess capacity that containers have left after a burst.
//!
//! A container shrinks to a quarter once less than an eighth is in use, so the copying costs less than filling it did.

use std::collections::VecDeque;

/// Smaller capacities are not worth shrinking.
const ITEMS_MIN: usize = 16_384;

/// Returns the capacity that a container should shrink to, if any.
pub(crate) fn shrunk_capacity(items: usize, capacity: usize) -> Option<usize> {
    (capacity > ITEMS_MIN && items < capacity / 8).then_some(capacity / 4)
}

pub(crate) fn shrink_if_sparse<T>(items: &mut VecDeque<T>) {
    if let Some(capacity) = shrunk_capacity(items.len(), items.capacity()) {
        items.shrink_to(capacity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_is_released_after_a_burst_down_to_the_minimum() {
        let mut items: VecDeque<usize> = (0..1_000_000).collect();
        let mut cuts = 0;
        while items.pop_front().is_some() {
            let before = items.capacity();
            shrink_if_sparse(&mut items);
            cuts += usize::from(items.capacity() < before);
        }
        assert!((1..=8).contains(&cuts) && items.capacity() <= ITEMS_MIN * 2, "{cuts}, {}", items.capacity());
    }
}
