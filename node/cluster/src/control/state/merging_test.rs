//! Tests of merging two writers in the cluster state.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use twinfeed_model::{
    command::{Command, Proposal},
    connector::{Config, NodeRecord, TargetState},
    ids::{ClusterId, NodeId},
};

use super::*;

fn id(name: &str) -> WriterId {
    WriterId(name.to_owned())
}

fn apply(state: &mut State, log_index: u64, command: Command) {
    let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command };
    assert_eq!(state.apply(log_index, &proposal), Outcome::Done { revision: log_index });
}

fn assign(name: &str, expected: (u64, Option<NodeId>), owner: NodeId, standby: NodeId) -> Command {
    let (expected_epoch, expected_standby) = (Epoch(expected.0), expected.1);
    Command::Assign { writer: id(name), expected_epoch, expected_standby, owner: Some(owner), standby: Some(standby) }
}

/// Returns writers `a` and `b` at epochs 7 and 8, both on nodes 1 and 2. The connector `b` has these keys.
fn two_writers(version: u32, keys: &[(&str, &str)]) -> State {
    let node = |id| Command::PutNode { node: NodeRecord { id, name: format!("n{id}"), ..NodeRecord::default() } };
    let create =
        |name: &str, config| Command::CreateConnector { name: name.to_owned(), config, target: TargetState::Running };
    let config = keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let init =
        Command::InitCluster { id: ClusterId("id".to_owned()), name: "x".to_owned(), version, epoch_floor: Epoch(0) };
    let connectors = [create("a", Config::new()), create("b", config)];
    let assignments = [assign("a", (0, None), 1, 2), assign("b", (0, None), 1, 2)];
    let mut state = State::default();
    for (log_index, command) in
        (1..).zip([init].into_iter().chain((1..=3).map(node)).chain(connectors).chain(assignments))
    {
        apply(&mut state, log_index, command);
    }
    state
}

#[test]
fn the_newer_writer_joins_the_older_one_and_its_streams_keep_their_epoch() {
    let mut state = two_writers(3, &[]);
    let merge = state.merge_of(&id("b"), &id("a")).unwrap();
    let stored = r#"{"from":"b","from_epoch":8,"into":"a","into_epoch":7,"connectors":{"b":6}}"#;
    assert_eq!(serde_json::to_string(&merge).unwrap(), stored);
    assert_eq!(state.merge_of(&id("a"), &id("b")).as_ref(), Some(&merge));

    assert_eq!(state.merge_writers(9, &merge), Outcome::Done { revision: 9 });
    assert_eq!((state.writers.len(), &state.writers[&id("a")].connectors), (1, &vec!["a".to_owned(), "b".to_owned()]));
    let assignment = state.writers[&id("a")].assignment.as_ref().unwrap();
    assert_eq!(["a", "b"].map(|name| state.connectors[name].epoch(assignment)), [Epoch(7), Epoch(8)]);
    assert_eq!((&state.connectors["b"].writer, state.connectors["b"].revision), (&id("a"), 6));
    assert!(matches!(state.merge_writers(10, &merge), Outcome::Refused { .. }), "a repeat");
}

#[test]
fn a_merge_is_refused_after_a_new_epoch_of_either_writer_or_a_change_of_a_connector() {
    let changes = [
        Command::NewEpoch { writer: id("a"), expected_epoch: Epoch(7) },
        assign("b", (8, Some(2)), 2, 1),
        Command::Restart { name: "b".to_owned(), rolls: true },
        Command::DeleteConnector { name: "a".to_owned(), expected_revision: 0 },
    ];
    for change in changes {
        let mut state = two_writers(3, &[]);
        let merge = state.merge_of(&id("a"), &id("b")).unwrap();
        apply(&mut state, 9, change);
        let before = state.clone();
        assert!(matches!(state.merge_writers(10, &merge), Outcome::Refused { .. }) && state == before);
    }
}

/// The standby could change back, and a delayed merge would then be applied after its hold has ended.
#[test]
fn a_change_of_standby_prevents_a_new_merge_but_does_not_end_one_that_has_begun() {
    let mut state = two_writers(3, &[]);
    let merge = state.merge_of(&id("a"), &id("b")).unwrap();
    apply(&mut state, 9, assign("b", (8, Some(2)), 1, 3));
    assert_eq!((state.merge_of(&id("a"), &id("b")), merge.fits(&state)), (None, true));
}

#[test]
fn writers_that_differ_or_that_an_operator_has_placed_are_not_merged() {
    let merges = |state: &State| state.merge_of(&id("a"), &id("b")).is_some();
    assert!(!merges(&two_writers(2, &[])), "an older cluster version");
    assert!(!merges(&two_writers(3, &[("twinfeed.writer", "own")])));
    assert!(!merges(&two_writers(3, &[("twinfeed.redundancy", "single")])));
    assert!(!merges(&two_writers(3, &[(COMMIT_INTERVAL_MS, "1000")])));
    let mut wanted = two_writers(3, &[]);
    apply(&mut wanted, 9, Command::WantOwner { writer: id("a"), node: Some(2) });
    assert!(!merges(&wanted));

    // After a takeover and a new standby, the owner of `b` reads the other URL.
    let with_other_line = |keys| {
        let mut state = two_writers(3, keys);
        apply(&mut state, 9, assign("b", (8, Some(2)), 3, 1));
        apply(&mut state, 10, assign("b", (9, Some(1)), 1, 2));
        merges(&state)
    };
    assert_eq!([with_other_line(&[]), with_other_line(&[(SECONDARY_URL, "ws://b/")])], [true, false]);
}

#[test]
fn a_connector_that_has_not_asked_for_it_gets_its_own_writer_only_from_version_3_on() {
    let mut state = two_writers(3, &[]);
    let command = state.move_of("b").unwrap();
    assert_eq!((state.due_move("b"), two_writers(2, &[]).move_of("b")), (None, None));
    apply(&mut state, 9, command);
    assert_eq!((state.writers[&id("b/9")].shared, state.move_of("b")), (false, None));
}
