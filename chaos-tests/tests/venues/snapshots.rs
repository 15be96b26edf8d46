//! Fresh snapshots are marked, and equal the book that the updates before them have built.

use std::collections::BTreeMap;

use serde_json::Value;
use twinfeed_chaos::harness::wait_for;

use crate::venues::fixture::{STEP_MAX, Venues};

const NAME: &str = "bitmex";

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_consumer_can_start_at_any_snapshot() {
    let (mut cluster, venues) = Venues::start();
    let mut config = venues.recipe(NAME);
    assert!(config.contains_key("twinfeed.snapshot.match"));
    config.insert("twinfeed.snapshot.interval.ms".to_owned(), "3000".to_owned());
    venues.create(NAME, config);
    wait_for("two subscribers", STEP_MAX, || (venues.control(NAME, "state").subscribed.len() >= 2).then_some(()))
        .unwrap();
    venues.control(NAME, "start");
    venues.wait_events(NAME, 250);
    let owner = cluster.wait_redundant(NAME).unwrap().status.unwrap().owner;
    cluster.kill(&owner).unwrap();
    cluster.wait_redundant(NAME).unwrap();
    venues.wait_events(NAME, 200);

    let faults = venues.faults(NAME);
    assert!(faults.is_empty(), "{}\n{}", faults.join("\n"), venues.describe(NAME));
    let mut book = BTreeMap::new();
    let mut snapshots = 0;
    for (record, _) in venues.finish(NAME).1 {
        let message: Value = serde_json::from_slice(&record.value).unwrap();
        let rows =
            message["data"].as_array().unwrap().iter().map(|row| (row["id"].as_u64().unwrap(), row["size"].clone()));
        assert_eq!(record.headers.iter().any(|(key, _)| key == "tf.snapshot"), message["action"] == "partial");
        match message["action"].as_str().unwrap() {
            "partial" => {
                let fresh: BTreeMap<u64, Value> = rows.collect();
                assert!(snapshots == 0 || fresh == book, "snapshot {snapshots} is not in its place");
                book = fresh;
                snapshots += 1;
            }
            "delete" => rows.for_each(|(id, _)| drop(book.remove(&id))),
            _ => book.extend(rows),
        }
    }
    assert!(snapshots >= 4, "{snapshots} snapshots\n{}", venues.describe(NAME));
    assert_eq!(venues.events(NAME, "line.behind"), [""; 0], "withheld traffic is not lag");
    println!("{snapshots} snapshots\n{}", venues.describe(NAME));
}
