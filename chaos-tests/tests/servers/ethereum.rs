//! Anvil, Foundry's Ethereum development node, serves both the subscription to logs and the archive that fills its gaps.

use std::{
    net::{Ipv4Addr, SocketAddr},
    process::Command,
    time::Duration,
};

use serde_json::{Value, json};
use twinfeed_chaos::{
    harness::{
        http,
        proxy::{Link, Proxy, Way},
        sleep_for, wait_for,
    },
    port::Port,
};

use crate::servers::{
    programs,
    reader::{NAME, Reader, STEP_MAX, recipe},
};

/// The address in the recipe.
const CONTRACT: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
/// EVM code that emits a log whose topic is the first word of the call's data.
const EMIT_LOG: &str = "60003560006000a1";
const LOGS_PER_BLOCK: usize = 3;
const BLOCK_INTERVAL: Duration = Duration::from_millis(200);
/// One minute of blocks.
const OUTAGE_BLOCKS: usize = 300;

/// A node that mines a block for each transaction.
struct Chain {
    address: SocketAddr,
    sender: Value,
    blocks: usize,
}

impl Chain {
    /// Installs the contract.
    fn new(address: SocketAddr) -> Self {
        call(address, "anvil_setCode", json!([CONTRACT, format!("0x{}", EMIT_LOG.repeat(LOGS_PER_BLOCK))]));
        Self { address, sender: call(address, "eth_accounts", json!([]))[0].take(), blocks: 0 }
    }

    fn mine(&mut self, blocks: usize) {
        for _ in 0..blocks {
            self.blocks += 1;
            let transaction = json!({ "from": self.sender, "to": CONTRACT, "data": format!("0x{:064x}", self.blocks) });
            call(self.address, "eth_sendTransaction", json!([transaction]));
            sleep_for(BLOCK_INTERVAL);
        }
    }

    /// Returns all logs, once every transaction has been mined.
    fn logs(&self) -> Vec<Value> {
        let filter = json!([{ "address": CONTRACT, "fromBlock": "0x0", "toBlock": "latest" }]);
        let logs = wait_for("the last block", STEP_MAX, || {
            let logs = call(self.address, "eth_getLogs", filter.clone());
            logs.as_array().filter(|logs| logs.len() == LOGS_PER_BLOCK * self.blocks).cloned()
        });
        logs.unwrap()
    }
}

fn call(address: SocketAddr, method: &str, params: Value) -> Value {
    let mut body = json!({ "jsonrpc": "2.0", "id": 1, "method": method });
    body["params"] = params;
    let request = http::Request { method: "POST", body: Some(body.to_string()), ..http::Request::get("/") };
    let mut answer = http::send(&address.to_string(), &request).unwrap().body;
    assert!(answer.get("error").is_none(), "{method}: {answer}");
    answer["result"].take()
}

/// Returns the place of a log in the chain.
fn position(log: &Value) -> [Option<u64>; 2] {
    ["blockNumber", "logIndex"].map(|name| u64::from_str_radix(log[name].as_str()?.strip_prefix("0x")?, 16).ok())
}

fn log_in(record: &[u8]) -> Vec<Value> {
    vec![serde_json::from_slice::<Value>(record).unwrap()["params"]["result"].take()]
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_topic_equals_the_logs_after_an_outage_of_a_minute_and_a_kill_during_the_fill() {
    let directory = tempfile::tempdir().unwrap();
    let [port, gateway_port] = [(); 2].map(|()| Port::reserve().unwrap());
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let mut anvil =
        Command::new(programs::node_modules().join(format!("@foundry-rs/anvil-linux-{architecture}/bin/anvil")));
    anvil.args(["--silent", "--host", "127.0.0.1", "--port", &port.number().to_string()]).env("HOME", directory.path());
    let _server = programs::start("anvil", directory.path(), &mut anvil, &[&port]);
    let mut chain = Chain::new(port.on_loopback());

    let open_gateway = || Proxy::start(gateway_port.on_loopback(), port.on_loopback()).unwrap();
    let gateway = open_gateway();
    let archive = Proxy::start((Ipv4Addr::LOCALHOST, 0).into(), port.on_loopback()).unwrap();
    let mut reader = Reader::start(&[]);
    let urls = [format!("ws://{}", gateway.address()), format!("http://{}", archive.address())];
    reader.create(recipe("ethereum", &[("websocket.url", &urls[0]), ("twinfeed.backfill.url", &urls[1])]));
    chain.mine(25);
    // The gap begins at the last answered ping, and the request needs the cursor of an earlier log.
    let mined_s = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let through_s = || reader.cluster.total("twinfeed_complete_through_timestamp_seconds").unwrap();
    let pinged = wait_for("a ping after the first logs", STEP_MAX, || {
        // With the recipe's idle timeout, a silence is not complete.
        chain.mine(1);
        (through_s() > mined_s).then_some(())
    });
    pinged.unwrap();
    chain.mine(5);

    drop(gateway);
    chain.mine(OUTAGE_BLOCKS);
    // The archive's answer is held back, so that the owner dies with its request open.
    archive.set(Way::Down, Link { blackhole: true, ..Link::default() });
    let asked_bytes = archive.bytes(Way::Up);
    let _gateway = open_gateway();
    let asked = wait_for("a request to the archive", STEP_MAX, || {
        chain.mine(1);
        (archive.bytes(Way::Up) > asked_bytes).then_some(())
    });
    asked.unwrap_or_else(|error| panic!("{error}\n{}", reader.describe()));
    reader.cluster.kill_owner(NAME);
    archive.set(Way::Down, Link::default());
    chain.mine(50);

    let expected = chain.logs();
    reader.read_until(log_in, |found| found.len() >= expected.len());
    // The fill must have ended, or it could still write duplicates.
    let survivor = reader.cluster.admin.connector(NAME).unwrap().status.unwrap().owner;
    let coverage = || reader.cluster.wsctl(&survivor, None, &format!("connector coverage {NAME}")).unwrap();
    let filled = wait_for("the gaps to be filled", STEP_MAX, || Some(coverage()).filter(|(code, _)| *code == 0));
    let (_, printed) = filled.unwrap_or_else(|error| panic!("{error}\n{}\n{}", coverage().1, reader.describe()));
    assert!(printed.contains("filled"), "{printed}");

    // Archived logs are written after later ones.
    let mut found = reader.read_until(log_in, |_| true);
    found.sort_by_key(position);
    let wrong = (0..found.len().max(expected.len())).find(|n| found.get(*n) != expected.get(*n));
    let wrong = wrong.map(|n| (found.get(n), expected.get(n)));
    assert_eq!(wrong, None, "{} of {} logs\n{}", found.len(), expected.len(), reader.describe());
    println!("{} logs\n{printed}", found.len());
}
