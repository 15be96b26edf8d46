//! I4: in offset order, the writer's epoch never decreases, and within an epoch its sequence has no hole or repetition.
//! So there is one producer at a time, and never a superseded one. An epoch belongs to the node that it was assigned to:
//! a second node that initialises a producer in it is a violation, even if fencing and the tail prevented any harm.

use std::collections::BTreeMap;

use crate::observation::Observation;

/// Events with which a node starts an epoch.
const BEGINS: [&str; 2] = ["takeover.started", "writer.live"];

pub(super) fn broken(seen: &Observation) -> Option<String> {
    let books = &seen.books;
    if books.zombies > 0 {
        return Some(format!("{} records of an older epoch follow records of a newer one", books.zombies));
    }
    if books.sequence_breaks > 0 {
        return Some(format!("the sequence within an epoch has {} holes or repetitions", books.sequence_breaks));
    }
    let mut owners = BTreeMap::new();
    seen.events.iter().filter(|event| BEGINS.contains(&event.kind.as_str())).find_map(|event| {
        let owner = *owners.entry((&event.connector, event.epoch)).or_insert(&event.node);
        (*owner != event.node)
            .then(|| format!("{owner} and {} both owned {} in epoch {}", event.node, event.connector, event.epoch))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::ClusterEvent;

    #[test]
    fn zombies_and_broken_sequences_are_both_violations() {
        let mut seen = Observation::default();
        assert_eq!(broken(&seen), None);
        seen.books.sequence_breaks = 1;
        assert!(broken(&seen).is_some_and(|text| text.contains("sequence")));
        seen.books.zombies = 1;
        assert!(broken(&seen).is_some_and(|text| text.contains("epoch")));
    }

    #[test]
    fn an_epoch_has_one_owner() {
        let event = |kind: &str, node: &str, epoch| ClusterEvent {
            attributes: Default::default(),
            at_ms: 0,
            kind: kind.to_owned(),
            node: node.to_owned(),
            connector: "prices".to_owned(),
            epoch,
            message: String::new(),
        };
        let events =
            vec![event("writer.live", "n1", 8), event("takeover.started", "n2", 9), event("writer.live", "n2", 9)];
        let mut seen = Observation { events, ..Observation::default() };
        assert_eq!(broken(&seen), None);
        seen.events.push(event("takeover.started", "n3", 9));
        assert_eq!(broken(&seen).as_deref(), Some("n2 and n3 both owned prices in epoch 9"));
    }
}
