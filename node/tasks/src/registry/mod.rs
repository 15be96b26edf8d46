//! Provides converters with their schemas (docs/adr/0041). A schema comes from the cluster state; one that is not there
//! yet is fetched by `client` in the background, and stored there before it is used.

mod client;

use std::{
    collections::HashMap,
    sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, DropGuard};
use twinfeed_cluster::{control::State, raft::RaftHandle};
use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::Connector,
    spec::RegistrySpec,
};
use twinfeed_net::DialOptions;
use twinfeed_runtime::{
    clock::wall_ms,
    supervise::{JobKind, Spawner},
};
use twinfeed_transform::{RegisteredSchema, SchemaError, SchemaRequest, SchemaSource};
use twinfeed_writer::Backoff;
use xxhash_rust::xxh3::xxh3_128;

use self::client::RegistryClient;

/// The delay before another attempt doubles up to the maximum. A longer `Retry-After` takes precedence.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// How long the result of a fetch is kept. An unknown id is asked for again after that.
const RESULT_AGE_MAX: Duration = Duration::from_secs(10);

/// What the connectors of a node need to reach their registries.
#[derive(Clone)]
pub struct Registries {
    raft: RaftHandle,
    dial: DialOptions,
    spawner: Spawner,
    runtime: Handle,
    /// How long a converter waits for the first attempt of a fetch, before it reports that it is waiting.
    patience: Duration,
}

impl Registries {
    /// Must be called on a runtime.
    pub fn new(raft: RaftHandle, dial: DialOptions, spawner: Spawner, patience: Duration) -> Self {
        Self { raft, dial, spawner, runtime: Handle::current(), patience }
    }

    /// Returns the source for this revision of a connector. Its fetches end when it is dropped.
    pub fn source(&self, connector: &Connector) -> Arc<dyn SchemaSource> {
        let stop = CancellationToken::new();
        let (fetches, changed) = Default::default();
        let shared = Shared { node: self.clone(), connector: connector.clone(), fetches, changed, stop: stop.clone() };
        Arc::new(Source { shared: Arc::new(shared), _stop: stop.drop_guard() })
    }
}

struct Source {
    shared: Arc<Shared>,
    _stop: DropGuard,
}

struct Shared {
    node: Registries,
    connector: Connector,
    /// By the key of the request.
    fetches: Mutex<HashMap<String, Fetch>>,
    changed: Condvar,
    stop: CancellationToken,
}

/// A request, and for an id the subject in whose context it is looked up.
struct Lookup {
    request: SchemaRequest,
    subject: Option<String>,
}

impl Lookup {
    /// Returns the keys under which the schema may be stored, the current one first. Release 0.1.0 stored an id without its subject.
    fn storage_keys(&self) -> [String; 2] {
        [storage_key(&self.request, self.subject.as_deref()), storage_key(&self.request, None)]
    }
}

/// Returns the key of a schema in the cluster state. Persisted: the same lookup must always give the same key.
fn storage_key(request: &SchemaRequest, subject: Option<&str>) -> String {
    let mut bytes = serde_json::to_vec(request).unwrap_or_default();
    bytes.extend(subject.unwrap_or_default().bytes());
    format!("{:032x}", xxh3_128(&bytes))
}

#[derive(Default)]
struct Fetch {
    /// Of the last attempt.
    result: Option<Result<RegisteredSchema, SchemaError>>,
    ended_at: Option<Instant>,
}

impl SchemaSource for Source {
    fn schema(&self, request: &SchemaRequest) -> Result<RegisteredSchema, SchemaError> {
        self.find(Lookup { request: request.clone(), subject: None })
    }

    fn schema_of_subject(&self, request: &SchemaRequest, subject: &str) -> Result<RegisteredSchema, SchemaError> {
        self.find(Lookup { request: request.clone(), subject: Some(subject.to_owned()) })
    }
}

impl Source {
    fn find(&self, lookup: Lookup) -> Result<RegisteredSchema, SchemaError> {
        let shared = &self.shared;
        let Registries { raft, spawner, runtime, patience, .. } = &shared.node;
        let [key, released_key] = lookup.storage_keys();
        let state = raft.state().borrow().clone();
        if let Some(schema) = shared.stored(&state, &key).or_else(|| shared.stored(&state, &released_key)) {
            return Ok(schema);
        }
        let mut fetches = shared.fetches();
        fetches.retain(|_, fetch| fetch.ended_at.is_none_or(|at| at.elapsed() < RESULT_AGE_MAX));
        if !fetches.contains_key(&key) {
            fetches.insert(key.clone(), Fetch::default());
            let fetcher = shared.clone();
            let own_key = key.clone();
            let _runtime = runtime.enter();
            spawner.spawn(JobKind::Opening, format!("schema of {}", shared.connector.name), |_| async move {
                fetcher.stop.run_until_cancelled(fetcher.fetch_until_done(&lookup, &own_key)).await;
                Ok(())
            });
            let is_first_attempt =
                |fetches: &mut HashMap<String, Fetch>| fetches.get(&key).is_some_and(|it| it.result.is_none());
            let waited = shared.changed.wait_timeout_while(fetches, *patience, is_first_attempt);
            fetches = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        let result = fetches.get(&key).and_then(|fetch| fetch.result.clone());
        result.unwrap_or_else(|| Err(SchemaError::Unavailable("waiting for the schema registry".to_owned())))
    }
}

impl Shared {
    fn fetches(&self) -> MutexGuard<'_, HashMap<String, Fetch>> {
        self.fetches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stored(&self, state: &State, key: &str) -> Option<RegisteredSchema> {
        serde_json::from_str(state.schema(&self.connector.name, self.connector.revision, key)?).ok()
    }

    async fn fetch_until_done(&self, lookup: &Lookup, key: &str) {
        let backoff = Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        let mut delay = backoff.first();
        loop {
            let retry_after = OnceLock::new();
            let result = self.fetch(lookup, key, &retry_after).await;
            let ended_at = matches!(result, Ok(_) | Err(SchemaError::UnknownId(_))).then(Instant::now);
            self.fetches().insert(key.to_owned(), Fetch { result: Some(result), ended_at });
            self.changed.notify_all();
            if ended_at.is_some() {
                return;
            }
            tokio::time::sleep(delay.max(retry_after.into_inner().unwrap_or_default())).await;
            delay = backoff.after(delay);
        }
    }

    /// Fetches and stores a schema, and returns the stored one, which another node may have fetched earlier.
    async fn fetch(
        &self,
        Lookup { request, subject }: &Lookup,
        key: &str,
        retry_after: &OnceLock<Duration>,
    ) -> Result<RegisteredSchema, SchemaError> {
        let Connector { name, revision, config, .. } = &self.connector;
        let raft = &self.node.raft;
        let spec = RegistrySpec::of(config, request.converter);
        let spec = spec.ok_or_else(|| SchemaError::Refused(format!("{} has no valid registry", request.converter)))?;
        let fetched = RegistryClient::new(&spec, &self.node.dial.for_connector(name), retry_after)
            .schema(request, subject.as_deref())
            .await?;
        let schema = serde_json::to_string(&fetched).unwrap_or_default();
        let command = Command::StoreSchema { name: name.clone(), revision: *revision, key: key.to_owned(), schema };
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: wall_ms(), command };
        let not_stored =
            |error| SchemaError::Unavailable(format!("cannot store schema {} in the cluster: {error}", fetched.id));
        if let Outcome::Refused { why } = raft.propose(proposal).await.map_err(not_stored)? {
            tracing::warn!(
                connector = name,
                id = fetched.id,
                why,
                "registry.not_stored: a takeover needs the registry"
            );
        }
        let state = raft.read().await.map_err(not_stored)?;
        Ok(self.stored(&state, key).unwrap_or(fetched))
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_transform::{SchemaFormat, SchemaQuery};

    use super::*;

    #[test]
    fn a_schema_is_also_looked_up_under_the_key_of_the_first_release() {
        let request = SchemaRequest {
            converter: "value.converter",
            format: SchemaFormat::Avro,
            query: SchemaQuery::OfRecord { id: 7 },
        };
        let [current, released] = Lookup { request, subject: Some("trades-value".to_owned()) }.storage_keys();
        assert_eq!(released, "9ff3cebe7b626d6f2d7c4a1642c871c5");
        assert_ne!(current, released);
    }
}
