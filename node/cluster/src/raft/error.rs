//! The errors of this module, grouped by what the caller can do about them.

use std::{io, path::PathBuf};

/// The failure of a start, a proposal or a read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was done; trying again later is safe.
    #[error("no leader answered within {waited_ms} ms: a majority of the cluster's nodes must be up and reachable")]
    NoLeader { waited_ms: u64 },
    /// The command may or may not take effect. A retry with the same request id is safe and returns the outcome.
    #[error("outcome unknown: the leader did not answer in time; repeat with request id {request_id}")]
    Unknown { request_id: String },
    /// This node has not joined a cluster yet, or was removed from it.
    #[error("this node is not a member of a cluster: {why}")]
    NotMember { why: String },
    /// The configuration conflicts with the data directory or a peer; the text states what to change.
    #[error("{why}")]
    Refused { why: String },
    /// The data directory cannot be used.
    #[error("cannot use {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The stored vote, log or snapshot is damaged or missing. Continuing could break a promise made to other nodes.
    #[error(
        "the store in {} cannot be trusted: {why}; replace this node: move the data directory away, run `wsctl node \
         remove {node}` on another node, and start this one again", path.display()
    )]
    Damaged { path: PathBuf, node: String, why: String },
    /// Raft has stopped on this node; the process must end.
    #[error("raft has stopped on this node: {why}; check the disk of its data directory, then restart the node")]
    Fatal { why: String },
}

impl Error {
    pub(super) fn refused(why: impl Into<String>) -> Self {
        Self::Refused { why: why.into() }
    }

    pub(super) fn fatal(why: &impl ToString) -> Self {
        Self::Fatal { why: why.to_string() }
    }
}

/// Returns the refusal for a store written by a later release. Such a store is not damaged and must not be discarded.
pub(super) fn newer_layout(store: &str, layout: &dyn std::fmt::Display) -> String {
    format!(
        "the {store} has layout {layout}, which a later release wrote: upgrade the binary and keep the data directory"
    )
}
