//! The markets, and how an adopted definition follows its connectors (docs/adr/0052).
//!
//! A symbol stops being due only by a change of a list. The deletion of a connector is no such change, unless the market then has
//! no connector at all.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_model::{
    command::{Command, Outcome},
    connector::Connector,
    market::{Definition, Market, MarketAction, MarketChange, SavedDefinition, only_in, symbols_of},
    symbol_keys::LIST_URL,
    version::MARKETS_VERSION,
};

use super::{Stamp, State, check_text, config_bytes, refused};
use crate::control::limits::{DELETED_MARKETS_MAX, MARKETS_BYTES_MAX};

/// Connectors by name, as they were before a command.
pub(super) type FormerConnectors = Vec<(String, Option<Arc<Connector>>)>;

impl State {
    /// Returns the markets by name, including recently deleted ones, which have no definitions.
    #[doc(hidden)]
    pub fn markets(&self) -> &BTreeMap<String, Arc<Market>> {
        &self.markets
    }

    /// Returns all definitions, each with the name of its market and its own.
    #[doc(hidden)]
    pub fn definitions(&self) -> impl Iterator<Item = (&str, &str, &Definition)> {
        self.markets.iter().flat_map(|(market, it)| it.definitions.iter().map(|(name, it)| (&**market, &**name, it)))
    }

    /// Returns a definition with the name of its market.
    #[doc(hidden)]
    pub fn definition(&self, name: &str) -> Option<(&str, &Definition)> {
        // A definition's name is that of its market, or begins with that and a hyphen.
        let mut markets = name.match_indices('-').map(|(at, _)| &name[..at]).chain([name]);
        markets.find_map(|market| {
            let (market, stored) = self.markets.get_key_value(market)?;
            Some((&**market, stored.definitions.get(name)?))
        })
    }

    #[doc(hidden)]
    pub fn market_of(&self, connector: &Connector) -> Option<&Market> {
        Some(&self.markets[self.definition(connector.definition()?)?.0])
    }

    /// Returns the connectors of a definition.
    #[doc(hidden)]
    pub fn derived<'a>(&'a self, definition: &'a str) -> impl Iterator<Item = &'a Arc<Connector>> {
        let prefix = format!("{definition}-");
        let named = self.connectors.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix));
        named.map(|(_, connector)| connector).filter(move |connector| connector.definition() == Some(definition))
    }

    /// Returns the symbols of a definition that none of its connectors has.
    #[doc(hidden)]
    pub fn unplaced(&self, name: &str, definition: &Definition) -> Vec<String> {
        only_in(&definition.symbols, &self.placed(name, ""))
    }

    /// Returns the symbols of a definition's connectors, apart from the connector `except`.
    fn placed(&self, definition: &str, except: &str) -> Vec<String> {
        self.derived(definition).filter(|it| it.name != except).flat_map(|it| symbols_of(&it.config)).collect()
    }

    /// Applies a committed change of a market.
    #[doc(hidden)]
    pub fn change_market(&mut self, log_index: u64, change: &MarketChange) -> Outcome {
        let MarketChange { at_ms, definition: name, expected_revision: expected, action } = change;
        let stamp = Stamp { log_index, at_ms: *at_ms };
        let known = self.definition(name).map(|(market, definition)| (market.to_owned(), definition.clone()));
        let actual = known.as_ref().map_or(0, |(_, definition)| definition.revision);
        if let Err(refusal) = self.admits(MARKETS_VERSION) {
            return refusal;
        }
        if actual != *expected {
            return Outcome::Conflict { expected: *expected, actual };
        }
        match (action, known) {
            (MarketAction::Store(saved), _) => match self.check_definition(name, saved) {
                Ok(()) => self.store_definition(name, saved, stamp),
                Err(refusal) => return refusal,
            },
            (_, None) => return Outcome::NotFound { what: format!("market `{name}`") },
            (MarketAction::Refresh { symbols }, Some((market, _))) => {
                symbols.iter().for_each(|symbols| self.set_symbols(&market, name, symbols.clone(), true, stamp));
                self.change_definition(&market, name, |it| (it.listed_ms, it.failure) = (*at_ms, None));
            }
            (MarketAction::FailRefresh { why }, Some((market, _))) => {
                self.change_definition(&market, name, |it| it.failure = Some((*at_ms, why.clone())));
            }
            (MarketAction::Release, Some((market, _))) => {
                self.change_definition(&market, name, |it| {
                    (it.config, it.failure, it.revision) = (None, None, log_index)
                });
            }
            (MarketAction::Delist { connector }, Some((market, definition))) => {
                let own = self.connectors.get(connector).map(|it| symbols_of(&it.config)).unwrap_or_default();
                let delisted = only_in(&own, &self.placed(name, connector));
                self.set_symbols(&market, name, only_in(&definition.symbols, &delisted), false, stamp);
            }
            (MarketAction::Delete, Some((market, _))) => self.set_symbols(&market, name, Vec::new(), false, stamp),
        }
        Outcome::Done { revision: log_index }
    }

    fn check_definition(&self, name: &str, saved: &SavedDefinition) -> Result<(), Outcome> {
        check_text("market name", name).and(check_text("market name", &saved.market))?;
        if name != saved.market && !name.starts_with(&format!("{}-", saved.market)) || saved.symbols.is_empty() {
            return Err(refused(format!("`{name}` is no definition of the market `{}`", saved.market)));
        }
        let bytes = |name: &str, config: Option<_>, symbols: &[String]| {
            name.len() + config.map_or(0, config_bytes) + symbols.iter().map(String::len).sum::<usize>()
        };
        let others = self.definitions().filter(|(_, other, _)| *other != name);
        let others: usize = others.map(|(_, name, it)| bytes(name, it.config.as_ref(), &it.symbols)).sum();
        if others + bytes(name, saved.config.as_ref(), &saved.symbols) > MARKETS_BYTES_MAX {
            return Err(refused(format!("all markets together may have {MARKETS_BYTES_MAX} bytes: delete some")));
        }
        Ok(())
    }

    fn store_definition(&mut self, name: &str, saved: &SavedDefinition, stamp: Stamp) {
        let SavedDefinition { market, since_ms, config, symbols } = saved;
        if let Some(former) = self.definition(name).map(|(it, _)| it.to_owned()).filter(|former| former != market) {
            self.set_symbols(&former, name, Vec::new(), false, stamp);
        }
        let origin = self.epoch_at(stamp.log_index);
        self.markets.entry(market.clone()).or_insert_with(|| Arc::new(Market::new(*since_ms, origin)));
        // Applying a definition again refreshes its list.
        let is_unchanged = self.definition(name).is_some_and(|(_, known)| known.config == *config);
        let is_refresh = is_unchanged && config.as_ref().is_some_and(|config| config.contains_key(LIST_URL));
        self.set_symbols(market, name, symbols.clone(), is_refresh, stamp);
        self.change_definition(market, name, |definition| {
            if definition.config != *config {
                (definition.config, definition.revision) = (config.clone(), stamp.log_index);
            }
            (definition.listed_ms, definition.failure) = (stamp.at_ms, None);
        });
    }

    fn change_definition(&mut self, market: &str, name: &str, change: impl FnOnce(&mut Definition)) {
        self.markets.get_mut(market).and_then(|it| Arc::make_mut(it).definitions.get_mut(name)).map(change);
    }

    fn set_symbols(&mut self, market: &str, name: &str, symbols: Vec<String>, is_refresh: bool, stamp: Stamp) {
        if let Some(market) = self.markets.get_mut(market) {
            Arc::make_mut(market).set_symbols(name, symbols, is_refresh, (stamp.log_index, stamp.at_ms));
        }
        let deleted = self.markets.iter().filter(|(_, market)| market.definitions.is_empty());
        if deleted.clone().count() > DELETED_MARKETS_MAX
            && let Some(oldest) = deleted.min_by_key(|(_, market)| market.changed_ms()).map(|(name, _)| name.clone())
        {
            self.markets.remove(&oldest);
        }
    }

    /// Returns the connectors that a command may add to a market, change there, or remove.
    pub(super) fn members_changed_by(&self, command: &Command) -> FormerConnectors {
        let former = |name: &String| (name.clone(), self.connectors.get(name).cloned());
        match command {
            Command::RaiseVersion { .. } if self.cluster_version < MARKETS_VERSION => {
                self.connectors.keys().map(|name| (name.clone(), None)).collect()
            }
            Command::CreateConnector { name, .. }
            | Command::UpdateConnector { name, .. }
            | Command::DeleteConnector { name, .. } => vec![former(name)],
            Command::Restore(batch) => batch.connectors.iter().map(|saved| former(&saved.name)).collect(),
            _ => Vec::new(),
        }
    }

    pub(super) fn follow_members(&mut self, former: FormerConnectors, stamp: Stamp) {
        for (name, before) in former.into_iter().filter(|_| self.cluster_version >= MARKETS_VERSION).collect::<Vec<_>>()
        {
            match (before, self.connectors.get(&name).cloned()) {
                (before, Some(now)) if before.as_ref().is_none_or(|it| it.config != now.config) => {
                    self.follow_member(before.as_deref(), &now, stamp);
                    if let Some(market) = now.market().and_then(|market| self.markets.get_mut(market)) {
                        Arc::make_mut(market).note_holder(&now);
                    }
                }
                (Some(deleted), None) => self.delete_empty_market(&deleted, stamp),
                _ => {}
            }
        }
    }

    fn follow_member(&mut self, before: Option<&Connector>, now: &Connector, stamp: Stamp) {
        let Some((market, name)) = now.market().zip(now.definition()) else { return };
        let known = self.definition(name).map(|(_, definition)| definition);
        if known.is_some_and(|definition| definition.config.is_some()) {
            return;
        }
        let placed = self.placed(name, "");
        let dropped = only_in(&before.map(|it| symbols_of(&it.config)).unwrap_or_default(), &placed);
        let mut symbols = known.map(|definition| only_in(&definition.symbols, &dropped)).unwrap_or_default();
        let mut seen: std::collections::BTreeSet<String> = symbols.iter().map(|it| it.to_lowercase()).collect();
        symbols.extend(placed.into_iter().filter(|symbol| seen.insert(symbol.to_lowercase())));
        if !symbols.is_empty() {
            let saved = SavedDefinition { market: market.to_owned(), since_ms: stamp.at_ms, config: None, symbols };
            self.store_definition(name, &saved, stamp);
        }
    }

    fn delete_empty_market(&mut self, deleted: &Connector, stamp: Stamp) {
        let Some((market, _)) = deleted.definition().and_then(|name| self.definition(name)) else { return };
        let (market, names) = (market.to_owned(), Vec::from_iter(self.markets[market].definitions.keys().cloned()));
        if names.iter().all(|name| self.derived(name).next().is_none()) {
            names.iter().for_each(|name| self.set_symbols(&market, name, Vec::new(), false, stamp));
        }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        command::Proposal,
        connector::{Config, NodeRecord, TargetState},
        ids::{ClusterId, Epoch},
    };

    use super::*;

    struct Log(State, u64);

    impl Log {
        fn of_version(version: u32) -> Self {
            let mut log = Self(State::default(), 0);
            let (id, name) = (ClusterId("x".to_owned()), "c".to_owned());
            log.apply(Command::InitCluster { id, name, version, epoch_floor: Epoch(0) });
            log.apply(Command::PutNode { node: NodeRecord { id: 1, name: "n1".to_owned(), ..NodeRecord::default() } });
            log
        }

        fn apply(&mut self, command: Command) {
            self.1 += 1;
            let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: self.1 * 10, command };
            assert!(matches!(self.0.apply(self.1, &proposal), Outcome::Done { .. }));
        }

        fn put(&mut self, name: &str, symbols: &str) {
            let pairs = [("wsctl.market", "m"), ("twinfeed.symbols", symbols)];
            let (name, config) = (name.to_owned(), pairs.iter().map(|it| (it.0.into(), it.1.into())).collect());
            self.apply(match self.0.connectors.contains_key(&name) {
                true => {
                    Command::UpdateConnector { name, config, expected_revision: 0, rolls_from: 0, keeps_lines: false }
                }
                false => Command::CreateConnector { name, config, target: TargetState::Running },
            });
        }

        fn delete(&mut self, name: &str) {
            self.apply(Command::DeleteConnector { name: name.to_owned(), expected_revision: 0 });
        }

        fn change(&mut self, name: &str, action: MarketAction) -> Outcome {
            self.1 += 1;
            let expected_revision = self.0.definition(name).map_or(0, |(_, it)| it.revision);
            let change = MarketChange { at_ms: self.1 * 10, definition: name.to_owned(), expected_revision, action };
            self.0.change_market(self.1, &change)
        }

        fn due(&self) -> String {
            let definitions = self.0.definitions().map(|(_, name, it)| format!("{name}={}", it.symbols.concat()));
            definitions.collect::<Vec<_>>().join(" ")
        }
    }

    fn store(symbols: &[&str]) -> MarketAction {
        let symbols = symbols.iter().map(|symbol| (*symbol).to_owned()).collect();
        MarketAction::Store(SavedDefinition {
            market: "m".to_owned(),
            since_ms: 1,
            config: Some(Config::new()),
            symbols,
        })
    }

    #[test]
    fn raising_the_version_adopts_the_markets_and_changes_no_connector() {
        let mut log = Log::of_version(4);
        [("m-a-1", "A,B"), ("m-a-2", "C"), ("m-b-1", "A"), ("copy-1", "Z")].iter().for_each(|it| log.put(it.0, it.1));
        assert!(matches!(log.change("m", store(&["A"])), Outcome::Refused { .. }));
        assert!(!String::from_utf8(log.0.to_json()).unwrap().contains("\"markets\""));
        let connectors = log.0.connectors.clone();
        log.apply(Command::RaiseVersion { to: 5 });
        assert_eq!((log.due().as_str(), &log.0.connectors), ("m-a=ABC m-b=A", &connectors));
        assert_eq!(State::from_json(&log.0.to_json()).unwrap(), log.0);
    }

    #[test]
    fn an_adopted_definition_follows_its_connectors_but_not_their_deletion() {
        let mut log = Log::of_version(5);
        [("m-1", "A,B"), ("m-2", "C"), ("m-3", "b"), ("m-1", "D")].iter().for_each(|it| log.put(it.0, it.1));
        assert_eq!(log.due(), "m=BCD");
        log.delete("m-2");
        assert_eq!(log.0.unplaced("m", log.0.definition("m").unwrap().1), ["C"]);
        log.change("m", MarketAction::Delist { connector: "m-3".to_owned() });
        log.delete("m-3");
        assert_eq!(log.due(), "m=CD");
        log.delete("m-1");
        assert_eq!(log.due(), "");
    }

    #[test]
    fn only_the_first_connector_of_a_new_symbol_is_due_since_its_listing() {
        let mut log = Log::of_version(5);
        let listings = |log: &Log, name: &str| Vec::from_iter(log.0.markets["m"].due_ms(&log.0.connectors[name]));
        log.change("m", store(&["A"]));
        log.put("m-1", "A");
        log.change("m", store(&["A", "B", "C"]));
        let listed_ms = log.1 * 10;
        [("m-1", "A,B"), ("m-2", "C")].iter().for_each(|it| log.put(it.0, it.1));
        assert_eq!([listings(&log, "m-1"), listings(&log, "m-2")], ["B", "C"].map(|it| [(it.to_owned(), listed_ms)]));
        log.delete("m-2");
        log.put("m-2", "B,C");
        assert_eq!([listings(&log, "m-1"), listings(&log, "m-2")], [[], []]);
    }

    #[test]
    fn a_stored_definition_keeps_its_symbols_until_it_is_released() {
        let mut log = Log::of_version(5);
        log.change("m", store(&["A", "B"]));
        log.put("m-1", "A,B");
        log.put("m-1", "A,Z");
        assert_eq!(log.due(), "m=AB");
        let stale = MarketChange { at_ms: 0, definition: "m".to_owned(), expected_revision: 0, action: store(&["X"]) };
        assert!(matches!(log.0.change_market(99, &stale), Outcome::Conflict { .. }));
        log.change("m", MarketAction::Release);
        log.put("m-1", "B");
        assert_eq!(log.due(), "m=B");
    }
}
