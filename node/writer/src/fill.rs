//! Fills a stream's gaps from the provider's archive (docs/backfill.md, docs/adr/0050).
//!
//! The topic has records on both sides of a gap, and an answer counts only if it joins them. The caller sends the requests and
//! reads the topic; everything else is decided here, on the owner.
//!
//! | subject | files |
//! |---|---|
//! | each symbol's last records | `classifier.rs`, `positions.rs` |
//! | which gaps and symbols are due | `planning.rs`, `job.rs` |
//! | the steps of one attempt | `round.rs`, `outcome.rs` |
//! | requests by time or cursor; their pages; requests by number | `windows.rs`; `pages.rs`; `numbers.rs` |
//! | whether an answer joins the topic | `verdict.rs`, `comparison.rs`, `difference.rs`, `scan.rs`, `index.rs` |
//! | whether a filled gap has all its numbers | `continuity.rs` |

mod archive;
mod classifier;
mod comparison;
mod continuity;
mod difference;
mod index;
mod job;
mod numbers;
mod outcome;
mod pages;
mod planning;
mod positions;
mod round;
mod scan;
mod verdict;
mod windows;

use std::{ops::Range, sync::Arc};

pub use archive::{
    Addressing, ArchiveItem, ArchivePage, ArchiveRange, ArchiveRequest, ArchiveRules, FetchError, FillCounts,
    FillError, PageOrder, Window,
};
pub(crate) use classifier::{plain, words};
pub(crate) use scan::{Bounds, SKEW_MS};
pub use scan::{Retained, TopicRecord, TopicScan};

use self::{
    classifier::Classifier,
    index::{KnownRecords, RecordIndex},
    job::{Job, PartState, Purpose},
    positions::{Copies, Tracker},
    round::{Fetch, ROUND_MS, Round, Stage},
    scan::{Goal, Survey},
    verdict::EARLY_ANSWER_MS,
    windows::Limits,
};
use crate::{
    Epoch, WriterOutput,
    completeness::GapCause,
    history::{Positions, TopicOffsets},
    io::Now,
    owner::StreamOwner,
    record::OutRecord,
    report::FillProgress,
    reporting::StreamReporter,
    settings::StreamConfig,
};

/// Gaps beyond this many jobs wait until one has ended, or has failed often enough to make way.
const JOBS_MAX: usize = 32;
const REQUESTS_MAX: usize = 4;
const ROUND_MS_MAX: u64 = 600_000;
/// The known records outlast their last use by this time, because each quiet symbol checks a filled gap again at its next record.
const KNOWN_RECORDS_KEPT_MS: u64 = 600_000;
/// The time between two looks for gaps and parts that are due, and for filled gaps to check again.
const PLAN_EVERY_MS: u64 = 200;
const RECHECK_EVERY_MS: u64 = 2_000;
/// The number of offsets before a gap that are searched for each symbol's last record, if those have not been stored.
const SURVEY_LOOK_BACK: i64 = 100_000;
/// How often a new owner tries to read the records that follow the stored positions, which prove less without them.
const CATCH_UP_ATTEMPTS: u32 = 3;

/// The parts of a stream that a fill works with.
pub(crate) struct FillContext<'a> {
    pub(crate) owner: &'a mut StreamOwner,
    pub(crate) reporter: &'a mut StreamReporter,
    pub(crate) config: &'a StreamConfig,
    pub(crate) outputs: &'a mut Vec<WriterOutput>,
    /// Set to have the connections pinged.
    pub(crate) wants_marks: &'a mut bool,
    pub(crate) now: Now,
}

impl FillContext<'_> {
    /// Returns whether every message that the feed sent before this time is in the topic or in a gap.
    fn is_complete_through(&mut self, at_ms: u64) -> bool {
        // A new connection may begin with recent messages, which must be in the topic before it is compared.
        let status = self.owner.merge.status();
        let is_complete =
            self.owner.complete_through_ms(self.now) >= Some(at_ms) && (status.own_aligned || status.standby_aligned);
        *self.wants_marks |= !is_complete && self.now.wall_ms() >= at_ms;
        is_complete
    }

    /// Like [`Self::is_complete_through`], by Kafka's clock too. Otherwise a period could be called filled before it has ended.
    fn has_ended(&mut self, at_ms: u64) -> bool {
        let ahead_ms = self.reporter.clock.ahead_ms(self.now).unwrap_or(0).max(0);
        self.is_complete_through(at_ms.saturating_add_signed(ahead_ms))
    }

    fn dropped_messages(&self) -> u64 {
        self.reporter.report().tally.dropped.iter().sum()
    }

    /// Returns the sequence of the last committed record, and the number of dropped messages.
    fn progress(&self) -> (u64, u64) {
        (self.owner.merge.committed_through(), self.dropped_messages())
    }
}

/// An owner's fills of one stream.
#[derive(Debug)]
pub(crate) struct Filler {
    rules: Arc<ArchiveRules>,
    tracker: Tracker,
    copies: Copies,
    start: Start,
    /// The Unix time from which the tracker has seen every record.
    began_ms: u64,
    jobs: Vec<Job>,
    round: Option<Box<Round>>,
    known_records: Option<Box<KnownRecords>>,
    /// How long a round sends requests. It grows while each round has to read the topic.
    round_ms: u64,
    /// The requests of operators that wait for their period to end.
    requests: Vec<(u64, (u64, u64))>,
    /// Identifies the request or the scan in progress. It begins with the epoch, so that an earlier owner's results are ignored.
    ticket: u64,
    /// The sequences of the last messages that were written.
    writing: Range<u64>,
    /// The subscription that has delivered the last record.
    subscription: u64,
    next_request_us: u64,
    limits: Limits,
    is_proven: bool,
    is_compacted: bool,
    planned_ms: u64,
    rechecked_ms: u64,
}

/// How much of the positions before this epoch is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Recalling,
    CatchingUp { attempt: u32 },
    Known,
}

impl Filler {
    /// `is_new` says that the stream has no record yet. Otherwise fills wait for [`Self::recalled`].
    pub(crate) fn new(rules: Arc<ArchiveRules>, config: &StreamConfig, epoch: Epoch, is_new: bool, now: Now) -> Self {
        let positions = Positions { exact_since_ms: if is_new { 0 } else { now.wall_ms() }, ..Positions::default() };
        Self {
            tracker: Tracker::new(Classifier::new(config, &rules), positions),
            rules,
            copies: Copies::default(),
            start: if config.has_history { Start::Recalling } else { Start::Known },
            began_ms: if is_new { 0 } else { now.wall_ms() },
            jobs: Vec::new(),
            round: None,
            known_records: None,
            round_ms: ROUND_MS,
            requests: Vec::new(),
            ticket: epoch.0 << 32,
            writing: 0..0,
            subscription: 0,
            next_request_us: 0,
            limits: Limits::default(),
            is_proven: false,
            is_compacted: false,
            planned_ms: 0,
            rechecked_ms: 0,
        }
    }

    /// Applies new rules. Each gap is tried again at once, for the symbols that are not verified.
    pub(crate) fn configure(&mut self, rules: Arc<ArchiveRules>, context: &mut FillContext<'_>) {
        self.stop(context.config.stream, context.outputs);
        let is_comparable = |rules: &ArchiveRules| (rules.addressing, rules.is_per_symbol, rules.is_archived.is_some());
        if is_comparable(&rules) != is_comparable(&self.rules) {
            self.tracker.latest = Positions { exact_since_ms: context.now.wall_ms(), ..Positions::default() };
            self.copies = Copies::default();
        }
        let preambles = std::mem::take(&mut self.tracker.classifier.preambles);
        self.tracker.classifier = Classifier::new(context.config, &rules);
        self.tracker.classifier.preambles = preambles;
        self.learn_symbols(context);
        self.rules = rules;
        (self.limits, self.is_proven, self.next_request_us) = Default::default();
        for id in context.owner.recorder.gaps.select(|_| true) {
            context.owner.recorder.gaps.schedule(id).into_iter().for_each(|gap| (gap.attempts, gap.due_ms) = (0, 0));
        }
    }

    /// Ends all jobs, and tells the operators who wait for one.
    pub(crate) fn stop(&mut self, stream: crate::StreamId, outputs: &mut Vec<WriterOutput>) {
        self.known_records = None;
        let jobs = self.jobs.drain(..).chain(self.round.take().map(|round| round.job));
        let begun =
            jobs.filter_map(|job| if let Purpose::Manual(request) = job.purpose { Some(request) } else { None });
        for request in begun.chain(self.requests.drain(..).map(|(request, _)| request)) {
            outputs.push(WriterOutput::FillEnded { stream, request, result: Err(FillError::Interrupted) });
        }
    }

    /// Takes the stored positions, if there are usable ones, and reads the records that have followed them.
    pub(crate) fn recalled(
        &mut self,
        stored: Option<Arc<Positions>>,
        is_compacted: bool,
        context: &mut FillContext<'_>,
    ) {
        self.is_compacted |= is_compacted;
        self.learn_symbols(context);
        self.tracker.classifier.preambles.extend(context.owner.recorder.preambles().iter());
        if self.start != Start::Recalling {
            return;
        }
        self.start = Start::Known;
        let epoch = context.owner.epoch.0;
        if let Some(stored) = stored.filter(|stored| stored.record.0 < epoch) {
            self.tracker.latest.archived_kinds.extend(&stored.archived_kinds);
            self.copies.settled = Some(stored);
            self.catch_up(1, context);
        }
    }

    /// Reads the records between the stored positions and this epoch.
    fn catch_up(&mut self, attempt: u32, context: &mut FillContext<'_>) {
        let Some(stored) = self.copies.settled.clone() else { return self.caught_up(None) };
        let tracker = Tracker::new(self.tracker.classifier.clone(), Positions::clone(&stored));
        let goal = Goal::CatchUp(Box::new(tracker), stored.record..(context.owner.epoch.0, 0));
        self.read_topic(TopicScan::new(stored.at_ms, Some(stored.offsets.clone()), goal), context);
        self.start = Start::CatchingUp { attempt };
    }

    /// Returns the positions from before a gap that has just been found, if they are known.
    pub(crate) fn positions_before(&self, bounds: Bounds) -> Option<Arc<Positions>> {
        self.copies.settled.clone().filter(|positions| bounds.follows(positions.at_ms, positions.record))
    }

    /// Returns the positions if they have changed since the last call, and whether any are being kept.
    pub(crate) fn take_positions(&mut self, is_lost: bool) -> (Option<Arc<Positions>>, bool) {
        let is_due = std::mem::take(&mut self.copies.is_unrecorded) || is_lost;
        (self.copies.settled.clone().filter(|_| is_due), self.copies.settled.is_some() || self.start != Start::Known)
    }

    /// Notes a period in which the topic may have got a connection's preamble.
    pub(crate) fn note_preamble(&mut self, period: Range<u64>) {
        self.tracker.classifier.preambles.add(period);
    }

    /// `broken_ms` is set if no subscription continues the stream from that time, so that another one is written from its start.
    pub(crate) fn committed(&mut self, records: &[OutRecord], broken_ms: Option<u64>) {
        for record in records.iter().filter(|record| record.subscription != 0) {
            let is_other = std::mem::replace(&mut self.subscription, record.subscription) != record.subscription;
            let received_ms = record.received_at_ns / 1_000_000;
            if let Some(broken_ms) = broken_ms {
                self.note_preamble(if is_other { received_ms } else { broken_ms }..broken_ms.max(received_ms + 1));
            }
        }
        self.known_records.iter_mut().for_each(|known| known.committed(records));
        let writing = self.writing.clone();
        for record in records.iter().filter(|record| record.subscription != 0 || writing.contains(&record.sequence)) {
            let cursor = self.tracker.classifier.cursor.as_ref().and_then(|cursor| cursor.read(&record.payload));
            self.tracker.note(
                &TopicRecord {
                    order: (record.epoch, record.sequence),
                    fingerprint: record.fingerprint,
                    is_delivered: record.subscription != 0,
                    received_ms: record.received_at_ns / 1_000_000,
                    cursor: cursor.as_deref(),
                    value: &record.payload,
                },
                true,
            );
            if record.subscription == 0 {
                self.date_filled(&record.payload, record.received_at_ns / 1_000_000);
            }
            if let Some(has_arrived) = self.round.as_mut().and_then(|round| round.watched.get_mut(&record.fingerprint))
            {
                *has_arrived |= record.subscription != 0;
            }
        }
    }

    pub(crate) fn request(&mut self, request: u64, period_ms: (u64, u64), context: &mut FillContext<'_>) {
        let jobs = self.jobs.iter().chain(self.round.as_ref().map(|round| &round.job));
        if self.requests.len() + jobs.filter(|job| matches!(job.purpose, Purpose::Manual(_))).count() < REQUESTS_MAX {
            self.requests.push((request, period_ms));
        } else {
            context.outputs.push(WriterOutput::FillEnded {
                stream: context.config.stream,
                request,
                result: Err(FillError::Busy),
            });
        }
    }

    /// Runs on each tick. `offsets` returns the stream's present offsets.
    pub(crate) fn tick(&mut self, offsets: impl FnOnce(&StreamOwner) -> TopicOffsets, context: &mut FillContext<'_>) {
        let now_ms = context.now.ms();
        if self.start != Start::Known {
            return;
        }
        if now_ms >= self.planned_ms + PLAN_EVERY_MS {
            self.planned_ms = now_ms;
            // The messages that a round is writing may close a hole.
            if !self.round.as_ref().is_some_and(|round| matches!(round.stage, Stage::Writing { .. })) {
                self.report_holes(context);
            }
            if let Some(through_ms) = context.owner.complete_through_ms(context.now) {
                self.copies.advance(&self.tracker.latest, through_ms, || offsets(context.owner));
            }
            if self.round.is_none() {
                self.plan(context);
            }
        }
        self.advance(context);
    }

    fn plan(&mut self, context: &mut FillContext<'_>) {
        let now_ms = context.now.ms();
        if self.jobs.is_empty() {
            self.round_ms = ROUND_MS;
            self.known_records.take_if(|known| now_ms >= known.used_ms + KNOWN_RECORDS_KEPT_MS);
        }
        let margin_ms = self.rules.margin_ms;
        let ended = self.requests.extract_if(.., |(_, (_, to_ms))| context.has_ended(to_ms.saturating_add(margin_ms)));
        for (request, period_ms) in ended.collect::<Vec<_>>() {
            self.jobs.insert(0, self.manual_job(request, period_ms, context));
        }
        if self.jobs.len() >= JOBS_MAX {
            self.make_way(context);
        } else if let Some(job) = self.next_job(context) {
            self.learn_symbols(context);
            let mut gaps = job.gaps.iter().filter_map(|id| context.owner.recorder.gaps.get(*id));
            self.known_records.take_if(|_| gaps.any(|gap| gap.record.cause == GapCause::KafkaLostRecords));
            job.gaps.iter().for_each(|id| {
                context.owner.recorder.gaps.schedule(*id).into_iter().for_each(|gap| gap.is_begun = true)
            });
            self.jobs.push(job);
        } else if now_ms >= self.rechecked_ms + RECHECK_EVERY_MS {
            let job = self.recheck_job(context);
            self.rechecked_ms = if job.is_some() { 0 } else { now_ms };
            self.jobs.extend(job);
        }
        let gaps = &context.owner.recorder.gaps;
        let wall_ms = context.now.wall_ms();
        self.jobs.retain(|job| match job.purpose {
            Purpose::Manual(_) => true,
            _ if wall_ms.saturating_sub(job.bounds.to_ms) > self.rules.age_ms_max => false,
            purpose => job
                .gaps
                .iter()
                .filter_map(|id| gaps.get(*id))
                .any(|gap| !gap.record.filled || purpose == Purpose::Recheck),
        });
        self.jobs.iter_mut().for_each(|job| job.refresh(&self.tracker));
        // A job that has had its turn is at the end.
        for index in 0..self.jobs.len() {
            if self.begin_round(index, context) {
                return;
            }
        }
    }

    /// Ends the job that has failed most often. Its gaps get another one later.
    fn make_way(&mut self, context: &mut FillContext<'_>) {
        let stuck = self.jobs.iter().enumerate().filter(|(_, job)| !matches!(job.purpose, Purpose::Manual(_)));
        let Some((index, _)) = stuck.filter(|(_, job)| job.failures > 4).max_by_key(|(_, job)| job.failures) else {
            return;
        };
        for id in self.jobs.remove(index).gaps {
            let gap = context.owner.recorder.gaps.schedule(id);
            gap.into_iter().for_each(|gap| gap.due_ms = context.now.ms() + job::RETRY.delay_ms(u32::MAX));
        }
    }

    /// Begins a round of this job, and returns false if it has nothing to do now.
    fn begin_round(&mut self, index: usize, context: &mut FillContext<'_>) -> bool {
        let now_ms = context.now.ms();
        let job = &self.jobs[index];
        let expectation = self.expectation(context);
        let witness = job.witness(expectation, now_ms);
        let parts = job.due_parts(expectation, now_ms);
        let is_due = if job.needs_survey || job.parts.is_empty() {
            now_ms >= job.due_ms
        } else {
            !parts.is_empty() || witness.is_some()
        };
        if !is_due {
            return false;
        }
        let mut round = Box::new(Round::new(self.jobs.remove(index), parts, Stage::Idle, now_ms));
        let job = &mut round.job;
        if job.needs_survey {
            let survey = Survey::new(self.tracker.classifier.clone(), job.bounds);
            let from_ms = job.bounds.from_ms.saturating_sub(self.rules.margin_ms + EARLY_ANSWER_MS);
            let offsets = job.before.as_ref().map(|positions| positions.offsets.clone());
            let look_back = if job.before.is_some() { 0 } else { SURVEY_LOOK_BACK };
            self.known_records = None;
            self.read_and_remember(
                TopicScan { look_back, ..TopicScan::new(from_ms, offsets, Goal::Survey(Box::new(survey))) },
                context,
            );
            round.stage = Stage::Surveying;
        } else if let Some((symbol, number)) = witness {
            self.ask(
                &mut round,
                Stage::Asking { symbol, was_archived: false, fetch: Fetch::Witness(number), attempts: 0 },
                context,
            );
        } else if job.parts.is_empty() {
            job.problem = Some(
                "no symbol has had a record, so it is not known which to ask for; set twinfeed.symbols".to_owned(),
            );
        } else if job.has_passed || job.parts.values().all(|part| part.state != PartState::AwaitsArchive) {
            job.problem = None;
        }
        self.round = Some(round);
        true
    }

    fn next_ticket(&mut self) -> u64 {
        self.ticket += 1;
        self.ticket
    }

    fn read_topic(&mut self, scan: TopicScan, context: &mut FillContext<'_>) {
        let ticket = self.next_ticket();
        context.outputs.push(WriterOutput::Scan { stream: context.config.stream, ticket, scan: Box::new(scan) });
    }

    /// Reads the topic, up to the records that are known already.
    fn read_and_remember(&mut self, mut scan: TopicScan, context: &mut FillContext<'_>) {
        let classifier = &self.tracker.classifier;
        match self.known_records.as_ref().and_then(|known| known.starts(context.progress())) {
            Some(starts) => scan.ends.clone_from(starts),
            None => self.known_records = Some(Box::new(KnownRecords::new(classifier.clone(), context.progress()))),
        }
        self.known_records.iter_mut().for_each(|known| known.used_ms = context.now.ms());
        scan.index = Some(Box::new(RecordIndex::new(classifier.clone())));
        self.read_topic(scan, context);
    }

    /// Continues the round in progress.
    pub(crate) fn advance(&mut self, context: &mut FillContext<'_>) {
        let Some(mut round) = self.round.take() else { return };
        self.advance_round(&mut round, context);
        if matches!(round.stage, Stage::Done) {
            let job = self.end_round(*round, context);
            self.jobs.extend(job);
            self.report_holes(context);
            self.planned_ms = 0;
        } else {
            self.round = Some(round);
        }
    }

    pub(crate) fn fetched(
        &mut self,
        ticket: u64,
        result: Result<ArchivePage, FetchError>,
        context: &mut FillContext<'_>,
    ) {
        if let Some(mut round) = self.round.take_if(|_| ticket == self.ticket) {
            self.answered(&mut round, result, context);
            self.round = Some(round);
            self.advance(context);
        }
    }

    pub(crate) fn scanned(
        &mut self,
        ticket: u64,
        result: Result<Box<TopicScan>, String>,
        context: &mut FillContext<'_>,
    ) {
        if ticket != self.ticket {
            return;
        }
        self.is_compacted = result.as_ref().map_or(self.is_compacted, |scan| scan.retained.is_compacted);
        let is_partial = result.as_ref().is_ok_and(|scan| !scan.ends.is_empty());
        let result = result.map(|mut scan| {
            // The time of the oldest record may come from this node's clock while that was behind.
            let Retained { since_ms, .. } = scan.retained;
            let since_ms = if since_ms == 0 { 0 } else { context.reporter.clock.widen(0, since_ms).1 };
            let retained = Retained { since_ms, ..scan.retained };
            if let Some(known) = self.known_records.as_mut().filter(|_| scan.index.is_some()) {
                known.extend(&mut scan, retained);
            }
            (scan.goal, retained)
        });
        if let Start::CatchingUp { attempt } = self.start {
            return match result {
                Err(_) if attempt < CATCH_UP_ATTEMPTS => self.catch_up(attempt + 1, context),
                result => self.caught_up(result.ok()),
            };
        }
        let Some(mut round) = self.round.take() else { return };
        match (result, &round.stage) {
            (Ok((Goal::Survey(mut survey), retained)), Stage::Surveying) => {
                std::mem::take(&mut survey.samples)
                    .into_iter()
                    .for_each(|(kind, it)| positions::keep_sample(&mut self.tracker.samples, kind, &it));
                round.job.surveyed(*survey, retained, &self.tracker);
                round.stage = Stage::Done;
            }
            (Ok(_), Stage::Scanning) if is_partial => self.look_up(&mut round, context),
            (Ok((Goal::Sightings(sightings), retained)), Stage::Scanning) => {
                if self.known_records.as_ref().is_none_or(|known| known.index.is_too_large()) {
                    self.round_ms = (2 * self.round_ms).min(ROUND_MS_MAX);
                }
                self.conclude(&mut round, Some((&sightings, retained)), context)
            }
            (Err(why), Stage::Surveying) => {
                round.job.problem = Some(why);
                round.stage = Stage::Done;
            }
            (Err(why), Stage::Scanning) => Self::not_scanned(&mut round, &why),
            _ => {}
        }
        self.round = Some(round);
        self.advance(context);
    }

    /// Completes the positions with those from before this epoch. If the records between could not be read, they may be too old.
    fn caught_up(&mut self, scan: Option<(Goal, Retained)>) {
        self.start = Start::Known;
        let began_ms = self.tracker.latest.exact_since_ms;
        let (mut earlier, is_exact) = match scan {
            Some((Goal::CatchUp(tracker, _), retained)) => (*tracker, retained.has_offsets),
            _ => {
                let stored = self.copies.settled.as_deref().cloned().unwrap_or_default();
                (Tracker::new(self.tracker.classifier.clone(), stored), false)
            }
        };
        earlier.latest.exact_since_ms = if is_exact { earlier.latest.exact_since_ms } else { began_ms };
        self.tracker.prepend(earlier);
    }

    /// Returns the progress of an operator's request, or else of the oldest job.
    pub(crate) fn progress(&self) -> Option<FillProgress> {
        let jobs = self.jobs.iter().chain(self.round.as_ref().map(|round| &round.job));
        let job = jobs.filter(|job| job.purpose != Purpose::Recheck || job.failures > 0);
        let job =
            job.min_by_key(|job| (!matches!(job.purpose, Purpose::Manual(_)), job.failures == 0, job.bounds.from_ms))?;
        let awaits = job.parts.values().any(|part| part.state == PartState::AwaitsArchive);
        let waiting = awaits
            .then(|| "no record has followed the gap, so it waits until the archive must have passed it".to_owned());
        Some(FillProgress {
            from_ms: job.period_ms.0,
            to_ms: job.period_ms.1,
            is_manual: matches!(job.purpose, Purpose::Manual(_)),
            symbols_done: job.parts.values().filter(|part| part.is_done()).count() as u64,
            symbols: job.parts.len() as u64,
            written: job.counts.written,
            is_stuck: job.problem().is_some(),
            reason: job.problem().or(waiting).unwrap_or_default(),
        })
    }
}
