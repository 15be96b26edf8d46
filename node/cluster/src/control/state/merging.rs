//! Merges two shared writers of one owner (docs/adr/0048). The owner decides that, and holds the streams that move until
//! the merge is applied or no longer fits the state. A merge that has stopped fitting never fits again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use twinfeed_model::{
    command::Outcome,
    connector::{Assignment, Writer},
    ids::{Epoch, WriterId},
    spec_keys::{COMMIT_INTERVAL_MS, SECONDARY_URL},
};

use super::{State, refused};

/// The first cluster version in which writers follow their load.
pub(super) const REGROUPING_VERSION: u32 = 3;

/// The move of one shared writer's connectors to another. Persisted in the Raft log: never rename a field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterMerge {
    from: WriterId,
    from_epoch: Epoch,
    into: WriterId,
    into_epoch: Epoch,
    /// The revision of each connector that moves.
    connectors: BTreeMap<String, u64>,
}

impl WriterMerge {
    /// Returns the writer that the connectors leave.
    pub fn source(&self) -> &WriterId {
        &self.from
    }

    /// Returns the names of the connectors that move.
    pub fn connectors(&self) -> impl Iterator<Item = &String> {
        self.connectors.keys()
    }

    /// Returns whether applying the merge to this state would move the connectors.
    pub fn fits(&self, state: &State) -> bool {
        let epoch = |id: &WriterId| Some(state.writers.get(id)?.assignment.as_ref()?.epoch);
        let is_unchanged = |(name, revision): (&String, &u64)| {
            state.connectors.get(name).is_some_and(|now| now.writer == self.from && now.revision == *revision)
        };
        epoch(&self.from) == Some(self.from_epoch)
            && epoch(&self.into) == Some(self.into_epoch)
            && self.connectors.iter().all(is_unchanged)
    }
}

impl State {
    /// Returns the merge of two writers, if no subscription would have to move or reconnect for it, and no operator has
    /// placed either of them.
    pub fn merge_of(&self, first: &WriterId, second: &WriterId) -> Option<WriterMerge> {
        let mut pair = [self.mergeable(first)?, self.mergeable(second)?];
        // A stream can keep an epoch above its writer's, but not one below.
        pair.sort_by_key(|(_, _, assignment)| assignment.epoch);
        let [(into, target, there), (from, source, here)] = pair;
        let has_two_urls = || self.members(source).any(|connector| connector.config.contains_key(SECONDARY_URL));
        // A writer uses the shortest interval that any of its connectors has set.
        let intervals =
            |writer| -> BTreeSet<_> { self.members(writer).map(|it| it.config.get(COMMIT_INTERVAL_MS)).collect() };
        let is_alike = (here.owner, here.standby, here.reserve) == (there.owner, there.standby, there.reserve)
            && (here.owner_line == there.owner_line || !has_two_urls())
            && intervals(source) == intervals(target)
            && self.writer_redundancy(source) == self.writer_redundancy(target);
        (is_alike && from != into && self.cluster_version >= REGROUPING_VERSION).then(|| WriterMerge {
            from: from.clone(),
            from_epoch: here.epoch,
            into: into.clone(),
            into_epoch: there.epoch,
            connectors: self.members(source).map(|connector| (connector.name.clone(), connector.revision)).collect(),
        })
    }

    fn mergeable(&self, id: &WriterId) -> Option<(&WriterId, &Writer, &Assignment)> {
        let (id, writer) = self.writers.get_key_value(id)?;
        let assignment = writer.assignment.as_ref().filter(|assignment| !assignment.by_hand)?;
        let is_free = writer.shared
            && writer.wanted_owner.is_none()
            && !self.members(writer).any(|connector| connector.config.wants_own_writer());
        is_free.then_some((id, writer, assignment))
    }

    /// Applies a committed merge. A connector that has joined the source since the proposal stays there.
    #[doc(hidden)]
    pub fn merge_writers(&mut self, log_index: u64, merge: &WriterMerge) -> Outcome {
        if !merge.fits(self) {
            return refused(format!("writer `{}` or `{}` has changed since the merge began", merge.from, merge.into));
        }
        for name in merge.connectors() {
            if let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) {
                connector.writer = merge.into.clone();
                connector.reopened = connector.reopened.max(merge.from_epoch);
            }
        }
        if let Some(mut source) = self.writers.remove(&merge.from) {
            source.connectors.retain(|name| !merge.connectors.contains_key(name));
            self.writers.extend((!source.connectors.is_empty()).then(|| (merge.from.clone(), source)));
        }
        if let Some(target) = self.writers.get_mut(&merge.into) {
            target.connectors.extend(merge.connectors().cloned());
            // If its only connector has asked for its own writer meanwhile, that connector is now due to move out.
            target.shared = true;
        }
        Outcome::Done { revision: log_index }
    }
}

#[cfg(test)]
#[path = "merging_test.rs"]
mod tests;
