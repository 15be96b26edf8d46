//! Order checks based on the records' stamps: epochs, sequences and frame indices. State is kept per stream and
//! partition, because connectors may share a topic. Pure; the verifier adds a partition's records in offset order.

use std::collections::HashMap;

use serde::Serialize;

use super::account::Partition;

/// The origin of a record, according to its stamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Provenance {
    pub stream: u64,
    pub epoch: u64,
    /// Dense within the epoch, except for filtered messages.
    pub sequence: u64,
    /// The first sequence that the record accounts for. Those before its own were filtered.
    pub accounts_from: u64,
    /// Index among the records of one message, which share a sequence.
    pub sub_index: u32,
    pub subscription: u64,
    /// Index of the frame in its subscription.
    pub index: u64,
}

/// A stream that has records in the topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stream {
    /// Sixteen hexadecimal digits, as `--stream` accepts them.
    pub id: String,
    pub records: u64,
    /// In order of their first record.
    pub epochs: Vec<u64>,
}

/// An ordering violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disorder {
    /// A hole or a repetition in an epoch's sequence. `last` is the preceding sequence.
    Sequence { last: u64 },
    /// The record follows a later frame of the same subscription.
    Frame { last: u64 },
    /// A record of an older epoch follows one of a newer epoch.
    Zombie { newest: u64 },
}

/// The state of the order checks.
#[derive(Debug, Default)]
pub(super) struct OrderCheck {
    /// Epoch, sequence and sub-index of the last record, by stream and partition.
    last_sequence: HashMap<(u64, Partition), (u64, u64, u32)>,
    /// The furthest frame and its sub-index, by stream, partition and subscription.
    last_index: HashMap<(u64, Partition, u64), (u64, u32)>,
    newest_epoch: HashMap<(u64, Partition), u64>,
    /// In order of their first record.
    streams: Vec<Seen>,
}

#[derive(Debug)]
struct Seen {
    stream: u64,
    records: u64,
    epochs: Vec<u64>,
}

impl OrderCheck {
    /// Adds a record and returns its ordering violations.
    pub(super) fn record(&mut self, partition: Partition, record: Provenance) -> Vec<Disorder> {
        self.see(record.stream, record.epoch);
        let mut disorders = Vec::new();
        let Provenance { stream, epoch, sequence, accounts_from, sub_index, subscription, index } = record;
        // A stream has one writer, so its records within an epoch have consecutive sequences.
        let before = self.last_sequence.insert((stream, partition), (epoch, sequence, sub_index));
        let same_epoch = before.filter(|(of, ..)| *of == epoch);
        if let Some((_, last, last_sub)) = same_epoch {
            let next = accounts_from == last + 1 && sub_index == 0;
            let same_message = sequence == last && sub_index == last_sub + 1;
            if !next && !same_message {
                disorders.push(Disorder::Sequence { last });
            }
        }
        let frame = (stream, partition, subscription);
        match self.last_index.get(&frame) {
            // Compare with the furthest frame; otherwise one late record would make those after it appear in order.
            Some(furthest) if (index, sub_index) <= *furthest => disorders.push(Disorder::Frame { last: furthest.0 }),
            _ => drop(self.last_index.insert(frame, (index, sub_index))),
        }
        let newest = self.newest_epoch.entry((stream, partition)).or_insert(epoch);
        if epoch < *newest {
            disorders.push(Disorder::Zombie { newest: *newest });
        } else {
            *newest = epoch;
        }
        disorders
    }

    fn see(&mut self, stream: u64, epoch: u64) {
        let known = self.streams.iter().position(|seen| seen.stream == stream);
        let at = known.unwrap_or_else(|| {
            self.streams.push(Seen { stream, records: 0, epochs: Vec::new() });
            self.streams.len() - 1
        });
        let seen = &mut self.streams[at];
        seen.records += 1;
        if !seen.epochs.contains(&epoch) {
            seen.epochs.push(epoch);
        }
    }

    /// Returns the streams seen, in order of their first record.
    pub(super) fn streams(&self) -> Vec<Stream> {
        let reported =
            |seen: &Seen| Stream { id: name(seen.stream), records: seen.records, epochs: seen.epochs.clone() };
        self.streams.iter().map(reported).collect()
    }
}

/// Formats a stream ID for display.
pub(super) fn name(stream: u64) -> String {
    format!("{stream:016x}")
}

/// An argument that is not a stream ID.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 16 hexadecimal digits; run without --stream to list the stream IDs")]
pub(super) struct InvalidStreamId;

/// Parses a stream ID as formatted by `name`.
pub(super) fn parse(text: &str) -> Result<u64, InvalidStreamId> {
    let digits = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    digits.then(|| u64::from_str_radix(text, 16).ok()).flatten().ok_or(InvalidStreamId)
}
