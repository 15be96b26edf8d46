//! Released items that have since been renamed or replaced. The daemon uses none of them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.
#![allow(deprecated, reason = "these items are made of each other")]

mod adapters;
mod types;

pub(crate) use adapters::Released;
pub use types::{BackfillRange, Fact, Input, OrderSettings, Output, RelayMessage, Relayed, StreamSettings};

pub(crate) mod frame {
    pub use super::types::FeedEvent;
}

#[deprecated(note = "renamed to `AssignedRole`")]
pub use crate::AssignedRole as Assigned;
#[deprecated(note = "renamed to `ProducerInitError`")]
pub use crate::ProducerInitError as OpenError;
#[deprecated(note = "renamed to `RelayMessage`")]
pub use crate::RelayMessage as Message;
#[deprecated(note = "renamed to `SpillRequest`")]
pub use crate::SpillRequest as SpillOrder;
#[deprecated(note = "renamed to `SpillResult`")]
pub use crate::SpillResult as SpillNews;
#[deprecated(note = "renamed to `CommittedBatch`")]
pub type Committed = crate::CommittedBatch;
#[deprecated(note = "renamed to `WriterFailure`")]
pub type Failure = crate::WriterFailure;
#[deprecated(note = "renamed to `StreamTopicState`")]
pub type InTopic = crate::StreamTopicState;
#[deprecated(note = "renamed to `ConnectionSnapshot`")]
pub type LineSight = crate::ConnectionSnapshot;
#[deprecated(note = "renamed to `BackfillRange`")]
pub type Numbers = crate::BackfillRange;
#[deprecated(note = "renamed to `TopicLookups`")]
pub type Opened = crate::TopicLookups;
#[deprecated(note = "renamed to `InitPlan`")]
pub type Plan = crate::InitPlan;
#[deprecated(note = "renamed to `StreamSettings`")]
pub type Settings = crate::StreamSettings;
#[deprecated(note = "renamed to `TickSnapshot`")]
pub type Sight = crate::TickSnapshot;
#[deprecated(note = "renamed to `LookupPlan`")]
pub type StreamPlan = crate::LookupPlan;
#[deprecated(note = "renamed to `SkippedMessages`")]
pub type Unwritten = crate::SkippedMessages;

pub(crate) mod comparison {
    #[deprecated(note = "renamed to `SampleSelection`")]
    pub use crate::comparison::SampleSelection as Chosen;
}

pub(crate) mod report {
    #[deprecated(note = "renamed to `ConnectionCounters`")]
    pub type Brought = crate::report::ConnectionCounters;
    #[deprecated(note = "renamed to `SubscriptionStats`")]
    pub type Lines = crate::report::SubscriptionStats;
    #[deprecated(note = "renamed to `LocalCounters`")]
    pub use crate::report::LocalCounters as OwnTally;
    #[deprecated(note = "renamed to `LocalSecondaryReport`")]
    pub type StandIn = crate::report::LocalSecondaryReport;
    #[deprecated(note = "renamed to `TakeoverReport`")]
    pub type Takeover = crate::report::TakeoverReport;
    #[deprecated(note = "renamed to `StreamCounters`")]
    pub type Tally = crate::report::StreamCounters;
}

impl crate::event::Event {
    #[deprecated(note = "renamed to `reports_loss`")]
    pub fn says_loss(&self) -> bool {
        self.reports_loss()
    }

    #[deprecated(note = "renamed to `concerns_consumers`")]
    pub fn is_of_missing(&self) -> bool {
        self.concerns_consumers()
    }
}

impl crate::report::WriterReport {
    #[deprecated(note = "renamed to `local_secondary_covers`")]
    pub fn stand_in_covers(&self) -> bool {
        self.local_secondary_covers()
    }
}

impl crate::Writer {
    #[deprecated(note = "renamed to `flush_at_us`")]
    pub fn cut_at_us(&self) -> Option<u64> {
        self.flush_at_us()
    }

    #[deprecated(note = "renamed to `next_for_second_standby`")]
    pub fn next_for_reserve(&mut self, now: crate::Now) -> Option<crate::RelayMessage> {
        self.next_for_second_standby(now)
    }

    #[deprecated(note = "renamed to `accepts_standby`")]
    pub fn welcomes_standby(&self, epoch: crate::Epoch) -> bool {
        self.accepts_standby(epoch)
    }

    #[deprecated(note = "renamed to `accepts_owner`")]
    pub fn welcomes_owner(&self, epoch: crate::Epoch) -> bool {
        self.accepts_owner(epoch)
    }
}
