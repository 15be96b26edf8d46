//! Quarantine: a stream that cannot be written is isolated, so that it does not affect the others.
//!
//! It continues to read, merge, relay and retain. After its own backoff, its topic is looked up again. If that is
//! readable, the stream writes one small trial batch by itself, and rejoins the others when that commits.
//!
//! The lookup comes first, and not only because it costs the others nothing. A transaction aborted while the topic had
//! no leader may still be open there, and the same producer's next commit would commit it along with the rewritten
//! records (docs/adr/0007). A lookup detects that.

use super::{Writer, WriterProducerState, WriterStage};
use crate::{
    StreamId,
    io::{Now, Remedy, StreamTopicState, TopicLookups, WriterFailure, WriterOutput},
};

impl Writer {
    /// Requests a topic lookup for the streams that have had none since they joined or were refused.
    pub(super) fn request_lookups(&mut self, now: Now) {
        if self.producer == WriterProducerState::None || !matches!(self.stage, WriterStage::Owner(_)) {
            return;
        }
        let due = self.excluded.due(now.ms());
        let plans: Vec<_> = due.iter().filter_map(|id| self.streams.get(id)?.plan()).collect();
        if !plans.is_empty() {
            self.outputs.push(WriterOutput::Find(plans));
        }
    }

    pub(super) fn handle_lookups(&mut self, lookups: TopicLookups, now: Now) {
        for (id, result) in lookups.streams {
            if self.excluded.finish_lookup(id) {
                self.apply_lookup(id, result, now);
            }
        }
    }

    /// Resumes the stream from its lookup result, or quarantines it.
    pub(super) fn apply_lookup(&mut self, id: StreamId, result: Result<StreamTopicState, WriterFailure>, now: Now) {
        let found = match result {
            Ok(found) => found,
            Err(failure) => return self.lookup_failed(id, &failure, now),
        };
        let meets = self.standby.is_some();
        let mut must_try = false;
        self.with(id, now, |stream, _| {
            stream.opened(found, now);
            if meets {
                stream.request_hello();
            }
            must_try = stream.reporter.is_quarantined() && stream.has_ready();
        });
        if must_try {
            self.excluded.admit(id);
        } else {
            self.rejoin_shared_batches(id, now);
        }
    }

    fn lookup_failed(&mut self, id: StreamId, failure: &WriterFailure, now: Now) {
        if failure.remedy == Remedy::Reopen {
            if !self.has_others() {
                // With no other streams, reinitialising the producer disturbs nothing.
                self.with(id, now, |stream, _| stream.reporter.cannot_write(failure, now));
                self.close_producer();
                return self.lost(Remedy::Wait, now);
            }
            self.excluded.note_hidden(id, now.ms());
        }
        self.quarantine(id, failure, now);
    }

    /// Quarantines a stream that Kafka refuses. A writer's only stream uses the writer's shorter backoff.
    pub(super) fn quarantine(&mut self, id: StreamId, failure: &WriterFailure, now: Now) {
        let chance = self.random.unit();
        let has_others = self.has_others();
        let backoff = self.excluded.backoff(id);
        let until_ms = match failure.remedy {
            _ if has_others => backoff.refused(now.ms(), chance),
            Remedy::Operator => backoff.lost(Remedy::Operator, now.ms(), chance),
            _ => backoff.lost(Remedy::Wait, now.ms(), chance),
        };
        self.excluded.back_off(id, until_ms);
        self.with(id, now, |stream, _| stream.reporter.quarantine(failure, has_others, now));
    }

    /// Retries a refused stream at once under its new configuration, which may have removed the cause.
    pub(super) fn retry_failed(&mut self, id: StreamId, now: Now) {
        if self.excluded.contains(id) {
            self.with(id, now, |stream, _| stream.reporter.forget_refusal(now));
            self.excluded.end_backoff(id);
            self.request_lookups(now);
        }
    }

    /// Returns a stream to the shared batches, as the producer may write to its topic.
    pub(super) fn rejoin_shared_batches(&mut self, id: StreamId, now: Now) {
        self.excluded.remove(id);
        self.with(id, now, |stream, _| stream.reporter.delivers_again(now));
    }

    /// Returns whether a stream that cannot be written would affect other streams.
    pub(super) fn has_others(&self) -> bool {
        self.streams.len() > 1
    }
}
