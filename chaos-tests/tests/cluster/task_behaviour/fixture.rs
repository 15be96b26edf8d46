//! Real nodes with a directory for files, the shared broker, and a shared PostgreSQL server.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    message::Headers as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::Broker,
    harness::{
        Cluster, ClusterOptions,
        http::{self, HttpResponse, Request},
        wait_for,
    },
};
use twinfeed_test_databases::{Database, Postgres};

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    files: TempDir,
    prefix: String,
}

#[derive(Debug, PartialEq)]
pub(super) struct Record {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) headers: BTreeMap<String, String>,
}

pub(super) fn database() -> Database {
    static SERVER: LazyLock<Postgres> = LazyLock::new(Postgres::start);
    SERVER.create_database()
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

impl Fixture {
    pub(super) fn start(nodes: usize) -> Self {
        Self::start_with(nodes, &[])
    }

    pub(super) fn start_with(nodes: usize, variables: &[(&str, &str)]) -> Self {
        static FIXTURES: AtomicU64 = AtomicU64::new(0);
        let (files, number) = (TempDir::new().unwrap(), FIXTURES.fetch_add(1, Ordering::Relaxed));
        let mut environment = vec![("TWINFEED_FILES__ALLOW".to_owned(), files.path().display().to_string())];
        environment.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        let options = ClusterOptions { nodes, environment, ..ClusterOptions::new(Broker::shared().bootstrap()) };
        Self { cluster: Cluster::start(options).unwrap(), files, prefix: format!("b{}x{number}_", std::process::id()) }
    }

    /// Returns a name for a topic or connector that no other test uses.
    pub(super) fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(super) fn path(&self, file: &str) -> String {
        self.files.path().join(file).display().to_string()
    }

    /// Sends a request below `/connectors/NAME`.
    pub(super) fn rest(&self, method: &str, (connector, path): (&str, &str), body: Option<&Value>) -> HttpResponse {
        let path = format!("/connectors/{}{path}", self.name(connector));
        let request = Request { method, body: body.map(Value::to_string), ..Request::get(&path) };
        http::send(&self.cluster.nodes[0].connect, &request).unwrap()
    }

    pub(super) fn put(&self, connector: &str, config: &Value) {
        let response = self.rest("PUT", (connector, "/config"), Some(config));
        assert!(response.status < 300, "{response:?}");
    }

    /// Pauses, stops or resumes a connector.
    pub(super) fn set(&self, connector: &str, verb: &str) {
        let response = self.rest("PUT", (connector, &format!("/{verb}")), None);
        assert!(response.status < 300, "{response:?}");
    }

    pub(super) fn wait_equal<T: PartialEq<U> + std::fmt::Debug, U: std::fmt::Debug>(
        &self,
        expected: &U,
        mut actual: impl FnMut() -> T,
    ) {
        if let Err(error) = wait_for("the expected result", TIMEOUT, || (actual() == *expected).then_some(())) {
            panic!("expected {expected:?}, found {:?}\n{:#}", actual(), self.cluster.explain(error));
        }
    }

    pub(super) fn wait_file(&self, file: &str, expected: &str) {
        self.wait_equal(&expected, || fs::read_to_string(self.path(file)).unwrap_or_default());
    }

    /// Waits until the connector's status message or note contains `text`.
    pub(super) fn wait_message(&self, connector: &str, text: &str) {
        self.wait_equal(&text, || {
            let status = self.cluster.admin.connector(&self.name(connector)).unwrap().status.unwrap();
            let message = status.message + &status.note;
            if message.contains(text) { text.to_owned() } else { message }
        });
    }

    /// Waits for an event of this kind, and returns its text.
    pub(super) fn event(&self, kind: &str) -> String {
        let find = || self.cluster.admin.events().unwrap().into_iter().find(|event| event.kind == kind);
        self.wait_equal(&true, || find().is_some());
        find().unwrap().message
    }

    pub(super) fn produce(&self, topic: &str, values: &[&str]) {
        let (topic, mut config) = (self.name(topic), ClientConfig::new());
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

    pub(super) fn create_topic(&self, topic: &str, settings: &[(&str, &str)]) {
        twinfeed_chaos::harness::create_topic(Broker::shared().bootstrap(), &self.name(topic), settings).unwrap();
    }

    /// Returns the committed records of a topic's first partition; none if it does not exist.
    pub(super) fn records(&self, topic: &str) -> Vec<Record> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", Broker::shared().bootstrap()).set("group.id", "task-behaviour");
        config.set("enable.auto.commit", "false").set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10");
        let (consumer, mut assignment): (BaseConsumer, _) = (config.create().unwrap(), TopicPartitionList::new());
        assignment.add_partition_offset(&self.name(topic), 0, Offset::Beginning).unwrap();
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

    pub(super) fn wait_values(&self, topic: &str, expected: &[&str]) {
        self.wait_equal(&expected, || self.records(topic).into_iter().map(|record| record.value).collect::<Vec<_>>());
    }
}
