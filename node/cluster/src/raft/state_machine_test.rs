//! Tests of snapshots on disk: reloaded, refused when damaged, and never half written.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::fs;

use openraft::CommittedLeaderId;
use twinfeed_model::{
    command::{Command, Proposal},
    ids::{ClusterId, Epoch},
};

use super::*;

fn open(path: &Path) -> Result<StateMachine, Error> {
    StateMachine::open(path, "n1", Seal::default(), watch::Sender::default())
}

fn init(index: u64, name: &str) -> Entry {
    let command = Command::bootstrap(ClusterId(format!("id-{name}")), name.to_owned(), Epoch::default());
    let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command };
    Entry {
        log_id: LogId::new(CommittedLeaderId::new(1, 7), index),
        payload: EntryPayload::Normal(StateChange::Proposal(proposal)),
    }
}

/// Applies one entry and takes a snapshot of it.
async fn snapshot(path: &Path) -> Snapshot<TypeConfig> {
    let mut machine = open(path).unwrap();
    machine.apply([init(3, "test")]).await.unwrap();
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap()
}

#[tokio::test]
async fn a_snapshot_is_reloaded_with_its_position() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    let taken = snapshot(&path).await;
    let mut machine = open(&path).unwrap();
    assert_eq!(machine.state.cluster_name(), "test");
    assert_eq!(machine.applied_state().await.unwrap().0, taken.meta.last_log_id);
    let found = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!((found.meta, found.snapshot), (taken.meta, taken.snapshot));
}

#[tokio::test]
async fn a_snapshot_is_sealed_once_there_is_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    snapshot(&path).await;
    let open =
        |keys: &[&str]| StateMachine::open(&path, "n1", Seal::new(keys.iter().copied()), watch::Sender::default());
    for keys in [&["old"][..], &["new", "old"], &["new"]] {
        assert_eq!(open(keys).unwrap().state.cluster_name(), "test");
        assert!(!fs::read(&path).unwrap().windows(7).any(|window| window == b"id-test"));
    }
    for keys in [&["old"][..], &[]] {
        let error = open(keys).err().expect("refused");
        assert!(matches!(&error, Error::Refused { why } if why.contains("secrets.store_key")), "{error}");
    }
}

#[tokio::test]
async fn a_snapshot_with_one_changed_digit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    snapshot(&path).await;
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains("id-test"));
    fs::write(&path, text.replace("id-test", "id-tesu")).unwrap();
    let error = open(&path).err().expect("refused");
    assert!(matches!(&error, Error::Damaged { why, .. } if why.contains("checksum")), "{error}");
    fs::write(&path, "").unwrap();
    assert!(matches!(open(&path), Err(Error::Damaged { .. })));
}

#[test]
fn a_layout_of_a_later_release_is_not_reported_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    fs::write(&path, "{\"layout\":2}\n").unwrap();
    let error = open(&path).err().expect("refused");
    assert!(matches!(&error, Error::Refused { why } if why.ends_with("keep the data directory")), "{error}");
}

/// A newer member has raised the version, and then this node was downgraded.
#[tokio::test]
async fn state_of_a_later_release_fails_the_start_without_marking_the_node_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    let taken = snapshot(&path).await;
    let id = ClusterId("id-test".to_owned());
    let name = "test".to_owned();
    let command = Command::InitCluster { id, name, version: 99, epoch_floor: Epoch(0) };
    let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command };
    let entry = Entry {
        log_id: taken.meta.last_log_id.unwrap(),
        payload: EntryPayload::Normal(StateChange::Proposal(proposal)),
    };
    let mut machine = open(&dir.path().join("another")).unwrap();
    let error = machine.apply([entry]).await.unwrap_err().to_string();
    assert!(error.contains("the cluster has version 99: upgrade it"), "{error}");

    write_snapshot(path.clone(), Seal::default(), taken.meta, move || machine.state.to_json()).await.unwrap();
    let error = open(&path).err().expect("refused");
    assert!(matches!(&error, Error::Refused { why } if why.ends_with("upgrade it")), "{error}");
}

#[tokio::test]
async fn an_interrupted_write_leaves_the_old_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    let taken = snapshot(&path).await;
    fs::write(dir.path().join("snapshot.tmp"), "half").unwrap();
    assert_eq!(open(&path).unwrap().last_applied, taken.meta.last_log_id);
}

#[tokio::test]
async fn a_received_snapshot_that_cannot_be_read_replaces_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    let taken = snapshot(&path).await;
    let before = fs::read(&path).unwrap();
    let mut machine = open(&path).unwrap();
    let torn = Box::new(Cursor::new(b"{\"version\":1".to_vec()));
    machine.install_snapshot(&taken.meta, torn).await.unwrap_err();
    assert_eq!(fs::read(&path).unwrap(), before);
    assert_eq!(machine.state.cluster_name(), "test");
}
