//! `chaos bench-storage`: the bytes that captured messages take in Kafka, by codec and commit interval.

use std::{
    net::TcpListener,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rdkafka::{
    ClientConfig, ClientContext, Message as _, Offset, Statistics, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::KafkaError,
};
use tokio_tungstenite::tungstenite::{self, Message};

use super::{
    capture,
    rig::{BenchCluster, TlsScope},
    table::Table,
    topics::Topics,
};
use crate::harness::{sleep_for, wait_for};

/// Codecs and commit intervals. An empty one is the default.
const SETTINGS: [(&str, &str); 8] = [
    ("none", ""),
    ("snappy", "250"),
    ("lz4", "250"),
    ("gzip", "250"),
    ("zstd", ""),
    ("zstd", "100"),
    ("zstd", "250"),
    ("zstd", "1000"),
];
/// Each capture is sent once, because a repeat would compress too well.
const MESSAGE_EVERY: Duration = Duration::from_millis(1);
/// The time in which the writers open their producers. Messages that arrive meanwhile would be one large batch.
const START: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(60);
const STATISTICS_EVERY: Duration = Duration::from_millis(50);

/// Measures and prints the figures.
pub fn run(captures: &[PathBuf]) -> Result<()> {
    let rig = BenchCluster::start(TlsScope::None)?;
    let titles = SETTINGS.map(|(codec, ms)| if ms.is_empty() { codec.to_owned() } else { format!("{codec}, {ms} ms") });
    let mut table = Table::new("bytes in Kafka over payloads", titles);
    for path in captures {
        let messages: Arc<[String]> = capture::messages(path)?.into();
        let mean = messages.iter().map(String::len).sum::<usize>() / messages.len();
        let title = format!("{}, {mean} B", path.file_stem().unwrap_or_default().display());
        table.row(&title, measure(&rig, &messages)?.into_iter().map(|ratio| format!("{ratio:.2}")));
    }
    println!("{table}");
    Ok(())
}

fn measure(rig: &BenchCluster, messages: &Arc<[String]>) -> Result<Vec<f64>> {
    let admin = &rig.cluster().admin;
    let topics = Topics::create(rig.bootstrap(), SETTINGS.len())?;
    for (topic, (codec, interval_ms)) in topics.names.iter().zip(SETTINGS) {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("ws://{}/", listener.local_addr()?);
        let messages = Arc::clone(messages);
        thread::spawn(move || replay(&listener, &messages));
        let config = [
            ("websocket.url", url.as_str()),
            ("kafka.topic", topic),
            ("twinfeed.redundancy", "single"),
            ("producer.override.compression.type", codec),
            ("producer.override.compression.zstd.level", "1"),
            ("twinfeed.commit.interval.ms", interval_ms),
        ];
        let given = config.into_iter().filter(|(_, value)| !value.is_empty());
        admin.create(topic, &Vec::from_iter(given.map(|(key, value)| (key, value.to_owned()))))?;
    }
    sleep_for(START + MESSAGE_EVERY * messages.len() as u32);
    let ratio = |topic: &String| {
        let status = || admin.connector(topic).ok()?.status;
        wait_for("all records", TIMEOUT, || status().filter(|it| it.records_committed == messages.len() as u64))?;
        admin.delete(topic)?;
        let stored = Stored::read(rig.bootstrap(), topic, 0)?;
        Ok(stored.bytes / stored.value_bytes)
    };
    topics.names.iter().map(ratio).collect()
}

/// Serves one connection until it fails or is closed.
fn replay(listener: &TcpListener, messages: &[String]) -> Result<()> {
    let (connection, _) = listener.accept()?;
    connection.set_nodelay(true)?;
    let mut socket = tungstenite::accept(connection)?;
    let mut due = Instant::now() + START;
    for message in messages {
        sleep_for(due.saturating_duration_since(Instant::now()));
        socket.send(Message::text(message))?;
        due += MESSAGE_EVERY;
    }
    loop {
        socket.read()?;
    }
}

/// The size of the end of a topic with one partition.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) records: f64,
    pub(super) value_bytes: f64,
    /// A broker sends its log as it is stored, so this is what a consumer receives.
    pub(super) bytes: f64,
}

#[derive(Default)]
struct ReceivedBytes(AtomicI64);

impl ClientContext for ReceivedBytes {
    fn stats(&self, statistics: Statistics) {
        self.0.store(statistics.rx_bytes, Ordering::Relaxed);
    }
}

impl ConsumerContext for ReceivedBytes {}

impl Stored {
    /// Nothing may write to the topic meanwhile.
    pub(super) fn read(bootstrap: &str, topic: &str, first_offset: i64) -> Result<Self> {
        let consumer: BaseConsumer<ReceivedBytes> = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("group.id", "bench")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("isolation.level", "read_uncommitted")
            .set("fetch.queue.backoff.ms", "1")
            // The last batch of a full response is cut off, and sent again.
            .set("fetch.message.max.bytes", "50000000")
            .set("statistics.interval.ms", STATISTICS_EVERY.as_millis().to_string())
            .create_with_context(ReceivedBytes::default())?;
        let mut start = TopicPartitionList::new();
        start.add_partition_offset(topic, 0, Offset::Offset(first_offset))?;
        consumer.assign(&start)?;
        let mut stored = Self::default();
        let began = Instant::now();
        let mut ended: Option<Instant> = None;
        while ended.is_none_or(|at| at.elapsed() < 3 * STATISTICS_EVERY) {
            match consumer.poll(STATISTICS_EVERY) {
                None => ensure!(began.elapsed() < TIMEOUT, "the end of topic {topic} was not reached"),
                Some(Err(KafkaError::PartitionEOF(_))) => ended = Some(Instant::now()),
                Some(record) => {
                    stored.value_bytes += record?.payload().map_or(0, <[u8]>::len) as f64;
                    stored.records += 1.0;
                }
            }
        }
        stored.bytes = consumer.context().0.load(Ordering::Relaxed) as f64;
        Ok(stored)
    }
}
