//! Quotas, lost replicas and lost logs. These tests take minutes and their own brokers, so `./dev test full` runs them.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use twinfeed_chaos::{
    broker::{
        Broker, BrokerCluster, BrokerClusterOptions, BrokerOptions,
        acls::{Login, OPTIONAL_ACLS, PASSWORD, REQUIRED_ACLS},
    },
    harness::sleep_for,
    testing::{Broadcast, ScriptedServer},
};
use twinfeed_node::clock::wall_ms;
use twinfeed_proto::admin::TargetState;

use crate::kafka::nodes::{Nodes, message, numbers};

const MESSAGES_PER_SECOND: usize = 200;
const PADDING_BYTES: usize = 500;
/// A record's size for the quota: the padding, 28 bytes of JSON, and the header and framing.
const RECORD_BYTES: f64 = 625.0;
const QUOTAS: [(&str, f64); 3] = [("half", 0.5), ("tight", 1.2), ("double", 2.0)];

/// Sets the produce quota of a client id with AlterClientQuotas in version 0, which rdkafka lacks.
fn set_quota(broker: &Broker, client: &str, bytes_per_second: f64) {
    let text = |text: &str| [&(text.len() as i16).to_be_bytes()[..], text.as_bytes()].concat();
    let one = 1_i32.to_be_bytes().to_vec();
    let head = [vec![0, 49, 0, 0, 0, 0, 0, 7], text("test"), one.clone(), one.clone(), text("client-id"), text(client)];
    let change = [one, text("producer_byte_rate"), bytes_per_second.round().to_be_bytes().to_vec(), vec![0, 0]];
    let request = [head.concat(), change.concat()].concat();
    let mut tcp = TcpStream::connect(broker.bootstrap()).unwrap();
    tcp.write_all(&[&(request.len() as i32).to_be_bytes()[..], &request].concat()).unwrap();
    // The error code follows the length, correlation id, throttle time and count.
    let mut answer = [0; 18];
    tcp.read_exact(&mut answer).unwrap();
    assert_eq!(answer[16..], [0, 0]);
}

/// Runs `test` while the feed sends numbered messages, and passes it their count. Returns the final count.
fn while_sending(feed: &ScriptedServer<Broadcast>, per_second: usize, test: impl FnOnce(&AtomicUsize)) -> usize {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::SeqCst);
        }
    }
    let sent = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let began = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                let due = began.elapsed().as_millis() as usize * per_second / 1_000;
                feed.script()
                    .send((sent.swap(due, Ordering::SeqCst)..due).map(|number| message(number, PADDING_BYTES)));
                sleep_for(Duration::from_millis(20));
            }
        });
        let _stop = Stop(&is_over);
        test(&sent);
    });
    sent.into_inner()
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_backlog_drains_at_the_rate_of_the_quota_and_the_status_names_it() {
    let mut broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    let nodes = Nodes::start(3, broker.bootstrap());
    let feed_rate = MESSAGES_PER_SECOND as f64;
    for (name, factor) in QUOTAS {
        set_quota(&broker, name, factor * feed_rate * RECORD_BYTES);
        // Without pings, a stream is at risk until the feed sends something.
        nodes.connect(
            name,
            name,
            &[("producer.override.client.id", name), ("twinfeed.websocket.ping.interval.ms", "10000")],
        );
    }
    let sent = while_sending(&nodes.feed, MESSAGES_PER_SECOND, |sent| {
        QUOTAS.iter().for_each(|(name, _)| drop(nodes.cluster.wait_redundant(name).unwrap()));
        let before = QUOTAS.map(|(name, _)| nodes.read(name, 0).len());
        broker.pause().unwrap();
        sleep_for(Duration::from_secs(30));
        broker.resume().unwrap();
        // For each connector: the share of its quota that it has used, until its backlog is gone.
        let resumed = Instant::now();
        let mut shares = [0.0; 3];
        let mut is_drained = [false; 3];
        let mut is_named = [false; 3];
        while resumed.elapsed() < Duration::from_secs(90) {
            sleep_for(Duration::from_secs(5));
            for (at, (name, factor)) in QUOTAS.into_iter().enumerate() {
                let written = nodes.read(name, 0).len();
                let seconds = resumed.elapsed().as_secs_f64();
                let status = nodes.cluster.wait_status(name, "a status", |_| true);
                is_named[at] |= status.message.contains("throttles");
                if !is_drained[at] {
                    shares[at] = (written - before[at]) as f64 / seconds / (factor * feed_rate);
                    eprintln!(
                        "{name}: {seconds:.0} s, {written} written, {:.2} of the quota: {}",
                        shares[at], status.message
                    );
                }
                is_drained[at] |= written + 3 * MESSAGES_PER_SECOND > sent.load(Ordering::SeqCst);
            }
        }
        assert!(shares.iter().all(|share| *share >= 0.8), "{shares:?}");
        assert!(is_drained[2] && is_named[0] && is_named[1], "{is_drained:?} {is_named:?}");
        QUOTAS.iter().for_each(|(name, _)| set_quota(&broker, name, 1e9));
    });
    for (name, _) in QUOTAS {
        assert!(numbers(&nodes.records(name, sent)).into_iter().eq(0..sent), "{name} is not complete and in order");
    }
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn too_few_replicas_of_a_topic_or_of_the_transaction_log_are_named() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions { controllers: 1, ..Default::default() }).unwrap();
    let nodes = Nodes::start(1, brokers.bootstrap());
    nodes.connect("c", "replicated", &[("topic.creation.default.min.insync.replicas", "3")]);
    let sent = while_sending(&nodes.feed, 20, |_| {
        nodes.committed("c", 1);
        for (broker, cause) in [
            (2, "replicated has 2 of 3 replicas in sync, fewer than min.insync.replicas=3"),
            (1, "__transaction_state has 1 of 3 replicas in sync, fewer than min.insync.replicas=2"),
        ] {
            brokers.kill(broker);
            nodes.cluster.wait_status("c", cause, |status| status.message.contains(cause));
        }
        [1, 2].into_iter().for_each(|broker| brokers.restart(broker).unwrap());
        brokers.wait_members(3).unwrap();
    });
    nodes.committed("c", sent);
    assert_eq!(numbers(&nodes.records("replicated", sent)), Vec::from_iter(0..sent));
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn records_that_a_broker_loses_from_its_log_are_within_a_gap() {
    let mut broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    let nodes = Nodes::start(1, broker.bootstrap());
    nodes.connect("c", "truncated", &[]);
    let directory = fs::read_link(format!("/proc/{}/cwd", broker.pid().unwrap())).unwrap();
    let log =
        fs::File::options().write(true).open(directory.join("data/truncated-0/00000000000000000000.log")).unwrap();
    let write = |numbers: std::ops::Range<usize>| {
        let began_ms = wall_ms();
        nodes.feed.script().send(numbers.clone().map(|number| message(number, 1)));
        nodes.committed("c", numbers.end);
        began_ms..=wall_ms()
    };
    let kept_ms = write(0..10);
    let kept_bytes = log.metadata().unwrap().len();
    let lost_ms = write(10..100);
    broker.stop().unwrap();
    log.set_len(kept_bytes).unwrap();
    broker.restart().unwrap();
    write(100..110);
    assert_eq!(numbers(&nodes.read("truncated", 0)), Vec::from_iter((0..10).chain(100..110)));
    let gap = nodes.event("c", "gap");
    let [from_ms, to_ms] = ["from_ms", "to_ms"].map(|name| gap.attributes[name].parse::<u64>().unwrap());
    assert!(kept_ms.contains(&from_ms) && to_ms >= *lost_ms.end(), "{gap:?}");
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn many_writers_that_log_in_together_share_connections_and_become_redundant() {
    const WRITERS: usize = 24;
    let broker = Broker::start_own(&BrokerOptions { guarded: true, ..BrokerOptions::default() }).unwrap();
    let guard = broker.guard().unwrap();
    guard.grant(&[REQUIRED_ACLS, OPTIONAL_ACLS].concat()).unwrap();
    let properties = guard.properties(Login::Scram512, PASSWORD);
    let nodes = Nodes::logging_in(3, &guard.bootstrap(Login::Scram512), &properties, broker.bootstrap());
    let connector = |n| (format!("c{n}"), nodes.config(&format!("t{n}"), &[("twinfeed.writer", "own")]));
    while_sending(&nodes.feed, 5, |_| {
        let began = Instant::now();
        nodes.cluster.admin.create_all(&Vec::from_iter((0..WRITERS).map(connector)), TargetState::Running).unwrap();
        nodes.cluster.wait_all_redundant(WRITERS, Duration::from_secs(60)).unwrap();
        eprintln!("{WRITERS} writers are redundant after {:?}", began.elapsed());
    });
    // Each writer has a producer at its owner, with a coordinator, and two at its standby. All else is shared.
    let connections = connections_to(&guard.bootstrap(Login::Scram512));
    assert!((WRITERS..=4 * WRITERS + 3 * 16).contains(&connections), "{connections} connections");
}

/// Counts the established TCP connections to the port of this address.
fn connections_to(address: &str) -> usize {
    let port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    // In the kernel's table, the state follows the remote address.
    fs::read_to_string("/proc/net/tcp").unwrap().matches(&format!(":{port:04X} 01 ")).count()
}
