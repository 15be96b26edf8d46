//! What one stream's evidence shows for one symbol.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::Range,
};

use twinfeed_writer::{
    completeness::GapCause,
    frame::REFUSED_MESSAGE_PREFIX,
    history::{Checkpoint, GapRecord, Intervals, LISTING_MS_MAX, Symbol, SymbolList},
};

use super::{MessageKind, RecordedStream, scope::Subject};
use crate::coverage::{Coverage, written_ms};

/// A stream, and what its checkpoints and headers say.
#[derive(Debug, Clone)]
pub struct StreamEvidence {
    pub stream: RecordedStream,
    pub topics: BTreeSet<String>,
    pub coverage: Coverage,
}

/// Symbols in lower case.
type Symbols = HashSet<String>;

fn lower<'a>(symbols: impl IntoIterator<Item = &'a str>) -> Symbols {
    symbols.into_iter().map(str::to_lowercase).collect()
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['@', '.', ':', ' ']).chain([name])
}

/// Returns whether a gap's entry may mean a symbol. It can be a channel such as `btcusdt@trade`, or a subscription message.
pub fn names_symbol(name: &str, symbol: &str) -> bool {
    name.is_empty() || name.starts_with(REFUSED_MESSAGE_PREFIX) || words(name).any(|it| it.eq_ignore_ascii_case(symbol))
}

pub(super) fn intersection(one: &Intervals, other: &Intervals) -> Intervals {
    one.iter().flat_map(|period| other.within(period)).collect()
}

pub(super) fn subtract(from: &mut Intervals, other: &Intervals) {
    other.iter().for_each(|period| from.remove(period));
}

/// Returns the complete time that later checkpoints have withdrawn only because of gaps that they name. A hole in a quiet symbol's
/// numbers shows late, and may begin before the checkpoint that names it.
fn withdrawn_for_gaps<'a>(all: impl Iterator<Item = &'a Checkpoint>, credible: &[&Checkpoint]) -> Intervals {
    let (mut withdrawn, mut unexplained) = (Intervals::default(), Intervals::default());
    for checkpoint in all {
        let mut own = checkpoint.withdrawn.clone();
        withdrawn.extend(own.iter());
        checkpoint.gaps.iter().for_each(|gap| own.remove(gap.from_ms..gap.to_ms));
        unexplained.extend(own.iter());
    }
    subtract(&mut withdrawn, &unexplained);
    intersection(&withdrawn, &credible.iter().flat_map(|it| it.complete.iter()).collect())
}

/// A gap, prepared for questions about single symbols.
pub(super) struct Gap<'a> {
    pub(super) record: &'a GapRecord,
    /// `None` if it concerns all.
    concerned: Option<Symbols>,
    /// `None` if it is filled for all.
    filled: Option<Symbols>,
}

impl<'a> Gap<'a> {
    /// `known` has the stream's symbols. With `is_selective`, an entry that is none of those concerns no other symbol.
    fn new(record: &'a GapRecord, known: &Symbols, is_selective: bool) -> Self {
        let all_words = |names: &mut dyn Iterator<Item = &Symbol>| lower(names.flat_map(|name| words(name)));
        let is_specific = |name: &Symbol| {
            let is_known = || is_selective || words(name).any(|word| known.contains(&word.to_lowercase()));
            !names_symbol(name, "\0") && is_known()
        };
        let is_of_some = !record.symbols.is_empty() && record.symbols.iter().all(is_specific);
        let done = || record.verified.iter().chain(&record.unconfirmed);
        let filled = match record.filled {
            false if record.numbers.is_empty() => {
                Some(lower(done().map(|name| &**name).filter(|name| !name.is_empty())))
            }
            false => Some(Symbols::new()),
            true if !record.symbols.is_empty() || !record.numbers.is_empty() => None,
            // An archive that is asked for the whole feed, or for channels with other names, names no symbol.
            true => Some(all_words(&mut done()))
                .filter(|done| !done.is_disjoint(known))
                .or_else(|| (!record.listed.is_empty()).then(|| all_words(&mut record.listed.iter()))),
        };
        Self { record, concerned: is_of_some.then(|| all_words(&mut record.symbols.iter())), filled }
    }

    fn is_filled_for(&self, symbol: &str) -> bool {
        self.filled.as_ref().is_none_or(|filled| filled.contains(symbol) || symbol.is_empty() && self.record.filled)
    }
}

/// A stream's evidence, prepared for questions about single symbols. A symbol is given in lower case, and the empty one stands
/// for the whole feed.
pub(super) struct Proof<'a> {
    pub(super) evidence: &'a StreamEvidence,
    pub(super) began_ms: u64,
    /// The stream has yet to decide about the time after this. It is `None` for a deleted stream.
    decided_ms: Option<u64>,
    /// The time in which every message is in the topic or in a known gap.
    accounted: Intervals,
    /// The time in which a filled gap counts, because a checkpoint names all gaps that could overlap it.
    fillable: Intervals,
    lists: Vec<(Symbols, Intervals)>,
    /// The time for which only the stored lists can be asked, and those lists.
    guessed: Intervals,
    stored: Vec<(Symbols, Range<u64>)>,
    symbols: Symbols,
    pub(super) gaps: Vec<Gap<'a>>,
}

impl<'a> Proof<'a> {
    pub(super) fn new(evidence: &'a StreamEvidence, subject: &Subject, is_selective: bool, now_ms: u64) -> Self {
        let StreamEvidence { stream, coverage: Coverage { history, .. }, .. } = evidence;
        let stored = stream.stored().map(|(period, it)| (lower(it.symbols.iter().map(String::as_str)), period));
        let credible = history.checkpoints.values().filter(|it| it.part > 0 && it.is_credible(now_ms));
        let credible: Vec<&Checkpoint> = credible.collect();
        let through_ms = credible.iter().filter_map(|it| it.through_ms).max();
        let mut proof = Self {
            evidence,
            began_ms: history.began_ms().unwrap_or(stream.latest.created_ms),
            decided_ms: stream.end_ms.is_none().then_some(through_ms.unwrap_or(0)),
            accounted: history.complete(now_ms),
            fillable: Intervals::default(),
            lists: Vec::new(),
            guessed: std::iter::once(0..subject.listed_since_ms).collect(),
            stored: stored.collect(),
            symbols: Symbols::new(),
            gaps: Vec::new(),
        };
        proof.read_lists(&credible, subject);
        proof.accounted.extend(withdrawn_for_gaps(history.checkpoints.values(), &credible).iter());
        let lists = proof.lists.iter().map(|it| &it.0).chain(proof.stored.iter().map(|it| &it.0));
        proof.symbols = lists.flatten().cloned().collect();
        proof.gaps = history.gaps().map(|(gap, _)| Gap::new(gap, &proof.symbols, is_selective)).collect();
        // Before a market was stored, no checkpoint need have named a gap.
        let gaps: Intervals = proof.gaps.iter().map(|gap| gap.record.period()).collect();
        let unnamed: Intervals = gaps.within(proof.began_ms..subject.listed_since_ms).collect();
        proof.accounted.extend(unnamed.iter());
        proof.fillable.extend(unnamed.iter());
        proof.accounted.remove(now_ms..u64::MAX);
        // A revision whose description is lost may have had another topic.
        if let Some(first) = stream.revisions.first().filter(|first| first.since_ms > proof.began_ms) {
            let undescribed = subject.listed_since_ms..first.since_ms.saturating_add(LISTING_MS_MAX);
            [&mut proof.accounted, &mut proof.fillable].into_iter().for_each(|it| it.remove(undescribed.clone()));
        }
        proof
    }

    /// Returns whether a later checkpoint may still prove a part of this period. That can take hours, while the feed is silent within
    /// its idle timeout, or while its messages wait for Kafka.
    pub(super) fn is_undecided(&self, period: &Range<u64>) -> bool {
        self.decided_ms.is_some_and(|decided_ms| period.end > decided_ms)
    }

    fn read_lists(&mut self, checkpoints: &[&Checkpoint], subject: &Subject) {
        let span = |it: &Checkpoint| -> Intervals {
            if it.lists.is_empty() {
                it.complete.clone()
            } else {
                it.lists.values().flat_map(Intervals::iter).collect()
            }
        };
        let spans = checkpoints.iter().map(|it| (*it, span(it)));
        let spans = spans.filter_map(|(it, span)| Some((it, span.iter().next()?.start..span.iter().next_back()?.end)));
        let spans: Vec<(&Checkpoint, Range<u64>)> = spans.collect();
        let mut lists: BTreeMap<&SymbolList, Intervals> = BTreeMap::new();
        for (index, (checkpoint, span)) in spans.iter().enumerate().filter(|(_, it)| !it.0.lists.is_empty()) {
            let next_ms = spans.get(index + 1).map_or(u64::MAX, |(_, next)| next.start);
            self.guessed.remove(span.start..next_ms.max(span.end));
            // Only headers show the time after it. Its last lists still hold while the connector is known to be unchanged.
            let unchanged_ms = self.unchanged_until_ms(checkpoint.revision, checkpoints, subject);
            let after = span.end..next_ms.min(unchanged_ms.max(subject.listed_since_ms));
            for (list, periods) in &checkpoint.lists {
                let known = lists.entry(list).or_default();
                known.extend(periods.iter());
                known.extend(periods.covers(span.end - 1..span.end).then(|| after.clone()));
            }
            for gap in &checkpoint.gaps {
                let is_before_start = gap.cause == GapCause::SymbolLate && checkpoint.began_ms.is_some();
                let named = gap.from_ms.max(span.start)..gap.to_ms.min(span.end);
                self.accounted.add(named.clone());
                self.fillable.add(if is_before_start { gap.from_ms..named.end } else { named });
            }
            self.fillable.add(span.clone());
        }
        self.lists = lists.into_iter().map(|(list, periods)| (lower(list.symbols()), periods)).collect();
    }

    fn unchanged_until_ms(&self, revision: Option<u64>, checkpoints: &[&Checkpoint], subject: &Subject) -> u64 {
        let name = &self.evidence.stream.latest.connector;
        let of_owners = checkpoints.iter().filter(|it| it.revision == revision).map(|it| written_ms(it));
        let of_leaders = subject.market_revisions.iter().filter(|it| it.connectors.get(name).copied() == revision);
        of_owners.chain(of_leaders.map(|it| it.through_ms)).max().unwrap_or(0)
    }

    /// Returns the silence with which a deleted stream has ended, while its connection still answered.
    pub(super) fn last_silence(&self) -> Option<Range<u64>> {
        let last = self.evidence.coverage.history.checkpoints.values().next_back()?;
        let (through_ms, end_ms) = last.through_ms.zip(self.evidence.stream.end_ms)?;
        // Only the last checkpoint says that no data has ended the silence.
        (written_ms(last).saturating_add(LISTING_MS_MAX) >= end_ms).then_some(through_ms..last.silent_until_ms?)
    }

    pub(super) fn may_have(&self, symbol: &str) -> bool {
        self.symbols.contains(symbol) || self.stored.iter().any(|(symbols, _)| symbols.is_empty())
    }

    /// Returns the time in which the stream's stored list had the symbol.
    pub(super) fn stored(&self, symbol: &str) -> Intervals {
        let own = self.stored.iter().filter(|(symbols, _)| symbols.is_empty() || symbols.contains(symbol));
        own.map(|(_, period)| period.clone()).collect()
    }

    /// Returns the time in which every connection had the symbol, and the time in which some connection is known to have lacked it.
    pub(super) fn subscribed(&self, symbol: &str) -> (Intervals, Intervals) {
        let (mut having, mut lacking) = (Intervals::default(), Intervals::default());
        let is_unlisted = !self.symbols.contains(symbol);
        for (symbols, periods) in &self.lists {
            let has = symbols.contains(symbol) || symbols.is_empty() && is_unlisted;
            if has { &mut having } else { &mut lacking }.extend(periods.iter());
        }
        // A stored list is taken to be in effect after a minute.
        let mut guessed = Intervals::default();
        for period in self.stored(symbol).iter() {
            let is_first = period.start == self.evidence.stream.latest.created_ms;
            let from_ms = if is_first { 0 } else { period.start.saturating_add(LISTING_MS_MAX) };
            guessed.extend(self.guessed.within(from_ms..period.end));
        }
        subtract(&mut having, &lacking);
        having.extend(guessed.iter());
        lacking.extend(self.guessed.iter().flat_map(|period| Vec::from_iter(guessed.outside(period).iter())));
        (having, lacking)
    }

    /// Returns the gaps that concern a symbol's messages of a kind, each with whether it is filled for those.
    pub(super) fn gaps_of(&self, symbol: &str, kind: Option<MessageKind>) -> impl Iterator<Item = (&GapRecord, bool)> {
        let latest = &self.evidence.stream.latest;
        let numbers_updates = latest.update_field.is_none() || latest.update_field == latest.number_field;
        let is_of_kind = move |cause: GapCause| match kind {
            Some(MessageKind::Trades) => cause != GapCause::MissingUpdates,
            Some(MessageKind::Books) => cause != GapCause::MissingNumbers || numbers_updates,
            None => true,
        };
        let is_of_symbol =
            move |gap: &&Gap<'_>| gap.concerned.as_ref().is_none_or(|it| it.contains(symbol) || symbol.is_empty());
        let own = self.gaps.iter().filter(is_of_symbol).filter(move |gap| is_of_kind(gap.record.cause));
        own.map(move |gap| {
            // An archive has no book updates, unless it is asked for their numbers.
            let is_archived = kind != Some(MessageKind::Books) || gap.record.cause == GapCause::MissingNumbers;
            (gap.record, is_archived && gap.is_filled_for(symbol))
        })
    }

    /// Returns the time in which the stream has written all of a symbol's messages of a kind, and the part of it that was filled.
    pub(super) fn proven(
        &self,
        symbol: &str,
        kind: Option<MessageKind>,
        subscribed: &Intervals,
    ) -> (Intervals, Intervals) {
        let (mut proven, mut filled) = (intersection(subscribed, &self.accounted), Intervals::default());
        let mut open = Intervals::default();
        for (gap, is_filled) in self.gaps_of(symbol, kind) {
            if !is_filled {
                open.add(gap.period());
                continue;
            }
            filled.add(gap.period());
            if matches!(gap.cause, GapCause::NotSubscribed | GapCause::SymbolLate) {
                proven.extend(self.fillable.within(gap.period()));
            }
        }
        subtract(&mut proven, &open);
        let filled = intersection(&filled, &proven);
        (proven, filled)
    }
}
