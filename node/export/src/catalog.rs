//! Reads the checkpoint topics, and finds in them what the command's names stand for.

use std::ops::Range;

use anyhow::{Result, anyhow, bail};
use rdkafka::Message as _;
use twinfeed_kafka::{
    checkpoints::{parse_key, topic_name},
    verdict::{Catalog, Scope, ScopeError},
};
use twinfeed_model::ids::ClusterId;

use super::{
    Args,
    row::Time,
    stream::Stream,
    topics::{Offsets, Topics},
};

#[derive(Default)]
pub(super) struct CheckpointTopics {
    pub(super) catalog: Catalog,
    read_until: Offsets,
}

impl CheckpointTopics {
    /// Reads the new records, and also passes the stream, key and value of each to `visit`.
    pub(super) fn update(
        &mut self,
        topics: &Topics,
        cluster: Option<&str>,
        mut visit: impl FnMut(u64, &str, &[u8]),
    ) -> Result<()> {
        let prefix = topic_name(&ClusterId(cluster.unwrap_or_default().to_owned()));
        let mut starts = topics.starts(|topic| topic.starts_with(&prefix))?;
        let ends = topics.ends(&starts)?;
        for (partition, start) in &mut starts {
            let known = self.read_until.get(partition).filter(|known| **known <= ends[partition]);
            *start = known.map_or(*start, |known| *known.max(start));
        }
        topics.read(&starts, &ends, |message| {
            if let Some((id, key)) = message.key().and_then(parse_key) {
                self.catalog.insert(id, key, message.payload());
                message.payload().into_iter().for_each(|value| visit(id, key, value));
            }
            Ok(())
        })?;
        self.read_until = ends;
        Ok(())
    }

    /// Returns all that has had one of the names.
    pub(super) fn named(&self, args: &Args) -> Result<Scope> {
        Scope::named(&self.catalog, &args.names, |_| true).map_err(explain)
    }

    /// Returns what the names stand for in a period, and the streams that can have the wanted symbols.
    pub(super) fn select(&self, args: &Args, period: &Range<u64>) -> Result<(Scope, Vec<Stream>)> {
        let scope = self.named(args)?.within(period, &args.symbols).map_err(explain)?;
        let streams: Vec<Stream> = scope.streams.iter().map(|it| Stream::new(it.clone(), args)).collect();
        if let Some(stream) = streams.iter().find(|it| !args.symbols.is_empty() && !it.has_symbols) {
            bail!("{} has no twinfeed.symbol.field, so --symbols needs --symbol-field", stream.latest.connector);
        }
        if let Some(kind) = args.kinds.iter().find(|kind| !scope.has(**kind)) {
            bail!("no connector of {} records {}", args.names.join(", "), kind.name());
        }
        Ok((scope, streams))
    }
}

fn explain(error: ScopeError) -> anyhow::Error {
    match error {
        ScopeError::UnknownName(name, known) => anyhow!(
            "no market or connector {name:?} is known (known: {known}); it must have run on this release, and this client \
             must be allowed to read the topics twinfeed-checkpoints-*"
        ),
        ScopeError::NotInPeriod { name, created_ms } => {
            anyhow!("{name:?} did not exist in that period; it was created at {}", Time::ms(created_ms))
        }
        ScopeError::SeveralClusters(clusters) => {
            let clusters: Vec<String> =
                clusters.iter().map(|(id, at_ms)| format!("{id} (since {})", Time::ms(*at_ms))).collect();
            anyhow!("several clusters have these names; choose one with --cluster: {}", clusters.join(", "))
        }
        ScopeError::UnknownSymbol(symbol) => anyhow!("no connector has recorded the symbol {symbol:?}"),
    }
}
