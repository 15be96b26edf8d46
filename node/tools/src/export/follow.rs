//! `twinfeed export --follow`: prints rows as they are committed, and a line for each gap. Everything here blocks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    io::{self, BufWriter, StdoutLock, Write as _},
    time::{Duration, Instant},
};

use anyhow::Result;
use rdkafka::{Message as _, message::BorrowedMessage};
use serde_json::json;
use twinfeed_kafka::kafka::{gap_list, record::cluster_tag};
use twinfeed_model::ids::ClusterId;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::{
    completeness::{ReportedGap, SymbolGaps},
    history::{GapRecord, HistoryRecord, Intervals},
};

use super::{
    Args,
    catalog::Catalog,
    evidence,
    row::{Kind, Line, Time},
    stream::{MARGIN_MS, Stream},
    topics::{Offsets, Polled, Topics, stamp_of},
};

/// The interval at which new connectors, partitions, and the gaps of quiet streams are looked for.
const UPDATE_EVERY: Duration = Duration::from_secs(5);
/// A new connector's first records may precede its description by this much.
const DESCRIPTION_WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

struct Follower<'a> {
    args: &'a Args,
    /// One reader is for the checkpoints and for lookups, and the other for the messages.
    topics: &'a Topics,
    reader: &'a Topics,
    cluster: ClusterId,
    from_ms: u64,
    catalog: Catalog,
    streams: HashMap<u64, Stream>,
    undescribed: HashSet<u64>,
    names: BTreeSet<String>,
    assigned: Offsets,
    /// The periods that have had a line, by stream, cause and whether they are filled.
    printed: BTreeMap<(u64, String, bool), Intervals>,
    /// By stream and partition: the end of the last gap, and the symbols that have had a row since.
    resumed: HashMap<(u64, i32), (u64, HashSet<String>)>,
    out: BufWriter<StdoutLock<'static>>,
}

/// Runs until the output is closed.
pub(super) fn follow(args: &Args, topics: &Topics) -> Result<()> {
    let from_ms = args.from.unwrap_or_else(wall_ms);
    let mut catalog = Catalog::default();
    catalog.update(topics, args.cluster.as_deref(), |_, _, _| {})?;
    let (_, streams) = catalog.select(args, Some(from_ms), u64::MAX)?;
    let names = evidence::topics_since(topics, &streams, from_ms.saturating_sub(MARGIN_MS))?;
    let firsts = topics.starts(|topic| names.contains(topic))?;
    let assigned = match args.from {
        Some(from_ms) => topics.received_since(&firsts, from_ms.saturating_sub(MARGIN_MS))?,
        None => topics.ends(&firsts)?,
    };
    let reader = &topics.for_following()?;
    reader.assign(&assigned)?;
    let cluster = ClusterId(streams[0].latest.cluster.clone());
    let (streams, undescribed, printed, resumed) = Default::default();
    let out = BufWriter::new(io::stdout().lock());
    let follower = Follower {
        args,
        topics,
        reader,
        cluster,
        from_ms,
        catalog,
        streams,
        undescribed,
        names,
        assigned,
        printed,
        resumed,
        out,
    };
    match follower.run() {
        Err(error) if error.downcast_ref().is_some_and(|it: &io::Error| it.kind() == io::ErrorKind::BrokenPipe) => {
            Ok(())
        }
        result => result,
    }
}

impl Follower<'_> {
    fn run(mut self) -> Result<()> {
        self.update()?;
        if !self.args.quiet {
            eprintln!("Following {} ...", self.args.names.join(", "));
        }
        let (mut updated, mut wait) = (Instant::now(), POLL);
        loop {
            if let Polled::Record(message) = self.reader.poll(wait)? {
                self.print(&message)?;
                wait = Duration::ZERO;
            } else {
                self.out.flush()?;
                wait = POLL;
            }
            if updated.elapsed() >= UPDATE_EVERY {
                self.out.flush()?;
                self.update()?;
                updated = Instant::now();
            }
        }
    }

    fn update(&mut self) -> Result<()> {
        let mut records = Vec::new();
        self.catalog.update(self.topics, Some(&self.cluster.0), |stream, key, value| {
            let is_wanted = self.streams.contains_key(&stream) && !key.starts_with("positions");
            records.extend(is_wanted.then(|| HistoryRecord::parse(key, value)?.ok()).flatten().map(|it| (stream, it)));
        })?;
        let is_wanted = |it: &Stream| {
            let has_symbol = self.args.symbols.is_empty() || self.args.symbols.iter().any(|symbol| it.may_have(symbol));
            has_symbol && it.latest.cluster == self.cluster.0 && it.exists_in(&(self.from_ms..u64::MAX))
        };
        self.streams = self.catalog.named(self.args).into_iter().filter(is_wanted).map(|it| (it.id, it)).collect();
        self.names.extend(self.streams.values().flat_map(|stream| stream.topics_since(self.from_ms, None)));
        for (id, record) in records {
            match (record, self.streams.get(&id)) {
                (HistoryRecord::Gap(gap), _) => self.print_gap(id, &gap)?,
                (HistoryRecord::Checkpoint(it), Some(stream)) => {
                    self.names.extend(stream.topics_since(self.from_ms, Some(&*it)))
                }
                _ => {}
            }
        }
        let mut new = self.topics.starts(|topic| self.names.contains(topic))?;
        new.retain(|partition, _| !self.assigned.contains_key(partition));
        self.reader.assign(&self.topics.received_since(&new, self.from_ms)?)?;
        self.assigned.extend(new);
        Ok(())
    }

    fn print(&mut self, message: &BorrowedMessage<'_>) -> Result<()> {
        let Some((stamp, header)) = stamp_of(message) else { return Ok(()) };
        if !self.catalog.has(stamp.stream)
            && stamp.cluster == cluster_tag(&self.cluster)
            && self.undescribed.insert(stamp.stream)
        {
            let began = Instant::now();
            while !self.catalog.has(stamp.stream) && began.elapsed() < DESCRIPTION_WAIT {
                self.topics.sleep(POLL)?;
                self.update()?;
            }
        }
        let place = (stamp.stream, message.partition());
        let gaps = gap_list(message).and_then(|list| serde_json::from_slice::<Vec<ReportedGap>>(list).ok());
        for gap in gaps.unwrap_or_default().into_iter().filter(|gap| gap.to_ms >= self.args.from.unwrap_or(0)) {
            self.print_gap(stamp.stream, &gap.record())?;
            // The header does not say which symbols the other causes concern.
            if !gap.filled && !SymbolGaps::WithNumbers.contains(gap.cause) {
                let (end_ms, symbols) = self.resumed.entry(place).or_default();
                // An entry may be repeated, or extend the last one.
                symbols.retain(|_| gap.from_ms <= *end_ms);
                *end_ms = gap.to_ms.max(*end_ms);
            }
        }
        let Some(stream) = self.streams.get(&stamp.stream) else { return Ok(()) };
        let (symbol, row) = (stream.symbol(message), stream.row(message, &stamp, header));
        if self.args.wants(&symbol) && Some(row.at_ms) >= self.args.from {
            let resumed = self
                .resumed
                .get_mut(&place)
                .filter(|(_, symbols)| row.kind != Kind::Filled && !symbols.contains(&*symbol));
            let is_after_gap = resumed.is_some_and(|(_, symbols)| symbols.insert(symbol.to_string()));
            Line { symbol: &symbol, connector: &stream.latest.connector, is_after_gap, row: &row }
                .write_json(&mut self.out)?;
        }
        Ok(())
    }

    /// Each partition's next record and the checkpoint topic all list a gap, and the first of them gives the line.
    fn print_gap(&mut self, id: u64, gap: &GapRecord) -> io::Result<()> {
        let Some(stream) = self.streams.get(&id) else { return Ok(()) };
        let printed = self.printed.entry((id, gap.cause.name(), gap.filled)).or_default();
        if printed.covers(gap.period()) {
            return Ok(());
        }
        printed.add(gap.period());
        let line = json!({
            "kind": if gap.filled { "gap_filled" } else { "gap" },
            "connector": stream.latest.connector,
            "from": Time::ms(gap.from_ms),
            "to": Time::ms(gap.to_ms),
            "cause": gap.cause,
        });
        writeln!(self.out, "{line}")
    }
}
