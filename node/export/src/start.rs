//! Finds the offsets from which a period has to be read. Everything here blocks.

use std::{
    collections::{BTreeSet, HashMap},
    ops::Range,
};

use anyhow::Result;
use twinfeed_kafka::{kafka::last_header, records::key_and_headers::SNAPSHOT_HEADER};

use super::{
    Args,
    catalog::CheckpointTopics,
    progress::Progress,
    ranges::Ranges,
    selection::FirstSnapshots,
    stream::{MARGIN_MS, Stream},
    topics::{Offsets, Topics, stamp_of},
};

/// Where the reading begins.
pub(super) struct Start {
    pub(super) offsets: Offsets,
    pub(super) at_ms: u64,
    /// By stream.
    pub(super) snapshots: HashMap<u64, FirstSnapshots>,
}

impl Start {
    /// Returns the start of a period without earlier rows. `firsts` are the first offsets of the partitions.
    pub(super) fn of(topics: &Topics, firsts: &Offsets, from_ms: u64) -> Result<Self> {
        let at_ms = from_ms.saturating_sub(MARGIN_MS);
        Ok(Self { offsets: topics.received_since(firsts, at_ms)?, at_ms, snapshots: HashMap::new() })
    }
}

/// Returns the topics that can have the streams' messages from this time on.
pub(super) fn topics_since(topics: &CheckpointTopics, streams: &[Stream], from_ms: u64) -> BTreeSet<String> {
    streams.iter().flat_map(|it| it.topics_since(from_ms, topics.catalog.history(it.id).checkpoints.values())).collect()
}

/// For `--books`, it searches ever longer periods before the export's, until each symbol has a snapshot.
pub(super) fn find(args: &Args, topics: &Topics, catalog: &CheckpointTopics, period: &Range<u64>) -> Result<Start> {
    let streams = &catalog.select(args, period)?.1;
    let mut at_ms = period.start.saturating_sub(MARGIN_MS);
    let names = topics_since(catalog, streams, if args.books { 0 } else { at_ms });
    let firsts = topics.starts(|topic| names.contains(topic))?;
    let mut start = Start::of(topics, &firsts, period.start)?;
    start.snapshots = streams.iter().map(|stream| (stream.id, HashMap::new())).collect();
    if !args.books {
        return Ok(start);
    }
    // Records that wait for Kafka are written after later ones of other streams.
    let mut ends = topics.received_since(&firsts, period.start + MARGIN_MS)?;
    let mut starts = start.offsets.clone();
    let indices: HashMap<u64, usize> = streams.iter().map(|stream| stream.id).zip(0..).collect();
    let listed = |stream: &Stream| {
        let earlier = stream.revisions.iter().rfind(|it| it.since_ms <= period.start);
        earlier.map(|it| it.symbols.iter().cloned().collect()).unwrap_or_default()
    };
    let mut wanted: Vec<BTreeSet<String>> = streams.iter().map(listed).collect();
    loop {
        let mut progress =
            Progress::begin("Searching for snapshots", Ranges::between(&starts, &ends).len(), args.quiet);
        let mut has_found = false;
        topics.read(&starts, &ends, |message| {
            progress.step();
            let stamp = stamp_of(message).map(|it| it.0).filter(|it| it.received_at_ns / 1_000_000 < period.start);
            let Some((stamp, index)) = stamp.and_then(|it| Some((it, *indices.get(&it.stream)?))) else {
                return Ok(());
            };
            if last_header(message, SNAPSHOT_HEADER).is_some() {
                let symbol = streams[index].symbol(message).into_owned();
                let found = start.snapshots.entry(stamp.stream).or_default();
                has_found |= args.wants(&symbol) && !found.contains_key(&symbol);
                let last = found.entry(symbol).or_default();
                *last = (stamp.epoch, stamp.sequence).max(*last);
            } else if streams[index].latest.symbols.is_empty() {
                wanted[index].insert(streams[index].symbol(message).into_owned());
            }
            Ok(())
        })?;
        if has_found {
            (start.offsets, start.at_ms) = (starts.clone(), at_ms);
        }
        let lacks_snapshot = streams.iter().zip(&wanted).any(|(stream, wanted)| {
            let found = &start.snapshots[&stream.id];
            let is_lacking = |it: &String| !it.is_empty() && args.wants(it) && !found.contains_key(it);
            let may_have_more = stream.latest.has_snapshots && stream.latest.created_ms < at_ms + MARGIN_MS;
            may_have_more && (found.is_empty() || wanted.iter().any(is_lacking))
        });
        if !lacks_snapshot || starts == firsts || at_ms == 0 {
            return Ok(start);
        }
        at_ms = at_ms.saturating_sub(period.start - at_ms);
        ends = std::mem::replace(&mut starts, topics.received_since(&firsts, at_ms)?);
    }
}
