//! The writer's interface for marks and completeness.

use super::Writer;
use crate::{
    Fact, Now, Output, Relayed, StreamId,
    completeness::{BatchCompleteness, ReportedGap},
    frame::Frame,
};

impl Writer {
    /// Declares that this node's connections supply [`Fact::Marked`]. Otherwise a connection is presumed to be alive when
    /// a frame is read, and a loss on a half-open connection or behind a paused process can lie outside its gap.
    #[must_use]
    pub fn with_marks(mut self) -> Self {
        self.has_marks = true;
        for stream in self.streams.values_mut() {
            stream.expect_marks();
        }
        self
    }

    /// Applies a change that tests the ledger to the streams that this writer has now.
    #[cfg(feature = "faults")]
    pub fn experiment(&mut self, experiment: twinfeed_dedup::Experiment) {
        for stream in self.streams.values_mut() {
            stream.experiment(experiment);
        }
    }

    /// Processes a fact like [`Writer::step`].
    pub fn learn(&mut self, fact: Fact, now: Now) -> Vec<Output> {
        self.now = now;
        match fact {
            Fact::Marked { stream, subscription, mark } => {
                self.with(stream, now, |stream, _| stream.marked(subscription, mark, now));
            }
            Fact::Relayed { stream, body } => {
                self.with(stream, now, |stream, _| stream.receive_ledger_message(&body, now))
            }
            Fact::TopicCompleteThrough { stream, at_ms } => {
                self.with(stream, now, |stream, _| stream.topic_is_complete_through(at_ms));
            }
            Fact::RecordsAfterHole { stream, records } => {
                self.with(stream, now, |stream, _| stream.after_hole = records)
            }
            Fact::NamesAdded { stream, names } => self.with(stream, now, |stream, _| stream.names_added(&names)),
            Fact::EventTimes { stream, reader } => self.with(stream, now, |stream, _| stream.event_times = reader),
            Fact::AnnounceCompleteness(stream) => self.with(stream, now, |stream, _| stream.announce_completeness(now)),
            Fact::Archived { stream, frames, filled } => {
                self.with(stream, now, |stream, _| stream.archived(frames, &filled))
            }
            Fact::Backfilled { stream, from_ms, to_ms, written, message } => {
                self.with(stream, now, |stream, _| stream.reporter.backfilled((from_ms, to_ms), written, message, now));
            }
        }
        std::mem::take(&mut self.outputs)
    }

    /// Like [`Writer::next_message`], including the messages of the ledger.
    pub fn next_relayed(&mut self) -> Option<Relayed> {
        while let Some(id) = self.relay_queue.next() {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let ledger = stream.next_ledger_message(self.now).map(|body| Relayed::Ledger(id, body));
            if let Some(relayed) = ledger.or_else(|| stream.next_message().map(Relayed::Message)) {
                self.relay_queue.add(id);
                return Some(relayed);
            }
        }
        None
    }

    /// Takes the connections that should send a ping, by stream and subscription. Call it after each tick.
    pub fn take_ping_requests(&mut self) -> Vec<(StreamId, u64)> {
        std::mem::take(&mut self.ping_requests)
    }

    /// Returns what the stream's records in the latest [`Output::Write`] say about completeness.
    pub fn batch_completeness(&self, stream: StreamId) -> Option<&BatchCompleteness> {
        Some(self.streams.get(&stream)?.reporter.gaps.batch())
    }

    /// Returns the stream's gaps and withdrawals that wait for a record to carry them.
    pub fn unsent_gaps(&self, stream: StreamId) -> Vec<ReportedGap> {
        self.streams.get(&stream).map(|stream| stream.reporter.gaps.unsent().collect()).unwrap_or_default()
    }

    /// Returns whether an owner has committed, or dropped, every message of [`Fact::Archived`].
    pub fn has_written_archived(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_some_and(|stream| stream.has_written_archived())
    }

    /// Returns whether an owner has recently accepted a message that equals this frame.
    pub fn knows(&self, stream: StreamId, frame: &Frame) -> bool {
        self.streams.get(&stream).is_some_and(|stream| stream.knows(frame))
    }

    /// Returns the time through which the stream is complete or its gaps are reported, in Unix ms; on an owner.
    pub fn complete_through_ms(&self, stream: StreamId) -> Option<u64> {
        self.streams.get(&stream)?.complete_through_ms(self.now)
    }
}
