//! Decides which gaps are filled together, for which symbols, and when a filled gap is checked again.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Addressing, FillContext, Filler,
    classifier::{plain, words},
    job::{Job, Part, PartState, Purpose, SOON_MS, first_after},
    scan::Bounds,
};
use crate::{
    completeness::GapCause,
    frame::REFUSED_MESSAGE_PREFIX,
    history::{GapRecord, Symbol, gap_list::KeptGap},
};

/// Gaps that are at most this far apart are filled with the same requests.
const NEAR_MS: u64 = 10_000;
const TOGETHER_MAX: usize = 64;

impl Filler {
    /// Returns the parts that a gap needs, or `None` if it needs all.
    pub(super) fn scope(&self, gap: &GapRecord) -> Option<BTreeSet<Symbol>> {
        if self.rules.addressing == Addressing::Numbers && !gap.numbers.is_empty() {
            return Some(gap.numbers.keys().cloned().collect());
        }
        // A symbol that has left the list is still asked for, because the others say nothing about its gap.
        let symbol = |name: &Symbol| {
            let unlisted = || (!name.starts_with(REFUSED_MESSAGE_PREFIX)).then(|| Arc::clone(name));
            self.tracker.classifier.listed(name).or_else(unlisted)
        };
        let part = |name: &Symbol| match self.rules.addressing {
            Addressing::Numbers => symbol(name).map(|symbol| self.channel_of(&symbol)),
            _ => symbol(name).filter(|_| self.rules.is_per_symbol),
        };
        gap.symbols.iter().map(part).collect::<Option<BTreeSet<Symbol>>>().filter(|scope| !scope.is_empty())
    }

    /// Has the records of the open gaps' symbols recognised, also if the stream no longer has those symbols.
    pub(super) fn learn_symbols(&mut self, context: &FillContext<'_>) {
        for (_, KeptGap { record, .. }) in context.owner.recorder.gaps.open() {
            self.tracker.classifier.learn(if record.cause == GapCause::SymbolLate {
                &record.symbols
            } else {
                &record.listed
            });
        }
    }

    /// Returns the channel of a configured symbol. One that has had no record is spelled like those that have.
    fn channel_of(&self, listed: &Symbol) -> Symbol {
        let mut channels = self.tracker.latest.symbols.keys();
        let is_upper = channels.clone().next().is_some_and(|channel| **channel == channel.to_uppercase());
        let known = channels.find(|channel| plain(channel) == plain(listed)).cloned();
        known.unwrap_or_else(|| if is_upper { listed.to_uppercase().into() } else { Arc::clone(listed) })
    }

    /// Returns the channels of the symbols that the stream has had, but not during a gap with the symbols `listed`.
    fn other_channels(&self, job: &Job, listed: &BTreeSet<Symbol>) -> BTreeSet<Symbol> {
        let listed: BTreeSet<String> = listed.iter().map(|symbol| plain(symbol)).collect();
        let is_listed = |channel: &&Symbol| words(channel).any(|word| listed.contains(&plain(word)));
        let channels = job.before.iter().flat_map(|it| it.symbols.keys()).chain(self.tracker.latest.symbols.keys());
        // Channels that are not named after symbols all count.
        let names_symbols = channels.clone().any(|channel| is_listed(&channel));
        let is_unlisted = |channel: &&Symbol| {
            let mut kinds = self.tracker.latest.symbols.get(*channel).into_iter().flat_map(|it| &it.kinds);
            // A channel with a later record is subscribed in some other way.
            let is_alive = kinds.any(|it| it.newest().is_some_and(|last| last.at_ms > job.bounds.to_ms));
            !is_listed(channel) && (!is_alive || self.tracker.classifier.listed(channel).is_some())
        };
        channels.filter(|channel| names_symbols && is_unlisted(channel)).cloned().collect()
    }

    /// Returns the parts of a gap that concerns every symbol.
    fn all_parts(&self, job: &Job, listed: &BTreeSet<Symbol>) -> BTreeSet<Symbol> {
        let has_channels = self.tracker.classifier.fields().is_some_and(|fields| !fields.by().is_empty());
        match self.rules.addressing {
            Addressing::Numbers if has_channels => {
                let channels = &job.before.as_deref().unwrap_or(&self.tracker.latest).symbols;
                let others = self.other_channels(job, listed);
                let known: BTreeSet<String> =
                    self.tracker.latest.symbols.keys().map(|channel| plain(channel)).collect();
                let names_channels = known.is_empty() || listed.iter().any(|symbol| known.contains(&plain(symbol)));
                let listed = listed.iter().filter(|_| names_channels).map(|symbol| self.channel_of(symbol));
                channels.keys().filter(|channel| !others.contains(*channel)).cloned().chain(listed).collect()
            }
            Addressing::Period if self.rules.is_per_symbol => listed.iter().cloned().collect(),
            _ => [Symbol::default()].into(),
        }
    }

    /// Returns whether a gap has numbers that only this epoch can have written. A former owner may have filled an older hole.
    fn is_own_hole(&self, gap: &KeptGap) -> bool {
        let is_recent = gap.record.from_ms >= self.began_ms || self.rules.fills_only_holes;
        self.rules.addressing == Addressing::Numbers && gap.is_own && !gap.record.numbers.is_empty() && is_recent
    }

    /// Returns whether a hole in the numbers lies in another gap whose fill has yet to ask for one of its symbols. A job of its own would
    /// repeat that request, and read the topic again. `jobless` has the gaps that are about to get a job.
    fn awaits_wider_fill(&self, hole: &KeptGap, jobless: &[(u64, &KeptGap)]) -> bool {
        let GapRecord { from_ms, to_ms, numbers, .. } = &hole.record;
        let overlaps = |bounds: Bounds| bounds.from_ms <= *to_ms && *from_ms <= bounds.to_ms;
        let is_wider = |gap: &GapRecord| gap.numbers.is_empty() && gap.symbols.is_empty() && overlaps(Bounds::of(gap));
        let will_ask = |job: &Job| {
            let is_untried = |part: &Part| part.state == PartState::Due && part.failures == 0;
            let scope = self.scope(&hole.record).unwrap_or_else(|| [Symbol::default()].into());
            job.problem.is_none() && scope.iter().any(|symbol| job.parts.get(symbol).is_some_and(is_untried))
        };
        let wider = self.jobs.iter().filter(|job| job.purpose == Purpose::Gaps && job.listed.is_empty());
        !numbers.is_empty()
            && !self.is_own_hole(hole)
            && (jobless.iter().any(|(_, gap)| is_wider(&gap.record))
                || wider.filter(|job| overlaps(job.bounds)).any(will_ask))
    }

    /// Returns the job for the next gap that is due, with those near it.
    pub(super) fn next_job(&self, context: &mut FillContext<'_>) -> Option<Job> {
        let (now_ms, wall_ms) = (context.now.ms(), context.now.wall_ms());
        let is_due = |(id, gap): &(u64, &KeptGap)| {
            let is_wanted = gap.record.is_fillable() && (!self.rules.fills_only_holes || self.is_own_hole(gap));
            let is_young = wall_ms.saturating_sub(gap.record.to_ms) <= self.rules.age_ms_max;
            is_wanted && is_young && gap.due_ms <= now_ms && !self.jobs.iter().any(|job| job.gaps.contains(id))
        };
        let jobless: Vec<(u64, &KeptGap)> = context.owner.recorder.gaps.open().filter(is_due).collect();
        let class =
            |gap: &KeptGap| (self.is_own_hole(gap), gap.record.symbols.is_empty(), gap.record.numbers.is_empty());
        let end_ms = |gap: &KeptGap| {
            let alike = jobless.iter().filter(|(_, other)| class(other) == class(gap)).map(|(_, other)| &other.record);
            if self.is_own_hole(gap) { gap.record.to_ms } else { shared_end_ms(&gap.record, alike) }
        };
        let due = jobless.iter().copied().filter(|(_, gap)| !self.awaits_wider_fill(gap, &jobless));
        let mut due: Vec<(u64, u64, bool)> = due.map(|(id, gap)| (id, end_ms(gap), self.is_own_hole(gap))).collect();
        due.retain(|(_, to_ms, is_own_hole)| {
            *is_own_hole || context.has_ended(to_ms.saturating_add(self.rules.margin_ms))
        });
        let mut due: Vec<(u64, &KeptGap)> =
            due.iter().filter_map(|(id, ..)| Some((*id, context.owner.recorder.gaps.get(*id)?))).collect();
        due.sort_by_key(|(_, gap)| gap.record.from_ms);
        let (_, first) = *due.first()?;
        let mut to_ms = first.record.to_ms;
        due.retain(|(_, gap)| {
            let is_near = class(gap) == class(first) && gap.record.from_ms <= to_ms.saturating_add(NEAR_MS);
            to_ms = if is_near { to_ms.max(gap.record.to_ms) } else { to_ms };
            is_near
        });
        // A gap that may have no cursor before it must not keep later ones open.
        let mut kinds = first.before.iter().flat_map(|it| it.symbols.values()).flat_map(|it| &it.kinds);
        let has_cursor = kinds.any(|it| it.newest().is_some_and(|last| last.cursor.is_some()));
        due.truncate(if has_cursor || self.rules.addressing != Addressing::Cursor { TOGETHER_MAX } else { 1 });
        let bounds = due.iter().map(|(_, gap)| Bounds::of(&gap.record)).reduce(Bounds::including)?;
        let purpose = if self.is_own_hole(first) { Purpose::OwnHoles } else { Purpose::Gaps };
        let mut job = Job::new(due.iter().map(|(id, _)| *id).collect(), purpose, bounds, first.before.clone());
        job.period_ms = (first.record.from_ms, due.iter().map(|(_, gap)| gap.record.to_ms).max()?);
        for (_, gap) in &due {
            job.list_numbers(&gap.record);
            self.add_parts(&mut job, &gap.record, context);
        }
        let is_late = wall_ms > bounds.to_ms.saturating_add(self.rules.margin_ms + SOON_MS);
        job.needs_survey =
            purpose == Purpose::Gaps && (job.before.is_none() || is_late || job.may_lack_records(&self.tracker));
        Some(job)
    }

    /// Adds the parts that a gap still needs. If an earlier owner has done all, one is repeated to close the gap.
    fn add_parts(&self, job: &mut Job, gap: &GapRecord, context: &FillContext<'_>) {
        let done: BTreeSet<Symbol> = gap.verified.union(&gap.unconfirmed).cloned().collect();
        let scope = self.scope(gap);
        let listed = listed(gap, context);
        if self.rules.addressing == Addressing::Numbers
            && scope.is_none()
            && gap.revision == context.config.recorded_revision()
        {
            let unwanted = &done | &self.other_channels(job, &listed);
            let others = job.adds_channels_but.take();
            job.adds_channels_but = Some(others.map_or(unwanted.clone(), |others| &others & &unwanted));
        }
        let symbols = scope.unwrap_or_else(|| self.all_parts(job, &listed));
        let is_all_done = symbols.is_subset(&done);
        job.has_passed |= !gap.unconfirmed.is_empty() && job.gaps.len() == 1;
        let is_witness = |symbol: &Symbol| gap.verified.first() == Some(symbol) && !job.has_passed;
        let wanted = symbols
            .iter()
            .filter(|it| !done.contains(*it) || is_witness(it) || is_all_done && symbols.first() == Some(it));
        for symbol in wanted.cloned().collect::<Vec<_>>() {
            let part = job.add_part(&symbol, &self.tracker);
            if let Some(numbers) = gap.numbers.get(&symbol).filter(|_| self.rules.addressing == Addressing::Numbers) {
                part.holes.get_or_insert_default().extend(numbers.iter());
            }
        }
    }

    /// Returns the job for an operator's request. It also closes the open gaps that lie within its period.
    pub(super) fn manual_job(&self, request: u64, period_ms: (u64, u64), context: &FillContext<'_>) -> Job {
        let gaps = &context.owner.recorder.gaps;
        let is_within = |gap: &GapRecord| period_ms.0 <= gap.from_ms && gap.to_ms <= period_ms.1;
        let ids = gaps.select(|gap| !gap.record.filled && gap.record.is_fillable() && is_within(&gap.record));
        let bounds = Bounds::of_period(period_ms, ids.iter().filter_map(|id| Some(&gaps.get(*id)?.record)));
        let mut job = Job::new(ids.clone(), Purpose::Manual(request), bounds, None);
        ids.iter().filter_map(|id| gaps.get(*id)).for_each(|gap| job.list_numbers(&gap.record));
        let of_gaps = ids.iter().filter_map(|id| gaps.get(*id)).flat_map(|gap| &gap.record.listed);
        let listed: BTreeSet<Symbol> = of_gaps.chain(&context.config.symbols).cloned().collect();
        for symbol in self.all_parts(&job, &listed) {
            job.add_part(&symbol, &self.tracker);
        }
        job.adds_channels_but =
            (self.rules.addressing == Addressing::Numbers).then(|| self.other_channels(&job, &listed));
        job.needs_survey = true;
        job
    }

    /// Returns the job that checks a filled gap for the symbols which have had their first record since.
    pub(super) fn recheck_job(&self, context: &FillContext<'_>) -> Option<Job> {
        let expectation = self.expectation(context);
        let filled = context.owner.recorder.gaps.iter().filter(|(_, gap)| gap.record.filled);
        filled.filter(|(id, _)| !self.jobs.iter().any(|job| job.gaps.contains(id))).find_map(|(id, gap)| {
            let record = &gap.record;
            let bounds = Bounds::of(record);
            let takes_new = self.rules.addressing == Addressing::Numbers
                && record.verified.union(&record.unconfirmed).next().is_some()
                && record.revision == context.config.recorded_revision()
                && self.scope(record).is_none();
            let channels = self.tracker.latest.symbols.keys().filter(|it| takes_new && !record.verified.contains(*it));
            let has_record = |symbol: &&Symbol| {
                let mut kinds = self.tracker.latest.symbols.get(*symbol).into_iter().flat_map(|it| &it.kinds);
                kinds.any(|it| expectation.is_archived(it.kind) && first_after(it, bounds, &self.tracker).is_some())
            };
            let symbols: BTreeSet<&Symbol> = record.unconfirmed.iter().chain(channels).filter(has_record).collect();
            let is_young = expectation.wall_ms.saturating_sub(record.to_ms) <= self.rules.age_ms_max;
            if symbols.is_empty() || !is_young {
                return None;
            }
            let mut job = Job::new(vec![id], Purpose::Recheck, bounds, gap.before.clone());
            job.period_ms = (record.from_ms, record.to_ms);
            for symbol in symbols {
                job.add_part(symbol, &self.tracker);
            }
            job.refresh(&self.tracker);
            let lacks_first = job.parts.values().flat_map(|part| part.after.values()).any(|(_, is_first)| !is_first);
            job.needs_survey = job.before.is_none() || lacks_first || job.may_lack_records(&self.tracker);
            Some(job)
        })
    }
}

/// Returns the end of a gap of all symbols, or of another such gap that begins near its end. The first gap's fill waits for that
/// time, because two fills would ask for every symbol twice. It does not wait for the further gaps of a feed that keeps failing.
fn shared_end_ms<'a>(gap: &GapRecord, others: impl Iterator<Item = &'a GapRecord>) -> u64 {
    let concerns_all = gap.symbols.is_empty() && gap.numbers.is_empty();
    let near = others.filter(|other| concerns_all && other.from_ms <= gap.to_ms.saturating_add(NEAR_MS));
    near.map(|other| other.to_ms).fold(gap.to_ms, u64::max)
}

/// Returns the symbols that the stream had during a gap. The present ones stand in if its record does not say.
fn listed(gap: &GapRecord, context: &FillContext<'_>) -> BTreeSet<Symbol> {
    if gap.listed.is_empty() { context.config.symbols.iter().cloned().collect() } else { gap.listed.clone() }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::{Epoch, Now, StreamConfig, fill::ArchiveRules};

    pub(in crate::fill) fn config() -> StreamConfig {
        StreamConfig {
            connector: "c".to_owned(),
            topic: "t".to_owned(),
            feeds: 2,
            stream: Default::default(),
            since: Epoch(0),
            node: "n".to_owned(),
            revision: 1,
            identity: twinfeed_dedup::MessageIdentity::Content,
            merge: Default::default(),
            order: Default::default(),
            commit_interval_us: None,
            read_delay_ms: 0,
            behind_ms_max: 0,
            age_ms_max: 0,
            buffer_bytes_max: 1,
            when_full: Default::default(),
            tells_gaps: false,
            symbol_gaps: Default::default(),
            has_history: false,
            partitions: None,
            symbols: vec!["AAA".into()],
            symbol: None,
            event_times: None,
            cursor: None,
            archive: None,
            books: None,
            refresh: None,
            description: None,
        }
    }

    #[test]
    fn a_fill_waits_for_the_next_gap_if_that_is_near_but_not_for_the_gap_after_it() {
        let gap = |from_s: u64, to_s: u64| GapRecord::new(from_s * 1_000, to_s * 1_000, GapCause::NotSubscribed);
        let gaps = [gap(100, 104), gap(105, 225), gap(226, 230), gap(300, 301)];
        assert_eq!(gaps.each_ref().map(|it| shared_end_ms(it, gaps.iter()) / 1_000), [225, 230, 230, 301]);
    }

    #[test]
    fn a_gap_of_a_removed_symbol_needs_that_symbol_and_one_of_a_refused_message_needs_all() {
        let rules = ArchiveRules { addressing: Addressing::Period, is_per_symbol: true, ..ArchiveRules::by_numbers() };
        let filler = Filler::new(Arc::new(rules), &config(), Epoch(1), true, Now { us: 0, wall_ns: 0 });
        let scope = |symbol: &str| {
            filler
                .scope(&GapRecord { symbols: [symbol.into()].into(), ..GapRecord::new(1, 2, GapCause::SymbolRefused) })
        };
        assert_eq!(scope("aaa"), Some(["AAA".into()].into()));
        assert_eq!(scope("BBB"), Some(["BBB".into()].into()));
        assert_eq!(scope("subscription-message-1"), None);
    }
}
