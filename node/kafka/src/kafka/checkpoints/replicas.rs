//! Compares the replicas of the checkpoint topic with those of the topics whose history it keeps. Everything here blocks.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::kafka::{metadata::METADATA_TTL, options::Options};

/// A market's list may be recorded before any data topic exists, so this is wanted even if no such topic asks for it.
const USUAL: usize = 3;
const LOOKUP_MAX: Duration = Duration::from_secs(1);
const OWN_TTL: Duration = Duration::from_secs(30);
const DATA_TTL: Duration = Duration::from_secs(600);

/// The checkpoint topic has fewer replicas than a stream's topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaShortage {
    pub checkpoints: usize,
    pub data: usize,
}

/// What decides the replication factor of a new checkpoint topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Replicas {
    brokers: usize,
    data: usize,
}

impl Replicas {
    /// Returns the factors to try before the brokers' default. A broker that is down is not counted, but may get a replica.
    pub(super) fn factors_to_try(self) -> impl Iterator<Item = i32> {
        let most = if self.brokers > 1 { self.data.max(USUAL) } else { 0 };
        (2..=most as i32).rev()
    }
}

/// The number of each topic's replicas, and when that was looked up. A topic that was not found has none.
#[derive(Default)]
pub(super) struct ReplicaCounts {
    topics: HashMap<String, (usize, Instant)>,
    /// The number of running brokers, and when that was looked up.
    brokers: Option<(usize, Instant)>,
}

impl ReplicaCounts {
    /// Looks up what is out of date. A failure leaves the earlier numbers in place.
    pub(super) fn refresh<'a>(&mut self, options: &Options, own: &str, data: impl Iterator<Item = &'a str>) {
        let (Ok(lookup), now) = (options.lookup(), Instant::now()) else { return };
        if self.brokers.is_none_or(|(_, at)| now > at + OWN_TTL) {
            let Ok(metadata) = lookup.readable.metadata(Some(own), now + LOOKUP_MAX) else { return };
            self.brokers = Some((metadata.brokers().len(), now));
            self.topics.insert(own.to_owned(), (metadata.topics().first().map_or(0, fewest_replicas), now));
        }
        if self.brokers.is_none_or(|(brokers, _)| brokers <= self.of(own).max(1)) {
            return;
        }
        self.topics.retain(|_, (count, at)| now < *at + if *count > 0 { DATA_TTL } else { OWN_TTL });
        let unknown: Vec<&str> = data.filter(|topic| !self.topics.contains_key(*topic)).collect();
        let found = lookup.readable.topics(unknown.iter().copied(), METADATA_TTL, now + LOOKUP_MAX).unwrap_or_default();
        let count = |topic: &str| (topic.to_owned(), (found.topic(topic).map_or(0, fewest_replicas), now));
        self.topics.extend(unknown.into_iter().map(count));
    }

    fn of(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(0, |(count, _)| *count)
    }

    pub(super) fn for_creation(&self) -> Replicas {
        let data = self.topics.values().map(|(count, _)| *count).max().unwrap_or(0);
        Replicas { brokers: self.brokers.map_or(USUAL, |(brokers, _)| brokers), data }
    }

    pub(super) fn shortage(&self, own: &str, data: &str) -> Option<ReplicaShortage> {
        let (checkpoints, data) = (self.of(own), self.of(data));
        (1..data).contains(&checkpoints).then_some(ReplicaShortage { checkpoints, data })
    }
}

fn fewest_replicas(topic: &rdkafka::metadata::MetadataTopic) -> usize {
    topic.partitions().iter().map(|partition| partition.replicas().len()).min().unwrap_or(0)
}
