//! The tests of the merge through its public interface.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod delivery;
mod distinct;
mod frame_order;
mod guarantees;
mod held_copies;
mod lag_detection;
mod second_standby;
