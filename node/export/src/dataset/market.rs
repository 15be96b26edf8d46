//! Brings one market of a dataset up to date. Everything here blocks.
//!
//! A round fixes the first offsets, the evidence and the last offsets once, and makes all its parts from those.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io::{self, IsTerminal as _},
    ops::Range,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use twinfeed_kafka::verdict::{Question, RecordedStream, StreamEvidence, judge};
use twinfeed_runtime::clock::wall_ms;

use super::{
    days::Day,
    horizon::{Horizon, Times},
    parts::{self, Outlook, Part, Parts},
    store::{Store, TABLES},
};
use crate::{
    Args,
    catalog::CheckpointTopics,
    evidence::{self, Evidence},
    layout::{Layout, market_directory},
    manifest::{FormerManifest, Manifest},
    output::Destination,
    period::{Export, Exported},
    progress::{Progress, say},
    ranges::{Ranges, TIMELY_MS},
    start::{Start, topics_since},
    stream::{MARGIN_MS, Stream},
    tables,
    topics::{Offsets, Removed, Topics, stamp_of},
};

/// A round goes on after a part has failed, so that one part cannot hold up all others. It ends after this many failures.
const FAILURES_MAX: usize = 3;
/// The subscriptions of a new recording have this long to take effect. The first part waits for them, and a longer delay makes its
/// parts incomplete.
const START_MS_MAX: u64 = 300_000;

pub(super) struct Market {
    /// The command's arguments, with this market's name alone.
    args: Args,
    /// The command shows its progress.
    is_verbose: bool,
    root: PathBuf,
    store: Store,
    parts: Parts,
    /// See [`Store::checked`].
    checked: Offsets,
    /// A time, and the offsets from which all records were written after it.
    timely_ends: (u64, Offsets),
    horizon: Horizon,
    /// The last round has left the first parts unwritten, because a connector has yet to start.
    awaits_start: bool,
    has_tables: bool,
    warnings: BTreeMap<PathBuf, String>,
}

/// What all parts of a round are made from.
struct Round<'a> {
    topics: &'a Topics,
    firsts: Offsets,
    evidence: Evidence,
    ends: Offsets,
    now_ms: u64,
}

impl Market {
    pub(super) fn open(args: &Args, name: &str, root: &Path) -> Result<Self> {
        let store = Store::open(root, name, args)?;
        let mut own = args.clone();
        // A log needs one line for each part, and not one for each of its steps.
        (own.names, own.quiet) = (vec![name.to_owned()], args.quiet || !io::stderr().is_terminal());
        Ok(Self {
            args: own,
            is_verbose: !args.quiet,
            root: std::path::absolute(root)?,
            checked: store.checked(),
            horizon: Horizon::new(store.files.layout),
            store,
            parts: Parts::new(),
            timely_ends: (0, Offsets::new()),
            awaits_start: false,
            has_tables: true,
            warnings: BTreeMap::new(),
        })
    }

    pub(super) fn layout(&self) -> Layout {
        self.store.files.layout
    }

    pub(super) fn update(&mut self, topics: &Topics, catalog: &mut CheckpointTopics) -> Result<()> {
        self.awaits_start = false;
        let result = self.round(topics, catalog);
        self.horizon.is_up_to_date = result.is_ok() && !self.awaits_start;
        result
    }

    fn round(&mut self, topics: &Topics, catalog: &mut CheckpointTopics) -> Result<()> {
        let (now_ms, streams) = (wall_ms(), catalog.named(&self.args)?.streams);
        self.read_directory(&streams)?;
        let Some(created_ms) = streams.iter().map(|it| it.latest.created_ms).min() else { return Ok(()) };
        let ended_ms = streams.iter().map(|it| it.end_ms.unwrap_or(u64::MAX)).max().unwrap_or(0);
        let names =
            topics_since(catalog, &Vec::from_iter(streams.into_iter().map(|it| Stream::new(it, &self.args))), 0);
        let mut firsts = topics.starts(|topic| names.contains(topic))?;
        let oldest_ms = topics.oldest_ms(&firsts, now_ms)?;
        self.horizon.kept_ms = kept_ms(topics, &names, oldest_ms.map(|ms| now_ms.saturating_sub(ms)));

        let (from_ms, to_ms) = self.args.bounds_ms(now_ms)?;
        let times = Times { from_ms, to_ms, recording: created_ms..ended_ms, oldest_ms, now_ms };
        let window = self.horizon.advance(&self.parts, &times);
        self.parts.range_mut(..self.horizon.retained_ms).for_each(|(_, part)| part.expire());
        if window.is_empty() {
            return Ok(());
        }

        let question = self.question(window.clone(), now_ms);
        let progress = Progress::begin("Checking the coverage", 0, self.args.quiet);
        let evidence =
            evidence::gather(&self.args, topics, catalog, window.start.saturating_sub(MARGIN_MS), &question)?;
        for (partition, first) in
            topics.starts(|topic| evidence.of_streams.iter().any(|it| it.topics.contains(topic)))?
        {
            firsts.entry(partition).or_insert(first);
        }
        let ends = topics.settled_ends(&firsts)?;
        drop(progress);
        self.write_parts(&Round { topics, firsts, evidence, ends, now_ms: wall_ms() }, question)
    }

    fn question(&self, window: Range<u64>, now_ms: u64) -> Question {
        let is_from_start = self.horizon.began_ms == Some(window.start);
        let start_deadline_ms = Some(window.start.saturating_add(START_MS_MAX));
        Question { is_from_start, start_deadline_ms, ..self.args.question(window, now_ms) }
    }

    fn read_directory(&mut self, streams: &[RecordedStream]) -> Result<()> {
        self.store.recover().with_context(|| self.store.failure())?;
        let named = || tables::recipe_of(streams.iter().find_map(RecordedStream::membership)?.0);
        let recipe = self.store.settings.tables.as_deref().or_else(named);
        let market = market_directory(&self.args.names[0]);
        self.store.describe(&tables::text(&self.root.display().to_string(), &market, self.layout(), recipe))?;
        self.has_tables = recipe.is_some() || streams.iter().all(|it| it.membership().is_none());
        let (parts, others) = self.store.files.parts(&self.parts)?;
        self.parts = parts;
        self.warnings.retain(|path, _| path.exists());
        self.warnings.extend(
            others.into_iter().map(|path| (path, "is no part of the dataset, but readers get its rows".to_owned())),
        );
        Ok(())
    }

    /// Writes the parts that have changed, and then those that are missing.
    fn write_parts(&mut self, round: &Round<'_>, question: Question) -> Result<()> {
        let (layout, window, Evidence { scope, of_streams, .. }) =
            (self.layout(), question.window.clone(), &round.evidence);
        let verdict = judge(scope, of_streams, &Question { now_ms: round.now_ms, ..question });
        let is_new = self.parts.is_empty() && self.horizon.began_ms.is_some_and(|ms| round.now_ms < ms + START_MS_MAX);
        let has_begun =
            |it: &StreamEvidence| it.coverage.rows.iter().any(|row| row.unknown.is_none() && row.from_ms < window.end);
        if is_new && !of_streams.iter().all(has_begun) && Outlook::of(&verdict, of_streams, &window).lacks_start {
            self.awaits_start = true;
            // A watch writes these parts soon. A single run must report them as missing.
            if self.args.watch {
                self.horizon.due.end = self.horizon.due.start;
            }
            return Ok(());
        }
        let late = self.with_late_rows(round, &window)?;
        let (mut stale, mut missing, last_ms) = (Vec::new(), Vec::new(), self.parts.keys().next_back().copied());
        for start_ms in layout.starts(&window) {
            let outlook = Outlook::of(&verdict, of_streams, &layout.period(start_ms));
            match self.parts.get_mut(&start_ms) {
                Some(part) if outlook.has_expired => part.expire(),
                Some(part) if late.contains(&start_ms) || part.is_stale(&outlook) => stale.push((start_ms, outlook)),
                // The part was probably moved to an archive, where the next copy would replace it with fewer rows.
                None if outlook.has_expired && Some(start_ms) < last_ms => {}
                None if self.horizon.due.contains(&start_ms) => missing.push((start_ms, outlook)),
                _ => {}
            }
        }
        let retained = of_streams.iter().map(|it| it.coverage.retained_ms);
        self.horizon.retained_ms = retained.fold(self.horizon.retained_ms, u64::max);
        let (total, mut failures, mut has_written) = (stale.len() + missing.len(), Vec::new(), false);
        for (index, (start_ms, outlook)) in stale.iter().chain(&missing).enumerate() {
            if index == stale.len() && failures.is_empty() {
                self.checked.clone_from(&round.ends);
            }
            match self.write_part(round, *start_ms, outlook) {
                Ok(line) => {
                    has_written |= line.is_some();
                    line.iter()
                        .filter(|_| self.is_verbose)
                        .for_each(|line| say(&format!("[{}/{total}] {line}", index + 1)));
                }
                Err(error) if error.is::<Removed>() || round.topics.stop.is_cancelled() => return Err(error),
                Err(error) if failures.len() + 1 >= FAILURES_MAX => return Err(error),
                Err(error) => failures.push(error),
            }
        }
        if let Some(failure) = failures.into_iter().next() {
            return Err(failure);
        }
        self.checked.clone_from(&round.ends);
        if has_written { self.store.set_checked(&self.checked) } else { Ok(()) }
    }

    /// Returns the existing parts for which Kafka has got further rows.
    fn with_late_rows(&mut self, round: &Round<'_>, window: &Range<u64>) -> Result<BTreeSet<u64>> {
        let (Round { topics, evidence, ends, now_ms, .. }, layout, mut late) = (round, self.layout(), BTreeSet::new());
        let Some((last_ms, _)) = self.parts.range(layout.floor(window.start)..).next_back() else { return Ok(late) };
        let period = window.start..layout.period(*last_ms).end;
        let timely_ms = period.end + TIMELY_MS;
        // Once they are certain, the offsets need not be searched in every round.
        if self.timely_ends.0 != timely_ms {
            let known_ms = if *now_ms > timely_ms + MARGIN_MS { timely_ms } else { 0 };
            self.timely_ends = (known_ms, topics.written_after(ends, timely_ms, *now_ms)?);
        }
        let mut starts = round.firsts.clone();
        for (partition, start) in &mut starts {
            let checked = self.checked.get(partition).filter(|checked| Some(*checked) <= ends.get(partition));
            *start = checked.map_or(*start, |checked| *checked.max(start));
        }
        let mut ranges = Ranges::between(&starts, &self.timely_ends.1);
        evidence.late(&period, &self.args, ends, *now_ms).iter().for_each(|own| ranges.include(own, &starts));
        let streams: HashMap<u64, &Stream> = evidence.streams.iter().map(|stream| (stream.id, stream)).collect();
        let mut progress = Progress::begin("Searching for late rows", ranges.len(), self.args.quiet);
        for (starts, ends) in ranges.passes() {
            topics.read(&starts, &ends, |message| {
                progress.step();
                let Some((stamp, header)) = stamp_of(message) else { return Ok(()) };
                let Some(stream) = streams.get(&stamp.stream) else { return Ok(()) };
                let row = stream.row(message, &stamp, header);
                let is_wanted = || self.args.wants(&stream.symbol(message)) && stream.is_wanted(&row, &self.args);
                late.extend(
                    (row.at_ms < period.end && is_wanted())
                        .then(|| layout.floor(row.at_ms.max(self.horizon.began_ms.unwrap_or(0)))),
                );
                Ok(())
            })?;
        }
        Ok(late)
    }

    /// Exports a part. Returns a line about it if its files have changed.
    fn write_part(&mut self, round: &Round<'_>, start_ms: u64, outlook: &Outlook) -> Result<Option<String>> {
        let (Round { topics, firsts, ends, now_ms, .. }, args, period) =
            (round, &self.args, self.layout().period(start_ms));
        let began_ms = self.horizon.began_ms.filter(|began_ms| period.contains(began_ms));
        let period = began_ms.unwrap_or(period.start)..period.end;
        let Some(evidence) = round.evidence.within(&period, args) else { return Ok(None) };
        let (path, failure) = (self.store.files.data_path(start_ms), self.store.failure());
        let (start, is_from_start) = (Start::of(topics, firsts, period.start)?, began_ms.is_some());
        let question = Question { excuses_start: !outlook.lacks_start, ..self.question(period, *now_ms) };
        let export = Export {
            args,
            topics,
            evidence: &evidence,
            question,
            ends,
            is_continuation: !is_from_start,
            failure: failure.clone(),
        };
        let destination =
            Destination::new(&self.store.files.directory.join(path.file_name().unwrap_or_default()), true)?;
        let scratch = destination.scratch_file().with_context(|| failure.clone())?;
        let mut output = destination.begin(false).with_context(|| failure.clone())?;
        let Exported { report, rows, symbols } = export.run(start, scratch, |line| output.write(line))?;
        let (data, file) = destination.finish(output).with_context(|| failure.clone())?;
        let text =
            Manifest { evidence: Some(outlook.evidence.clone()), ..export.manifest(&report, rows, symbols, file) }
                .text()?;
        let (new, former) = (serde_json::from_str::<FormerManifest>(&text)?, self.store.files.manifest(start_ms));

        let known = self.parts.get_mut(&start_ms);
        let is_intact = known.as_ref().is_some_and(|part| part.damage.is_none());
        // An empty file could replace the good copy of a part that was moved to an archive.
        if report.has_expired && (known.is_some() || new.rows.total == 0) {
            return Ok(None);
        }
        if let Some(loss) = former.as_ref().and_then(|former| parts::loss(former, &new, outlook)) {
            // It need not be tried again until the evidence changes.
            known.into_iter().for_each(|part| part.evidence.clone_from(&outlook.evidence));
            self.warnings.insert(path, format!("is left as it is, because a new export would be worse: {loss}"));
            return Ok(None);
        }
        let same = former.filter(|former| is_intact && former.file == new.file);
        if same
            .as_ref()
            .is_some_and(|it| (&it.evidence, &it.kinds, it.overall()) == (&new.evidence, &new.kinds, new.overall()))
        {
            return Ok(None);
        }
        topics.check_stop()?;
        self.store.set_checked(&self.checked)?;
        self.store.replace(start_ms, same.is_none().then_some(data), &text)?;
        self.warnings.remove(&path);
        let part = self.parts.entry(start_ms).insert_entry(Part::of(&new)).into_mut();
        let verdict = if part.is_complete() { "complete" } else { "INCOMPLETE" };
        Ok(Some(format!("{}: {verdict}, {} rows", path.display(), part.rows)))
    }

    pub(super) fn days(&self) -> Vec<Day> {
        self.horizon.days(&self.parts)
    }

    pub(super) fn warnings(&self, now_ms: u64) -> Vec<String> {
        let retention = self.horizon.warning(&self.parts, now_ms).map(|it| format!("{}: {it}", self.args.names[0]));
        let of_files = self.warnings.iter().map(|(path, warning)| format!("{} {warning}", path.display()));
        retention.into_iter().chain(of_files).collect()
    }

    /// Returns what a user should know after a single run.
    pub(super) fn notes(&self) -> Vec<String> {
        let path = self.store.files.directory.join(TABLES);
        let tables = (!self.has_tables)
            .then(|| format!("{} has no trades and books; name the recipe with --tables", path.display()));
        let notes = self.horizon.notes(&self.parts).into_iter().chain(tables);
        notes.map(|note| format!("{}: {note}", self.args.names[0])).collect()
    }
}

/// Returns for how long Kafka keeps the records of these topics, if that is limited and known. A limit on their size shows only
/// in `age_ms`, the age of the oldest record after others were removed.
fn kept_ms(topics: &Topics, names: &BTreeSet<String>, age_ms: Option<u64>) -> Option<u64> {
    let settings =
        topics.settings(&Vec::from_iter(names.iter().map(String::as_str)), ["retention.ms", "retention.bytes"]);
    let limits = settings.iter().flat_map(|[ms, bytes]| {
        [ms.and_then(|ms| u64::try_from(ms).ok()), age_ms.filter(|_| bytes.is_none_or(|bytes| bytes >= 0))]
    });
    limits.flatten().min()
}
