//! Adding streams to a running writer, reconfiguring them, and removing them.
//!
//! A stream that joins an owner needs no new producer: its previous writer has released it, or is fenced. Its topic is
//! looked up while the current producer continues, and until then the stream retains its frames, as in a takeover.

use super::{Writer, WriterStage};
use crate::{
    StreamId,
    io::{AssignedRole, Now, WriterOutput},
    settings::StreamConfig,
    stream::WriterStream,
};

impl Writer {
    pub(super) fn join(&mut self, settings: StreamConfig, now: Now) {
        let id = settings.stream;
        let stream = self.streams.entry(id).or_insert_with(|| Box::new(WriterStream::new(settings)));
        if self.has_marks {
            stream.expect_marks();
        }
        self.admit(id, now);
    }

    /// Gives a stream that has just been added the writer's role.
    pub(super) fn admit(&mut self, id: StreamId, now: Now) {
        self.update_commit_interval();
        let assigned = match self.stage {
            WriterStage::Fenced => return,
            WriterStage::Standby(epoch) => AssignedRole::Standby { epoch },
            WriterStage::Initialising(epoch) | WriterStage::Owner(epoch) => AssignedRole::Owner { epoch },
        };
        if matches!(assigned, AssignedRole::Owner { .. }) {
            self.excluded.expect(id);
        }
        let has_owner = self.has_owner;
        self.with(id, now, |stream, random| {
            stream.assume(assigned, random, now);
            if has_owner {
                stream.owner_connected(false);
            }
        });
    }

    pub(super) fn configure(&mut self, settings: StreamConfig, now: Now) {
        let id = settings.stream;
        self.with(id, now, |stream, _| stream.configure(settings, now));
        self.retry_failed(id, now);
        self.update_commit_interval();
    }

    pub(super) fn revise(&mut self, settings: StreamConfig, now: Now) {
        let id = settings.stream;
        let is_new = self.stream(id).is_some_and(|stream| stream.config().revision != settings.revision);
        self.with(id, now, |stream, _| stream.revise(settings, now));
        if is_new {
            self.retry_failed(id, now);
        }
    }

    /// Changes a stream's topic. A lookup of the former topic that is still in progress is ignored.
    pub(super) fn retarget(&mut self, id: StreamId, topic: String, now: Now) {
        if matches!(self.stage, WriterStage::Initialising(_) | WriterStage::Owner(_)) && self.streams.contains_key(&id)
        {
            self.excluded.remove(id);
            self.excluded.expect(id);
        }
        self.with(id, now, |stream, _| stream.retarget(topic));
        self.request_lookups(now);
    }

    pub(super) fn leave(&mut self, id: StreamId, at_once: bool, now: Now) {
        if at_once {
            self.remove(id, now);
        } else {
            self.with(id, now, |stream, _| stream.leave(now));
        }
    }

    /// Removes a stream that has nothing pending, or whose pending messages are abandoned.
    pub(super) fn remove(&mut self, id: StreamId, now: Now) {
        if let Some(mut stream) = self.take(id) {
            stream.end_ownership(now);
            self.outputs.append(&mut stream.outputs);
            self.outputs.push(WriterOutput::Left(id));
        }
    }

    pub(super) fn take(&mut self, id: StreamId) -> Option<Box<WriterStream>> {
        let stream = self.streams.remove(&id)?;
        self.ready.remove(&id);
        self.excluded.forget(id);
        self.update_commit_interval();
        Some(stream)
    }

    pub(super) fn update_commit_interval(&mut self) {
        self.asked_interval_us = self.streams.values().filter_map(|stream| stream.commit_interval_us()).min();
    }
}
