//! The cluster id between nodes, which a recovery changes (docs/adr/0034). Pure.
//!
//! It is the id in the cluster state, which Kafka sees, and after a recovery also `+`, the new epoch floor, `.` and the
//! survivor's node id. Persisted in the identity and compared between releases: never change the format.

use twinfeed_model::ids::{ClusterId, Epoch, NodeId};

/// Returns the id without its recovery: the one in the cluster state.
pub(super) fn origin(id: &ClusterId) -> ClusterId {
    ClusterId(id.0.split_once('+').map_or(id.0.as_str(), |(origin, _)| origin).to_owned())
}

/// Returns the id of the cluster once it is recovered from this node.
pub(super) fn recovered(id: &ClusterId, floor: Epoch, survivor: NodeId) -> ClusterId {
    ClusterId(format!("{}+{floor}.{survivor}", origin(id)))
}

/// Returns the epoch floor of the recovery; 0 without one.
pub(super) fn floor(id: &ClusterId) -> Epoch {
    recovery(id).unwrap_or_default().0
}

/// Returns whether `later` was recovered from the same origin as `earlier`, and has the higher epochs.
pub(super) fn supersedes(later: &ClusterId, earlier: &ClusterId) -> bool {
    origin(later) == origin(earlier) && recovery(later) > recovery(earlier)
}

fn recovery(id: &ClusterId) -> Option<(Epoch, NodeId)> {
    let (floor, survivor) = id.0.split_once('+')?.1.split_once('.')?;
    Some((Epoch(floor.parse().ok()?), survivor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ClusterId {
        ClusterId(text.to_owned())
    }

    #[test]
    fn the_format_is_golden() {
        assert_eq!(recovered(&id("c"), Epoch(900), 7), id("c+900.7"));
        assert_eq!(recovered(&id("c+900.7"), Epoch(1_000), 8), id("c+1000.8"));
        assert_eq!((origin(&id("c+900.7")), floor(&id("c+900.7")), floor(&id("c"))), (id("c"), Epoch(900), Epoch(0)));
    }

    #[test]
    fn of_two_recoveries_of_one_cluster_exactly_one_supersedes_the_other() {
        let ascending = ["c", "c+900.7", "c+900.8", "c+1000.1"].map(id);
        for (i, one) in ascending.iter().enumerate() {
            for (k, other) in ascending.iter().enumerate() {
                assert_eq!(supersedes(one, other), i > k, "{one} and {other}");
            }
        }
        for stranger in ["", "d+900.7", "c+", "c+x.7"] {
            assert!(!supersedes(&id(stranger), &id("c")), "{stranger}");
        }
    }
}
