//! Checks of the cluster version against the versions that nodes support: which node may join, and how far the version
//! can be raised. Called by `state` for every entry, by `api` before it proposes, and by `raft` before it admits a node.

use std::collections::BTreeMap;

use twinfeed_model::{connector::NodeRecord, ids::NodeId};

/// The effect that `wsctl cluster upgrade` would have now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Upgrade {
    /// Every member supports this version, which is higher than the current one.
    To(u32),
    /// No member supports a higher version.
    Newest,
    /// Some members support a higher version, but the named ones do not.
    HeldBy(Vec<String>),
}

/// The reason why the cluster version cannot be raised.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum RaiseError {
    /// The named nodes do not support version `to`.
    #[error("the cluster stays at version {version}: {to} is not spoken by {}", .nodes.join(", "))]
    Unsupported { version: u32, to: u32, nodes: Vec<String> },
}

/// Returns the upgrade that is possible for a cluster of this version.
pub fn upgrade(version: u32, nodes: &BTreeMap<NodeId, NodeRecord>) -> Upgrade {
    let supported = || nodes.values().map(|node| node.speaks.max);
    let by_all = supported().min().unwrap_or(version);
    let by_some = supported().max().unwrap_or(version);
    if by_all > version {
        Upgrade::To(by_all)
    } else if by_some > version {
        Upgrade::HeldBy(behind(nodes, version + 1))
    } else {
        Upgrade::Newest
    }
}

/// Returns the version after a `RaiseVersion` entry, which is never lower. An error names the nodes that lack support.
pub(super) fn raise(version: u32, nodes: &BTreeMap<NodeId, NodeRecord>, to: u32) -> Result<u32, RaiseError> {
    let supported = nodes.values().map(|node| node.speaks.max).min();
    if to <= version {
        Ok(version)
    } else if supported >= Some(to) {
        Ok(to)
    } else {
        Err(RaiseError::Unsupported { version, to, nodes: behind(nodes, to) })
    }
}

fn behind(nodes: &BTreeMap<NodeId, NodeRecord>, version: u32) -> Vec<String> {
    nodes.values().filter(|node| node.speaks.max < version).map(|node| node.name.clone()).collect()
}

/// Checks that a node can be a member of a cluster of this version.
///
/// # Errors
/// A message that names both versions and what to upgrade.
pub fn check_member(version: u32, node: &NodeRecord) -> Result<(), String> {
    node.speaks.check(version).map_err(|why| format!("node `{}` {why}", node.name))
}

#[cfg(test)]
mod tests {
    use twinfeed_model::version::SupportedVersions;

    use super::*;

    fn nodes(ranges: [(u32, u32); 2]) -> BTreeMap<NodeId, NodeRecord> {
        let node = |(id, (min, max)): (NodeId, (u32, u32))| {
            (
                id,
                NodeRecord {
                    id,
                    name: format!("n{id}"),
                    speaks: SupportedVersions { min, max },
                    ..NodeRecord::default()
                },
            )
        };
        (1..).zip(ranges).map(node).collect()
    }

    #[test]
    fn the_version_rises_as_far_as_all_members_support_and_blocking_nodes_are_named() {
        for (version, ranges, wanted) in [
            (1, [(1, 1), (1, 1)], Upgrade::Newest),
            (1, [(1, 2), (1, 1)], Upgrade::HeldBy(vec!["n2".to_owned()])),
            (1, [(1, 2), (1, 2)], Upgrade::To(2)),
            (1, [(1, 2), (1, 3)], Upgrade::To(2)),
            (2, [(1, 2), (1, 3)], Upgrade::HeldBy(vec!["n1".to_owned()])),
            (2, [(1, 2), (2, 2)], Upgrade::Newest),
        ] {
            let nodes = nodes(ranges);
            let found = upgrade(version, &nodes);
            assert_eq!(found, wanted, "version {version}, {ranges:?}");
            // The check is repeated when the entry is applied, since another node may have joined meanwhile.
            let raised = raise(version, &nodes, version + 1);
            assert_eq!(raised.is_ok(), matches!(found, Upgrade::To(_)), "{raised:?}");
        }
        assert_eq!(raise(2, &nodes([(1, 2), (1, 2)]), 1), Ok(2), "a late repeat lowers nothing");
        let refusal = raise(1, &nodes([(1, 2), (1, 1)]), 2).expect_err("n2 could not read what follows");
        assert_eq!(refusal.to_string(), "the cluster stays at version 1: 2 is not spoken by n2");
    }

    #[test]
    fn a_node_that_does_not_support_the_cluster_version_cannot_be_a_member() {
        let nodes = nodes([(1, 1), (2, 3)]);
        let check = |version, id| check_member(version, &nodes[&id]);
        assert_eq!((check(1, 1), check(2, 2)), (Ok(()), Ok(())));
        assert_eq!(
            check(2, 1).expect_err("too old"),
            "node `n1` speaks version 1, and the cluster has version 2: upgrade it"
        );
        assert!(check(1, 2).expect_err("too new").contains("a release in between"));
    }
}
