//! Which lists of symbols a stream's connections have had, and when (docs/contributing/checkpoints.md). Pure.
//!
//! The ledger calls a time complete on the word of any connection. That holds for a symbol only if every connection that can have
//! given its word had the symbol, so a period is ascribed to the lists of all those connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Intervals, Symbol};

/// Symbols, joined by commas. An empty list has no symbol that is known.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SymbolList(Arc<str>);

/// The periods of each list, in Unix milliseconds. They overlap while a list is being replaced.
pub type ListPeriods = BTreeMap<SymbolList, Intervals>;

impl SymbolList {
    pub fn of(symbols: &[Symbol]) -> Self {
        Self(symbols.join(",").into())
    }

    pub fn symbols(&self) -> impl Iterator<Item = &str> {
        self.0.split(',').filter(|symbol| !symbol.is_empty())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn digest(&self) -> u64 {
        xxh3_64(self.0.as_bytes())
    }
}

/// A list's periods, as an owner tells them to its standby. The standby's own list is named only by its digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HandedList {
    digest: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    list: Option<SymbolList>,
    periods: Intervals,
}

impl HandedList {
    pub(crate) fn is(&self, list: &SymbolList) -> bool {
        self.digest == list.digest()
    }

    /// Fills in the list, if the digest is that of `own`.
    pub(crate) fn resolve(&mut self, own: &SymbolList) {
        if self.list.is_none() && self.is(own) {
            self.list = Some(own.clone());
        }
    }
}

/// The lists of one epoch. It stays empty for a stream without symbols.
#[derive(Debug, Default)]
pub(crate) struct ListLog {
    periods: ListPeriods,
    /// The list that was noted last, and the end of the latest period.
    last: Option<(SymbolList, u64)>,
    /// When one list last followed another, until a checkpoint can show that.
    changed_ms: Option<u64>,
}

impl ListLog {
    /// Continues from what a former owner has not recorded.
    pub(crate) fn inherited(handed: Vec<HandedList>) -> Self {
        let mut log = Self::default();
        let mut periods: Vec<(Range<u64>, SymbolList)> = Vec::new();
        for HandedList { list, periods: own, .. } in handed {
            periods.extend(own.iter().map(|period| (period, list.clone().unwrap_or_default())));
        }
        periods.sort_by_key(|(period, _)| period.end);
        for (period, list) in periods {
            log.periods.entry(list.clone()).or_default().add(period.clone());
            log.changed_ms = (log.periods.len() > 1).then_some(period.end);
            log.last = Some((list, period.end));
        }
        log
    }

    /// Notes that a connection with this list vouches for a period. The time since the last period belongs to the list before it.
    pub(crate) fn note(&mut self, list: &SymbolList, period: Range<u64>) {
        if list.is_empty() && self.last.is_none() {
            return;
        }
        let (last, end_ms) = self.last.take().unwrap_or_else(|| (list.clone(), 0));
        if last != *list {
            self.changed_ms = Some(period.end);
        }
        self.periods.entry(last).or_default().add(end_ms..period.start);
        self.last = Some((list.clone(), end_ms.max(period.start).max(period.end)));
        self.periods.entry(list.clone()).or_default().add(period);
    }

    /// Returns the lists of a checkpoint's period. `own` stands in if no connection has been noted.
    pub(crate) fn within(&self, period: &Range<u64>, own: &SymbolList) -> ListPeriods {
        let mut lists = self.periods.clone();
        let unnoted = self.last.clone().or_else(|| (!own.is_empty()).then(|| (own.clone(), 0)));
        if let Some((last, end_ms)) = unnoted {
            lists.entry(last).or_default().add(end_ms..period.end);
        }
        lists.values_mut().for_each(|periods| *periods = periods.within(period.clone()).collect());
        lists.retain(|_, periods| !periods.is_empty());
        lists
    }

    pub(crate) fn forget_before(&mut self, at_ms: u64) {
        self.periods.values_mut().for_each(|periods| periods.remove(0..at_ms));
        self.periods.retain(|_, periods| !periods.is_empty());
    }

    /// Returns the lists since a time, for a standby that has the list `known`.
    pub(crate) fn handed_over(&self, since_ms: u64, known: Option<&SymbolList>) -> Vec<HandedList> {
        let handed = self.periods.iter().map(|(list, periods)| HandedList {
            digest: list.digest(),
            list: Some(list.clone()).filter(|list| Some(list) != known),
            periods: periods.within(since_ms..u64::MAX).collect(),
        });
        let is_last = |it: &HandedList| self.last.as_ref().is_some_and(|(last, _)| it.is(last));
        // The last list also has the time that has not been noted yet.
        let extended = handed.map(|mut it| {
            it.periods.extend((is_last(&it) && it.periods.is_empty()).then(|| since_ms..since_ms + 1));
            it
        });
        extended.filter(|it| !it.periods.is_empty()).collect()
    }

    /// Returns true once for each change of lists, when the ledger has passed it.
    pub(crate) fn take_change(&mut self, through_ms: u64) -> bool {
        self.changed_ms.take_if(|at_ms| *at_ms < through_ms).is_some()
    }

    /// Returns whether the ledger has passed the last change, and that was to this list.
    pub(crate) fn has_only(&self, list: &SymbolList) -> bool {
        self.changed_ms.is_none() && self.last.as_ref().is_some_and(|(last, _)| last == list)
    }

    /// Returns the symbols of `own` that another list has lacked, each with the end of that list's last period.
    pub(crate) fn lacked(&self, own: &SymbolList) -> BTreeMap<Symbol, u64> {
        let mut lacked = BTreeMap::new();
        for (list, periods) in self.periods.iter().filter(|(list, _)| *list != own && !list.is_empty()) {
            let end_ms = periods.iter().next_back().map_or(0, |last| last.end);
            let had: BTreeSet<String> = list.symbols().map(str::to_lowercase).collect();
            for symbol in own.symbols().filter(|symbol| !had.contains(&symbol.to_lowercase())) {
                let until_ms = lacked.entry(symbol.into()).or_insert(end_ms);
                *until_ms = end_ms.max(*until_ms);
            }
        }
        lacked
    }

    /// Returns the symbols of the lists that have a period in a gap, or up to its start.
    pub(crate) fn during(&self, gap: &Range<u64>) -> impl Iterator<Item = Symbol> {
        let unnoted = self.last.iter().filter(|(_, end_ms)| *end_ms <= gap.end);
        symbols_during(&self.periods, gap).chain(unnoted.flat_map(|(list, _)| list.symbols().map(Symbol::from)))
    }
}

/// See [`ListLog::during`].
pub(crate) fn symbols_during(lists: &ListPeriods, gap: &Range<u64>) -> impl Iterator<Item = Symbol> {
    let touches = |periods: &Intervals| periods.within(gap.start.saturating_sub(1)..gap.end).next().is_some();
    lists.iter().filter(move |(_, periods)| touches(periods)).flat_map(|(list, _)| list.symbols().map(Symbol::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> SymbolList {
        SymbolList(text.into())
    }

    fn json(log: &ListLog, period: Range<u64>, own: &str) -> String {
        serde_json::to_string(&log.within(&period, &list(own))).unwrap()
    }

    /// The standby has subscribed to the new list at 25, and the owner's old connection has ended after 40.
    fn rolled() -> ListLog {
        let mut log = ListLog::default();
        log.note(&list("A,B"), 5..20);
        log.note(&list("A,C"), 25..30);
        log.note(&list("A,B"), 18..40);
        log.note(&list("A,C"), 38..50);
        log
    }

    #[test]
    fn a_time_has_the_list_of_every_connection_that_can_have_vouched_for_it() {
        assert_eq!(json(&rolled(), 10..60, "A,C"), r#"{"A,B":[[10,40]],"A,C":[[25,30],[38,60]]}"#);
        assert_eq!(rolled().lacked(&list("A,C")), [("C".into(), 40)].into());
        assert_eq!(json(&ListLog::default(), 10..60, "A"), r#"{"A":[[10,60]]}"#);
        assert_eq!(json(&ListLog::default(), 10..60, ""), "{}");
    }

    #[test]
    fn a_gap_has_the_symbols_of_its_time_and_no_earlier_ones() {
        let during = |gap: Range<u64>| rolled().during(&gap).collect::<BTreeSet<_>>().len();
        assert_eq!([during(10..20), during(40..45), during(41..45), during(70..80)], [2, 3, 2, 2]);
    }

    #[test]
    fn a_successor_knows_the_lists_unless_its_own_has_changed_meanwhile() {
        let successor = |own: &str| {
            let mut handed = rolled().handed_over(35, Some(&list("A,C")));
            handed.iter_mut().for_each(|it| it.resolve(&list(own)));
            json(&ListLog::inherited(handed), 35..60, own)
        };
        assert_eq!(successor("A,C"), r#"{"A,B":[[35,40]],"A,C":[[38,60]]}"#);
        assert_eq!(successor("A,D"), r#"{"":[[38,60]],"A,B":[[35,40]]}"#);
    }
}
