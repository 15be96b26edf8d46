//! Experiments that test the ledger: removing one of its rules, and making the merge's decisions at random.
//!
//! Without the feature `faults`, no guess is ever made.

use super::Merge;
use super::joins::{Alignment, ReferenceSource};
use crate::Side;
use crate::alignment::CleanCut;
use crate::probation::Trust;

impl<P> Merge<P> {
    /// Applies a change that tests the ledger.
    #[cfg(feature = "faults")]
    pub fn experiment(&mut self, experiment: crate::Experiment) {
        self.ledger.set_bug(experiment.bug);
        self.guess_seed = experiment.guess_seed;
    }

    /// Returns a random number below `choices` if this merge is to guess at random, which only an experiment asks for.
    #[inline]
    pub(super) fn guess(&self, choices: usize) -> Option<usize> {
        let seed = self.guess_seed.filter(|_| cfg!(feature = "faults"))?;
        let [own, standby] = self.counts.received;
        let state =
            [self.now_ms, own, standby, self.counts.accepted, self.counts.discarded.iter().sum(), choices as u64];
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed(state.map(u64::to_le_bytes).as_flattened(), seed);
        Some(hash as usize % choices)
    }

    /// Returns a random alignment now and then, for an experiment.
    pub(super) fn guess_alignment(&self, side: Side) -> Option<Alignment> {
        let with = self.compare_with(side, ReferenceSource::Other).filter(|_| self.guess(5) == Some(0))?;
        let cut = CleanCut { ring: self.guess(with.reference.len() + 1)?, joiner: self.guess(with.joiner.len() + 1)? };
        let trust = if self.guess(3) == Some(0) { Trust::assumed() } else { Trust::Matched };
        Some(Alignment { trust, is_live: self.guess(7)? < 3, ..with.at(cut) })
    }
}
