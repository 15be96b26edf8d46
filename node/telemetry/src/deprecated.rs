//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

pub(crate) mod telemetry {
    #[deprecated(note = "renamed to `CompatNames`")]
    pub use crate::CompatNames as Dialect;
}

pub(crate) mod telemetry_repeats {
    #[deprecated(note = "renamed to `report_periodically`")]
    pub use crate::repeats::report_periodically as keep;
}

pub(crate) mod telemetry_summary {
    #[deprecated(note = "renamed to `log_periodically`")]
    pub use crate::summary::log_periodically as keep;
}

impl crate::Metrics {
    #[deprecated(note = "renamed to `with_compat`")]
    pub fn speaking(node_name: &str, version: &str, dialects: &[crate::CompatNames]) -> Self {
        Self::with_compat(node_name, version, dialects)
    }
}

impl crate::traces::Span {
    #[deprecated(note = "renamed to `producer_init`")]
    pub fn opening(writer: &impl ToString, epoch: u64, streams: usize, is_again: bool) -> Self {
        Self::producer_init(writer, epoch, streams, is_again)
    }
}
