//! `/readyz` of a real node.

use std::time::{Duration, Instant};

use twinfeed_chaos::{
    harness::{
        http::{Request, send},
        metric, wait_for,
    },
    port::Port,
    testing::TestCluster,
};

/// Enough log that a restarted node learns of the leader well before it has caught up.
const CONNECTORS: usize = 100;
const CONFIG_BYTES: usize = 20_000;
/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_node_is_ready_only_once_it_has_caught_up_and_while_it_is_not_drained() {
    // Stopped connectors need no broker.
    let broker = Port::reserve().unwrap();
    let mut cluster = TestCluster::start_on(&broker.on_loopback().to_string(), 3, &[]);
    let leader = cluster.leader().unwrap();
    let late = cluster.nodes.iter().rfind(|node| node.name != leader).unwrap();
    let (late, http) = (late.name.clone(), late.http.clone());
    cluster.kill(&late).unwrap();
    (0..CONNECTORS).for_each(|number| cluster.admin.create_stopped(&format!("c{number}"), CONFIG_BYTES).unwrap());
    let committed = cluster.admin.connector(&format!("c{}", CONNECTORS - 1)).unwrap().revision;

    cluster.start_node(&late).unwrap();
    let probe = |status| send(&http, &Request::get("/readyz")).ok().filter(|response| response.status == status);
    // Without a pause, to see the first moment at which it is ready.
    let began = Instant::now();
    while probe(200).is_none() {
        assert!(began.elapsed() < TIMEOUT, "it never became ready: {:?}", probe(503));
    }
    let applied = metric(&http, "twinfeed_raft_applied_index").unwrap()[0];
    assert!(applied >= committed as f64, "ready at entry {applied} of {committed}");

    cluster.admin.drain(&late).unwrap();
    let is_draining = || probe(503).filter(|response| response.body.to_string().contains("[-]undrained failed"));
    wait_for("a drained node to be not ready", TIMEOUT, is_draining).unwrap();
    cluster.admin.undrain(&late).unwrap();
    wait_for("an undrained node to be ready", TIMEOUT, || probe(200)).unwrap();
}
