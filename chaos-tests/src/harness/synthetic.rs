//! Writes the topic and the checkpoints of a connector as docs/records.md and docs/contributing/checkpoints.md describe them. No node can record
//! hours of the past within seconds, which the tests and benchmarks of datasets need.

use std::time::Duration;

use anyhow::Result;
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode},
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::{create_topic, topics::create_partitioned};

const PARTITIONS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_EVERY: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Live,
    Filled,
    Snapshot,
}

/// The only connector of a cluster. Times are Unix milliseconds, unless their names say otherwise.
pub struct SyntheticRecording {
    /// The id of the cluster, which is also the name of the topic.
    pub cluster: String,
    connector: String,
    producer: BaseProducer,
    /// When its first subscription took effect. By default that is the time of its creation.
    pub began_ms: u64,
    records: u64,
    ends: [u64; PARTITIONS],
    /// The entries `late` of the checkpoint.
    late: Vec<Value>,
}

impl SyntheticRecording {
    /// `description` has further members of the connector's description.
    pub fn create(
        bootstrap: &str,
        cluster: &str,
        connector: &str,
        began_ms: u64,
        mut description: Value,
    ) -> Result<Self> {
        create_partitioned(bootstrap, &[cluster], PARTITIONS as i32, &[("retention.ms", "-1")])?;
        create_topic(bootstrap, &format!("twinfeed-checkpoints-{cluster}"), &[("cleanup.policy", "compact")])?;
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", bootstrap).set("enable.idempotence", "true").set("linger.ms", "50");
        let producer = config.set("compression.type", "zstd").set("compression.level", "1").create()?;
        let own = json!({"cluster": cluster, "connector": connector, "created_ms": began_ms, "revision": 1, "since_ms": began_ms,
            "topics": [cluster], "keyed": true, "writes_all": true});
        own.as_object().into_iter().flatten().for_each(|(name, value)| description[name] = value.clone());
        let (cluster, connector) = (cluster.to_owned(), connector.to_owned());
        let recording =
            Self { cluster, connector, producer, began_ms, records: 0, ends: [0; PARTITIONS], late: Vec::new() };
        recording.state("description/1", &description)?;
        Ok(recording)
    }

    pub fn add(&mut self, origin: Origin, symbol: &str, payload: &str, received_us: u64) -> Result<()> {
        self.records += 1;
        let partition = xxh3_64(symbol.as_bytes()) as usize % PARTITIONS;
        self.ends[partition] += 1;
        let (sequence, received_ms) = (self.records.to_be_bytes(), received_us / 1_000);
        let header = [
            &[3][..],
            &1_u64.to_be_bytes(),
            &sequence,
            &u128::from(xxh3_64(payload.as_bytes())).to_be_bytes(),
            &u64::from(origin == Origin::Live).to_be_bytes(),
            &sequence,
            &(received_us * 1_000).to_be_bytes(),
            &(xxh3_64(self.cluster.as_bytes()) as u32).to_be_bytes(),
            &self.stream().to_be_bytes(),
            &[0; 4],
            &sequence,
            &[0],
            &(received_ms - 1).to_be_bytes(),
            &sequence,
            &[0; 5],
        ];
        let mut headers =
            OwnedHeaders::new_with_capacity(2).insert(Header { key: "tf", value: Some(&header.concat()) });
        if origin == Origin::Snapshot {
            headers = headers.insert(Header { key: "tf.snapshot", value: Some("") });
        }
        let record = BaseRecord::to(&self.cluster).key(symbol).payload(payload).headers(headers);
        self.send(record.partition(partition as i32).timestamp(received_ms.cast_signed()))
    }

    /// No two clusters may share the id of a stream.
    fn stream(&self) -> u64 {
        xxh3_64(self.cluster.as_bytes())
    }

    fn send(&self, mut record: BaseRecord<'_, str, str>) -> Result<()> {
        while self.records.is_multiple_of(POLL_EVERY) && self.producer.in_flight_count() > 50_000 {
            self.producer.poll(Duration::from_millis(1));
        }
        loop {
            match self.producer.send(record) {
                Ok(()) => return Ok(()),
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), again)) => record = again,
                Err((error, _)) => return Err(error.into()),
            }
            self.producer.poll(Duration::from_millis(1));
        }
    }

    /// Writes a record of the checkpoint topic, after all records so far.
    pub fn state(&self, key: &str, value: &Value) -> Result<()> {
        self.producer.flush(TIMEOUT)?;
        let (topic, key) = (format!("twinfeed-checkpoints-{}", self.cluster), format!("{:016x}/{key}", self.stream()));
        self.send(BaseRecord::to(&topic).key(&*key).payload(&*value.to_string()))?;
        Ok(self.producer.flush(TIMEOUT)?)
    }

    fn offsets(&self, offsets: [u64; PARTITIONS]) -> Value {
        json!({ &self.cluster: Value::from_iter(offsets.iter().enumerate().map(|(partition, it)| (partition.to_string(), *it))) })
    }

    /// Lists the records that `add` writes as late records of a period.
    pub fn add_late(&mut self, (from_ms, to_ms): (u64, u64), add: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let starts = self.offsets(self.ends);
        add(self)?;
        self.late.push(json!({"from_ms": from_ms, "to_ms": to_ms, "start_offsets": starts, "end_offsets": self.offsets(self.ends)}));
        Ok(())
    }

    /// Says that the connector is complete up to a time, apart from its gaps. Without `lists_late`, it writes as release 0.3.0 does.
    pub fn checkpoint(&self, through_ms: u64, lists_late: bool) -> Result<()> {
        let checkpoint = json!({"connector": self.connector, "epoch": 1, "part": 1, "at_ms": through_ms, "clock_ahead_ms": 0,
            "complete": [[self.began_ms, through_ms]], "through_ms": through_ms, "began_ms": self.began_ms, "records": self.records,
            "start_offsets": self.offsets([0; PARTITIONS]), "end_offsets": self.offsets(self.ends), "late": lists_late.then_some(&self.late)});
        self.state("checkpoint/1/1", &checkpoint)
    }
}
