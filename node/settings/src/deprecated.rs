//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

pub(crate) mod config {
    #[deprecated(note = "renamed to `MetricsAccess`")]
    pub use crate::MetricsAccess as MetricsFor;
    #[deprecated(note = "renamed to `IssuerConfig`")]
    pub type IssuerAt = crate::IssuerConfig;
    #[deprecated(note = "renamed to `LoadedConfig`")]
    pub type Loaded = crate::LoadedConfig;
}
