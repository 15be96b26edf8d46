//! What all parts of a node need at run time: the clocks (`clock`), a channel that is bounded in bytes (`queue`), supervised
//! background jobs (`supervise`), the fault points of tests (`faults`), and the description of an error's root cause (`cause`).
#![forbid(unsafe_code)]

pub mod cause;
pub mod clock;
mod deprecated;
pub mod faults;
pub mod queue;
pub mod supervise;
