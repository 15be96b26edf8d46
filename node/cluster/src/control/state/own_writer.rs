//! Changes between a shared writer and an own one. A connector that shares its writer with others moves in two steps
//! (docs/adr/0036): its configuration or its rate calls for that, and its owner then proposes [`Command::MoveToOwnWriter`].

use std::sync::Arc;

use twinfeed_model::{
    command::{Command, Outcome},
    connector::{Config, Connector, TargetState, Writer},
    version::WRITER_MOVES_VERSION,
};

use super::{State, merging::REGROUPING_VERSION, refused};

impl State {
    /// Checks that the cluster's version can give a connector the writer that `next` asks for.
    pub fn admits_writer_of(&self, connector: &Connector, next: &Config) -> Result<(), Outcome> {
        let is_sharing = self.writers.get(&connector.writer).is_some_and(|writer| writer.connectors.len() > 1);
        if is_sharing && next.wants_own_writer() { self.admits(WRITER_MOVES_VERSION) } else { Ok(()) }
    }

    /// Switches the writer of a sole connector between shared and own, if its new configuration asks for that.
    pub(super) fn keep_writer(&mut self, name: &str, config: &Config) -> Result<(), Outcome> {
        let writer = self.connectors.get(name).and_then(|connector| self.writers.get_mut(&connector.writer));
        let Some(writer) = writer.filter(|writer| writer.shared == config.wants_own_writer()) else { return Ok(()) };
        match writer.connectors.len().saturating_sub(1) {
            0 => writer.shared = !config.wants_own_writer(),
            // The text is part of the state of version 1.
            others if self.cluster_version < WRITER_MOVES_VERSION => {
                return Err(refused(format!(
                    "`{name}` shares its producer with {others} other connectors, and with this configuration \
                     (twinfeed.writer=own, or producer.override.*) it needs one of its own: delete it and create it anew"
                )));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the command that gives a running connector the own writer that it is waiting for, if it is.
    pub fn due_move(&self, name: &str) -> Option<Command> {
        self.connectors.get(name).filter(|connector| connector.config.wants_own_writer())?;
        self.move_of(name)
    }

    /// Returns the command that would now move a running connector from its shared writer to its own, if one would.
    pub fn move_of(&self, name: &str) -> Option<Command> {
        let connector = self.connectors.get(name).filter(|connector| connector.target == TargetState::Running)?;
        let may_move = self.cluster_version >= REGROUPING_VERSION || connector.config.wants_own_writer();
        let writer = self.writers.get(&connector.writer).filter(|writer| writer.shared && may_move)?;
        let epoch = connector.epoch(writer.assignment.as_ref()?);
        Some(Command::MoveToOwnWriter { name: name.to_owned(), revision: connector.revision, epoch })
    }

    pub(super) fn move_to_own_writer(&mut self, log_index: u64, name: &str, command: &Command) -> Outcome {
        let is_due = self.move_of(name).as_ref() == Some(command);
        // No earlier writer can have had this id, so no producer with it is left anywhere.
        let own = self.unused_writer_id(name, log_index);
        let Some(connector) = self.connectors.get_mut(name).filter(|_| is_due) else {
            return refused(format!("`{name}` has changed since its owner prepared the move"));
        };
        let former = std::mem::replace(&mut Arc::make_mut(connector).writer, own.clone());
        if let Some(mut shared) = self.writers.remove(&former) {
            shared.connectors.retain(|other| other != name);
            self.writers.insert(own, Writer { connectors: vec![name.to_owned()], shared: false, ..shared.clone() });
            self.writers.extend((!shared.connectors.is_empty()).then_some((former, shared)));
        }
        Outcome::Done { revision: log_index }
    }
}
