//! Makes a definition's connectors what the definition says.
//!
//! A connector gives up a symbol that is still due only once another records that symbol, and a connector without symbols is
//! deleted only once it has accounted for the time in which it had some.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use tokio::time::Instant;
use twinfeed_cluster::{
    access::Principal,
    health::{ClusterSnapshot, Condition, ConnectorState},
};
use twinfeed_model::{
    connector::{Config, Connector, TargetState},
    defaults::with_defaults,
    market::{Definition, only_in, symbols_of},
};
use twinfeed_recipes::placement::{self, Shares};
use twinfeed_runtime::clock::wall_ms;

use super::Parsed;
use crate::admin::{Admin, Caller, ChangeOptions, Error, Update};

const EVERY: Duration = Duration::from_secs(1);
/// The leader undoes a change of a connector after this time. A client that is applying or deleting the market is done by then.
const UNDONE_AFTER: Duration = Duration::from_secs(30);
/// Concurrent changes share the rounds of Raft, and the nodes start new connectors together.
const CHANGES_AT_ONCE: usize = 32;
/// A connector waits at most this long after the change of its list.
const WAIT_MS_MAX: u64 = 600_000;
/// All connections of a stream are taken to have its new list when its owner's has been proven for this long.
const SETTLED_MS: u64 = 5_000;

/// A change of one connector.
struct Step<'a> {
    name: String,
    existing: Option<&'a Connector>,
    /// `None` deletes it.
    config: Option<Config>,
    /// It only takes symbols away, and so ends a change of the list.
    is_last: bool,
    must_wait: bool,
}

/// What a derivation has done, and what it has left.
#[derive(Default)]
pub(super) struct Derived {
    changed: Vec<String>,
    pub(super) waiting: Vec<String>,
    has_other_steps: bool,
}

/// Returns the steps that make a definition's connectors what it says. Pure.
fn plan<'a>(
    snapshot: &'a ClusterSnapshot,
    name: &'a str,
    definition: &Definition,
    defaults: &Config,
    now_ms: u64,
) -> Vec<Step<'a>> {
    let Some(Parsed { settings, common }) = Parsed::of(name, definition) else { return Vec::new() };
    let state = &snapshot.state;
    let named = |number: u32| format!("{name}-{number}");
    let number_of = |connector: &Connector| {
        connector.name.rsplit_once('-')?.1.parse().ok().filter(|it| named(*it) == connector.name)
    };
    let own: BTreeMap<u32, &Connector> = state.derived(name).filter_map(|it| Some((number_of(it)?, &**it))).collect();
    let before: Shares = own.iter().map(|(number, connector)| (*number, symbols_of(&connector.config))).collect();
    let is_free = |number| !state.connectors().contains_key(&named(number));
    let shares = placement::place(&before, &definition.symbols, settings.per_connection, is_free).shares;
    let derived = |number: u32| {
        Some(with_defaults(&settings.derive(&common, &named(number), shares.get(&number)?).into(), defaults))
    };
    let is_settled = |number: &u32| own.get(number).is_some_and(|it| is_settled(&Condition::of(snapshot, it)));
    let recorded = shares.iter().filter(|(number, _)| is_settled(number)).flat_map(|(number, share)| {
        share.iter().filter(|symbol| before[number].iter().any(|had| had.eq_ignore_ascii_case(symbol)))
    });
    let unrecorded = only_in(&definition.symbols, recorded);
    let numbers: BTreeSet<u32> = own.keys().chain(shares.keys()).copied().collect();
    let steps = numbers.into_iter().map(|number| {
        let (existing, config) = (own.get(&number).copied(), derived(number));
        let given_up =
            before.get(&number).map(|had| only_in(had, shares.get(&number).into_iter().flatten())).unwrap_or_default();
        let is_needed = only_in(&given_up, &unrecorded).len() < given_up.len();
        let has_moved = only_in(&given_up, &definition.symbols).len() < given_up.len();
        let must_wait = existing.map(|it| Condition::of(snapshot, it)).is_some_and(|it| {
            let market = state.market_of(it.connector);
            let is_delisted = given_up.iter().all(|symbol| market.is_some_and(|it| it.has_delisted(name, symbol)));
            let is_done = has_accounted_for(&it, definition.changed_ms, is_delisted);
            is_recording(&it) && (is_needed || config.is_none() && !is_done)
        });
        let must_wait = must_wait && (is_needed || now_ms < definition.changed_ms + WAIT_MS_MAX);
        Step { name: named(number), existing, is_last: config.is_none() || has_moved, config, must_wait }
    });
    steps.filter(|step| step.existing.map(|it| &it.config) != step.config.as_ref()).collect()
}

/// Returns false if a connector has never recorded, or cannot go on.
fn is_recording(condition: &Condition<'_>) -> bool {
    let is_halted = condition.connector.target != TargetState::Running || condition.state == ConnectorState::Failed;
    let has_begun = |owner: &twinfeed_model::report::WriterReport| {
        !owner.delivering || owner.subscription.connected || owner.tally.history().accounted_ms.is_some()
    };
    !is_halted && condition.owner().is_none_or(has_begun)
}

/// Returns whether a connector records all symbols of its stored list.
fn is_settled(condition: &Condition<'_>) -> bool {
    condition.owner().is_some_and(|owner| {
        let since_ms = owner.subscription.connected_since_ms.max(condition.connector.updated_at_ms);
        let is_current = !owner.is_older_than(condition.connector.revision) && owner.subscription.connected;
        is_current && owner.tally.history().accounted_ms > Some(since_ms + SETTLED_MS)
    })
}

/// Returns whether a connector has written all messages before a time, as far as it can. If the venue has delisted all its
/// symbols, no message need ever end a silence, and no subscription need ever succeed.
fn has_accounted_for(condition: &Condition<'_>, at_ms: u64, is_delisted: bool) -> bool {
    condition.owner().is_some_and(|owner| {
        let history = owner.tally.history();
        let is_filling = history.fillable_gaps > 0 && history.fill.as_ref().is_none_or(|fill| !fill.is_stuck);
        let until_ms = history.accounted_ms.max(history.idle_until_ms.filter(|_| is_delisted));
        // A fill waits for a connection.
        until_ms >= Some(at_ms) && (!is_filling || until_ms == Some(u64::MAX))
    })
}

impl Admin {
    /// Takes the steps that need not wait, or with `is_whole` false only those that end a change of the list.
    pub(super) async fn derive(
        &self,
        caller: &Caller,
        name: &str,
        target: Option<TargetState>,
        is_whole: bool,
    ) -> Result<Derived, Error> {
        let snapshot = self.confirmed_snapshot().await?;
        let Some((_, definition)) = snapshot.state.definition(name) else { return Ok(Derived::default()) };
        // A new connector of a paused market is paused.
        let mut targets = snapshot.state.derived(name).map(|connector| connector.target);
        let common_target = targets.next().filter(|first| targets.all(|other| other == *first));
        let target = target.or(common_target);
        let mut steps = plan(&snapshot, name, definition, &self.defaults, wall_ms());
        let waiting = steps.extract_if(.., |step| step.must_wait).map(|step| step.name).collect();
        let (last, first): (Vec<_>, Vec<_>) = steps.into_iter().partition(|step| step.is_last);
        let has_other_steps = !is_whole && !first.is_empty();
        let mut changed = Vec::new();
        // A failure leaves no symbol without a connector.
        for group in first
            .chunks(CHANGES_AT_ONCE)
            .chain(last.chunks(CHANGES_AT_ONCE))
            .filter(|_| !has_other_steps)
            .collect::<Vec<_>>()
        {
            join_all(group.iter().map(|step| self.take_step(caller, step, target)))
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
            changed.extend(group.iter().map(|step| step.name.clone()));
        }
        Ok(Derived { changed, waiting, has_other_steps })
    }

    async fn take_step(&self, caller: &Caller, step: &Step<'_>, target: Option<TargetState>) -> Result<(), Error> {
        let etag = step.existing.map(|connector| connector.revision.to_string()).unwrap_or_default();
        let (name, options) = (&step.name, ChangeOptions { etag: &etag, ..ChangeOptions::default() });
        let result = match (&step.config, step.existing) {
            (Some(config), None) => self.create(caller, name, config, target, options).await.map(drop),
            (Some(config), Some(_)) => {
                self.update(caller, Update { name, config, mask: &[], allow_missing: false }, options).await.map(drop)
            }
            (None, _) => self.delete(caller, name, options).await,
        };
        // Another node may have taken the same step.
        let is_done = async || {
            self.raft
                .read()
                .await
                .is_ok_and(|it| it.connectors().get(name).map(|it| &it.config) == step.config.as_ref())
        };
        if result.is_err() && is_done().await { Ok(()) } else { result }
    }

    /// Derives a definition's connectors on the leader's own account.
    pub(super) async fn derive_as_leader(&self, name: &str, is_whole: bool) -> bool {
        match self.derive(&Caller::new(Principal::anonymous(), false), name, None, is_whole).await {
            Ok(Derived { changed, has_other_steps, .. }) => {
                if !changed.is_empty() {
                    let text = format!(
                        "the market has made these connectors what its definition says: {}",
                        changed.join(", ")
                    );
                    self.report_market("market.derived", name, text);
                }
                has_other_steps
            }
            Err(error) => {
                tracing::warn!(market = %name, %error, "market.not_derived");
                true
            }
        }
    }

    /// Takes the steps that have waited, and undoes the changes that others have made to connectors.
    pub(super) async fn keep_derived(&self) {
        let mut differing_since: BTreeMap<String, Instant> = BTreeMap::new();
        // A definition is examined again only after the state has changed, or while it has steps.
        let mut examined = None;
        loop {
            tokio::time::sleep(EVERY).await;
            let Some(state) = self.state_as_leader().filter(|state| !state.markets().is_empty()) else {
                (differing_since, examined) = (BTreeMap::new(), None);
                continue;
            };
            if examined.take().is_some_and(|known| std::sync::Arc::ptr_eq(&known, &state)) {
                examined = Some(state);
                continue;
            }
            let snapshot = self.local_snapshot();
            // A definition whose connectors have all been deleted is being deleted.
            let own = snapshot.state.definitions().filter(|(_, name, _)| snapshot.state.derived(name).next().is_some());
            let steps = own.map(|(_, name, it)| (name, plan(&snapshot, name, it, &self.defaults, wall_ms())));
            let unfinished: Vec<(String, bool)> = steps
                .filter(|it| !it.1.is_empty())
                .map(|(name, it)| (name.to_owned(), it.iter().all(|it| it.must_wait)))
                .collect();
            differing_since.retain(|name, _| unfinished.iter().any(|(other, only_waits)| other == name && !only_waits));
            examined = unfinished.is_empty().then_some(state);
            for (name, _) in unfinished.into_iter().filter(|(_, only_waits)| !only_waits) {
                let since = *differing_since.entry(name.clone()).or_insert_with(Instant::now);
                let is_whole = since.elapsed() >= UNDONE_AFTER;
                if !self.derive_as_leader(&name, is_whole).await || is_whole {
                    differing_since.remove(&name);
                }
            }
        }
    }
}
