//! Compares an answer with the topic: where it joins the records around the gap, and which of its messages are missing.
//!
//! A message is missing as often as the archive has it more often than the topic, so real repeats are kept.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::{
    scan::{Bounds, Sighting, Sightings},
    windows::Item,
};
use crate::history::{Anchor, CLOCK_TOLERANCE_MS, Hex, Intervals, RecordOrder};

/// A new subscription's preamble is held back until that subscription is aligned, which takes about half of this time.
const PREAMBLE_HELD_MS_MAX: u64 = 10_000;

/// What is known about the topic.
#[derive(Debug)]
pub(super) struct Evidence<'a> {
    pub(super) bounds: Bounds,
    /// The period that the archive was asked for.
    pub(super) asked_ms: (u64, u64),
    /// The symbol's records that are known without reading the topic, each with its kind.
    pub(super) anchors: Vec<(Hex, &'a Anchor)>,
    pub(super) filled: Vec<Hex>,
    /// The messages that belong to the gap by their numbers, wherever the records' times place it.
    pub(super) listed: HashSet<u128>,
    pub(super) sightings: Option<&'a Sightings>,
    /// A record from these periods counts as a copy, but does not show when its message was sent.
    pub(super) preambles: &'a Intervals,
    /// No two messages have the same fingerprint.
    pub(super) is_distinct: bool,
    /// The archive and the feed agree on the order of one symbol, but not always on that between symbols.
    pub(super) is_one_symbol: bool,
}

#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The messages that the topic lacks, oldest first. The flag says that it has no copy at all.
    pub(super) missing: Vec<(Item, bool)>,
    /// The last record before the gap that the answer has.
    pub(super) before: Option<Join>,
    pub(super) has_after: bool,
    /// The fingerprints of the records at which the answer joins the topic.
    pub(super) joins: Vec<u128>,
    /// The answer has some record of the topic.
    pub(super) has_any: bool,
    /// The messages before `before` have been left out, so the topic need not have them any more.
    pub(super) is_cut_at_join: bool,
    pub(super) kinds: BTreeSet<Hex>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Join {
    pub(super) order: RecordOrder,
    pub(super) at_ms: u64,
}

#[derive(Debug, Default)]
struct Known {
    fetched: usize,
    copies: usize,
    /// The first and the last of the records that equal it, if there is one for each copy in the answer.
    records: Option<(Join, Join)>,
}

impl Evidence<'_> {
    /// Returns whether a record may belong to a preamble. The preamble that is written at a gap can have been received shortly before
    /// that gap. Live messages arrive then too, so there only the repeat of a known record counts.
    fn may_be_preamble(&self, fingerprint: u128, at_ms: u64) -> bool {
        let is_repeat = self.anchors.iter().any(|(_, anchor)| anchor.is_repeated_by(Hex(fingerprint), at_ms));
        let held_ms = if is_repeat { PREAMBLE_HELD_MS_MAX } else { 1 };
        self.preambles.within(at_ms..at_ms.saturating_add(held_ms)).next().is_some()
    }

    fn known(&self, fingerprint: u128, fetched: usize, kinds: &mut BTreeSet<Hex>) -> Known {
        let sightings = self.sightings.and_then(|all| all.get(&fingerprint)).map_or(&[][..], Vec::as_slice);
        let is_asked = |it: &&Sighting| (self.asked_ms.0..=self.asked_ms.1).contains(&it.at_ms);
        // An archive may answer beyond the period. But if the topic has more copies than the archive, the feed sends this
        // message at other times too, and those copies prove nothing.
        let is_dated = |it: &&Sighting| !self.may_be_preamble(fingerprint, it.at_ms);
        let seen = match sightings.iter().filter(is_dated).count() {
            dated if self.is_distinct || dated <= fetched => sightings.len(),
            _ => sightings.iter().filter(|it| is_asked(it) || !it.is_delivered).count(),
        };
        let anchors = self.anchors.iter().filter(|(_, anchor)| anchor.fingerprint.0 == fingerprint);
        let stored = anchors.map(|(kind, anchor)| (*kind, Join { order: anchor.record, at_ms: anchor.at_ms }));
        let delivered = sightings.iter().filter(is_asked).filter(|it| it.is_delivered);
        kinds.extend(delivered.clone().map(|it| it.kind));
        let delivered = delivered.filter(is_dated);
        let mut records: Vec<Join> = Vec::new();
        for (kind, record) in stored.chain(delivered.map(|it| (it.kind, Join { order: it.order, at_ms: it.at_ms }))) {
            kinds.insert(kind);
            records.push(record);
        }
        records.sort_by_key(|record| record.order);
        records.dedup();
        let filled = self.filled.iter().filter(|it| it.0 == fingerprint).count();
        let ends = records.first().copied().zip(records.last().copied());
        let records_known = ends.filter(|_| self.is_distinct || records.len() >= fetched);
        Known { fetched, copies: seen.max(records.len() + filled), records: records_known }
    }
}

pub(super) fn compare(items: &[Item], evidence: &Evidence<'_>) -> Comparison {
    let mut result = Comparison::default();
    let mut known: HashMap<u128, Known> = HashMap::new();
    items.iter().for_each(|item| known.entry(item.fingerprint).or_default().fetched += 1);
    for (fingerprint, entry) in &mut known {
        *entry = evidence.known(*fingerprint, entry.fetched, &mut result.kinds);
    }
    result.has_any = !result.kinds.is_empty();
    let records = |item: &Item| known.get(&item.fingerprint)?.records;
    // If only times place the gap, a record that follows one from within it is not before it, whatever its node's clock has said.
    let is_later = |it: &Join| it.at_ms > evidence.bounds.from_ms.saturating_add(CLOCK_TOLERANCE_MS);
    let first_later = known.values().filter_map(|it| Some(it.records?.0)).filter(is_later).map(|it| it.order).min();
    let first_later = first_later.filter(|_| evidence.bounds.after_record.is_none());
    let is_before =
        |it: &Join| evidence.bounds.follows(it.at_ms, it.order) && first_later.is_none_or(|later| it.order < later);
    let before = |item: &Item| records(item).map(|(_, last)| last).filter(is_before);
    let after =
        |item: &Item| records(item).map(|(first, _)| first).filter(|it| evidence.bounds.precedes(it.at_ms, it.order));
    let last_before = items.iter().filter_map(|item| Some((before(item)?, item))).max_by_key(|(join, _)| join.order);
    let first_after = items.iter().filter_map(|item| Some((after(item)?, item))).min_by_key(|(join, _)| join.order);
    result.before = last_before.map(|(join, _)| join);
    result.has_after = first_after.is_some();
    result.joins = last_before.iter().chain(&first_after).map(|(_, item)| item.fingerprint).collect();

    let order = |item: &Item| records(item).filter(|(first, last)| first == last).map(|(first, _)| first.order);
    let pivot = last_before.or(first_after).map_or((0, 0), |(_, item)| item.place);
    let (sorted, directions) = oldest_first(items, pivot, &order);
    let mut wanted = 0..sorted.len();
    let position = |wanted: &Item| sorted.iter().position(|item| item.fingerprint == wanted.fingerprint).unwrap_or(0);
    // Pages that have shifted are in no one order, and then nothing may be left out.
    let is_ordered =
        |(record, join): &(Join, &Item)| sorted[..position(join)].iter().all(|item| order(item) < Some(record.order));
    if let Some((_, join)) = last_before.filter(is_ordered) {
        let first_of = |is_it: &dyn Fn(&Item) -> bool| sorted.iter().position(|item| is_it(item)).unwrap_or(0);
        wanted.start = match directions {
            [true, true] => position(join),
            [false, true] => first_of(&|item| item.place == join.place),
            [_, false] => first_of(&|item| item.place.0 == join.place.0),
        };
        result.is_cut_at_join = wanted.start == position(join) && directions == [true; 2];
        if let Some((_, end)) =
            first_after.filter(|(_, end)| evidence.is_one_symbol && result.is_cut_at_join && end.place == join.place)
        {
            wanted.end = sorted.iter().rposition(|item| item.fingerprint == end.fingerprint).unwrap_or(0) + 1;
        }
    }
    // The topic's copies belong to the messages around the gap first.
    let is_wanted =
        |(index, item): &(usize, &Item)| wanted.contains(index) || evidence.listed.contains(&item.fingerprint);
    let (inside, outside): (Vec<_>, Vec<_>) = sorted.into_iter().enumerate().partition(is_wanted);
    let mut left: HashMap<u128, usize> = known.iter().map(|(fingerprint, it)| (*fingerprint, it.copies)).collect();
    for (_, item) in outside.iter().filter(|_| !evidence.is_distinct) {
        left.entry(item.fingerprint).and_modify(|copies| *copies = copies.saturating_sub(1));
    }
    for (_, item) in inside {
        let copies = left.entry(item.fingerprint).or_default();
        if *copies == 0 {
            result.missing.push((item.clone(), known[&item.fingerprint].copies == 0));
            *copies = usize::from(evidence.is_distinct);
        } else if !evidence.is_distinct {
            *copies -= 1;
        }
    }
    result
}

/// Sorts the items as the records among them show. An archive may send the newest items first, or the newest pages, or both.
/// Also returns whether the direction within the page `pivot`, and that of the pages, are known.
fn oldest_first<'a>(
    items: &'a [Item],
    pivot: (u32, u32),
    order: &dyn Fn(&Item) -> Option<RecordOrder>,
) -> (Vec<&'a Item>, [bool; 2]) {
    let ranked = |is_wanted: &dyn Fn(&Item) -> bool| {
        let ranks = items.iter().enumerate().filter(|(_, item)| is_wanted(item));
        let ranks: Vec<(RecordOrder, usize)> = ranks.filter_map(|(index, item)| Some((order(item)?, index))).collect();
        let (oldest, newest) = (ranks.iter().min()?.1, ranks.iter().max()?.1);
        (oldest != newest).then_some((oldest, newest))
    };
    let in_page = ranked(&|item| item.place == pivot).map(|(oldest, newest)| oldest > newest);
    let in_part =
        ranked(&|item| item.place.0 == pivot.0).filter(|(oldest, newest)| items[*oldest].place != items[*newest].place);
    let of_pages = in_part.map(|(oldest, newest)| oldest > newest).or(in_page);
    // The records are near the ends of the period, which suggests a direction where no page has two of them.
    let preceding = |index: usize| items[..index].iter().filter(|item| item.place == items[index].place).count();
    let likely = in_part.map(|(oldest, newest)| preceding(oldest) > preceding(newest));
    let has_one_page = items.iter().all(|item| item.place.0 != pivot.0 || item.place == pivot);
    let mut sorted: Vec<(usize, &Item)> = items.iter().enumerate().collect();
    let signed = |value: usize, is_descending: Option<bool>| {
        value.cast_signed() * if is_descending == Some(true) { -1 } else { 1 }
    };
    sorted.sort_by_key(|(index, item)| {
        (item.place.0, signed(item.place.1 as usize, of_pages), signed(*index, in_page.or(likely)))
    });
    (sorted.into_iter().map(|(_, item)| item).collect(), [in_page.is_some(), in_part.is_some() || has_one_page])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(text: &str) -> u128 {
        xxhash_rust::xxh3::xxh3_128(text.as_bytes())
    }

    /// `|` separates pages. `topic` has each message with its receive time in seconds, which is 0 for a filled one. The gap is
    /// from 13 to 17, and the request from 10 to 20. Returns the missing messages, between `<` and `>` for the joins.
    fn compared(archive: &str, topic: &[(&str, u64)]) -> String {
        let item = |page, text: &str| Item {
            message: text.to_owned().into(),
            fingerprint: fingerprint(text),
            place: (0, page),
        };
        let items: Vec<Item> = (0..)
            .zip(archive.split('|'))
            .flat_map(|(page, texts)| texts.split(' ').map(move |it| item(page, it)))
            .collect();
        let mut sightings = Sightings::new();
        for (sequence, (text, at_s)) in (1..).zip(topic) {
            let sighting =
                Sighting { order: (1, sequence), at_ms: at_s * 1_000, is_delivered: *at_s > 0, kind: Hex(1) };
            sightings.entry(fingerprint(text)).or_default().push(sighting);
        }
        let evidence = Evidence {
            bounds: Bounds { from_ms: 13_000, to_ms: 17_000, ..Bounds::default() },
            asked_ms: (10_000, 20_000),
            anchors: Vec::new(),
            filled: Vec::new(),
            listed: HashSet::new(),
            sightings: Some(&sightings),
            preambles: &Intervals::default(),
            is_distinct: false,
            is_one_symbol: true,
        };
        let result = compare(&items, &evidence);
        let missing: Vec<_> = result.missing.iter().map(|(item, _)| String::from_utf8_lossy(&item.message)).collect();
        format!(
            "{}{}{}",
            if result.before.is_some() { "<" } else { "" },
            missing.join(" "),
            if result.has_after { ">" } else { "" }
        )
    }

    #[test]
    fn a_record_from_a_clock_that_is_behind_does_not_end_the_search_for_missing_messages() {
        assert_eq!(compared("a b y z", &[("a", 11), ("y", 19), ("z", 12)]), "<b>");
    }

    #[test]
    fn only_what_the_topic_lacks_between_its_records_is_missing() {
        let ends = [("a", 11), ("z", 19)];
        for (archive, topic, expected, case) in [
            ("a b c z", &ends[..], "<b c>", "both ends are in the topic"),
            ("a b", &ends, "<b", "the answer is cut short"),
            ("old a b z later", &ends, "<b>", "the archive answers beyond the records"),
            ("later z c b a old", &ends, "<b c>", "the newest item comes first"),
            ("d e z|a b c", &ends, "<b c d e>", "the newest page comes first"),
            ("z e d|c b a", &ends, "<b c d e>", "both do"),
            ("a b c z", &[("a", 11), ("z", 19), ("b", 0)], "<c>", "an earlier owner has written a part"),
            ("a b b b c z", &[("a", 11), ("b", 12), ("z", 19)], "<b b c>", "real repeats"),
            ("a x c z", &[("x", 2), ("a", 11), ("z", 19), ("x", 30)], "<x c>", "a message that recurs at other times"),
            ("A B Z", &ends, "A B Z", "the archive's messages differ from the feed's"),
        ] {
            assert_eq!(compared(archive, topic), expected, "{case}");
        }
    }
}
