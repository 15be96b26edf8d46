//! A stream that cannot be written harms no other: it is set apart.
//!
//! It reads, merges, relays and retains on. After a pause of its own, which grows, its topic is looked at again; can it be read, the
//! stream writes one small batch alone, and is back among the others when that is committed. The look comes first not only because it
//! costs the others nothing: what Kafka has undone in a topic without a leader may be open there still, and the next commit of the same
//! producer would commit it beside what is written again (docs/adr/0007). A look finds that.

use super::{Producer, Stage, Writer};
use crate::{
    StreamId,
    port::{Failure, InTopic, Now, Opened, Output, Remedy},
};

impl Writer {
    /// Asks what the topics hold of streams that nobody has looked at since they came, or since they were refused.
    pub(super) fn find(&mut self, now: Now) {
        if self.producer == Producer::None || !matches!(self.stage, Stage::Owning(_)) {
            return;
        }
        let due = self.outsiders.due(now.ms());
        let plans: Vec<_> = due.iter().filter_map(|id| self.streams.get(id)?.plan()).collect();
        if !plans.is_empty() {
            self.outputs.push(Output::Find(plans));
        }
    }

    pub(super) fn found(&mut self, found: Opened, now: Now) {
        for (id, result) in found.streams {
            if self.outsiders.was_looked_at(id) {
                self.take_up(id, result, now);
            }
        }
    }

    /// The stream goes on from what its topic holds, or is set apart.
    pub(super) fn take_up(&mut self, id: StreamId, result: Result<InTopic, Failure>, now: Now) {
        let found = match result {
            Ok(found) => found,
            Err(failure) => return self.cannot_be_looked_at(id, &failure, now),
        };
        let (meets, mut must_try) = (self.standby.is_some(), false);
        self.with(id, now, |stream, _| {
            stream.opened(found, now);
            if meets {
                stream.ask_who();
            }
            must_try = stream.account.is_apart() && stream.has_ready();
        });
        if must_try {
            self.outsiders.admit(id);
        } else {
            self.join_others(id, now);
        }
    }

    fn cannot_be_looked_at(&mut self, id: StreamId, failure: &Failure, now: Now) {
        if failure.remedy == Remedy::Reopen {
            if !self.has_others() {
                // An opening disturbs nobody.
                self.with(id, now, |stream, _| stream.account.cannot_write(failure, now));
                self.close_producer();
                return self.lost(Remedy::Wait, now);
            }
            self.outsiders.is_hidden(id, now.ms());
        }
        self.set_apart(id, failure, now);
    }

    /// Kafka refuses it. Without others it waits no longer than its writer would.
    pub(super) fn set_apart(&mut self, id: StreamId, failure: &Failure, now: Now) {
        let (chance, has_others) = (self.entropy.unit(), self.has_others());
        let pace = self.outsiders.pace(id);
        let until_ms = match failure.remedy {
            _ if has_others => pace.refused(now.ms(), chance),
            Remedy::Operator => pace.lost(Remedy::Operator, now.ms(), chance),
            _ => pace.lost(Remedy::Wait, now.ms(), chance),
        };
        self.outsiders.rest(id, until_ms);
        self.with(id, now, |stream, _| stream.account.set_apart(failure, has_others, now));
    }

    /// The producer may write to its topic.
    pub(super) fn join_others(&mut self, id: StreamId, now: Now) {
        self.outsiders.remove(id);
        self.with(id, now, |stream, _| stream.account.delivers_again(now));
    }

    /// Whether somebody would be harmed by a stream that cannot be written.
    pub(super) fn has_others(&self) -> bool {
        self.streams.len() > 1
    }
}
