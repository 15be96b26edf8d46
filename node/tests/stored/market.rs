//! A market that a release recorded through two outages: its connectors, and a topic with books, filled gaps and an open one.

use std::process::Command;

use serde_json::Value;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{Admin, Process, binary, create_topic, wait_for},
};

use crate::{DEADLINE, admin_address, lock_addresses, node_command, read, records, unpack};

/// The members of a period in the release that has written the fixture.
const MEMBERS: [&str; 5] = ["state", "startTime", "endTime", "cause", "positions"];

/// Returns the periods from the first that is known up to the last gap. The others depend on the time of the question. Offsets are
/// left out, because the fixture's records are loaded without the transaction markers that lay between them.
fn history(periods: &Value) -> Vec<Value> {
    let periods = periods.as_array().unwrap();
    let last_gap = periods.iter().rposition(|it| it["state"] == "STATE_GAP" || it["state"] == "STATE_FILLED");
    let known =
        periods[..=last_gap.expect("the fixture has a gap")].iter().skip_while(|it| it["state"] == "STATE_UNKNOWN");
    let released = |period: &Value| MEMBERS.into_iter().map(|name| (name, period[name].clone())).collect();
    let mut history: Vec<Value> = known.map(released).collect();
    for position in history.iter_mut().flat_map(|period| period["positions"].as_array_mut().unwrap()) {
        position["offset"].take();
    }
    history
}

pub(crate) fn a_market_keeps_its_connectors_and_its_gaps(release: &str) {
    let _addresses = lock_addresses(release, "market");
    let dir = unpack(release, "market");
    let broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    create_topic(broker.bootstrap(), "market", &[("retention.ms", "-1")]).unwrap();
    records::load(&dir, &broker, &["market"]);
    let mut command = node_command(&dir.path().join("n1"));
    let _node = Process::start("n1", dir.path(), command.env("TWINFEED_KAFKA__BOOTSTRAP", broker.bootstrap())).unwrap();
    let endpoint = admin_address(&dir, "n1");
    let admin = Admin::new(vec![endpoint.clone()]).unwrap();
    // The release stored the placeholders of the archive's URL, but listed them as if they were secrets.
    let listed = read(&dir, "connectors.json")
        .replace("from=[hidden]&to=[hidden]&page=[hidden]", "from={from_ms}&to={to_ms}&page={page}");
    let [listed, coverage] =
        [listed, read(&dir, "coverage.json")].map(|text| serde_json::from_str::<Value>(&text).unwrap());

    for (position, name, exit_code) in [(0, "market-1", 0), (1, "market-2", 1)] {
        let connector = wait_for(name, DEADLINE, || admin.connector(name).ok()).unwrap();
        assert_eq!(serde_json::to_value(connector.config).unwrap(), listed["items"][position]["config"]);
        let mut wsctl = Command::new(binary("wsctl").unwrap());
        wsctl.env("WSCTL_CONFIG", dir.path().join("wsctl.toml")).env("WSCTL_ENDPOINTS", &endpoint);
        let output = wsctl.args(["connector", "coverage", name, "--since", "50years", "-o", "json"]).output().unwrap();
        assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
        let now: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(history(&now["periods"]), history(&coverage[name]), "{name}");
    }
}
