//! Released public items that have since been renamed or replaced. The daemon uses none of them.
#![allow(deprecated, reason = "these items are made of each other")]

mod archive;
mod events;
mod pages;

use std::time::Duration;

pub use archive::{Archive, ArchiveQuery, backfill};
pub(crate) use events::ReleasedSender;
pub use events::{SessionEvent, inbox};

#[deprecated(note = "renamed to `DialLimiter`")]
pub use crate::DialLimiter as Hosts;
#[deprecated(note = "renamed to `DialStage`")]
pub use crate::DialStage as Stage;
#[deprecated(note = "renamed to `UpgradeRefusal`")]
pub type Refusal = crate::UpgradeRefusal;

impl crate::Subscription {
    #[deprecated(note = "renamed to `other_subscription`")]
    pub fn twin(&self) -> Self {
        self.other_subscription()
    }
}

impl crate::SessionHandle {
    #[deprecated(note = "renamed to `delay_dials`")]
    pub fn stay_away(&self, wait: Duration) {
        self.delay_dials(wait)
    }
}
