//! Presence over the wire: a node's reports to the leader, the leader's view of the cluster, and events that must arrive
//! even if leaders die.

mod kit;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kit::{Leader, Node, TIMEOUT, report, reports_of};
use tokio::sync::watch;
use tonic::Code;
use twinfeed_node::{
    coordinator::RuntimeWatchdog,
    model::{
        event::Event,
        report::{SubscriptionReport, WriterReport},
    },
};

fn event(kind: &str, at_ms: u64) -> Event {
    Event {
        at_ms,
        kind: kind.into(),
        node: "n1".into(),
        connector: "btc".into(),
        epoch: 1,
        message: String::new(),
        attributes: BTreeMap::new(),
    }
}

/// The first two leaders each die after receiving the event. The third does not know it yet.
#[tokio::test]
async fn an_event_lost_with_its_leaders_is_sent_to_the_next() {
    let reported = watch::Sender::new(0_usize);
    let received = Arc::new(Mutex::new(Vec::new()));
    let node = Node::start(kit::FakeLeaders::new(3, reported.clone(), received.clone())).await;
    node.live();
    node.events.record(event("gap", 7));
    let mut done = reported.subscribe();
    tokio::time::timeout(TIMEOUT, done.wait_for(|count| *count == 3)).await.expect("sent to the third").unwrap();
    let received = received.lock().unwrap().clone();
    assert_eq!(received.len(), 3, "{received:?}");
    assert!(received.iter().all(|event| *event == received[0]), "the same event under the same number: {received:?}");
    assert_eq!((&received[0]["event"]["kind"], &received[0]["id"]["number"]), (&"gap".into(), &1.into()));
}

#[tokio::test]
async fn an_event_is_logged_once_by_the_leader_and_never_duplicated_at_its_origin() {
    let leader = Leader::start().await;
    leader.node.live();
    let far = leader.remote_log();
    far.record(event("gap", 5));
    leader.node.events.record(event("gap", 6));
    let mut stream = leader.stream(&far, 2).await.expect("accepted");
    leader.await_events(&[5, 6]).await;
    stream.await_events(&[5, 6]).await;
    // Send the log again, as after a reconnect before the leader had confirmed it.
    let mut again = leader.stream(&far, 2).await.expect("accepted");
    again.await_events(&[5, 6]).await;
    leader.await_events(&[5, 6]).await;
}

#[tokio::test]
async fn a_stream_without_a_report_is_ended() {
    let leader = Leader::start().await;
    let error = leader.silent_stream().await.expect_err("no report was sent");
    assert_eq!(error.code(), Code::DeadlineExceeded, "{error:?}");
}

#[tokio::test]
async fn a_report_that_is_not_the_senders_or_not_for_this_node_ends_the_stream() {
    let leader = Leader::start().await;
    let me = leader.node.raft.node_id();
    let cluster = leader.cluster_id();
    let good = report(&cluster, 2, me, 2);
    for (what, first, second, code) in [
        ("another sender's", report(&cluster, 3, me, 2), None, Code::InvalidArgument),
        ("of another cluster", report("another", 2, me, 2), None, Code::FailedPrecondition),
        ("later of another node", good.clone(), Some(report(&cluster, 3, me, 3)), Code::InvalidArgument),
        ("later of another cluster", good.clone(), Some(report("another", 2, me, 2)), Code::FailedPrecondition),
        ("later meant for another", good.clone(), Some(report(&cluster, 2, me + 1, 2)), Code::FailedPrecondition),
    ] {
        let error = leader.ended(first, second).await;
        assert_eq!(error.code(), code, "{what}: {error:?}");
    }
}

/// A cluster may have 10,000 streams, whatever the message size limit.
#[tokio::test]
async fn ten_thousand_streams_are_reported_and_seen() {
    let leader = Leader::start().await;
    let writer = |i: u64| {
        let subscription = SubscriptionReport {
            connected: true,
            url: format!("wss://feed.example.com/stream/{i}"),
            last_error: "the server closed the connection: 1001 going away".to_owned(),
            ..SubscriptionReport::default()
        };
        let report = WriterReport { subscription, frames_received: i, ..WriterReport::default() };
        (format!("connector-{i}"), report)
    };
    leader.node.streams.send_replace(reports_of((0..10_000).map(writer)));
    leader.node.live();
    let me = leader.node.raft.node_id();
    let mut view = leader.node.view.subscribe();
    let seen = view.wait_for(|view| view.nodes.get(&me).is_some_and(|node| node.report.streams.len() == 10_000));
    tokio::time::timeout(TIMEOUT, seen).await.expect("all are seen").unwrap();
    leader.node.streams.send_replace(reports_of((0..3).map(writer)));
    let seen = view.wait_for(|view| view.nodes[&me].report.streams.len() == 3);
    tokio::time::timeout(TIMEOUT, seen).await.expect("and gone when they end").unwrap();
}

#[tokio::test]
async fn a_node_whose_streams_stall_stops_reporting_until_they_resume() {
    let leader = Leader::start().await;
    let me = leader.node.raft.node_id();
    let mut view = leader.node.view.subscribe();
    let watchdog = RuntimeWatchdog::new(tokio::time::Instant::now() - Duration::from_secs(6));
    leader.node.report(watchdog.clone());
    let mut is_seen = async |up: bool| {
        let seen = view.wait_for(|view| view.nodes.get(&me).is_some_and(|node| node.up == up));
        tokio::time::timeout(TIMEOUT, seen).await.is_ok()
    };
    assert!(is_seen(false).await, "the node keeps reporting");
    leader.node.beat(&watchdog);
    assert!(is_seen(true).await, "the node stays silent");
}
