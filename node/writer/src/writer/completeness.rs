//! The writer's interface for marks and completeness.

use super::Writer;
use crate::{Fact, Now, Output, Relayed, StreamId, completeness::BatchCompleteness};

impl Writer {
    /// Declares that this node's connections supply [`Fact::Marked`].
    #[must_use]
    pub fn with_marks(self) -> Self {
        self
    }

    /// Processes a fact like [`Writer::step`].
    pub fn learn(&mut self, _fact: Fact, _now: Now) -> Vec<Output> {
        Vec::new()
    }

    /// Like [`Writer::next_message`], including the messages of the ledger.
    pub fn next_relayed(&mut self) -> Option<Relayed> {
        self.next_message().map(Relayed::Message)
    }

    /// Takes the connections that should send a ping, by stream and subscription. Call it after each tick.
    pub fn take_ping_requests(&mut self) -> Vec<(StreamId, u64)> {
        Vec::new()
    }

    /// Returns what the stream's records in the latest [`Output::Write`] say about completeness.
    pub fn batch_completeness(&self, _stream: StreamId) -> Option<&BatchCompleteness> {
        None
    }

    /// Returns the time through which the stream is complete or its gaps are reported, in Unix ms; on an owner.
    pub fn complete_through_ms(&self, _stream: StreamId) -> Option<u64> {
        None
    }
}
