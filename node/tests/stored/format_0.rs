//! Format 0, which commit 33b47c6 wrote: its Raft log and snapshots, its data directories, and its records.

use std::{
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::Command,
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde::Deserialize;
use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::{Admin, Process, create_topic, wait_for},
};
use twinfeed_node::{
    control::State,
    kafka::record::{HEADER_KEY, cluster_tag},
    model::{
        command::{Command as Change, Outcome, Proposal},
        connector::{NodeRecord, TargetState},
        ids::ClusterId,
        version::SUPPORTED_VERSIONS,
    },
};

use crate::{DEADLINE, lock_addresses, read, unpack};

/// A line of `log.jsonl`: a seeded random command, and what `State::apply` of 33b47c6 returned.
#[derive(Deserialize)]
struct Entry {
    index: u64,
    proposal: Proposal,
    outcome: Outcome,
}

/// Replicas start from snapshots at different indices, and must agree with each other and with the old release's outcomes.
pub(crate) fn a_log_produces_the_same_state_from_every_snapshot() {
    let dir = unpack("33b47c6", "log");
    let mut replicas = vec![State::default()];
    for line in read(&dir, "log.jsonl").lines() {
        let Entry { index, proposal, outcome } = serde_json::from_str(line).unwrap();
        // As a follower receives it from a leader of this release.
        let proposal: Proposal = serde_json::from_slice(&serde_json::to_vec(&proposal).unwrap()).unwrap();
        for replica in &mut replicas {
            assert_eq!(replica.apply(index, &proposal), outcome, "entry {index}");
        }
        if index % 400 == 0 {
            replicas.push(State::from_json(read(&dir, &format!("state-{index}.json")).as_bytes()).unwrap());
            replicas.push(State::from_json(&replicas[0].to_json()).unwrap());
            assert!(replicas.iter().all(|replica| *replica == replicas[0]), "after entry {index}");
        }
    }
    assert_eq!(replicas.len(), 7);
}

pub(crate) fn the_present_rules_apply_once_a_new_node_has_registered() {
    let mut state = State::from_json(read(&unpack("33b47c6", "log"), "state-1200.json").as_bytes()).unwrap();
    let node = NodeRecord { speaks: SUPPORTED_VERSIONS, ..state.nodes().values().next().unwrap().clone() };
    let create =
        |n| Change::CreateConnector { name: format!("new-{n}"), config: [].into(), target: TargetState::Running };
    for (index, command) in (1_201..).zip([Change::PutNode { node }].into_iter().chain((0..50).map(create))) {
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command };
        assert_eq!(state.apply(index, &proposal), Outcome::Done { revision: index });
    }
    assert!(state.writers().len() < state.connectors().len(), "no writer is shared");
    assert!(!String::from_utf8(state.to_json()).unwrap().contains("format_0"));
}

/// Writes a record with a version 1 header: epoch, sequence, fingerprint, subscription, index, receive time and cluster.
fn write_version_1_record(bootstrap: &str, topic: &str, cluster: &ClusterId, received_ms: u64) {
    let numbers = [5, 1, 0, 7, 9, 100, received_ms * 1_000_000].map(u64::to_be_bytes).concat();
    let header = [&[1][..], &numbers, &cluster_tag(cluster).to_be_bytes()].concat();
    let headers = OwnedHeaders::new().insert(Header { key: HEADER_KEY, value: Some(&header) });
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", bootstrap).create().unwrap();
    producer.send(BaseRecord::<(), _>::to(topic).payload("old").headers(headers)).map_err(|(error, _)| error).unwrap();
    producer.flush(Duration::from_secs(30)).unwrap();
}

pub(crate) fn data_directories_are_opened_and_deliver() {
    let _addresses = lock_addresses("33b47c6", "plain");
    let dir = unpack("33b47c6", "plain");
    let broker = Broker::start_own(&Default::default()).unwrap();
    let identity: Value = serde_json::from_str(&read(&dir, "n1/data/identity.json")).unwrap();
    let cluster = ClusterId(identity["cluster_id"].as_str().unwrap().to_owned());
    let received_ms = 1_700_000_000_000;
    create_topic(broker.bootstrap(), "trades", &[]).unwrap();
    write_version_1_record(broker.bootstrap(), "trades", &cluster, received_ms);

    let start = |name: &str, arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_twinfeed"));
        command.args(arguments).current_dir(dir.path()).env("TWINFEED_KAFKA__BOOTSTRAP", broker.bootstrap());
        Process::start(name, dir.path(), &mut command).unwrap()
    };
    // The stored URLs name two ports, and no path. Listings leave the query of a URL out, so only a request shows that it was kept.
    let listener = TcpListener::bind("127.0.0.1:31500").unwrap();
    listener.set_nonblocking(true).unwrap();
    let nodes =
        ["n1", "n2", "n3"].map(|n| start(n, &["node", "--exit-with-stdin", "--config", &format!("{n}/node.toml")]));
    let (connection, _) = wait_for("a connection to the feed", DEADLINE, || listener.accept().ok()).unwrap();
    assert_eq!(BufReader::new(connection).lines().next().unwrap().unwrap(), "GET /?channel=trades HTTP/1.1");
    drop(listener);
    let _feeds = ["127.0.0.1:31500", "127.0.0.1:31501"]
        .map(|address| start("feed", &["feed", "--listen", address, "--paths", ",unused", "--rate", "50"]));
    let admin = Admin::new((1..=3).map(|n| format!("127.0.0.1:3111{n}")).collect()).unwrap();
    let delivers = |name: &str| {
        let status = || admin.connector(name).ok()?.status.filter(|status| status.records_committed > 0);
        let logs = || nodes.iter().map(Process::log_tail).collect::<Vec<_>>().join("\n");
        assert!(wait_for(name, DEADLINE, status).is_ok(), "{:?}\n{}", admin.connector(name), logs());
    };
    delivers("trades");

    let listed: Vec<Value> = serde_json::from_str(&read(&dir, "connectors.json")).unwrap();
    assert_eq!(admin.status().unwrap().connectors.len(), listed.len());
    for then in listed {
        let now = admin.connector(then["name"].as_str().unwrap()).unwrap();
        assert_eq!(then["targetState"], now.target_state().as_str_name(), "{}", now.name);
        let config = super::listed_config(&then, if now.name == "trades" { "?channel=trades" } else { "" });
        assert_eq!(config, serde_json::to_value(&now.config).unwrap(), "{}", now.name);
    }
    let gap = || admin.events().ok()?.into_iter().find(|event| event.kind == "gap" && event.connector == "trades");
    let gap = wait_for("a gap", DEADLINE, gap).unwrap();
    // That record states no "complete through" time, so the gap starts 4 s earlier.
    let from_ms = received_ms - 4_000;
    assert_eq!(gap.attributes["from_ms"], from_ms.to_string(), "the old release's last record bounds the gap");

    for name in ["quotes", "resting"] {
        admin.resume(name).unwrap();
        delivers(name);
    }
}
