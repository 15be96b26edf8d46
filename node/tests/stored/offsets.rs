//! What a release stored outside its data directory: source offsets and cursors in Kafka, sink positions in a database and
//! beside a file, and a backup.
//!
//! In the fixture, two sinks have copied the topic `input` to a file and a table, which two sources have copied to the
//! topics `lines` and `db-input`. The tests leave those two topics and the sinks' consumer groups out of the new broker. A
//! sink or a source that does not find its position therefore writes an old record to one of them.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    ops::Range,
    process::Command,
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseRecord, Producer as _},
};
use serde_json::Value;
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{Admin, Process, binary, create_topic, wait_for},
};

use crate::{DEADLINE, admin_address, lock_addresses, node_command, records, unpack};

const OFFSETS_TOPIC: &str = "twinfeed-offsets-fixture";
/// As in `make.py`.
const COPIED_RECORDS: u64 = 5;
const CURSOR_MESSAGES: u64 = 20;
/// The numbers of the records that the tests add to `input`.
const NEW_RECORDS: Range<u64> = COPIED_RECORDS..COPIED_RECORDS + 3;

/// Starts a broker with the fixture's records of these topics, and the new records.
fn start_broker(dir: &TempDir, topics: &[&str]) -> Broker {
    let broker = Broker::start_own(&BrokerOptions::default()).unwrap();
    for topic in topics.iter().chain(&["lines", "db-input"]) {
        let setting = if *topic == OFFSETS_TOPIC { ("cleanup.policy", "compact") } else { ("retention.ms", "-1") };
        create_topic(broker.bootstrap(), topic, &[setting]).unwrap();
    }
    let producer = records::load(dir, &broker, topics);
    for n in NEW_RECORDS {
        let value = format!(r#"{{"n":{n}}}"#);
        producer.send(BaseRecord::<(), _>::to("input").payload(&value)).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(DEADLINE).unwrap();
    broker
}

/// Starts the fixture's node. The listener stands in for its feed.
fn start_node(dir: &TempDir, broker: &Broker) -> (Process, TcpListener) {
    let feed = TcpListener::bind("127.0.0.1:0").unwrap();
    feed.set_nonblocking(true).unwrap();
    let mut command = node_command(&dir.path().join("n1"));
    command.env("TWINFEED_KAFKA__BOOTSTRAP", broker.bootstrap());
    command.env("TWINFEED_SECRET_FEED", feed.local_addr().unwrap().to_string());
    (Process::start("n1", dir.path(), &mut command).unwrap(), feed)
}

/// Returns the field `n` of a topic's records, up to the last new record.
fn copied_numbers(broker: &Broker, topic: &str) -> Vec<u64> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap()).set("group.id", "stored");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&partitions).unwrap();
    let mut numbers = Vec::new();
    // After a timeout, the caller's assertion shows what has arrived.
    let _ = wait_for(topic, DEADLINE, || {
        let message = consumer.poll(DEADLINE / 100)?.ok()?;
        let value: Value = serde_json::from_slice(message.payload().unwrap()).unwrap();
        let n = value.get("payload").unwrap_or(&value)["n"].as_u64().unwrap();
        numbers.push(n);
        (n + 1 == NEW_RECORDS.end).then_some(())
    });
    numbers
}

fn assert_only_new_records_are_copied(broker: &Broker, node: &Process) {
    for topic in ["lines", "db-input"] {
        assert_eq!(copied_numbers(broker, topic), Vec::from_iter(NEW_RECORDS), "{topic}\n{}", node.log_tail());
    }
}

/// The default rewind is one message.
fn assert_resumes_from_cursor(feed: &TcpListener, node: &Process) {
    let accepted = wait_for("a connection to the feed", DEADLINE, || feed.accept().ok());
    let (connection, _) = accepted.unwrap_or_else(|error| panic!("{error}\n{}", node.log_tail()));
    let request = BufReader::new(connection).lines().next().unwrap().unwrap();
    assert_eq!(request, format!("GET /a?channel=resumed&cursor={} HTTP/1.1", CURSOR_MESSAGES - 2));
}

pub(crate) fn sources_sinks_and_cursors_continue(release: &str) {
    let _addresses = lock_addresses(release, "offsets");
    let dir = unpack(release, "offsets");
    let broker = start_broker(&dir, &["input", "resumed", OFFSETS_TOPIC]);
    let (node, feed) = start_node(&dir, &broker);
    assert_resumes_from_cursor(&feed, &node);
    assert_only_new_records_are_copied(&broker, &node);
}

/// The data directory and the topic of offsets are gone, so the sources' offsets can only come from the backup.
pub(crate) fn a_backup_is_restored_into_a_new_cluster(release: &str) {
    let _addresses = lock_addresses(release, "offsets");
    let dir = unpack(release, "offsets");
    fs::remove_dir_all(dir.path().join("n1/data")).unwrap();
    let broker = start_broker(&dir, &["input", "resumed"]);
    let (node, feed) = start_node(&dir, &broker);
    let endpoint = admin_address(&dir, "n1");
    let admin = Admin::new(vec![endpoint.clone()]).unwrap();
    wait_for("the node", DEADLINE, || admin.status().ok().filter(|status| !status.leader.is_empty())).unwrap();

    let mut wsctl = Command::new(binary("wsctl").unwrap());
    wsctl.env("WSCTL_CONFIG", dir.path().join("wsctl.toml")).current_dir(dir.path());
    wsctl.args(["--timeout=60s", "--endpoints", &endpoint, "cluster", "restore", "cluster.backup", "--yes"]);
    let restored = wsctl.output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    assert_resumes_from_cursor(&feed, &node);
    assert_only_new_records_are_copied(&broker, &node);
}
