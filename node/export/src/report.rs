//! Puts an export's verdict and its own checks into words. Pure.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use twinfeed_kafka::{
    checkpoints::UnknownReason,
    verdict::{Finding, KindVerdict, Lack, MessageKind, StreamEvidence, Verdict},
};
use twinfeed_writer::history::Intervals;

use super::{
    Args,
    manifest::{self, Completeness, FormerManifest, Manifest},
    merge::Merge,
    row::Time,
};

const PROBLEMS_SHOWN_MAX: usize = 10;
const SYMBOLS_SHOWN_MAX: usize = 5;

/// The problems of an export, for all messages and for each kind.
pub(super) struct Report<'a> {
    args: &'a Args,
    /// `None` stands for all messages.
    problems: BTreeMap<Option<MessageKind>, Completeness>,
    /// The kinds that the streams have.
    kinds: Vec<MessageKind>,
    /// Kafka has had records of the period that it no longer has.
    pub(super) has_expired: bool,
}

pub(super) fn disagreement(contradiction: &str) -> String {
    format!("{contradiction}, which disagrees with the checkpoints")
}

impl<'a> Report<'a> {
    pub(super) fn new(args: &'a Args, is_unfinished: bool) -> Self {
        let problems = Vec::from_iter(is_unfinished.then(|| "the period has not ended".to_owned()));
        let start = Completeness { complete: false, can_improve: is_unfinished, problems };
        let problems = MessageKind::ALL.map(Some).into_iter().chain([None]).map(|kind| (kind, start.clone())).collect();
        Self { args, problems, kinds: Vec::new(), has_expired: false }
    }

    /// Adds a problem that waiting cannot solve, for all messages and for the kinds that it concerns.
    pub(super) fn add(&mut self, problem: String, concerns: impl Fn(MessageKind) -> bool) {
        let own = self.problems.iter_mut().filter(|(kind, _)| kind.is_none_or(&concerns));
        own.filter(|(_, it)| !it.problems.contains(&problem)).for_each(|(_, it)| it.problems.push(problem.clone()));
    }

    pub(super) fn add_verdict(&mut self, verdict: &Verdict, evidence: &[StreamEvidence]) {
        self.kinds = verdict.kinds.keys().copied().filter(|kind| self.args.wants_kind(*kind)).collect();
        self.has_expired = verdict.overall.findings.iter().any(|finding| finding.lack == Lack::Expired);
        let kinds = verdict.kinds.iter().map(|(kind, it)| (Some(*kind), it));
        for (kind, own) in kinds.chain([(None, &verdict.overall)]) {
            let known = self.problems.entry(kind).or_default();
            known.can_improve |= own.can_improve();
            known.problems.extend(sentences(own, evidence));
        }
    }

    /// Adds what is wrong with a symbol's rows, unless the verdict has found something that would explain it.
    pub(super) fn add_rows(&mut self, symbol: &str, merge: &Merge<'_>, recorded: &Intervals, is_unknown: bool) {
        if is_unknown {
            self.add(format!("{symbol:?} was not recorded for the whole period"), |_| true);
        }
        let subject = if symbol.is_empty() { "the feed".to_owned() } else { format!("{symbol:?}") };
        let numbers = merge.contradiction(|time| recorded.covers(time)).map(|what| format!("{subject} {what}"));
        let broken_ms = merge.breaks_ms.iter().find(|at_ms| recorded.covers(**at_ms..**at_ms + 1));
        let book =
            broken_ms.map(|at_ms| format!("an update of {subject} at {} does not join its book", Time::ms(*at_ms)));
        for (kind, contradiction) in [(MessageKind::Trades, numbers), (MessageKind::Books, book)] {
            let own = [None, Some(kind)].into_iter().filter_map(|kind| Some((kind, contradiction.as_ref()?)));
            for (kind, contradiction) in own {
                let problems = &mut self.problems.entry(kind).or_default().problems;
                problems.extend(problems.is_empty().then(|| disagreement(contradiction)));
            }
        }
    }

    fn of(&self, kind: Option<MessageKind>) -> Completeness {
        let own = self.problems[&kind].clone();
        Completeness { complete: own.problems.is_empty(), ..own }
    }

    pub(super) fn kinds(&self) -> BTreeMap<&'static str, Completeness> {
        self.kinds.iter().map(|kind| (kind.name(), self.of(Some(*kind)))).collect()
    }

    /// Returns what decides the exit code.
    pub(super) fn overall(&self) -> Completeness {
        if self.args.kinds.is_empty() {
            return self.of(None);
        }
        let mut all = Completeness { complete: true, ..Completeness::default() };
        for own in self.args.kinds.iter().map(|kind| self.of(Some(*kind))) {
            (all.complete, all.can_improve) = (all.complete && own.complete, all.can_improve || own.can_improve);
            let new: Vec<String> = own.problems.into_iter().filter(|it| !all.problems.contains(it)).collect();
            all.problems.extend(new);
        }
        all
    }
}

fn sentences(verdict: &KindVerdict, evidence: &[StreamEvidence]) -> Vec<String> {
    let mut sentences = Vec::new();
    for Finding { period, lack, sources, symbols, .. } in verdict.joined(true) {
        let source = sources.first().cloned().unwrap_or_default();
        let when = format!("from {} to {}", Time::ms(period.start), Time::ms(period.end));
        let more = if symbols.len() > SYMBOLS_SHOWN_MAX { ", ..." } else { "" };
        let named = Vec::from_iter(symbols.iter().take(SYMBOLS_SHOWN_MAX).map(String::as_str)).join(", ") + more;
        let own = match lack {
            Lack::Gap(cause) => vec![format!("{source}: it has a gap ({}) {when}", cause.name())],
            Lack::NotSubscribed => vec![format!("{source}: no connection had {named} {when}")],
            Lack::NotListed => {
                symbols.iter().map(|it| format!("{it:?} was not recorded for the whole period")).collect()
            }
            Lack::Unknown(UnknownReason::NotStarted) => vec![format!("{source}: it had not started {when}")],
            Lack::Unknown(_) => vec![format!("{source}: nothing shows that it is complete {when}")],
            Lack::NoList => vec![format!("{source}: nothing shows which symbols it was to record {when}")],
            Lack::Expired => {
                let own = evidence.iter().filter(|it| it.stream.latest.connector == source);
                let retained_ms = own.map(|it| it.coverage.retained_ms).max().unwrap_or(period.end);
                vec![format!("{source}: retention has removed records from before {}", Time::ms(retained_ms))]
            }
        };
        own.into_iter().for_each(|sentence| sentences.extend((!sentences.contains(&sentence)).then_some(sentence)));
    }
    sentences
}

/// Refuses to replace a file that has rows of the period which the new one lacks. `former` is that file's manifest.
pub(super) fn protect(
    former: Option<&FormerManifest>,
    new: &Manifest<'_>,
    args: &Args,
    report: &Report<'_>,
) -> Result<()> {
    let Some(problem) = new.overall.problems.first() else { return Ok(()) };
    let remedy = "write to another file, or add --allow-loss";
    let Some(former) = former else {
        return if report.has_expired {
            bail!("it may have rows that retention has removed since; {remedy}")
        } else {
            Ok(())
        };
    };
    let (own, other) = (new.period.bounds_ms(), former.bounds_ms());
    if former.names != new.names || own.start >= other.end || other.start >= own.end {
        return Ok(());
    }
    let is_within = own.start <= other.start && other.end <= own.end;
    let has_fewer = |(symbol, it): (&String, &manifest::FormerSymbol)| {
        args.wants(symbol) && new.symbols.get(symbol).map_or(0, |new| new.rows.total) < it.rows.total
    };
    if former.complete && report.has_expired || is_within && former.symbols.iter().any(has_fewer) {
        bail!("it has {} rows, and a new export would lack some of them ({problem}); {remedy}", former.rows.total);
    }
    Ok(())
}

pub(super) fn summary(
    subject: &str,
    Manifest { rows, symbols, overall, kinds, file, .. }: &Manifest<'_>,
) -> Vec<String> {
    let verdict = if overall.complete { "complete" } else { "INCOMPLETE" };
    let mut lines = vec![format!("{subject}: {verdict}, {} rows, of which {} are filled", rows.total, rows.filled)];
    lines.extend(overall.problems.iter().take(PROBLEMS_SHOWN_MAX).map(|problem| format!("! {problem}")));
    let count = |has: fn(&manifest::Symbol) -> bool| symbols.values().filter(|symbol| has(symbol)).count();
    for (what, count) in [
        ("Further problems", overall.problems.len().saturating_sub(PROBLEMS_SHOWN_MAX)),
        ("Symbols that were added or removed in the period", count(|it| it.partly_recorded)),
        ("Symbols with periods without a valid book", count(|it| it.has_lost_book)),
    ] {
        if count > 0 {
            lines.push(format!("{what}: {count}{}", if file.name.is_empty() { "" } else { "; see the manifest" }));
        }
    }
    let complete = kinds.iter().filter(|(_, it)| it.complete && !overall.complete);
    lines.extend(complete.map(|(kind, _)| format!("The {kind} are complete; --kinds {kind} exports only those")));
    lines.extend(overall.can_improve.then(|| "A later export may be more complete".to_owned()));
    lines
}
