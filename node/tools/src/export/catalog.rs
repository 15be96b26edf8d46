//! Finds the streams of a market or a connector, by their descriptions in the checkpoint topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use anyhow::{Result, bail, ensure};
use rdkafka::Message as _;
use twinfeed_kafka::checkpoints::{parse_key, topic_name};
use twinfeed_model::ids::ClusterId;
use twinfeed_writer::history::{Description, HistoryRecord};

use super::{
    Args,
    row::Time,
    stream::Stream,
    topics::{Offsets, Topics},
};

const NAMES_SHOWN_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Catalog {
    /// By stream and revision.
    descriptions: BTreeMap<u64, BTreeMap<u64, Arc<Description>>>,
    deleted_ms: BTreeMap<u64, u64>,
    read_until: Offsets,
}

impl Catalog {
    /// Reads the new records of the checkpoint topics, and passes the stream, key and value of all others to `other`.
    pub(super) fn update(
        &mut self,
        topics: &Topics,
        cluster: Option<&str>,
        mut other: impl FnMut(u64, &str, &[u8]),
    ) -> Result<()> {
        let prefix = topic_name(&ClusterId(cluster.unwrap_or_default().to_owned()));
        let mut starts = topics.starts(|topic| topic.starts_with(&prefix))?;
        let ends = topics.ends(&starts)?;
        for (partition, start) in &mut starts {
            let known = self.read_until.get(partition).filter(|known| **known <= ends[partition]);
            *start = known.map_or(*start, |known| *known.max(start));
        }
        topics.read(&starts, &ends, |message| {
            match message.key().and_then(parse_key).zip(message.payload()) {
                Some(((stream, key), value)) if !key.starts_with("description/") => other(stream, key, value),
                Some(((stream, key), value)) => {
                    if let Some(Ok(HistoryRecord::Description(description))) = HistoryRecord::parse(key, value) {
                        self.insert(stream, description);
                    }
                }
                None => {}
            }
            Ok(())
        })?;
        self.read_until = ends;
        Ok(())
    }

    fn insert(&mut self, stream: u64, description: Arc<Description>) {
        if description.deleted {
            self.deleted_ms.insert(stream, description.since_ms);
        } else {
            self.descriptions.entry(stream).or_default().insert(description.revision, description);
        }
    }

    pub(super) fn has(&self, stream: u64) -> bool {
        self.descriptions.contains_key(&stream)
    }

    fn latest(&self) -> impl Iterator<Item = (u64, &Description)> {
        self.descriptions.iter().filter_map(|(id, revisions)| Some((*id, &**revisions.last_key_value()?.1)))
    }

    /// Returns when a stream was deleted at the latest, if that is known. A connector of its name may have been created since.
    fn end_ms(&self, id: u64, own: &Description) -> Option<u64> {
        let namesakes = self.latest().filter(|(_, it)| (&it.cluster, &it.connector) == (&own.cluster, &own.connector));
        let successors = namesakes.filter(|(_, it)| it.revision > own.revision).map(|(_, it)| it.created_ms);
        successors.chain(self.deleted_ms.get(&id).copied()).min()
    }

    /// Returns all streams that have had one of the names.
    pub(super) fn named(&self, args: &Args) -> Vec<Stream> {
        let named = self.latest().filter(|(_, it)| args.names.iter().any(|name| has_name(it, name)));
        let stream =
            |(id, it)| Stream::new(id, self.descriptions[&id].values().cloned().collect(), self.end_ms(id, it), args);
        let mut streams: Vec<Stream> = named.map(stream).collect();
        streams.sort_by_key(|it| (it.latest.connector.len(), it.latest.connector.clone(), it.latest.created_ms));
        streams
    }

    /// Returns the period, and the streams that can have the wanted symbols in it.
    pub(super) fn select(&self, args: &Args, from_ms: Option<u64>, to_ms: u64) -> Result<(Range<u64>, Vec<Stream>)> {
        let mut streams = self.named(args);
        let running = streams.iter().filter(|it| it.end_ms.is_none() && it.latest.created_ms < to_ms);
        let created_ms = |it: &Stream| it.latest.created_ms;
        let first_ms = running.map(created_ms).min().or(streams.iter().map(created_ms).min());
        let period = from_ms.or(first_ms).unwrap_or(0)..to_ms;
        for name in &args.names {
            let mut own = streams.iter().filter(|it| has_name(&it.latest, name));
            let Some(first_ms) = own.clone().map(created_ms).min() else { bail!(self.unknown(name)) };
            ensure!(
                own.any(|it| it.exists_in(&period)),
                "{name:?} did not exist in that period; it was created at {}",
                Time::ms(first_ms)
            );
        }
        streams.retain(|it| it.exists_in(&period));
        let clusters: BTreeMap<&str, u64> = streams.iter().map(|it| (&*it.latest.cluster, created_ms(it))).collect();
        let clusters: Vec<String> =
            clusters.iter().map(|(id, at_ms)| format!("{id} (since {})", Time::ms(*at_ms))).collect();
        ensure!(
            clusters.len() == 1,
            "several clusters have these names; choose one with --cluster: {}",
            clusters.join(", ")
        );
        for symbol in &args.symbols {
            ensure!(streams.iter().any(|it| it.may_have(symbol)), "no connector has recorded the symbol {symbol:?}");
        }
        streams.retain(|it| args.symbols.is_empty() || args.symbols.iter().any(|symbol| it.may_have(symbol)));
        if let Some(stream) = streams.iter().find(|it| !args.symbols.is_empty() && !it.has_symbols) {
            bail!("{} has no twinfeed.symbol.field, so --symbols needs --symbol-field", stream.latest.connector);
        }
        Ok((period, streams))
    }

    fn unknown(&self, name: &str) -> String {
        let known: BTreeSet<&String> =
            self.latest().map(|(_, it)| it.market.as_ref().unwrap_or(&it.connector)).collect();
        let shown: Vec<String> = known.iter().take(NAMES_SHOWN_MAX).map(|name| format!("{name:?}")).collect();
        let others = if shown.is_empty() { "none".to_owned() } else { shown.join(", ") };
        format!(
            "no market or connector {name:?} is known (known: {others}); it must have run on this release, and this client \
             must be allowed to read the topics twinfeed-checkpoints-*"
        )
    }
}

fn has_name(description: &Description, name: &str) -> bool {
    description.connector == name || description.market.as_deref() == Some(name)
}
