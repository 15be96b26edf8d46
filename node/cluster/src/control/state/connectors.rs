//! The commands that create, change and delete a connector.

use std::sync::Arc;

use twinfeed_model::{
    command::Outcome,
    connector::{Config, Connector, Redundancy, TargetState, Writer},
    ids::WriterId,
};

use super::{Stamp, State, check_text, config_bytes, no_connector, refused, tasks::other_kind};
use crate::control::limits::{CONFIG_BYTES_MAX, CONFIGS_BYTES_MAX, CONNECTORS_MAX};

impl State {
    pub(super) fn create_connector(
        &mut self,
        name: &str,
        config: &Config,
        stamp: Stamp,
        target: TargetState,
    ) -> Outcome {
        if let Err(outcome) = self.check_new_connector(name, config) {
            return outcome;
        }
        let writer = self.writer_for(name, config, stamp.log_index);
        self.insert_connector(name, config, stamp, target, writer.clone());
        let new_writer = || Writer {
            connectors: Vec::new(),
            shared: !config.wants_own_writer(),
            assignment: None,
            wanted_owner: None,
        };
        self.writers.entry(writer).or_insert_with(new_writer).connectors.push(name.to_owned());
        Outcome::Done { revision: stamp.log_index }
    }

    pub(super) fn check_new_connector(&self, name: &str, config: &Config) -> Result<(), Outcome> {
        if self.connectors.contains_key(name) {
            return Err(Outcome::AlreadyExists { what: format!("connector `{name}`") });
        }
        if self.connectors.len() >= CONNECTORS_MAX {
            return Err(refused(format!(
                "the cluster has {CONNECTORS_MAX} connectors, the most it can have: delete some"
            )));
        }
        check_text("connector name", name).and_then(|()| self.check_config(name, config))
    }

    pub(super) fn insert_connector(
        &mut self,
        name: &str,
        config: &Config,
        stamp: Stamp,
        target: TargetState,
        writer: WriterId,
    ) {
        let connector = Connector {
            name: name.to_owned(),
            config: config.clone(),
            target,
            revision: stamp.log_index,
            lines: stamp.log_index,
            reopened: self.epoch_at(stamp.log_index),
            taken_up: stamp.log_index,
            configured: stamp.log_index,
            created: self.epoch_at(stamp.log_index),
            created_at_ms: stamp.at_ms,
            updated_at_ms: stamp.at_ms,
            writer,
        };
        self.connectors.insert(name.to_owned(), Arc::new(connector));
    }

    pub(super) fn update_connector(
        &mut self,
        name: &str,
        config: &Config,
        stamp: Stamp,
        expected_revision: u64,
        rolls_from: u64,
        keeps_connections: bool,
    ) -> Outcome {
        if self.tasks.contains_key(name) {
            return other_kind(name);
        }
        if let Err(outcome) = self.check_config(name, config) {
            return outcome;
        }
        let change = |c: &mut Connector| {
            c.config.clone_from(config);
            c.configured = stamp.log_index;
        };
        let rolls = match self.connector_at(name, expected_revision) {
            // Applying the same configuration again must not interrupt the stream.
            Ok(now) if now.config == *config => return Outcome::Done { revision: now.revision },
            Ok(now) => now.revision == rolls_from,
            Err(outcome) => return outcome,
        };
        if let Err(outcome) = self.keep_writer(name, config) {
            return outcome;
        }
        if rolls && keeps_connections {
            return self.convert_connector(name, stamp, change);
        }
        self.roll_connector(rolls, name, stamp, change)
    }

    /// Chooses the writer of a new connector.
    fn writer_for(&self, name: &str, config: &Config, log_index: u64) -> WriterId {
        if let Some(shared) = self.shared_writer(config) {
            return shared.clone();
        }
        // Named after its first connector, which may be deleted and recreated while the writer still exists.
        let id = WriterId(name.to_owned());
        if self.writers.contains_key(&id) { self.unused_writer_id(name, log_index) } else { id }
    }

    pub(super) fn members<'a>(&'a self, writer: &'a Writer) -> impl DoubleEndedIterator<Item = &'a Arc<Connector>> {
        writer.connectors.iter().filter_map(|name| self.connectors.get(name))
    }

    /// Returns the highest redundancy among the connectors of a writer.
    pub fn writer_redundancy(&self, writer: &Writer) -> Redundancy {
        let most = self
            .members(writer)
            .map(|connector| connector.config.redundancy())
            .max_by_key(|redundancy| redundancy.feeds());
        most.unwrap_or(Redundancy::Single)
    }

    /// The connector, if it is still as the caller saw it; 0 accepts any revision.
    pub(super) fn connector_at(&self, name: &str, expected: u64) -> Result<&Connector, Outcome> {
        let connector = self.connectors.get(name).ok_or_else(|| no_connector(name))?;
        let actual = connector.revision;
        if expected == 0 || expected == actual { Ok(connector) } else { Err(Outcome::Conflict { expected, actual }) }
    }

    fn change_connector(&mut self, name: &str, stamp: Stamp, change: impl FnOnce(&mut Connector)) -> Outcome {
        let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) else { return no_connector(name) };
        connector.lines = stamp.log_index;
        change(connector);
        connector.revision = stamp.log_index;
        connector.updated_at_ms = stamp.at_ms;
        Outcome::Done { revision: stamp.log_index }
    }

    /// Changes a connector without a reconnect: owner and standby only build their records differently from now on. If
    /// the owner has yet to apply an earlier change, this one waits with it.
    fn convert_connector(&mut self, name: &str, stamp: Stamp, change: impl FnOnce(&mut Connector)) -> Outcome {
        let reconnect_revision = self.connectors.get(name).map_or(0, |connector| connector.lines);
        self.change_connector(name, stamp, |connector| {
            let was_taken_up = connector.taken_up >= connector.revision;
            change(connector);
            connector.lines = reconnect_revision;
            if was_taken_up {
                connector.taken_up = stamp.log_index;
            }
        })
    }

    /// Changes a connector and restarts owner and standby at once. Sequences are dense per epoch, so it gets a new epoch.
    pub(super) fn reopen_connector(
        &mut self,
        name: &str,
        stamp: Stamp,
        change: impl FnOnce(&mut Connector),
    ) -> Outcome {
        let epoch = self.epoch_at(stamp.log_index);
        self.change_connector(name, stamp, |connector| {
            change(connector);
            connector.reopened = epoch;
            connector.taken_up = stamp.log_index;
        })
    }

    /// Changes a connector by rolling update if `rolls` is set and a pair is running, and reopens it at once otherwise.
    pub(super) fn roll_connector(
        &mut self,
        rolls: bool,
        name: &str,
        stamp: Stamp,
        change: impl FnOnce(&mut Connector),
    ) -> Outcome {
        if rolls && self.connectors.get(name).is_some_and(|connector| self.is_running_pair(connector)) {
            self.change_connector(name, stamp, change)
        } else {
            self.reopen_connector(name, stamp, change)
        }
    }

    fn is_running_pair(&self, connector: &Connector) -> bool {
        let writer = self.writers.get(&connector.writer);
        let is_read_twice = writer.is_some_and(|writer| {
            writer.assignment.as_ref().is_some_and(|now| now.standby.is_some())
                && self.is_read_at_standby(writer, connector)
        });
        connector.target == TargetState::Running && is_read_twice
    }

    /// Returns whether the writer's standby, if any, also subscribes to this connector. A connector with single
    /// redundancy has a second subscription only while it is moving to another node.
    pub fn is_read_at_standby(&self, writer: &Writer, connector: &Connector) -> bool {
        let is_moving = || {
            let standby = writer.assignment.as_ref().and_then(|now| now.standby);
            self.writer_redundancy(writer) == Redundancy::Single
                || (standby.is_some() && writer.wanted_owner == standby)
        };
        connector.config.redundancy() != Redundancy::Single || is_moving()
    }

    /// Records the coordinator's decision that the owner may apply a revision that its standby already runs or, with
    /// `restart_both`, that both restart because their subscriptions cannot be aligned.
    pub(super) fn apply_revision(&mut self, log_index: u64, name: &str, revision: u64, restart_both: bool) -> Outcome {
        let epoch = self.epoch_at(log_index);
        let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) else { return no_connector(name) };
        if connector.revision != revision {
            return Outcome::Conflict { expected: revision, actual: connector.revision };
        }
        connector.taken_up = revision;
        if restart_both {
            connector.reopened = epoch;
        }
        Outcome::Done { revision }
    }

    pub(super) fn delete_connector(&mut self, log_index: u64, name: &str, expected_revision: u64) -> Outcome {
        let id = match self.connector_at(name, expected_revision) {
            Ok(connector) => connector.writer.clone(),
            Err(outcome) => return outcome,
        };
        self.connectors.remove(name);
        self.tasks.remove(name);
        self.schemas.remove(name);
        if let Some(writer) = self.writers.get_mut(&id) {
            writer.connectors.retain(|other| other != name);
            if writer.connectors.is_empty() {
                self.writers.remove(&id);
            }
        }
        Outcome::Done { revision: log_index }
    }

    pub(super) fn check_config(&self, name: &str, config: &Config) -> Result<(), Outcome> {
        let bytes = config_bytes(config);
        if bytes > CONFIG_BYTES_MAX {
            return Err(refused(format!(
                "configuration of `{name}` has {bytes} bytes, the most is {CONFIG_BYTES_MAX}: refer to large values by \
                 file instead of writing them inline"
            )));
        }
        let others: usize = self.connectors.values().filter(|c| c.name != name).map(|c| config_bytes(&c.config)).sum();
        if others + bytes > CONFIGS_BYTES_MAX {
            return Err(refused(format!(
                "all configurations together would have {} bytes, the most is {CONFIGS_BYTES_MAX}: delete connectors or \
                 start a second cluster",
                others + bytes
            )));
        }
        Ok(())
    }
}
