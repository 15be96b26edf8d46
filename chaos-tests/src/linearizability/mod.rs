//! Linearizability checker for recorded admin calls: each call must appear to take effect at one instant between its
//! request and its response, on a connector that is created, updated, deleted and read sequentially.
//!
//! Pure: `harness::history` records, and scenarios call the check. It is hand-written because unknown outcomes are
//! essential: a call that timed out may take effect at any later time, or never. `todc-utils` 0.1.1 (last released in
//! 2023) needs a response for every call and one effect for every response. `stateright` 0.31 allows calls in flight,
//! but searches without memoisation, and brings a model checker and a web server with it.

mod checker;
mod register;

pub use checker::{History, Violation};
pub use register::{Call, Found, Operation, Outcome, Refusal};
