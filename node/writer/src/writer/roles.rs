//! Stage changes of a writer, and their effect on the producer, the relay and the streams.

use super::{Writer, WriterStage, excluded::ExcludedStreams};
use crate::{
    Epoch, StreamId,
    io::{AssignedRole, InitPlan, Now, WriterOutput},
};

impl Writer {
    pub(super) fn assume(&mut self, assigned: AssignedRole, now: Now) {
        let was = self.stage;
        let next = match assigned {
            AssignedRole::Owner { epoch } if was == WriterStage::Owner(epoch) => was,
            AssignedRole::Owner { epoch } => WriterStage::Initialising(epoch),
            AssignedRole::Standby { epoch } => WriterStage::Standby(epoch),
        };
        match (was, next) {
            _ if was == next => {}
            (WriterStage::Standby(_), _) => self.drop_relay(),
            // The new initialisation replaces the one in progress.
            (WriterStage::Initialising(_), WriterStage::Initialising(_)) => {}
            _ => self.close(),
        }
        self.stage = next;
        let ids: Vec<StreamId> = self.streams.keys().copied().collect();
        for id in ids {
            let mut reconnect = None;
            self.with(id, now, |stream, random| reconnect = stream.assume(assigned, random, now));
            self.reconnect(id, reconnect);
        }
        match next {
            _ if was == next => {}
            WriterStage::Initialising(epoch) => self.open(epoch, matches!(was, WriterStage::Standby(_)), false),
            WriterStage::Standby(_) if self.has_read && !matches!(was, WriterStage::Standby(_)) => {
                self.outputs.push(WriterOutput::WarmUp)
            }
            _ => {}
        }
    }

    /// Starts a producer initialisation. `warm`: use the pre-connected clients. `ask_first`: check the assignment
    /// first, so that a zombie that wakes up does not fence the rightful owner.
    pub(super) fn open(&mut self, epoch: Epoch, warm: bool, ask_first: bool) {
        // Earlier lookups were made for another producer, so repeat them. A quarantined stream would delay the others
        // here; it is looked up after its backoff, unless it needs the reinitialisation.
        let mut streams = Vec::new();
        let has_others = self.has_others();
        for (id, stream) in &self.streams {
            if !has_others || !stream.reporter.is_quarantined() || self.excluded.needs_reinit(*id) {
                self.excluded.expect(*id);
                streams.extend(stream.plan());
            }
        }
        self.ready.clear();
        self.outputs.push(WriterOutput::Open(InitPlan { epoch, streams, warm, ask_first }));
    }

    fn drop_relay(&mut self) {
        self.standby = None;
        self.has_owner = false;
        self.outputs.push(WriterOutput::EndRelay);
    }

    /// Drops the relay, the producer and pending work. Any write still in flight is fenced by the next owner's init.
    pub(super) fn close(&mut self) {
        self.in_flight.clear();
        self.excluded = ExcludedStreams::default();
        self.reopen_at_us = None;
        self.backoff.reset();
        self.close_producer();
        self.drop_relay();
    }

    /// Ends the role because the assignment has changed; nothing more may be written. The worker supplies the next role.
    pub(super) fn depose(&mut self, now: Now) {
        let epoch = match self.stage {
            WriterStage::Initialising(epoch) | WriterStage::Owner(epoch) | WriterStage::Standby(epoch) => epoch,
            WriterStage::Fenced => return,
        };
        self.close();
        self.stage = WriterStage::Fenced;
        self.all(now, |stream, _| {
            stream.reporter.fenced(epoch, now);
            stream.depose(now);
        });
    }
}
