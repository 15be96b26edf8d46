//! Turns one period of the topics into rows, and gives the verdict on them. Everything here blocks.
//!
//! The order of the steps makes the verdict hold for the rows. The first offsets are fixed before the evidence is gathered, so a
//! record that retention removes later fails the read. The last offsets are fixed after it, so they include every finished fill.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs::File,
    io,
    ops::Range,
};

use anyhow::{Context as _, Result};
use rdkafka::{Message as _, message::BorrowedMessage};
use twinfeed_kafka::{
    checkpoints::CoverageRow,
    kafka::record::complete_through_ms,
    verdict::{MessageKind, Question, Verdict, judge},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::history::Intervals;

use super::{
    Args,
    checks::RecordCheck,
    evidence::{self, Evidence},
    gaps::{Continuity, FirstRecords, absences, is_gap},
    manifest::{self, Counts, FileFacts, Manifest},
    merge::{Merge, MergedRow, Source},
    order::Series,
    pipe::{self, Pipe},
    progress::Progress,
    ranges::{Ranges, TIMELY_MS},
    report::{self, Report},
    row::{Kind, Line, Row, Time},
    selection::Selection,
    spool::Spool,
    start::Start,
    stream::{MARGIN_MS, Stream},
    topics::{Offsets, Topics, stamp_of},
};

pub(super) struct Export<'a> {
    pub(super) args: &'a Args,
    pub(super) topics: &'a Topics,
    pub(super) evidence: &'a Evidence,
    pub(super) question: Question,
    /// The ends of the partitions, from after the evidence was gathered.
    pub(super) ends: &'a Offsets,
    /// The rows continue those of an earlier part, so the first row after a gap is marked even if the gap lies in that part.
    pub(super) is_continuation: bool,
    /// What to say if a write fails.
    pub(super) failure: String,
}

/// What an export has written.
pub(super) struct Exported<'a> {
    pub(super) report: Report<'a>,
    pub(super) rows: Counts,
    pub(super) symbols: BTreeMap<String, manifest::Symbol>,
}

/// A row on its way to the spool.
struct ReadRow {
    symbol: String,
    /// Its stream's index, and its partition.
    source: (usize, i32),
    row: Row,
}

/// What reading the topics has found.
struct Reading {
    rows: u64,
    /// The gaps of each stream until now, and its symbols' last rows before the period.
    gaps: Vec<Vec<CoverageRow>>,
    earlier: Vec<HashMap<String, Row>>,
    /// The least time by which a live row of the period was received after its own time.
    delay_ms_min: Option<i64>,
}

/// The offsets that an export reads.
struct Plan {
    all: Ranges,
    /// Those of them at which each stream may have written late.
    late: Vec<Ranges>,
    has_skipped: bool,
}

impl<'a> Export<'a> {
    /// Passes the rows to `write`, on another thread. `scratch` holds them until they are sorted.
    pub(super) fn run(
        &self,
        start: Start,
        scratch: File,
        mut write: impl FnMut(&Line<'_>) -> Result<()> + Send,
    ) -> Result<Exported<'a>> {
        let Self { args, evidence: Evidence { scope, streams, of_streams }, question, failure, .. } = self;
        let mut spool = Spool::new(scratch)?;
        let mut report = Report::new(args, question.window.end > question.now_ms);
        let add = |ReadRow { symbol, source, row }| {
            let number = (row.kind == Kind::Filled).then(|| streams[source.0].number(&row)).flatten();
            spool.add(&symbol, source, &row, number).with_context(|| failure.clone())
        };
        let reading = pipe::run(add, |rows| self.read(start, rows, &mut report))?;
        let delay_ms = reading.delay_ms_min.unwrap_or(0);
        // A connector with a field for the time has dated its gaps back by the venue's delay already.
        let behind_ms = args.time_field.as_ref().map_or(0, |_| delay_ms.max(0).unsigned_abs());
        let ahead_ms = delay_ms.min(0).unsigned_abs();
        let verdict =
            judge(scope, of_streams, &Question { ahead_ms, behind_ms, now_ms: wall_ms(), ..question.clone() });
        report.add_verdict(&verdict, of_streams);
        let write = |(symbol, MergedRow { stream, is_after_gap, row }): (String, MergedRow)| {
            let is_before_period = args.books.then_some(!question.is_from_start && row.at_ms < question.window.start);
            let connector = &streams[stream].latest.connector;
            write(&Line { symbol: &symbol, connector, is_after_gap, is_before_period, row: &row })
                .with_context(|| failure.clone())
        };
        let (rows, symbols) = pipe::run(write, |rows| self.write(&mut spool, &reading, &verdict, rows, &mut report))?;
        Ok(Exported { report, rows, symbols })
    }

    pub(super) fn manifest(
        &self,
        report: &Report<'_>,
        rows: Counts,
        symbols: BTreeMap<String, manifest::Symbol>,
        file: FileFacts,
    ) -> Manifest<'a> {
        let period = &self.question.window;
        Manifest {
            version: 1,
            names: &self.args.names,
            period: period.clone().into(),
            exported: Time::ms(self.question.now_ms),
            overall: report.overall(),
            kinds: report.kinds(),
            evidence: None,
            connectors: self.evidence.of_streams.iter().map(|it| manifest::Connector::of(it, period)).collect(),
            file,
            rows,
            symbols,
        }
    }

    fn plan(&self, starts: &Offsets, selected: &Range<u64>) -> Result<Plan> {
        let now_ms = self.question.now_ms;
        let timely_ends = self.topics.written_after(self.ends, selected.end.saturating_add(TIMELY_MS), now_ms)?;
        let (mut all, late) =
            (Ranges::between(starts, &timely_ends), self.evidence.late(selected, self.args, self.ends, now_ms));
        late.iter().for_each(|own| all.include(own, starts));
        Ok(Plan { has_skipped: all != Ranges::between(starts, self.ends), all, late })
    }

    /// Copies the period's rows to the spool.
    fn read(&self, mut start: Start, spool: &mut Pipe<ReadRow>, report: &mut Report<'_>) -> Result<Reading> {
        let (args, Evidence { streams, of_streams, .. }, period) = (self.args, self.evidence, &self.question.window);
        let indices: HashMap<u64, usize> = streams.iter().map(|stream| stream.id).zip(0..).collect();
        let selected = if self.question.is_from_start { 0 } else { period.start }..period.end;
        let gaps = of_streams.iter().map(|it| it.coverage.rows.iter().filter(|row| is_gap(row)).cloned().collect());
        let mut gaps: Vec<Vec<CoverageRow>> = gaps.collect();
        let selections = streams.iter().zip(&gaps).map(|(stream, gaps)| {
            Selection::new(stream, gaps, selected.clone(), start.snapshots.remove(&stream.id).unwrap_or_default())
        });
        let mut selections: Vec<Selection<'_>> = selections.collect();
        let mut notes: Vec<(FirstRecords, RecordCheck)> = streams.iter().map(|_| Default::default()).collect();
        let (mut rows, mut delay_ms_min) = (0, None::<i64>);
        let behind_ms: Vec<i64> = of_streams.iter().map(evidence::clock_behind_ms).collect();
        let compared = Vec::from_iter(of_streams.iter().map(evidence::compared_with_venue));
        let mut add = |symbol: &str, source: (usize, i32), row: Row| {
            if !args.wants(symbol) || !streams[source.0].is_wanted(&row, args) {
                return Ok(());
            }
            rows += 1;
            spool.send(row.bytes().len(), ReadRow { symbol: symbol.to_owned(), source, row })
        };
        let plan = self.plan(&start.offsets, &selected)?;
        let mut progress = Progress::begin("Reading", plan.all.len(), args.quiet);
        let mut visit = |message: &BorrowedMessage<'_>, notes: &mut [(FirstRecords, RecordCheck)]| {
            progress.step();
            let Some((stamp, header)) = stamp_of(message) else { return Ok(()) };
            let Some(&index) = indices.get(&stamp.stream) else { return Ok(()) };
            let (place, (firsts, check)) = ((message.topic(), message.partition()), &mut notes[index]);
            // Elsewhere, the partitions are not read up to the same record of the stream.
            let is_late = || plan.late[index].covers(place.0, place.1, message.offset()..message.offset() + 1);
            if plan.has_skipped && stamp.received_at_ns / 1_000_000 >= period.end + MARGIN_MS && !is_late() {
                check.skip(Some(place.1));
            }
            if stamp.subscription != 0 && complete_through_ms(header) >= Some(period.end + MARGIN_MS) {
                check.note(place, &stamp, 0, false);
                return Ok(());
            }
            firsts.note(stamp.subscription, (stamp.epoch, stamp.sequence));
            let (symbol, row) = (streams[index].symbol(message), streams[index].row(message, &stamp, header));
            let is_in_period = selected.contains(&row.at_ms);
            check.note(place, &stamp, row.at_ms, is_in_period && args.wants(&symbol));
            let is_compared = || args.time_field.is_none() && compared[index].covers(row.at_ms..row.at_ms + 1);
            if is_in_period && row.kind == Kind::Live && row.is_dated() && !is_compared() {
                let delay_ms = (row.received_us / 1_000).cast_signed() - row.at_ms.cast_signed();
                // The checkpoints' times already allow for a node's clock that is behind.
                let delay_ms = delay_ms.max((delay_ms + behind_ms[index]).min(0));
                delay_ms_min = Some(delay_ms_min.map_or(delay_ms, |least_ms| least_ms.min(delay_ms)));
            }
            selections[index]
                .take(&symbol, row)
                .into_iter()
                .flatten()
                .try_for_each(|row| add(&symbol, (index, place.1), row))
        };
        for (starts, ends) in plan.all.passes() {
            notes.iter_mut().for_each(|(_, check)| check.skip(None));
            self.topics.read(&starts, &ends, |message| visit(message, &mut notes))?;
        }
        let (mut breaks, mut earlier) = (Vec::new(), Vec::new());
        for (index, mut selection) in selections.into_iter().enumerate() {
            selection.finish().into_iter().try_for_each(|(symbol, row)| add(&symbol, (index, -1), row))?;
            let (stream, evidence) = (&streams[index], &of_streams[index]);
            let contradiction = || notes[index].1.contradiction(evidence, period, &plan.all, plan.has_skipped);
            let loss = evidence::loss(self.topics, evidence, period, self.ends);
            let loss = loss.or_else(|| contradiction().map(|it| report::disagreement(&it)));
            let doubt = "filled messages have no event time, so their place is not certain; set --time-field";
            for problem in loss.as_deref().into_iter().chain(selection.has_doubtful_places().then_some(doubt)) {
                report.add(format!("{}: {problem}", stream.latest.connector), |kind| stream.has(kind));
            }
            breaks.push(selection.breaks);
            earlier.push(selection.earlier);
        }
        for ((gaps, (firsts, _)), breaks) in gaps.iter_mut().zip(notes).zip(breaks) {
            gaps.iter_mut().for_each(|gap| firsts.locate(gap));
            gaps.extend(breaks);
        }
        Ok(Reading { rows, gaps, earlier, delay_ms_min })
    }

    /// Returns the symbols that have rows or were due, each with the indices of the streams that have had it.
    fn symbols(&self, spool: &mut Spool, verdict: &Verdict) -> Result<BTreeMap<String, BTreeSet<usize>>> {
        let streams = &self.evidence.streams;
        let mut symbols: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
        for (symbol, index) in spool.finish().with_context(|| self.failure.clone())? {
            symbols.entry(symbol).or_default().insert(index);
        }
        let has_symbols = streams.is_empty() || streams.iter().any(|stream| stream.has_symbols);
        for symbol in verdict.symbols.keys().filter(|_| has_symbols) {
            let has_had = |stream: &Stream| {
                stream.has_symbols && verdict.subscribed.contains_key(&(stream.id, symbol.to_lowercase()))
            };
            symbols
                .entry(symbol.clone())
                .or_default()
                .extend((0..streams.len()).filter(|index| has_had(&streams[*index])));
        }
        for asked in &self.args.symbols {
            if symbols.keys().all(|known| !known.eq_ignore_ascii_case(asked)) {
                symbols.insert(asked.clone(), BTreeSet::new());
            }
        }
        Ok(symbols)
    }

    /// Writes one symbol after the other, and checks the rows of each.
    fn write(
        &self,
        spool: &mut Spool,
        reading: &Reading,
        verdict: &Verdict,
        output: &mut Pipe<(String, MergedRow)>,
        report: &mut Report<'_>,
    ) -> Result<(Counts, BTreeMap<String, manifest::Symbol>)> {
        let (args, streams, period) = (self.args, &self.evidence.streams, &self.question.window);
        let (mut total, mut symbols) = (Counts::default(), BTreeMap::new());
        let mut progress = Progress::begin("Writing", reading.rows, args.quiet);
        for (symbol, indices) in self.symbols(spool, verdict)? {
            let subscribed = |index: &usize| verdict.subscribed.get(&(streams[*index].id, symbol.to_lowercase()));
            let absent: Vec<_> =
                indices.iter().map(|index| subscribed(index).map(absences).unwrap_or_default()).collect();
            let sources = indices.iter().zip(&absent).map(|(&index, absent)| {
                let (stream, gaps) = (&streams[index], &reading.gaps[index]);
                let series = Series::new(
                    stream,
                    gaps,
                    &symbol,
                    spool.rows(&symbol, index, false),
                    spool.rows(&symbol, index, true),
                )?;
                let absent = absent.iter().filter(|gap| gap.from_ms < period.end);
                let mut continuity = Continuity::new(gaps.iter().chain(absent), &symbol);
                if self.is_continuation {
                    continuity
                        .continue_from(reading.earlier[index].get(&symbol), period.start.saturating_sub(MARGIN_MS));
                }
                Source::new(index, stream, series, continuity)
            });
            let mut merge = Merge::new(sources.collect::<io::Result<_>>()?);
            let mut facts = manifest::Symbol::default();
            while let Some(merged) = merge.next()? {
                facts.rows.add(merged.row.kind);
                total.add(merged.row.kind);
                output.send(merged.row.bytes().len(), (symbol.clone(), merged))?;
                progress.step();
                self.topics.check_stop()?;
            }
            // A listed symbol can have rows from just before its listing, or from after its delisting.
            let is_listed = |index: &usize| streams[*index].revisions.iter().any(|it| it.symbols.contains(&symbol));
            let not_due =
                Intervals::from_iter((indices.is_empty() || indices.iter().any(is_listed)).then(|| period.clone()));
            let recorded = verdict.symbols.get(&symbol).unwrap_or(&not_due).outside(period.clone());
            let is_unknown = indices.is_empty() && !verdict.symbols.contains_key(&symbol);
            report.add_rows(&symbol, &merge, &recorded, !self.question.is_from_start && is_unknown);
            let has_books = |it: &Stream| {
                it.latest.has_snapshots && symbol.is_empty() != it.has_symbols && args.wants_kind(MessageKind::Books)
            };
            let without_book = merge.without_book(period, has_books);
            facts.describe(period, &recorded, without_book, args.books && !self.question.is_from_start);
            symbols.insert(symbol.clone(), facts);
        }
        Ok((total, symbols))
    }
}
