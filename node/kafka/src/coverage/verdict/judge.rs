//! Compares what was due with what the streams prove, and names a reason for the rest.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use twinfeed_writer::{
    completeness::GapCause,
    history::{CLOCK_TOLERANCE_MS, GapRecord, Intervals, LISTING_MS_MAX},
};

use super::{
    Finding, KindVerdict, Lack, MessageKind, Scope, StreamEvidence, Verdict,
    due::{Due, DueSymbol, NEAR_MS},
    proof::{Proof, intersection, subtract},
    scope::Subject,
};
use crate::coverage::{SILENCE_MS, UnknownReason};

/// A venue's clock that is at most this far ahead counts as right. Ours are not measured more exactly.
const AHEAD_MS_MIN: u64 = 50;

/// Times are Unix milliseconds.
#[derive(Debug, Clone, Default)]
pub struct Question {
    /// By the messages' own times.
    pub window: Range<u64>,
    pub now_ms: u64,
    /// Only these symbols, which must have been recorded throughout.
    pub symbols: Vec<String>,
    /// [`Verdict::symbols`] is about these kinds of message, or about all messages if there are none.
    pub kinds: Vec<MessageKind>,
    /// The window begins with the recording, whenever that took effect.
    pub is_from_start: bool,
    /// A recording that took effect after this time was late, and `is_from_start` does not excuse the delay.
    pub start_deadline_ms: Option<u64>,
    /// The window follows the creation of its connectors closely, and the time until their subscriptions took effect does not count.
    pub excuses_start: bool,
    /// How far the messages' times are known to be ahead of the nodes' clocks, and behind them.
    pub ahead_ms: u64,
    pub behind_ms: u64,
}

/// Returns the verdict. `evidence` must be that of `scope.streams`, and reach from ten minutes before the window to its end.
pub fn judge(scope: &Scope, evidence: &[StreamEvidence], question: &Question) -> Verdict {
    let checkpoints = evidence.iter().flat_map(|it| it.coverage.history.checkpoints.values());
    let near = checkpoints.filter(|it| {
        let start_ms = it.complete.iter().next().map_or(it.at_ms, |first| first.start);
        start_ms <= question.window.start.saturating_add(NEAR_MS)
            && question.window.start <= it.at_ms.saturating_add(NEAR_MS)
    });
    let ahead_ms = near.filter_map(|it| it.venue_ahead_ms).fold(question.ahead_ms, u64::max);
    let ahead_ms = if ahead_ms < AHEAD_MS_MIN || question.is_from_start { 0 } else { ahead_ms };
    let window =
        question.window.start.saturating_sub(ahead_ms)..(question.window.end + question.behind_ms).min(question.now_ms);
    let (findings, known, listed, due_symbols, verdict) = Default::default();
    let mut judgement = Judgement { question, window, findings, known, listed, due_symbols, verdict };
    for subject in &scope.subjects {
        let own = evidence.iter().filter(|it| subject.streams.iter().any(|stream| stream.id == it.stream.id));
        let is_selective = !question.symbols.is_empty();
        let mut proofs: Vec<Proof<'_>> = own.map(|it| Proof::new(it, subject, is_selective, question.now_ms)).collect();
        // A stream that still runs explains a lack better than one that has ended.
        proofs.sort_by_key(|proof| proof.evidence.stream.end_ms.is_some());
        judgement.judge_subject(subject, &proofs);
    }
    judgement.report_unlisted_symbols(scope.subjects.first().map_or("", |subject| &subject.name));
    let Judgement { findings, due_symbols, mut verdict, .. } = judgement;
    verdict.symbols.retain(|name, _| due_symbols.contains(name));
    for ((kind, ..), finding) in findings {
        let is_excused = question.excuses_start && finding.lack == Lack::Unknown(UnknownReason::NotStarted);
        verdict.of(kind).findings.extend((!is_excused).then_some(finding));
    }
    verdict
}

impl Verdict {
    fn of(&mut self, kind: Option<MessageKind>) -> &mut KindVerdict {
        kind.map_or(&mut self.overall, |kind| self.kinds.entry(kind).or_default())
    }
}

/// The kind, the bounds, the source and the reason of a finding, and whether it can improve.
type FindingKey = (Option<MessageKind>, u64, u64, String, (&'static str, String), bool);

/// Collects the findings of one verdict.
struct Judgement<'a> {
    question: &'a Question,
    /// By the nodes' clocks.
    window: Range<u64>,
    findings: BTreeMap<FindingKey, Finding>,
    /// The time for which some list is known.
    known: Intervals,
    /// When some group with a kind of message was to record a symbol that is asked for.
    listed: BTreeMap<(Option<MessageKind>, String), Intervals>,
    /// The symbols that some group was to record in the window.
    due_symbols: BTreeSet<String>,
    verdict: Verdict,
}

/// A stream that may have had a symbol.
struct Source<'a> {
    proof: &'a Proof<'a>,
    subscribed: Intervals,
    lacking: Intervals,
}

/// One symbol of one group, with one kind of message.
struct Case<'a> {
    group: &'a str,
    symbol: &'a str,
    name: &'a str,
    kind: Option<MessageKind>,
    sources: &'a [Source<'a>],
}

impl Judgement<'_> {
    fn judge_subject(&mut self, subject: &Subject, proofs: &[Proof<'_>]) {
        let due = Due::of(subject, &self.window);
        self.known.extend(due.known.iter());
        let kinds_of = |group: Option<&str>| -> Vec<Option<MessageKind>> {
            let streams = || subject.streams.iter().filter(|it| group.is_none_or(|group| it.group() == group));
            // A group without a stream may have any kind.
            let has = |kind: &MessageKind| streams().next().is_none() || streams().any(|it| it.has(*kind));
            MessageKind::ALL.into_iter().filter(has).map(Some).chain([None]).collect()
        };
        for kind in kinds_of(None) {
            self.verdict.of(kind);
            let case = Case { group: &subject.name, symbol: "", name: "", kind, sources: &[] };
            self.report_unlisted_time(&case, &due.known);
        }
        for (group, symbols) in &due.groups {
            let kinds = kinds_of(Some(group));
            let proofs: Vec<&Proof<'_>> = proofs.iter().filter(|it| it.evidence.stream.group() == group).collect();
            for (symbol, name, due_symbol) in self.wanted(symbols) {
                let sources = proofs.iter().filter(|proof| proof.may_have(&symbol)).map(|proof| {
                    let (subscribed, lacking) = proof.subscribed(&symbol);
                    Source { proof, subscribed, lacking }
                });
                let sources: Vec<Source<'_>> = sources.collect();
                for kind in &kinds {
                    let case = Case { group, symbol: &symbol, name, kind: *kind, sources: &sources };
                    self.judge_symbol(&case, due_symbol, &due.known);
                }
                for Source { proof, subscribed, .. } in sources {
                    let had = subscribed.within(proof.began_ms..u64::MAX).collect();
                    self.verdict.subscribed.insert((proof.evidence.stream.id, symbol.clone()), had);
                }
            }
        }
    }

    /// Returns the symbols to judge, each in lower case, as it is spelled, and with when it was due.
    fn wanted<'b>(&self, symbols: &'b BTreeMap<String, DueSymbol>) -> Vec<(String, &'b str, &'b DueSymbol)> {
        if self.question.symbols.is_empty() {
            return symbols.iter().map(|(symbol, due)| (symbol.clone(), &*due.name, due)).collect();
        }
        let asked = self.question.symbols.iter().map(|symbol| symbol.to_lowercase());
        asked
            .filter_map(|symbol| symbols.get(&symbol).or(symbols.get("")).map(|due| (symbol, &*due.name, due)))
            .collect()
    }

    fn report(&mut self, case: &Case<'_>, source: &str, period: Range<u64>, lack: Lack, can_improve: bool) {
        let key = (case.kind, period.start, period.end, source.to_owned(), lack.names(), can_improve);
        let finding = self.findings.entry(key).or_insert_with(|| Finding {
            period,
            lack,
            sources: [source.to_owned()].into(),
            symbols: Default::default(),
            can_improve,
        });
        finding.symbols.extend((!case.name.is_empty()).then(|| case.name.to_owned()));
    }

    fn is_recent(&self, period: &Range<u64>) -> bool {
        period.start.saturating_add(SILENCE_MS) > self.question.now_ms
    }

    /// Reports the time for which it is not known what was due.
    fn report_unlisted_time(&mut self, case: &Case<'_>, known: &Intervals) {
        let (first, last) = (known.iter().next(), known.iter().next_back());
        for period in known.outside(self.window.clone()).iter() {
            let is_early = first.as_ref().is_some_and(|first| period.end <= first.start);
            // A market's first list may be dated a moment after its first connectors.
            if is_early && self.question.is_from_start && period.end - period.start <= CLOCK_TOLERANCE_MS {
                continue;
            }
            let is_late = last.as_ref().is_none_or(|last| period.start >= last.end);
            let lack = match is_late && self.is_recent(&period) {
                _ if is_early => Lack::Unknown(UnknownReason::NotStarted),
                true => Lack::Unknown(UnknownReason::NotRecordedYet),
                false => Lack::NoList,
            };
            // A leader that can write again records the time since its last list.
            self.report(case, case.group, period, lack, is_late && lack != Lack::NoList);
        }
    }

    /// Reports the time in which no list had a symbol that is asked for.
    fn report_unlisted_symbols(&mut self, source: &str) {
        let kinds: Vec<_> = self.verdict.kinds.keys().copied().map(Some).chain([None]).collect();
        for (name, kind) in self.question.symbols.iter().flat_map(|name| kinds.iter().map(move |kind| (name, *kind))) {
            let listed = self.listed.get(&(kind, name.to_lowercase())).cloned().unwrap_or_default();
            if self.question.is_from_start && !listed.is_empty() {
                continue;
            }
            let case = Case { group: source, symbol: "", name, kind, sources: &[] };
            for period in intersection(&listed.outside(self.window.clone()), &self.known).iter() {
                self.report(&case, source, period, Lack::NotListed, false);
            }
        }
    }

    fn judge_symbol(&mut self, case: &Case<'_>, due: &DueSymbol, known: &Intervals) {
        let mut counted: Intervals = due.periods.within(self.window.clone()).collect();
        let (mut proven, mut expired, mut filled) = (Intervals::default(), Vec::new(), Intervals::default());
        let mut starts = Vec::new();
        for source in case.sources {
            let Source { proof, subscribed, .. } = source;
            let (mut own, own_filled) = proof.proven(case.symbol, case.kind, subscribed);
            let mut had: Intervals = subscribed.within(proof.began_ms..u64::MAX).collect();
            had.extend(own_filled.iter());
            starts.extend(had.iter().map(|period| (period, source)));
            let retained_ms = proof.evidence.coverage.retained_ms;
            expired.push((source, Intervals::from_iter(own.within(0..retained_ms))));
            own.remove(0..retained_ms);
            proven.extend(own.iter());
            filled.extend(own_filled.iter());
        }
        Self::excuse(case, due, &starts, &mut counted);
        let left_out = intersection(&counted.outside(self.window.clone()), known);
        let kinds = &self.question.kinds;
        if !case.name.is_empty() && case.kind.map_or(kinds.is_empty(), |kind| kinds.contains(&kind)) {
            // The definitions of a market get a new symbol at different times, and it counts only once all have it.
            self.verdict.symbols.entry(case.name.to_owned()).or_default().extend(left_out.iter());
            self.due_symbols.extend(due.periods.within(self.window.clone()).next().map(|_| case.name.to_owned()));
        }
        if self.question.is_from_start {
            let first = case.sources.iter().min_by_key(|source| source.proof.began_ms);
            let first = first.filter(|it| it.subscribed.covers(it.proof.began_ms..it.proof.began_ms.saturating_add(1)));
            // A symbol that was listed later is due from its listing, even if that has needed a new connector.
            let first = first.filter(|it| due.listings_ms().all(|listed_ms| listed_ms > it.proof.began_ms));
            let deadline_ms = self.question.start_deadline_ms.unwrap_or(u64::MAX).min(self.window.end);
            counted.remove(0..first.map(|it| it.proof.began_ms).filter(|ms| *ms < deadline_ms).unwrap_or(0));
        } else if !self.question.symbols.is_empty() {
            let excused = intersection(&left_out, &due.periods);
            excused.iter().for_each(|period| self.report(case, case.group, period, Lack::NotListed, false));
        }
        if !self.question.symbols.is_empty() {
            let listed = self.listed.entry((case.kind, case.symbol.to_owned())).or_default();
            listed.extend(due.periods.within(self.window.clone()));
        }
        self.verdict.of(case.kind).filled.extend(intersection(&filled, &counted).iter());
        subtract(&mut counted, &proven);
        for (source, periods) in expired {
            self.explain(case, source, &periods, (Lack::Expired, false), &mut counted);
        }
        self.explain_rest(case, counted);
    }

    /// Removes from `counted` the time before a symbol's first subscription and after the venue's last, where that is no loss.
    /// `had` has the periods in which a stream was subscribed to the symbol, or has filled it.
    fn excuse(case: &Case<'_>, due: &DueSymbol, had: &[(Range<u64>, &Source<'_>)], counted: &mut Intervals) {
        let first_after = |at_ms: u64| had.iter().filter(|it| it.0.end > at_ms).min_by_key(|it| it.0.start);
        for added_ms in due.listings_ms() {
            let Some((period, source)) = first_after(added_ms) else { continue };
            // A lost checkpoint must not pass for a late start.
            let is_first = period.start == source.proof.began_ms
                || source.lacking.covers(period.start.saturating_sub(1)..period.start);
            if is_first && period.start <= added_ms.saturating_add(LISTING_MS_MAX) {
                counted.remove(added_ms..period.start);
            }
        }
        // A venue refuses a symbol, or sends nothing for it, from when it delists it, which its list shows only at the next refresh.
        for delisted_ms in &due.delisted_ms {
            let gaps = case.sources.iter().flat_map(|source| source.proof.gaps_of(case.symbol, case.kind));
            let refusals = gaps.filter(|(gap, _)| gap.cause == GapCause::SymbolRefused && !gap.symbols.is_empty());
            let silences = case.sources.iter().filter_map(|source| source.proof.last_silence());
            let refused: Intervals = refusals.map(|(gap, _)| gap.period()).chain(silences).collect();
            let last = refused.within(0..*delisted_ms).last().filter(|last| last.end == *delisted_ms);
            last.filter(|last| last.start.saturating_add(NEAR_MS) >= *delisted_ms)
                .into_iter()
                .for_each(|last| counted.remove(last));
        }
    }

    /// Reports the parts of `missing` that lie in `periods`, and removes them from it.
    fn explain(
        &mut self,
        case: &Case<'_>,
        source: &Source<'_>,
        periods: &Intervals,
        why: (Lack, bool),
        missing: &mut Intervals,
    ) {
        for period in intersection(periods, missing).iter() {
            missing.remove(period.clone());
            self.report(case, &source.proof.evidence.stream.latest.connector, period, why.0, why.1);
        }
    }

    fn explain_rest(&mut self, case: &Case<'_>, mut missing: Intervals) {
        let now_ms = self.question.now_ms;
        let mut early = Vec::new();
        for source in case.sources.iter().filter(|_| !missing.is_empty()).collect::<Vec<_>>() {
            let StreamEvidence { stream, coverage, .. } = source.proof.evidence;
            let age_ms = stream
                .latest
                .archive_age_ms
                .filter(|_| stream.end_ms.is_none() && case.kind != Some(MessageKind::Books));
            let can_fill = |gap: &GapRecord| {
                gap.is_fillable() && !gap.filled && age_ms.is_some_and(|ms| now_ms <= gap.to_ms.saturating_add(ms))
            };
            // A deleted stream stays responsible until another has the symbol.
            let mut own = source.proof.stored(case.symbol);
            let is_last = stream.end_ms.is_some_and(|end_ms| own.covers(end_ms.saturating_sub(1)..end_ms));
            own.extend(
                stream
                    .end_ms
                    .filter(|_| is_last)
                    .map(|end_ms| end_ms..u64::MAX)
                    .into_iter()
                    .chain(source.subscribed.iter()),
            );
            let part = |period: Range<u64>| Intervals::from_iter(own.within(period));
            // Every open gap is named, also where another overlaps it.
            let before = missing.clone();
            for (gap, _) in source.proof.gaps_of(case.symbol, case.kind).filter(|(_, is_filled)| !is_filled) {
                let periods =
                    if gap.symbols.is_empty() { part(gap.period()) } else { Intervals::from_iter([gap.period()]) };
                let mut within = intersection(&periods, &before);
                self.explain(case, source, &periods, (Lack::Gap(gap.cause), can_fill(gap)), &mut within);
                subtract(&mut missing, &periods);
            }
            // The rows do not show this time where a gap covers it, even if that gap is filled or concerns other symbols.
            early.push((source, part(0..source.proof.began_ms)));
            for row in &coverage.rows {
                let (periods, lack) = (part(row.from_ms..row.to_ms), row.unknown.map(Lack::Unknown));
                match row.unknown {
                    Some(UnknownReason::NotStarted) => {}
                    Some(reason) => {
                        let is_awaited = reason == UnknownReason::NotRecordedYet && stream.end_ms.is_none();
                        let lack = lack.filter(|_| is_awaited).unwrap_or(Lack::Unknown(UnknownReason::NoEvidence));
                        let can_improve = is_awaited || source.proof.is_undecided(&(row.from_ms..row.to_ms));
                        self.explain(case, source, &periods, (lack, can_improve), &mut missing);
                    }
                    None if row.is_open => {
                        self.explain(
                            case,
                            source,
                            &periods,
                            (Lack::Gap(GapCause::NotSubscribed), age_ms.is_some()),
                            &mut missing,
                        );
                    }
                    None => {}
                }
            }
        }
        for (source, periods) in early {
            self.explain(case, source, &periods, (Lack::Unknown(UnknownReason::NotStarted), false), &mut missing);
        }
        self.explain_unsubscribed(case, &missing);
    }

    /// Reports time that no stream has a gap for. Either no stream had the symbol, or nothing shows which symbols one had.
    fn explain_unsubscribed(&mut self, case: &Case<'_>, missing: &Intervals) {
        for period in missing.iter() {
            let holder = case.sources.iter().find(|it| it.proof.stored(case.symbol).covers(period.end - 1..period.end));
            let name = holder.map_or(case.group, |it| &it.proof.evidence.stream.latest.connector);
            let is_lacked = holder.is_none_or(|it| it.lacking.covers(period.clone()));
            let has_ended = |source: &Source<'_>| source.subscribed.within(period.end..u64::MAX).next().is_some();
            let is_open = !case.sources.iter().any(has_ended);
            let now = self.question.now_ms..self.question.now_ms + 1;
            let mut holders = case.sources.iter().filter(|it| it.proof.stored(case.symbol).covers(now.clone()));
            let has_archive = holders.any(|it| it.proof.evidence.stream.latest.archive_age_ms.is_some());
            // A market is stored a moment before its first connectors.
            let created_ms = case.sources.iter().map(|it| it.proof.evidence.stream.latest.created_ms).min();
            let first_ms = self.known.iter().next().map_or(0, |first| first.start);
            let is_start =
                created_ms.is_some_and(|ms| period.end <= ms && ms <= first_ms.saturating_add(LISTING_MS_MAX));
            let (lack, can_improve) = match (is_open && self.is_recent(&period), is_lacked) {
                _ if is_start => (Lack::Unknown(UnknownReason::NotStarted), false),
                (true, _) => (Lack::Unknown(UnknownReason::NotRecordedYet), true),
                (false, true) => (Lack::NotSubscribed, is_open && has_archive && case.kind != Some(MessageKind::Books)),
                (false, false) => {
                    (Lack::Unknown(UnknownReason::NoEvidence), holder.is_some_and(|it| it.proof.is_undecided(&period)))
                }
            };
            self.report(case, name, period, lack, can_improve);
        }
    }
}
