//! Gap detection: time ranges that no subscription covered, and sequence numbers that are missing.

pub(crate) mod coverage;
pub(crate) mod sequence;
