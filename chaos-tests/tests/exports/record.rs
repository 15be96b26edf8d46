//! The script of `./dev record`, with the test market.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::jars_directory,
    harness::{Process, binary, http, sleep_for, wait_for},
};

use super::readers::{expect_code, query, run, time};
use crate::providers::provider::now_ms;

const PORTS: u16 = 7;
const PART_MS: u64 = 5_000;
const TIMEOUT: Duration = Duration::from_secs(180);

fn record(directory: &Path, flags: &str) -> Command {
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "exec python3 -B \"$0\" \"$@\" >&2",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/record/recording.py"),
    ]);
    command
        .arg("--programs")
        .arg(binary("twinfeed").unwrap().parent().unwrap())
        .arg("--jars")
        .arg(jars_directory().unwrap());
    command.current_dir(directory).args(flags.split_whitespace());
    command
}

/// Returns the first of some free ports. The kernel hands out none that are so low.
fn free_ports() -> u16 {
    let is_free = |first: &u16| (*first..first + PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
    std::iter::repeat_with(|| rand::random_range(12_000..20_000)).find(is_free).unwrap()
}

/// Returns the script's children, by their command lines.
fn children(script: &Process) -> BTreeMap<String, i32> {
    let ids = fs::read_to_string(format!("/proc/{0}/task/{0}/children", script.pid())).unwrap();
    let named = |id: &str| Some((fs::read_to_string(format!("/proc/{id}/cmdline")).ok()?, id.parse().ok()?));
    ids.split_whitespace().filter_map(named).collect()
}

/// Waits until the dataset has all trades up to the end of the present part, and returns that time.
fn wait_complete(directory: &Path) -> u64 {
    let to_ms = now_ms().next_multiple_of(PART_MS);
    let is_complete = || {
        sleep_for(Duration::from_secs(1));
        let (_, printed) =
            run(directory, "twinfeed", &format!("export --into recording/data --verify --quiet --to {}", time(to_ms)));
        (now_ms() > to_ms + 1_000 && printed.lines().all(|line| line.contains(": trades complete"))).then_some(())
    };
    let logs = || ["first.log", "second.log"].map(|log| fs::read_to_string(directory.join(log)).unwrap_or_default());
    wait_for("complete trades", TIMEOUT, is_complete).unwrap_or_else(|error| panic!("{error}:\n{}", logs().concat()));
    to_ms
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_recording_has_each_trade_once_after_a_stop_and_a_killed_kafka() {
    let (temporary, port) = (tempfile::tempdir().unwrap(), free_ports());
    let (directory, flags) = (temporary.path(), format!("--port {port} --every 5s"));
    let taken = TcpListener::bind(("127.0.0.1", port + 4)).unwrap();
    assert!(expect_code(&mut record(directory, &flags), 1).contains(&format!("port {} (kafka) is in use", port + 4)));
    drop(taken);
    let market: PathBuf = directory.join("recording/data/market=market");
    let start = |log: &str, flags: &str| {
        let script = Process::start(log, directory, &mut record(directory, flags)).unwrap();
        let printed = || fs::read_to_string(directory.join(format!("{log}.log"))).unwrap();
        wait_for("the query", TIMEOUT, || printed().contains("try: duckdb -init").then_some(())).expect(log);
        assert!(printed().contains(&format!("http://127.0.0.1:{port}/ui/")));
        script
    };
    let stop = |mut script: Process| {
        let children = children(&script);
        script.signal(Signal::INT).unwrap();
        assert_eq!(script.wait(TIMEOUT).unwrap(), 0, "{}", script.log_tail());
        assert!(
            children.len() == 4 && children.values().all(|id| !Path::new(&format!("/proc/{id}")).exists()),
            "{children:?}"
        );
    };

    let script = start("first", &format!("test-market --symbols S0001,S0002,S0003 {flags}"));
    assert!(expect_code(&mut record(directory, ""), 1).contains("another recording is running"));
    wait_complete(directory);
    stop(script);
    let script = start("second", "");
    wait_complete(directory);
    let kafka = children(&script).into_iter().find(|(command, _)| command.contains("kafka.Kafka")).unwrap().1;
    kill_process(Pid::from_raw(kafka).unwrap(), Signal::KILL).unwrap();
    sleep_for(Duration::from_secs(2));
    let to_ms = wait_complete(directory);

    for symbol in ["S0001", "S0002", "S0003"] {
        let sql = format!(
            "select id, price::int, timestamp // 1000 from trades where symbol = '{symbol}' and timestamp < {to_ms}000"
        );
        let (found, path) = (query(&market, &sql), format!("/history?symbol={symbol}&page=0"));
        let history = http::send(&format!("127.0.0.1:{}", port + 6), &http::Request::get(&path)).unwrap().body;
        let first_ms: u64 = found[0][2].as_str().unwrap().parse().unwrap();
        let trades = history["messages"].as_array().unwrap().iter().filter(|it| it["e"] == "trade");
        let sent = trades.filter(|it| (first_ms..to_ms).contains(&it["T"].as_u64().unwrap()));
        assert_eq!(found, Value::from_iter(sent.map(|it| json!([it["t"].to_string(), it["p"], it["T"].to_string()]))));
    }
    assert_ne!(query(&market, "select count(*) from messages where kind = 'filled'"), json!([["0"]]));
    stop(script);
}
