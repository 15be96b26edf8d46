//! The Kafka records of a fixture.

use rdkafka::{
    ClientConfig,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde::Deserialize;
use tempfile::TempDir;
use twinfeed_chaos::broker::Broker;

use crate::{DEADLINE, read};

/// A line of `records.jsonl`, with bytes in hexadecimal.
#[derive(Deserialize)]
struct StoredRecord {
    topic: String,
    timestamp_ms: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, String)>,
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// Writes the records of these topics, which must exist, and returns the producer.
pub(crate) fn load(dir: &TempDir, broker: &Broker, topics: &[&str]) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap()).set("enable.idempotence", "true");
    let producer: BaseProducer = config.create().unwrap();
    for line in read(dir, "records.jsonl").lines() {
        let stored: StoredRecord = serde_json::from_str(line).unwrap();
        if !topics.contains(&stored.topic.as_str()) {
            continue;
        }
        let mut headers = OwnedHeaders::new();
        for (key, value) in &stored.headers {
            headers = headers.insert(Header { key, value: Some(&bytes(value)) });
        }
        let key = stored.key.as_deref().map(bytes);
        let value = stored.value.as_deref().map(bytes);
        let mut record = BaseRecord::to(&stored.topic).timestamp(stored.timestamp_ms).headers(headers);
        record.key = key.as_ref();
        record.payload = value.as_ref();
        producer.send(record).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(DEADLINE).unwrap();
    producer
}
