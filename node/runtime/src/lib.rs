//! What all parts of a node need at run time: the clocks, a channel that is bounded in bytes, supervised background jobs,
//! the fault points of tests, and the description of an error's root cause.
#![forbid(unsafe_code)]

pub mod cause;
pub mod clock;
mod deprecated;
pub mod faults;
pub mod queue;
pub mod supervise;
