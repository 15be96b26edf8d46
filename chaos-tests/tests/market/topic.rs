//! Reads the market's topic, and sorts its records by symbol.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::{StoredRecord, TopicReader},
};

use crate::market::audit::Entry;

/// The place of the stream's id in the header `tf`.
const STREAM_AT: std::ops::Range<usize> = 61..69;

/// The part of a record that names its symbol.
#[derive(Deserialize)]
struct Named {
    #[serde(alias = "s")]
    symbol: String,
}

/// The records of the market's topic, by symbol.
pub(crate) struct Topic {
    reader: TopicReader,
    pub(crate) entries: BTreeMap<String, Vec<Entry>>,
    /// The symbols that each stream has had, because a gap concerns all of them.
    streams: BTreeMap<Vec<u8>, BTreeSet<String>>,
}

impl Topic {
    pub(crate) fn new(name: &str) -> Self {
        let reader = TopicReader::new(Broker::shared().bootstrap(), name).unwrap();
        Self { reader, entries: BTreeMap::new(), streams: BTreeMap::new() }
    }

    /// Reads the new records, and returns their number.
    pub(crate) fn read(&mut self) -> Result<usize> {
        let mut count = 0;
        self.reader.read(|_, StoredRecord { value, headers }| {
            count += 1;
            let header = |name: &str| headers.iter().find(|(key, _)| key == name).map(|(_, value)| value);
            let symbols = self.streams.entry(header("tf").unwrap()[STREAM_AT].to_vec()).or_default();
            let gaps: Vec<Value> = header("tf.gap").map_or(Vec::new(), |list| serde_json::from_slice(list).unwrap());
            if gaps.iter().any(|gap| gap["filled"] != true) {
                symbols.iter().for_each(|symbol| self.entries.get_mut(symbol).unwrap().push(Entry::Gap));
            }
            let text = String::from_utf8(value).unwrap();
            let Named { symbol } = serde_json::from_str(&text).expect(&text);
            let entry = if header("tf.snapshot").is_some() { Entry::Snapshot(text) } else { Entry::Message(text) };
            self.entries.entry(symbol.clone()).or_default().push(entry);
            symbols.insert(symbol);
        })?;
        Ok(count)
    }

    fn of(&self, symbol: &str) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.get(symbol).into_iter().flatten()
    }

    pub(crate) fn has_message(&self, symbol: &str) -> bool {
        self.of(symbol).any(|entry| matches!(entry, Entry::Message(_)))
    }

    pub(crate) fn has_book(&self, symbol: &str) -> bool {
        matches!(self.of(symbol).rfind(|entry| !matches!(entry, Entry::Message(_))), Some(Entry::Snapshot(_)))
    }
}
