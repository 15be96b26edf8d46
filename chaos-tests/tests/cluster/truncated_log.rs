//! A leader that stopped with entries which were never committed takes up work again after its restart.

use std::{
    net::{IpAddr, Ipv4Addr},
    thread,
    time::Duration,
};

use twinfeed_chaos::{
    harness::{
        Feed, FeedOptions,
        http::{Request, send},
        wait_for,
    },
    testing::TestCluster,
};

const CONNECTOR: &str = "truncated-log";
/// More entries than the cluster writes in the rest of the test, so its log stays shorter than the old leader's was.
const UNCOMMITTED: u64 = 40;

#[test]
fn a_node_whose_log_was_truncated_after_its_restart_can_own_a_stream() {
    let mut cluster = TestCluster::with_real_timeouts(3, &[]);
    let feed = FeedOptions { rate: Some(20), ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), &feed).unwrap();
    cluster.admin.create(CONNECTOR, &feed.connector(CONNECTOR)).unwrap();
    cluster.wait_redundant(CONNECTOR).unwrap();
    let leader = cluster.leader().unwrap();
    let followers: Vec<String> =
        cluster.nodes.iter().map(|node| node.name.clone()).filter(|it| *it != leader).collect();
    let address = &cluster.node(&leader).unwrap().connect.clone();

    followers.iter().for_each(|follower| cluster.pause(follower).unwrap());
    thread::scope(|scope| {
        let delete = |number: u64| {
            let path = format!("/connectors/absent-{number}");
            scope.spawn(move || send(address, &Request { method: "DELETE", ..Request::get(&path) }).is_ok())
        };
        let requests: Vec<_> = (0..UNCOMMITTED).map(delete).collect();
        wait_for("a request to time out", Duration::from_secs(120), || {
            requests.iter().any(|it| it.is_finished()).then_some(())
        })
        .unwrap();
        followers.iter().chain([&leader]).for_each(|node| cluster.kill(node).unwrap());
    });
    followers.iter().for_each(|follower| cluster.start_node(follower).unwrap());
    cluster.wait_redundant(CONNECTOR).unwrap();
    cluster.start_node(&leader).unwrap();
    cluster.wait_settled().unwrap();

    let is_owner = || cluster.is_redundant(CONNECTOR).and_then(|it| it.status).is_some_and(|it| it.owner == leader);
    let moved = || is_owner().then_some(()).or_else(|| cluster.admin.failover(CONNECTOR, &leader).ok().and(None));
    wait_for("the old leader to own the stream", Duration::from_secs(90), moved).unwrap();
}
