//! The schemas that connectors have fetched from their registries. With them, every node converts alike, and a takeover
//! needs no registry (docs/adr/0041).

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use twinfeed_model::command::Outcome;

use super::{State, no_connector, refused};
use crate::control::limits::{CONNECTOR_SCHEMAS_BYTES_MAX, SCHEMAS_BYTES_MAX};

/// The schemas of one revision of a connector. Persisted: never rename a field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredSchemas {
    revision: u64,
    /// Keys and schemas, the oldest first.
    entries: Vec<(String, Arc<str>)>,
}

impl StoredSchemas {
    fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, schema)| key.len() + schema.len()).sum()
    }
}

impl State {
    /// Returns the schema that is stored under `key` for this revision of a connector.
    pub fn schema(&self, name: &str, revision: u64, key: &str) -> Option<&str> {
        let stored = self.schemas.get(name).filter(|stored| stored.revision == revision)?;
        stored.entries.iter().find(|(known, _)| known == key).map(|(_, schema)| &**schema)
    }

    /// The first schema under a key stays. A later revision starts without any.
    pub(super) fn store_schema(
        &mut self,
        log_index: u64,
        name: &str,
        revision: u64,
        key: &str,
        schema: &str,
    ) -> Outcome {
        let Some(connector) = self.connectors.get(name) else { return no_connector(name) };
        if revision != connector.revision {
            return Outcome::Conflict { expected: revision, actual: connector.revision };
        }
        if self.schema(name, revision, key).is_some() {
            return Outcome::Done { revision: log_index };
        }
        let known = self.schemas.get(name).filter(|stored| stored.revision == revision);
        let mut stored = known.map_or(StoredSchemas { revision, entries: Vec::new() }, |it| StoredSchemas::clone(it));
        stored.entries.push((key.to_owned(), schema.into()));
        while stored.bytes() > CONNECTOR_SCHEMAS_BYTES_MAX {
            stored.entries.remove(0);
        }
        let others = self.schemas.iter().filter(|(other, _)| *other != name).map(|(_, stored)| stored.bytes());
        if stored.entries.is_empty() || others.sum::<usize>() + stored.bytes() > SCHEMAS_BYTES_MAX {
            return refused(format!(
                "a connector's schemas may have {CONNECTOR_SCHEMAS_BYTES_MAX} bytes, and all together {SCHEMAS_BYTES_MAX}"
            ));
        }
        self.schemas.insert(name.to_owned(), Arc::new(stored));
        Outcome::Done { revision: log_index }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        command::{Command, Proposal},
        connector::{Config, TargetState},
    };

    use super::*;

    #[test]
    fn the_first_schema_stays_until_the_connector_changes_or_the_space_is_needed() {
        let mut state = State::default();
        let name = || "c".to_owned();
        let apply = |state: &mut State, index, command| {
            state.apply(index, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command })
        };
        let store = |revision, key: &str, schema: &str| Command::StoreSchema {
            name: name(),
            revision,
            key: key.to_owned(),
            schema: schema.to_owned(),
        };
        let create = Command::CreateConnector { name: name(), config: Config::new(), target: TargetState::Running };
        apply(&mut state, 1, create);
        apply(&mut state, 2, store(1, "k", "first"));
        apply(&mut state, 3, store(1, "k", "second"));
        assert_eq!(State::from_json(&state.to_json()).unwrap().schema("c", 1, "k"), Some("first"));

        apply(&mut state, 4, Command::Restart { name: name(), rolls: false });
        assert_eq!(state.schema("c", 4, "k"), None);
        assert!(matches!(apply(&mut state, 5, store(1, "k", "late")), Outcome::Conflict { .. }));

        let half = "x".repeat(CONNECTOR_SCHEMAS_BYTES_MAX / 2);
        apply(&mut state, 6, store(4, "a", &half));
        apply(&mut state, 7, store(4, "b", &half));
        assert!(matches!(apply(&mut state, 8, store(4, "c", &half.repeat(2))), Outcome::Refused { .. }));
        assert_eq!(["a", "b", "c"].map(|key| state.schema("c", 4, key).is_some()), [false, true, false]);

        apply(&mut state, 9, Command::DeleteConnector { name: name(), expected_revision: 0 });
        assert!(state.schemas.is_empty());
    }
}
