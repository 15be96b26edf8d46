//! Missing sequence numbers: how long to wait for them, and how they are reported.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use twinfeed_dedup::{SequenceFields, SequenceRange};

use crate::{
    history::{Intervals, Symbol},
    reporting::summary::EventSummary,
    reporting::texts::between,
};

/// Maximum number of tracked holes, reported or not. The oldest are dropped first.
const HOLES_MAX: usize = 4_096;
/// Maximum number of holes listed in one event.
const NAMED_MAX: usize = 100;
/// Maximum number of ranges that the gap of one report lists. With more, it lists none.
const LISTED_MAX: usize = 4_096;
/// Maximum length of a channel's name, in bytes.
const NAME_BYTES_MAX: usize = 80;

/// A range of missing sequence numbers.
#[derive(Debug, Clone)]
pub(super) struct Hole {
    pub(super) name: Arc<str>,
    pub(super) to: u64,
    /// Receive times of the messages before and after the hole, in Unix ms.
    pub(super) read_ms: (u64, u64),
    /// When the hole was detected, on the writer's clock.
    pub(super) since_ms: u64,
}

/// A report about sequence numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SequenceReport {
    /// True: messages are missing. False: messages that were reported missing have arrived.
    pub(crate) is_gap: bool,
    pub(crate) text: String,
    /// Such as `BTCUSDT 5 to 11, ETHUSDT 7`.
    pub(crate) numbers: String,
    pub(crate) by_channel: BTreeMap<Symbol, Intervals>,
    /// Count of sequence numbers. One message may cover several.
    pub(crate) count: u64,
    /// Receive times of the messages around them, in Unix ms.
    pub(crate) read_ms: (u64, u64),
}

#[derive(Debug, Default)]
pub(super) struct SequenceHoles {
    /// By channel and first number.
    holes: BTreeMap<(u128, u64), Hole>,
    /// Unreported holes with their detection time, oldest first; then the reported ones.
    unreported: VecDeque<(u64, (u128, u64))>,
    reported: VecDeque<(u128, u64)>,
    lost: RangeList,
    late: RangeList,
}

/// The ranges to list in the next event.
#[derive(Debug, Default)]
struct RangeList {
    named: Vec<String>,
    unnamed: u64,
    by_channel: BTreeMap<Symbol, Intervals>,
    /// The number of ranges that have been added to `by_channel`, without those that only extended one.
    listed: usize,
    summed: EventSummary,
}

impl SequenceHoles {
    pub(super) fn push(&mut self, channel: u128, from: u64, hole: Hole) {
        while self.holes.len() >= HOLES_MAX {
            if self.reported.is_empty() {
                self.give_up(0);
            }
            let Some(key) = self.reported.pop_front() else { break };
            self.holes.remove(&key);
        }
        let range = (hole.since_ms, (channel, from));
        let at = self.unreported.partition_point(|other| *other <= range);
        self.unreported.insert(at, range);
        self.holes.insert((channel, from), hole);
    }

    /// Closes the holes, or parts of holes, that a late message covers.
    pub(super) fn fill(&mut self, SequenceRange { channel, from, to }: SequenceRange) {
        let touched = self.holes.range((channel, 0)..=(channel, to)).rev();
        let touched: Vec<_> = touched.take_while(|(_, hole)| hole.to >= from).map(|(key, _)| *key).collect();
        for key in touched {
            let Some(hole) = self.holes.remove(&key) else { continue };
            let first = key.1.max(from);
            let last = hole.to.min(to);
            let was_reported = !self.unreported.iter().any(|(_, unreported)| *unreported == key);
            if was_reported {
                self.reported.retain(|reported| *reported != key);
                self.late.add(&hole, first, last);
            } else {
                self.unreported.retain(|(_, unreported)| *unreported != key);
            }
            let before = (key.1 < from).then(|| (key, Hole { to: from - 1, ..hole.clone() }));
            let after = (hole.to > to).then(|| ((channel, to + 1), hole));
            for (key, rest) in before.into_iter().chain(after) {
                if was_reported {
                    self.reported.push_back(key);
                    self.holes.insert(key, rest);
                } else {
                    self.push(key.0, key.1, rest);
                }
            }
        }
    }

    /// Returns the range of every hole.
    pub(super) fn ranges(&self) -> impl Iterator<Item = SequenceRange> {
        self.holes.iter().map(|((channel, from), hole)| SequenceRange { channel: *channel, from: *from, to: hole.to })
    }

    /// Returns whether a hole waits for its numbers or for its report.
    pub(super) fn has_unreported(&self) -> bool {
        !self.unreported.is_empty() || self.lost.summed.pending_from_ms().is_some()
    }

    /// Returns the earliest time in which such a hole can lie, in Unix ms.
    pub(super) fn unreported_from_ms(&self) -> Option<u64> {
        let awaited = self.unreported.iter().filter_map(|(_, key)| Some(self.holes.get(key)?.read_ms.0));
        awaited.chain(self.lost.summed.pending_from_ms()).min()
    }

    /// Forgets the holes found before this time, and anything that was to be reported: another node reports them.
    pub(super) fn forget_before(&mut self, since_ms: u64) {
        while let Some((_, key)) = self.unreported.pop_front_if(|(found_ms, _)| *found_ms < since_ms) {
            self.holes.remove(&key);
        }
        (self.lost, self.late) = Default::default();
    }

    /// Ends a channel whose sequence has restarted: its missing numbers will never arrive.
    pub(super) fn end(&mut self, channel: u128) {
        while let Some(at) = self.unreported.iter().position(|(_, (of, _))| *of == channel) {
            self.give_up(at);
        }
        self.reported.retain(|(of, _)| *of != channel);
        self.holes.retain(|(of, _), _| *of != channel);
    }

    /// Stops waiting for the unreported hole at this position, and queues it for reporting.
    fn give_up(&mut self, at: usize) {
        let Some((_, key)) = self.unreported.remove(at) else { return };
        if let Some(hole) = self.holes.get(&key) {
            self.lost.add(hole, key.1, hole.to);
            self.reported.push_back(key);
        }
    }

    /// Returns the due reports: of numbers missing for `wait_ms`, and of those that arrived after being reported.
    pub(super) fn due_reports(&mut self, wait_ms: u64, now_ms: u64) -> Vec<SequenceReport> {
        while self.unreported.front().is_some_and(|(since_ms, _)| now_ms.saturating_sub(*since_ms) >= wait_ms) {
            self.give_up(0);
        }
        let lost = self.lost.due(now_ms).map(SequenceReport::missing);
        // Numbers can close only a gap that has been reported.
        let late = self.lost.named.is_empty().then(|| self.late.due(now_ms)).flatten();
        let late = late.map(|(count, numbers, by_channel, read_ms)| SequenceReport {
            by_channel,
            is_gap: false,
            text: format!("sequence numbers reported missing have arrived and are written out of order: {numbers}"),
            numbers,
            count,
            read_ms,
        });
        lost.into_iter().chain(late).collect()
    }
}

/// The count of numbers, their text, their ranges, and the receive times around them.
type DueRanges = (u64, String, BTreeMap<Symbol, Intervals>, (u64, u64));

impl SequenceReport {
    /// Returns one report of these missing ranges, each with its channel and the receive times around it.
    pub(crate) fn of_missing(ranges: Vec<(Symbol, Range<u64>, (u64, u64))>) -> Option<Self> {
        let mut list = RangeList::default();
        for (name, numbers, read_ms) in ranges {
            let hole = Hole { name, to: numbers.end - 1, read_ms, since_ms: 0 };
            list.add(&hole, numbers.start, hole.to);
        }
        list.due(0).map(Self::missing)
    }

    fn missing((count, numbers, by_channel, read_ms): DueRanges) -> Self {
        let text = format!(
            "no subscription has delivered these sequence numbers: {numbers}; their messages were sent {}",
            between(read_ms.0, read_ms.1)
        );
        Self { is_gap: true, text, numbers, by_channel, count, read_ms }
    }
}

impl RangeList {
    fn add(&mut self, hole: &Hole, from: u64, to: u64) {
        let (first_ms, last_ms) = hole.read_ms;
        self.summed.add((to - from).saturating_add(1), first_ms, last_ms, "");
        if self.listed < LISTED_MAX {
            let ranges = self.by_channel.entry(Arc::clone(&hole.name)).or_default();
            let before = ranges.len();
            ranges.add(from..to.saturating_add(1));
            self.listed += usize::from(ranges.len() > before);
        } else {
            self.by_channel.clear();
        }
        if self.named.len() >= NAMED_MAX {
            self.unnamed += 1;
            return;
        }
        let name = if hole.name.is_empty() { String::new() } else { format!("{} ", hole.name) };
        self.named.push(if from == to { format!("{name}{from}") } else { format!("{name}{from} to {to}") });
    }

    fn due(&mut self, now_ms: u64) -> Option<DueRanges> {
        let (count, from_ms, to_ms) = self.summed.due(now_ms)?;
        self.listed = 0;
        let mut numbers = std::mem::take(&mut self.named).join(", ");
        let unnamed = std::mem::take(&mut self.unnamed);
        if unnamed > 0 {
            numbers = format!("{numbers}, and {unnamed} more ranges");
        }
        Some((count, numbers, std::mem::take(&mut self.by_channel), (from_ms, to_ms)))
    }
}

/// Returns the display name of a message's channel: its values at the pointers that identify channels.
pub(crate) fn channel_name(numbered: &SequenceFields, payload: &[u8]) -> Arc<str> {
    let Some(document) = Some(numbered.by())
        .filter(|by| !by.is_empty())
        .and_then(|_| serde_json::from_slice::<serde_json::Value>(payload).ok())
    else {
        return Arc::default();
    };
    let values = numbered.by().iter().filter_map(|pointer| document.pointer(pointer));
    let values = values.map(|value| value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned));
    let mut name = values.collect::<Vec<_>>().join(" ");
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT_MS: u64 = 1_000;

    fn hole(to: u64, since_ms: u64) -> Hole {
        Hole { name: "btc".into(), to, read_ms: (since_ms, since_ms + 5), since_ms }
    }

    fn range(from: u64, to: u64) -> SequenceRange {
        SequenceRange { channel: 1, from, to }
    }

    fn reported(holes: &mut SequenceHoles, now_ms: u64) -> Vec<(bool, u64, String)> {
        holes
            .due_reports(WAIT_MS, now_ms)
            .into_iter()
            .map(|reported| (reported.is_gap, reported.count, reported.numbers))
            .collect()
    }

    #[test]
    fn numbers_that_arrive_in_time_are_not_reported() {
        let mut holes = SequenceHoles::default();
        holes.push(1, 5, hole(9, 0));
        holes.push(1, 12, hole(12, 10));
        holes.push(2, 5, hole(5, 10));
        holes.fill(range(7, 7));
        holes.fill(range(1, 5));
        holes.fill(range(12, 14));
        assert_eq!(reported(&mut holes, WAIT_MS - 1), []);
        assert_eq!(reported(&mut holes, WAIT_MS), [(true, 3, "btc 6, btc 8 to 9".to_owned())]);
    }

    #[test]
    fn numbers_that_arrive_after_their_report_are_reported_again() {
        let mut holes = SequenceHoles::default();
        holes.push(1, 5, hole(9, 0));
        assert_eq!(reported(&mut holes, WAIT_MS), [(true, 5, "btc 5 to 9".to_owned())]);
        holes.fill(range(6, 7));
        holes.fill(range(7, 8));
        assert_eq!(reported(&mut holes, WAIT_MS + 1), [(false, 3, "btc 6 to 7, btc 8".to_owned())]);
        holes.fill(range(1, 20));
        assert_eq!(reported(&mut holes, 60_000), [(false, 2, "btc 9, btc 5".to_owned())]);
        holes.fill(range(1, 20));
        assert_eq!(reported(&mut holes, 120_000), []);
    }

    #[test]
    fn an_arrival_follows_the_report_of_its_loss_and_lists_all_its_numbers() {
        let mut holes = SequenceHoles::default();
        holes.push(1, 1, hole(1, 0));
        holes.due_reports(WAIT_MS, WAIT_MS);
        holes.push(1, 5, hole(9_999, WAIT_MS));
        holes.due_reports(WAIT_MS, 2 * WAIT_MS);
        (5..10_000).for_each(|number| holes.fill(range(number, number)));
        assert_eq!(holes.due_reports(WAIT_MS, 3 * WAIT_MS), []);
        let [lost, late] = &holes.due_reports(WAIT_MS, 60_000)[..] else { panic!("two reports") };
        assert!(lost.is_gap && late.by_channel["btc"].covers(5..10_000));
    }

    #[test]
    fn no_hole_is_dropped_unreported_on_overflow_or_sequence_restart() {
        let mut holes = SequenceHoles::default();
        for number in 0..HOLES_MAX as u64 + 10 {
            holes.push(1, number * 2, hole(number * 2, 0));
        }
        let reported_now = holes.due_reports(WAIT_MS, 1);
        assert_eq!(reported_now.iter().map(|reported| reported.count).sum::<u64>(), 10);
        holes.end(1);
        let [rest] = &holes.due_reports(WAIT_MS, 60_000)[..] else { panic!("one event") };
        assert_eq!(rest.count, HOLES_MAX as u64);
        assert!(rest.numbers.ends_with("more ranges"), "{}", rest.numbers);
        assert!(holes.holes.is_empty() && holes.unreported.is_empty() && holes.reported.is_empty());
    }

    #[test]
    fn a_channel_is_named_by_its_identifying_values() {
        let numbered =
            SequenceFields::new("/n", twinfeed_dedup::Predecessor::Nothing, &["/s", "/a/0"]).expect("pointers");
        assert_eq!(&*channel_name(&numbered, br#"{"s":"btc","a":[7],"n":1}"#), "btc 7");
        assert_eq!(&*channel_name(&numbered, br#"{"n":1}"#), "");
    }
}
