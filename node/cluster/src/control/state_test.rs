//! Tests of the state's encoding, version and epoch floor. Commands are tested in `tests/control/state.rs`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use twinfeed_model::{
    connector::{Assignment, TargetState},
    restore::RestoreBatch,
    version::SupportedVersions,
};

use super::*;

fn apply(state: &mut State, log_index: u64, command: Command) -> Outcome {
    let proposal = Proposal { request_id: format!("r{log_index}"), asked: 5, proposed_at_ms: 9, command };
    state.apply(log_index, &proposal)
}

fn node(id: NodeId, speaks: SupportedVersions) -> Command {
    Command::PutNode { node: NodeRecord { id, name: format!("n{id}"), speaks, ..NodeRecord::default() } }
}

/// Two nodes that support versions 1 and 2, and a connector owned by the first. The epoch floor is 100.
fn founded() -> State {
    let mut state = State::default();
    let both = SupportedVersions { min: 1, max: 2 };
    let config = Config::from([("k".to_owned(), "v".to_owned())]);
    let writer = WriterId("c".to_owned());
    let expected_epoch = Epoch(0);
    let expected_standby = None;
    let commands = [
        Command::InitCluster {
            id: ClusterId("id".to_owned()),
            name: "x".to_owned(),
            version: 1,
            epoch_floor: Epoch(100),
        },
        node(1, both),
        node(2, both),
        node(3, both),
        Command::RemoveNode { id: 3 },
        Command::CreateConnector { name: "c".to_owned(), config, target: TargetState::Running },
        Command::Assign { writer, expected_epoch, expected_standby, owner: Some(1), standby: Some(2) },
    ];
    for (log_index, command) in (1..).zip(commands) {
        assert_eq!(apply(&mut state, log_index, command), Outcome::Done { revision: log_index });
    }
    state
}

fn assignment(state: &State) -> Assignment {
    state.writers()[&WriterId("c".to_owned())].assignment.clone().unwrap()
}

/// Persisted and sent to members of other releases: changing these bytes needs a new cluster version.
#[test]
fn version_1_is_golden() {
    let mut state = founded();
    // The encoding of outcomes is covered by the commands' golden test.
    state.requests = Requests::default();
    apply(&mut state, 8, Command::SetDraining { id: 2, draining: true });
    let golden = concat!(
        r#"{"cluster_version":1,"cluster_id":"id","cluster_name":"x","epoch_floor":100,"#,
        r#""nodes":{"1":{"id":1,"name":"n1","internal_address":"","admin_address":"","zone":"","draining":false,"speaks":{"min":1,"max":2}},"#,
        r#""2":{"id":2,"name":"n2","internal_address":"","admin_address":"","zone":"","draining":true,"speaks":{"min":1,"max":2}}},"#,
        r#""removed_nodes":{"3":5},"connectors":{"c":{"name":"c","config":{"k":"v"},"target":"Running","#,
        r#""revision":6,"lines":6,"reopened":106,"taken_up":6,"configured":6,"created":106,"created_at_ms":9,"updated_at_ms":9,"writer":"c"}},"#,
        r#""writers":{"c":{"connectors":["c"],"shared":true,"assignment":{"owner":1,"standby":2,"reserve":null,"epoch":107,"owner_line":"Primary","by_hand":false},"wanted_owner":null}},"#,
        r#""requests":[{"request_id":"r8","proposed_at_ms":9,"asked":5,"outcome":{"Done":{"revision":8}}}]}"#,
    );
    assert_eq!(String::from_utf8(state.to_json()).unwrap(), golden);
    assert_eq!(State::from_json(golden.as_bytes()).unwrap(), state);
}

#[test]
fn initialising_without_an_id_is_refused_and_sets_no_epoch_floor() {
    let mut state = State::default();
    let outcome = apply(&mut state, 1, Command::bootstrap(ClusterId::default(), "x".to_owned(), Epoch(100)));
    assert_eq!((outcome, state.epoch_floor()), (refused("cluster id is empty".to_owned()), Epoch(0)));
}

#[test]
fn every_epoch_is_above_the_floor_and_a_raised_floor_moves_those_that_follow() {
    let mut state = founded();
    let epoch = |state: &State| (state.connectors()["c"].created, assignment(state).epoch);
    assert_eq!(epoch(&state), (Epoch(106), Epoch(107)));
    let mut floor = |to| {
        let id = ClusterId("id".to_owned());
        let name = "x".to_owned();
        apply(&mut state, 8, Command::InitCluster { id, name, version: 1, epoch_floor: Epoch(to) });
        state.requests = Requests::default();
        state.epoch_floor()
    };
    assert_eq!((floor(7), floor(500), floor(0)), (Epoch(100), Epoch(500), Epoch(500)), "the floor never decreases");
    assert_eq!(floor(u64::MAX), Epoch(500), "no epoch would be left");
    assert_eq!(epoch(&state), (Epoch(106), Epoch(107)), "the running writer is not affected");
    apply(&mut state, 9, Command::NewEpoch { writer: WriterId("c".to_owned()), expected_epoch: Epoch(107) });
    assert_eq!(assignment(&state).epoch, Epoch(509));
}

#[test]
fn recorded_revisions_follow_the_former_clusters_and_a_further_restore_keeps_them() {
    let former = founded();
    let restore = |floor| {
        let (cluster_id, connectors) = (former.cluster_id().clone(), former.saved_connectors());
        Command::Restore(RestoreBatch { cluster_id, epoch_floor: Epoch(floor), connectors, ..RestoreBatch::default() })
    };
    // A member of version 4 would drop the field from its snapshots.
    for (version, expected) in [(4, 2), (5, 1_002)] {
        let mut state = State::default();
        let (id, name) = (ClusterId("new".to_owned()), "x".to_owned());
        apply(&mut state, 1, Command::InitCluster { id, name, version, epoch_floor: Epoch(0) });
        for (log_index, floor) in [(2, 1_000), (3, 5_000)] {
            assert_eq!(apply(&mut state, log_index, restore(floor)), Outcome::Done { revision: log_index });
            state = State::from_json(&state.to_json()).unwrap();
            assert_eq!(state.recorded_revision(&state.connectors()["c"]), expected);
        }
    }
}

#[test]
fn a_raised_version_refuses_nodes_that_do_not_support_it_and_admits_its_commands() {
    let mut state = founded();
    let is_refused = |outcome| matches!(outcome, Outcome::Refused { .. });
    assert!(is_refused(apply(&mut state, 8, Command::RaiseVersion { to: 3 })));
    assert_eq!(state.admits(1), Ok(()));
    let refusal = state.admits(2).unwrap_err();
    assert!(matches!(&refusal, Outcome::Refused { why } if why.contains("wsctl cluster upgrade")), "{refusal:?}");

    // An older node that joined first blocks the upgrade.
    assert!(!is_refused(apply(&mut state, 9, node(4, SupportedVersions { min: 1, max: 1 }))));
    assert!(is_refused(apply(&mut state, 10, Command::RaiseVersion { to: 2 })));
    apply(&mut state, 11, Command::RemoveNode { id: 4 });
    assert_eq!(apply(&mut state, 12, Command::RaiseVersion { to: 2 }), Outcome::Done { revision: 12 });
    assert_eq!((state.cluster_version(), state.admits(2)), (2, Ok(())));
    assert!(is_refused(apply(&mut state, 13, node(5, SupportedVersions { min: 1, max: 1 }))));
}

#[test]
fn a_connector_leaves_a_shared_writer_from_version_2_on_and_only_as_its_owner_saw_it() {
    let mut state = founded();
    let shared = WriterId("c".to_owned());
    state.writers.get_mut(&shared).unwrap().connectors.push("other".to_owned());
    let config = Config::from([("twinfeed.writer".to_owned(), "own".to_owned())]);
    let name = "c".to_owned();
    let update = Command::UpdateConnector {
        name,
        config: config.clone(),
        expected_revision: 0,
        rolls_from: 6,
        keeps_lines: true,
    };
    assert!(state.admits_writer_of(&state.connectors["c"], &config).is_err());
    assert!(matches!(apply(&mut state, 8, update.clone()), Outcome::Refused { .. }));
    apply(&mut state, 9, Command::RaiseVersion { to: 2 });
    assert_eq!((state.admits_writer_of(&state.connectors["c"], &config), state.due_move("c")), (Ok(()), None));
    apply(&mut state, 10, update);

    let outdated = state.due_move("c").unwrap();
    apply(&mut state, 11, Command::NewEpoch { writer: shared.clone(), expected_epoch: Epoch(107) });
    assert!(matches!(apply(&mut state, 12, outdated), Outcome::Refused { .. }));
    let due = state.due_move("c").unwrap();
    let before = state.connectors["c"].clone();
    assert_eq!(apply(&mut state, 13, due.clone()), Outcome::Done { revision: 13 });
    let own = WriterId("c/13".to_owned());
    assert_eq!(*state.connectors["c"], Connector { writer: own.clone(), ..Connector::clone(&before) });
    let expected = Writer { connectors: vec!["c".to_owned()], shared: false, ..state.writers[&shared].clone() };
    assert_eq!((&state.writers[&own], &state.writers[&shared].connectors), (&expected, &vec!["other".to_owned()]));
    assert!(matches!(apply(&mut state, 14, due), Outcome::Refused { .. }), "a repeat");
}

#[test]
fn a_state_of_a_later_version_is_refused_with_advice_to_upgrade() {
    let mut state = founded();
    state.cluster_version = SUPPORTED_VERSIONS.max + 1;
    let error = State::from_json(&state.to_json()).unwrap_err();
    assert!(matches!(error, StateError::Unspoken(_)) && error.to_string().ends_with("upgrade it"), "{error}");
}
