//! Turns the data directory of a stopped node into a cluster of one, after the loss of a majority (docs/adr/0034).
//!
//! The result is one snapshot that lies beyond the whole log, which openraft then purges at the next start. The identity
//! is marked while the snapshot is replaced, so an interrupted recovery can only be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Cursor,
    os::unix::fs::MetadataExt as _,
    sync::Arc,
};

use futures_util::future::join_all;
use openraft::{
    BasicNode, EntryPayload, Membership, RaftLogReader as _, SnapshotMeta,
    storage::{RaftLogStorage as _, RaftStateMachine as _},
};
use tokio::sync::watch;
use twinfeed_model::ids::ClusterId;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_telemetry::cause;

use super::{
    error::Error,
    identity::{self, Identity, IdentityStore},
    lineage,
    log_store::LogStore,
    options::Options,
    peers::Peers,
    recovery_plan::{LostNode, RecoveryPlan, describe_change, epoch_floor, recovered_state},
    state_change::StateChange,
    state_machine::StateMachine,
    stores::Stores,
    type_config::{LogId, StorageError, StoredMembership},
};
use crate::control::State;

/// Timeout for another node to respond, in milliseconds; ample for a busy one.
const HELLO_TIMEOUT_MS: u64 = 3_000;

/// A recovery that is planned but not carried out. It holds the lock of the data directory.
pub struct Recovery {
    identity: Arc<IdentityStore>,
    machine: StateMachine,
    /// The position of the new snapshot.
    log_id: LogId,
    address: String,
    state: State,
    plan: RecoveryPlan,
}

/// What the log adds to the snapshot.
#[derive(Default)]
struct Replay {
    last: Option<LogId>,
    membership: StoredMembership,
    changed_at_ms: u64,
    unconfirmed: Vec<String>,
}

impl Recovery {
    /// Reads the data directory, checks that no other node of the cluster responds, and plans the recovery. Returns
    /// `None` if the node is a cluster of one already. Blocks.
    ///
    /// # Errors
    /// [`Error::Refused`] when the directory is in use, locked by a key, damaged or without a cluster, or when another
    /// node responds; [`Error::Io`] when it cannot be used.
    pub async fn prepare(options: &Options) -> Result<Option<Self>, Error> {
        check_owner(options)?;
        let (published, watched) = watch::channel(Arc::default());
        let Stores { identity, mut log, mut machine, .. } = Stores::open(options, published).map_err(without_advice)?;
        let me = identity.get();
        let identity = Arc::new(identity);
        let replay = replay(&mut log, &mut machine).await.map_err(|e| Error::fatal(&e))?;
        if replay.last < log.get_log_state().await.map_err(|e| Error::fatal(&e))?.last_log_id {
            return Err(untrusted(&options.data_dir, "the log does not continue the snapshot"));
        }
        let before = watched.borrow().clone();
        let Some(last) = replay.last.filter(|_| !before.cluster_id().0.is_empty()) else {
            return Err(no_cluster(options));
        };
        if replay.membership.voter_ids().eq([me.node_id]) && identity.check_may_run().is_ok() {
            return Ok(None);
        }
        let peers = Peers::new(identity.clone(), watched, options);
        let lost = lost_nodes(&peers, &me, &before, options).await?;
        let earlier = [options.epoch_floor, lineage::floor(&me.cluster_id), lineage::floor(&me.superseded_by)];
        let floor = epoch_floor(earlier.into_iter().fold(before.epoch_at(last.index), Ord::max), wall_ms());
        let log_id = LogId::new(last.leader_id, last.index + 1);
        let state = recovered_state(&before, me.node_id, floor, log_id.index)?;
        let updates = before.connectors().values().map(|connector| connector.updated_at_ms);
        let plan = RecoveryPlan {
            cluster: me.cluster_name,
            survivor: me.name,
            term: last.leader_id.term,
            log_index: last.index,
            changed_at_ms: updates.fold(replay.changed_at_ms, u64::max),
            connectors: state.connectors().len(),
            tokens: state.tokens().len(),
            unconfirmed: replay.unconfirmed,
            lost,
            epoch_floor: floor,
            is_drained: before.nodes().get(&me.node_id).is_some_and(|node| node.draining),
            is_superseded: !me.superseded_by.0.is_empty(),
        };
        Ok(Some(Self { identity, machine, log_id, address: options.internal_address.clone(), state, plan }))
    }

    /// Returns what [`Recovery::carry_out`] will do.
    pub fn plan(&self) -> &RecoveryPlan {
        &self.plan
    }

    /// Rewrites the data directory. Blocks.
    ///
    /// # Errors
    /// When it cannot be written. The node may then refuse to start until a recovery has succeeded.
    pub async fn carry_out(mut self) -> Result<(), Error> {
        let me = self.identity.get();
        self.identity.begin_recovery(lineage::recovered(&me.cluster_id, self.plan.epoch_floor, me.node_id))?;
        let nodes = BTreeMap::from([(me.node_id, BasicNode::new(&self.address))]);
        let alone = Membership::new(vec![BTreeSet::from([me.node_id])], nodes);
        let meta = SnapshotMeta {
            last_log_id: Some(self.log_id),
            last_membership: StoredMembership::new(Some(self.log_id), alone),
            snapshot_id: format!("state-{}", self.log_id.index),
        };
        let installed = self.machine.install_snapshot(&meta, Box::new(Cursor::new(self.state.to_json()))).await;
        installed.map_err(|e| {
            Error::refused(format!("the recovery is incomplete: {e}; check the disk, and run `twinfeed recover` again"))
        })?;
        self.identity.end_recovery()
    }
}

/// Checks that there is an identity, so that none is created, and that the node could read the files written here.
fn check_owner(options: &Options) -> Result<(), Error> {
    let path = options.data_dir.join(identity::FILE);
    let owner = match path.metadata() {
        Ok(metadata) => metadata.uid(),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Err(no_cluster(options)),
        Err(source) => return Err(Error::Io { path, source }),
    };
    if owner != rustix::process::geteuid().as_raw() {
        return Err(Error::refused(format!(
            "{} belongs to user {owner}, who could not read the recovered files: run this command as that user",
            path.display()
        )));
    }
    Ok(())
}

fn no_cluster(options: &Options) -> Error {
    Error::refused(format!(
        "{} holds no cluster: run this command on the surviving node, with its configuration and working directory",
        options.data_dir.display()
    ))
}

fn untrusted(path: &std::path::Path, why: &str) -> Error {
    Error::refused(format!(
        "the store in {} cannot be trusted: {why}; recover from another node, or start a new cluster as docs/backup.md \
         describes",
        path.display()
    ))
}

/// Replaces the advice to remove a damaged node, which needs a quorum.
fn without_advice(error: Error) -> Error {
    match error {
        Error::Damaged { path, why, .. } => untrusted(&path, &why),
        other => other,
    }
}

/// Applies the whole log, in memory. A follower learns of a commit after the caller does, so an entry that is not known
/// to be committed may have been acknowledged.
#[expect(clippy::result_large_err, reason = "openraft defines the error")]
async fn replay(log: &mut LogStore, machine: &mut StateMachine) -> Result<Replay, StorageError> {
    let committed = log.read_committed().await?;
    let mut replay = Replay::default();
    loop {
        (replay.last, replay.membership) = machine.applied_state().await?;
        let next = replay.last.map_or(0, |id| id.index + 1);
        let entries = log.limited_get_log_entries(next, u64::MAX).await?;
        if entries.first().is_none_or(|first| Some(first.log_id) <= replay.last) {
            return Ok(replay);
        }
        for entry in &entries {
            let EntryPayload::Normal(StateChange::Proposal(proposal)) = &entry.payload else { continue };
            replay.changed_at_ms = replay.changed_at_ms.max(proposal.proposed_at_ms);
            replay.unconfirmed.extend(describe_change(&proposal.command).filter(|_| Some(entry.log_id) > committed));
        }
        machine.apply(entries).await?;
    }
}

/// Returns the other members, each with the reason why it counts as lost.
///
/// # Errors
/// [`Error::Refused`] when a node of this cluster responds at the address of a member or of an initial member.
async fn lost_nodes(peers: &Peers, me: &Identity, state: &State, options: &Options) -> Result<Vec<LostNode>, Error> {
    let others = || state.nodes().values().filter(|node| node.id != me.node_id);
    let listed = options.initial_members.iter().filter(|(name, _)| *name != me.name).map(|(_, address)| address);
    let addresses: BTreeSet<&String> = others().map(|node| &node.internal_address).chain(listed).collect();
    let hellos = join_all(addresses.iter().map(|address| peers.hello(address, HELLO_TIMEOUT_MS))).await;
    let mut reasons = BTreeMap::new();
    for (address, hello) in addresses.into_iter().zip(hellos) {
        let why = match hello {
            Err(status) => cause::describe(&status),
            Ok(hello) => {
                check_other_cluster(
                    &me.cluster_id,
                    &ClusterId(hello.cluster_id),
                    &format!("`{}` at {address}", hello.name),
                )?;
                "a node without this cluster's data responds there".to_owned()
            }
        };
        reasons.insert(address, why);
    }
    let lost = others().map(|node| LostNode {
        name: node.name.clone(),
        address: node.internal_address.clone(),
        why: reasons.get(&node.internal_address).cloned().unwrap_or_default(),
    });
    Ok(lost.collect())
}

fn check_other_cluster(own: &ClusterId, other: &ClusterId, node: &str) -> Result<(), Error> {
    if lineage::supersedes(other, own) {
        return Err(Error::refused(format!(
            "the cluster has been recovered already, and node {node} belongs to it: empty this node's data_dir and \
             start it, so that it joins"
        )));
    }
    if lineage::origin(other) == lineage::origin(own) {
        return Err(Error::refused(format!(
            "node {node} is running, so it is not lost: start this node if that makes a majority; otherwise stop all \
             nodes, and recover the one with the latest log"
        )));
    }
    Ok(())
}
