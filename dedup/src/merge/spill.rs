//! What a merge offers to a caller that keeps a backlog outside of memory (docs/adr/0031). Records keep their sequences and their
//! order, and nothing is acknowledged before it is in the topic: the protocol does not know of it.

use super::Merge;
use crate::Frame;

impl<P> Merge<P> {
    /// What waits in memory behind this sequence, with the sequence of each.
    pub fn waiting_after(&self, sequence: u64) -> impl Iterator<Item = (u64, &Frame<P>)> {
        self.queue.waiting_after(sequence)
    }

    /// Lets go of the oldest frame in memory, if the caller, who has copies `through` this sequence, has one; returns whether it did.
    pub fn evict(&mut self, through: u64) -> bool {
        self.queue.evict(through)
    }

    /// The sequence of the evicted record without which nothing more can be cut.
    pub fn awaited(&self) -> Option<u64> {
        self.queue.awaited()
    }

    /// Takes back what was evicted, `through` this sequence, out of these frames by ascending sequence. Returns how many were not among
    /// them: their sequences become holes, their messages a gap. Nothing up to that sequence counts as held any more, or is evicted again.
    pub fn restore(&mut self, through: u64, frames: impl Iterator<Item = (u64, Frame<P>)>) -> u64 {
        self.queue.restore(through, frames)
    }

    /// The last sequence that is known to be in the topic.
    pub fn committed_through(&self) -> u64 {
        self.queue.committed()
    }
}
