//! `twinfeed compare`: checks that two topics received the same records, as when Kafka Connect and Twinfeed run side by
//! side. It reads like an ordinary consumer, and commits nothing.

mod matching;

use std::{
    collections::BTreeSet,
    time::{Duration, UNIX_EPOCH},
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
};
use twinfeed_runtime::clock::wall_ms;
use xxhash_rust::xxh3::Xxh3;

use self::matching::{Seen, pair};

/// Timeout of a request, and of the wait for the next record.
const TIMEOUT: Duration = Duration::from_secs(15);
const EXAMPLES_SHOWN_MAX: usize = 3;

/// Arguments of `twinfeed compare`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  twinfeed compare --bootstrap 10.0.0.11:9092 trades trades.trial    # exit 2 if a topic is missing"
)]
pub struct Args {
    /// The two topics
    #[arg(value_name = "TOPIC", num_args = 2, required = true, action = clap::ArgAction::Set)]
    topics: Vec<String>,
    /// Kafka bootstrap address
    #[arg(long, default_value = "127.0.0.1:9092")]
    bootstrap: String,
    /// How far to look back, but no further than to the first record of the younger topic. A million records need 32 MB
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = humantime::parse_duration)]
    last: Duration,
    /// By how much the timestamps of equal records may differ, and how long a record may take to be committed
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = humantime::parse_duration)]
    skew: Duration,
    /// A librdkafka setting, such as security.protocol=SSL; may be repeated
    #[arg(short = 'X', long = "property", value_name = "KEY=VALUE", value_parser = property)]
    properties: Vec<(String, String)>,
}

pub(crate) fn property(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

/// Why there is no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read topic {topic}: {why}")]
    Unreadable { topic: String, why: String },
    #[error("there is nothing to compare: no record is recent enough for --last and older than twice --skew")]
    Empty,
}

/// Compares the keys and values, prints the result, and returns whether the topics are equal. Blocks.
///
/// # Errors
/// When a topic cannot be read to its end, or the window holds no record.
pub fn run(args: &Args) -> Result<bool, Error> {
    let ms = |time: Duration| time.as_millis().min(u128::from(wall_ms())) as i64;
    let now_ms = wall_ms() as i64;
    let skew_ms = ms(args.skew);
    let from_ms = (now_ms - ms(args.last) - skew_ms).max(0);
    let read =
        |topic: &String| read(args, topic, from_ms).map_err(|why| Error::Unreadable { topic: topic.clone(), why });
    let topics = [read(&args.topics[0])?, read(&args.topics[1])?];
    // A topic that has older records was already being written, so silence at its start is a difference.
    let start =
        |(records, has_older): &(Vec<Seen>, bool)| records.iter().map(|it| it.time_ms).min().filter(|_| !has_older);
    // A counterpart of the newest record has its time, and is committed, within one skew each.
    let window = topics.iter().filter_map(start).fold(from_ms, i64::max) + skew_ms..now_ms - 2 * skew_ms;
    let matching = pair(topics.map(|(records, _)| records), &window, skew_ms);
    let is_equal = matching.unmatched.iter().all(Vec::is_empty);
    if is_equal && matching.pairs == 0 {
        return Err(Error::Empty);
    }
    println!("{} records are in both topics, from {} to {}", matching.pairs, time(window.start), time(window.end));
    for (topic, unmatched) in args.topics.iter().zip(&matching.unmatched) {
        match unmatched.len() {
            0 => println!("none only in {topic}"),
            count => println!("{count} only in {topic}"),
        }
        for record in unmatched.iter().take(EXAMPLES_SHOWN_MAX) {
            println!("  partition {}, offset {}, at {}", record.partition, record.offset, time(record.time_ms));
        }
    }
    Ok(is_equal)
}

fn time(ms: i64) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms.max(0) as u64))
}

/// Reads the committed records from a time to the present end. Also returns whether the topic has older ones.
fn read(args: &Args, topic: &str, from_ms: i64) -> Result<(Vec<Seen>, bool), String> {
    let failed = |error: KafkaError| match error {
        // Its text repeats the value, which may be a password.
        KafkaError::ClientConfig(_, _, key, _) => format!("the setting {key} is unknown or has an invalid value"),
        error => error.to_string(),
    };
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &args.bootstrap).set("group.id", "twinfeed-compare");
    config.extend(args.properties.iter().cloned());
    config
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed");
    let consumer: BaseConsumer = config.create().map_err(failed)?;
    let metadata = consumer.fetch_metadata(Some(topic), TIMEOUT).map_err(failed)?;
    let partitions = metadata.topics().first().map(|found| found.partitions()).filter(|found| !found.is_empty());
    let mut times = TopicPartitionList::new();
    let mut unread = BTreeSet::new();
    let mut has_older = false;
    for partition in partitions.ok_or("it does not exist, or this client may not describe it")? {
        times.add_partition_offset(topic, partition.id(), Offset::Offset(from_ms)).map_err(failed)?;
        unread.insert(partition.id());
    }
    let starts = consumer.offsets_for_times(times, TIMEOUT).map_err(failed)?;
    let mut ends = std::collections::BTreeMap::new();
    for start in starts.elements() {
        let (low, high) = consumer.fetch_watermarks(topic, start.partition(), TIMEOUT).map_err(failed)?;
        has_older |= if let Offset::Offset(offset) = start.offset() { offset > low } else { high > low };
        ends.insert(start.partition(), high);
    }
    consumer.assign(&starts).map_err(failed)?;
    let mut records = Vec::new();
    while !unread.is_empty() {
        match consumer.poll(TIMEOUT).ok_or("Kafka stopped responding")? {
            Ok(message) if ends.get(&message.partition()).is_some_and(|end| message.offset() < *end) => {
                let mut digest = Xxh3::new();
                for part in [message.key(), message.payload()] {
                    digest.update(&part.map_or(u64::MAX, |bytes| bytes.len() as u64).to_le_bytes());
                    digest.update(part.unwrap_or_default());
                }
                let time_ms = message.timestamp().to_millis().ok_or("a record has no timestamp")?;
                records.push(Seen {
                    digest: digest.digest128(),
                    time_ms,
                    partition: message.partition(),
                    offset: message.offset(),
                });
            }
            Ok(message) => _ = unread.remove(&message.partition()),
            Err(KafkaError::PartitionEOF(partition)) => _ = unread.remove(&partition),
            Err(error) => return Err(failed(error)),
        }
    }
    Ok((records, has_older))
}
