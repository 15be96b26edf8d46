//! Missing messages of a stream: its fills, the gaps of single symbols, and notices for the topic's consumers.

use twinfeed_dedup::Confirmation;

use super::{WriterStream, history::named_offsets, phase::StreamPhase};
use crate::{
    Epoch,
    completeness::GapCause,
    event::Event,
    fill::{FillContext, FillError, Filler, SKEW_MS},
    gaps::refusals::{Connection, RefusedSymbols},
    history::GapRecord,
    io::{Now, WriterOutput},
};

impl WriterStream {
    /// Takes the pending events. If configured, those about missing messages are also written to the topic, ahead of
    /// the records that follow.
    pub(crate) fn take_events(&mut self, now: Now) -> Vec<Event> {
        let events: Vec<Event> = self.reporter.take_events().collect();
        if !self.settings.tells_gaps {
            return events;
        }
        let notices = events.iter().filter(|event| event.concerns_consumers());
        match &mut self.phase {
            StreamPhase::Owner(owner) => {
                self.limit.early_notices.take().iter().for_each(|event| owner.write_notice(event, now));
                notices.for_each(|event| owner.write_notice(event, now));
            }
            StreamPhase::Initialising(_) => notices.for_each(|event| self.limit.early_notices.push(event.clone())),
            StreamPhase::Standby(_) | StreamPhase::Fenced => {}
        }
        events
    }

    pub(super) fn begin_fills(&mut self, epoch: Epoch, is_new: bool, now: Now) {
        self.end_fills();
        self.filler =
            self.settings.archive.clone().map(|rules| Box::new(Filler::new(rules, &self.settings, epoch, is_new, now)));
    }

    pub(super) fn end_fills(&mut self) {
        if let Some(mut filler) = self.filler.take() {
            filler.stop(self.settings.stream, &mut self.outputs);
        }
    }

    /// Applies the stream's settings to its fills.
    pub(super) fn configure_fills(&mut self, now: Now) {
        let Some(epoch) = self.owner().map(|owner| owner.epoch) else { return };
        match self.settings.archive.clone().filter(|_| self.filler.is_some()) {
            Some(rules) => self.with_filler(now, |filler, context| filler.configure(rules, context)),
            None => {
                self.begin_fills(epoch, false, now);
                if self.filler.is_some() {
                    self.recall_again();
                }
            }
        }
    }

    /// Runs an action of the fills, if this node owns the stream and that has an archive.
    pub(crate) fn with_filler(&mut self, now: Now, action: impl FnOnce(&mut Filler, &mut FillContext<'_>)) {
        if let (Some(filler), StreamPhase::Owner(owner)) = (&mut self.filler, &mut self.phase) {
            let Self { reporter, settings: config, outputs, wants_marks, .. } = self;
            action(filler, &mut FillContext { owner, reporter, config, outputs, wants_marks, now });
        }
    }

    pub(crate) fn request_fill(&mut self, request: u64, period_ms: (u64, u64), now: Now) {
        if self.filler.is_none() || self.owner().is_none() {
            self.outputs.push(WriterOutput::FillEnded {
                stream: self.id(),
                request,
                result: Err(FillError::Interrupted),
            });
        }
        self.with_filler(now, |filler, context| filler.request(request, period_ms, context));
    }

    pub(super) fn tick_fills(&mut self, now: Now) {
        self.review_refusals(now);
        self.review_books(now);
        self.close_arrived_numbers();
        self.record_gaps();
        if !self.is_leaving {
            self.with_filler(now, |filler, context| {
                let config = context.config;
                filler.tick(|owner| named_offsets(owner, config), context);
            });
        }
    }

    /// Reviews the refused symbols if the ledger has advanced, before anything can state its new time.
    pub(super) fn review_refusals_if_advanced(&mut self, now: Now) {
        if self.as_owner().is_some_and(|owner| owner.symbols.reviewed_ms != owner.merge.complete_through_ms()) {
            self.review_refusals(now);
        }
    }

    fn review_refusals(&mut self, now: Now) {
        self.report_refusals(now);
        if let Some(owner) = self.owner() {
            owner.symbols.reviewed_ms = owner.merge.complete_through_ms();
        }
    }

    /// Reports the periods in which no connection had a symbol.
    fn report_refusals(&mut self, now: Now) {
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        let other =
            if owner.has_local_secondary() { self.local_secondary.refusals() } else { owner.standby_refusals() };
        if self.refusals.is_empty() && other.is_none_or(|(refusals, _)| refusals.is_empty()) && owner.symbols.is_empty()
        {
            return;
        }
        let Some(through_ms) = owner.merge.complete_through_ms() else { return };
        let own = self.numbering.live().map(|_| (&self.refusals, self.marks));
        let other = other.map(|(refusals, marks)| (refusals.clone(), marks));
        let both = own.into_iter().chain(other.as_ref().map(|(refusals, marks)| (refusals, *marks)));
        let connections = both.map(|(refusals, marks)| Connection {
            refusals,
            effective_ms: marks.subscribed.map(|(at_ms, _)| at_ms + Confirmation::Acknowledged.allowance_ms()),
            alive_ms: marks.alive_ms,
        });
        let connections: Vec<Connection<'_>> = connections.collect();
        // Nothing is claimed before the first subscription has taken effect.
        let is_first =
            owner.recorder.from_ms.is_none() || owner.recorder.part.began_ms >= Some(now.wall_ms_at(through_ms));
        let start_ms = connections.iter().filter_map(|it| it.effective_ms).min().filter(|_| is_first);
        if is_first && start_ms.is_none() {
            return;
        }
        owner.symbols.reviewed_ms = owner.symbols.reviewed_ms.max(start_ms);
        let last_sequence = owner.merge.next_sequence() - 1;
        for ((from_ms, to_ms), RefusedSymbols { symbols, sequence }) in
            owner.symbols.review(&connections, through_ms.max(start_ms.unwrap_or(0)), last_sequence, now.ms())
        {
            let [from_ms, to_ms] = [from_ms, to_ms].map(|at_ms| owner.clock.wall_ms(at_ms, now));
            // A record that a standby has stamped with a later time is not after the gap either.
            let ends_after_record = (now.wall_ms() < to_ms + SKEW_MS).then_some((owner.epoch.0, last_sequence));
            let begun_by_record = Some((owner.epoch.0, sequence));
            let gap = GapRecord::new(from_ms, to_ms, GapCause::SymbolRefused);
            self.reporter.symbol_gap(GapRecord { symbols, begun_by_record, ends_after_record, ..gap }, now);
        }
    }

    /// Reports the book updates that are missing, and notes from when the books are valid again after each gap.
    fn review_books(&mut self, now: Now) {
        let (StreamPhase::Owner(owner), Some(books)) = (&mut self.phase, &mut self.holds.books) else { return };
        let through_ms = owner.complete_through_ms(now).unwrap_or(0);
        if let Some((symbols, from_ms, to_ms)) = books.breaks.due(through_ms, now.ms()) {
            self.reporter
                .symbol_gap(GapRecord { symbols, ..GapRecord::new(from_ms, to_ms, GapCause::MissingUpdates) }, now);
        }
        let gaps = &mut owner.recorder.gaps;
        if owner.inserted_through > owner.merge.committed_through() || !books.take_progress() {
            return;
        }
        for id in gaps.select(|gap| gap.record.has_books && gap.record.books_valid_ms.is_none()) {
            let valid_ms = gaps.get(id).and_then(|gap| books.valid_since_ms(&gap.record, now));
            if let Some(gap) = valid_ms.and_then(|_| gaps.change(id)) {
                gap.record.books_valid_ms = valid_ms;
            }
        }
    }

    /// Closes the gaps whose missing numbers have all arrived, once those messages are committed.
    fn close_arrived_numbers(&mut self) {
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        while let Some((_, arrived)) =
            owner.arrived.pop_front_if(|(sequence, _)| *sequence <= owner.merge.committed_through())
        {
            let (from_ms, to_ms) = self.reporter.clock.widen(arrived.read_ms.0, arrived.read_ms.1 + 1);
            let gaps = &mut owner.recorder.gaps;
            let closed = gaps.numbers_arrived(&arrived.by_channel, from_ms..to_ms);
            self.reporter.withdraw_gaps(gaps, &closed, 0);
        }
    }
}
