//! In-memory event storage: one buffer for routine events and one for loss events, each bounded in entries and bytes, so
//! that a storm of routine events cannot evict a report of missing messages. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use twinfeed_model::event::{EventId, EventWatermarks, NumberedEvent};

/// Maximum number of routine events: as many as the admin API returns at once.
pub(super) const ROUTINE_MAX: usize = 1_000;
const ROUTINE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of loss events: enough for a thousand streams to fail four times each.
pub(super) const LOSSES_MAX: usize = 4_000;
pub(super) const LOSSES_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Counts of evicted events. Persisted in the journal: never rename a field.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictedEvents {
    /// Routine events evicted since this process started.
    #[serde(skip)]
    pub passing: u64,
    /// Evicted events that reported possibly missing messages.
    pub losses: u64,
    /// The time of the latest evicted event, in Unix milliseconds.
    pub until_ms: u64,
}

/// The retained events, and how far each node's events have been received.
#[derive(Debug)]
pub(super) struct EventStore {
    passing: EventBuffer,
    losses: EventBuffer,
    ids: BTreeSet<EventId>,
    through: EventWatermarks,
    /// The latest event id of each node, whether or not the event is still retained.
    latest: EventWatermarks,
    forgotten: EvictedEvents,
    arrivals: u64,
}

impl Default for EventStore {
    fn default() -> Self {
        Self {
            passing: EventBuffer::new(ROUTINE_MAX, ROUTINE_BYTES_MAX),
            losses: EventBuffer::new(LOSSES_MAX, LOSSES_BYTES_MAX),
            ids: BTreeSet::new(),
            through: EventWatermarks::default(),
            latest: EventWatermarks::default(),
            forgotten: EvictedEvents::default(),
            arrivals: 0,
        }
    }
}

impl EventStore {
    /// Adds an event, unless it is already retained.
    pub(super) fn add(&mut self, event: Arc<NumberedEvent>) {
        if !self.ids.insert(event.id) {
            return;
        }
        self.arrivals += 1;
        self.latest.note(event.id);
        let reports_loss = event.event.reports_loss();
        let buffer = if reports_loss { &mut self.losses } else { &mut self.passing };
        for gone in buffer.put(self.arrivals, event) {
            self.ids.remove(&gone.id);
            self.forgotten.until_ms = self.forgotten.until_ms.max(gone.event.at_ms);
            *(if reports_loss { &mut self.forgotten.losses } else { &mut self.forgotten.passing }) += 1;
        }
    }

    /// Notes an event id received from another node. Returns false if it was already known.
    pub(super) fn note_received(&mut self, id: EventId) -> bool {
        let known = self.through.covers(id) || self.ids.contains(&id);
        self.through.note(id);
        !known
    }

    pub(super) fn through(&self) -> &EventWatermarks {
        &self.through
    }

    pub(super) fn latest(&self) -> &EventWatermarks {
        &self.latest
    }

    pub(super) fn forgotten(&self) -> EvictedEvents {
        self.forgotten
    }

    /// Adds the eviction counts of an earlier incarnation.
    pub(super) fn add_evicted(&mut self, before: EvictedEvents) {
        self.forgotten.losses += before.losses;
        self.forgotten.until_ms = self.forgotten.until_ms.max(before.until_ms);
    }

    /// Returns the loss events and then the routine events, each in arrival order.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<NumberedEvent>> {
        self.losses.entries.values().chain(self.passing.entries.values())
    }

    /// Returns the loss events in arrival order.
    pub(super) fn losses(&self) -> impl Iterator<Item = &Arc<NumberedEvent>> {
        self.losses.entries.values()
    }
}

#[derive(Debug)]
struct EventBuffer {
    /// Keyed by local arrival order, because the nodes' clocks differ.
    entries: BTreeMap<u64, Arc<NumberedEvent>>,
    /// The arrival numbers of each connector's events. `by_count` orders the connectors by their number of events.
    by_connector: BTreeMap<String, VecDeque<u64>>,
    by_count: BTreeSet<(usize, String)>,
    bytes: usize,
    entries_max: usize,
    bytes_max: usize,
}

impl EventBuffer {
    fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            by_connector: BTreeMap::new(),
            by_count: BTreeSet::new(),
            bytes: 0,
            entries_max,
            bytes_max,
        }
    }

    /// Inserts an event and returns the events that it evicts.
    fn put(&mut self, arrival: u64, event: Arc<NumberedEvent>) -> Vec<Arc<NumberedEvent>> {
        self.bytes += event.event.bytes();
        let arrivals = self.by_connector.entry(event.event.connector.clone()).or_default();
        let counted = (arrivals.len(), event.event.connector.clone());
        arrivals.push_back(arrival);
        self.by_count.remove(&counted);
        self.by_count.insert((arrivals.len(), counted.1));
        self.entries.insert(arrival, event);
        let mut gone = Vec::new();
        while self.entries.len() > self.entries_max || self.bytes > self.bytes_max {
            gone.extend(self.evict());
        }
        gone
    }

    /// Evicts the oldest event of the connector that has the most, so that a stream that fails repeatedly cannot evict
    /// the only event of another. If that is among the newest quarter, evicts the oldest of all instead: once every event
    /// belongs to another connector, each new one would otherwise be the first to go.
    fn evict(&mut self) -> Option<Arc<NumberedEvent>> {
        let (_, most) = self.by_count.last()?;
        let arrival = self.by_connector.get(most)?.front()?;
        let is_recent = self.entries.range(arrival..).nth(self.entries.len() / 4).is_none();
        let gone = if is_recent { self.entries.pop_first()?.1 } else { self.entries.remove(arrival)? };
        self.bytes -= gone.event.bytes();
        let connector = &gone.event.connector;
        let arrivals = self.by_connector.get_mut(connector)?;
        self.by_count.remove(&(arrivals.len(), connector.clone()));
        arrivals.pop_front();
        if arrivals.is_empty() {
            self.by_connector.remove(connector);
        } else {
            self.by_count.insert((arrivals.len(), connector.clone()));
        }
        Some(gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::log::tests::event;

    fn numbered(number: u64, kind: &str, connector: &str) -> Arc<NumberedEvent> {
        let event = event(kind, connector, number);
        Arc::new(NumberedEvent { id: EventId { node: 1, life: 1, number }, event })
    }

    #[test]
    fn a_storm_of_routine_events_evicts_no_gap() {
        let mut kept = EventStore::default();
        kept.add(numbered(1, "gap", "btc"));
        (2..10_000).for_each(|number| kept.add(numbered(number, "subscription.lost", "btc")));
        assert_eq!(kept.losses().count(), 1);
        assert_eq!(kept.all().count(), ROUTINE_MAX + 1);
        assert_eq!(kept.forgotten(), EvictedEvents { passing: 8_998, losses: 0, until_ms: 8_999 });
        assert_eq!(kept.ids.len(), ROUTINE_MAX + 1, "the ids of evicted events are released");
    }

    #[test]
    fn a_stream_that_fails_repeatedly_evicts_its_own_events_first() {
        let mut kept = EventStore::default();
        (1..=10).for_each(|number| kept.add(numbered(number, "gap", &format!("quiet{number}"))));
        (11..10_011).for_each(|number| kept.add(numbered(number, "gap", "loud")));
        let quiet = kept.losses().filter(|event| event.event.connector.starts_with("quiet")).count();
        assert_eq!((quiet, kept.losses().count()), (10, LOSSES_MAX));
        assert_eq!(kept.forgotten().losses, 10_010 - LOSSES_MAX as u64);
    }

    #[test]
    fn new_events_are_kept_when_each_retained_one_belongs_to_another_connector() {
        let mut kept = EventStore::default();
        (1..=2_000).for_each(|number| kept.add(numbered(number, "audit.change", &format!("many{number}"))));
        (2_001..=2_010).for_each(|number| kept.add(numbered(number, "task.failed", "sink")));
        assert_eq!(kept.all().filter(|event| event.event.connector == "sink").count(), 10);
        assert_eq!(kept.all().count(), ROUTINE_MAX);
    }

    #[test]
    fn long_events_stay_within_the_byte_limit() {
        let mut kept = EventStore::default();
        for number in 1..5_000 {
            let mut event = Arc::unwrap_or_clone(numbered(number, "gap", "btc"));
            event.event.message = "x".repeat(8_000);
            kept.add(Arc::new(event));
        }
        let bytes: usize = kept.losses().map(|event| event.event.bytes()).sum();
        assert!(bytes <= LOSSES_BYTES_MAX && bytes == kept.losses.bytes, "{bytes}");
    }
}
