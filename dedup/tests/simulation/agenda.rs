//! The event queue of both simulations. Events are ordered by time and then by insertion, and by nothing else, so that a
//! seed reproduces a run.

use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct EventQueue<E> {
    entered: u64,
    /// Keyed by time in microseconds and insertion number.
    events: BTreeMap<(u64, u64), E>,
}

impl<E> Default for EventQueue<E> {
    fn default() -> Self {
        Self { entered: 0, events: BTreeMap::new() }
    }
}

impl<E> EventQueue<E> {
    pub(crate) fn enter(&mut self, at_us: u64, event: E) {
        self.entered += 1;
        self.events.insert((at_us, self.entered), event);
    }

    /// Removes the next event and returns it with its time, unless that is later than `until_us`.
    pub(crate) fn pop_until(&mut self, until_us: u64) -> Option<(u64, E)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= until_us)?;
        Some((first.key().0, first.remove()))
    }
}
