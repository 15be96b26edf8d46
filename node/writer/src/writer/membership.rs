//! Adding streams to a running writer, reconfiguring them, and removing them.
//!
//! A stream that joins an owner needs no new producer: its previous writer has released it, or is fenced. Its topic is
//! looked up while the current producer continues, and until then the stream retains its frames, as in a takeover.

use super::{Stage, Writer};
use crate::{
    StreamId,
    port::{Assigned, Now, Output},
    settings::Settings,
    stream::Stream,
};

impl Writer {
    pub(super) fn join(&mut self, settings: Settings, now: Now) {
        let id = settings.stream;
        self.streams.entry(id).or_insert_with(|| Box::new(Stream::new(settings)));
        self.look_at_intervals();
        let assigned = match self.stage {
            Stage::Deposed => return,
            Stage::Standing(epoch) => Assigned::Standby { epoch },
            Stage::Opening(epoch) | Stage::Owning(epoch) => Assigned::Owner { epoch },
        };
        if matches!(assigned, Assigned::Owner { .. }) {
            self.outsiders.expect(id);
        }
        let has_owner = self.has_owner;
        self.with(id, now, |stream, entropy| {
            stream.assume(assigned, entropy, now);
            if has_owner {
                stream.owner_connected(false);
            }
        });
    }

    pub(super) fn configure(&mut self, settings: Settings, now: Now) {
        self.with(settings.stream, now, |stream, _| stream.configure(settings, now));
        self.look_at_intervals();
    }

    /// Changes a stream's topic. A lookup of the former topic that is still in progress is ignored.
    pub(super) fn retarget(&mut self, id: StreamId, topic: String, now: Now) {
        if matches!(self.stage, Stage::Opening(_) | Stage::Owning(_)) && self.streams.contains_key(&id) {
            self.outsiders.remove(id);
            self.outsiders.expect(id);
        }
        self.with(id, now, |stream, _| stream.retarget(topic));
        self.find(now);
    }

    pub(super) fn leave(&mut self, id: StreamId, at_once: bool, now: Now) {
        if at_once {
            self.remove(id);
        } else {
            self.with(id, now, |stream, _| stream.leave(now));
        }
    }

    /// Removes a stream that has nothing pending, or whose pending messages are abandoned.
    pub(super) fn remove(&mut self, id: StreamId) {
        if self.streams.remove(&id).is_some() {
            self.ready.remove(&id);
            self.outsiders.forget(id);
            self.look_at_intervals();
            self.outputs.push(Output::Left(id));
        }
    }

    fn look_at_intervals(&mut self) {
        self.asked_interval_us = self.streams.values().filter_map(|stream| stream.commit_interval_us()).min();
    }
}
