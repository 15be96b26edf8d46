//! What connectors read and write: a directory for files, the shared broker, and a shared PostgreSQL server.

use std::{collections::BTreeMap, fmt::Debug, fs, time::Duration};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    message::Headers as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use twinfeed_chaos::{broker::Broker, harness::wait_for, testing::unique};
use twinfeed_test_databases::{Database, Postgres};

/// Timeout of every wait; only a failing test reaches it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) struct Environment {
    pub(super) files: TempDir,
    prefix: String,
}

#[derive(Debug, PartialEq)]
pub(super) struct Record {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) headers: BTreeMap<String, String>,
}

pub(super) fn database() -> Database {
    Postgres::shared_database()
}

/// Returns the configuration of a JDBC connector, where `direction` is `Source` or `Sink`.
pub(super) fn jdbc(direction: &str, database: &Database, keys: &Value) -> Value {
    let mut config = json!({
        "connector.class": format!("io.confluent.connect.jdbc.Jdbc{direction}Connector"),
        "connection.url": database.jdbc_url(),
        "connection.user": database.user(),
        "connection.password": database.password(),
    });
    config.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    config
}

impl Environment {
    pub(super) fn new() -> Self {
        Self { files: TempDir::new().unwrap(), prefix: unique("b").replace('-', "") + "_" }
    }

    /// Returns a name for a topic or connector that no other test uses.
    pub(super) fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(super) fn path(&self, file: &str) -> String {
        self.files.path().join(file).display().to_string()
    }

    /// On a timeout, prints the logs in the directory and panics.
    #[track_caller]
    pub(super) fn wait_equal<T: PartialEq<U> + Debug, U: Debug>(&self, expected: &U, mut actual: impl FnMut() -> T) {
        if wait_for("the expected result", TIMEOUT, || (actual() == *expected).then_some(())).is_err() {
            let paths = fs::read_dir(&self.files).unwrap().map(|entry| entry.unwrap().path());
            for log in paths.filter(|path| path.extension().is_some_and(|it| it == "log")) {
                eprintln!("{}", fs::read_to_string(log).unwrap());
            }
            panic!("expected {expected:?}, found {:?}", actual());
        }
    }

    pub(super) fn wait_file(&self, file: &str, expected: &str) {
        self.wait_equal(&expected, || fs::read_to_string(self.path(file)).unwrap_or_default());
    }

    pub(super) fn produce(&self, topic: &str, values: &[&str]) {
        let topic = self.name(topic);
        let mut config = ClientConfig::new();
        let producer: BaseProducer = config
            .set("bootstrap.servers", Broker::shared().bootstrap())
            .set("enable.idempotence", "true")
            .create()
            .unwrap();
        for value in values {
            producer.send(BaseRecord::<(), _>::to(&topic).partition(0).payload(*value)).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
    }

    /// Writes the values in a transaction, which stays open until the caller commits it.
    pub(super) fn begin_transaction(&self, topic: &str, values: &[&str]) -> BaseProducer {
        let topic = self.name(topic);
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", Broker::shared().bootstrap()).set("transactional.id", &topic);
        let producer: BaseProducer = config.create().unwrap();
        producer.init_transactions(TIMEOUT).and_then(|()| producer.begin_transaction()).unwrap();
        for value in values {
            producer.send(BaseRecord::<(), _>::to(&topic).partition(0).payload(*value)).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
        producer
    }

    /// Commits an offset to a sink's group, as Kafka's own tools do.
    pub(super) fn set_group_offset(&self, connector: &str, topic: &str, offset: i64) {
        let mut config = ClientConfig::new();
        let mut offsets = TopicPartitionList::new();
        config.set("bootstrap.servers", Broker::shared().bootstrap());
        let consumer: BaseConsumer =
            config.set("group.id", format!("connect-{}", self.name(connector))).create().unwrap();
        offsets.add_partition_offset(&self.name(topic), 0, Offset::Offset(offset)).unwrap();
        self.wait_equal(&Ok(()), || consumer.commit(&offsets, CommitMode::Sync));
    }

    pub(super) fn create_topic(&self, topic: &str, settings: &[(&str, &str)]) {
        twinfeed_chaos::harness::create_topic(Broker::shared().bootstrap(), &self.name(topic), settings).unwrap();
    }

    /// Returns the committed records of a topic's first partition; none if it does not exist.
    pub(super) fn records(&self, topic: &str) -> Vec<Record> {
        records_in(Broker::shared().bootstrap(), &self.name(topic))
    }

    pub(super) fn wait_values(&self, topic: &str, expected: &[&str]) {
        self.wait_equal(&expected, || self.records(topic).into_iter().map(|record| record.value).collect::<Vec<_>>());
    }
}

pub(super) fn records_in(bootstrap: &str, topic: &str) -> Vec<Record> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("group.id", "task-behaviour");
    config.set("enable.auto.commit", "false").set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&assignment).unwrap();
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let mut records = Vec::new();
    while let Some(Ok(message)) = consumer.poll(Duration::from_secs(2)) {
        let headers = message.headers().into_iter().flat_map(|headers| headers.iter());
        let headers = headers.map(|header| (header.key.to_owned(), text(header.value))).collect();
        records.push(Record { key: text(message.key()), value: text(message.payload()), headers });
    }
    records
}
