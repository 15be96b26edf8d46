//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use std::{collections::BTreeMap, sync::Arc};

pub(crate) mod access {
    #[deprecated(note = "renamed to `AuthMethod`")]
    pub use crate::access::AuthMethod as KnownBy;
    #[deprecated(note = "renamed to `RequiredPermission`")]
    pub use crate::access::RequiredPermission as Needs;
    #[deprecated(note = "renamed to `RateLimiter`")]
    pub type Allowances = crate::access::RateLimiter;
    #[deprecated(note = "renamed to `Authenticator`")]
    pub type Gate = crate::access::Authenticator;
    #[deprecated(note = "renamed to `AdminMethod`")]
    pub type Method = crate::access::AdminMethod;
    #[deprecated(note = "renamed to `PresentedCredentials`")]
    pub use crate::access::PresentedCredentials as Shown;
}

pub(crate) mod control {
    #[deprecated(note = "renamed to `second_standby_changes`")]
    pub use crate::control::second_standby_changes as reserves;
    #[deprecated(note = "renamed to `SecondStandbyChange`")]
    pub type Reserve = crate::control::SecondStandbyChange;
}

pub(crate) mod coordinator {
    #[deprecated(note = "renamed to `CoordinatorHandle`")]
    pub type Handle = crate::coordinator::CoordinatorHandle;
    #[deprecated(note = "renamed to `PresenceClient`")]
    pub type Local = crate::coordinator::PresenceClient;
    #[deprecated(note = "renamed to `RuntimeWatchdog`")]
    pub use crate::coordinator::RuntimeWatchdog as Pulse;
}

pub(crate) mod events {
    #[deprecated(note = "renamed to `EvictedEvents`")]
    pub type Forgotten = crate::events::EvictedEvents;
}

pub(crate) mod raft {
    #[deprecated(note = "renamed to `ProbeResult`")]
    pub use crate::raft::ProbeResult as Probed;
}

pub(crate) mod relay {
    #[deprecated(note = "renamed to `RelayConnections`")]
    pub type Links = crate::relay::RelayConnections;
    #[deprecated(note = "renamed to `OwnedWriter`")]
    pub type Owned = crate::relay::OwnedWriter;
    #[deprecated(note = "renamed to `OwnerRegistry`")]
    pub type Registry = crate::relay::OwnerRegistry;
    #[deprecated(note = "renamed to `RelayTarget`")]
    pub type Target = crate::relay::RelayTarget;
    #[deprecated(note = "renamed to `EnvelopeCheck`")]
    pub type Accepts = crate::relay::EnvelopeCheck;
}

pub(crate) mod relay_session {
    #[deprecated(note = "renamed to `SessionOffer`")]
    pub use crate::relay_session::SessionOffer as Offer;
    #[deprecated(note = "renamed to `StreamMessage`")]
    pub type Of<M> = crate::relay_session::StreamMessage<M>;
    #[deprecated(note = "renamed to `RelaySession`")]
    pub use crate::relay_session::RelaySession as Session;
}

impl crate::access::Denial {
    #[deprecated(note = "renamed to `is_unknown_token`")]
    pub fn is_of_a_stranger(&self) -> bool {
        self.is_unknown_token()
    }
}

impl crate::access::Authenticator {
    #[deprecated(note = "renamed to `is_configured`")]
    pub fn has_keys(&self) -> bool {
        self.is_configured()
    }

    #[deprecated(note = "renamed to `authenticate`")]
    pub fn identify(
        &self,
        tokens: &BTreeMap<String, twinfeed_model::access::Token>,
        shown: crate::access::PresentedCredentials<'_>,
        now_ms: u64,
    ) -> Result<crate::access::Principal, crate::access::Denial> {
        self.authenticate(tokens, shown, now_ms)
    }
}

impl crate::access::Principal {
    #[deprecated(note = "renamed to `anonymous`")]
    pub fn anybody() -> Self {
        Self::anonymous()
    }

    #[deprecated(note = "renamed to `can_access`")]
    pub fn reaches(&self, connector: &str) -> bool {
        self.can_access(connector)
    }

    #[deprecated(note = "renamed to `check_access`")]
    pub fn may_reach(&self, connector: &str) -> Result<(), crate::access::Denial> {
        self.check_access(connector)
    }

    #[deprecated(note = "renamed to `check_call`")]
    pub fn may_call(&self, method: &crate::access::AdminMethod) -> Result<(), crate::access::Denial> {
        self.check_call(method)
    }
}

impl crate::events::EventLog {
    #[deprecated(note = "renamed to `receive`")]
    pub fn hear(&self, event: twinfeed_model::event::NumberedEvent) {
        self.receive(event)
    }

    #[deprecated(note = "renamed to `next_batch`")]
    pub fn tell(
        &self,
        watermarks: &mut twinfeed_model::event::EventWatermarks,
        bytes_max: usize,
    ) -> Vec<Arc<twinfeed_model::event::NumberedEvent>> {
        self.next_batch(watermarks, bytes_max)
    }

    #[deprecated(note = "renamed to `evicted`")]
    pub fn forgotten(&self) -> crate::events::EvictedEvents {
        self.evicted()
    }
}

impl crate::control::State {
    #[deprecated(note = "renamed to `writer_redundancy`")]
    pub fn reads(&self, writer: &twinfeed_model::connector::Writer) -> twinfeed_model::connector::Redundancy {
        self.writer_redundancy(writer)
    }
}
