//! The checkpoint topic of a market, and the files that a release exported from that market.
//!
//! Checkpoints name offsets and carry Kafka's timestamps, which a producer cannot write again. So these tests give a new broker the
//! log segments of the broker that the release wrote to.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::Path,
    process::Command,
};

use parquet::{file::reader::SerializedFileReader, record::Field};
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
};
use serde_json::Value;
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{Admin, Process, wait_for},
};

use crate::{
    DEADLINE, admin_address, lock_addresses,
    market::{coverage, known_periods},
    node_command, read, unpack,
};

fn file_names(directory: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap())
}

/// Creates topics with the settings that the release gave them, but without a limit on retention.
fn create_topics(broker: &Broker, partition_counts: &BTreeMap<String, i32>) {
    let topics = Vec::from_iter(partition_counts.iter().map(|(name, count)| {
        let topic = NewTopic::new(name, *count, TopicReplication::Fixed(1)).set("retention.ms", "-1");
        if name.starts_with("twinfeed-checkpoints-") {
            topic.set("cleanup.policy", "compact").set("message.timestamp.type", "LogAppendTime")
        } else {
            topic
        }
    }));
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", broker.bootstrap()).create().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for created in runtime.block_on(admin.create_topics(&topics, &AdminOptions::new())).unwrap() {
        created.unwrap();
    }
}

fn wait_for_partitions(broker: &Broker, partition_counts: &BTreeMap<String, i32>) {
    let consumer: BaseConsumer = ClientConfig::new().set("bootstrap.servers", broker.bootstrap()).create().unwrap();
    for (topic, count) in partition_counts {
        for partition in 0..*count {
            wait_for(topic, DEADLINE, || consumer.fetch_watermarks(topic, partition, DEADLINE / 60).ok()).unwrap();
        }
    }
}

/// Starts a broker whose logs are the fixture's segments. Their directories are named `TOPIC-PARTITION`, as in Kafka.
fn start_broker(dir: &TempDir) -> Broker {
    let stored = dir.path().join("kafka");
    let mut partition_counts = BTreeMap::new();
    for partition in file_names(&stored) {
        *partition_counts.entry(partition.rsplit_once('-').unwrap().0.to_owned()).or_default() += 1;
    }
    let mut broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    create_topics(&broker, &partition_counts);
    wait_for_partitions(&broker, &partition_counts);
    let logs = fs::read_link(format!("/proc/{}/cwd", broker.pid().unwrap())).unwrap().join("data");
    // After a kill, Kafka rebuilds its indexes from the segments.
    broker.stop().unwrap();
    for partition in file_names(&stored) {
        for segment in file_names(&stored.join(&partition)) {
            fs::copy(stored.join(&partition).join(&segment), logs.join(&partition).join(&segment)).unwrap();
        }
    }
    broker.restart().unwrap();
    wait_for_partitions(&broker, &partition_counts);
    broker
}

/// Asserts that `now` has every member of `released`, at any depth, with the same value. A later release may add members.
fn assert_extends(now: &Value, released: &Value, path: &str) {
    match (now, released) {
        (Value::Object(now), Value::Object(released)) => {
            for (name, value) in released {
                let member = now.get(name).unwrap_or_else(|| panic!("{path}/{name} is missing"));
                assert_extends(member, value, &format!("{path}/{name}"));
            }
        }
        (Value::Array(now), Value::Array(released)) if now.len() == released.len() => {
            for (position, (now, released)) in now.iter().zip(released).enumerate() {
                assert_extends(now, released, &format!("{path}/{position}"));
            }
        }
        _ => assert_eq!(now, released, "{path}"),
    }
}

pub(crate) fn checkpoints_give_the_same_coverage(release: &str) {
    let _addresses = lock_addresses(release, "market");
    let dir = unpack(release, "market");
    let broker = start_broker(&dir);
    let mut command = node_command(&dir.path().join("n1"));
    let _node = Process::start("n1", dir.path(), command.env("TWINFEED_KAFKA__BOOTSTRAP", broker.bootstrap())).unwrap();
    let admin = Admin::new(vec![admin_address(&dir, "n1")]).unwrap();
    let released: Value = serde_json::from_str(&read(&dir, "coverage-with-checkpoints.json")).unwrap();
    for (name, exit_code) in [("market-1", 0), ("market-2", 1)] {
        wait_for(name, DEADLINE, || admin.connector(name).ok()).unwrap();
        let (code, periods) = coverage(&dir, name, &released[name]);
        assert_eq!(code, Some(exit_code), "{periods}");
        // The node tries to fill the open gaps again, and each attempt replaces their problem.
        let without_problem = |period: &Value| {
            let mut period = period.clone();
            period["problem"].take();
            period
        };
        let [now, released] = [&periods, &released[name]].map(|it| known_periods(it).map(without_problem).collect());
        assert_extends(&now, &released, name);
    }
}

/// Returns the rows of an exported file. The values of a Parquet file are given as text, with their types.
fn rows(file: &Path) -> Vec<Value> {
    let opened = File::open(file).unwrap();
    let text = match file.extension().unwrap().to_str().unwrap() {
        "parquet" => {
            // A time may have a finer unit than the release's, but must be the same instant.
            let text = |value: &Field| match value {
                Field::TimestampMillis(ms) => format!("{:?}", Field::TimestampMicros(ms * 1_000)),
                value => format!("{value:?}"),
            };
            let columns = |row: parquet::record::Row| {
                row.get_column_iter().map(|(name, value)| (name.clone(), text(value))).collect()
            };
            return SerializedFileReader::new(opened).unwrap().into_iter().map(|row| columns(row.unwrap())).collect();
        }
        "zst" => String::from_utf8(zstd::decode_all(opened).unwrap()).unwrap(),
        _ => std::io::read_to_string(opened).unwrap(),
    };
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns a file's manifest, without the members that differ between two exports of the same rows.
fn manifest(file: &Path) -> Value {
    let text = fs::read_to_string(format!("{}.manifest.json", file.display())).unwrap();
    let mut manifest: Value = serde_json::from_str(&text).unwrap();
    for member in ["/exported", "/file/bytes", "/file/sha256"] {
        manifest.pointer_mut(member).unwrap().take();
    }
    manifest
}

pub(crate) fn an_export_has_the_same_rows_and_verdict(release: &str) {
    let dir = unpack(release, "market");
    let broker = start_broker(&dir);
    for (name, exit_code) in [("filled.parquet", 0), ("filled.jsonl.zst", 0), ("open.jsonl", 1)] {
        let (now, released) = (dir.path().join(name), dir.path().join("exports").join(name));
        let expected = manifest(&released);
        let mut export = Command::new(env!("CARGO_BIN_EXE_twinfeed"));
        export.args(["export", "market", "--books", "--bootstrap", broker.bootstrap(), "-o"]).arg(&now);
        export.args(["--from", expected["from"].as_str().unwrap(), "--to", expected["to"].as_str().unwrap()]);
        let output = export.output().unwrap();
        assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
        assert_extends(&manifest(&now), &expected, name);
        let released_rows = rows(&released);
        assert!(!released_rows.is_empty() && expected["rows"]["total"] == released_rows.len(), "{name}");
        assert_extends(&rows(&now).into(), &released_rows.into(), name);
    }
}
