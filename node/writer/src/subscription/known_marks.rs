//! The latest marks of this node's connection. They outlast a change of role, as the connection does.

use twinfeed_dedup::{Confirmation, Mark};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct KnownMarks {
    pub(crate) subscribed: Option<(u64, Confirmation)>,
    pub(crate) alive_ms: Option<u64>,
    pub(crate) ignores_pings: bool,
    /// How often the refused symbols have changed. A standby sends them with its marks.
    pub(crate) refusal_changes: u32,
}

impl KnownMarks {
    pub(crate) fn note(&mut self, mark: Mark) {
        match mark {
            Mark::Subscribed { at_ms, confirmation } => self.subscribed = Some((at_ms, confirmation)),
            Mark::Alive { at_ms } => self.alive_ms = self.alive_ms.max(Some(at_ms)),
            Mark::AnswersPings(answers) => self.ignores_pings = !answers,
            _ => {}
        }
    }

    pub(crate) fn subscribed_mark(self) -> Option<Mark> {
        self.subscribed.map(|(at_ms, confirmation)| Mark::Subscribed { at_ms, confirmation })
    }

    pub(crate) fn marks(self) -> impl Iterator<Item = Mark> {
        self.subscribed_mark().into_iter().chain(self.alive_ms.map(|at_ms| Mark::Alive { at_ms }))
    }

    /// Returns whether the subscription has been alive after its allowance, so that it has all its channels.
    pub(crate) fn has_all_channels(self) -> bool {
        self.subscribed.is_some_and(|(at_ms, confirmation)| self.alive_ms >= Some(at_ms + confirmation.allowance_ms()))
    }

    /// Returns whether a ping that is sent now would show that.
    pub(crate) fn awaits_proof(self, now_ms: u64) -> bool {
        !self.has_all_channels() && Self { alive_ms: Some(now_ms), ..self }.has_all_channels()
    }
}
