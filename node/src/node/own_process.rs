//! Operating system settings of the node's process: resource limits, core dumps, and exiting with its parent.

use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use tokio_util::sync::CancellationToken;

pub(super) fn prepare() {
    keep_memory_private();
    raise_descriptor_limit();
}

/// Disables core dumps, which would write secrets to disk. It also stops the user's other processes from reading the memory.
fn keep_memory_private() {
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "node.dumpable");
    }
}

/// Raises the soft limit on open files to the hard limit, which the administrator sets. Each subscription needs a socket,
/// and the usual soft limit of 1,024 exists only for programs that cannot handle more.
fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
    {
        tracing::warn!(%error, limit = ?limit.current, "node.descriptors_limited");
    }
}

pub(super) fn stop_with_stdin(stop: CancellationToken) {
    std::thread::spawn(move || {
        // End of input and a read error both mean that the parent is gone.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        stop.cancel();
    });
}
