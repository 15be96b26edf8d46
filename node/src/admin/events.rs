//! The event log, as one caller may read it.

use futures_util::{Stream, StreamExt as _};
use tokio::sync::broadcast::error::RecvError;
use twinfeed_cluster::{access::Principal, events::EvictedEvents};
use twinfeed_model::event::Event;
use twinfeed_runtime::clock::wall_ms;

use super::{Admin, Caller, Error};

/// Prefix of the kinds of all audit events.
const AUDIT: &str = "audit.";
/// Maximum number of past events in one response.
const EVENTS_LAST_MAX: usize = 1_000;

/// The events that a caller asks for.
#[derive(Debug, Clone)]
pub(crate) struct EventQuery {
    /// The number of past events.
    pub(crate) last: usize,
    /// Continue with new events.
    pub(crate) follow: bool,
    /// Empty selects the events of all connectors and of the cluster.
    pub(crate) connector: String,
    /// Selects audit events only.
    pub(crate) audit: bool,
}

impl EventQuery {
    fn selects(&self, reader: &Principal, event: &Event) -> bool {
        let is_audit = event.kind.starts_with(AUDIT);
        // Every caller sees events without a connector, except audit events, which need access to all connectors.
        let may = match event.connector.as_str() {
            "" => !is_audit || reader.connectors.is_everything(),
            connector => reader.can_access(connector),
        };
        may && (is_audit || !self.audit) && (self.connector.is_empty() || event.connector == self.connector)
    }
}

impl Admin {
    /// Streams the selected events that the caller may see, oldest first.
    pub(crate) fn read_events(
        &self,
        caller: &Caller,
        query: EventQuery,
    ) -> Result<impl Stream<Item = Event> + use<>, Error> {
        if query.last > EVENTS_LAST_MAX {
            return Err(Error::invalid_field("last", "must be in 0..=1000"));
        }
        let log = self.events.clone();
        let node = self.raft.node_name();
        let reader = caller.principal.clone();
        let events = async_stream::stream! {
            let (past, mut later) = log.follow();
            let wanted: Vec<_> = past.into_iter().filter(|event| query.selects(&reader, &event.event)).collect();
            let evicted = log.evicted();
            if wanted.len() < query.last && evicted.losses > 0 {
                yield evicted_events(evicted, &node);
            }
            for event in wanted.iter().skip(wanted.len().saturating_sub(query.last)) {
                yield event.event.clone();
            }
            if !query.follow {
                return;
            }
            loop {
                match later.recv().await {
                    Ok(event) if query.selects(&reader, &event.event) => yield event.event.clone(),
                    Ok(_) => {}
                    Err(RecvError::Lagged(missed)) => yield missed_events(missed, &node),
                    Err(RecvError::Closed) => return,
                }
            }
        };
        Ok(events.take_until(self.stream_end(caller)))
    }
}

/// Builds the event that warns of evicted loss events, for a client that asks for more history than is retained.
fn evicted_events(forgotten: EvictedEvents, node: &str) -> Event {
    let EvictedEvents { passing, losses, until_ms } = forgotten;
    Event {
        at_ms: until_ms,
        kind: "events.forgotten".to_owned(),
        node: node.to_owned(),
        connector: String::new(),
        epoch: 0,
        message: format!(
            "{losses} older events about possible message loss are no longer retained; they remain in the logs of the \
             nodes"
        ),
        attributes: [("losses".to_owned(), losses.to_string()), ("others".to_owned(), passing.to_string())].into(),
    }
}

/// Builds the event that warns a slow client of skipped events, so that it does not assume that nothing happened.
fn missed_events(count: u64, node: &str) -> Event {
    Event {
        at_ms: wall_ms(),
        kind: "events.missed".to_owned(),
        node: node.to_owned(),
        connector: String::new(),
        epoch: 0,
        message: format!("{count} events were skipped because the client read too slowly"),
        attributes: [("count".to_owned(), count.to_string())].into(),
    }
}
