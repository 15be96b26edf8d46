//! Judges what has been fetched for one symbol: which messages may be written, and whether the gap is then filled.
//!
//! An answer that lacks the records around the gap is late, cut short, misread or an error, whatever its status.

use std::collections::{BTreeMap, HashSet};

use twinfeed_dedup::Distinct;

use super::{
    Window,
    comparison::{Comparison, Evidence, compare},
    difference::Difference,
    job::{Expectation, Job, Part, Purpose},
    numbers::NumberFetch,
    scan::{Retained, Sightings},
    windows::{Answer, Item},
};
use crate::history::{Anchor, Intervals, Symbol};

/// How much earlier than it was asked for an archive may begin its answer, for example because it rounds to minutes.
pub(super) const EARLY_ANSWER_MS: u64 = 60_000;
const COMPACTED: &str = "the topic is compacted, so a filled record could replace a newer one with its key; if each record has a key \
                         of its own, set twinfeed.backfill.compacted=true";
const REMOVED: &str = "retention has removed records of that time, so it is not known which messages are missing";

/// What has been fetched for a part.
#[derive(Debug)]
pub(super) enum Fetched {
    Window(Window, Answer),
    Numbers(Box<NumberFetch>),
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// The messages to write, oldest first. The flag says that the topic has no copy at all.
    pub(super) missing: Vec<(Item, bool)>,
    /// Why the gap stays open for this symbol, and on which sides the answer has missed a record.
    pub(super) problem: Option<String>,
    pub(super) missed: [bool; 2],
    /// On which sides only the archive says that nothing more is missing.
    pub(super) is_open: [bool; 2],
    /// The sequence numbers that the topic has once `missing` is written.
    pub(super) numbers: BTreeMap<Symbol, Intervals>,
}

/// All that a verdict depends on besides the answer.
pub(super) struct Judge<'a> {
    pub(super) job: &'a Job,
    pub(super) expectation: Expectation<'a>,
    pub(super) distinct: Distinct,
    /// An answer under this configuration has had a record of the topic.
    pub(super) is_proven: bool,
    pub(super) is_compacted: bool,
    /// What the topic has, if it has been read.
    pub(super) topic: Option<(&'a Sightings, Retained)>,
}

impl Fetched {
    pub(super) fn answer(&self) -> &Answer {
        match self {
            Self::Window(_, answer) => answer,
            Self::Numbers(fetch) => &fetch.answer,
        }
    }
}

impl Verdict {
    pub(super) fn failed(why: impl Into<String>) -> Self {
        Self { problem: Some(why.into()), ..Self::default() }
    }
}

impl Judge<'_> {
    pub(super) fn compare(&self, symbol: &Symbol, part: &Part, window: &Window, answer: &Answer) -> Comparison {
        let positions = self.job.before.as_deref().into_iter().chain([&self.expectation.tracker.latest]);
        // A filled message that has no symbol of its own is listed for the whole feed.
        let lists = positions.flat_map(|it| [&**symbol, ""].into_iter().filter_map(|name| it.symbols.get(name)));
        // The latest list is cleared at the symbol's next record, which may have arrived since the part began.
        let mut filled: Vec<_> =
            lists.chain([&part.before]).flat_map(|position| position.filled.iter().copied()).collect();
        filled.sort_unstable();
        filled.dedup();
        let evidence = Evidence {
            bounds: self.job.bounds,
            asked_ms: (window.from_ms, window.to_ms),
            anchors: part.anchors(),
            filled,
            listed: self.listed(answer),
            sightings: self.topic.map(|(sightings, _)| sightings),
            preambles: &self.expectation.tracker.classifier.preambles,
            is_distinct: self.distinct == Distinct::All,
            is_one_symbol: !symbol.is_empty(),
        };
        compare(&answer.items, &evidence)
    }

    /// Returns the fingerprints of the messages whose numbers a gap lists as missing.
    fn listed(&self, answer: &Answer) -> HashSet<u128> {
        if self.job.listed.is_empty() {
            return HashSet::new();
        }
        let mut classifier = self.expectation.tracker.classifier.clone();
        let listed = answer.items.iter().filter_map(|item| {
            let (channel, range) = classifier.numbers(&item.message)?;
            self.job.listed.get(&channel)?.covers(range.from..range.to.saturating_add(1)).then_some(item.fingerprint)
        });
        listed.collect()
    }

    /// Returns whether every record of the symbol after the join lies after the job's stored positions.
    fn joins_exactly(&self, part: &Part, comparison: &Comparison) -> bool {
        let positions = self.job.before.as_deref().unwrap_or(&self.expectation.tracker.latest);
        let last = self.expectation.before(part, self.job.bounds).first().and_then(|it| it.newest());
        let is_last = |(join, last): (super::comparison::Join, &Anchor)| {
            join.order >= last.record && last.at_ms >= positions.exact_since_ms
        };
        part.is_exact && comparison.is_cut_at_join && comparison.before.zip(last).is_some_and(is_last)
    }

    /// Returns from when the topic must be read to judge this, or `None` if the records in memory are enough.
    pub(super) fn scan_from_ms(&self, symbol: &Symbol, part: &Part, fetched: &Fetched) -> Option<u64> {
        let stored_ms = self.stored_ms();
        let from_ms = match fetched {
            Fetched::Numbers(fetch) if fetch.answer.items.is_empty() || self.job.purpose == Purpose::OwnHoles => {
                return None;
            }
            Fetched::Numbers(_)
                if part.is_exact && self.job.before.as_ref().is_some_and(|it| it.exact_since_ms == 0) =>
            {
                stored_ms
            }
            Fetched::Numbers(_) => self.anchor_ms(part),
            Fetched::Window(window, answer) => {
                let comparison = self.compare(symbol, part, window, answer);
                comparison.missing.first()?;
                // Pages can shift between requests, so a later one may have messages from before the join.
                let has_pages = answer.items.iter().any(|item| item.place.1 > 0);
                if self.joins_exactly(part, &comparison) && !has_pages { stored_ms } else { window.from_ms }
            }
        };
        Some(from_ms.min(stored_ms).saturating_sub(EARLY_ANSWER_MS))
    }

    /// Returns the time after which lie the records that the stored positions do not know.
    fn stored_ms(&self) -> u64 {
        let stored_ms = self.job.before.as_ref().map(|positions| positions.at_ms).filter(|at_ms| *at_ms > 0);
        stored_ms.unwrap_or(u64::MAX).min(self.job.bounds.from_ms)
    }

    /// Returns the time after which lie the records that follow a channel's last known number.
    fn anchor_ms(&self, part: &Part) -> u64 {
        let positions = self.job.before.as_deref().unwrap_or(&self.expectation.tracker.latest);
        let last = part.before.kinds.first().and_then(|it| it.newest());
        let from_ms = last.map_or(self.job.bounds.from_ms, |last| last.at_ms);
        // Records that the positions have missed can lie before their offsets.
        let is_exact = part.is_exact && from_ms >= positions.exact_since_ms;
        if is_exact { self.stored_ms() } else { from_ms.min(self.stored_ms().saturating_sub(1)) }
    }

    /// Returns whether the topic still has the records from this time on.
    fn retains(&self, from_ms: u64) -> bool {
        self.topic.is_none_or(|(_, retained)| {
            retained.since_ms <= from_ms || retained.has_offsets && from_ms >= self.stored_ms()
        })
    }

    pub(super) fn judge(&self, symbol: &Symbol, part: &Part, fetched: &Fetched) -> Verdict {
        let answer = fetched.answer();
        let difference = || Difference::of(&answer.items.first()?.message, &self.expectation.tracker.samples);
        if let Some((pointer, difference)) = answer.absent_pointer.as_ref().and_then(|it| Some((it, difference()?)))
            && !difference.null_in_archive.is_empty()
        {
            return Verdict::failed(format!("{}, so its messages {}", absent(pointer), difference.describe()));
        }
        let verdict = match fetched {
            Fetched::Window(window, answer) => self.judge_window(symbol, part, window, answer),
            Fetched::Numbers(fetch) => self.judge_numbers(symbol, part, fetch),
        };
        let is_refused = self.is_compacted && !self.expectation.rules.allows_compaction;
        if is_refused && !verdict.missing.is_empty() { Verdict::failed(COMPACTED) } else { verdict }
    }

    fn judge_numbers(&self, channel: &Symbol, part: &Part, fetch: &NumberFetch) -> Verdict {
        let is_in_topic = |item: &Item| {
            let is_filled = part.before.filled.iter().any(|filled| filled.0 == item.fingerprint);
            is_filled || self.topic.is_some_and(|(all, _)| all.get(&item.fingerprint).is_some_and(|it| !it.is_empty()))
        };
        let missing: Vec<_> =
            fetch.answer.items.iter().filter(|item| !is_in_topic(item)).map(|item| (item.clone(), true)).collect();
        if !missing.is_empty() && !self.retains(self.anchor_ms(part)) {
            return Verdict::failed(REMOVED);
        }
        let problem = fetch.problem.as_ref().map(|why| match &fetch.answer.absent_pointer {
            Some(pointer) if missing.is_empty() => absent(pointer),
            _ => format!("the archive {why}{}", quoted(&fetch.answer)),
        });
        let numbers = [(channel.clone(), fetch.fetched.clone())].into();
        Verdict { missing, problem, missed: [false; 2], is_open: fetch.is_open, numbers }
    }

    fn judge_window(&self, symbol: &Symbol, part: &Part, window: &Window, answer: &Answer) -> Verdict {
        let Self { job, expectation, .. } = self;
        let comparison = self.compare(symbol, part, window, answer);
        let is_open = [comparison.before.is_none(), !comparison.has_after];
        let missed = [
            is_open[0] && !expectation.before(part, job.bounds).is_empty(),
            is_open[1] && !expectation.after(part, job.bounds).is_empty(),
        ];
        let is_unproven = !comparison.missing.is_empty() && !comparison.has_any && !self.is_proven;
        let may_differ =
            || answer.absent_pointer.is_some() || job.parts.values().any(|part| !part.anchors().is_empty());
        if is_unproven && may_differ() {
            // If no record is near, a wider request may reach one.
            let missed = if missed.contains(&true) { missed } else { [true; 2] };
            return Verdict { missed, ..Verdict::failed(self.mismatch(answer)) };
        }
        let cut = |end: &str| {
            let why = answer.doubt.clone().unwrap_or_else(|| "is late, or its answer is cut short".to_owned());
            format!("the answer lacks the topic's {end} the gap, so the archive {why}{}", quoted(answer))
        };
        if missed[0] {
            return Verdict { missed, ..Verdict::failed(cut("last record before")) };
        }
        if !comparison.missing.is_empty() && !self.retains(self.needed_from_ms(part, window, &comparison)) {
            return Verdict::failed(REMOVED);
        }
        let (numbers, hole) = self.numbers(part, answer, &comparison);
        let doubt = answer.doubt_about(is_open).map(|doubt| format!("the archive {doubt}"));
        let outermost = expectation.outermost(part, job.bounds);
        let is_lacking = |record: &Anchor| answer.items.iter().all(|item| item.fingerprint != record.fingerprint.0);
        let [begins_late, ends_early] = [0, 1].map(|side| is_open[side] && outermost[side].is_some_and(is_lacking));
        let lacking = missed[1]
            .then_some("first record after")
            .or(begins_late.then_some("first record within or after"))
            .or(ends_early.then_some("last record before or within"));
        let problem = lacking.map(cut).or(doubt).or(hole);
        let missed = [begins_late, missed[1]];
        let is_open = [is_open[0] || self.may_hide_a_channel(symbol, answer), is_open[1]];
        Verdict { missing: comparison.missing, problem, missed, is_open, numbers }
    }

    /// Returns whether a quiet channel's messages may be missing where two responses meet. The numbers of the other channels
    /// would not show that, so only the archive says that there are none.
    fn may_hide_a_channel(&self, symbol: &Symbol, answer: &Answer) -> bool {
        let has_channels = self.expectation.tracker.classifier.fields().is_some_and(|fields| !fields.by().is_empty());
        has_channels && symbol.is_empty() && answer.items.iter().any(|item| item.place != (0, 0))
    }

    /// Returns from when the topic must still have its records, for a message that it lacks to be missing.
    fn needed_from_ms(&self, part: &Part, window: &Window, comparison: &Comparison) -> u64 {
        let earliest_ms = window.from_ms.saturating_sub(EARLY_ANSWER_MS);
        let had_none = self.job.before.as_ref().is_some_and(|positions| {
            let is_earlier = |it: &crate::history::KindPosition| {
                !self.expectation.is_archived(it.kind) || it.newest().is_some_and(|last| last.at_ms < earliest_ms)
            };
            part.is_exact && positions.exact_since_ms <= earliest_ms && part.before.kinds.iter().all(is_earlier)
        });
        match comparison.before {
            _ if had_none || self.joins_exactly(part, comparison) => self.stored_ms(),
            Some(join) if comparison.is_cut_at_join => join.at_ms.min(self.stored_ms().saturating_sub(1)),
            _ => earliest_ms.min(self.stored_ms().saturating_sub(1)),
        }
    }

    /// Returns the sequence numbers of an answer, and says so if some are missing where messages were.
    fn numbers(
        &self,
        part: &Part,
        answer: &Answer,
        comparison: &Comparison,
    ) -> (BTreeMap<Symbol, Intervals>, Option<String>) {
        let tracker = self.expectation.tracker;
        if tracker.classifier.fields().is_none() {
            return (BTreeMap::new(), None);
        }
        let mut classifier = tracker.classifier.clone();
        let mut numbers: BTreeMap<Symbol, Intervals> = BTreeMap::new();
        let mut spans: BTreeMap<Symbol, (u64, u64)> = BTreeMap::new();
        let written: HashSet<u128> = comparison.missing.iter().map(|(item, _)| item.fingerprint).collect();
        let anchors = part.anchors();
        for item in &answer.items {
            let Some((channel, range)) = classifier.numbers(&item.message) else { continue };
            numbers.entry(channel.clone()).or_default().add(range.from..range.to.saturating_add(1));
            if written.contains(&item.fingerprint)
                || comparison.joins.contains(&item.fingerprint)
                || anchors.iter().any(|(_, it)| it.fingerprint.0 == item.fingerprint)
            {
                let span = spans.entry(channel).or_insert((range.from, range.to));
                *span = (span.0.min(range.from), span.1.max(range.to));
            }
        }
        let hole = spans.iter().find_map(|(channel, (from, to))| {
            let mut holes = numbers[channel].outside(*from..*to);
            let known = [&tracker.known, &self.job.known].into_iter().filter_map(|known| known.get(channel));
            known.flat_map(Intervals::iter).for_each(|range| holes.remove(range));
            holes.iter().next().map(|hole| format!("the archive lacks the numbers {} to {}", hole.start, hole.end - 1))
        });
        // Only the messages between the joins have been compared with the topic.
        for (channel, known) in &mut numbers {
            let (from, to) = spans.get(channel).copied().unwrap_or((1, 0));
            *known = known.within(from..to.saturating_add(1)).collect();
        }
        (numbers, hole)
    }

    /// Says why none of an answer's messages equals a record.
    fn mismatch(&self, answer: &Answer) -> String {
        let samples = &self.expectation.tracker.samples;
        let difference = answer.items.first().and_then(|item| Difference::of(&item.message, samples));
        let how = match (&answer.absent_pointer, difference) {
            (Some(pointer), _) => absent(pointer),
            (None, Some(difference)) if difference.has_other_members() => {
                format!("the archive's messages {}", difference.describe())
            }
            (None, Some(difference)) => format!("the archive is late, or its messages {}", difference.describe()),
            (None, None) => "the archive is late, or its messages differ from the feed's".to_owned(),
        };
        format!(
            "no message of the answer equals a record: {how}; check twinfeed.backfill.message and the fields that are compared"
        )
    }
}

fn absent(pointer: &str) -> String {
    format!("no item of the archive has {pointer}, which twinfeed.backfill.message names")
}

fn quoted(answer: &Answer) -> String {
    if answer.excerpt.is_empty() { String::new() } else { format!("; it answered {}", answer.excerpt) }
}
