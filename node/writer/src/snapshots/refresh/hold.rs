//! One symbol's messages on both connections, from before its snapshot is requested until that snapshot has a place. Pure.

use twinfeed_dedup::{MessageIdentity, Side};

use crate::{
    fill::SKEW_MS,
    frame::Frame,
    reader::{Reader, TextReader},
    snapshots::{
        books::BookSink,
        places::{Unplaced, places},
    },
};

#[derive(Debug, Default)]
pub(super) struct Hold {
    pub(super) number: u64,
    pub(super) began_ms: u64,
    /// The hold began only when the snapshot arrived, so later updates may have been passed on.
    pub(super) is_late: bool,
    pub(super) own: Vec<Frame>,
    /// When the last of the own frames arrived.
    pub(super) own_ms: Option<u64>,
    /// The further connection's frames, from the first snapshot on.
    pub(super) further: Vec<Frame>,
    pub(super) snapshots: usize,
    pub(super) snapshot_ms: u64,
    /// The size of all frames except the snapshots.
    pub(super) bytes: usize,
}

/// How messages are compared.
pub(super) struct Comparison<'a> {
    pub(super) is_snapshot: &'a Reader<bool>,
    pub(super) identity: &'a MessageIdentity,
    pub(super) symbol: Option<&'a TextReader>,
}

impl Hold {
    /// If no update has followed the snapshots, returns the times after which the own and the further connection must have
    /// answered a ping. Those answers show that the snapshots have all of the held updates, and no later update.
    pub(super) fn proofs_needed_ms(&self) -> Option<[u64; 2]> {
        let last_update_ms = self.own_ms.or(self.is_late.then_some(self.began_ms));
        let further_ms = last_update_ms.map_or(0, |at_ms| at_ms + SKEW_MS).max(self.snapshot_ms);
        (self.snapshots > 0 && self.snapshots == self.further.len()).then_some([self.snapshot_ms, further_ms])
    }

    /// Returns each snapshot with the position of the own frame that follows it. `alive_ms` has both connections' last proofs.
    pub(super) fn places(
        &self,
        comparison: &Comparison<'_>,
        alive_ms: [u64; 2],
        sink: &impl BookSink,
    ) -> Result<Vec<(usize, Frame)>, Unplaced> {
        let Comparison { is_snapshot, identity, symbol } = *comparison;
        if self.is_late && self.further.iter().any(|frame| !is_snapshot.read(&frame.payload) && sink.has(frame)) {
            return Err(Unplaced::TooLate);
        }
        match self.proofs_needed_ms() {
            Some([own_ms, further_ms]) if alive_ms[0] > own_ms && alive_ms[1] > further_ms => {
                Ok(self.further.iter().map(|snapshot| (self.own.len(), snapshot.clone())).collect())
            }
            Some(_) => Err(Unplaced::NoUpdates),
            None => places(&self.further, &self.own, is_snapshot, identity, symbol),
        }
    }

    /// Passes on the held frames, with each snapshot at its place. Returns whether all snapshots were written.
    pub(super) fn end(self, places: Vec<(usize, Frame)>, sink: &mut impl BookSink) -> bool {
        let (mut own, mut passed, mut are_written) = (self.own.into_iter(), 0, true);
        for (position, snapshot) in places {
            sink.pass(own.by_ref().take(position - passed).collect());
            passed = position;
            are_written &= sink.insert(Side::Own, snapshot);
        }
        sink.pass(own.collect());
        are_written
    }
}
