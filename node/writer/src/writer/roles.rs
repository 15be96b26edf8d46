//! Stage changes of a writer, and their effect on the producer, the relay and the streams.

use super::{Stage, Writer, outsiders::Outsiders};
use crate::{
    Epoch, StreamId,
    port::{Assigned, Now, Output, Plan},
};

impl Writer {
    pub(super) fn assume(&mut self, assigned: Assigned, now: Now) {
        let was = self.stage;
        let next = match assigned {
            Assigned::Owner { epoch } if was == Stage::Owning(epoch) => was,
            Assigned::Owner { epoch } => Stage::Opening(epoch),
            Assigned::Standby { epoch } => Stage::Standing(epoch),
        };
        match (was, next) {
            _ if was == next => {}
            (Stage::Standing(_), _) => self.let_go_of_relay(),
            // The new initialisation replaces the one in progress.
            (Stage::Opening(_), Stage::Opening(_)) => {}
            _ => self.close(),
        }
        self.stage = next;
        let ids: Vec<StreamId> = self.streams.keys().copied().collect();
        for id in ids {
            let mut reconnect = None;
            self.with(id, now, |stream, entropy| reconnect = stream.assume(assigned, entropy, now));
            self.reconnect(id, reconnect);
        }
        match next {
            _ if was == next => {}
            Stage::Opening(epoch) => self.open(epoch, matches!(was, Stage::Standing(_)), false),
            Stage::Standing(_) if self.has_read && !matches!(was, Stage::Standing(_)) => {
                self.outputs.push(Output::WarmUp)
            }
            _ => {}
        }
    }

    /// Starts a producer initialisation. `warm`: use the pre-connected clients. `ask_first`: check the assignment
    /// first, so that a zombie that wakes up does not fence the rightful owner.
    pub(super) fn open(&mut self, epoch: Epoch, warm: bool, ask_first: bool) {
        // Earlier lookups were made for another producer, so repeat them. A quarantined stream would delay the others
        // here; it is looked up after its backoff, unless it needs the reinitialisation.
        let (mut streams, has_others) = (Vec::new(), self.has_others());
        for (id, stream) in &self.streams {
            if !has_others || !stream.account.is_apart() || self.outsiders.needs_opening(*id) {
                self.outsiders.expect(*id);
                streams.extend(stream.plan());
            }
        }
        self.ready.clear();
        self.outputs.push(Output::Open(Plan { epoch, streams, warm, ask_first }));
    }

    fn let_go_of_relay(&mut self) {
        (self.standby, self.has_owner) = (None, false);
        self.outputs.push(Output::EndRelay);
    }

    /// Drops the relay, the producer and pending work. Any write still in flight is fenced by the next owner's init.
    pub(super) fn close(&mut self) {
        self.in_flight.clear();
        self.outsiders = Outsiders::default();
        self.reopen_at_us = None;
        self.pace.begin_anew();
        self.close_producer();
        self.let_go_of_relay();
    }

    /// Ends the role because the assignment has changed; nothing more may be written. The worker supplies the next role.
    pub(super) fn depose(&mut self, now: Now) {
        let epoch = match self.stage {
            Stage::Opening(epoch) | Stage::Owning(epoch) | Stage::Standing(epoch) => epoch,
            Stage::Deposed => return,
        };
        self.close();
        self.stage = Stage::Deposed;
        self.all(now, |stream, _| {
            stream.account.fenced(epoch, now);
            stream.depose();
        });
    }
}
