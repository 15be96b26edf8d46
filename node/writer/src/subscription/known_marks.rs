//! The latest marks of this node's connection. They outlast a change of role, as the connection does.

use twinfeed_dedup::{Confirmation, Mark};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct KnownMarks {
    pub(crate) subscribed: Option<(u64, Confirmation)>,
    pub(crate) alive_ms: Option<u64>,
}

impl KnownMarks {
    pub(crate) fn note(&mut self, mark: Mark) {
        match mark {
            Mark::Subscribed { at_ms, confirmation } => self.subscribed = Some((at_ms, confirmation)),
            Mark::Alive { at_ms } => self.alive_ms = self.alive_ms.max(Some(at_ms)),
            _ => {}
        }
    }

    pub(crate) fn subscribed_mark(self) -> Option<Mark> {
        self.subscribed.map(|(at_ms, confirmation)| Mark::Subscribed { at_ms, confirmation })
    }

    pub(crate) fn marks(self) -> impl Iterator<Item = Mark> {
        self.subscribed_mark().into_iter().chain(self.alive_ms.map(|at_ms| Mark::Alive { at_ms }))
    }

    /// Returns whether a subscription that delivers live data has all its channels by now.
    pub(crate) fn has_all_channels(self, now_ms: u64) -> bool {
        self.subscribed.is_some_and(|(at_ms, confirmation)| {
            confirmation != Confirmation::SeveralRequests || now_ms >= at_ms + confirmation.allowance_ms()
        })
    }
}
