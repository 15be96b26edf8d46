//! The cluster's recent events as known to this node, and a subscription to new ones. `node.rs` records local events, and
//! `coordinator` those from other nodes. Each event is stored once, however often it is received.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{broadcast, watch};
use twinfeed_model::{
    event::{Event, EventId, EventWatermarks, NumberedEvent},
    ids::NodeId,
};

use super::store::{EventStore, EvictedEvents, LOSSES_MAX};

/// Maximum number of events by which a subscriber may lag.
const BEHIND_MAX: usize = 1_000;

/// A bounded log of events. Cheap to clone; clones share it.
#[derive(Debug, Clone)]
pub struct EventLog {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// This node's id and current incarnation, for the ids of local events.
    me: NodeId,
    life: u64,
    state: Mutex<EventLogState>,
    live: broadcast::Sender<Arc<NumberedEvent>>,
    /// The number of events added so far.
    added: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct EventLogState {
    store: EventStore,
    last_number: u64,
    /// Loss events that are not in the journal yet.
    unwritten: Vec<Arc<NumberedEvent>>,
    /// Whether the journal must be rewritten, because it lacks events or is too large.
    rewrite: bool,
}

impl Default for EventLog {
    /// A log without a node identity, for tests and tools.
    fn default() -> Self {
        Self::new(0, 0)
    }
}

impl EventLog {
    /// Creates an empty log for node `me`. `incarnation` must be greater than the numbers of its earlier incarnations.
    pub fn new(me: NodeId, life: u64) -> Self {
        let (live, _) = broadcast::channel(BEHIND_MAX);
        let shared = Shared { me, life, state: Mutex::default(), live, added: watch::Sender::new(0) };
        Self { shared: Arc::new(shared) }
    }

    /// Records a local event.
    pub fn record(&self, event: Event) {
        let mut state = self.lock();
        state.last_number += 1;
        let id = EventId { node: self.shared.me, life: self.shared.life, number: state.last_number };
        self.add(state, Arc::new(NumberedEvent { id, event: event.bounded() }));
    }

    /// Adds an event received from another node. Duplicates are ignored.
    pub fn receive(&self, reported: NumberedEvent) {
        let mut state = self.lock();
        let own = (reported.id.node, reported.id.life) == (self.shared.me, self.shared.life);
        if state.store.note_received(reported.id) && !own {
            let event = reported.event.bounded();
            self.add(state, Arc::new(NumberedEvent { event, ..reported }));
        }
    }

    fn add(&self, mut state: MutexGuard<'_, EventLogState>, event: Arc<NumberedEvent>) {
        state.store.add(event.clone());
        if event.event.reports_loss() {
            state.unwritten.push(event.clone());
            if state.unwritten.len() > LOSSES_MAX {
                state.want_rewrite();
            }
        }
        // Sent under the lock, so that `follow` neither misses nor repeats an event. Having no subscriber is not an error.
        let _ = self.shared.live.send(event);
        self.shared.added.send_modify(|count| *count += 1);
    }

    /// Returns all retained events in time order, and a receiver for all later ones. A receiver that lags by 1000 events
    /// misses the oldest and gets a lag error.
    pub fn follow(&self) -> (Vec<Arc<NumberedEvent>>, broadcast::Receiver<Arc<NumberedEvent>>) {
        let state = self.lock();
        let mut events: Vec<_> = state.store.all().cloned().collect();
        events.sort_by_key(|event| (event.event.at_ms, event.id));
        (events, self.shared.live.subscribe())
    }

    /// Returns a watch that changes with every added event.
    pub fn added(&self) -> watch::Receiver<u64> {
        self.shared.added.subscribe()
    }

    /// Returns, for each node, the position up to which its events have been received from other nodes.
    pub fn through(&self) -> EventWatermarks {
        self.lock().store.through().clone()
    }

    /// Returns the counts of evicted events.
    pub fn evicted(&self) -> EvictedEvents {
        self.lock().store.forgotten()
    }

    /// Returns retained events that `reported` does not cover, in order per node, and advances `reported` past them. The batch
    /// holds about `bytes_max` bytes, and at least one event if there is any.
    pub fn next_batch(&self, reported: &mut EventWatermarks, bytes_max: usize) -> Vec<Arc<NumberedEvent>> {
        let state = self.lock();
        // Fast path: this is called many times a second.
        if reported.covers_all(state.store.latest()) {
            return Vec::new();
        }
        let mut unreported: Vec<_> = state.store.all().filter(|event| !reported.covers(event.id)).cloned().collect();
        let latest = state.store.latest().clone();
        drop(state);
        unreported.sort_by_key(|event| event.id);
        let mut bytes = 0;
        let fits = unreported.iter().take_while(|event| {
            let first = bytes == 0;
            bytes += event.event.bytes();
            first || bytes <= bytes_max
        });
        let fits = fits.count();
        if fits == unreported.len() {
            reported.join(&latest);
        }
        unreported.truncate(fits);
        unreported.iter().for_each(|event| reported.note(event.id));
        unreported
    }

    /// Restores the events that an earlier incarnation retained.
    pub(super) fn restore(&self, events: Vec<NumberedEvent>, forgotten: EvictedEvents) {
        let mut state = self.lock();
        state.store.add_evicted(forgotten);
        events.into_iter().for_each(|event| state.store.add(Arc::new(event)));
    }

    /// Takes the journal's pending work: lines to append, or a full rewrite.
    pub(super) fn unwritten(&self) -> Unwritten {
        let mut state = self.lock();
        let lines = std::mem::take(&mut state.unwritten);
        if std::mem::take(&mut state.rewrite) {
            let all = state.store.losses().cloned().collect();
            return Unwritten::All { all, forgotten: state.store.forgotten() };
        }
        Unwritten::Lines(lines)
    }

    /// Requests a full rewrite, because the result of `unwritten` did not reach the disk or the file is too large.
    pub(super) fn want_rewrite(&self) {
        self.lock().want_rewrite();
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.shared.life
    }

    fn lock(&self) -> MutexGuard<'_, EventLogState> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl EventLogState {
    fn want_rewrite(&mut self) {
        self.rewrite = true;
        self.unwritten.clear();
    }
}

/// Pending work for the journal.
pub(super) enum Unwritten {
    Lines(Vec<Arc<NumberedEvent>>),
    All { all: Vec<Arc<NumberedEvent>>, forgotten: EvictedEvents },
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::events::store::ROUTINE_MAX;

    pub(in crate::events) fn event(kind: &str, connector: &str, at_ms: u64) -> Event {
        Event {
            at_ms,
            kind: kind.to_owned(),
            node: "n1".into(),
            connector: connector.to_owned(),
            epoch: 1,
            message: String::new(),
            attributes: BTreeMap::new(),
        }
    }

    fn times(log: &EventLog) -> Vec<u64> {
        log.follow().0.iter().map(|event| event.event.at_ms).collect()
    }

    /// Sends `to` all events that it lacks, in as many batches as needed.
    fn send_all(from: &EventLog, to: &EventLog, reported: &mut EventWatermarks) {
        loop {
            let events = from.next_batch(reported, 1_000);
            if events.is_empty() {
                return;
            }
            events.into_iter().for_each(|event| to.receive(Arc::unwrap_or_clone(event)));
        }
    }

    #[test]
    fn a_follower_gets_every_event_once_and_the_log_stays_bounded() {
        let log = EventLog::default();
        (0..ROUTINE_MAX as u64 + 5).for_each(|at_ms| log.record(event("at_risk", "btc", at_ms)));
        let (kept, mut later) = log.follow();
        assert_eq!((kept.len(), kept[0].event.at_ms), (ROUTINE_MAX, 5));
        log.record(event("at_risk", "btc", 9_999));
        assert_eq!(later.try_recv().map(|event| event.event.at_ms), Ok(9_999));
        assert!(later.try_recv().is_err());
    }

    #[test]
    fn events_sent_to_a_dead_leader_are_sent_to_the_next() {
        let node = EventLog::new(1, 7);
        let first = EventLog::new(2, 1);
        let second = EventLog::new(3, 1);
        let mut to_first = first.through();
        let mut to_second = second.through();
        node.record(event("gap", "btc", 1));
        send_all(&node, &first, &mut to_first);
        node.record(event("gap", "btc", 2));
        send_all(&node, &first, &mut to_first);
        assert_eq!(times(&first), [1, 2]);
        // The first leader dies with both events. The second reports its own position, whatever the first confirmed.
        send_all(&node, &second, &mut to_second);
        assert_eq!(times(&second), [1, 2]);
    }

    #[test]
    fn an_event_received_from_many_nodes_is_stored_once_in_time_order() {
        let a = EventLog::new(1, 7);
        let b = EventLog::new(2, 3);
        let leader = EventLog::new(3, 1);
        a.record(event("gap", "btc", 10));
        b.record(event("gap", "eth", 5));
        let (_, mut live) = leader.follow();
        for from in [&a, &b, &a] {
            send_all(from, &leader, &mut EventWatermarks::default());
        }
        for to in [&a, &b] {
            send_all(&leader, to, &mut to.through());
            send_all(to, &leader, &mut EventWatermarks::default());
        }
        for log in [&a, &b, &leader] {
            assert_eq!(times(log), [5, 10]);
        }
        assert_eq!(std::iter::from_fn(|| live.try_recv().ok()).count(), 2);
    }

    #[test]
    fn a_local_event_that_returns_after_eviction_is_not_added_again() {
        let node = EventLog::new(1, 7);
        let leader = EventLog::new(2, 1);
        node.record(event("at_risk", "btc", 1));
        send_all(&node, &leader, &mut EventWatermarks::default());
        (0..ROUTINE_MAX as u64).for_each(|at_ms| node.record(event("at_risk", "btc", 10 + at_ms)));
        assert_eq!(times(&node)[0], 10);
        send_all(&leader, &node, &mut EventWatermarks::default());
        assert_eq!(times(&node)[0], 10);
    }

    #[test]
    fn a_restarted_node_gets_the_history_back() {
        let mut node = EventLog::new(1, 7);
        let leader = EventLog::new(2, 1);
        for (at_ms, kind) in [(1, "gap"), (2, "at_risk"), (3, "gap")] {
            node.record(event(kind, "btc", at_ms));
        }
        send_all(&node, &leader, &mut leader.through());
        node = EventLog::new(1, 8);
        // Its journal had the first event.
        let first = leader.follow().0[0].clone();
        node.restore(vec![Arc::unwrap_or_clone(first)], EvictedEvents::default());
        node.record(event("gap", "btc", 4));
        send_all(&node, &leader, &mut leader.through());
        send_all(&leader, &node, &mut node.through());
        assert_eq!((times(&node), times(&leader)), (vec![1, 2, 3, 4], vec![1, 2, 3, 4]));
    }
}
