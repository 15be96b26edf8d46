//! Says which symbols a market, a definition or a connector was to record, and when.
//!
//! A stored market has the leader's lists for that. A connector by itself is due for the symbols that its descriptions name, and
//! so are the connectors of a market before the cluster has stored it.

use std::{collections::BTreeMap, ops::Range};

use twinfeed_writer::history::Intervals;

use super::{RecordedStream, scope::Subject};

/// A list that ends this long before a window, or begins this long after it, can still say something about it.
pub(super) const NEAR_MS: u64 = 15 * 60_000;

#[derive(Debug, Default)]
pub(super) struct Due {
    /// The time for which it is known what was due.
    pub(super) known: Intervals,
    /// By group, and then by the symbol in lower case. A stream without a list has the empty symbol.
    pub(super) groups: BTreeMap<String, BTreeMap<String, DueSymbol>>,
}

#[derive(Debug, Default)]
pub(super) struct DueSymbol {
    pub(super) name: String,
    pub(super) periods: Intervals,
    /// When it was added to a list that existed before, and when the venue's own list removed it.
    pub(super) added_ms: Vec<u64>,
    pub(super) delisted_ms: Vec<u64>,
}

impl Due {
    pub(super) fn of(subject: &Subject, window: &Range<u64>) -> Self {
        let mut due = Self::default();
        for stream in &subject.streams {
            due.describe(subject, stream);
        }
        for list in &subject.lists {
            let period = list.from_ms..list.through_ms;
            let is_near =
                period.start < window.end.saturating_add(NEAR_MS) && window.start < period.end.saturating_add(NEAR_MS);
            for (group, listed) in list.definitions.iter().filter(|(name, _)| subject.has_definition(name)) {
                due.known.add(period.clone());
                if is_near {
                    due.change(group, &listed.symbols, |it| it.periods.add(period.clone()));
                    due.change(group, &listed.added, |it| it.added_ms.push(list.from_ms));
                    due.change(group, &listed.delisted, |it| it.delisted_ms.push(list.from_ms));
                }
            }
        }
        due
    }

    fn change(&mut self, group: &str, symbols: &[String], change: impl Fn(&mut DueSymbol)) {
        let known = self.groups.entry(group.to_owned()).or_default();
        for name in symbols {
            change(
                known
                    .entry(name.to_lowercase())
                    .or_insert_with(|| DueSymbol { name: name.clone(), ..Default::default() }),
            );
        }
    }

    /// Adds what a stream's descriptions say about the time before its market was stored.
    fn describe(&mut self, subject: &Subject, stream: &RecordedStream) {
        let (group, whole_feed) = (stream.group(), [String::new()]);
        let siblings = || subject.streams.iter().filter(|it| it.group() == group);
        let created_ms = stream.latest.created_ms;
        // The connectors that a definition begins with are created within moments.
        let is_later = siblings()
            .any(|it| it.latest.created_ms.saturating_add(2_000) < created_ms && it.exists_in(&(created_ms..u64::MAX)));
        let mut former = is_later.then_some(&[][..]);
        for (period, revision) in stream.stored() {
            let period = period.start..period.end.min(subject.listed_since_ms);
            let symbols = if revision.symbols.is_empty() { &whole_feed[..] } else { &revision.symbols };
            if !period.is_empty() {
                self.known.add(period.clone());
                self.change(group, symbols, |it| it.periods.add(period.clone()));
                let added = former.map(|former| twinfeed_model::market::only_in(&revision.symbols, former));
                self.change(group, &added.unwrap_or_default(), |it| it.added_ms.push(period.start));
            }
            former = Some(&revision.symbols);
        }
        // A connector that is deleted and created again was due in between.
        let is_successor =
            |it: &&RecordedStream| it.latest.connector == stream.latest.connector && it.latest.created_ms > created_ms;
        if let Some((end_ms, next)) = stream.end_ms.zip(siblings().find(is_successor)) {
            let between = end_ms..next.latest.created_ms.min(subject.listed_since_ms);
            let kept: Vec<String> = stream.latest.symbols.iter().filter(|it| next.may_have(it)).cloned().collect();
            self.change(group, &kept, |it| it.periods.add(between.clone()));
        }
    }
}

impl DueSymbol {
    /// Returns the times at which it became due, after it had not been.
    pub(super) fn listings_ms(&self) -> impl Iterator<Item = u64> {
        self.added_ms.iter().copied().filter(|at_ms| !self.periods.covers(at_ms.saturating_sub(1)..*at_ms))
    }
}
