//! Rolling restarts and scaling down, as an orchestrator does them.

use std::{net::Ipv4Addr, time::Duration};

use twinfeed_chaos::{
    broker::Broker,
    harness::{
        Cluster, Feed, FeedOptions, Verifier,
        http::{Request, send},
        sleep_for, wait_for,
    },
    testing::{TestCluster, unique},
};

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Starts a cluster with the redundant stream `feed`, and returns its topic too.
fn start(name: &str, nodes: usize, variables: &[(&str, &str)]) -> (TestCluster, Feed, String) {
    let cluster = TestCluster::start_with(nodes, variables);
    let options = FeedOptions { rate: Some(100), ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    let topic = unique(name);
    cluster.admin.create("feed", &feed.connector(&topic)).unwrap();
    cluster.wait_redundant("feed").unwrap();
    (cluster, feed, topic)
}

#[track_caller]
fn expect(cluster: &Cluster, node: &str, arguments: &str, code: i32, text: &str) {
    let ended = cluster.wsctl(node, None, arguments).unwrap();
    assert!(
        ended.0 == code && ended.1.contains(text),
        "{:#}",
        cluster.explain(anyhow::anyhow!("{arguments}: {ended:?}"))
    );
}

#[track_caller]
fn wait_probe(cluster: &Cluster, node: &str, path: &str, text: &str) {
    let body = || send(&cluster.node(node).unwrap().http, &Request::get(path)).map(|it| it.body.to_string());
    assert!(wait_for(text, TIMEOUT, || body().ok()?.contains(text).then_some(())).is_ok(), "{path}: {:?}", body());
}

#[test]
fn five_nodes_retire_to_three_without_loss_and_a_retired_node_is_told_why_it_cannot_return() {
    let (mut cluster, feed, topic) = start("retire", 5, &[]);
    let owner = cluster.admin.connector("feed").unwrap().status.unwrap().owner;
    expect(&cluster, "n1", &format!("cluster transfer-leader {owner} --timeout 1m"), 0, "leads the cluster");
    expect(&cluster, &owner, &format!("node retire {owner} --yes"), 0, "retired");
    wait_probe(&cluster, &owner, "/rolloutz", "[-]member failed: it was removed");
    expect(&cluster, &owner, "connector ls", 7, "removed from the cluster");
    cluster.kill(&owner).unwrap();

    let standby = cluster.wait_redundant("feed").unwrap().status.unwrap().standby;
    let rest: Vec<String> =
        cluster.nodes.iter().map(|it| it.name.clone()).filter(|it| ![&owner, &standby].contains(&it)).collect();
    expect(&cluster, &rest[0], &format!("node retire {standby} --yes"), 0, "retired");
    expect(&cluster, &rest[0], &format!("node retire {standby} --yes"), 3, "does not exist");
    cluster.start_node(&owner).unwrap();
    wait_probe(&cluster, &owner, "/readyz", "start it with an empty data directory");
    assert!(cluster.log_tail(&owner).contains("raft.removed"), "{}", cluster.log_tail(&owner));
    expect(&cluster, &rest[0], "wait cluster", 0, "cluster is ready");
    [owner, standby].iter().for_each(|name| cluster.kill(name).unwrap());

    // Two of five would be no quorum.
    cluster.kill(&rest[2]).unwrap();
    cluster.wait_settled().unwrap();
    expect(&cluster, &rest[0], "wait cluster --timeout 3s", 8, &format!("node/{} is not up", rest[2]));
    expect(&cluster, &rest[0], &format!("node retire {} --yes", rest[1]), 5, "too few nodes");
    expect(&cluster, &rest[0], &format!("node retire {} --yes", rest[2]), 0, "retired");
    feed.finish().unwrap();
    let verifier = Verifier::start(cluster.dir(), Broker::shared().bootstrap(), &topic, &feed, TIMEOUT).unwrap();
    let report = verifier.verdict(2 * TIMEOUT).unwrap();
    assert!(report.sent > 0 && (report.lost, report.duplicated) == (0, 0), "{report:?}");
}

#[test]
fn the_rollout_gate_waits_for_the_streams_but_only_so_long_and_only_once() {
    let (mut cluster, feed, _) = start("gate", 3, &[("TWINFEED_LIMITS__ROLLOUT_WAIT", "8s")]);
    wait_probe(&cluster, "n1", "/rolloutz?verbose", "[+]settled ok");
    feed.down("b").unwrap();
    wait_for("a stream at risk", TIMEOUT, || cluster.admin.connector("feed").ok()?.status?.at_risk.then_some(()))
        .unwrap();
    expect(&cluster, "n1", "wait cluster --timeout 3s", 8, "connector/feed is");
    cluster.terminate("n2").unwrap();
    cluster.start_node("n2").unwrap();
    wait_probe(&cluster, "n2", "/rolloutz", "[-]settled failed: connectors that are starting or at risk: 1");
    wait_probe(&cluster, "n2", "/readyz", "ok");
    wait_probe(&cluster, "n1", "/rolloutz?verbose", "[+]settled ok");
    wait_probe(&cluster, "n2", "/rolloutz?verbose", "[+]settled ok");
    assert!(cluster.log_tail("n2").contains("node.rollout_wait_ended"), "{}", cluster.log_tail("n2"));
    feed.up("b").unwrap();
    expect(&cluster, "n1", "wait cluster --timeout 90s", 0, "cluster is ready");
}

#[test]
fn a_node_without_a_quorum_raises_no_term() {
    let mut cluster = TestCluster::with_real_timeouts(3, &[]);
    let leader = cluster.leader().unwrap();
    let (last, others): (Vec<String>, Vec<String>) = {
        let follower = cluster.nodes.iter().map(|it| it.name.clone()).find(|it| *it != leader).unwrap();
        cluster.nodes.iter().map(|it| it.name.clone()).partition(|it| *it == follower)
    };
    let http = cluster.node(&last[0]).unwrap().http.clone();
    let term = || twinfeed_chaos::harness::metric(&http, "twinfeed_raft_term").ok().map(|values| values[0]);
    cluster.kill(&last[0]).unwrap();
    others.iter().for_each(|name| cluster.pause(name).unwrap());
    cluster.start_node(&last[0]).unwrap();
    let before = wait_for("its term", TIMEOUT, || term().filter(|term| *term > 0.0)).unwrap();
    // Ten election timeouts.
    sleep_for(Duration::from_secs(4));
    assert_eq!(term(), Some(before));
    others.iter().for_each(|name| cluster.resume(name).unwrap());
    cluster.wait_settled().unwrap();
}
