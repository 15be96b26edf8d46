//! The fill of one period, which has a part for each symbol. A part that is verified is never asked for again.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use super::{
    Addressing, ArchiveRules, FillCounts, Window,
    classifier::plain,
    numbers::ChannelPlan,
    positions::{KnownNumbers, Tracker},
    scan::{Bounds, RecordsWithin, Retained, Survey},
};
use crate::{
    Backoff,
    history::{Anchor, GapRecord, Hex, Intervals, KindPosition, Positions, Symbol, SymbolPosition},
};

pub(super) const RETRY: Backoff = Backoff::from_millis(2_000, 600_000);
/// If no symbol has a record after the gap, the archive is assumed to have passed the gap after this time.
const ARCHIVE_DELAY_MS_MAX: u64 = 120_000;
/// Each answer that misses a record makes the margin on that side four times as wide, this many times.
const WIDENINGS_MAX: u32 = 4;
const WIDE_MARGIN_MS_MAX: u64 = 600_000;
/// A record this soon after a gap is as good as the first.
pub(super) const SOON_MS: u64 = 30_000;

#[derive(Debug)]
pub(super) struct Job {
    /// The ids of the gaps that it closes, or checks again.
    pub(super) gaps: Vec<u64>,
    pub(super) purpose: Purpose,
    pub(super) bounds: Bounds,
    /// The period that it is reported with.
    pub(super) period_ms: (u64, u64),
    pub(super) before: Option<Arc<Positions>>,
    pub(super) parts: BTreeMap<Symbol, Part>,
    /// A channel that has its first record after the gap gets a part too, unless it is one of these.
    pub(super) adds_channels_but: Option<BTreeSet<Symbol>>,
    /// The numbers that a survey has found, and that this job has written.
    pub(super) known: KnownNumbers,
    /// The numbers that its gaps list as missing.
    pub(super) listed: KnownNumbers,
    pub(super) needs_survey: bool,
    /// An answer has had a record from after the gap.
    pub(super) has_passed: bool,
    pub(super) counts: FillCounts,
    /// How many of the written messages the gaps count.
    pub(super) recorded_written: u64,
    /// The number of rounds that have had a failure, and the earliest time of the next survey or check of the archive's delay.
    pub(super) failures: u32,
    pub(super) due_ms: u64,
    /// Why no part can be tried.
    pub(super) problem: Option<String>,
    /// The problem that was last reported, and when.
    pub(super) reported: Option<(String, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Gaps,
    /// This owner has seen the numbers go missing, so it need not read the topic.
    OwnHoles,
    /// Symbols have had their first record since a gap was filled.
    Recheck,
    /// An operator's request, with its id.
    Manual(u64),
}

#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) before: SymbolPosition,
    /// `before` has the very last records of the symbol, so a scan need not go back to them.
    pub(super) is_exact: bool,
    within: RecordsWithin,
    /// A record of each kind after the gap, and whether it is among the first.
    pub(super) after: BTreeMap<Hex, (Anchor, bool)>,
    pub(super) holes: Option<Intervals>,
    /// The highest number that the topic has before the records that the survey has read.
    number_before_survey: Option<u64>,
    pub(super) state: PartState,
    pub(super) due_ms: u64,
    pub(super) failures: u32,
    pub(super) widenings: [u32; 2],
    /// The number of answers in a row that had nothing more beyond an end without a record.
    pub(super) denials: u32,
    pub(super) problem: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PartState {
    #[default]
    Due,
    /// It has no record after the gap, and the archive is not known to have passed the gap.
    AwaitsArchive,
    Verified,
    /// It is filled as far as the archive says, and is checked again at its next record.
    Unconfirmed,
}

impl Part {
    pub(super) fn is_done(&self) -> bool {
        matches!(self.state, PartState::Verified | PartState::Unconfirmed)
    }

    pub(super) fn anchors(&self) -> Vec<(Hex, &Anchor)> {
        let before = self.before.kinds.iter().flat_map(|it| it.last.iter().map(|anchor| (it.kind, anchor)));
        before.chain(self.after.iter().map(|(kind, (anchor, _))| (*kind, anchor))).collect()
    }

    /// Returns the fingerprints of the records before the gap, and of those after it.
    pub(super) fn ends(&self) -> [HashSet<u128>; 2] {
        let before = self.before.kinds.iter().flat_map(|it| &it.last).map(|anchor| anchor.fingerprint.0);
        [before.collect(), self.after.values().map(|(anchor, _)| anchor.fingerprint.0).collect()]
    }
}

/// Decides which records an answer must join.
#[derive(Clone, Copy)]
pub(super) struct Expectation<'a> {
    pub(super) rules: &'a ArchiveRules,
    pub(super) tracker: &'a Tracker,
    pub(super) wall_ms: u64,
    /// How far this node's clock is behind Kafka's. The archive may date a record that much later.
    pub(super) behind_ms: u64,
}

impl Expectation<'_> {
    /// Until an answer has shown which kinds of message the archive has, it may have any.
    pub(super) fn is_archived(&self, kind: Hex) -> bool {
        let kinds = &self.tracker.latest.archived_kinds;
        self.tracker.classifier.knows_archived() || kinds.is_empty() || kinds.contains(&kind)
    }

    /// Returns whether one request can reach from a gap's bound to a record, which the archive should still have.
    fn reaches(&self, bound_ms: u64, anchor: &Anchor) -> bool {
        let distance_ms = bound_ms.abs_diff(anchor.at_ms);
        distance_ms <= self.rules.period_ms_max.unwrap_or(u64::MAX).max(SOON_MS).min(self.rules.age_ms_max.max(SOON_MS))
    }

    /// Returns the kinds whose last records before the gap the archive must have, latest first.
    pub(super) fn before<'p>(&self, part: &'p Part, bounds: Bounds) -> Vec<&'p KindPosition> {
        let is_expected = |it: &&KindPosition| {
            self.is_archived(it.kind) && it.newest().is_some_and(|anchor| self.reaches(bounds.from_ms, anchor))
        };
        let mut kinds: Vec<&KindPosition> = part.before.kinds.iter().filter(is_expected).collect();
        kinds.sort_by_key(|it| std::cmp::Reverse(it.newest().map(|anchor| anchor.record)));
        kinds
    }

    /// Returns the records after the gap that the archive must have, earliest first.
    pub(super) fn after<'p>(&self, part: &'p Part, bounds: Bounds) -> Vec<&'p (Anchor, bool)> {
        let is_expected = |(kind, (anchor, is_first)): &(&Hex, &(Anchor, bool))| {
            self.is_archived(**kind) && (!is_first || self.reaches(bounds.to_ms, anchor))
        };
        let mut anchors: Vec<_> = part.after.iter().filter(is_expected).map(|(_, anchor)| anchor).collect();
        anchors.sort_by_key(|(anchor, _)| anchor.record);
        anchors
    }

    /// Returns the first and the last record that the archive is known to have. On a side of the gap that has no record, an answer
    /// must reach at least this far.
    pub(super) fn outermost<'p>(&self, part: &'p Part, bounds: Bounds) -> [Option<&'p Anchor>; 2] {
        let kinds = &self.tracker.latest.archived_kinds;
        let is_shown =
            |kind: &Hex| kinds.contains(kind) || kinds.is_empty() && self.tracker.classifier.knows_archived();
        let before = self.before(part, bounds).into_iter().filter_map(|it| Some((it.kind, it.newest()?)));
        let after = part.after.iter().filter(|(_, (anchor, is_first))| *is_first && self.reaches(bounds.to_ms, anchor));
        let records = before.chain(part.within.iter()).chain(after.map(|(kind, (anchor, _))| (*kind, anchor)));
        let mut records: Vec<&Anchor> = records.filter(|(kind, _)| is_shown(kind)).map(|(_, anchor)| anchor).collect();
        records.sort_by_key(|anchor| anchor.record);
        [records.first().copied(), records.last().copied()]
    }

    /// Returns what to ask for: from the last records before the gap to the first after it.
    pub(super) fn window(&self, part: &Part, bounds: Bounds) -> Window {
        let margin_ms = |widenings: u32| match widenings {
            0 => self.rules.margin_ms,
            _ => self.rules.margin_ms.max(1_000).saturating_mul(4_u64.saturating_pow(widenings)),
        };
        let [early_ms, late_ms] = part
            .widenings
            .map(|widenings| margin_ms(widenings.min(WIDENINGS_MAX)).min(WIDE_MARGIN_MS_MAX).max(self.rules.margin_ms));
        // While it is not known which kind the archive has, each attempt reaches one more.
        let nth = |count: usize, side: usize| (part.widenings[side] as usize).min(count.saturating_sub(1));
        let before = self.before(part, bounds);
        let before = before.get(nth(before.len(), 0));
        // The record before the last one shows the direction of the answer.
        let start = before.and_then(|it| it.last.iter().rev().take(2).rfind(|it| self.reaches(bounds.from_ms, it)));
        let after = self.after(part, bounds);
        let after = after.get(nth(after.len(), 1));
        let to_ms = match after {
            Some((anchor, is_first)) => {
                let limit_ms =
                    if *is_first { u64::MAX } else { bounds.to_ms.saturating_add(margin_ms(part.widenings[1])) };
                anchor.at_ms.saturating_add(late_ms).min(limit_ms).saturating_add(self.behind_ms)
            }
            None => bounds.to_ms.saturating_add(late_ms).min(self.wall_ms.max(bounds.to_ms + self.rules.margin_ms)),
        };
        // An archive may exclude the cursor that a request names.
        let cursor = part.before.kinds.iter().filter(|it| self.is_archived(it.kind));
        let cursor = cursor.filter_map(|it| {
            let last = it.newest()?;
            let preceding =
                || super::windows::preceding_cursor(last.cursor.as_ref()?).filter(|_| part.widenings[0] > 0);
            let cursor = it.earlier_cursor.clone().or_else(preceding).or_else(|| last.cursor.clone())?;
            Some((last.record, cursor, it.earlier_cursor_ms.unwrap_or(last.at_ms)))
        });
        // The answer begins at the cursor, however old that is, so the topic must be compared from there.
        let (cursor, cursor_ms) = cursor.max().map_or((None, u64::MAX), |(_, cursor, at_ms)| (Some(cursor), at_ms));
        let from_ms = start.map_or(u64::MAX, |anchor| anchor.at_ms).min(bounds.from_ms).min(cursor_ms);
        let latest = || self.tracker.latest.symbols.get("")?.kinds.iter().find_map(|it| it.newest()?.cursor.clone());
        let to_cursor =
            after.and_then(|(anchor, _)| latest().filter(|_| part.widenings[1] > 0).or(anchor.cursor.clone()));
        Window { from_ms: from_ms.saturating_sub(early_ms), to_ms, cursor, to_cursor }
    }
}

impl Job {
    pub(super) fn new(gaps: Vec<u64>, purpose: Purpose, bounds: Bounds, before: Option<Arc<Positions>>) -> Self {
        Self {
            gaps,
            purpose,
            bounds,
            period_ms: (bounds.from_ms, bounds.to_ms),
            recorded_written: 0,
            before,
            parts: BTreeMap::new(),
            adds_channels_but: None,
            known: KnownNumbers::new(),
            listed: KnownNumbers::new(),
            needs_survey: false,
            has_passed: false,
            counts: FillCounts::default(),
            failures: 0,
            due_ms: 0,
            problem: None,
            reported: None,
        }
    }

    pub(super) fn list_numbers(&mut self, gap: &GapRecord) {
        for (channel, numbers) in &gap.numbers {
            self.listed.entry(Arc::clone(channel)).or_default().extend(numbers.iter());
        }
    }

    pub(super) fn add_part(&mut self, symbol: &Symbol, tracker: &Tracker) -> &mut Part {
        let Self { before, bounds, .. } = self;
        self.parts.entry(Arc::clone(symbol)).or_insert_with(|| {
            let positions = before.as_deref().unwrap_or(&tracker.latest);
            let mut position = positions.symbols.get(symbol).cloned().unwrap_or_default();
            let kinds = position.kinds.len();
            let precedes = |it: &KindPosition| it.newest().is_some_and(|last| bounds.follows(last.at_ms, last.record));
            position.kinds.retain(|it| before.is_some() || precedes(it));
            // A record may have been noted before its preamble was known.
            let is_dated = |it: &Anchor| SymbolPosition::default().is_followed_by(it, &tracker.classifier);
            let anchors = position.kinds.iter_mut().flat_map(|it| it.last.extract_if(.., |it| !is_dated(it)));
            let undated: Vec<Anchor> = anchors.collect();
            undated.iter().for_each(|anchor| position.add_filled(anchor.fingerprint));
            position.kinds.retain(|it| !it.last.is_empty());
            let is_exact = position.kinds.len() == kinds && undated.is_empty() && !position.has_more_filled;
            Part { before: position, is_exact, ..Part::default() }
        })
    }

    /// Notes the records within the gap, and those that have followed it.
    pub(super) fn refresh(&mut self, tracker: &Tracker) {
        if let Some(done) = self.adds_channels_but.take() {
            let has_begun =
                |(name, _): &(&Symbol, &SymbolPosition)| !done.contains(*name) && !self.parts.contains_key(*name);
            let new: Vec<Symbol> =
                tracker.latest.symbols.iter().filter(has_begun).map(|(name, _)| Arc::clone(name)).collect();
            for channel in new {
                // A listed symbol had a part under the configuration's spelling.
                self.parts.retain(|listed, _| {
                    tracker.latest.symbols.contains_key(listed) || plain(listed) != plain(&channel)
                });
                self.add_part(&channel, tracker);
            }
            self.adds_channels_but = Some(done);
        }
        let bounds = self.bounds;
        let is_within = |it: &&Anchor| bounds.contains(it.at_ms, it.record) && !tracker.classifier.is_undated(it.at_ms);
        for (symbol, part) in self.parts.iter_mut().filter(|(_, part)| part.state != PartState::Verified) {
            if self.before.is_some() {
                let sent = tracker.undated.sent_within(symbol, bounds, &part.before);
                sent.into_iter().for_each(|(kind, anchor)| part.within.add(*kind, anchor));
            }
            for position in tracker.latest.symbols.get(symbol).into_iter().flat_map(|it| &it.kinds) {
                let recent = position.resumed.iter().map(|(_, anchor)| anchor).chain(&position.last);
                recent.filter(is_within).for_each(|anchor| part.within.add(position.kind, anchor));
                let Some(after) =
                    first_after(position, bounds, tracker).filter(|_| !part.after.contains_key(&position.kind))
                else {
                    continue;
                };
                part.after.insert(position.kind, after);
            }
        }
    }

    /// Returns whether a symbol may have had its first record of a kind between the stored positions and the gap.
    pub(super) fn may_lack_records(&self, tracker: &Tracker) -> bool {
        self.parts.iter().any(|(symbol, part)| {
            let mut kinds = tracker.latest.symbols.get(symbol).into_iter().flat_map(|it| &it.kinds);
            kinds.any(|it| part.before.kinds.iter().all(|known| known.kind != it.kind))
        })
    }

    pub(super) fn surveyed(&mut self, survey: Survey, retained: Retained, tracker: &Tracker) {
        self.needs_survey = false;
        self.problem = None;
        if let Some(done) = self.adds_channels_but.clone() {
            let channels = survey.before.keys().chain(survey.after.keys()).chain(survey.known.keys());
            for channel in channels.filter(|channel| !done.contains(*channel)) {
                self.parts.retain(|listed, _| {
                    listed == channel || survey.known.contains_key(listed) || plain(listed) != plain(channel)
                });
                self.add_part(channel, tracker);
            }
        }
        self.known = survey.known;
        // A known number that the survey has not seen was written before the gap, unless retention has removed it. This holds
        // only now: another job may go on to write lower numbers from within the gap.
        for (channel, part) in self.parts.iter_mut().filter(|_| retained.since_ms <= self.bounds.from_ms) {
            let first_seen = self.known.get(channel).and_then(|it| it.iter().next());
            let below = first_seen.and_then(|first| tracker.known.get(channel)?.within(0..first.start).last());
            part.number_before_survey = below.map(|numbers| numbers.end - 1);
        }
        for (symbol, part) in &mut self.parts {
            // Without stored positions, the part's position is the latest, and has the gap's own records. The survey has noted repeats.
            let before = if self.before.is_some() { &part.before } else { &SymbolPosition::default() };
            let sent = survey.undated.sent_within(symbol, self.bounds, before);
            sent.into_iter().for_each(|(kind, anchor)| part.within.add(*kind, anchor));
        }
        for (symbol, position) in survey.before {
            let Some(part) = self.parts.get_mut(&symbol) else { continue };
            let unknown =
                position.kinds.into_iter().filter(|it| part.before.kinds.iter().all(|known| known.kind != it.kind));
            let unknown: Vec<KindPosition> = unknown.collect();
            part.is_exact &= unknown.is_empty();
            part.before.kinds.extend(unknown);
        }
        for (symbol, records) in &survey.within {
            if let Some(part) = self.parts.get_mut(symbol) {
                let new = records.iter().filter(|(_, anchor)| !part.before.is_repeated_by(anchor));
                new.for_each(|(kind, anchor)| part.within.add(kind, anchor));
            }
        }
        for (symbol, kinds) in survey.after {
            if let Some(part) = self.parts.get_mut(&symbol) {
                let new = kinds.into_iter().filter(|(_, anchor)| !part.before.is_repeated_by(anchor));
                part.after.extend(new.map(|(kind, anchor)| (kind, (anchor, true))));
            }
        }
    }

    /// Returns whether the archive must by now have all messages of the gap.
    pub(super) fn is_archived(&self, expectation: Expectation<'_>) -> bool {
        let is_manual = matches!(self.purpose, Purpose::Manual(_)) && self.gaps.is_empty();
        let delay_ms = if is_manual { 0 } else { ARCHIVE_DELAY_MS_MAX };
        let mut open = self.parts.values().filter(|part| part.state != PartState::Unconfirmed);
        self.has_passed
            || expectation.wall_ms >= self.bounds.to_ms.saturating_add(delay_ms)
                && open.all(|part| expectation.after(part, self.bounds).is_empty())
    }

    /// Returns the parts to try now. Those with a record after the gap come first, because they show the archive's delay.
    pub(super) fn due_parts(&self, expectation: Expectation<'_>, now_ms: u64) -> Vec<Symbol> {
        let awaits = self.parts.values().any(|part| part.state == PartState::AwaitsArchive);
        let is_archived = awaits && self.is_archived(expectation);
        let is_due = |part: &Part| match part.state {
            PartState::Due => part.due_ms <= now_ms,
            PartState::AwaitsArchive => is_archived || !expectation.after(part, self.bounds).is_empty(),
            PartState::Verified | PartState::Unconfirmed => false,
        };
        let mut due: Vec<(&Symbol, &Part)> = self.parts.iter().filter(|(_, part)| is_due(part)).collect();
        due.sort_by_cached_key(|(_, part)| (part.failures, expectation.after(part, self.bounds).is_empty()));
        due.into_iter().map(|(symbol, _)| Arc::clone(symbol)).collect()
    }

    /// Returns a channel and a number from after the gap, if the archive has to be asked whether it has passed the gap.
    pub(super) fn witness(&self, expectation: Expectation<'_>, now_ms: u64) -> Option<(Symbol, u64)> {
        let is_needed = |part: &Part| !part.is_done() && part.holes.is_none() && part.after.is_empty();
        if expectation.rules.addressing != Addressing::Numbers || self.has_passed || now_ms < self.due_ms {
            return None;
        }
        let later = self.parts.iter().filter_map(|(name, part)| Some((name, part.after.values().next()?.0.number?)));
        let later: Vec<(&Symbol, u64)> = later.collect();
        let (name, number) = later.get(self.failures as usize % later.len().max(1))?;
        self.parts.values().any(is_needed).then(|| (Arc::clone(name), *number))
    }

    pub(super) fn channel_plan(&self, channel: &Symbol, part: &Part, expectation: Expectation<'_>) -> ChannelPlan {
        let mut known = self.known.get(channel).cloned().unwrap_or_default();
        known.extend(expectation.tracker.known.get(channel).into_iter().flat_map(Intervals::iter));
        let numbers = part.anchors().into_iter().filter_map(|(_, anchor)| anchor.number).collect::<Vec<_>>();
        known.extend(numbers.into_iter().map(|number| number..number.saturating_add(1)));
        let last = part.before.kinds.first().and_then(KindPosition::newest);
        let is_archived = !expectation.before(part, self.bounds).is_empty();
        let unsurveyed = part.number_before_survey.map(|number| (number, false));
        let is_whole = self.before.as_ref().is_some_and(|positions| positions.exact_since_ms == 0);
        ChannelPlan {
            channel: Arc::clone(channel),
            holes: part.holes.clone(),
            before: last.and_then(|anchor| Some((anchor.number?, is_archived))).or(unsurveyed),
            after: part.after.values().next().map(|(anchor, _)| anchor.clone()),
            from_ms: self.bounds.from_ms.saturating_sub(expectation.rules.margin_ms),
            to_ms: None,
            is_new: is_whole && !matches!(self.purpose, Purpose::Manual(_)),
            known,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        !self.needs_survey && !self.parts.is_empty() && self.parts.values().all(Part::is_done)
    }

    /// Returns why the job is stuck, if it is.
    pub(super) fn problem(&self) -> Option<String> {
        let mut problems = self.parts.iter().filter_map(|(symbol, part)| Some((symbol, part.problem.as_ref()?)));
        let Some((symbol, why)) = problems.next() else { return self.problem.clone() };
        let first = if symbol.is_empty() { why.clone() } else { format!("{symbol}: {why}") };
        Some(match problems.count() {
            0 => first,
            more => format!("{first}; {more} more symbols or channels have failed"),
        })
    }
}

/// Returns a record of this kind from after the gap, and whether it is among the first.
pub(super) fn first_after(position: &KindPosition, bounds: Bounds, tracker: &Tracker) -> Option<(Anchor, bool)> {
    let is_after = |it: &Anchor| bounds.precedes(it.at_ms, it.record) && !tracker.classifier.is_undated(it.at_ms);
    let resumed = position.resumed.as_ref().filter(|(_, anchor)| is_after(anchor));
    if let Some((_, anchor)) = resumed.filter(|(silent_since_ms, _)| *silent_since_ms < bounds.to_ms) {
        return Some((anchor.clone(), true));
    }
    let index = position.last.iter().position(is_after)?;
    let anchor = &position.last[index];
    Some((anchor.clone(), index > 0 || anchor.at_ms <= bounds.to_ms.saturating_add(2 * SOON_MS)))
}
