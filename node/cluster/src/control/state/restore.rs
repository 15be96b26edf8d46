//! Saves connectors for a backup, and restores them (docs/adr/0040).

use std::sync::Arc;

use twinfeed_model::{
    command::Outcome,
    connector::{Connector, Writer},
    ids::{ClusterId, WriterId},
    restore::{RestoreBatch, RunsOn, SavedConnector},
    task::TaskLayout,
    version::MARKETS_VERSION,
};

use super::{Stamp, State, check_text, refused, tasks::check_layout};
use crate::control::limits::EPOCH_FLOOR_MAX;

impl State {
    /// Returns all connectors as a backup holds them.
    pub fn saved_connectors(&self) -> Vec<SavedConnector> {
        let save = |connector: &Arc<Connector>| {
            let Connector { name, config, target, created, created_at_ms, updated_at_ms, writer, .. } =
                Connector::clone(connector);
            let runs_on = match self.tasks.get(&name) {
                Some(set) => RunsOn::Tasks(TaskLayout { count: set.assignments.len() as u32, node: set.node.clone() }),
                None => RunsOn::Writer { shared: self.writers.get(&writer).is_some_and(|it| it.shared), id: writer },
            };
            SavedConnector { name, config, target, created, created_at_ms, updated_at_ms, runs_on }
        };
        self.connectors.values().map(save).collect()
    }

    /// Checks that this cluster may take the id of a backup. Its own writers would lose their fencing.
    pub fn admits_restore(&self, cluster_id: &ClusterId) -> Result<(), Outcome> {
        if self.cluster_id == *cluster_id || self.connectors.is_empty() {
            return check_text("cluster id", &cluster_id.0);
        }
        Err(refused(
            "the backup is of another cluster, and this one has connectors: delete them, or restore into a new cluster"
                .to_owned(),
        ))
    }

    /// Returns a connector's revision as the checkpoint topic names it. Revisions are log indexes, and a cluster that replaces
    /// another starts with a new log. Its revisions must still follow those that the former cluster has recorded.
    #[doc(hidden)]
    pub fn recorded_revision(&self, connector: &Connector) -> u64 {
        self.restored_floor.unwrap_or_default().0.saturating_add(connector.revision)
    }

    /// Applies a batch completely or not at all.
    pub(super) fn restore(&mut self, stamp: Stamp, batch: &RestoreBatch) -> Outcome {
        match self.clone().restored(stamp, batch) {
            Ok(next) => *self = next,
            Err(refusal) => return refusal,
        }
        Outcome::Done { revision: stamp.log_index }
    }

    fn restored(mut self, stamp: Stamp, batch: &RestoreBatch) -> Result<Self, Outcome> {
        self.admits_restore(&batch.cluster_id)?;
        if batch.epoch_floor > EPOCH_FLOOR_MAX {
            return Err(refused(format!("no epoch would be left above {}", batch.epoch_floor)));
        }
        self.epoch_floor = self.epoch_floor.max(batch.epoch_floor);
        if self.cluster_id != batch.cluster_id && self.cluster_version >= MARKETS_VERSION {
            self.restored_floor = Some(self.epoch_floor);
        }
        self.cluster_id = batch.cluster_id.clone();
        for saved in &batch.connectors {
            if !self.connectors.contains_key(&saved.name) {
                self.restore_connector(stamp, saved)?;
            }
        }
        batch.tokens.iter().try_for_each(|(name, token)| self.tokens.restore(stamp.at_ms, name, token))?;
        Ok(self)
    }

    fn restore_connector(&mut self, stamp: Stamp, saved: &SavedConnector) -> Result<(), Outcome> {
        let name = &saved.name;
        self.check_new_connector(name, &saved.config)?;
        let writer = match &saved.runs_on {
            RunsOn::Tasks(layout) => {
                check_layout(layout)?;
                self.lay_out(name, layout);
                WriterId(String::new())
            }
            RunsOn::Writer { id, shared } => {
                // The same id fences the former producer. It is taken only if the backup's cluster has changed since.
                let is_taken = self.writers.get(id).is_some_and(|it| !(it.shared && *shared));
                let id = if is_taken { self.unused_writer_id(name, stamp.log_index) } else { id.clone() };
                let new = Writer { connectors: Vec::new(), shared: *shared, assignment: None, wanted_owner: None };
                self.writers.entry(id.clone()).or_insert(new).connectors.push(name.clone());
                id
            }
        };
        self.insert_connector(name, &saved.config, stamp, saved.target, writer);
        if let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) {
            connector.created = saved.created;
            connector.created_at_ms = saved.created_at_ms;
            connector.updated_at_ms = saved.updated_at_ms;
        }
        Ok(())
    }

    /// Returns an id that no writer has. A restored writer's may name an index that this log has yet to reach.
    pub(super) fn unused_writer_id(&self, name: &str, log_index: u64) -> WriterId {
        let mut id = WriterId(format!("{name}/{log_index}"));
        while self.writers.contains_key(&id) {
            id.0.push('+');
        }
        id
    }
}
