//! A feed that replays loses nothing while no connection or no node is up.

mod faulty_replays;
mod replaying_server;

use std::time::{Duration, UNIX_EPOCH};

use twinfeed_chaos::{
    harness::{Cluster, sleep_for, wait_for},
    testing::TestCluster,
};

use crate::venues::fixture::{STEP_MAX, Venues};

const NAME: &str = "jetstream";
const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn running(keys: &[(&str, &str)]) -> (TestCluster, Venues) {
    let (cluster, venues) = Venues::start();
    let mut config = venues.recipe(NAME);
    config.extend(keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    venues.create(NAME, config);
    // The stream begins with its primary connection, which may be the second to subscribe.
    wait_for("two subscribers", STEP_MAX, || (venues.control(NAME, "state").subscribed.len() == 2).then_some(()))
        .unwrap();
    venues.control(NAME, "start");
    venues.wait_redundant(NAME, &[]);
    (cluster, venues)
}

fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

fn kill_all(cluster: &mut Cluster) {
    NODES.iter().for_each(|node| cluster.kill(node).unwrap());
    sleep_for(Duration::from_secs(2));
    NODES.iter().for_each(|node| cluster.start_node(node).unwrap());
    cluster.wait_settled().unwrap();
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn nothing_is_lost_or_repeated_when_both_connections_or_all_nodes_are_away() {
    // The cursor must survive a transform that removes its field.
    let transform =
        [("transforms", "t"), ("transforms.t.type", "org.apache.kafka.connect.transforms.ReplaceField$Value")];
    let (mut cluster, venues) =
        running(&[transform[0], transform[1], ("transforms.t.exclude", "cursor"), ("twinfeed.value.format", "json")]);
    venues.control(NAME, "down");
    sleep_for(Duration::from_secs(10));
    venues.control(NAME, "up");
    venues.wait_redundant(NAME, &[]);

    kill_all(&mut cluster);
    venues.wait_redundant(NAME, &[]);

    venues.control(NAME, "down");
    let owner = cluster.admin.connector(NAME).unwrap().status.unwrap().owner;
    venues.wait_events(NAME, 20);
    cluster.kill(&owner).unwrap();
    venues.wait_events(NAME, 60);
    venues.control(NAME, "up");
    venues.wait_redundant(NAME, &[]);
    cluster.start_node(&owner).unwrap();

    cluster.admin.pause(NAME).unwrap();
    venues.wait_events(NAME, 40);
    cluster.admin.resume(NAME).unwrap();
    venues.wait_redundant(NAME, &[]);

    let faults = venues.faults(NAME);
    assert!(faults.is_empty(), "{}\n{}", faults.join("\n"), venues.describe(NAME));
    let (events, records) = venues.finish(NAME);
    assert!(records.iter().all(|(record, _)| record.headers.iter().any(|(key, _)| key == "tf.cursor")));
    println!("{events} events");
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_server_that_does_not_replay_causes_a_gap_that_covers_the_loss() {
    // The imitation ignores this parameter.
    let (mut cluster, venues) = running(&[("twinfeed.cursor.parameter", "since")]);
    let killed_ms = wall_ms();
    kill_all(&mut cluster);
    let started_ms = wall_ms();
    venues.wait_redundant(NAME, &[]);
    let events = cluster.admin.events().unwrap();
    let bound =
        |key| events.iter().filter(|it| it.kind == "gap").map(move |gap| gap.attributes[key].parse::<u64>().unwrap());
    // The nodes are killed one after the other, so the last may have written a little longer.
    assert!(bound("from_ms").min().is_some_and(|ms| ms <= killed_ms + 1_000), "{}", venues.describe(NAME));
    assert!(bound("to_ms").max().is_some_and(|ms| ms + 1_000 >= started_ms), "{}", venues.describe(NAME));
}
