//! Fetches the sequence numbers of one channel that the topic lacks.
//!
//! Between two records, the numbers say exactly what is missing. A channel without a record after the gap is followed until
//! the archive has nothing newer, or until the gap's end if it has left the list. For one without a record before it, the messages' times show where the gap begins.

use std::ops::Range;

use twinfeed_dedup::FrameKind;

use super::{
    ArchivePage, ArchiveRange, ArchiveRules,
    classifier::{Classifier, plain},
    windows::{Answer, Item},
};
use crate::history::{Anchor, Intervals, Symbol};

/// Archives typically return a thousand messages at once.
const NUMBERS_PER_REQUEST: u64 = 1_000;
/// A message's own time is unusable if it is further from its receive time than this.
const TIME_ERROR_MS_MAX: u64 = 10 * 60 * 1_000;
const NEEDS_TIMES: &str = "has earlier numbers, and the topic has no record before the gap that says which are missing; set \
                           twinfeed.backfill.time.field";

/// What is known about a channel when its fetch begins.
#[derive(Debug, Default)]
pub(super) struct ChannelPlan {
    pub(super) channel: Symbol,
    pub(super) known: Intervals,
    /// The missing numbers, if they are known exactly.
    pub(super) holes: Option<Intervals>,
    /// The number of the last record before the gap, and whether the archive must still have it.
    pub(super) before: Option<(u64, bool)>,
    pub(super) after: Option<Anchor>,
    /// The earliest time of a missing message.
    pub(super) from_ms: u64,
    /// The latest such time, if the stream no longer has the channel. No record will then follow the gap.
    pub(super) to_ms: Option<u64>,
    /// The channel has certainly had no record before the gap.
    pub(super) is_new: bool,
}

#[derive(Debug)]
enum Stage {
    /// No number of the channel is known. The archive has older messages up to `older`, and none from `beyond` on.
    Probing {
        older: Option<u64>,
        beyond: Option<u64>,
    },
    /// The messages from this number on are not older than the gap.
    Descending(u64),
    /// The numbers in the range are wanted. It has no end until a record follows the gap.
    Ascending(u64),
    Done,
}

#[derive(Debug)]
pub(super) struct NumberFetch {
    plan: ChannelPlan,
    stage: Stage,
    asked: Range<u64>,
    /// The archive must have this number, because it or the topic has shown it.
    must_have: Option<u64>,
    /// The lowest number that the archive has dated after `plan.to_ms`, and the most messages that one answer has had.
    later: Option<u64>,
    longest: usize,
    /// The start was found by time, so older messages are skipped.
    skips_older: bool,
    /// Messages without a usable time have been taken, which is right only for a channel that began in the gap.
    undated: u64,
    pub(super) answer: Answer,
    /// The numbers of the messages in `answer`.
    pub(super) fetched: Intervals,
    /// Only the archive says that nothing precedes, or follows, what has been fetched.
    pub(super) is_open: [bool; 2],
    /// Why numbers are still missing. The text completes "the archive …".
    pub(super) problem: Option<String>,
}

impl NumberFetch {
    pub(super) fn new(plan: ChannelPlan) -> Self {
        let lowest = plan.known.iter().next().map(|first| first.start).or(plan.after.as_ref().and_then(|it| it.number));
        let stage = match (&plan.holes, plan.before, lowest) {
            (Some(_), ..) => Stage::Ascending(0),
            (None, Some((number, _)), _) => Stage::Ascending(number.saturating_add(1)),
            (None, None, Some(lowest)) => Stage::Descending(lowest),
            (None, None, None) => Stage::Probing { older: None, beyond: None },
        };
        let mut fetch = Self {
            stage,
            asked: 0..0,
            must_have: plan.before.filter(|(_, is_archived)| *is_archived).map(|(number, _)| number),
            skips_older: plan.holes.is_none() && plan.before.is_none(),
            undated: 0,
            later: None,
            longest: 0,
            answer: Answer::default(),
            fetched: Intervals::default(),
            is_open: [false; 2],
            problem: None,
            plan,
        };
        if fetch.plan.before.zip(fetch.end()).is_some_and(|((before, _), after)| after < before) {
            fetch.fail("cannot be asked, because the numbers have started again".to_owned());
        }
        fetch
    }

    /// Notes the first record after the gap, which may have arrived meanwhile. So a fetch never follows a busy channel.
    pub(super) fn set_after(&mut self, after: Option<&Anchor>) {
        self.plan.after = self.plan.after.take().or(after.cloned());
    }

    fn end(&self) -> Option<u64> {
        self.plan.after.as_ref().and_then(|after| after.number).or(self.later)
    }

    fn fail(&mut self, why: String) {
        self.problem.get_or_insert(why);
        self.stage = Stage::Done;
    }

    /// Returns the next request, or `None` at the end.
    pub(super) fn next(&mut self, rules: &ArchiveRules) -> Option<ArchiveRange> {
        let from = |first: u64| first..first.saturating_add(NUMBERS_PER_REQUEST);
        self.asked = match self.stage {
            Stage::Done => return None,
            Stage::Probing { older: None, .. } if rules.has_latest => return Some(ArchiveRange::Latest),
            Stage::Probing { older: None, .. } => from(0),
            Stage::Probing { older: Some(older), beyond: None } => {
                from(older.saturating_mul(4).max(older.saturating_add(1)))
            }
            Stage::Probing { older: Some(older), beyond: Some(beyond) } => from(older.midpoint(beyond)),
            Stage::Descending(lowest) => lowest.saturating_sub(NUMBERS_PER_REQUEST - 1)..lowest.saturating_add(1),
            Stage::Ascending(start) => self.next_missing(start)?,
        };
        Some(ArchiveRange::Numbers(self.asked.start, self.asked.end - 1))
    }

    fn next_missing(&self, start: u64) -> Option<Range<u64>> {
        let top = self.plan.known.iter().next_back().map_or(0, |last| last.end).max(start);
        let wanted: Vec<Range<u64>> = match &self.plan.holes {
            Some(holes) => holes.within(start..u64::MAX).collect(),
            None => std::iter::once(start..self.end().unwrap_or(top)).collect(),
        };
        let missing: Vec<Range<u64>> =
            wanted.into_iter().flat_map(|range| self.plan.known.outside(range).iter().collect::<Vec<_>>()).collect();
        let Some(first) = missing.first() else {
            // The request begins at the highest known number, so that its answer joins the topic.
            let is_open = self.plan.holes.is_none() && self.end().is_none();
            return is_open.then(|| top.saturating_sub(1)..top.saturating_add(NUMBERS_PER_REQUEST - 1));
        };
        // A known hole is asked for as a whole, because one message may have many numbers.
        let limit = first.start.saturating_add(NUMBERS_PER_REQUEST);
        let limit = if self.plan.holes.is_some() { limit.max(first.end) } else { limit };
        let end = missing.iter().take_while(|hole| hole.end <= limit).last().map_or(limit, |hole| hole.end);
        Some(first.start..end)
    }

    pub(super) fn take(&mut self, mut page: ArchivePage, rules: &ArchiveRules, classifier: &mut Classifier) {
        self.answer.absent_pointer = self.answer.absent_pointer.take().or(page.absent_pointer.take());
        self.answer.excerpt = page.excerpt;
        let mut messages = Vec::new();
        for message in page.items.into_iter().filter_map(|item| item.message) {
            let Some((channel, range)) = classifier.numbers(&message) else { continue };
            if channel == self.plan.channel || plain(&channel) == plain(&self.plan.channel) {
                let at_ms = rules.time.as_ref().filter(|_| self.skips_older).and_then(|time| time.read(&message));
                let fingerprint = classifier.identity.of(FrameKind::Text, &message).as_u128();
                let item = Item { message, fingerprint, place: (0, 0) };
                messages.push(Numbered { numbers: range.from..range.to.saturating_add(1), at_ms, item });
            }
        }
        messages.sort_by_key(|message| message.numbers.start);
        let is_misdated = |after: &Anchor| {
            let own = messages.iter().find(|message| message.item.fingerprint == after.fingerprint.0);
            own.and_then(|own| own.at_ms).is_some_and(|at_ms| at_ms.abs_diff(after.at_ms) > TIME_ERROR_MS_MAX)
        };
        if self.plan.after.as_ref().is_some_and(is_misdated) {
            messages.iter_mut().for_each(|message| message.at_ms = None);
        }
        let has_found_end = self.find_end(&messages, rules);
        let older = messages.iter().rfind(|message| message.at_ms.is_some_and(|at_ms| at_ms < self.plan.from_ms));
        let older = older.map(|message| message.numbers.end - 1);
        match self.stage {
            Stage::Probing { older: None, .. } if rules.has_latest => self.took_latest(&messages, older),
            Stage::Probing { older: known, beyond } => self.probed(messages, older, (known, beyond)),
            Stage::Descending(lowest) => self.descended(messages, older, lowest),
            Stage::Ascending(start) if has_found_end => self.accept(messages, start..self.end().unwrap_or(u64::MAX)),
            Stage::Ascending(start) => self.ascended(messages, start),
            Stage::Done => {}
        }
        if self.undated > 0 && (!self.plan.is_new || self.undated >= NUMBERS_PER_REQUEST) {
            self.answer.items.clear();
            self.fetched = Intervals::default();
            self.fail(NEEDS_TIMES.to_owned());
        }
    }

    /// Looks for the end of the gap in a channel that has left the list. Returns whether this answer has moved that end.
    fn find_end(&mut self, messages: &[Numbered], rules: &ArchiveRules) -> bool {
        let Some(to_ms) = self.plan.to_ms.filter(|_| self.plan.after.is_none() && self.plan.holes.is_none()) else {
            return false;
        };
        let time_ms = |message: &Numbered| rules.time.as_ref()?.read(&message.item.message);
        let mut later = messages.iter().find(|it| time_ms(it) > Some(to_ms)).map(|it| it.numbers.start);
        // Without times, an answer that is shorter than an earlier answer has reached the present.
        if let Some(last) = messages.last().filter(|last| time_ms(last).is_none() && self.later.is_none()) {
            later = (messages.len() < self.longest).then_some(last.numbers.end);
        }
        self.longest = self.longest.max(messages.len());
        let later = later.filter(|number| self.later.is_none_or(|known| *number < known));
        self.later = later.or(self.later);
        later.is_some()
    }

    /// Continues from the channel's newest messages, of which `older` is the last before the gap.
    fn took_latest(&mut self, messages: &[Numbered], older: Option<u64>) {
        let highest = self.end().or(messages.last().map(|message| message.numbers.end - 1));
        self.stage = match highest.filter(|highest| Some(*highest) != older) {
            Some(highest) => Stage::Descending(highest),
            None => {
                self.is_open = [older.is_none(), true];
                Stage::Done
            }
        };
    }

    fn probed(&mut self, messages: Vec<Numbered>, older: Option<u64>, (known, beyond): (Option<u64>, Option<u64>)) {
        let highest = messages.last().map(|message| message.numbers.end - 1);
        let (known, beyond) = match (known, messages.first()) {
            (None, None) => {
                self.is_open = [true; 2];
                self.stage = Stage::Done;
                return;
            }
            (None, Some(first)) if older.is_none() => {
                let start = first.numbers.start;
                self.is_open[0] = start > 1;
                self.stage = Stage::Ascending(start);
                return self.accept(messages, start..self.later.unwrap_or(u64::MAX));
            }
            // The gap begins within this answer.
            _ if older.is_some() && older < highest => (older, older),
            _ if older > known => (older, beyond),
            _ => (known, Some(self.asked.start)),
        };
        self.stage = match known.zip(beyond) {
            Some((older, beyond)) if beyond <= older.saturating_add(NUMBERS_PER_REQUEST) => {
                self.must_have = Some(older);
                Stage::Ascending(older.saturating_add(1))
            }
            _ => Stage::Probing { older: known, beyond },
        };
    }

    fn descended(&mut self, messages: Vec<Numbered>, older: Option<u64>, lowest: u64) {
        let Some(first) = messages.first().map(|message| message.numbers.start).filter(|first| *first <= lowest) else {
            return self.fail(format!("lacks the number {lowest}, which the topic has"));
        };
        self.must_have = Some(lowest);
        self.stage = match older {
            Some(older) => Stage::Ascending(older.saturating_add(1)),
            // An answer that begins late may have reached a limit, so only one without progress ends the search.
            None if first == lowest || first <= 1 => {
                self.is_open[0] = first > 1;
                Stage::Ascending(first)
            }
            None => Stage::Descending(first),
        };
        let end = self.end().unwrap_or(u64::MAX);
        let later = self.answer.items.len();
        self.accept(messages, 0..end);
        self.answer.items.rotate_left(later);
    }

    fn ascended(&mut self, messages: Vec<Numbered>, start: u64) {
        let is_beyond_known = self.plan.holes.is_none()
            && self.plan.known.iter().next_back().is_none_or(|it| it.end <= self.asked.start + 1);
        let is_open_end =
            is_beyond_known && self.end().is_none() && self.asked.end - self.asked.start == NUMBERS_PER_REQUEST;
        let joins = messages.iter().any(|message| message.numbers.contains(&self.asked.start));
        let known_before = self.plan.known.clone();
        let end = if self.plan.holes.is_some() { u64::MAX } else { self.end().unwrap_or(u64::MAX) };
        self.accept(messages, start..end);
        if self.plan.known != known_before {
            return;
        }
        if !is_open_end {
            let missing = self.plan.known.outside(self.asked.clone());
            let first = missing.iter().next().unwrap_or(self.asked.clone());
            self.problem.get_or_insert(format!("lacks the numbers {} to {}", first.start, first.end - 1));
            self.stage = Stage::Ascending(self.asked.end);
            // An archive that lacks a whole request probably lacks the next one too.
            if self.asked.end - self.asked.start == NUMBERS_PER_REQUEST
                || self.plan.holes.is_none() && self.end().is_none()
            {
                self.stage = Stage::Done;
            }
        } else if joins || self.must_have.is_none() && self.fetched.is_empty() {
            self.is_open[1] = true;
            self.stage = Stage::Done;
        } else {
            self.fail(format!("lacks the number {}, the last that is known", self.asked.start));
        }
    }

    /// Keeps the messages with numbers in this range that are missing.
    fn accept(&mut self, messages: Vec<Numbered>, wanted: Range<u64>) {
        for Numbered { numbers, at_ms, item } in messages {
            let part = numbers.start.max(wanted.start)..numbers.end.min(wanted.end);
            let is_hole = self.plan.holes.as_ref().is_none_or(|holes| holes.within(part.clone()).next().is_some());
            if !is_hole || self.plan.known.covers(part) {
                continue;
            }
            self.plan.known.add(numbers.clone());
            if at_ms.is_some_and(|at_ms| at_ms < self.plan.from_ms) {
                continue;
            }
            self.undated += u64::from(self.skips_older && at_ms.is_none());
            self.fetched.add(numbers);
            self.answer.bytes += item.message.len();
            self.answer.items.push(item);
        }
    }
}

#[derive(Debug)]
struct Numbered {
    numbers: Range<u64>,
    /// Its own time, if that is needed and known.
    at_ms: Option<u64>,
    item: Item,
}

#[cfg(test)]
mod tests {
    use twinfeed_dedup::{MessageIdentity, Predecessor, SequenceFields};

    use super::*;
    use crate::{
        StreamConfig,
        fill::{ArchiveItem, planning::tests::config},
        reader::Reader,
    };

    const NEWEST: u64 = 80_000_000;

    /// Fetches a channel without a record from an archive that returns the newest 100 messages of a range. A message's
    /// time is its number. Returns the fetched numbers, and how many requests they took.
    fn fetched_since(from_ms: u64) -> (Vec<(u64, u64)>, usize) {
        let time = Reader::new(|message| serde_json::from_slice::<serde_json::Value>(message).ok()?["n"].as_u64());
        let rules = ArchiveRules { has_latest: true, time: Some(time), ..ArchiveRules::by_numbers() };
        let identity = MessageIdentity::Numbered(SequenceFields::new("/n", Predecessor::Nothing, &[]).unwrap().into());
        let mut classifier = Classifier::new(&StreamConfig { identity, ..config() }, &rules);
        let mut fetch = NumberFetch::new(ChannelPlan { from_ms, ..ChannelPlan::default() });
        let mut requests = 0;
        while let Some(range) = fetch.next(&rules) {
            let last = if let ArchiveRange::Numbers(_, to) = range { to.min(NEWEST) } else { NEWEST };
            let item = |n| ArchiveItem { digest: n, message: Some(format!(r#"{{"n":{n}}}"#).into()), page_value: None };
            let items = (0..=last).rev().take(100).map(item).collect();
            fetch.take(ArchivePage { items, ..ArchivePage::default() }, &rules, &mut classifier);
            requests += 1;
        }
        assert_eq!((fetch.problem, fetch.is_open), (None, [false, true]));
        (fetch.fetched.iter().map(|range| (range.start, range.end - 1)).collect(), requests)
    }

    #[test]
    fn a_busy_channel_that_has_left_the_list_is_not_followed_for_ever() {
        let time = Reader::new(|message| serde_json::from_slice::<serde_json::Value>(message).ok()?["n"].as_u64());
        for (time, is_newest_first, last) in
            [(Some(time.clone()), false, 150), (Some(time), true, 150), (None, false, 405)]
        {
            let rules = ArchiveRules { time, ..ArchiveRules::by_numbers() };
            let fields = SequenceFields::new("/n", Predecessor::Nothing, &[]).unwrap();
            let config = StreamConfig { identity: MessageIdentity::Numbered(fields.into()), ..config() };
            let mut classifier = Classifier::new(&config, &rules);
            let known = std::iter::once(0..11).collect();
            let mut fetch = NumberFetch::new(ChannelPlan {
                known,
                before: Some((10, true)),
                to_ms: Some(150),
                ..ChannelPlan::default()
            });
            // Five messages are sent between two requests.
            for newest in (390..500).step_by(5) {
                let Some(ArchiveRange::Numbers(from, to)) = fetch.next(&rules) else { break };
                let mut numbers = Vec::from_iter(from..=to.min(newest));
                numbers.sort_by_key(|n| if is_newest_first { u64::MAX - n } else { *n });
                let item =
                    |n| ArchiveItem { digest: n, message: Some(format!(r#"{{"n":{n}}}"#).into()), page_value: None };
                let items = numbers.into_iter().take(100).map(item).collect();
                fetch.take(ArchivePage { items, ..ArchivePage::default() }, &rules, &mut classifier);
            }
            assert_eq!(
                (&fetch.problem, fetch.fetched.iter().collect::<Vec<_>>()),
                (&None, Vec::from_iter(Some(11..last + 1)))
            );
        }
    }

    #[test]
    fn a_quiet_channel_without_a_record_takes_one_request() {
        assert_eq!(fetched_since(NEWEST + 1), (Vec::new(), 1));
    }

    #[test]
    fn a_short_answer_is_not_taken_for_the_start_of_the_archive() {
        assert_eq!(fetched_since(NEWEST - 250).0, [(NEWEST - 250, NEWEST)]);
    }
}
