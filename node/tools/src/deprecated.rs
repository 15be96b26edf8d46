//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

pub(crate) mod tools_feed {
    #[deprecated(note = "renamed to `ConnectionMessageArgs`")]
    pub type Manners = crate::feed::ConnectionMessageArgs;
    #[deprecated(note = "renamed to `RatePeriod`")]
    pub type Spell = crate::feed::RatePeriod;
}

pub(crate) mod tools_own_message {
    #[deprecated(note = "renamed to `OwnMessageKind`")]
    pub use crate::own_message::OwnMessageKind as Occasion;
}

pub(crate) mod tools_tls {
    #[deprecated(note = "renamed to `CertificateOutputArgs`")]
    pub type Place = crate::tls::CertificateOutputArgs;
}
