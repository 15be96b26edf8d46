//! Tests of the writers in which slow connectors start.

use std::collections::BTreeSet;

use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::{NodeRecord, TargetState},
};

use super::*;

/// Returns three nodes with this many connectors. `keys` gives each its topic's number and any other key.
fn cluster(version: u32, connectors: u64, keys: impl Fn(u64) -> (u64, Option<(&'static str, &'static str)>)) -> State {
    let nodes = (1..=3).map(|id| (id, NodeRecord { id, ..NodeRecord::default() })).collect();
    let mut state = State { cluster_version: version, nodes, ..State::default() };
    for number in 0..connectors {
        let (topic, other) = keys(number);
        let mut config = Config::from([("kafka.topic".to_owned(), format!("t{topic}"))]);
        config.extend(other.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let command = Command::CreateConnector { name: format!("c{number}"), config, target: TargetState::Running };
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command };
        assert_eq!(state.apply(number + 1, &proposal), Outcome::Done { revision: number + 1 });
    }
    state
}

fn would_merge(state: &State) -> bool {
    state.writers.keys().any(|id| state.has_spare_writers_like(id))
}

/// Returns the highest number of different values that this key has within one writer.
fn most_values(state: &State, key: &str) -> Option<usize> {
    let values = |writer| state.members(writer).map(|it| it.config.get(key)).collect::<BTreeSet<_>>().len();
    state.writers.values().map(values).max()
}

#[test]
fn slow_connectors_fill_two_writers_for_each_node_from_version_4_on() {
    let writers = |version| [6, 20, 192, 193, 800].map(|count| cluster(version, count, |n| (n, None)).writers.len());
    assert_eq!([writers(3), writers(4)], [[6, 20, 24, 24, 24], [6, 6, 6, 7, 24]]);
}

#[test]
fn new_connectors_leave_nothing_to_merge() {
    let topics: [fn(u64) -> u64; 4] = [|n| n, |n| n % 20, |n| n / 40, |_| 0];
    let kinds = [None, Some(("twinfeed.redundancy", "single")), Some((COMMIT_INTERVAL_MS, "250"))];
    for count in [7, 20, 100, 193, 400] {
        for topic in topics {
            assert!(!would_merge(&cluster(4, count, |n| (topic(n), None))), "{count}");
            assert!(!would_merge(&cluster(4, count, |n| (topic(n), kinds[n as usize % 3]))), "{count}");
        }
    }
    assert!(would_merge(&State { cluster_version: 4, ..cluster(3, 20, |n| (n, None)) }));
}

#[test]
fn commit_intervals_spills_and_many_connectors_of_few_topics_are_kept_apart() {
    let intervals = cluster(4, 40, |n| (n, (n % 5 == 0).then_some((COMMIT_INTERVAL_MS, "250"))));
    assert_eq!(most_values(&intervals, COMMIT_INTERVAL_MS), Some(1));
    let spills = cluster(4, 40, |n| (n, (n % 4 == 0).then_some((BUFFER_FULL, "spill"))));
    assert_eq!((spills.writers.len(), most_values(&spills, BUFFER_FULL)), (6 + 10, Some(1)));
    assert_eq!(most_values(&cluster(4, 1_000, |n| (n % 20, None)), "kafka.topic"), Some(4));
}
