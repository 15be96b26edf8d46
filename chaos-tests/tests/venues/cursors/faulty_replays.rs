//! Servers that replay too much, too little or not at all cause no duplicate and no unreported loss.

use std::time::Duration;

use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, records, sleep_for, wait_for},
    testing::{ScriptedServer, TestCluster},
};

use super::replaying_server::{DISORDERED, EARLY, ENVELOPE, FORGETFUL, Replays};
use crate::venues::fixture::STEP_MAX;

fn topic(name: &str) -> String {
    format!("replays-{name}-{}", std::process::id())
}

/// Returns the numbers of the events in a connector's topic, once it has the event `at_least` or a later one.
fn written(name: &str, at_least: u64) -> Vec<u64> {
    let number = |value: &[u8]| serde_json::from_slice::<Value>(value).unwrap()["n"].as_u64().unwrap();
    let read = || {
        let stored = records(Broker::shared().bootstrap(), &topic(name)).ok()?;
        let numbers: Vec<u64> = stored.iter().map(|record| number(&record.value)).collect();
        (numbers.last() >= Some(&at_least)).then_some(numbers)
    };
    wait_for(&format!("event {at_least} of {name}"), STEP_MAX, read).unwrap()
}

/// Returns the neighbours whose numbers are not consecutive.
fn jumps(numbers: &[u64]) -> Vec<(u64, u64)> {
    numbers.windows(2).map(|pair| (pair[0], pair[1])).filter(|(before, after)| before + 1 != *after).collect()
}

fn has_gap(cluster: &Cluster, name: &str) -> bool {
    cluster.admin.events().unwrap().iter().any(|event| event.connector == name && event.kind == "gap")
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_outage_is_replayed_exactly_or_reported_and_an_operator_can_set_the_cursor() {
    let server = ScriptedServer::start(Replays::new());
    let cluster = TestCluster::start(3);
    let names = [EARLY, DISORDERED, FORGETFUL, ENVELOPE];
    for name in names {
        let mut config = vec![
            ("connector.class", "io.conduktor.connect.websocket.WebSocketSourceConnector".to_owned()),
            ("websocket.url", server.url(name)),
            ("kafka.topic", topic(name)),
            ("websocket.reconnect.interval.ms", "200".to_owned()),
            ("websocket.reconnect.backoff.max.ms", "500".to_owned()),
            ("twinfeed.cursor.field", "/c".to_owned()),
            ("twinfeed.cursor.parameter", "cursor".to_owned()),
        ];
        config.extend((name == ENVELOPE).then(|| ("twinfeed.split.field", "/data".to_owned())));
        cluster.admin.create(name, &config).unwrap();
    }
    cluster.wait_all_redundant(names.len(), STEP_MAX).unwrap();
    let outage_from = server.script().next_event();
    names.iter().for_each(|name| drop(written(name, outage_from)));

    server.script().begin_outage();
    sleep_for(Duration::from_secs(1));
    server.script().end_outage();
    let outage_to = server.script().next_event();
    for name in [EARLY, ENVELOPE] {
        assert_eq!((jumps(&written(name, outage_to)), has_gap(&cluster, name)), (vec![], false), "{name}");
    }
    for name in [DISORDERED, FORGETFUL] {
        let jumps = jumps(&written(name, outage_to));
        assert!(jumps.iter().all(|(before, after)| outage_from <= *before && before < after), "{name}: {jumps:?}");
        if !jumps.is_empty() {
            wait_for(&format!("a gap of {name}"), STEP_MAX, || has_gap(&cluster, name).then_some(())).unwrap();
        }
    }
    let warns = || cluster.wsctl("n1", None, "status").ok().filter(|(_, text)| text.contains("does not always grow"));
    wait_for("the warning", STEP_MAX, warns).unwrap();

    an_operator_sets_the_cursor(&cluster, &server);
}

fn an_operator_sets_the_cursor(cluster: &Cluster, server: &ScriptedServer<Replays>) {
    let offsets = |cursor: u64| json!({"offsets": [{"partition": {"connector": FORGETFUL}, "offset": {"cursor": cursor.to_string()}}]});
    let shown = |flags: &str| {
        let (code, text) = cluster.wsctl("n1", None, &format!("connector offsets {FORGETFUL} -o json{flags}")).unwrap();
        assert_eq!(code, 0, "{text}");
        let mut documents = serde_json::Deserializer::from_str(&text[text.find('{').unwrap()..]).into_iter::<Value>();
        documents.next().unwrap().unwrap()
    };
    cluster.admin.stop(FORGETFUL).unwrap();
    let shows_last = || (shown("") == offsets(*written(FORGETFUL, 0).last()?)).then_some(());
    wait_for("the last record's cursor", STEP_MAX, shows_last).unwrap();

    let cursor = server.script().next_event() + 50;
    let file = cluster.dir().join("offsets.json");
    std::fs::write(&file, offsets(cursor).to_string()).unwrap();
    assert_eq!(shown(&format!(" --alter {}", file.display())), offsets(cursor));
    let before = written(FORGETFUL, 0).len();
    wait_for("the cursor to be in the past", STEP_MAX, || (server.script().next_event() > cursor).then_some(()))
        .unwrap();
    cluster.admin.resume(FORGETFUL).unwrap();
    let resumed_at = server.script().next_event();
    let after = written(FORGETFUL, resumed_at);
    assert_eq!((after[before], jumps(&after[before..])), (cursor, vec![]));
}
