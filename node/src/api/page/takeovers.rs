//! Recent takeovers, derived from the new owners' events. Pure.

use serde::Serialize;
use twinfeed_model::event::Event;

const SHOWN_MAX: usize = 10;
/// Takeovers within this interval form one row, because all streams of a failed node move at once.
const TOGETHER_MS: u64 = 5_000;

/// The streams that one node took over at one time.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Takeover {
    at_ms: u64,
    node: String,
    reason: String,
    /// The number of streams; `stream` names one of them.
    streams: u64,
    stream: String,
    /// The longest time from applying the assignment to the first delivery.
    longest_ms: u64,
}

/// Returns the latest takeovers, newest first. `events` must be in chronological order.
pub(super) fn latest(events: &[Event]) -> Vec<Takeover> {
    let mut takeovers: Vec<Takeover> = Vec::new();
    for event in events.iter().rev() {
        let attribute = |name: &str| event.attributes.get(name);
        let Some(took_ms) = attribute("takeover_ms").and_then(|text| text.parse().ok()) else { continue };
        let at_ms = event.at_ms;
        let reason = attribute("reason").cloned().unwrap_or_default();
        let same = takeovers.iter_mut().find(|later| {
            later.node == event.node && later.reason == reason && later.at_ms.saturating_sub(at_ms) <= TOGETHER_MS
        });
        if let Some(same) = same {
            same.streams += 1;
            same.longest_ms = same.longest_ms.max(took_ms);
        } else if takeovers.len() < SHOWN_MAX {
            let node = event.node.clone();
            let stream = event.connector.clone();
            takeovers.push(Takeover { at_ms, node, reason, streams: 1, stream, longest_ms: took_ms });
        } else {
            break;
        }
    }
    takeovers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_ms: u64, node: &str, connector: &str, took_ms: &str) -> Event {
        let attributes = [("takeover_ms", took_ms), ("reason", "owner_dead")];
        Event {
            at_ms,
            kind: "writer.live".to_owned(),
            node: node.to_owned(),
            connector: connector.to_owned(),
            attributes: attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            epoch: 1,
            message: String::new(),
        }
    }

    #[test]
    fn simultaneous_takeovers_by_one_node_form_one_row() {
        let events = [
            event(1_000, "n1", "a", "40"),
            event(60_000, "n2", "a", "30"),
            event(60_100, "n2", "b", "90"),
            Event { attributes: Default::default(), ..event(60_150, "n2", "", "") },
            event(60_200, "n3", "c", "20"),
        ];
        let reported: Vec<_> =
            latest(&events).into_iter().map(|t| (t.node, t.streams, t.stream, t.longest_ms)).collect();
        let expected = [("n3", 1, "c", 20), ("n2", 2, "b", 90), ("n1", 1, "a", 40)];
        assert_eq!(
            reported,
            expected.map(|(node, streams, stream, ms)| (node.to_owned(), streams, stream.to_owned(), ms))
        );
    }

    #[test]
    fn the_list_is_short() {
        let events: Vec<Event> = (0..50).map(|n| event(n * 10_000, "n1", "a", "1")).collect();
        assert_eq!(latest(&events).len(), SHOWN_MAX);
    }
}
