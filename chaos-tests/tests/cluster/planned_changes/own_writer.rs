//! A connector leaves a shared writer while messages flow.

use twinfeed_chaos::testing::TestCluster;

use super::fixture::{NAME, PlannedChangeFixture};

/// Starts a connector with messages flowing, and gives each of its topic's three writers a second connector.
fn sharing(cluster: TestCluster, redundancy: &str) -> PlannedChangeFixture {
    let redundancy = ("twinfeed.redundancy", redundancy);
    let rig = PlannedChangeFixture::busy_on(cluster, &[redundancy]);
    let config = [("websocket.url", "ws://127.0.0.1:1/"), ("kafka.topic", &rig.topic), redundancy];
    for n in 0..5 {
        rig.cluster.admin.create(&format!("other-{n}"), &config.map(|(key, value)| (key, value.to_owned()))).unwrap();
    }
    rig
}

fn wait_moved(rig: &PlannedChangeFixture) {
    rig.cluster.wait("its own writer", || rig.events("writer.separated").pop());
    rig.wait_records();
}

#[test]
fn a_connector_moves_to_its_own_writer_on_the_same_connections_and_survives_a_kill_there() {
    let mut rig = sharing(TestCluster::start(3), "dual");
    let before = rig.wait_settled();
    rig.set("producer.override.compression.type", "zstd");
    wait_moved(&rig);
    let after = rig.wait_settled();
    assert_eq!((&after.owner, &after.standby, after.epoch), (&before.owner, &before.standby, before.epoch));
    assert_eq!(rig.events("subscription.opened").len(), 2);
    rig.cluster.kill(&after.owner).unwrap();
    rig.wait_status("a new owner", |now| now.owner != after.owner && now.records_committed > 0);
    rig.assert_exact(&[&rig.topic]);
}

#[test]
fn a_connector_with_one_subscription_moves_without_loss_once_its_overrides_can_be_resolved() {
    let rig = sharing(TestCluster::start(3), "single");
    rig.set("producer.override.client.id", "${env:TWINFEED_SECRET_UNSET}");
    rig.wait_records();
    rig.wait_status("the note", |now| now.note.contains("still on its shared writer"));
    rig.set("producer.override.client.id", "mine");
    wait_moved(&rig);
    assert_eq!(rig.wait_settled().note, "");
    rig.assert_exact(&[&rig.topic]);
}

#[test]
fn an_owner_that_freezes_as_the_move_begins_causes_no_loss_and_no_duplicate() {
    let rig = sharing(TestCluster::with_real_timeouts(3, &[]), "dual");
    let before = rig.wait_settled();
    rig.cluster.admin.configure(NAME, &[("twinfeed.writer", "own".to_owned())]).unwrap();
    rig.cluster.pause(&before.owner).unwrap();
    rig.wait_status("a new owner", |now| now.owner != before.owner && now.records_committed > 0);
    rig.cluster.resume(&before.owner).unwrap();
    wait_moved(&rig);
    rig.assert_exact(&[&rig.topic]);
}
