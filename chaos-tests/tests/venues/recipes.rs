//! Every recipe through the loss of each connection, an announced disconnect, and the loss of its owner.

use std::{collections::BTreeSet, time::Duration};

use twinfeed_chaos::harness::{sleep_for, wait_for};

use crate::venues::fixture::{RECIPES, RETIRED_RECIPES, STEP_MAX, Venues};

/// The recipe that has no imitation, because `tests/servers` runs it against the real server.
const NOT_IMITATED: &str = "nats.json";

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_recipe_stays_exact_through_cut_connections_announced_disconnects_and_a_killed_owner() {
    let (mut cluster, venues) = Venues::start();
    let names: Vec<String> = venues.all.keys().cloned().collect();
    let files = [RECIPES, RETIRED_RECIPES].into_iter().flat_map(|directory| std::fs::read_dir(directory).unwrap());
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap()).filter(|file| file != NOT_IMITATED);
    assert_eq!(files.collect::<BTreeSet<_>>(), names.iter().map(|name| format!("{name}.json")).collect());
    for name in &names {
        venues.create(name, venues.recipe_with_short_backoff(name));
    }
    venues.each(|name| {
        wait_for(&format!("two subscribers of {name}"), STEP_MAX, || {
            (venues.control(name, "state").subscribed.len() == 2).then_some(())
        })
        .unwrap_or_else(|error| panic!("{error}: {:?}\n{}", venues.control(name, "state"), venues.describe(name)));
        venues.control(name, "start");
        venues.wait_redundant(name, &[]);
        for _ in 0..2 {
            let oldest = venues.control(name, "state").subscribed[0];
            venues.control(name, "cut");
            venues.wait_redundant(name, &[oldest]);
        }
        let before = venues.control(name, "announce");
        if before.announced {
            // A venue counts the new connection a second before the node switches to it, and the stream is redundant until then.
            let renewals = || {
                venues.events(name, "subscription.").iter().filter(|it| it.contains("announced a disconnect")).count()
            };
            let renewed = wait_for("both renewals", STEP_MAX, || {
                sleep_for(Duration::from_millis(500));
                (renewals() >= 2).then_some(())
            });
            assert!(renewed.is_ok(), "{name} must renew before the server closes\n{}", venues.describe(name));
            venues.wait_redundant(name, &before.subscribed);
            assert_eq!(renewals(), 2, "{}", venues.describe(name));
        }
    });
    let mut owners: BTreeSet<&String> = names.iter().collect();
    while let Some(name) = owners.first() {
        let owner_of = |name: &str| venues.admin.connector(name).unwrap().status.unwrap().owner;
        let owner = owner_of(name);
        owners.retain(|name| owner_of(name) != owner);
        cluster.kill(&owner).unwrap();
        venues.each(|name| venues.wait_redundant(name, &[]));
        cluster.start_node(&owner).unwrap();
        cluster.wait_settled().unwrap();
        venues.each(|name| venues.wait_redundant(name, &[]));
    }
    venues.each(|name| {
        let faults = venues.faults(name);
        assert!(faults.is_empty(), "{}\n{}", faults.join("\n"), venues.describe(name));
        println!("{name}: {} events", venues.control(name, "state").events);
    });
}
