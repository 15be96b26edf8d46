//! Slow writers merge while messages flow.

use std::collections::BTreeMap;

use twinfeed_chaos::{
    harness::Cluster,
    testing::{REBALANCING, TestCluster},
};

use super::fixture::PlannedChangeFixture;

/// With the fixture's own connector, each of the three nodes starts with four writers.
const OTHERS: usize = 11;

#[test]
fn slow_writers_merge_on_the_same_connections_and_epochs_and_survive_a_kill_afterwards() {
    let mut rig = PlannedChangeFixture::idle_on(TestCluster::start_with(3, &[REBALANCING]), &[]);
    let topics: Vec<String> = (0..OTHERS).map(|n| format!("{}-{n}", rig.topic)).collect();
    for topic in &topics {
        let url = rig.server.url("primary");
        let config = [
            ("websocket.url", url.as_str()),
            ("websocket.subscription.message", "a"),
            ("kafka.topic", topic),
            ("twinfeed.writer", "own"),
        ];
        rig.cluster.admin.create(topic, &config.map(|(key, value)| (key, value.to_owned()))).unwrap();
    }
    let redundant_epochs = |rig: &PlannedChangeFixture| -> BTreeMap<String, u64> {
        rig.cluster.wait("redundant streams", || {
            let connectors = rig.cluster.admin.status().ok()?.connectors;
            let is_ready = connectors.iter().all(Cluster::shows_redundant) && connectors.len() == OTHERS + 1;
            is_ready.then(|| connectors.into_iter().filter_map(|it| Some((it.name, it.status?.epoch))).collect())
        })
    };
    let events = |rig: &PlannedChangeFixture, kind: &str| -> Vec<_> {
        rig.cluster.admin.events().unwrap().into_iter().filter(|event| event.kind == kind).collect()
    };
    redundant_epochs(&rig);
    rig.cluster.wait("all subscribers", || (rig.server.script().subscribers.len() == 2 * (OTHERS + 1)).then_some(()));
    rig.server.script().is_open = true;
    // All writers create their topics and producers at once. A busy broker can take so long that an owner is replaced.
    for name in redundant_epochs(&rig).keys() {
        rig.cluster.wait_status(name, "a first commit", |status| status.records_committed > 0);
    }
    let before = redundant_epochs(&rig);
    let opened = events(&rig, "subscription.opened").len();

    for topic in &topics {
        let (code, printed) =
            rig.cluster.wsctl("n1", None, &format!("connector unset {topic} twinfeed.writer")).unwrap();
        assert_eq!(code, 0, "{printed}");
    }
    let merged =
        rig.cluster.wait("three merges", || Some(events(&rig, "writer.merged")).filter(|events| events.len() >= 3));
    assert_eq!(redundant_epochs(&rig), before);
    assert_eq!(events(&rig, "subscription.opened").len(), opened);

    rig.cluster.kill(&merged[0].node).unwrap();
    rig.cluster.wait("a takeover", || {
        let status = rig.cluster.admin.connector(&merged[0].connector).ok()?.status?;
        (status.owner != merged[0].node && status.records_committed > 0).then_some(())
    });
    redundant_epochs(&rig);
    topics.iter().chain([&rig.topic]).for_each(|topic| rig.assert_exact(&[topic]));
    assert_eq!(events(&rig, "gap").first().map(ToString::to_string), None);
}
