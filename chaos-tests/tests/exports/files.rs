//! What `twinfeed export` writes and prints, and what it leaves behind when it cannot finish.

use std::{fs, process::Command, sync::Arc, time::Duration};

use rdkafka::Message as _;
use rustix::process::Signal;
use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{KafkaOptions, Process, binary, sleep_for},
    testing::{TestCluster, unique},
};

use super::{
    readers::{command, expect_code, export, rows, time, wait_started},
    tampering,
};
use crate::providers::{
    history::remove_records,
    provider::{Provider, Ticker, now_ms},
};

/// In the order of a file.
const SYMBOLS: [&str; 4] = ["../x", "BTC/USD", "a\"b\n", "币安"];
const EXIT_MAX: Duration = Duration::from_secs(60);

struct Recording {
    _ticker: Ticker,
    cluster: TestCluster,
    provider: Arc<Provider>,
    name: String,
}

impl Recording {
    fn start(cluster: TestCluster) -> Self {
        let provider = Arc::new(Provider::start(|_, _| ("404 Not Found", String::new())));
        // A broker with ACLs allows the topics that begin with `t`.
        let name = unique("ticks");
        let keys = [
            ("websocket.url", &*provider.feed.url("")),
            ("kafka.topic", &name),
            ("twinfeed.redundancy", "single"),
            ("twinfeed.symbol.field", "/s"),
            ("twinfeed.symbol.key", "true"),
            ("twinfeed.timestamp.field", "/T"),
        ];
        cluster.create(&name, &keys);
        cluster.wait_until("a connection", || provider.feed.script().connections.len() == 1);
        let feed = Arc::clone(&provider);
        // A parser would change the spaces and the numbers.
        let ticker = Ticker::start(Duration::from_millis(20), move |n| {
            let symbol = json!(SYMBOLS[n % SYMBOLS.len()]);
            feed.publish(format!("{{ \"s\":{symbol},\n\"T\":{}, \"n\":{n}, \"p\":1.10 }}", now_ms()), false);
        });
        cluster.wait_until("records", || cluster.records(&name).len() > 100);
        wait_started(&cluster, &name);
        Self { _ticker: ticker, cluster, provider, name }
    }

    #[track_caller]
    fn export(&self, arguments: &str, code: i32) -> String {
        export(&self.cluster, &format!("{} {arguments}", self.name), code)
    }

    fn spawn(&self, log: &str, arguments: &str) -> Process {
        let mut command = command(&self.cluster, &format!("{} {arguments}", self.name));
        Process::start(log, self.cluster.dir(), &mut command).unwrap()
    }

    /// Starts `--follow`, and returns a function that reads the lines so far.
    fn follow(&self) -> (Process, impl Fn() -> Vec<Value> + use<>) {
        let path = self.cluster.dir().join("followed");
        let export = command(&self.cluster, &format!("{} --follow --from 1h", self.name));
        let mut to_file = Command::new("sh");
        to_file.args(["-c", "exec \"$@\" >\"$0\""]).arg(&path).arg(export.get_program()).args(export.get_args());
        let lines = move || {
            let text = fs::read_to_string(&path).unwrap_or_default();
            text.lines().map_while(|line| serde_json::from_str(line).ok()).collect()
        };
        (Process::start("follow", self.cluster.dir(), &mut to_file).unwrap(), lines)
    }

    /// Returns the symbol, the payload and the event time of the messages before a time.
    fn sent(&self, symbols: &[&str], to_ms: u64) -> Vec<Value> {
        let row = |text: &String| {
            let message: Value = serde_json::from_str(text).unwrap();
            let at_ms = message["T"].as_u64().filter(|at_ms| *at_ms < to_ms)?;
            Some(json!([message["s"], text, at_ms * 1_000]))
        };
        let all: Vec<Value> = self.provider.published().iter().filter_map(row).collect();
        symbols.iter().flat_map(|symbol| all.iter().filter(|row| row[0] == *symbol)).cloned().collect()
    }

    fn exported(&self, file: &str) -> Vec<Value> {
        rows(&self.cluster, file).iter().map(|row| json!([row["symbol"], row["payload"], row["event_time"]])).collect()
    }
}

#[test]
fn every_format_has_the_messages_unchanged_and_a_symbol_stays_data() {
    let recording = Recording::start(TestCluster::start(1));
    let mut kcat = Command::new("kcat");
    kcat.args(["-C", "-q", "-b", recording.cluster.bootstrap(), "-t", &recording.name, "-c", "4", "-f", "%k%s"]);
    let keyed: String =
        SYMBOLS.iter().zip(recording.provider.published()).map(|(key, value)| format!("{key}{value}")).collect();
    assert_eq!(expect_code(&mut kcat, 0), keyed, "with twinfeed.symbol.key");
    let count = recording.provider.published().len();
    recording.cluster.wait_until("more messages", || recording.provider.published().len() > count + 2 * SYMBOLS.len());
    let to_ms = now_ms();
    let to = time(to_ms);
    for file in ["all.parquet", "all.jsonl", "all.jsonl.zst"] {
        assert!(recording.export(&format!("--to {to} -o {file}"), 0).contains(": complete, "));
        assert_eq!(recording.exported(file), recording.sent(&SYMBOLS, to_ms), "{file}");
    }
    assert!(recording.export("-o all.parquet", 2).contains("--force"));

    // Adjacent periods share no row, and leave none out.
    let last = recording.sent(&["../x"], to_ms).pop().unwrap();
    let middle = time(last[2].as_u64().unwrap() / 1_000);
    recording.export(&format!("--to {middle} --symbols ../x -o all.parquet --force"), 0);
    recording.export(&format!("--from {middle} --to {to} --symbols ../x -o later.parquet"), 0);
    let halves = [recording.exported("all.parquet"), recording.exported("later.parquet")];
    assert_eq!((halves[1].len(), halves.concat()), (1, recording.sent(&["../x"], to_ms)));

    assert!(recording.export("--date today -o today.jsonl", 1).contains("the period has not ended"));
    assert!(recording.export("--date 2020-01-01 -o old.jsonl", 2).contains("did not exist in that period"));
    remove_records(&recording.cluster, &recording.name, 0);
    let printed = recording.export(&format!("--to {to} --wait 0s -o removed.parquet"), 1);
    assert!(printed.contains("retention has removed records"), "{printed}");
    let again = format!("--to {to} --wait 0s -o all.jsonl --force");
    assert!(recording.export(&again, 2).contains("--allow-loss"));
    assert_eq!(recording.exported("all.jsonl"), recording.sent(&SYMBOLS, to_ms));
    recording.export(&format!("{again} --allow-loss"), 1);
    assert_eq!(fs::read(recording.cluster.dir().join("all.jsonl")).unwrap(), b"");
}

#[test]
fn a_topic_that_lacks_or_repeats_a_record_is_refused_although_its_checkpoints_say_complete() {
    let mut recording = Recording::start(TestCluster::start(1));
    let from_ms = now_ms();
    let count = recording.provider.published().len();
    recording.cluster.wait_until("more messages", || recording.provider.published().len() > count + 50);
    let arguments = format!("--from {} --to {} -o a.jsonl --force --allow-loss", time(from_ms), time(now_ms()));
    recording.export(&arguments, 0);
    recording.cluster.terminate("n1").unwrap();
    let (bootstrap, topic) = (recording.cluster.bootstrap(), &recording.name);
    let original = tampering::read(bootstrap, topic, 0);
    let (chosen, marker) = (original.iter().flatten().nth(count + 25).unwrap(), None);
    let at = usize::try_from(chosen.offset()).unwrap();
    let next_marker = at + original[at..].iter().position(Option::is_none).unwrap();
    for (place, record, expected) in [
        (at, Some(chosen), ": complete"),
        (at, marker, "the topic lacks a record"),
        (next_marker, Some(chosen), "twice"),
    ] {
        let mut records: Vec<_> = original.iter().map(Option::as_ref).collect();
        records[place] = record;
        tampering::replace(bootstrap, topic, &records);
        let printed = recording.export(&arguments, i32::from(expected != ": complete"));
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn an_export_finishes_its_file_although_its_output_pipe_is_closed() {
    let recording = Recording::start(TestCluster::start(1));
    let to_ms = now_ms();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut export = command(&recording.cluster, &format!("{} --to {} -o a.jsonl", recording.name, time(to_ms)));
    assert!(export.stdout(writer.try_clone().unwrap()).stderr(writer).status().unwrap().success());
    assert_eq!(recording.exported("a.jsonl"), recording.sent(&SYMBOLS, to_ms));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn following_goes_on_after_a_restart_of_the_only_broker() {
    let mut broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    let recording = Recording::start(TestCluster::start_on(broker.bootstrap(), 1, &[]));
    let (_following, lines) = recording.follow();
    recording.cluster.wait_until("rows", || lines().len() > 100);
    broker.stop().unwrap();
    sleep_for(Duration::from_secs(3));
    broker.restart().unwrap();
    let sent = recording.provider.published();
    let rows = || Vec::from_iter(lines().into_iter().filter(|line| line["kind"] == "live"));
    recording.cluster.wait_until("the later rows", || rows().len() >= sent.len());
    assert!(rows().iter().zip(&sent).all(|(row, text)| row["payload"] == *text));
}

#[test]
fn an_export_that_cannot_finish_leaves_nothing_that_looks_finished() {
    let mut recording = Recording::start(TestCluster::start(1));
    let directory = recording.cluster.dir().join("out");
    fs::create_dir(&directory).unwrap();
    let files = || Vec::from_iter(fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name()));
    let arguments = format!("--to {} -o out/a.jsonl --force", time(now_ms()));
    recording.export(&arguments, 0);
    let earlier = fs::read(directory.join("a.jsonl")).unwrap();

    // A limit on the size of files fails a write as a full disk does: first one to the spool, and then one to the file.
    for blocks in [1, earlier.len() / 512 - 1] {
        let export = command(&recording.cluster, &format!("{} {arguments}", recording.name));
        let mut limited = Command::new("sh");
        limited.args(["-c", &format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" \"$@\"")]);
        limited.arg(export.get_program()).args(export.get_args()).current_dir(recording.cluster.dir());
        let printed = expect_code(&mut limited, 2);
        assert!(printed.contains("cannot write to out"), "{printed}");
        assert!(files().len() == 2 && fs::read(directory.join("a.jsonl")).unwrap() == earlier, "{:?}", files());
    }

    // Without a node, an export waits for evidence about its last seconds.
    recording.cluster.kill("n1").unwrap();
    for (log, signal) in [("interrupted", Signal::INT), ("terminated", Signal::TERM), ("killed", Signal::KILL)] {
        let mut export = recording.spawn(log, "-o out/b.parquet");
        recording.cluster.wait_until("progress", || export.log_tail().contains("Checking the coverage"));
        export.signal(signal).unwrap();
        assert!(!matches!(export.wait(EXIT_MAX), Ok(0 | 1)) && export.ended().is_some(), "{log}");
        assert_eq!(files().len(), 2, "{log}: {:?}", files());
    }
    assert!(recording.export("--wait 0s -o out/b.parquet", 1).contains("nothing shows that it is complete"));
}

#[test]
fn following_prints_each_row_and_a_line_before_the_first_row_after_a_gap() {
    let recording = Recording::start(TestCluster::start(1));
    let (_following, lines) = recording.follow();
    recording.cluster.wait_until("rows", || lines().len() > 100);
    recording.provider.set_down(true);
    sleep_for(Duration::from_secs(1));
    recording.provider.set_down(false);
    let resumed = |lines: &Vec<Value>| lines.iter().filter(|line| line["after_gap"] == true).count() == SYMBOLS.len();
    let lines = recording.cluster.wait("a row of each symbol after the gap", || Some(lines()).filter(resumed));

    let sent = recording.provider.published();
    let gap = lines.iter().position(|line| line["kind"] == "gap").unwrap();
    assert!(lines[..gap].iter().zip(&sent).all(|(row, text)| row["payload"] == *text && row["kind"] == "live"));
    let later: Vec<&Value> = lines[gap..].iter().filter(|line| line["kind"] == "live").collect();
    let first = sent.iter().position(|text| later[0]["payload"] == *text).unwrap();
    assert!(first > gap && later.iter().zip(&sent[first..]).all(|(row, text)| row["payload"] == *text));
    assert!(recording.export("-o gap.parquet", 1).contains("it has a gap (not_subscribed)"));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_export_logs_in_like_a_node_and_needs_no_further_permission() {
    let mut recording = Recording::start(TestCluster::with_own_kafka(KafkaOptions::Guarded { long_lived: false }, 1));
    let to_ms = now_ms();
    let mut export = Command::new(binary("twinfeed").unwrap());
    export.args(["export", &recording.name, "--config", "n1.toml", "--to", &time(to_ms), "-o", "a.parquet"]);
    expect_code(export.current_dir(recording.cluster.dir()).envs(recording.cluster.kafka().environment.clone()), 0);
    assert_eq!(recording.exported("a.parquet"), recording.sent(&SYMBOLS, to_ms));
}
