//! Connects the converters of a stream to their schema registries.

use std::{sync::Arc, time::Duration};

use twinfeed_cluster::control::{State, StreamSpec};
use twinfeed_tasks::registry::Registries;

use super::running::StreamOptionsResult;

/// How long a writer waits for a new schema. Its other streams wait too; after that, the stream is retried by itself.
pub(super) const PATIENCE: Duration = Duration::from_millis(200);

/// Wraps a function that builds the options of streams.
pub(super) fn connected(
    registries: &Registries,
    state: &State,
    make: impl Fn(&str, &StreamSpec) -> StreamOptionsResult,
) -> impl Fn(&str, &StreamSpec) -> StreamOptionsResult {
    move |name, spec| {
        let mut setup = make(name, spec)?;
        if let Some(conversion_config) = setup.recipe.as_mut().filter(|it| it.chain.registry_converters().count() > 0)
            && let Some(connector) = state.connectors().get(name)
        {
            Arc::make_mut(conversion_config).chain =
                conversion_config.chain.with_schemas(&registries.source(connector));
        }
        Ok(setup)
    }
}
