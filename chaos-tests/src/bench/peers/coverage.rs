//! `chaos bench-coverage`: the cost of checkpoints, and the time of `wsctl connector coverage` for a month of a market, in a
//! cluster of many streams. The streams are real, and their earlier days are written into the checkpoint topic.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};
use serde_json::Value;
use twinfeed_writer::{
    completeness::GapCause,
    history::{Checkpoint, GapRecord},
};

use super::{
    slow::{MANY_STREAMS, MANY_STREAMS_TOPICS},
    subject::Subject,
    workload::Workload,
};
use crate::{
    bench::{
        ROUNDS,
        figure::{Figure, cell},
        machine::Machine,
        rig::{BenchCluster, TlsScope},
        table::Table,
    },
    harness::{Cluster, sleep_for},
};

/// Messages per second and stream. It is low, so that the checkpoints have a large share of the work.
const RATE: u64 = 2;
const MARKET_CONNECTORS: usize = 10;
const DAYS: u32 = 30;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const GAP_MS: u64 = 8_000;
/// Kafka does not compact a partition's newest segment, which holds about this many checkpoints of each stream when it is full.
const UNCOMPACTED: usize = 180;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(180);

/// Each stream's partition and first period, by the prefix of its keys.
type Streams = BTreeMap<String, (i32, Checkpoint)>;

/// Measures and prints the figures.
pub fn run() -> Result<()> {
    let machine = Machine::inspect()?;
    let rig = BenchCluster::start(TlsScope::None)?;
    let cluster = rig.cluster();
    let workload = Workload::start_on(cluster, rig.bootstrap(), MANY_STREAMS, MANY_STREAMS_TOPICS, RATE)?;
    workload.wait_until_healthy(TIMEOUT)?;
    // The sample leaves out the checkpoints that the streams write at their start.
    sleep_for(CHECKPOINT_INTERVAL);
    let before = Subject::threads(cluster)?;
    sleep_for(CHECKPOINT_INTERVAL);
    let after = Subject::threads(cluster)?;
    let recording_ns = *after.since(&before).get("kafka-record").context("no thread writes checkpoints")?;

    let mut client = ClientConfig::new();
    client.set("bootstrap.servers", rig.bootstrap());
    let topic = checkpoint_topic(&client)?;
    let streams = read_streams(&client, &topic)?;
    let market: Vec<&str> = streams.values().take(MARKET_CONNECTORS).map(|(_, it)| it.connector.as_str()).collect();
    let without_history = coverage_ms(cluster, &market, 0)?;
    write_history(&mut client, &topic, &streams)?;
    let with_history = coverage_ms(cluster, &market, DAYS - 1)?;

    let mut table = Table::new("", [format!("{MANY_STREAMS} streams at {RATE}/s")]);
    table.row("coverage of a new market, ms", [cell(without_history)]);
    table.row("coverage of 30 days, ms", [cell(with_history)]);
    let percent = 100.0 * recording_ns / after.sum_since(&before);
    table.row("thread that writes checkpoints, % of the nodes' CPU", [format!("{percent:.2}")]);
    println!("{machine}\n\n{table}");
    Ok(())
}

fn checkpoint_topic(client: &ClientConfig) -> Result<String> {
    let metadata = client.create::<BaseConsumer>()?.fetch_metadata(None, TIMEOUT)?;
    let mut names = metadata.topics().iter().map(|it| it.name()).filter(|it| it.starts_with("twinfeed-checkpoints-"));
    let only = names.next().filter(|_| names.next().is_none());
    Ok(only.context("the broker must have exactly one checkpoint topic")?.to_owned())
}

fn read_streams(client: &ClientConfig, topic: &str) -> Result<Streams> {
    let consumer: BaseConsumer = client.clone().set("group.id", "bench").set("enable.auto.commit", "false").create()?;
    let mut partitions = TopicPartitionList::new();
    for partition in consumer.fetch_metadata(Some(topic), TIMEOUT)?.topics().iter().flat_map(|it| it.partitions()) {
        partitions.add_partition_offset(topic, partition.id(), Offset::Beginning)?;
    }
    consumer.assign(&partitions)?;
    let (mut streams, began) = (Streams::new(), Instant::now());
    while streams.len() < MANY_STREAMS {
        ensure!(began.elapsed() < TIMEOUT, "only {} streams have begun", streams.len());
        let record = consumer.poll(TIMEOUT).context("the checkpoints have stopped")??;
        let key = String::from_utf8_lossy(record.key().unwrap_or_default());
        let checkpoint = serde_json::from_slice::<Checkpoint>(record.payload().unwrap_or_default()).ok();
        if let Some(((stream, _), first)) = key.split_once('/').zip(checkpoint.filter(|it| it.began_ms.is_some())) {
            streams.insert(stream.to_owned(), (record.partition(), first));
        }
    }
    Ok(streams)
}

/// Gives every stream an earlier epoch with a checkpoint and a filled gap for each day.
fn write_history(client: &mut ClientConfig, topic: &str, streams: &Streams) -> Result<()> {
    let producer: ThreadedProducer<DefaultProducerContext> =
        client.set("compression.type", "lz4").set("queue.buffering.max.messages", "1000000").create()?;
    for (stream, (partition, first)) in streams {
        let send = |name: String, value: Vec<u8>| {
            let key = format!("{stream}/{name}");
            let record = BaseRecord::to(topic).partition(*partition).key(&key).payload(&value);
            producer.send(record).map_err(|(error, _)| error)
        };
        for part in 1..=DAYS {
            let to_ms = first.began_ms.unwrap_or(first.at_ms) - u64::from(DAYS - part) * DAY_MS;
            let gap = GapRecord { filled: true, ..GapRecord::new(to_ms - GAP_MS, to_ms, GapCause::BufferFull) };
            send(format!("gap/{}-{to_ms}/buffer_full", gap.from_ms), serde_json::to_vec(&gap)?)?;
            let checkpoint = Checkpoint {
                epoch: 0,
                part,
                at_ms: to_ms,
                complete: vec![(to_ms - DAY_MS, gap.from_ms)].into(),
                through_ms: Some(to_ms),
                began_ms: (part == 1).then_some(to_ms - DAY_MS),
                ..first.clone()
            };
            for _ in 0..if part == DAYS { UNCOMPACTED } else { 1 } {
                send(format!("checkpoint/0/{part}"), serde_json::to_vec(&checkpoint)?)?;
            }
        }
    }
    Ok(producer.flush(TIMEOUT)?)
}

/// Times the command. Each of its answers must list at least this many filled gaps.
fn coverage_ms(cluster: &Cluster, market: &[&str], filled_min: u32) -> Result<Option<Figure>> {
    let command = format!("-q --timeout 2m connector coverage {} --since {DAYS}d -o json", market.join(" "));
    let measure = |_| {
        let began = Instant::now();
        let (_, text) = cluster.wsctl("n1", None, &command)?;
        let took = began.elapsed();
        let is_answer = serde_json::from_str::<Value>(&text).is_ok();
        ensure!(is_answer && text.matches("STATE_FILLED").count() >= market.len() * filled_min as usize, "{text}");
        Ok(took.as_secs_f64() * 1_000.0)
    };
    Ok(Figure::of((0..ROUNDS).map(measure).collect::<Result<Vec<f64>>>()?))
}
