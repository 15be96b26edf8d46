//! A market as the cluster stores it: its definitions, their symbols, and how those have changed (docs/markets.md). Persisted in
//! the log, in snapshots and in backups: never rename a field. Times are Unix milliseconds.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use twinfeed_writer::history::{DueList, DueSymbols};

use crate::{
    connector::{Config, Connector},
    ids::{ClusterId, Epoch},
    symbol_keys::{MARKET, SYMBOLS},
};

/// A market keeps this many changes, and this many symbols in them, for a leader that has yet to record them in Kafka.
const CHANGES_MAX: usize = 64;
const CHANGED_SYMBOLS_MAX: usize = 20_000;

/// A market without definitions has been deleted. It is kept until its last list has been recorded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Market {
    /// See [`DueList`].
    pub since_ms: u64,
    pub origin: Epoch,
    pub definitions: BTreeMap<String, Definition>,
    /// Oldest first. Each is later than the one before.
    changes: VecDeque<ListChange>,
}

/// A part of a market, such as its trades, from which the connectors NAME-1, NAME-2 and so on are derived.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Its keys. A definition without them is *adopted*: nothing is derived, and its symbols follow those of its connectors.
    pub config: Option<Config>,
    pub symbols: Vec<String>,
    /// The log index of the last change of those two.
    pub revision: u64,
    pub changed_ms: u64,
    /// When its list was last read, whether by `wsctl` or by the leader.
    pub listed_ms: u64,
    /// When a later attempt has failed, and why.
    pub failure: Option<(u64, String)>,
}

/// A change of one definition's symbols.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ListChange {
    at_ms: u64,
    definition: String,
    /// The definition did not exist before. `added` is empty then.
    is_creation: bool,
    /// The venue's own list has made the change.
    is_refresh: bool,
    added: Vec<String>,
    removed: Vec<String>,
    /// For each added symbol that a connector has got, the epoch of that connector's creation. It is `None` once a second
    /// connector has got the symbol.
    #[serde(default)]
    holders: BTreeMap<String, Option<Epoch>>,
}

/// An entry of the Raft log. It needs cluster version 5.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarketChange {
    pub at_ms: u64,
    pub definition: String,
    /// The revision that the definition must have, which is 0 if it must not exist. This also makes a repeat harmless.
    pub expected_revision: u64,
    pub action: MarketAction,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarketAction {
    Store(SavedDefinition),
    /// The leader has read the venue's list, which is left out if it is unchanged.
    Refresh {
        symbols: Option<Vec<String>>,
    },
    FailRefresh {
        why: String,
    },
    /// Makes the definition an adopted one, because a client derives its connectors.
    Release,
    /// Removes the symbols that only this connector has.
    Delist {
        connector: String,
    },
    Delete,
}

/// A definition as it is applied, or as a backup holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedDefinition {
    pub market: String,
    /// [`Market::since_ms`], if the market is new.
    pub since_ms: u64,
    pub config: Option<Config>,
    pub symbols: Vec<String>,
}

/// Returns the symbols of `list` that `other` lacks, whatever their case.
pub fn only_in<'a>(list: &'a [String], other: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let other: BTreeSet<String> = other.into_iter().map(|symbol| symbol.to_lowercase()).collect();
    list.iter().filter(|symbol| !other.contains(&symbol.to_lowercase())).cloned().collect()
}

impl Market {
    pub fn new(since_ms: u64, origin: Epoch) -> Self {
        Self { since_ms, origin, ..Self::default() }
    }

    /// Replaces a definition's symbols. It creates the definition if necessary, and an empty list deletes it.
    pub fn set_symbols(&mut self, name: &str, symbols: Vec<String>, is_refresh: bool, (revision, at_ms): (u64, u64)) {
        let before = self.definitions.get(name).map(|definition| &definition.symbols);
        if before.map_or(symbols.is_empty(), |before| *before == symbols) {
            return;
        }
        let at_ms = at_ms.max(self.changed_ms() + 1).max(self.since_ms);
        let [added, removed] = before.map(|it| [only_in(&symbols, it), only_in(it, &symbols)]).unwrap_or_default();
        let is_creation = before.is_none();
        let is_change = is_creation || !added.is_empty() || !removed.is_empty();
        if is_change {
            let definition = name.to_owned();
            self.note(ListChange {
                at_ms,
                definition,
                is_creation,
                is_refresh,
                added,
                removed,
                holders: BTreeMap::new(),
            });
        }
        if symbols.is_empty() {
            self.definitions.remove(name);
            return;
        }
        let definition = self.definitions.entry(name.to_owned()).or_default();
        (definition.symbols, definition.revision) = (symbols, revision);
        definition.changed_ms = if is_change { at_ms } else { definition.changed_ms };
    }

    fn note(&mut self, change: ListChange) {
        self.changes.push_back(change);
        let size = |changes: &VecDeque<ListChange>| changes.iter().map(|it| it.added.len() + it.removed.len()).sum();
        while self.changes.len() > CHANGES_MAX || self.changes.len() > 2 && CHANGED_SYMBOLS_MAX < size(&self.changes) {
            self.changes.pop_front();
        }
    }

    /// Returns when its present list began.
    pub fn changed_ms(&self) -> u64 {
        self.changes.back().map_or(0, |change| change.at_ms)
    }

    /// Returns whether the venue's own list has removed a symbol from a definition, as far as the kept changes show.
    pub fn has_delisted(&self, definition: &str, symbol: &str) -> bool {
        let has = |symbols: &[String]| symbols.iter().any(|it| it.eq_ignore_ascii_case(symbol));
        let last = self.changes.iter().rfind(|it| it.definition == definition && (has(&it.removed) || has(&it.added)));
        last.is_some_and(|change| change.is_refresh && has(&change.removed))
    }

    /// Notes which of the added symbols a connector has.
    pub fn note_holder(&mut self, connector: &Connector) {
        let own: BTreeSet<String> = symbols_of(&connector.config).into_iter().collect();
        for change in self.changes.iter_mut().filter(|it| Some(&*it.definition) == connector.definition()) {
            for symbol in change.added.iter().filter(|symbol| own.contains(*symbol)) {
                let holder = change.holders.entry(symbol.clone()).or_insert(Some(connector.created));
                holder.take_if(|created| *created != connector.created);
            }
        }
    }

    /// Returns the listing time of each symbol that only this connector has had since. Another connector must not fill the time
    /// since a listing, because it would repeat the messages of the first.
    pub fn due_ms(&self, connector: &Connector) -> BTreeMap<String, u64> {
        let own = self.changes.iter().filter(|it| Some(&*it.definition) == connector.definition());
        let held = own.flat_map(|change| change.holders.iter().map(|(symbol, holder)| (symbol, *holder, change.at_ms)));
        held.filter(|it| it.1 == Some(connector.created)).map(|(symbol, _, at_ms)| (symbol.clone(), at_ms)).collect()
    }

    /// Returns its lists that have begun at `from_ms` or later, latest first. The present list has held through `through_ms`.
    pub fn due_lists(&self, cluster: &ClusterId, name: &str, from_ms: u64, mut through_ms: u64) -> Vec<DueList> {
        let due = |symbols: Vec<String>| DueSymbols { symbols, ..DueSymbols::default() };
        let mut definitions: BTreeMap<String, DueSymbols> =
            self.definitions.iter().map(|(name, it)| (name.clone(), due(it.symbols.clone()))).collect();
        let mut lists = Vec::new();
        for change in self.changes.iter().rev().take_while(|change| change.at_ms >= from_ms) {
            let mut list = DueList {
                cluster: cluster.0.clone(),
                market: name.to_owned(),
                since_ms: self.since_ms,
                origin: self.origin.0,
                from_ms: change.at_ms,
                through_ms: through_ms.max(change.at_ms),
                definitions: definitions.clone(),
            };
            if let Some(changed) = list.definitions.get_mut(&change.definition) {
                changed.added.clone_from(&change.added);
                changed.delisted = if change.is_refresh { change.removed.clone() } else { Vec::new() };
            }
            lists.extend(Some(list).filter(|list| !list.definitions.is_empty()));
            let after = definitions.remove(&change.definition).unwrap_or_default().symbols;
            if !change.is_creation {
                let before = [only_in(&after, &change.added), change.removed.clone()].concat();
                definitions.insert(change.definition.clone(), due(before));
            }
            through_ms = change.at_ms;
        }
        lists
    }
}

/// Returns the market and the definition of a connector that is named DEFINITION-N and names its market. A copy under another
/// name has that key too, but is no member.
pub fn membership<'a>(name: &'a str, config: &'a Config) -> Option<(&'a str, &'a str)> {
    let market = config.get(MARKET)?;
    let (definition, number) = name.rsplit_once('-')?;
    let is_in_market = name.strip_prefix(market).is_some_and(|rest| rest.starts_with('-'));
    (is_in_market && number.parse::<u32>().is_ok()).then_some((market, definition))
}

/// Returns the symbols that a configuration lists.
pub fn symbols_of(config: &Config) -> Vec<String> {
    let listed = config.get(SYMBOLS).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    listed.filter(|symbol| !symbol.is_empty()).map(str::to_owned).collect()
}

impl Connector {
    /// Returns the market to which it belongs.
    #[doc(hidden)]
    pub fn market(&self) -> Option<&str> {
        Some(membership(&self.name, &self.config)?.0)
    }

    /// Returns the definition from which it is derived.
    #[doc(hidden)]
    pub fn definition(&self) -> Option<&str> {
        Some(membership(&self.name, &self.config)?.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_ends_one_list_and_begins_the_next() {
        let mut market = Market::new(10, Epoch(1));
        for (at_ms, definition, symbols, is_refresh) in [
            (10, "trades", "A B", false),
            (10, "books", "A", false),
            (20, "trades", "B A", true),
            (30, "trades", "A C", true),
            (5, "books", "", false),
            (40, "trades", "", false),
            (50, "trades", "D", false),
        ] {
            let symbols = symbols.split_whitespace().map(str::to_owned).collect();
            market.set_symbols(definition, symbols, is_refresh, (1, at_ms));
        }
        let shown = |list: &DueList| {
            let definitions = list.definitions.iter().map(|(name, it)| {
                format!("{name}={}+{}-{}", it.symbols.concat(), it.added.concat(), it.delisted.concat())
            });
            format!("{}..{} {}", list.from_ms, list.through_ms, definitions.collect::<Vec<_>>().join(" "))
        };
        let lists: Vec<String> = market.due_lists(&ClusterId::default(), "m", 0, 60).iter().map(shown).collect();
        let expected = [
            "50..60 trades=D+-",
            "31..40 trades=AC+-",
            "30..31 books=A+- trades=AC+C-B",
            "11..30 books=A+- trades=AB+-",
            "10..11 trades=AB+-",
        ];
        assert_eq!(lists, expected);
    }
}
