//! Applying and deleting the definitions of markets (docs/markets.md).
//!
//! `derivation` makes a definition's connectors what it says, and `clients` keeps a market consistent when a client changes those
//! connectors itself. The leader also reads the venues' `lists` again and records what is `due`. `verdict` judges a period.

mod clients;
mod derivation;
mod due;
mod lists;
mod verdict;

use std::collections::BTreeMap;

use twinfeed_cluster::{
    control::State,
    health::{ClusterSnapshot, Condition, markets::definition_problems},
};
use twinfeed_model::{
    config_update,
    connector::{Config, TargetState},
    defaults::with_defaults,
    event::Event,
    market::{Definition, MarketAction, MarketChange, SavedDefinition},
    redaction::redacted_config,
    version::MARKETS_VERSION,
};
use twinfeed_recipes::{
    market_keys::{self, Settings, Source},
    symbols,
};
use twinfeed_runtime::clock::wall_ms;

pub(super) use self::{
    clients::{check_membership, keep_membership},
    due::ClockReading,
};
use super::{
    Admin, Caller, ChangeOptions, Error, Subject,
    audit::{self, AuditedChange},
    changes::{refuse_hidden, revision_of},
    validation::check_size,
};

/// The reason for which a client has to derive the connectors itself.
const NOT_STORED: &str = "NOT_STORED";
/// A list must fit into one entry of the log, beside the largest configuration.
const SYMBOLS_BYTES_MAX: usize = 1024 * 1024;

/// A definition that a caller applies.
#[derive(Debug, Clone)]
pub(crate) struct NewDefinition<'a> {
    pub(crate) name: &'a str,
    pub(crate) config: &'a Config,
    /// If there are none, the node reads them from the definition's source.
    pub(crate) symbols: &'a [String],
    /// The state of new connectors.
    pub(crate) target: Option<TargetState>,
}

/// A definition as callers see it.
#[derive(Debug, Clone)]
pub(crate) struct DefinitionView {
    pub(crate) name: String,
    pub(crate) market: String,
    /// Without secrets. It is empty for an adopted definition.
    pub(crate) config: BTreeMap<String, String>,
    pub(crate) symbols: Vec<String>,
    pub(crate) connectors: Vec<String>,
    pub(crate) revision: u64,
    pub(crate) listed_ms: u64,
    pub(crate) refresh_ms: u64,
    pub(crate) open_gaps: u64,
    pub(crate) problems: Vec<String>,
}

/// A definition's keys, divided into the market's own and those that all its connectors get.
struct Parsed {
    settings: Settings,
    common: Config,
}

impl Parsed {
    fn new(name: &str, config: &Config) -> Result<Self, String> {
        let mut common = config.clone();
        Ok(Self { settings: Settings::take(name, &mut common)?, common })
    }

    /// Returns `None` for an adopted definition.
    fn of(name: &str, definition: &Definition) -> Option<Self> {
        Self::new(name, definition.config.as_ref()?).ok()
    }
}

fn subject(name: &str) -> Subject<'_> {
    Subject { kind: "market", name }
}

/// Checks that the caller has access to every connector that a market or a definition can have.
fn check_access(caller: &Caller, name: &str) -> Result<(), Error> {
    if name.is_empty() {
        return Err(Error::invalid_field("name", "must not be empty"));
    }
    Ok(caller.principal.check_access(&format!("{name}-*"))?)
}

/// Checks that the caller may make a definition a part of a market, and take it out of another.
fn check_joining(caller: &Caller, state: &State, definition: &str, market: &str) -> Result<(), Error> {
    let former = state.definition(definition).map(|(market, _)| market);
    let mut changed = [market].into_iter().chain(former).filter(|_| former != Some(market));
    changed.try_for_each(|market| check_access(caller, market))
}

/// Returns the definitions that a caller may see.
pub(crate) fn definitions(snapshot: &ClusterSnapshot, caller: &Caller) -> Vec<DefinitionView> {
    let state = &snapshot.state;
    let shown = state.definitions().filter(|(_, name, _)| check_access(caller, name).is_ok());
    let view = |(market, name, definition): (&str, &str, &Definition)| {
        let parsed = Parsed::of(name, definition);
        let mut config = BTreeMap::new();
        if let Some((Parsed { settings, common }, all)) = parsed.as_ref().zip(definition.config.as_ref()) {
            config.extend(all.clone().into_iter().chain(redacted_config(common)));
            if let Source::Url(url) = &settings.source {
                config.insert(market_keys::URL.to_owned(), market_keys::public_part(url));
            }
        }
        let mut connectors: Vec<String> = state.derived(name).map(|connector| connector.name.clone()).collect();
        connectors.sort_by_key(String::len);
        let owners = state.derived(name).filter_map(|connector| Condition::of(snapshot, connector).owner());
        DefinitionView {
            name: name.to_owned(),
            market: market.to_owned(),
            config,
            symbols: definition.symbols.clone(),
            connectors,
            revision: definition.revision,
            listed_ms: definition.listed_ms,
            refresh_ms: parsed.map_or(0, |it| it.settings.refresh_ms),
            open_gaps: owners.map(|owner| owner.tally.history().open_gaps).sum(),
            problems: definition_problems(state, name, definition),
        }
    };
    shown.map(view).collect()
}

/// Returns the definitions of a market, or the definition of that name.
pub(crate) fn find_definitions(
    snapshot: &ClusterSnapshot,
    caller: &Caller,
    name: &str,
) -> Result<Vec<DefinitionView>, Error> {
    check_access(caller, name)?;
    let mut found = definitions(snapshot, caller);
    found.retain(|it| it.market == name || it.name == name);
    if found.is_empty() { Err(Error::not_found(subject(name))) } else { Ok(found) }
}

impl Admin {
    /// Does the leader's work for all markets. It never ends.
    pub(crate) async fn keep_markets(self) {
        tokio::join!(self.record_due_lists(), self.keep_derived(), self.refresh_lists());
    }

    /// Returns the state if this node leads.
    fn state_as_leader(&self) -> Option<std::sync::Arc<State>> {
        let is_leader = self.raft.status().borrow().leader == Some(self.raft.node_id());
        is_leader.then(|| self.raft.state().borrow().clone())
    }

    /// Stores a definition and derives its connectors. Returns those that still wait for their change.
    pub(crate) async fn apply_market(
        &self,
        caller: &Caller,
        NewDefinition { name, config, symbols, target }: NewDefinition<'_>,
        options: ChangeOptions<'_>,
    ) -> Result<Vec<String>, Error> {
        caller.note_dry_run(options.is_dry_run);
        caller.note_subject(subject(name));
        let state = self.confirmed_snapshot().await?.state;
        if state.admits(MARKETS_VERSION).is_err() {
            return Err(Error::precondition(NOT_STORED, "markets need cluster version 5: run `wsctl cluster upgrade`"));
        }
        if symbols.iter().map(|symbol| symbol.len() + 3).sum::<usize>() > SYMBOLS_BYTES_MAX {
            return Err(Error::precondition(
                NOT_STORED,
                format!("a stored list has at most {SYMBOLS_BYTES_MAX} bytes"),
            ));
        }
        check_access(caller, name)?;
        check_size(name, config).map_err(|error| Error::precondition(NOT_STORED, error.to_string()))?;
        let known = state.definition(name).map(|(_, definition)| definition);
        let stored =
            known.and_then(|it| it.config.clone()).or_else(|| Some(state.derived(name).next()?.config.clone()));
        let stored = stored.unwrap_or_default();
        let whole = with_defaults(&config_update::merge(&stored, config, &[]).config, &self.defaults);
        refuse_hidden(name, &whole, &stored)?;
        let parsed = Parsed::new(name, &whole).map_err(|why| Error::invalid_field("config", &why))?;
        let market = parsed.settings.market.clone();
        check_joining(caller, &state, name, &market)?;
        let symbols =
            self.symbols_to_apply(&parsed, symbols).await.map_err(|why| Error::invalid_field("symbols", &why))?;
        let first = format!("{name}-1");
        let share = &symbols[..symbols.len().min(parsed.settings.per_connection)];
        self.validate(&first, &parsed.settings.derive(&parsed.common, &first, share).into()).await?;

        let (expected, actual) = (revision_of(options.etag)?, known.map_or(0, |definition| definition.revision));
        if expected > 0 && expected != actual {
            return Err(Error::conflict(subject(name), Some((expected, actual))));
        }
        if options.is_dry_run {
            return Ok(Vec::new());
        }
        caller.note_change(audit::definition_change(known, &parsed.common, symbols.len()));
        let saved = SavedDefinition { market, since_ms: wall_ms(), config: Some(whole), symbols };
        self.change_market(name, actual, MarketAction::Store(saved)).await?;
        Ok(self.derive(caller, name, target, true).await?.waiting)
    }

    async fn symbols_to_apply(&self, parsed: &Parsed, sent: &[String]) -> Result<Vec<String>, String> {
        let listed = match &parsed.settings.source {
            _ if !sent.is_empty() => {
                self.check_list_address(&parsed.settings).await?;
                symbols::of_key(&sent.join(","))?.symbols
            }
            Source::Inline(text) => symbols::of_key(text)?.symbols,
            Source::Url(_) => self.read_list(parsed).await?,
            Source::File(_) => return Err("a node reads no file; send the symbols".to_owned()),
        };
        parsed.settings.check_count(listed.len()).map(|()| listed)
    }

    /// Deletes a definition and its connectors.
    pub(crate) async fn delete_market(&self, caller: &Caller, name: &str) -> Result<(), Error> {
        caller.note_subject(subject(name));
        check_access(caller, name)?;
        let state = self.confirmed_snapshot().await?.state;
        let (_, definition) = state.definition(name).ok_or_else(|| Error::not_found(subject(name)))?;
        caller.note_change(AuditedChange {
            before: format!("{} symbols", definition.symbols.len()),
            after: String::new(),
        });
        self.change_market(name, definition.revision, MarketAction::Delete).await?;
        for connector in state.derived(name).map(|connector| connector.name.clone()).collect::<Vec<_>>() {
            match self.delete(caller, &connector, ChangeOptions::default()).await {
                Ok(()) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(super) async fn change_market(
        &self,
        name: &str,
        expected_revision: u64,
        action: MarketAction,
    ) -> Result<(), Error> {
        let [_, at_ms] = self.times_ms();
        let change = MarketChange { at_ms, definition: name.to_owned(), expected_revision, action };
        Error::check_outcome(self.raft.propose_market(change).await?, subject(name))
    }

    /// Reports what the leader has done to a definition on its own account.
    fn report_market(&self, kind: &str, name: &str, message: String) {
        tracing::info!(event = %kind, market = %name, "{message}");
        self.events.record(Event {
            at_ms: wall_ms(),
            kind: kind.to_owned(),
            node: self.raft.node_name(),
            // Only callers with access to all its connectors see the event.
            connector: format!("{name}-*"),
            epoch: 0,
            message,
            attributes: [("market".to_owned(), name.to_owned())].into(),
        });
    }
}
