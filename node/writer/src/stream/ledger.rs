//! Routes one stream's marks and ledger messages by its phase, and states its completeness.

use bytes::Bytes;
use twinfeed_dedup::{Mark, Side};

use super::{WriterStream, phase::StreamPhase};
use crate::{
    event::Event,
    gaps::messages::{self, OwnerLedger, StandbyMarks},
    history::CLOCK_TOLERANCE_MS,
    io::{Now, TopicEvidence},
};

/// An owner that writes checkpoints is at most this far ahead of its last one.
const CHECKPOINT_AGE_MS_MAX: u64 = 120_000;

impl WriterStream {
    pub(crate) fn expect_marks(&mut self) {
        self.has_marks = true;
    }

    #[cfg(feature = "faults")]
    pub(crate) fn experiment(&mut self, experiment: twinfeed_dedup::Experiment) {
        self.experiment = experiment;
        if let Some(owner) = self.owner() {
            owner.merge.experiment(experiment);
        }
    }

    /// Handles a mark of one of this node's connections.
    pub(crate) fn marked(&mut self, socket: u64, mark: Mark, now: Now) {
        if self.numbering.socket() != Some(socket) {
            return self.local_secondary_marked(socket, mark, now);
        }
        let mark = self.lag.dated_back(mark, self.settings.event_times.is_some());
        self.apply_mark(mark, now);
    }

    pub(super) fn apply_mark(&mut self, mark: Mark, now: Now) {
        self.marks.note(mark);
        self.note_list(&self.list.clone(), self.marks.subscribed.map(|(at_ms, _)| at_ms), now);
        match &mut self.phase {
            StreamPhase::Owner(owner) => owner.own_mark(mark, now.ms()),
            StreamPhase::Standby(standby) => standby.offer_marks(self.marks, &self.marked_list),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => {}
        }
    }

    /// Handles a ledger message from the other end of the relay.
    pub(crate) fn receive_ledger_message(&mut self, body: &[u8], now: Now) {
        match &mut self.phase {
            StreamPhase::Owner(owner) if !self.is_leaving => {
                let Some(marks) = messages::decode::<StandbyMarks>(body) else { return };
                let subscribed_ms = marks.subscribed_ago_ms.map(|ago_ms| now.ms().saturating_sub(ago_ms));
                let list = marks.list.as_ref().or(owner.standby_list()).unwrap_or(&self.list).clone();
                self.note_list(&list, subscribed_ms, now);
                self.owner().into_iter().for_each(|owner| owner.standby_marks(marks.clone(), now.ms()));
            }
            StreamPhase::Standby(standby) => {
                if let Some(mut ledger) = messages::decode::<OwnerLedger>(body) {
                    ledger.lists.iter_mut().for_each(|handed| handed.resolve(&self.list));
                    if ledger.lists.iter().all(|handed| handed.is(&self.list)) {
                        self.awaited.clear();
                    }
                    standby.receive_ledger(ledger, now.ms());
                }
            }
            _ => {}
        }
    }

    /// Returns the next ledger message for the other end of the relay.
    pub(crate) fn next_ledger_message(&mut self, now: Now) -> Option<Bytes> {
        // A message that has a gap must not list the books from before it.
        if self.holds.books.is_some() {
            self.record_gaps();
            self.hand_over_books(now);
        }
        let through_ms = self
            .as_owner()
            .filter(|owner| owner.owes_ledger(&self.reporter.gaps))
            .map(|_| self.complete_through_ms(now));
        match &mut self.phase {
            StreamPhase::Owner(owner) => {
                owner.next_ledger(&self.reporter.gaps, through_ms?, now.ms()).map(|it| messages::encode(&it))
            }
            StreamPhase::Standby(standby) if self.has_marks => {
                let marks = standby.next_marks(now.ms())?;
                let refused = self.refusals.since(u64::MAX - 1).cloned().collect();
                Some(messages::encode(&StandbyMarks {
                    refused,
                    freezes_ago: self.refusals.freezes.iter().map(|it| it.counted_back_from(now.ms())).collect(),
                    accepted_ago_ms: self.refusals.accepted_ago_ms(now.ms()),
                    ..marks
                }))
            }
            _ => None,
        }
    }

    /// Returns the connections whose mark a decision waits for.
    pub(super) fn connections_to_ping(&mut self, now: Now) -> [Option<u64>; 2] {
        let wants_marks = std::mem::take(&mut self.wants_marks);
        let (primary, local_secondary) = match &mut self.phase {
            StreamPhase::Owner(owner) => {
                let has_local_secondary = owner.has_local_secondary();
                (
                    owner.wants_ping(Side::Own, now.ms()),
                    has_local_secondary && owner.wants_ping(Side::Standby, now.ms()),
                )
            }
            StreamPhase::Standby(standby) => (standby.wants_ping(self.marks, now.ms()), false),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => (false, false),
        };
        [
            self.numbering.socket().filter(|_| primary || wants_marks),
            self.local_secondary.socket().filter(|_| local_secondary || wants_marks),
        ]
    }

    /// Notes from where a new owner continues. A time ahead of this clock proves nothing, unless Kafka's clock agreed with it.
    pub(crate) fn take_evidence(&mut self, found: TopicEvidence, now: Now) {
        self.after_hole = found.after_hole;
        let StreamPhase::Initialising(init) = &mut self.phase else { return };
        let is_credible = |at_ms: &u64| init.redundant.is_some() || *at_ms <= now.wall_ms() + CLOCK_TOLERANCE_MS;
        let stated =
            init.complete_through_ms.into_iter().chain(Some(found.complete_through_ms).filter(|at_ms| *at_ms > 0));
        init.is_clock_doubtful |= stated.clone().any(|at_ms| !is_credible(&at_ms));
        let stated_ms = stated.filter(is_credible).max();
        if stated_ms != init.complete_through_ms {
            init.history.unrecorded_since_ms = None;
        }
        init.complete_through_ms = stated_ms;
        let Some(checkpoint) = found.checkpoint else { return };
        let is_recent = checkpoint.through_ms.is_some_and(|at_ms| stated_ms < Some(at_ms + CHECKPOINT_AGE_MS_MAX));
        init.history.dated_epoch = is_recent.then_some(checkpoint.epoch);
        init.history.last_records = checkpoint.last_records;
        if checkpoint.through_ms > init.complete_through_ms {
            init.complete_through_ms = checkpoint.through_ms;
            init.history.unrecorded_since_ms = None;
            init.history.flagged = checkpoint.flagged;
            // No header has reported these yet, and the next one says that the stream is complete beyond them.
            for gap in checkpoint.unflagged.into_iter().filter(|gap| !gap.filled) {
                if self.reporter.gaps.unwritten().all(|known| known != gap) {
                    self.reporter.gaps.add(gap, 0);
                }
            }
        }
    }

    /// Notes the names of the channels that a new configuration adds. The standby gets them first, if there is one.
    pub(crate) fn names_added(&mut self, names: &[String]) {
        if let Some(owner) = self.owner() {
            let is_standby_first = owner.has_standby() && !owner.has_local_secondary();
            owner.merge.names_added(if is_standby_first { Side::Standby } else { Side::Own }, names);
        }
    }

    /// Writes a notice with the "complete through" time, so that consumers can tell a quiet stream from a dead one.
    pub(crate) fn announce_completeness(&mut self, now: Now) {
        let through_ms = self.complete_through_ms(now).filter(|_| self.settings.tells_gaps && !self.has_ready());
        let notice: Option<Event> = through_ms.map(|through_ms| self.reporter.completeness_notice(through_ms, now));
        if let Some((owner, notice)) = self.owner().zip(notice) {
            owner.write_notice(&notice, now);
        }
    }
}
