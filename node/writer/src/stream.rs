//! One stream of a writer at this node: its phase, frame numbering and reporting. The writer owns the producer and the
//! relay for all its streams, and decides when each stream may use them.
//!
//! This file handles feed and relay input. `tick` runs the periodic checks, `ledger` routes marks,
//! `roles` changes phases, `takeover` turns an initialised
//! producer into a live owner, `local_secondary` runs the local secondary, `limit`
//! enforces the buffer limit, `spilling` keeps a backlog on disk, and `reconciliation` reconciles that backlog with the topic
//! in a takeover. `delivery` serves feeds that replay or distribute their messages. `holds` places snapshots, `history`
//! writes checkpoints, `symbols` finds the gaps of single symbols, and `filling` runs the fills.

mod delivery;
mod filling;
pub(crate) mod history;
pub(crate) mod holds;
mod ledger;
mod limit;
mod lists;
mod local_secondary;
pub(crate) mod payload;
pub(crate) mod phase;
mod reconcile;
mod roles;
mod spilling;
mod symbols;
mod takeover;
pub(crate) mod tick;

use std::collections::{BTreeMap, BTreeSet};

use twinfeed_dedup::{FrameCounts, MergeStatus, RecordId};

use self::{
    history::HistoryState,
    holds::{Holds, Traffic},
    limit::BufferLimitState,
    local_secondary::LocalSecondary,
    reconcile::SpillReconciliation,
    spilling::CopySchedule,
};
use crate::{
    NodeId, StreamId,
    feed_lag::ConnectionLag,
    fill::Filler,
    frame::{Frame, SubscriptionEvent},
    gaps::{refusals::Refusals, sequence::SequenceOrder},
    history::{Symbol, SymbolList},
    io::{
        CommittedBatch, ConnectionSlot, Now, PeerMessage, Remedy, SkippedMessages, StreamBatch, WriterFailure,
        WriterOutput,
    },
    owner::{Resubscription, StreamOwner},
    relay::{OwnerMessage, StandbyMessage},
    reporting::{ConnectFailure, StreamReporter},
    settings::StreamConfig,
    spill::SpillIndex,
    standby::OwnerMessageEffect,
    stream::phase::StreamPhase,
    subscription::exclusive_session::{ExclusiveSessionDetector, Suspension},
    subscription::inbox::InboxProgress,
    subscription::known_marks::KnownMarks,
    subscription::numbering::FrameNumbering,
    subscription::pauses::Pauses,
    subscription::reconnect::ReconnectPolicy,
    writer::batch_limit::SentBatch,
    writer::rng::SplitMix64,
};

/// A connection that was dialed this long before the last one ended has been read beside it.
const OVERLAP_MS_MIN: u64 = 500;

#[derive(Debug)]
pub(crate) struct WriterStream {
    settings: StreamConfig,
    pub(crate) reporter: StreamReporter,
    numbering: FrameNumbering,
    /// This node's connections supply marks, and these are the latest of the primary one.
    has_marks: bool,
    marks: KnownMarks,
    refusals: Refusals,
    lag: ConnectionLag,
    pauses: Pauses,
    /// Since when [`twinfeed_dedup::Merge::standby_awaits_data`] has held.
    awaits_data_since_ms: Option<u64>,
    /// The records that a lookup has found after a hole in their transaction.
    after_hole: BTreeSet<RecordId>,
    holds: Holds,
    /// These two belong to the present epoch of an owner.
    history: HistoryState,
    /// The symbols of `settings`.
    list: SymbolList,
    /// The symbols of the connection that `marks` are from. That connection may have ended because the list has changed.
    marked_list: SymbolList,
    /// Those that a connection may still lack, each with the time at which it was listed.
    awaited: BTreeMap<Symbol, u64>,
    filler: Option<Box<Filler>>,
    /// A fill waits until the stream is complete through a time that has passed.
    wants_marks: bool,
    /// The writer takes these two after each input.
    pub(crate) outputs: Vec<WriterOutput>,
    pub(crate) must_end_relay: bool,
    /// When this node's last connection ended.
    closed_at_ms: u64,
    #[cfg(feature = "faults")]
    experiment: twinfeed_dedup::Experiment,
    phase: StreamPhase,
    inbox: InboxProgress,
    reconnect_policy: ReconnectPolicy,
    local_secondary: LocalSecondary,
    limit: BufferLimitState,
    spill: SpillIndex,
    copying: CopySchedule,
    reconciliation: Option<Box<SpillReconciliation>>,
    exclusive: ExclusiveSessionDetector,
    suspension: Suspension,
    /// The sequence numbers of this node's subscription while it is not the owner, so that a takeover can report open holes.
    numbers: Option<SequenceOrder>,
    /// Since when the stream may have been read, here or elsewhere, in milliseconds since 1970; `None` before its first start.
    read_since_ms: Option<u64>,
    /// The stream is removed from its writer as soon as it has nothing pending.
    is_leaving: bool,
    /// The open connection is ignored, and must be replaced by one that resumes from the end of the topic.
    must_resume: bool,
    /// A standby's part of [`crate::Writer::take_committed`].
    committed_ns: Vec<u64>,
}

impl WriterStream {
    pub(crate) fn new(settings: StreamConfig) -> Self {
        let mut stream = Self {
            reporter: StreamReporter::new(&settings),
            list: SymbolList::of(&settings.symbols),
            marked_list: SymbolList::default(),
            awaited: BTreeMap::new(),
            settings,
            numbering: FrameNumbering::default(),
            has_marks: false,
            marks: KnownMarks::default(),
            refusals: Refusals::default(),
            holds: Holds::default(),
            history: HistoryState::default(),
            filler: None,
            wants_marks: false,
            outputs: Vec::new(),
            must_end_relay: false,
            lag: ConnectionLag::default(),
            pauses: Pauses::default(),
            awaits_data_since_ms: None,
            after_hole: BTreeSet::new(),
            closed_at_ms: 0,
            #[cfg(feature = "faults")]
            experiment: twinfeed_dedup::Experiment::default(),
            phase: StreamPhase::Fenced,
            inbox: InboxProgress::default(),
            reconnect_policy: ReconnectPolicy::default(),
            local_secondary: LocalSecondary::default(),
            limit: BufferLimitState::default(),
            spill: SpillIndex::default(),
            copying: CopySchedule::default(),
            reconciliation: None,
            exclusive: ExclusiveSessionDetector::default(),
            suspension: Suspension::default(),
            numbers: None,
            read_since_ms: None,
            is_leaving: false,
            must_resume: false,
            committed_ns: Vec::new(),
        };
        stream.configure_books();
        stream
    }

    pub(crate) fn config(&self) -> &StreamConfig {
        &self.settings
    }

    pub(crate) fn id(&self) -> StreamId {
        self.settings.stream
    }

    /// Applies new settings. Role, epoch, merge, retention and counters stay. The connection was opened with the former
    /// settings, so its further frames are ignored.
    pub(crate) fn configure(&mut self, settings: StreamConfig, now: Now) {
        self.disconnected(now);
        self.leave_topic(&settings);
        // The new connection starts with an empty inbox and no suspension.
        self.inbox = InboxProgress::default();
        self.suspension = Suspension::default();
        match &mut self.phase {
            StreamPhase::Standby(standby) => standby.retention.configure(settings.merge.clone()),
            StreamPhase::Initialising(init) => init.retention.configure(settings.merge.clone()),
            StreamPhase::Owner(owner) => owner.configure(&settings),
            StreamPhase::Fenced => {}
        }
        self.reporter.configure(&settings);
        self.local_secondary.configure();
        let StreamConfig { since, node, identity, .. } = &mut self.settings;
        let since = settings.since.max(*since);
        let node = std::mem::take(node);
        let identity = std::mem::take(identity);
        self.settings = StreamConfig { since, node, identity, ..settings };
        self.replace_list();
        self.configure_books();
        self.holds.connection_changed();
        self.configure_fills(now);
    }

    pub(crate) fn resumes(&mut self, since_ms: u64) {
        self.read_since_ms = Some(since_ms);
    }

    /// Applies the settings that concern neither the connection nor the merge.
    pub(crate) fn revise(&mut self, settings: StreamConfig, now: Now) {
        self.leave_topic(&settings);
        self.reporter.set_feeds(settings.feeds);
        self.reporter.revise(settings.revision);
        self.reporter.gaps.symbol_gaps = settings.symbol_gaps;
        self.settings.symbol_gaps = settings.symbol_gaps;
        let is_new = self.settings.revision != settings.revision;
        let StreamConfig { feeds, revision, partitions, description, event_times, archive, books, refresh, .. } =
            settings;
        self.settings = StreamConfig {
            feeds,
            revision,
            partitions,
            description,
            event_times,
            archive,
            books,
            refresh,
            ..self.settings.clone()
        };
        self.configure_books();
        if is_new {
            self.configure_fills(now);
        }
    }

    pub(crate) fn resubscribes(&mut self) {
        if let Some(owner) = self.owner() {
            owner.resubscription = Some(Resubscription::StandbyFirst);
            owner.merge.set_resubscribing(true);
        }
    }

    pub(crate) fn retarget(&mut self, topic: String) {
        self.reporter.retarget(&topic);
        self.settings.topic = topic;
    }

    pub(crate) fn topic(&self) -> &str {
        &self.settings.topic
    }

    pub(crate) fn commit_interval_us(&self) -> Option<u64> {
        self.settings.commit_interval_us
    }

    pub(crate) fn leave(&mut self, now: Now) {
        if std::mem::replace(&mut self.is_leaving, true) {
            return;
        }
        // Drop the standby first. A subscription waiting for alignment would be accepted once its reference is gone,
        // but its frames belong to this stream's successor, and a stream that kept merging them would never finish
        // leaving.
        if let StreamPhase::Owner(owner) = &mut self.phase {
            owner.end_local_secondary();
            owner.forget_standby();
        }
        self.disconnected(now);
        self.complete_spill();
    }

    /// Returns whether the stream is leaving and has nothing left to commit or in flight.
    pub(crate) fn has_left(&self) -> bool {
        let is_under_way =
            matches!(&self.phase, StreamPhase::Owner(owner) if owner.merge.has_ready() || !owner.in_flight.is_empty());
        self.is_leaving && !is_under_way
    }

    /// Returns the status of the merge, on an owner.
    pub(crate) fn merge_status(&self) -> Option<MergeStatus> {
        match &self.phase {
            StreamPhase::Owner(owner) => Some(owner.merge.status()),
            _ => None,
        }
    }

    /// Returns the frame counters of the merge, on an owner.
    pub(crate) fn frame_counts(&self) -> Option<FrameCounts> {
        match &self.phase {
            StreamPhase::Owner(owner) => Some(owner.merge.counts()),
            _ => None,
        }
    }

    // --- writing ---------------------------------------------------------------------------------------------------

    pub(crate) fn as_owner(&self) -> Option<&StreamOwner> {
        match &self.phase {
            StreamPhase::Owner(owner) => Some(owner),
            _ => None,
        }
    }

    pub(crate) fn owner(&mut self) -> Option<&mut StreamOwner> {
        match &mut self.phase {
            StreamPhase::Owner(owner) => Some(owner),
            _ => None,
        }
    }

    pub(crate) fn has_ready(&self) -> bool {
        matches!(&self.phase, StreamPhase::Owner(owner) if owner.merge.has_ready()) || self.has_uncommitted_batch()
    }

    /// Returns whether a batch was taken but is not known to be committed. Unless the producer has it, it must be rewritten.
    pub(crate) fn has_uncommitted_batch(&self) -> bool {
        matches!(&self.phase, StreamPhase::Owner(owner) if !owner.in_flight.is_empty())
    }

    /// Returns the number of records waiting to be written.
    pub(crate) fn ready_records(&self) -> usize {
        match &self.phase {
            StreamPhase::Owner(owner) => owner.merge.ready_records(),
            _ => 0,
        }
    }

    /// Takes a batch within the record and byte limits, but of at least one record. Returns whether any record is now
    /// in flight.
    pub(crate) fn take_batch(&mut self, records_max: usize, bytes_max: usize, now: Now) -> bool {
        let StreamPhase::Owner(owner) = &mut self.phase else { return false };
        let committed = owner.merge.committed_through();
        let before_gap = self.reporter.gaps.next_boundary(committed).map_or(u64::MAX, |last| last - committed);
        let records_max = records_max.min(usize::try_from(before_gap).unwrap_or(usize::MAX));
        let Some(oversize) = owner.take_batch(records_max, bytes_max, now.ms()) else { return false };
        oversize.iter().for_each(|record| self.reporter.record_skipped(record, self.settings.symbol_of(record)));
        if owner.in_flight.is_empty() {
            // Every record was skipped, so the batch is complete.
            owner.committed([]);
            return false;
        }
        true
    }

    /// Returns the part of the batch in flight that is to be written now, and adds it to `sent`.
    pub(crate) fn send(
        &mut self,
        bytes_max: usize,
        stamp: impl Fn(i64) -> i64,
        sent: &mut SentBatch,
        now: Now,
    ) -> Option<StreamBatch> {
        let records = self.owner()?.send(bytes_max, stamp, sent);
        let complete_through_ms = self.complete_through_ms(now).unwrap_or(0);
        self.reporter.gaps.send(records.last().map_or(0, |last| last.sequence), complete_through_ms);
        Some(StreamBatch { records, completeness: self.reporter.gaps.batch().clone() })
    }

    pub(crate) fn committed(
        &mut self,
        offsets: &[(i32, i64)],
        committed: &CommittedBatch,
        unwritten: Option<&SkippedMessages>,
        now: Now,
    ) {
        let Some(owner) = self.owner() else { return };
        let records = owner.committed(offsets.iter().copied());
        self.reporter.committed(&records, Some(committed), now);
        self.reporter.gaps.committed();
        self.note_committed(&records, now);
        if let Some(unwritten) = unwritten {
            self.reporter.unwritten(unwritten, self.settings.failed_symbols(&records, unwritten));
        }
        self.reporter.delivers_again(now);
        self.release_spilled();
        self.with_filler(now, Filler::advance);
    }

    /// Handles a failed write that included this stream but was not its fault. `is_reported`: the delay is worth reporting.
    pub(crate) fn write_failed(&mut self, failure: &WriterFailure, is_reported: bool, now: Now) {
        let Some(owner) = self.owner() else { return };
        let epoch = owner.epoch;
        if is_reported {
            self.reporter.write_failed(epoch, failure, now);
        }
        if failure.remedy == Remedy::Restamp {
            self.reporter.timestamps_refused(now);
        }
    }

    /// Notes that a write with this stream's records failed before its commit was requested.
    pub(crate) fn write_aborted(&mut self) {
        if let Some(owner) = self.owner() {
            owner.was_aborted = true;
        }
    }

    /// Skips the records in flight that Kafka rejects. Returns whether there were any.
    pub(crate) fn skip_records(&mut self, sequences: &BTreeSet<u64>) -> bool {
        let Some(owner) = self.owner() else { return false };
        let records = owner.skip_records(sequences);
        if !records.is_empty() && owner.in_flight.is_empty() {
            // Every record was skipped, so the batch is complete.
            owner.committed([]);
        }
        records.iter().for_each(|record| self.reporter.record_skipped(record, self.settings.symbol_of(record)));
        !records.is_empty()
    }

    // --- feed and relay --------------------------------------------------------------------------------------------

    /// Handles traffic that no hold keeps back.
    fn deliver(&mut self, traffic: Traffic, now: Now) {
        match traffic {
            Traffic::Fed(_, SubscriptionEvent::Marked { subscription, mark }) => self.marked(subscription, mark, now),
            Traffic::Fed(ConnectionSlot::Primary, event) => self.handle_feed_event(event, now),
            Traffic::Fed(ConnectionSlot::LocalSecondary, event) => self.handle_local_secondary_event(event, now),
            Traffic::Fed(ConnectionSlot::Snapshots, _) => {}
            Traffic::FromStandby(message, node) => {
                self.must_end_relay |= !self.handle_standby_message(message, node, now)
            }
            Traffic::Ledger(body) => self.receive_ledger_message(&body, now),
        }
    }

    fn handle_feed_event(&mut self, event: SubscriptionEvent, now: Now) {
        if self.is_leaving {
            return;
        }
        match event {
            SubscriptionEvent::Opened { subscription, connect_ms } => {
                let id = self.numbering.opened(subscription);
                (self.marks, self.marked_list) = (KnownMarks::default(), self.list.clone());
                self.refusals = Refusals::default();
                self.lag.reconnected();
                self.pauses.reconnected();
                self.reconnect_policy.opened(now.ms());
                self.exclusive.own_began(now.ms());
                self.reporter.subscription_opened(subscription, now);
                match &mut self.phase {
                    StreamPhase::Standby(standby) => {
                        standby.subscribed(id);
                        // The owner's subscription covers the numbers between two connections.
                        self.numbers = SequenceOrder::of(&self.settings.identity, self.settings.order);
                    }
                    StreamPhase::Initialising(init) => init.retention.subscribed(id),
                    StreamPhase::Owner(owner) => {
                        owner.own_subscription(Some(id), now.ms());
                        if now.ms().saturating_sub(connect_ms) + OVERLAP_MS_MIN < self.closed_at_ms {
                            owner.own_overlapped(connect_ms, now);
                        }
                    }
                    StreamPhase::Fenced => {}
                }
            }
            SubscriptionEvent::Closed { kind, reason, .. } => {
                self.exclusive.own_ended(kind, now.ms());
                self.reporter.subscription_lost(kind, &reason, now);
                self.closed_at_ms = now.ms();
                self.disconnected(now);
            }
            SubscriptionEvent::ConnectFailed { kind, reason, attempt, retry_in_ms } => {
                self.exclusive.own_ended(kind, now.ms());
                self.reporter.connect_failed(ConnectFailure { kind, reason: &reason, attempt, retry_in_ms }, now);
            }
            SubscriptionEvent::GaveUp { reason } => self.reporter.gave_up(&reason, now),
            SubscriptionEvent::Frames { subscription, frames } => self.take_frames(subscription, frames, now),
            SubscriptionEvent::Refused { symbols } => {
                self.refusals.update(&symbols, now.ms());
                self.marks.refusal_changes += 1;
            }
            SubscriptionEvent::Thawed { symbol, since_ms } => {
                self.refusals.thawed(symbol, since_ms, now.ms());
                self.marks.refusal_changes += 1;
            }
            SubscriptionEvent::Marked { .. } => {}
        }
    }

    /// Takes frames that have been held back. A hold ends before their connection does.
    fn take_own_frames(&mut self, frames: Vec<Frame>, now: Now) {
        if let Some(subscription) = self.numbering.socket().filter(|_| !frames.is_empty() && !self.is_leaving) {
            self.take_frames(subscription, frames, now);
        }
    }

    pub(crate) fn take_frames(&mut self, subscription: u64, frames: Vec<Frame>, now: Now) {
        let bytes = frames.iter().map(|frame| frame.payload.len()).sum();
        self.reporter.received(frames.len(), bytes, now);
        self.pauses.received(now);
        let reader = self.settings.event_times.as_ref().filter(|_| self.numbering.socket() == Some(subscription));
        let mark = reader.and_then(|reader| self.lag.sample(reader, &frames, now));
        let numbering = &mut self.numbering;
        let identity = &self.settings.identity;
        let frames = frames.into_iter().filter_map(|frame| numbering.number(subscription, frame, identity));
        if let StreamPhase::Owner(owner) = &mut self.phase {
            owner.frames(frames, now.ms());
        } else if let Some(retention) = self.phase.retention() {
            for frame in frames {
                if let Some(numbers) = &mut self.numbers {
                    numbers.observe(&frame.payload, now.ms());
                }
                retention.frame(frame);
            }
        }
        if let Some(mark) = mark {
            self.apply_mark(mark, now);
        }
    }

    /// Releases held-back frames and completes the spill, as no more frames will arrive.
    pub(crate) fn end_waits(&mut self, now: Now) {
        if let StreamPhase::Owner(owner) = &mut self.phase {
            owner.end_waits(now.ms());
        }
        self.complete_spill();
    }

    fn disconnected(&mut self, now: Now) {
        self.must_resume = false;
        self.numbering.closed();
        match &mut self.phase {
            StreamPhase::Standby(standby) => standby.disconnected(),
            StreamPhase::Initialising(init) => init.retention.disconnected(),
            StreamPhase::Owner(owner) => owner.own_subscription(None, now.ms()),
            StreamPhase::Fenced => {}
        }
    }

    /// Handles a message from the standby at `node`. Returns false if the session must end, after a protocol error or
    /// when too much is held back.
    fn handle_standby_message(&mut self, message: StandbyMessage, node: NodeId, now: Now) -> bool {
        let StreamPhase::Owner(owner) = &mut self.phase else { return true };
        if self.is_leaving {
            return true;
        }
        if let StandbyMessage::Hello { incarnation } = message {
            if owner.handle_hello(node, incarnation) {
                self.reporter.standby_joined(now);
            }
            return true;
        }
        let received = owner.handle_standby_message(message, now.ms());
        if let Err(missing) = received {
            owner.forget_standby();
            self.reporter.relay_broken(&missing.to_string(), now);
        }
        received.is_ok() && !owner.holds_back_too_much()
    }

    /// Asks the standby to identify itself, on a relay session that is already established.
    pub(crate) fn request_hello(&mut self) {
        if let StreamPhase::Owner(owner) = &mut self.phase {
            owner.request_hello();
        }
    }

    /// Notes that a relay session with the owner has begun.
    pub(crate) fn owner_connected(&mut self, is_second_standby: bool) {
        if let StreamPhase::Standby(standby) = &mut self.phase {
            if is_second_standby {
                standby.retention.become_second_standby();
            }
            standby.owner_connected();
        }
    }

    /// Handles a message from the owner. Returns false if the session must end; the next one resends what is missing.
    pub(crate) fn handle_owner_message(&mut self, message: OwnerMessage, random: &mut SplitMix64, now: Now) -> bool {
        self.note_acknowledged(&message);
        let StreamPhase::Standby(standby) = &mut self.phase else { return true };
        match standby.handle_owner_message(message, now.ms()) {
            Ok(OwnerMessageEffect::Nothing) => {}
            Ok(OwnerMessageEffect::Forgotten) => match self.numbering.renew(random) {
                Some(id) if standby.retention.has_live_position() => self.numbering.renamed(id, standby.renamed(id)),
                renewed => standby.start_over(renewed),
            },
            Err(why) => {
                standby.session_ended();
                self.reporter.trouble(&why.to_string(), now);
                return false;
            }
        }
        true
    }

    /// Notes that the relay session has ended.
    pub(crate) fn relay_ended(&mut self, now: Now) {
        self.holds.forget_relayed();
        let stood = match &mut self.phase {
            StreamPhase::Owner(owner) => {
                let stood = owner.connected_standby().is_some();
                owner.session_ended(now.ms());
                stood
            }
            StreamPhase::Standby(standby) => standby.session_ended(),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => return,
        };
        if stood {
            self.reporter.relay_ended(now);
        }
    }

    /// Notes a new relay session, which ends the former one even if its end was not reported.
    pub(crate) fn standby_connected(&mut self, now: Now) {
        if let StreamPhase::Owner(owner) = &mut self.phase {
            owner.session_ended(now.ms());
        }
    }

    /// Returns the next message for the open relay session.
    pub(crate) fn next_message(&mut self) -> Option<PeerMessage> {
        let id = self.id();
        match &mut self.phase {
            StreamPhase::Owner(owner) => owner.next_message().map(|message| PeerMessage::ToStandby(id, message)),
            StreamPhase::Standby(standby) => standby.next_message().map(|message| PeerMessage::ToOwner(id, message)),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => None,
        }
    }

    /// Notes that a second standby has connected. A dual stream has one only while its standby is being replaced, so it
    /// starts tracking recent commits now.
    pub(crate) fn second_standby_connected(&mut self) {
        if let Some(owner) = self.owner() {
            owner.recent_commits.get_or_insert_default().begin();
        }
    }

    /// Returns the next message for the second standby.
    pub(crate) fn next_for_second_standby(&mut self, now: Now) -> Option<PeerMessage> {
        let id = self.id();
        let owner = self.owner()?;
        let message = owner.recent_commits.as_mut()?.take_message(&owner.offsets, now.ms())?;
        Some(PeerMessage::ToStandby(id, message))
    }

    /// Records the result of a Kafka probe, which this stream may have requested.
    pub(crate) fn kafka_answered(&mut self, reached: bool, now: Now) {
        if let StreamPhase::Standby(standby) = &mut self.phase {
            standby.kafka_probe.answered(reached, now.ms());
        }
    }

    /// Reports the merge's notices in the same step: a gap must be reported before the records after it are written.
    pub(crate) fn take_notices(&mut self, now: Now) {
        if let StreamPhase::Owner(owner) = &mut self.phase {
            let (before, after) = owner.take_counts();
            self.reporter.merged(before, after);
            let (notices, gaps) = owner.take_notices(now);
            for gap in gaps {
                self.reporter.gap(gap, now);
            }
            for notice in notices {
                self.reporter.notice(&notice, now);
            }
            for reported in owner.order.as_mut().map(|order| order.due_reports(now)).unwrap_or_default() {
                owner.arrived.extend((!reported.is_gap).then(|| (owner.merge.next_sequence() - 1, reported.clone())));
                self.reporter.numbers(reported, now);
            }
            if let Some((through_ms, order)) = owner.complete_through_ms(now).zip(owner.order.as_mut()) {
                order.settle(through_ms, now.ms());
            }
            if let Some((why, pointer)) = owner.order.as_mut().and_then(|order| order.due_unnumbered(now)) {
                self.reporter.unnumbered(why, pointer, now);
            }
        }
        self.review_refusals_if_advanced(now);
        self.review_freezes(now);
        self.record_gaps();
    }
}
