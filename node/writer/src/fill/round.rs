//! One round of a job: fetches some of its parts, compares them with the topic, and writes what is missing.
//!
//! The topic is read only once everything that the feed had sent by the end of the requests is in it. So a message that the
//! archive has and the topic lacks is really missing, and not merely on its way.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use twinfeed_dedup::Fingerprint;

use super::{
    Addressing, ArchivePage, ArchiveRange, ArchiveRequest, FetchError, FillContext, Filler,
    job::{Expectation, Job, Purpose},
    numbers::NumberFetch,
    scan::{Goal, Retained, Sightings, TopicScan},
    verdict::{Fetched, Judge, Verdict},
    windows::{Item, WindowFetch},
};
use crate::{
    Backoff, WriterOutput,
    frame::{Frame, FrameKind},
    history::Symbol,
};

/// A round ends its requests at this size or after this time, so that its progress is recorded.
const ROUND_BYTES: usize = 16 * 1024 * 1024;
pub(super) const ROUND_MS: u64 = 20_000;
/// How often a request is tried during an outage of the archive, and the pauses unless it asks for longer ones.
const ATTEMPTS: u32 = 5;
const OUTAGE_PAUSE: Backoff = Backoff::from_millis(500, 30_000);
/// How much earlier than the feed an archive may have a message.
const ARCHIVE_LEAD_MS: u64 = 1_000;
/// The size of one write. The next one follows its commit, so a fill takes little of the stream's buffer.
const WRITE_BYTES: usize = 256 * 1024;
const NO_CURSOR: &str = "no record before the gap has a cursor";

#[derive(Debug)]
pub(super) struct Round {
    pub(super) job: Job,
    pub(super) stage: Stage,
    began_ms: u64,
    queue: VecDeque<Symbol>,
    /// Each with whether the archive was known to have passed the gap before its requests.
    fetched: Vec<(Symbol, bool, Fetched)>,
    pub(super) verdicts: Vec<(Symbol, bool, Verdict)>,
    /// The fetched messages, and whether a subscription has delivered one since the topic was read.
    pub(super) watched: HashMap<u128, bool>,
    /// Those that the merge knew before the topic was read, and whether this round has written one. The merge also knows
    /// messages that were dropped or discarded, so only the topic decides about these.
    known_before_scan: HashMap<u128, bool>,
}

#[derive(Debug)]
pub(super) enum Stage {
    Surveying,
    /// The next part is to be fetched.
    Idle,
    Asking {
        symbol: Symbol,
        was_archived: bool,
        fetch: Fetch,
        attempts: u32,
    },
    /// The stream has to be complete through this time.
    Waiting(u64),
    Scanning,
    /// The number is that of the stream's dropped messages before the first write.
    Writing {
        unwritten: VecDeque<(Item, bool)>,
        dropped: u64,
    },
    Done,
}

#[derive(Debug)]
pub(super) enum Fetch {
    Window(Box<WindowFetch>),
    Numbers(Box<NumberFetch>),
    /// Asks for a number from after the gap, to see whether the archive has passed it.
    Witness(u64),
}

impl Round {
    pub(super) fn new(job: Job, parts: Vec<Symbol>, stage: Stage, now_ms: u64) -> Self {
        let (fetched, verdicts, watched, known_before_scan) = Default::default();
        Self { job, stage, began_ms: now_ms, queue: parts.into(), fetched, verdicts, watched, known_before_scan }
    }

    fn fetched_bytes(&self) -> usize {
        self.fetched.iter().map(|(_, _, fetched)| fetched.answer().bytes).sum()
    }

    fn fail(&mut self, symbol: Symbol, why: String) {
        self.verdicts.push((symbol, false, Verdict::failed(why)));
    }
}

impl Filler {
    pub(super) fn expectation(&self, context: &FillContext<'_>) -> Expectation<'_> {
        let behind_ms = context.reporter.clock.behind_ms(context.now).unwrap_or(0);
        Expectation { rules: &self.rules, tracker: &self.tracker, wall_ms: context.now.wall_ms(), behind_ms }
    }

    fn judge<'a>(
        &'a self,
        job: &'a Job,
        topic: Option<(&'a Sightings, Retained)>,
        context: &FillContext<'_>,
    ) -> Judge<'a> {
        let (is_proven, is_compacted) = (self.is_proven, self.is_compacted);
        let distinct = context.config.merge.distinct;
        Judge { job, expectation: self.expectation(context), distinct, is_proven, is_compacted, topic }
    }

    /// Takes a round as far as it can go without another input.
    pub(super) fn advance_round(&mut self, round: &mut Round, context: &mut FillContext<'_>) {
        loop {
            match std::mem::replace(&mut round.stage, Stage::Done) {
                Stage::Idle => self.begin_part(round, context),
                Stage::Waiting(at_ms) if context.is_complete_through(at_ms) => self.scan(round, context),
                Stage::Writing { unwritten, dropped } if context.owner.has_written_archived() => {
                    self.write(round, unwritten, dropped, context);
                }
                waiting => return round.stage = waiting,
            }
        }
    }

    fn begin_part(&mut self, round: &mut Round, context: &mut FillContext<'_>) {
        let has_time = context.now.ms() < round.began_ms + self.round_ms && round.fetched_bytes() < ROUND_BYTES;
        let Some(symbol) = round.queue.pop_front().filter(|_| has_time) else {
            return self.end_requests(round, context);
        };
        round.stage = Stage::Idle;
        let job = &round.job;
        let Some(part) = job.parts.get(&symbol) else { return };
        let expectation = self.expectation(context);
        let was_archived = job.is_archived(expectation);
        let fetch = if self.rules.addressing == Addressing::Numbers {
            let has_left =
                self.tracker.classifier.listed(&symbol).is_some_and(|it| !context.config.symbols.contains(&it));
            let mut plan = job.channel_plan(&symbol, part, expectation);
            plan.to_ms = has_left.then(|| job.bounds.to_ms.saturating_add(self.rules.margin_ms));
            Fetch::Numbers(Box::new(NumberFetch::new(plan)))
        } else {
            let window = expectation.window(part, job.bounds);
            if self.rules.addressing == Addressing::Cursor && window.cursor.is_none() {
                return round.fail(symbol, NO_CURSOR.to_owned());
            }
            Fetch::Window(Box::new(WindowFetch::new(window, part.ends())))
        };
        self.ask(round, Stage::Asking { symbol, was_archived, fetch, attempts: 0 }, context);
    }

    /// Sends the next request of the part that `stage` is asking for, or ends that part.
    pub(super) fn ask(&mut self, round: &mut Round, stage: Stage, context: &mut FillContext<'_>) {
        let Stage::Asking { symbol, was_archived, mut fetch, attempts } = stage else { return };
        let request = match &mut fetch {
            Fetch::Window(fetch) => fetch.next(&self.rules, &self.limits),
            Fetch::Numbers(fetch) => {
                let position = self.tracker.latest.symbols.get(&symbol).and_then(|it| it.kinds.first());
                let after =
                    position.and_then(|position| super::job::first_after(position, round.job.bounds, &self.tracker));
                fetch.set_after(after.as_ref().map(|(anchor, _)| anchor));
                fetch.next(&self.rules).map(|range| (range, None))
            }
            Fetch::Witness(number) => Some((ArchiveRange::Numbers(*number, *number), None)),
        };
        let Some((range, page)) = request else { return self.end_part(round, (symbol, was_archived), fetch, context) };
        let at_us = self.next_request_us.max(context.now.us);
        self.next_request_us = at_us + 60_000_000 / self.rules.requests_per_minute.max(1);
        let request = ArchiveRequest { symbol: Arc::clone(&symbol), range, page };
        let (stream, ticket) = (context.config.stream, self.next_ticket());
        context.outputs.push(WriterOutput::AskArchive { stream, ticket, request, after_us: at_us - context.now.us });
        round.stage = Stage::Asking { symbol, was_archived, fetch, attempts };
    }

    pub(super) fn answered(
        &mut self,
        round: &mut Round,
        result: Result<ArchivePage, FetchError>,
        context: &mut FillContext<'_>,
    ) {
        let stage = std::mem::replace(&mut round.stage, Stage::Idle);
        let Stage::Asking { symbol, was_archived, mut fetch, mut attempts } = stage else { return round.stage = stage };
        let taken = match (result, &mut fetch) {
            (Ok(page), Fetch::Window(fetch)) => {
                let taken = fetch.take(page, &self.rules, &self.tracker.classifier, &mut self.limits);
                attempts = 0;
                taken.map(|()| fetch.bytes()).map_err(|why| format!("the archive {why}"))
            }
            (Ok(page), Fetch::Numbers(fetch)) => {
                fetch.take(page, &self.rules, &mut self.tracker.classifier);
                attempts = 0;
                Ok(fetch.answer.bytes)
            }
            (Ok(page), Fetch::Witness(wanted)) => {
                let messages = page.items.iter().filter_map(|item| item.message.as_ref());
                let mut numbers = messages.filter_map(|message| self.tracker.classifier.numbers(message));
                round.job.has_passed = numbers.any(|(channel, range)| channel == symbol && range.to >= *wanted);
                let late =
                    format!("the archive lacks the number {wanted} of {symbol}, so it has not passed the gap yet");
                round.job.problem = (!round.job.has_passed).then_some(late);
                return;
            }
            (Err(error), _) if error.concerns_all => {
                let pause_ms = OUTAGE_PAUSE.delay_ms(attempts).max(error.retry_after_ms.unwrap_or(0));
                self.next_request_us = self.next_request_us.max(context.now.us + pause_ms * 1_000);
                attempts += 1;
                if attempts >= ATTEMPTS {
                    for other in std::mem::take(&mut round.queue) {
                        round.fail(other, error.reason.clone());
                    }
                }
                if attempts < ATTEMPTS { Ok(0) } else { Err(error.reason) }
            }
            (Err(error), Fetch::Window(fetch)) => fetch.refused(&mut self.limits).then_some(0).ok_or(error.reason),
            (Err(error), _) => Err(error.reason),
        };
        let bytes_max = self.rules.bytes_max;
        let too_large = || format!("the messages have more than {bytes_max} bytes; raise twinfeed.backfill.bytes.max");
        match (taken.and_then(|bytes| if bytes > bytes_max { Err(too_large()) } else { Ok(()) }), &fetch) {
            (Ok(()), _) => self.ask(round, Stage::Asking { symbol, was_archived, fetch, attempts }, context),
            (Err(why), Fetch::Witness(_)) => round.job.problem = Some(format!("{symbol}: {why}")),
            (Err(why), _) => round.fail(symbol, why),
        }
    }

    fn end_part(
        &mut self,
        round: &mut Round,
        (symbol, was_archived): (Symbol, bool),
        fetch: Fetch,
        context: &FillContext<'_>,
    ) {
        round.stage = Stage::Idle;
        let fetched = match fetch {
            Fetch::Window(fetch) => Fetched::Window(fetch.whole, fetch.answer),
            Fetch::Numbers(fetch) => Fetched::Numbers(fetch),
            Fetch::Witness(_) => return,
        };
        round.job.counts.fetched += fetched.answer().items.len() as u64;
        self.learn(&mut round.job, &symbol, &fetched, None, context);
        round.fetched.push((symbol, was_archived, fetched));
    }

    /// Notes what an answer shows about the archive as a whole.
    fn learn(
        &mut self,
        job: &mut Job,
        symbol: &Symbol,
        fetched: &Fetched,
        topic: Option<(&Sightings, Retained)>,
        context: &FillContext<'_>,
    ) {
        let (Fetched::Window(window, answer), Some(part)) = (fetched, job.parts.get(symbol)) else { return };
        let comparison = self.judge(job, topic, context).compare(symbol, part, window, answer);
        job.has_passed |= comparison.has_after;
        self.is_proven |= comparison.has_any;
        self.tracker.latest.archived_kinds.extend(comparison.kinds);
    }

    fn scan_from_ms(&self, round: &Round, context: &FillContext<'_>) -> Option<u64> {
        let judge = self.judge(&round.job, None, context);
        let from_ms = |(symbol, _, fetched): &(Symbol, bool, Fetched)| {
            judge.scan_from_ms(symbol, round.job.parts.get(symbol)?, fetched)
        };
        round.fetched.iter().filter_map(from_ms).min()
    }

    fn end_requests(&mut self, round: &mut Round, context: &mut FillContext<'_>) {
        if self.scan_from_ms(round, context).is_some() {
            round.stage = Stage::Waiting(context.now.wall_ms() + ARCHIVE_LEAD_MS);
        } else {
            self.conclude(round, None, context);
        }
    }

    fn scan(&mut self, round: &mut Round, context: &mut FillContext<'_>) {
        if self.scan_from_ms(round, context).is_none() {
            return self.conclude(round, None, context);
        }
        let items = round.fetched.iter().flat_map(|(_, _, fetched)| &fetched.answer().items);
        round.watched = items.map(|item| (item.fingerprint, false)).collect();
        round.known_before_scan.clone_from(&round.watched);
        round
            .known_before_scan
            .retain(|fingerprint, _| context.owner.merge.knows(Fingerprint::from_u128(*fingerprint)));
        // Nothing is written until the records that are queued now have been committed, and so watched.
        context.owner.archived_through = context.owner.merge.next_sequence() - 1;
        self.look_up(round, context);
    }

    /// Finds the fetched messages among the known records, and first reads the part of the topic that is not known.
    pub(super) fn look_up(&mut self, round: &mut Round, context: &mut FillContext<'_>) {
        let Some(from_ms) = self.scan_from_ms(round, context) else { return self.conclude(round, None, context) };
        let from_ms = context.reporter.clock.earliest_received(from_ms);
        let offsets = round.job.before.as_ref().map(|positions| positions.offsets.clone());
        let mut items = round.fetched.iter().flat_map(|(_, _, fetched)| &fetched.answer().items);
        self.known_records.take_if(|known| {
            known.starts(context.progress()).is_none() || !items.all(|item| known.index.keeps(&item.message))
        });
        self.known_records.iter_mut().for_each(|known| known.used_ms = context.now.ms());
        let known = self.known_records.as_ref().and_then(|it| Some((it, it.covers(from_ms, offsets.as_ref())?)));
        if let Some((known, retained)) = known {
            let sightings = known.sightings(round.watched.keys().copied());
            return self.conclude(round, Some((&sightings, retained)), context);
        }
        let goal = Goal::Sightings(round.watched.keys().map(|fingerprint| (*fingerprint, Vec::new())).collect());
        self.read_and_remember(TopicScan::new(from_ms, offsets, goal), context);
        round.stage = Stage::Scanning;
    }

    /// Ends the round because the topic could not be read.
    pub(super) fn not_scanned(round: &mut Round, why: &str) {
        for (symbol, ..) in std::mem::take(&mut round.fetched) {
            round.fail(symbol, why.to_owned());
        }
        round.stage = Stage::Done;
    }

    pub(super) fn conclude(
        &mut self,
        round: &mut Round,
        topic: Option<(&Sightings, Retained)>,
        context: &mut FillContext<'_>,
    ) {
        let fetched = std::mem::take(&mut round.fetched);
        for (symbol, _, fetched) in fetched.iter().filter(|_| topic.is_some()) {
            self.learn(&mut round.job, symbol, fetched, topic, context);
        }
        let judge = self.judge(&round.job, topic, context);
        let mut unwritten = VecDeque::new();
        for (symbol, was_archived, fetched) in fetched {
            let Some(part) = round.job.parts.get(&symbol) else { continue };
            let mut verdict = judge.judge(&symbol, part, &fetched);
            unwritten.extend(verdict.missing.iter().cloned());
            verdict.missing.truncate(1);
            round.verdicts.push((symbol, was_archived, verdict));
        }
        round.stage = Stage::Writing { unwritten, dropped: context.dropped_messages() };
    }

    /// Writes the next messages, after those before them have been committed.
    fn write(
        &mut self,
        round: &mut Round,
        mut unwritten: VecDeque<(Item, bool)>,
        dropped: u64,
        context: &mut FillContext<'_>,
    ) {
        if context.dropped_messages() != dropped {
            for (_, _, verdict) in round.verdicts.iter_mut().filter(|(_, _, verdict)| !verdict.missing.is_empty()) {
                *verdict =
                    Verdict::failed("some messages were dropped before Kafka had them; see the stream's other events");
            }
            // The messages that were written are not known without reading the topic.
            round.job.purpose = if round.job.purpose == Purpose::OwnHoles { Purpose::Gaps } else { round.job.purpose };
            return;
        }
        if unwritten.is_empty() {
            return;
        }
        let mut frames = Vec::new();
        let mut bytes = 0;
        while let Some((item, is_unknown)) = unwritten.pop_front_if(|_| bytes < WRITE_BYTES) {
            let known = round.known_before_scan.get_mut(&item.fingerprint);
            // A new connection may have begun with this message.
            let has_arrived = round.watched.get(&item.fingerprint) == Some(&true)
                || known.is_none() && context.owner.merge.knows(Fingerprint::from_u128(item.fingerprint));
            if !(is_unknown && has_arrived) {
                bytes += item.message.len();
                let frame = Frame { kind: FrameKind::Text, payload: item.message, received_at_ns: context.now.wall_ns };
                frames
                    .push((frame, is_unknown && known.is_some_and(|is_written| !std::mem::replace(is_written, true))));
            }
        }
        let first = context.owner.merge.next_sequence();
        round.job.counts.written += context.owner.write_archived(frames, context.now.ms());
        self.writing = first..context.owner.merge.next_sequence();
        if unwritten.is_empty() && !self.writing.is_empty() {
            self.withdraw_with_last_record(round, context);
        }
        round.stage = Stage::Writing { unwritten, dropped };
    }
}
