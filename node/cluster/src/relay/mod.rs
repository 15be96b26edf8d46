//! The relay carries frames from standby to owner, and acks back. Each writer has one bidirectional gRPC stream for all
//! its streams, and all writers share one connection from a standby to an owner.
//!
//! It transports `model::relay` values and the messages of the ledger without interpreting them.
//! Order is kept within a session; the two writers
//! resend what a broken session lost (using message numbers and next indices). Sessions for the wrong cluster, node or
//! epoch are refused.

mod client;
mod convert;
#[cfg(test)]
mod golden_test;
mod links;
mod server;

pub use crate::deprecated::relay::*;
pub use client::{RelayTarget, keep_connected};
#[doc(hidden)]
pub use convert::is_message;
pub use links::{LINK_WINDOW_BYTES, RelayConnections, SESSION_WINDOW_BYTES};
pub use server::{EnvelopeCheck, OwnedWriter, OwnerRegistry, RelayServer};

/// End of the error text for a message from a later version.
const UNKNOWN_KIND: &str = "of a kind that this version does not support: run the same version on all nodes";

/// Size of a relay message beyond its largest frame: further frames, resolved positions and framing. A connector is
/// refused if its largest frame plus this overhead exceeds `limits.internal_message_bytes_max`.
pub const OVERHEAD_BYTES_MAX: usize = 4 * 1024 * 1024;
