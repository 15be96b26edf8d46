//! Moving a stream to another writer on the same node, with its role, epoch and frames (docs/adr/0036).
//!
//! The other writer's producer does not fence this one. So the stream is first held, and moves only once nothing that this
//! writer has sent for it can still be committed.

use super::{Writer, WriterProducerState, WriterStage};
use crate::{
    StreamId,
    io::{Now, WriterOutput},
};

impl Writer {
    /// Handles [`WriterInput::Hold`](crate::WriterInput::Hold). A hold belongs to the id, and outlasts leaving and joining.
    pub(super) fn hold(&mut self, id: StreamId, is_held: bool, now: Now) {
        if is_held {
            self.held.insert(id);
        } else {
            self.held.remove(&id);
        }
        self.with(id, now, |_, _| {});
    }

    /// Returns whether the stream is held, and every write of its records has been committed or aborted for good.
    pub fn is_settled(&self, id: StreamId) -> bool {
        // Initialising the current producer has ended the transactions of all earlier ones.
        self.held.contains(&id) && self.producer != WriterProducerState::None && !self.in_flight.contains(&id)
    }

    /// Moves a stream to a new writer without a role. Given this writer's role, the stream continues in its epoch, as
    /// after the loss of both the producer and the relay session. An owner must wait for [`Writer::is_settled`] first.
    pub fn split_off(&mut self, id: StreamId, now: Now) -> Self {
        let mut split = Self::with_streams([], self.random.id());
        split.has_read = self.has_read;
        split.has_marks = self.has_marks;
        split.now = now;
        self.held.remove(&id);
        if let Some(mut stream) = self.take(id) {
            stream.release_holds(now);
            stream.relay_ended(now);
            stream.reporter.changed_writer();
            if let WriterStage::Standby(epoch) | WriterStage::Initialising(epoch) | WriterStage::Owner(epoch) =
                self.stage
            {
                stream.keep_epoch(epoch);
            }
            split.streams.insert(id, stream);
            split.update_commit_interval();
        }
        split
    }

    /// Takes over the streams of a writer that [`Writer::split_off`] has returned. This writer must have the role that
    /// they had, in an epoch that is not above theirs. Its producer and its relay session continue.
    #[doc(hidden)]
    pub fn take_over(&mut self, split: Self, now: Now) -> Vec<WriterOutput> {
        self.now = now;
        for (id, stream) in split.streams {
            self.streams.insert(id, stream);
            self.admit(id, now);
        }
        if split.has_read {
            self.note_first_frames();
        }
        self.request_lookups(now);
        std::mem::take(&mut self.outputs)
    }
}
