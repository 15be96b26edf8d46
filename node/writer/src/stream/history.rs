//! Keeps an owner's history: passes its gaps to the recorder, writes checkpoints, and takes over what earlier owners knew.

use std::{collections::VecDeque, sync::Arc};

use twinfeed_dedup::Confirmation;

use super::{WriterStream, phase::StreamPhase};
use crate::{
    Backoff, Epoch,
    completeness::GapCause,
    completeness::ReportedGap,
    fill::{Bounds, FetchError},
    gaps::sequence::SequenceOrder,
    history::{
        Checkpoint, CursorRecord, GapRecord, Hex, History, HistoryEntry, HistoryRecord, POSITIONS_KEY, Receipt,
        TopicOffsets,
        lists::{HandedList, ListLog},
        recorder::Recorder,
    },
    io::{Now, RecallPlan, WriterOutput},
    owner::StreamOwner,
    record::OutRecord,
    report::{HistoryStatus, RequestPause},
    settings::StreamConfig,
    snapshots::books::ValidBooks,
};

/// An interruption is recorded as an open gap after this time. A feed that replays may still make up for it.
const INTERRUPTED_MS_MIN: u64 = 5_000;
/// The status counts the gaps of this period, unless the archive is asked for older ones.
const COUNTED_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
const STATUS_EVERY_MS: u64 = 500;
/// The status shows a pause for this long after its end, by when the next request may have begun another.
const PAUSE_SHOWN_MS: u64 = 5_000;
const RECALL_RETRY: Backoff = Backoff::from_millis(2_000, 600_000);
/// A former owner can have been frozen for any time, but long freezes are rare, and each review reads a partition.
const REVIEWS: Backoff = Backoff::from_millis(10_000, 3_600_000);
/// The number of records that a checkpoint keeps for a feed with a cursor.
const CURSOR_RECORDS: usize = 64;
/// A first subscription without marks is taken to have all its symbols after this time.
const UNMARKED_START_MS: u64 = 30_000;

/// Where an epoch's history begins. Times are Unix milliseconds.
#[derive(Debug, Default)]
pub(crate) struct HistoryStart {
    /// The stream has been complete since this time, for which no checkpoint says so yet.
    pub(crate) unrecorded_since_ms: Option<u64>,
    /// The former owner's last gap ended at this time.
    pub(crate) unbroken_since_ms: Option<u64>,
    /// The takeover has no gap of its own that would contain the former owner's.
    pub(crate) is_seamless: bool,
    pub(crate) flagged: Vec<ReportedGap>,
    pub(crate) last_records: Vec<CursorRecord>,
    pub(crate) books: ValidBooks,
    pub(crate) lists: Vec<HandedList>,
    /// The last epoch that has compared its clock with Kafka's, if the stream has hardly advanced since.
    pub(crate) dated_epoch: Option<u64>,
}

/// An owner's state between two checkpoints.
#[derive(Debug, Default)]
pub(super) struct HistoryState {
    /// The time through which the former owner had shown the stream to be complete.
    inherited_ms: Option<u64>,
    recall: Recall,
    interrupted_since_ms: Option<u64>,
    last_records: VecDeque<OutRecord>,
    /// The entries of the headers whose gaps may have no record.
    inherited_flags: Vec<ReportedGap>,
    /// The former owner has said that all its gaps have records.
    is_continued: bool,
    /// It has not said when its last gap ended, so this epoch's checkpoints vouch only for its own time.
    has_unknown_gaps: bool,
    /// The checkpoint topic has been created again since the last write.
    is_lost: bool,
    /// See [`HistoryStart::dated_epoch`].
    dated_epoch: Option<u64>,
    /// The revision whose description has been written.
    described: Option<u64>,
    /// The symbols of the stream's first subscription have been examined for being late.
    pub(super) has_reviewed_start: bool,
    /// The provider's last refusal of all requests.
    pause: Option<RequestPause>,
    status_ms: u64,
    /// The sequence of the next record, and since when the status has seen it.
    next_record: (u64, u64),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Recall {
    /// It follows the first write, which creates the topic and compares the clocks.
    #[default]
    AfterWrite,
    Due {
        at_ms: u64,
        failures: u32,
    },
    Running {
        failures: u32,
    },
    /// The history is known. A stream with an archive reads it again at `at_ms`, for the gaps of a former owner that has woken up.
    Done {
        at_ms: u64,
        reviews: u32,
    },
    Reviewing {
        reviews: u32,
    },
}

pub(super) fn named_offsets(owner: &StreamOwner, config: &StreamConfig) -> TopicOffsets {
    let mut named = TopicOffsets::new();
    let names = config.partitions.as_ref().filter(|names| names.apply_to(&owner.offsets));
    for (number, offset) in owner.offsets.iter() {
        if let Some((topic, partition)) = names.and_then(|names| names.of(*number)) {
            named.entry(topic).or_default().insert(partition, *offset);
        }
    }
    named
}

impl WriterStream {
    /// Begins the history of an owner that continues from `through_ms`, or begins the stream.
    pub(super) fn begin_history(
        &mut self,
        owner: &mut StreamOwner,
        start: HistoryStart,
        through_ms: Option<u64>,
        now: Now,
    ) {
        let part = Checkpoint {
            connector: self.settings.connector.clone(),
            epoch: owner.epoch.0,
            part: 1,
            start_offsets: named_offsets(owner, &self.settings),
            last_records: start.last_records,
            ..Checkpoint::default()
        };
        let from_ms =
            through_ms.map(|through_ms| start.unrecorded_since_ms.map_or(through_ms, |ms| ms.min(through_ms)));
        owner.recorder = Recorder::new(part, from_ms);
        owner.recorder.lists = ListLog::inherited(start.lists);
        if let Some((from_ms, since_ms)) = from_ms.zip(start.unbroken_since_ms) {
            owner.recorder.exclude(from_ms..since_ms);
        }
        let has_unknown_gaps = start.is_seamless && start.unbroken_since_ms.is_none();
        self.reporter.clock.observe(now);
        self.reporter.gaps.inherit_flagged(&start.flagged);
        let inherited_flags = self.reporter.gaps.open();
        for gap in self.reporter.gaps.unwritten().filter(|gap| !gap.filled) {
            owner.recorder.exclude(gap.record().period());
        }
        let is_continued = start.unrecorded_since_ms.is_some();
        self.history = HistoryState {
            inherited_ms: through_ms,
            inherited_flags,
            is_continued,
            has_unknown_gaps,
            dated_epoch: start.dated_epoch.filter(|epoch| epoch + 1 < owner.epoch.0),
            ..HistoryState::default()
        };
        self.begin_fills(owner.epoch, through_ms.is_none(), now);
        self.holds.books.iter_mut().for_each(|books| books.begin_epoch(through_ms.is_some(), &start.books, now));
    }

    /// Keeps the offsets of the present topic for the next checkpoint, if new settings have another topic.
    pub(super) fn leave_topic(&mut self, next: &StreamConfig) {
        if let StreamPhase::Owner(owner) = &mut self.phase
            && next.partitions.as_ref().is_some_and(|names| !names.apply_to(&owner.offsets))
        {
            let former = named_offsets(owner, &self.settings);
            owner.recorder.part.end_offsets.extend(former);
        }
    }

    /// Returns the time before which every message is in the topic or in a reported gap, by this node's clock and Kafka's.
    pub(crate) fn complete_through_ms(&self, now: Now) -> Option<u64> {
        let StreamPhase::Owner(owner) = &self.phase else { return None };
        let through_ms = owner.complete_through_ms(now)?;
        let of_symbols = [owner.symbols.through_ms(), owner.freezes.through_ms()].into_iter().flatten();
        let through_ms = of_symbols.map(|at_ms| owner.clock.wall_ms(at_ms, now)).fold(through_ms, u64::min);
        let inherited_ms = self.history.inherited_ms.unwrap_or(0).min(through_ms);
        let through_ms = owner.order.as_ref().and_then(SequenceOrder::through_ms).unwrap_or(u64::MAX).min(through_ms);
        Some(self.reporter.clock.earliest(through_ms, now).max(inherited_ms))
    }

    /// Passes the gaps that have been reported to the recorder.
    pub(super) fn record_gaps(&mut self) {
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        for mut gap in self.reporter.take_new_gaps() {
            gap.revision = self.settings.recorded_revision();
            gap.has_books = self.settings.books.is_some();
            if gap.symbols.is_empty() && gap.numbers.is_empty() && self.settings.archive.is_some() {
                gap.listed = owner.recorder.lists.during(&gap.period()).chain(self.settings.symbols.clone()).collect();
            }
            // An owner that has died at its start may have dated its records before the gap in which they lie.
            if let Some(epoch) = self.history.dated_epoch.filter(|_| gap.after_record == Some((owner.epoch.0, 0))) {
                gap.begun_by_record = Some((epoch, u64::MAX));
            }
            self.holds.gap_found(&gap);
            let before = self.filler.as_ref().and_then(|filler| filler.positions_before(Bounds::of(&gap)));
            if let Some(filler) = self.filler.as_mut().filter(|_| gap.cause == GapCause::NotSubscribed) {
                filler.note_preamble(gap.period());
            }
            owner.recorder.exclude(gap.period());
            owner.recorder.gaps.add(gap, before);
            self.history.status_ms = 0;
        }
        if let Some(after_ms) = self.reporter.gaps.take_snapshots_due() {
            self.holds.refresh_all(after_ms);
        }
    }

    pub(super) fn note_committed(&mut self, records: &[OutRecord], now: Now) {
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        owner.recorder.part.records += records.len() as u64;
        for record in records {
            let received_ms = record.received_at_ns / 1_000_000;
            owner.recorder.late.note_received(received_ms);
            if self.settings.may_be_filled(record) {
                let event_ms = self.settings.event_times.as_ref().and_then(|times| times.read(&record.payload));
                owner.recorder.late.note_filled(event_ms, received_ms);
            }
        }
        if self.settings.cursor.is_some() {
            let last = &mut self.history.last_records;
            last.extend(
                records[records.len().saturating_sub(CURSOR_RECORDS)..]
                    .iter()
                    .filter(|it| it.subscription != 0)
                    .cloned(),
            );
            last.drain(..last.len().saturating_sub(CURSOR_RECORDS));
        }
        if let Some(books) = &mut self.holds.books {
            let own = self.numbering.live().map(|id| id.0);
            let others = records.iter().filter(|record| record.subscription != 0 && Some(record.subscription) != own);
            others.for_each(|record| books.note_other(&record.payload, record.received_at_ns / 1_000_000, now.ms()));
        }
        self.note_for_fills(records, now);
    }

    /// Notes the first record of a partition that lists these entries.
    pub(crate) fn flagged(&mut self, entries: &[ReportedGap], number: i32, offset: i64) {
        let Some((topic, partition)) = self.settings.partitions.as_ref().and_then(|names| names.of(number)) else {
            return;
        };
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        let is_listed =
            |gap: &GapRecord| entries.iter().any(|it| !it.filled && it.from_ms <= gap.to_ms && gap.from_ms <= it.to_ms);
        let has_offset = |gap: &GapRecord| gap.offsets.get(&topic).is_some_and(|known| known.contains_key(&partition));
        for id in owner.recorder.gaps.select(|gap| is_listed(&gap.record) && !has_offset(&gap.record)) {
            if let Some(gap) = owner.recorder.gaps.change(id) {
                gap.record.offsets.entry(topic.clone()).or_default().insert(partition, offset);
            }
        }
    }

    /// Notes an owner's clock, before its times are used for a gap.
    pub(crate) fn observe_clock(&mut self, now: Now) {
        if self.as_owner().is_some() {
            self.reporter.clock.observe(now);
        }
    }

    pub(super) fn tick_history(&mut self, now: Now) {
        let through_ms = self.complete_through_ms(now);
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        if let Some(through_ms) =
            through_ms.filter(|_| owner.recorder.from_ms.is_none() && owner.recorder.is_answered())
        {
            // The symbols of the first subscription may start one after another.
            let allowance_ms = Confirmation::Acknowledged.allowance_ms();
            let subscribed_ms = self.marks.subscribed.map(|(at_ms, _)| now.wall_ms_at(at_ms) + allowance_ms);
            let first_ms = *self.history.inherited_ms.get_or_insert(through_ms);
            let began_ms = subscribed_ms.or((through_ms > first_ms + UNMARKED_START_MS).then_some(through_ms));
            let began_ms = began_ms.map(|at_ms| self.reporter.clock.widen(0, at_ms.max(first_ms)).1);
            (owner.recorder.from_ms, owner.recorder.part.began_ms) = (began_ms, began_ms);
            owner.recorder.began_ms = began_ms;
        }
        let is_first_period =
            |recorder: &Recorder| recorder.part.began_ms.is_some_and(|at_ms| through_ms > Some(at_ms));
        let since_ms = owner.merge.is_interrupted().then(|| self.history.interrupted_since_ms.unwrap_or(now.ms()));
        self.history.interrupted_since_ms = since_ms;
        let is_interrupted = since_ms.is_some_and(|since_ms| now.ms() >= since_ms + INTERRUPTED_MS_MIN);
        let has_begun = is_first_period(&owner.recorder) && !owner.recorder.has_claimed();
        if std::mem::replace(&mut owner.recorder.part.interrupted, is_interrupted) != is_interrupted {
            owner.recorder.hurry();
        }
        if self.settings.description.is_some() && self.history.described != Some(self.settings.revision) {
            owner.recorder.hurry();
        }
        self.review_lists(through_ms.unwrap_or(0), has_begun, now);
        if self.as_owner().is_some_and(|owner| owner.recorder.is_due(now.ms())) {
            self.write_checkpoint(now);
        }
        self.recall(now);
        if now.ms() >= self.history.status_ms + STATUS_EVERY_MS {
            self.history.status_ms = now.ms();
            self.update_history_status(now);
        }
    }

    /// Writes a checkpoint now. An owner's last one does not wait for the write before it.
    pub(crate) fn write_checkpoint(&mut self, now: Now) {
        self.record_gaps();
        let (through_ms, silent_until_ms) = (self.complete_through_ms(now), self.silent_until_ms(now));
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        if let Some(cursor) = &self.settings.cursor {
            let new = self.history.last_records.drain(..).filter_map(|it| {
                let (cursor, fingerprint) = (cursor.read(&it.payload)?.into_owned(), Hex(it.fingerprint));
                Some(CursorRecord {
                    cursor,
                    record: (it.epoch, it.sequence),
                    fingerprint,
                    subscription: it.subscription,
                    index: it.index,
                })
            });
            let last = &mut owner.recorder.part.last_records;
            last.extend(new);
            last.drain(..last.len().saturating_sub(CURSOR_RECORDS));
        }
        let is_lost = std::mem::take(&mut self.history.is_lost);
        let is_described = self.history.described.replace(self.settings.revision) == Some(self.settings.revision);
        if let Some(description) = self.settings.description.clone().filter(|_| is_lost || !is_described) {
            owner.recorder.enqueue(description.entry());
        }
        let (positions, has_positions) =
            self.filler.as_mut().map(|filler| filler.take_positions(is_lost)).unwrap_or_default();
        if let Some(positions) = positions {
            let value = Some(HistoryRecord::Positions(positions));
            owner.recorder.enqueue(HistoryEntry { key: POSITIONS_KEY.to_owned(), value });
        }
        let part = &mut owner.recorder.part;
        part.clock_behind_ms_max = part.clock_behind_ms_max.max(self.reporter.clock.behind_ms(now));
        part.venue_ahead_ms = part.venue_ahead_ms.max(self.lag.take_ahead_ms_max());
        let former_offsets = part.end_offsets.clone();
        let mut checkpoint = Checkpoint {
            revision: Some(self.settings.recorded_revision()),
            at_ms: now.wall_ms(),
            clock_ahead_ms: self.reporter.clock.ahead_ms(now),
            through_ms,
            end_offsets: former_offsets.into_iter().chain(named_offsets(owner, &self.settings)).collect(),
            gap_count: self.reporter.gaps.committed_count(),
            flagged: self.reporter.gaps.flagged().to_vec(),
            unflagged: self.reporter.gaps.unwritten().collect(),
            has_positions,
            silent_until_ms,
            ..owner.recorder.part.clone()
        };
        checkpoint.late = Some(owner.recorder.late.entries(&checkpoint, self.history.inherited_ms));
        let entries = owner.recorder.write(checkpoint, &self.list, now.ms());
        if self.settings.has_history {
            self.outputs.push(WriterOutput::Record { stream: self.settings.stream, epoch: owner.epoch, entries });
        } else {
            owner.recorder.written(Ok(now.us.cast_signed()), now.ms());
        }
    }

    pub(crate) fn recorded(&mut self, epoch: Epoch, result: Result<Receipt, String>, now: Now) {
        if let Ok(Receipt { time: Some(time), .. }) = result {
            self.reporter.clock.measured(time, now);
        }
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        if owner.epoch != epoch {
            return;
        }
        let recorder = &mut owner.recorder;
        recorder.too_few_replicas = result.as_ref().map_or(recorder.too_few_replicas, |it| it.too_few_replicas);
        if result.is_ok() && !recorder.is_answered() {
            // The first gaps were reported before the clocks had been compared.
            let (_, latest_ms) = self.reporter.clock.widen(0, now.wall_ms());
            let has_unknown_gaps = self.history.has_unknown_gaps;
            recorder.from_ms =
                recorder.from_ms.map(|from_ms| if has_unknown_gaps { latest_ms } else { from_ms.min(latest_ms) });
            for (_, gap) in recorder.gaps.iter().filter(|(_, gap)| gap.is_own) {
                self.reporter.widen_gap(&gap.record);
            }
        }
        let is_wanted =
            self.filler.is_some() || result.is_ok() && recorder.from_ms.is_some() && recorder.part.began_ms.is_none();
        let is_lost = recorder.written(result.map(|receipt| receipt.offset), now.ms());
        if is_lost || is_wanted && self.history.recall == Recall::AfterWrite {
            self.history.recall = Recall::Due { at_ms: 0, failures: 0 };
            self.history.is_continued &= !is_lost;
            self.history.is_lost = is_lost;
            self.recall(now);
        }
    }

    /// Has the history read again, because the stream has got an archive.
    pub(super) fn recall_again(&mut self) {
        self.history.recall = Recall::Due { at_ms: 0, failures: 0 };
    }

    fn recall(&mut self, now: Now) {
        if let (Recall::Done { at_ms, reviews }, Some(owner)) = (self.history.recall, self.as_owner())
            && now.ms() >= at_ms
            && self.filler.is_some()
        {
            let plan = RecallPlan { epoch: owner.epoch, since_ms: now.wall_ms(), until_ms: None, is_continued: true };
            self.outputs.push(WriterOutput::Recall { stream: self.settings.stream, plan });
            self.history.recall = Recall::Reviewing { reviews };
        }
        let (Recall::Due { at_ms, failures }, StreamPhase::Owner(owner)) = (self.history.recall, &self.phase) else {
            return;
        };
        if now.ms() >= at_ms && self.settings.has_history {
            self.history.recall = Recall::Running { failures };
            let recorder = &owner.recorder;
            let until_ms = recorder.from_ms.filter(|_| recorder.part.began_ms.is_none());
            let age_ms = self.settings.archive.as_ref().map_or(0, |rules| rules.age_ms_max).max(COUNTED_MS);
            let since_ms = now.wall_ms().saturating_sub(age_ms);
            let plan = RecallPlan { epoch: owner.epoch, since_ms, until_ms, is_continued: self.history.is_continued };
            self.outputs.push(WriterOutput::Recall { stream: self.settings.stream, plan });
        }
    }

    fn reviewed(&mut self, history: Option<&History>, reviews: u32, now: Now) {
        self.history.recall = Recall::Done { at_ms: now.ms() + REVIEWS.delay_ms(reviews + 1), reviews: reviews + 1 };
        let Some((owner, history)) = self.owner().zip(history) else { return };
        for (gap, _) in history.gaps().filter(|(gap, _)| !gap.filled) {
            owner.recorder.gaps.review(gap);
        }
    }

    pub(crate) fn recalled(&mut self, epoch: Epoch, result: Result<Box<History>, String>, now: Now) {
        if let Recall::Reviewing { reviews } = self.history.recall
            && self.as_owner().is_some_and(|owner| owner.epoch == epoch)
        {
            return self.reviewed(result.as_deref().ok(), reviews, now);
        }
        let (Recall::Running { failures }, StreamPhase::Owner(owner)) = (self.history.recall, &mut self.phase) else {
            return;
        };
        if owner.epoch != epoch {
            return;
        }
        let mut history = match result {
            Ok(history) => history,
            Err(why) => {
                self.history.recall =
                    Recall::Due { at_ms: now.ms() + RECALL_RETRY.delay_ms(failures), failures: failures + 1 };
                if self.filler.is_some() {
                    self.reporter.not_backfilled((now.wall_ms().saturating_sub(COUNTED_MS), now.wall_ms()), &why, now);
                }
                return self.with_filler(now, |filler, context| filler.recalled(None, false, context));
            }
        };
        self.history.recall = Recall::Done { at_ms: now.ms() + REVIEWS.delay_ms(0), reviews: 0 };
        history.checkpoints.values().for_each(|it| self.reporter.clock.note_behind(it.clock_behind_ms_max));
        let last = history.checkpoints.values().rfind(|it| it.epoch < epoch.0 && it.through_ms.is_some());
        let stored = history.positions.get(POSITIONS_KEY).filter(|_| last.is_some_and(|it| it.has_positions)).cloned();
        let flagged = last.map(|last| last.flagged.clone()).unwrap_or_default();
        let listed = history
            .listed
            .iter()
            .filter(|gap| !gap.filled)
            .map(|gap| ReportedGap::new(gap.from_ms, gap.to_ms, gap.cause));
        self.reporter.gaps.inherit_flagged(&flagged.iter().copied().chain(listed).collect::<Vec<_>>());
        let unlisted = self.history.inherited_flags.drain(..).chain(flagged).map(|flag| flag.record());
        let unlisted: Vec<GapRecord> =
            unlisted.filter(|gap| history.listed.iter().all(|it| it.period() != gap.period())).collect();
        history.listed.extend(unlisted);

        let recorder = &mut owner.recorder;
        recorder.recalled(&history, now.wall_ms());
        for (gap, is_stored) in history.gaps() {
            let own = history.positions.get(&gap.positions_key()).map(|positions| (Arc::clone(positions), true));
            let is_before = |it: &Arc<_>| !gap.filled && precedes(it, gap);
            let before = own.or_else(|| stored.clone().filter(is_before).map(|positions| (positions, false)));
            recorder.gaps.inherit(
                if is_stored { gap.clone() } else { history.with_record_order(gap) },
                before,
                is_stored,
            );
        }
        // A verdict counts a gap whose own record is lost as open, so that gap must be filled again. The fill of a gap that
        // begins earlier would not close it.
        for listed in history.checkpoints.values().filter(|it| it.epoch < epoch.0).flat_map(|it| &it.gaps) {
            if !recorder.gaps.iter().any(|(_, gap)| listed.is(&gap.record) && gap.record.from_ms == listed.from_ms) {
                recorder.gaps.inherit(listed.record(), None, false);
            }
        }
        if self.filler.is_some() {
            recorder.list_former_symbols(&history, &self.list);
        }
        let lacks_positions = |gap: &crate::history::gap_list::KeptGap| gap.before.is_none() && !gap.record.filled;
        for id in recorder
            .gaps
            .select(|gap| lacks_positions(gap) && stored.as_ref().is_some_and(|it| precedes(it, &gap.record)))
        {
            recorder.gaps.change(id).into_iter().for_each(|gap| gap.before.clone_from(&stored));
        }
        let filled = recorder.gaps.select(|gap| gap.record.filled);
        self.reporter.withdraw_gaps(&recorder.gaps, &filled, 0);
        self.with_filler(now, |filler, context| filler.recalled(stored, history.is_compacted, context));
    }

    /// Notes the result of a request to the provider, which may ask for a pause.
    pub(crate) fn note_pause(&mut self, error: Option<&FetchError>, now: Now) {
        if let Some(FetchError { reason, retry_after_ms: Some(pause_ms), .. }) = error {
            let until_ms = now.wall_ms().saturating_add(*pause_ms);
            self.history.pause = Some(RequestPause { until_ms, reason: reason.clone() });
        }
    }

    fn update_history_status(&mut self, now: Now) {
        let (through_ms, silent_until_ms) = (self.complete_through_ms(now), self.silent_until_ms(now));
        let StreamPhase::Owner(owner) = &self.phase else { return };
        let age_ms = self.settings.archive.as_ref().map_or(0, |rules| rules.age_ms_max).max(COUNTED_MS);
        let open = owner.recorder.gaps.open().map(|(_, gap)| &gap.record);
        let open: Vec<&GapRecord> = open.filter(|gap| now.wall_ms().saturating_sub(gap.to_ms) <= age_ms).collect();
        let is_archived = |gap: &&&GapRecord| self.filler.is_some() && gap.is_fillable();
        let mut fill = self.filler.as_ref().and_then(|filler| filler.progress());
        if let Some(gap) = open.iter().filter(is_archived).find(|gap| fill.is_none() && !gap.problem.is_empty()) {
            let (from_ms, to_ms, reason) = (gap.from_ms, gap.to_ms, gap.problem.clone());
            fill = Some(crate::report::FillProgress { from_ms, to_ms, is_stuck: true, reason, ..Default::default() });
        }
        if self.history.next_record.0 != owner.merge.next_sequence() {
            self.history.next_record = (owner.merge.next_sequence(), now.ms());
        }
        let is_silent = now.ms() >= self.history.next_record.1 + INTERRUPTED_MS_MIN;
        let is_member = self.settings.description.as_ref().is_some_and(|it| it.market.is_some());
        let (delisted, fillable): (Vec<&GapRecord>, Vec<_>) =
            open.iter().filter(is_archived).partition(|gap| gap.has_failed_only_for_others(&self.settings.symbols));
        let is_unreachable = owner.recorder.part.interrupted && is_silent && owner.has_written_all();
        self.reporter.set_history(HistoryStatus {
            idle_until_ms: is_unreachable.then_some(u64::MAX).or(silent_until_ms).filter(|_| is_member),
            delisted_gaps: delisted.len() as u64,
            oldest_fillable_ms: fillable.iter().map(|gap| gap.from_ms).min(),
            accounted_ms: through_ms.filter(|_| is_member),
            is_without_messages: owner.recorder.part.interrupted && is_silent,
            open_gaps: open.len() as u64,
            fillable_gaps: (fillable.len() + delisted.len()) as u64,
            oldest_gap_ms: open.iter().map(|gap| gap.from_ms).min(),
            interrupted_since_ms: through_ms.filter(|_| owner.recorder.part.interrupted),
            fill,
            books: self.holds.status(now),
            pause: self.history.pause.clone().filter(|it| now.wall_ms().saturating_sub(PAUSE_SHOWN_MS) < it.until_ms),
            checkpoint_problem: owner.recorder.problem.clone(),
            too_few_replicas: owner.recorder.too_few_replicas,
            clock_ahead_ms: self.reporter.clock.ahead_ms(now).unwrap_or(0) / 1_000 * 1_000,
        });
    }
}

fn precedes(positions: &Arc<crate::history::Positions>, gap: &GapRecord) -> bool {
    Bounds::of(gap).follows(positions.at_ms, positions.record)
}
