//! Finds the markets, definitions and connectors that some names stand for.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use twinfeed_model::access::Pattern;
use twinfeed_writer::history::{DueList, LISTING_MS_MAX, MarketRevisions};

use super::{Catalog, MessageKind, RecordedStream};

const NAMES_SHOWN_MAX: usize = 20;

/// What a verdict is about.
#[derive(Debug, Clone, Default)]
pub struct Scope {
    pub(super) subjects: Vec<Subject>,
    pub streams: Vec<RecordedStream>,
}

/// A market, a definition or a connector of one cluster.
#[derive(Debug, Clone)]
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) level: Level,
    cluster: String,
    /// The names that have selected it.
    asked: Vec<String>,
    /// The lists of its market, oldest first.
    pub(super) lists: Vec<Arc<DueList>>,
    /// From this time on, only those lists say what was due.
    pub(super) listed_since_ms: u64,
    /// How long the revisions of its market's connectors are known to have lasted.
    pub(super) market_revisions: Vec<Arc<MarketRevisions>>,
    pub(super) streams: Vec<RecordedStream>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Market,
    Definition,
    Connector,
}

/// The names that have selected a subject, and the subject's market.
type Selection<'a> = (Vec<String>, Option<&'a str>);

/// Why no verdict can be given. Times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScopeError {
    /// The second value lists some of the names that there are.
    UnknownName(String, String),
    NotInPeriod {
        name: String,
        created_ms: u64,
    },
    /// The clusters, each with the creation of a connector.
    SeveralClusters(BTreeMap<String, u64>),
    UnknownSymbol(String),
}

/// Returns the largest thing that a name selects of those to which a stream or a list belongs.
fn selected<'a>(name: &str, membership: Option<(&'a str, &'a str)>, connector: &'a str) -> Option<(Level, &'a str)> {
    let pattern = name.contains('*').then(|| Pattern::new(name));
    let matches = |text: &str| name == text || pattern.as_ref().is_some_and(|it| it.matches(text));
    // A pattern that matches the star also matches every connector that the group may get.
    let selects = |(_, group): &(Level, &str)| matches(group) || matches(&format!("{group}-*"));
    let groups = membership.into_iter().flat_map(|(market, name)| [(Level::Market, market), (Level::Definition, name)]);
    groups
        .into_iter()
        .find(selects)
        .or((!connector.is_empty() && matches(connector)).then_some((Level::Connector, connector)))
}

impl Subject {
    pub(super) fn has_definition(&self, definition: &str) -> bool {
        self.level == Level::Market || self.level == Level::Definition && self.name == definition
    }

    fn own_lists(&self) -> impl Iterator<Item = &Arc<DueList>> {
        self.lists.iter().filter(|list| list.definitions.keys().any(|name| self.has_definition(name)))
    }

    fn created_ms(&self) -> u64 {
        let of_streams = self.streams.iter().map(|it| it.latest.created_ms);
        of_streams.chain(self.own_lists().map(|list| list.from_ms)).min().unwrap_or(0)
    }

    fn exists_in(&self, period: &Range<u64>) -> bool {
        self.streams.iter().any(|it| it.exists_in(period))
            || self.own_lists().any(|list| list.from_ms < period.end && period.start < list.through_ms)
    }

    fn may_have(&self, symbol: &str) -> bool {
        let definitions = self.lists.iter().flat_map(|list| &list.definitions);
        let mut listed = definitions.filter(|(name, _)| self.has_definition(name)).flat_map(|(_, it)| &it.symbols);
        self.streams.iter().any(|it| it.may_have(symbol)) || listed.any(|it| it.eq_ignore_ascii_case(symbol))
    }
}

impl Scope {
    /// Returns all that has ever had one of the names. `may_see` says whether the caller has access to a connector.
    pub fn named(catalog: &Catalog, names: &[String], may_see: impl Fn(&str) -> bool) -> Result<Self, ScopeError> {
        let (streams, mut lists) = (catalog.streams(), Vec::from_iter(catalog.due_lists()));
        lists.sort_by_key(|list| list.from_ms);
        let market_revisions = Vec::from_iter(catalog.market_revisions());
        let mut subjects: BTreeMap<(Level, &str, &str), Selection<'_>> = BTreeMap::new();
        let of_lists = lists.iter().flat_map(|list| {
            list.definitions.keys().map(|definition| (&*list.cluster, Some((&*list.market, &**definition)), ""))
        });
        let of_streams = streams.iter().map(|it| (&*it.latest.cluster, it.membership(), &*it.latest.connector));
        let known: BTreeSet<_> = of_lists.chain(of_streams).collect();
        let is_shown = |(level, name): &(Level, &str)| match level {
            Level::Connector => may_see(name),
            Level::Market | Level::Definition => may_see(&format!("{name}-*")),
        };
        for name in names {
            let mut is_found = false;
            for (cluster, membership, connector) in &known {
                let Some((level, own)) = selected(name, *membership, connector).filter(is_shown) else { continue };
                let (asked, market) = subjects.entry((level, own, cluster)).or_default();
                asked.push(name.clone());
                (*market, is_found) = (membership.map(|(market, _)| market).or(*market), true);
            }
            if !is_found {
                let tops =
                    known.iter().map(|(_, it, name)| it.map_or((Level::Connector, *name), |it| (Level::Market, it.0)));
                let tops: BTreeSet<String> = tops.filter(is_shown).map(|(_, name)| format!("{name:?}")).collect();
                let shown = Vec::from_iter(tops.into_iter().take(NAMES_SHOWN_MAX)).join(", ");
                return Err(ScopeError::UnknownName(
                    name.clone(),
                    if shown.is_empty() { "none".into() } else { shown },
                ));
            }
        }
        let subjects = subjects.into_iter().map(|((level, name, cluster), (asked, market))| {
            let is_own = |it: &&RecordedStream| match level {
                Level::Market => it.membership().is_some_and(|(market, _)| market == name),
                Level::Definition => it.membership().is_some_and(|(_, definition)| definition == name),
                Level::Connector => it.latest.connector == name,
            };
            let streams: Vec<_> =
                streams.iter().filter(|it| it.latest.cluster == cluster).filter(is_own).cloned().collect();
            let is_its = |list: &&Arc<DueList>| list.cluster == cluster && Some(&*list.market) == market;
            let lists: Vec<_> = lists.iter().filter(is_its).cloned().collect();
            let described = streams.iter().flat_map(|it| &it.revisions).filter_map(|it| it.due_since_ms);
            let since_ms = described.chain(lists.iter().map(|list| list.since_ms)).min();
            let listed_since_ms = since_ms.filter(|_| level != Level::Connector).unwrap_or(u64::MAX);
            let own_revisions =
                market_revisions.iter().filter(|it| it.cluster == cluster && Some(&*it.market) == market);
            Subject {
                name: name.to_owned(),
                level,
                cluster: cluster.to_owned(),
                asked,
                lists,
                listed_since_ms,
                market_revisions: own_revisions.cloned().collect(),
                streams,
            }
        });
        let subjects: Vec<Subject> = subjects.collect();
        let ids: BTreeSet<u64> = subjects.iter().flat_map(|it| &it.streams).map(|it| it.id).collect();
        let streams = streams.iter().filter(|it| ids.contains(&it.id)).cloned().collect();
        Ok(Self { subjects, streams })
    }

    /// Returns when the recording began that runs at `to_ms`, or else the first one.
    pub fn start_ms(&self, to_ms: u64) -> u64 {
        let running = self.streams.iter().filter(|it| it.end_ms.is_none() && it.latest.created_ms < to_ms);
        let running_ms = running.map(|it| it.latest.created_ms).min();
        running_ms.or(self.subjects.iter().map(Subject::created_ms).min()).unwrap_or(0)
    }

    /// Keeps what has existed in a period, and can have one of the symbols if any are given.
    pub fn within(mut self, period: &Range<u64>, symbols: &[String]) -> Result<Self, ScopeError> {
        for name in self.subjects.iter().flat_map(|it| &it.asked) {
            let own = || self.subjects.iter().filter(|it| it.asked.contains(name));
            if !own().any(|it| it.exists_in(period)) {
                let created_ms = own().map(Subject::created_ms).min().unwrap_or(0);
                return Err(ScopeError::NotInPeriod { name: name.clone(), created_ms });
            }
        }
        self.subjects.retain(|it| it.exists_in(period));
        let clusters: BTreeMap<_, _> = self.subjects.iter().map(|it| (it.cluster.clone(), it.created_ms())).collect();
        if clusters.len() > 1 {
            return Err(ScopeError::SeveralClusters(clusters));
        }
        if let Some(symbol) = symbols.iter().find(|symbol| !self.subjects.iter().any(|it| it.may_have(symbol))) {
            return Err(ScopeError::UnknownSymbol(symbol.clone()));
        }
        self.subjects.retain(|it| symbols.is_empty() || symbols.iter().any(|symbol| it.may_have(symbol)));
        let has_symbol = |it: &RecordedStream| symbols.is_empty() || symbols.iter().any(|symbol| it.may_have(symbol));
        // A connector that is created for a listing accounts for the time since that listing.
        let lists = self.subjects.iter().flat_map(Subject::own_lists);
        let last_lists =
            lists.filter(|it| it.from_ms < period.end && period.end <= it.from_ms.saturating_add(LISTING_MS_MAX));
        let added: Vec<&String> =
            last_lists.flat_map(|list| list.definitions.values()).flat_map(|it| &it.added).collect();
        let is_awaited = |it: &RecordedStream| {
            let is_next = (period.end..period.end.saturating_add(LISTING_MS_MAX)).contains(&it.latest.created_ms);
            is_next && added.iter().any(|symbol| it.may_have(symbol))
        };
        let is_concerned = |it: &RecordedStream| it.exists_in(period) || is_awaited(it);
        self.streams.retain(|it| is_concerned(it) && has_symbol(it) && clusters.contains_key(&it.latest.cluster));
        Ok(self)
    }

    /// Returns whether the verdict has this kind of message. A market without a known stream may have any kind.
    pub fn has(&self, kind: MessageKind) -> bool {
        self.subjects.iter().any(|it| it.streams.is_empty() || it.streams.iter().any(|stream| stream.has(kind)))
    }

    /// Returns the names of the markets, definitions and connectors that have been selected.
    pub fn names(&self) -> BTreeSet<&str> {
        self.subjects.iter().map(|subject| subject.name.as_str()).collect()
    }

    /// Returns the cluster of a result of [`Self::within`].
    pub fn cluster(&self) -> &str {
        self.subjects.first().map_or("", |subject| &subject.cluster)
    }
}
