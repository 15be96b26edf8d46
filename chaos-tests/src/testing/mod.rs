//! What the integration tests of all crates start from: one cluster fixture and one scripted feed server. A step that fails
//! panics, as it does in a test.

mod cluster;
mod connection;
mod server;

pub use cluster::{REBALANCING, STEADY_ROLES, TestCluster};
pub use connection::{Connection, Link};
pub use server::{Broadcast, Script, ScriptedServer};

/// Returns a name for a topic that no other test on the same broker uses. Process ids would repeat within one run.
pub fn unique(prefix: &str) -> String {
    format!("{prefix}-{:08x}", rand::random::<u32>())
}
