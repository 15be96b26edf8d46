//! The name, the keys and the settings of the checkpoint topic, and its creation. Everything here blocks.

use std::{
    thread,
    time::{Duration, Instant},
};

use twinfeed_model::ids::ClusterId;

use super::replicas::Replicas;
use crate::kafka::{
    blocking::time_left,
    error::{Error, rejected},
    metadata::TopicCreation,
    options::Options,
    topic::create_compacted,
};

/// Further partitions stay unused, so adding some moves no stream. Persisted.
pub(super) const PARTITIONS: u64 = 16;
/// The largest record. Only the positions of many thousand symbols come near it.
pub(super) const RECORD_BYTES_MAX: usize = 4 << 20;
/// The settings in groups, of which a broker's policy most likely forbids the last. Segments are short because only closed ones are
/// compacted, and a read passes a whole partition.
const SETTINGS: [&[(&str, &str)]; 3] = [
    &[("message.timestamp.type", "LogAppendTime")],
    &[("max.message.bytes", "4194304"), ("segment.ms", "21600000")],
    &[("segment.bytes", "4194304"), ("min.cleanable.dirty.ratio", "0.2")],
];
const CREATION_POLL: Duration = Duration::from_millis(50);

/// Returns the name of a cluster's checkpoint topic. Persisted.
pub fn topic_name(cluster: &ClusterId) -> String {
    let legal = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '-' };
    format!("twinfeed-checkpoints-{}", cluster.0.chars().take(200).map(legal).collect::<String>())
}

/// Returns what a market's records have in place of a stream's id. Persisted.
pub fn market_id(cluster: &ClusterId, market: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(format!("market\n{cluster}\n{market}").as_bytes())
}

/// Returns the key of one of a stream's records. Persisted.
pub(super) fn key(stream: u64, entry_key: &str) -> String {
    format!("{stream:016x}/{entry_key}")
}

/// Returns the stream and the entry's key.
pub fn parse_key(key: &[u8]) -> Option<(u64, &str)> {
    let (stream, entry_key) = std::str::from_utf8(key).ok()?.split_once('/')?;
    Some((u64::from_str_radix(stream, 16).ok()?, entry_key))
}

/// Returns the partition of a stream's records. Persisted.
pub(super) fn partition(stream: u64, partitions: usize) -> i32 {
    (stream % (partitions as u64).clamp(1, PARTITIONS)) as i32
}

/// Returns the number of partitions, or `None` if the topic does not exist.
pub(super) fn find(options: &Options, topic: &str, deadline: Instant) -> Result<Option<usize>, Error> {
    options.lookup()?.partitions(&[topic], Duration::ZERO, deadline)?.pop().unwrap_or(Err(Error::Closed)).map_err(
        |error| match error {
            Error::Rejected { what, why, .. } => {
                rejected(what, why.replace("READ and WRITE", "CREATE, READ and WRITE"))
            }
            error => error,
        },
    )
}

/// Returns the number of partitions, and creates the topic first if it does not exist.
pub(super) fn find_or_create(
    options: &Options,
    topic: &str,
    replicas: Replicas,
    deadline: Instant,
) -> Result<usize, Error> {
    if let Some(partitions) = find(options, topic, deadline)? {
        return Ok(partitions);
    }
    let create = |replication_factor| {
        let creation =
            TopicCreation { create: true, partitions: PARTITIONS as i32, replication_factor, ..TopicCreation::NEVER };
        create_compacted(topic, creation, &SETTINGS, |creation| {
            let refusals = options.lookup()?.create_topics(&[(topic, &creation)].into(), deadline)?;
            refusals.into_iter().try_for_each(|(_, error)| Err(error))
        })
    };
    if !replicas.factors_to_try().any(|factor| create(factor).is_ok()) {
        create(TopicCreation::NEVER.replication_factor)?;
    }
    while !time_left(deadline).is_zero() {
        if let Some(partitions) = find(options, topic, deadline)? {
            return Ok(partitions);
        }
        thread::sleep(CREATION_POLL);
    }
    Err(Error::NotReady { why: format!("topic {topic} was created but is not known to the brokers yet") })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Persisted: docs/contributing/checkpoints.md describes them.
    #[test]
    fn golden_names() {
        assert_eq!(topic_name(&ClusterId("3f-a b".to_owned())), "twinfeed-checkpoints-3f-a-b");
        assert_eq!(key(0xab, "checkpoint/7/1"), "00000000000000ab/checkpoint/7/1");
        assert_eq!(parse_key(b"00000000000000ab/checkpoint/7/1"), Some((0xab, "checkpoint/7/1")));
        assert_eq!([1, 16, 50].map(|partitions| partition(0xab, partitions)), [0, 11, 11]);
    }
}
