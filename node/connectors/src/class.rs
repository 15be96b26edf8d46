//! A connector class: its names, its keys, and the validation of a configuration.

use std::sync::Arc;

use crate::{Key, KeyReader, Sink, Source};

/// Whether a class writes to Kafka or reads from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Source,
    Sink,
}

/// A value of `connector.class`.
#[derive(Debug)]
pub struct Class {
    /// The full Java name, followed by the other names that are accepted.
    pub names: &'static [&'static str],
    pub direction: Direction,
    /// The keys of the class. The node reads those that all classes have, such as `topics` and `errors.*`.
    pub keys: &'static [&'static [Key]],
    /// Prefixes under which the class reads further keys, such as `connection.`.
    pub prefixes: &'static [&'static str],
    /// Validates a configuration without I/O. Returns None only after recording an error.
    pub parse: fn(&mut KeyReader<'_>) -> Option<Connector>,
}

impl Class {
    /// Returns the full Java name.
    pub fn name(&self) -> &'static str {
        self.names[0]
    }

    /// Returns the definitions of the class's keys.
    pub fn keys(&self) -> impl Iterator<Item = &'static Key> + use<> {
        self.keys.iter().copied().flatten()
    }
}

/// A valid configuration.
#[derive(Clone)]
pub enum Connector {
    Source(Arc<dyn Source>),
    Sink(Arc<dyn Sink>),
}

impl Connector {
    /// Returns whether the connector reads or writes a file, and so must always run on the same node.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Source(source) => source.is_local(),
            Self::Sink(sink) => sink.is_local(),
        }
    }

    /// Returns the number of tasks, given `tasks.max`.
    pub fn task_count(&self, tasks_max: u32) -> u32 {
        match self {
            Self::Source(source) => source.task_count(tasks_max),
            Self::Sink(sink) => sink.task_count(tasks_max),
        }
    }
}
