//! The merge's interface for a caller that spills a backlog to disk (docs/adr/0031). Records keep their sequences and
//! their order, and nothing is acknowledged before it is committed, so the relay protocol is unaffected.

use super::Merge;
use crate::Frame;

impl<P> Merge<P> {
    /// Returns the frames waiting in memory after this sequence, each with its sequence.
    pub fn waiting_after(&self, sequence: u64) -> impl Iterator<Item = (u64, &Frame<P>)> {
        self.queue.waiting_after(sequence)
    }

    /// Evicts the oldest frame in memory if the caller has a copy, that is, up to sequence `through`; returns whether it did.
    pub fn evict(&mut self, through: u64) -> bool {
        self.queue.evict(through)
    }

    /// Returns the sequence of the evicted record that must be restored before the next batch.
    pub fn awaited(&self) -> Option<u64> {
        self.queue.awaited()
    }

    /// Restores the evicted records up to sequence `through` from `frames`, which must be in ascending order. Returns how
    /// many were missing: their sequences become holes and their messages a gap. Records up to `through` no longer count
    /// as held bytes and are not evicted again.
    pub fn restore(&mut self, through: u64, frames: impl Iterator<Item = (u64, Frame<P>)>) -> u64 {
        self.queue.restore(through, frames)
    }

    /// Returns the last sequence that is known to be committed.
    pub fn committed_through(&self) -> u64 {
        self.queue.committed()
    }
}
