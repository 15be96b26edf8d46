//! Planned changes are make-before-break, and the status is accurate: real nodes and a real broker against a feed server with channels.

mod feed_server;
mod fixture;
mod merging;
mod own_writer;

use twinfeed_chaos::{
    harness::wait_for,
    testing::{REBALANCING, TestCluster},
};
use twinfeed_proto::admin::ConnectorState;

use self::fixture::{NAME, PlannedChangeFixture};

const SUBSCRIPTION: &str = "websocket.subscription.message";

#[test]
fn a_message_that_cannot_be_converted_causes_no_takeover_and_a_kill_then_loses_nothing() {
    let mut rig = PlannedChangeFixture::busy(&[
        ("twinfeed.value.format", "json"),
        ("transforms", "all"),
        ("transforms.all.type", "org.apache.kafka.connect.transforms.ReplaceField$Value"),
        ("transforms.all.include", "channel,n"),
    ]);
    let before = rig.wait_settled();
    rig.server.script().send_to_all("no JSON");
    let failed = rig.wait_status("the failure", |status| status.state() == ConnectorState::Failed);
    assert_eq!((&failed.owner, failed.epoch), (&before.owner, before.epoch), "the owner was replaced");
    rig.cluster.kill(&before.owner).unwrap();
    rig.wait_status("the next owner's failure", |now| {
        now.epoch > before.epoch && now.state() == ConnectorState::Failed
    });
    rig.set("errors.tolerance", "all");
    rig.assert_exact(&[&rig.topic]);
}

#[test]
fn a_drain_connects_the_next_standby_before_it_closes_a_connection() {
    let rig = PlannedChangeFixture::busy(&[]);
    for is_owner in [false, true] {
        let before = rig.wait_settled();
        let drained = if is_owner { before.owner } else { before.standby };
        rig.server.script().drops_another = true;
        rig.cluster.admin.drain(&drained).unwrap();
        rig.cluster.wait("the dropped connection", || (!rig.server.script().drops_another).then_some(()));
        rig.wait_records();
        rig.wait_settled();
        let mut paths: Vec<_> =
            rig.server.script().subscribers.iter().map(|it| it.connection.path().to_owned()).collect();
        paths.sort();
        assert_eq!(paths, ["primary", "secondary"]);
        rig.cluster.admin.undrain(&drained).unwrap();
    }
    rig.assert_exact(&[&rig.topic]);
}

#[test]
fn a_balancing_move_connects_the_next_standby_before_it_closes_a_connection() {
    let rig = (0..3).find_map(|_| start_balancing_move()).expect("an owner was replaced in each cluster");
    rig.cluster.wait("the event", || rig.events("writer.moved").pop());
    rig.wait_records();
    rig.assert_exact(&[&rig.topic]);
}

/// Starts an uneven cluster, and waits for its move, which begins a minute after the last change to the set of nodes.
///
/// Returns `None` if a slow broker has had the owner replaced, because rebalancing then pauses for ten minutes (ADR 17).
fn start_balancing_move() -> Option<PlannedChangeFixture> {
    let rig = PlannedChangeFixture::busy_on(TestCluster::start_with(3, &[REBALANCING]), &[]);
    let before = rig.wait_settled();
    let admin = &rig.cluster.admin;
    let mut names = rig.cluster.nodes.iter().map(|node| &node.name);
    let empty = names.find(|name| ![&before.owner, &before.standby].contains(name)).unwrap();
    admin.drain(empty).unwrap();
    // These are never moved, and make the two other nodes busier than the empty one.
    for name in ["ballast-1", "ballast-2"] {
        let config =
            [("websocket.url", "ws://127.0.0.1:1/"), ("kafka.topic", "ballast"), ("twinfeed.redundancy", "single")];
        admin.create(name, &config.map(|(key, value)| (key, value.to_owned()))).unwrap();
        rig.cluster.wait("its owner", || admin.connector(name).ok()?.status.filter(|status| !status.owner.is_empty()));
    }
    rig.server.script().drops_another = true;
    admin.undrain(empty).unwrap();
    let is_paused = rig.cluster.wait("the move and the dropped connection", || {
        let is_paused = !rig.events("owner.replaced").is_empty();
        (is_paused || !rig.server.script().drops_another).then_some(is_paused)
    });
    (!is_paused).then_some(rig)
}

#[test]
fn a_stream_with_one_subscription_changes_its_topic_without_loss() {
    let rig = PlannedChangeFixture::busy(&[("twinfeed.redundancy", "single")]);
    let next = format!("{}-next", rig.topic);
    rig.set("kafka.topic", &next);
    rig.wait_records();
    rig.wait_records();
    rig.assert_exact(&[&rig.topic, &next]);
}

#[test]
fn a_topic_changes_without_loss_by_itself_with_a_new_connection_and_just_before_a_kill() {
    let mut rig = PlannedChangeFixture::busy(&[]);
    let topics = ["", "-2", "-3", "-4"].map(|suffix| format!("{}{suffix}", rig.topic));
    rig.set("kafka.topic", &topics[1]);
    rig.wait_records();
    let both = [("kafka.topic", topics[2].clone()), ("twinfeed.commit.interval.ms", "200".to_owned())];
    rig.cluster.admin.configure(NAME, &both).unwrap();
    rig.cluster.wait("the rolling update", || rig.events("changeover.taken").pop());
    rig.wait_records();
    let owner = rig.wait_settled().owner;
    rig.set("kafka.topic", &topics[3]);
    rig.cluster.kill(&owner).unwrap();
    rig.wait_status("a new owner", |status| status.owner != owner && status.records_committed > 0);
    rig.assert_exact(&topics.each_ref().map(String::as_str));
}

#[test]
fn a_channel_loses_nothing_while_others_are_added_replaced_and_removed() {
    let rig = PlannedChangeFixture::busy(&[]);
    for channels in ["a,b", "a,c", "a"] {
        rig.set(SUBSCRIPTION, channels);
        rig.cluster.wait("both subscriptions to change", || {
            let changed = rig.server.script().subscribers.iter().filter(|it| it.channels == channels).count();
            (changed == 2).then_some(())
        });
        rig.wait_records();
        rig.wait_settled();
    }
    rig.assert_exact(&[&rig.topic]);
    assert_eq!(rig.events("changeover.forced"), [""; 0]);
}

#[test]
fn a_subscription_with_no_channel_in_common_is_applied_with_a_gap() {
    let rig = PlannedChangeFixture::busy(&[]);
    rig.set(SUBSCRIPTION, "b");
    rig.cluster.wait("the rolling update", || rig.events("changeover.forced").pop());
    rig.cluster.wait("the gap", || rig.events("gap").pop());
    rig.wait_records();
    rig.wait_settled();
    let numbers = rig.finish(&[&rig.topic], "b").concat();
    assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
}

#[test]
fn an_idle_stream_is_ready_and_is_moved_restarted_and_changed_without_a_gap() {
    let mut rig = PlannedChangeFixture::idle(&[]);
    assert_eq!(rig.cluster.wsctl("n1", None, "wait connector/prices --for=ready").unwrap().0, 0);
    rig.cluster.admin.failover(NAME, "").unwrap();
    let owner = rig.wait_settled().owner;
    assert_eq!(rig.cluster.terminate(&owner).unwrap(), 0);
    rig.wait_status("a new owner", |status| status.owner != owner && status.standby != owner);
    rig.set(SUBSCRIPTION, "a,b");
    rig.cluster.wait("both subscriptions to change", || {
        (rig.server.script().subscribers.iter().filter(|it| it.channels == "a,b").count() == 2).then_some(())
    });
    rig.wait_settled();
    rig.server.script().is_open = true;
    rig.wait_records();
    rig.assert_exact(&[&rig.topic]);
}

#[test]
fn a_stream_that_resumes_on_an_empty_topic_reports_a_gap_and_a_first_start_does_not() {
    let rig = PlannedChangeFixture::idle(&[]);
    assert_eq!(rig.events("gap"), [""; 0]);
    rig.cluster.admin.pause(NAME).unwrap();
    rig.cluster.wait("the subscriptions to close", || rig.server.script().subscribers.is_empty().then_some(()));
    rig.server.script().is_open = true;
    rig.cluster.admin.resume(NAME).unwrap();
    rig.cluster.wait("the gap", || rig.events("gap").pop());
}

#[test]
fn the_status_warns_of_a_server_that_gives_each_message_to_one_connection() {
    let rig = PlannedChangeFixture::idle(&[]);
    rig.server.script().is_queue = true;
    rig.server.script().is_open = true;
    rig.wait_records();
    let mut messages = Vec::new();
    let warned = wait_for("the warning", std::time::Duration::from_secs(90), || {
        let message = rig.cluster.admin.connector(NAME).ok()?.status?.message;
        let names_the_key = message.contains("they are being lost: set twinfeed.redundancy=single");
        messages.push(message);
        names_the_key.then_some(())
    });
    messages.dedup();
    assert!(warned.is_ok() && !messages.iter().any(|message| message.contains("nothing lost")), "{messages:#?}");
}
