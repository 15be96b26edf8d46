//! Applies the verdicts of a round to its job and to the gaps, once the round's messages are committed.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Addressing, FillContext, Filler,
    job::{Job, Part, PartState, Purpose, RETRY},
    round::Round,
    verdict::Verdict,
};
use crate::{
    WriterOutput,
    history::{GapRecord, Intervals, Symbol},
};

/// The number of answers in a row that must have nothing more where the topic has no record.
const DENIALS_MIN: u32 = 2;
/// An operator's request fails after this many rounds with a failure.
const MANUAL_FAILURES_MAX: u32 = 3;
/// The same problem is reported again only after this time.
const REPORT_AGAIN_MS: u64 = 600_000;
const NAMED_SYMBOLS_MAX: usize = 5;

impl Part {
    /// Returns the state and the number of denials that follow from a verdict.
    fn after_verdict(&self, verdict: &Verdict, was_archived: bool) -> (PartState, u32) {
        let denials = if verdict.missing.is_empty() { self.denials + 1 } else { 1 };
        match verdict.is_open {
            _ if verdict.problem.is_some() => (PartState::Due, 0),
            [false, false] => (PartState::Verified, 0),
            [_, true] if !was_archived => (PartState::AwaitsArchive, 0),
            _ if denials < DENIALS_MIN => (PartState::Due, denials),
            [_, true] => (PartState::Unconfirmed, denials),
            [true, false] => (PartState::Verified, denials),
        }
    }

    fn apply(&mut self, verdict: Verdict, was_archived: bool, now_ms: u64) {
        (self.state, self.denials) = self.after_verdict(&verdict, was_archived);
        self.due_ms = now_ms + RETRY.delay_ms(if verdict.problem.is_some() { self.failures } else { 0 });
        self.failures = if verdict.problem.is_some() { self.failures + 1 } else { 0 };
        self.widenings[0] += u32::from(verdict.missed[0]);
        self.widenings[1] += u32::from(verdict.missed[1] || verdict.is_open[1]);
        self.problem = verdict.problem;
    }

    /// Notes in a gap whether this part's symbol is filled. An unconfirmed symbol stays filled while it waits for its check, which can
    /// take many rounds, and until that check fails.
    fn note_in(&self, gap: &mut GapRecord, symbol: &Symbol) {
        if self.state == PartState::Verified || self.problem.is_some() {
            gap.unconfirmed.remove(symbol);
        }
        match self.state {
            PartState::Verified => gap.verified.extend([Arc::clone(symbol)]),
            PartState::Unconfirmed => gap.unconfirmed.extend([Arc::clone(symbol)]),
            PartState::Due | PartState::AwaitsArchive => {}
        }
    }
}

impl Filler {
    /// Returns the first of a gap's missing numbers that the topic still lacks.
    fn lacking_numbers(&self, gap: &GapRecord, job: &Job, written: &[&Verdict]) -> Option<String> {
        gap.numbers.iter().find_map(|(channel, numbers)| {
            let mut lacking = numbers.clone();
            let known = [&self.tracker.known, &job.known].into_iter().filter_map(|known| known.get(channel));
            let known = known.chain(written.iter().filter_map(|verdict| verdict.numbers.get(channel)));
            known.flat_map(Intervals::iter).for_each(|range| lacking.remove(range));
            let first = lacking.iter().next()?;
            Some(format!("the archive lacks the numbers {} to {} of {channel}", first.start, first.end - 1))
        })
    }

    /// Lets the round's last record withdraw the gaps that it closes, so that a quiet feed's headers say so too.
    pub(super) fn withdraw_with_last_record(&mut self, round: &Round, context: &mut FillContext<'_>) {
        let is_done =
            |(symbol, part): (&Symbol, &Part)| match round.verdicts.iter().find(|(judged, ..)| judged == symbol) {
                Some((_, was_archived, verdict)) => {
                    matches!(part.after_verdict(verdict, *was_archived).0, PartState::Verified | PartState::Unconfirmed)
                }
                None => part.is_done(),
            };
        if round.job.parts.iter().all(is_done) {
            let verdicts: Vec<&Verdict> = round.verdicts.iter().map(|(_, _, verdict)| verdict).collect();
            let gaps = &context.owner.recorder.gaps;
            let is_whole = |id: &u64| {
                gaps.get(*id).is_some_and(|gap| self.lacking_numbers(&gap.record, &round.job, &verdicts).is_none())
            };
            let closed: Vec<u64> = round.job.gaps.iter().copied().filter(is_whole).collect();
            context.reporter.withdraw_gaps(gaps, &closed, self.writing.end.saturating_sub(2));
        }
    }

    /// Ends a round, and returns its job if that goes on.
    pub(super) fn end_round(&mut self, round: Round, context: &mut FillContext<'_>) -> Option<Job> {
        let Round { mut job, verdicts, .. } = round;
        let now_ms = context.now.ms();
        let mut has_failed = job.problem.is_some();
        for (symbol, was_archived, mut verdict) in verdicts {
            has_failed |= verdict.problem.is_some();
            for (channel, numbers) in std::mem::take(&mut verdict.numbers) {
                job.known.entry(channel).or_default().extend(numbers.iter());
            }
            if let Some(part) = job.parts.get_mut(&symbol) {
                part.apply(verdict, was_archived, now_ms);
            }
        }
        if has_failed {
            job.due_ms = now_ms + RETRY.delay_ms(job.failures);
            job.failures += 1;
        }
        job.refresh(&self.tracker);
        let problem = job.problem().filter(|_| !job.is_done());
        self.record_progress(&mut job, problem.as_ref(), context);
        let is_tried = |part: &Part| part.state != PartState::Due || part.due_ms > 0;
        let gives_up = job.failures >= MANUAL_FAILURES_MAX && (job.needs_survey || job.parts.values().all(is_tried));
        if let Some(why) = &problem {
            Self::report(&mut job, why, gives_up, context);
        }
        let result = match (job.purpose, problem) {
            _ if job.is_done() => Ok(job.counts),
            (Purpose::Manual(_), Some(why)) if gives_up => Err(super::FillError::Failed(why)),
            _ => return Some(job),
        };
        if let Purpose::Manual(request) = job.purpose {
            context.outputs.push(WriterOutput::FillEnded { stream: context.config.stream, request, result });
        }
        None
    }

    fn report(job: &mut Job, why: &str, is_final: bool, context: &mut FillContext<'_>) {
        let now_ms = context.now.ms();
        // An archive is often a moment late, and the next attempt follows soon.
        let is_passing =
            job.failures < 2 && job.parts.values().all(|part| part.problem.is_none() || part.widenings != [0; 2]);
        let is_known =
            job.reported.as_ref().is_some_and(|(last, at_ms)| last == why && now_ms < at_ms + REPORT_AGAIN_MS);
        if !is_known && (is_final || !is_passing || job.problem.is_some()) {
            job.reported = Some((why.to_owned(), now_ms));
            context.reporter.not_backfilled(job.period_ms, why, context.now);
        }
    }

    /// Notes in the job's gaps which symbols are done, and closes those for which all are.
    fn record_progress(&mut self, job: &mut Job, problem: Option<&String>, context: &mut FillContext<'_>) {
        let mut written = job.counts.written - std::mem::replace(&mut job.recorded_written, job.counts.written);
        let mut closed = Vec::new();
        for id in &job.gaps {
            let gaps = &mut context.owner.recorder.gaps;
            let Some(mut record) = gaps.get(*id).map(|gap| gap.record.clone()) else { continue };
            let scope = self.scope(&record);
            let is_in_scope = |symbol: &Symbol| scope.as_ref().is_none_or(|scope| scope.contains(symbol));
            for (symbol, part) in job.parts.iter().filter(|(symbol, _)| is_in_scope(symbol)) {
                part.note_in(&mut record, symbol);
            }
            record.written += std::mem::take(&mut written);
            let mut own_parts = job.parts.iter().filter(|(symbol, _)| is_in_scope(symbol)).peekable();
            let is_done = !job.needs_survey && own_parts.peek().is_some() && own_parts.all(|(_, part)| part.is_done());
            let lacking = self.lacking_numbers(&record, job, &[]).filter(|_| is_done);
            if let Some(why) = &lacking {
                record.verified.clear();
                record.unconfirmed.clear();
                context.reporter.not_backfilled((record.from_ms, record.to_ms), why, context.now);
            }
            let is_filled = is_done && lacking.is_none();
            if job.purpose == Purpose::Recheck && record.filled && !is_filled && problem.is_some() {
                context.reporter.gap_reopened(&record, context.now);
                record.filled = false;
            } else if is_filled && !record.filled {
                record.filled = true;
                closed.push(*id);
            }
            record.problem = lacking.clone().or(problem.cloned()).filter(|_| !record.filled).unwrap_or_default();
            record.covers = if record.filled { self.covers(&record) } else { String::new() };
            if let Some(gap) = gaps.schedule(*id).filter(|_| lacking.is_some()) {
                gap.due_ms = context.now.ms() + RETRY.delay_ms(gap.attempts);
                gap.attempts += 1;
            }
            if gaps.get(*id).is_some_and(|gap| gap.record != record)
                && let Some(gap) = gaps.change(*id)
            {
                gap.record = record;
            }
        }
        context.reporter.withdraw_gaps(&context.owner.recorder.gaps, &closed, 0);
        let is_news = match job.purpose {
            // The report of the numbers that have arrived says it.
            Purpose::OwnHoles => false,
            Purpose::Gaps => !closed.is_empty(),
            Purpose::Recheck => job.counts.written > 0 || !closed.is_empty(),
            Purpose::Manual(_) => true,
        };
        if is_news && job.is_done() {
            let super::FillCounts { fetched, written } = job.counts;
            let message = format!("{written} of its {fetched} messages were missing, and are written out of order");
            context.reporter.backfilled(job.period_ms, written, message, context.now);
        }
    }

    /// Says which messages a filled gap has.
    fn covers(&self, gap: &GapRecord) -> String {
        let symbols: BTreeSet<&str> =
            gap.verified.iter().chain(&gap.unconfirmed).map(|it| &**it).filter(|it| !it.is_empty()).collect();
        let what = if self.rules.addressing == Addressing::Numbers {
            "the numbered messages"
        } else {
            "the archived messages"
        };
        match symbols.len() {
            0 => what.to_owned(),
            1..=NAMED_SYMBOLS_MAX => format!("{what} of {}", symbols.into_iter().collect::<Vec<_>>().join(", ")),
            count => format!("{what} of {count} symbols"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::completeness::GapCause;

    #[test]
    fn an_unconfirmed_symbol_stays_filled_until_its_check_has_a_result() {
        let names = |names: &[&str]| BTreeSet::from_iter(names.iter().map(|name| Symbol::from(*name)));
        let unconfirmed = names(&["waits", "passes", "fails"]);
        let mut gap = GapRecord { filled: true, unconfirmed, ..GapRecord::new(1, 2, GapCause::NotSubscribed) };
        let mut parts = ["waits", "passes", "fails"].map(|name| (Symbol::from(name), Part::default()));
        parts[1].1.state = PartState::Verified;
        parts[2].1.problem = Some("the archive answered 503".to_owned());
        parts.iter().for_each(|(symbol, part)| part.note_in(&mut gap, symbol));
        assert_eq!((gap.verified, gap.unconfirmed), (names(&["passes"]), names(&["waits"])));
    }
}
