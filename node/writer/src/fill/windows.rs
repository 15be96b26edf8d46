//! Fetches one symbol's messages by time or from a cursor, in as many parts as the archive's limits need.
//!
//! Two parts need not share an item, so nothing would show that one of them is cut short. Each part of a divided request is
//! therefore asked for until an answer has exactly the items that the earlier ones have had between them.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use twinfeed_dedup::FrameKind;

use super::{
    Addressing, ArchiveItem, ArchivePage, ArchiveRange, ArchiveRules, PageOrder, Window,
    classifier::Classifier,
    pages::{LIMIT_MIN, Pages, counted, take_one},
};

const DIVISIONS_MAX: u32 = 64;
const PASSES_MAX: u32 = 4;

/// What earlier answers have shown about the archive's limits.
#[derive(Debug, Default)]
pub(super) struct Limits {
    /// The most items that one answer has had.
    longest: usize,
    /// The most items that one page has had.
    longest_page: usize,
    /// The longest range of cursors to ask for, after the archive has refused one.
    pub(super) cursor_span: Option<u128>,
}

/// A message of the archive.
#[derive(Debug, Clone)]
pub(super) struct Item {
    pub(super) message: Bytes,
    pub(super) fingerprint: u128,
    /// The numbers of its part and of its page in that part.
    pub(super) place: (u32, u32),
}

/// All that the archive has sent for one symbol.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) items: Vec<Item>,
    pub(super) bytes: usize,
    /// Why it may be cut short. The text completes "the archive …".
    pub(super) doubt: Option<String>,
    /// The doubt concerns only the parts that follow the last item.
    pub(super) is_only_end_in_doubt: bool,
    pub(super) absent_pointer: Option<String>,
    pub(super) excerpt: String,
}

#[derive(Debug)]
pub(super) struct WindowFetch {
    pub(super) whole: Window,
    pub(super) answer: Answer,
    /// The parts that are still to be fetched. The last one is being fetched.
    parts: Vec<Window>,
    pages: Pages,
    /// The items that any answer for this part has had, and the number of answers.
    seen_in_part: HashMap<u64, usize>,
    passes: u32,
    finished_parts: u32,
    previous_part: HashMap<u64, usize>,
    /// The digests of all items so far. Pages shift and overlap, so an item counts once unless one page has had an item twice.
    taken: HashSet<u64>,
    has_repeats: bool,
    divisions: u32,
    /// The fingerprints of the records before the gap and after it, and whether this series has had one of them.
    ends: [(HashSet<u128>, bool); 2],
    series_bytes: usize,
}

impl Answer {
    /// Returns a doubt about a side of the gap that no record of the topic confirms.
    pub(super) fn doubt_about(&self, is_open: [bool; 2]) -> Option<&String> {
        self.doubt.as_ref().filter(|_| is_open[1] || is_open[0] && !self.is_only_end_in_doubt)
    }
}

impl WindowFetch {
    pub(super) fn new(whole: Window, ends: [HashSet<u128>; 2]) -> Self {
        Self {
            parts: vec![whole.clone()],
            whole,
            answer: Answer::default(),
            pages: Pages::default(),
            seen_in_part: HashMap::new(),
            passes: 0,
            finished_parts: 0,
            previous_part: HashMap::new(),
            taken: HashSet::new(),
            has_repeats: false,
            divisions: 0,
            ends: ends.map(|fingerprints| (fingerprints, false)),
            series_bytes: 0,
        }
    }

    /// Returns the next request, or `None` once the answer is whole.
    pub(super) fn next(&mut self, rules: &ArchiveRules, limits: &Limits) -> Option<(ArchiveRange, Option<String>)> {
        let part = self.parts.pop()?;
        let by_time = rules.period_ms_max.filter(|max_ms| part.to_ms.saturating_sub(part.from_ms) > *max_ms);
        let by_time = by_time.map(|max_ms| divide_at_time(&part, part.from_ms + max_ms));
        match by_time.or_else(|| divide_at_cursor(&part, limits.cursor_span?)) {
            Some([first, rest]) => self.parts.extend([rest, first]),
            None => self.parts.push(part),
        }
        Some((ArchiveRange::Window(self.parts.last()?.clone()), self.pages.next.clone()))
    }

    /// Takes a refusal. Returns false unless a shorter range of cursors may succeed. If the shortest is refused too, the length
    /// was not the cause, and the limit is forgotten.
    pub(super) fn refused(&mut self, limits: &mut Limits) -> bool {
        let Some((from, to)) = self.parts.last().and_then(cursor_range) else { return false };
        limits.cursor_span = Some((to - from) / 2).filter(|span| *span > 0);
        self.begin_part();
        limits.cursor_span.is_some()
    }

    /// Takes a response. The error completes "the archive …".
    pub(super) fn take(
        &mut self,
        mut page: ArchivePage,
        rules: &ArchiveRules,
        classifier: &Classifier,
        limits: &mut Limits,
    ) -> Result<(), String> {
        self.answer.absent_pointer = self.answer.absent_pointer.take().or(page.absent_pointer.take());
        self.answer.excerpt = std::mem::take(&mut page.excerpt);
        let kept = self.pages.pages.len();
        limits.longest_page = limits.longest_page.max(page.items.len());
        self.pages.longest_ever = limits.longest_page;
        let has_next = self.pages.take(page, rules)?;
        // A page that does not join the one before is not kept, so its records do not end the series.
        for message in self.pages.pages[kept..].iter().flatten().filter_map(|item| item.message.as_ref()) {
            let fingerprint = classifier.identity.of(FrameKind::Text, message).as_u128();
            self.ends.iter_mut().for_each(|(known, is_seen)| *is_seen |= known.contains(&fingerprint));
            self.series_bytes += message.len();
        }
        let is_joined = self.ends.iter().all(|(_, is_seen)| *is_seen);
        if has_next && !is_joined && !self.has_passed_its_end(rules) {
            return Ok(());
        }
        let count = self.pages.items().count();
        let may_be_cut = rules.paging == PageOrder::None && !is_joined && count >= limits.longest.max(LIMIT_MIN);
        limits.longest = limits.longest.max(count);
        let continuation = if may_be_cut { self.divide(rules, classifier) } else { Division::None };
        if let Division::Halves = continuation {
            self.begin_part();
            return Ok(());
        }
        if self.finished_parts > 0 || self.parts.len() > 1 {
            let pass = counted(self.pages.items().map(|item| item.digest));
            if self.passes == 0 || self.seen_in_part != pass {
                self.passes += 1;
                if self.passes >= PASSES_MAX {
                    // A part that reaches the present keeps growing. The parts before it may be all that the gap needs.
                    self.answer.is_only_end_in_doubt = self.answer.doubt.is_none();
                    self.answer.doubt = Some("gave different answers to the same request".to_owned());
                    self.parts.clear();
                    self.begin_part();
                    return Ok(());
                }
                for (digest, count) in pass {
                    let seen = self.seen_in_part.entry(digest).or_default();
                    *seen = count.max(*seen);
                }
                self.begin_series();
                return Ok(());
            }
        }
        // A request by cursor may reach to the present, which can be days after the gap.
        let has_passed_gap = rules.addressing == Addressing::Cursor && self.ends[1].1;
        self.finish_part(classifier);
        if has_passed_gap {
            self.parts.clear();
        }
        if let Division::Continuation(rest) = continuation {
            self.parts.push(rest);
        }
        // A refusal may have had another cause than the length, so the next fetch tries longer ranges.
        if self.parts.is_empty() {
            limits.cursor_span = limits.cursor_span.map(|span| span.saturating_mul(2));
        }
        Ok(())
    }

    /// Returns whether the pages go forward in time and have passed the end that the request does not name. They would otherwise
    /// follow a busy symbol for ever if the topic has no record of that symbol on one side of the gap.
    fn has_passed_its_end(&mut self, rules: &ArchiveRules) -> bool {
        if rules.has_end || rules.addressing != Addressing::Period {
            return false;
        }
        let time_ms = |item: &ArchiveItem| rules.time.as_ref()?.read(item.message.as_ref()?);
        let (first_ms, last_ms) = (self.pages.items().find_map(time_ms), self.pages.items().rev().find_map(time_ms));
        if first_ms.is_none() && self.pages.follows_the_present() {
            self.pages.doubt = Some("has pages without an end; set twinfeed.backfill.time.field".to_owned());
            return true;
        }
        first_ms < last_ms && last_ms > Some(self.whole.to_ms)
    }

    /// Returns the size of the messages that are held.
    pub(super) fn bytes(&self) -> usize {
        self.answer.bytes + self.series_bytes
    }

    /// Finds out how to get past the limit that an answer without paging may have reached.
    fn divide(&mut self, rules: &ArchiveRules, classifier: &Classifier) -> Division {
        let Some(part) = self.parts.last().cloned() else { return Division::None };
        let has_both_cursors = rules.addressing == Addressing::Cursor && rules.has_end;
        let halves = match cursor_range(&part) {
            _ if !rules.has_end || self.divisions >= DIVISIONS_MAX => None,
            Some((from, to)) if has_both_cursors => divide_at_cursor(&part, (to - from) / 2),
            _ if rules.addressing == Addressing::Period
                && part.to_ms.saturating_sub(part.from_ms) > rules.time_unit_ms =>
            {
                Some(divide_at_time(&part, part.from_ms.midpoint(part.to_ms)))
            }
            _ => None,
        };
        if let Some([first, rest]) = halves {
            self.divisions += 1;
            self.parts.pop();
            self.parts.extend([rest, first]);
            return Division::Halves;
        }
        let last = self.pages.items().filter_map(|item| item.message.as_ref()).next_back();
        let cursor = last.and_then(|message| Some(classifier.cursor.as_ref()?.read(message)?.into_owned()));
        if cursor.is_some() && cursor != part.cursor && !self.ends[1].1 && self.parts.len() == 1 {
            return Division::Continuation(Window { cursor, ..part });
        }
        let count = self.pages.items().count();
        self.answer.doubt = Some(format!("may have stopped at {count} items; configure paging"));
        Division::None
    }

    fn finish_part(&mut self, classifier: &Classifier) {
        let digests = counted(self.pages.items().map(|item| item.digest));
        let mut repeated = std::mem::replace(&mut self.previous_part, digests);
        self.answer.doubt = self.answer.doubt.take().or(self.pages.doubt.take());
        self.has_repeats |=
            self.pages.pages.iter().any(|page| counted(page.iter().map(|it| it.digest)).len() < page.len());
        for (page, items) in (0..).zip(std::mem::take(&mut self.pages.pages)) {
            let new = items.into_iter().filter(|item| !take_one(&mut repeated, item.digest));
            let new = new.filter(|item| self.taken.insert(item.digest) || self.has_repeats);
            for message in new.filter_map(|item| item.message) {
                let fingerprint = classifier.identity.of(FrameKind::Text, &message).as_u128();
                self.answer.bytes += message.len();
                self.answer.items.push(Item { message, fingerprint, place: (self.finished_parts, page) });
            }
        }
        self.finished_parts += 1;
        self.parts.pop();
        self.begin_part();
    }

    fn begin_part(&mut self) {
        self.seen_in_part.clear();
        self.passes = 0;
        self.begin_series();
    }

    fn begin_series(&mut self) {
        self.pages = Pages::default();
        self.series_bytes = 0;
        self.ends.iter_mut().for_each(|(_, is_seen)| *is_seen = false);
    }
}

enum Division {
    None,
    /// The part has been replaced by its halves.
    Halves,
    /// The part is kept, and this one follows it.
    Continuation(Window),
}

/// The two parts share a bound, because an archive may exclude either one.
fn divide_at_time(part: &Window, at_ms: u64) -> [Window; 2] {
    [Window { to_ms: at_ms, ..part.clone() }, Window { from_ms: at_ms, ..part.clone() }]
}

/// Divides a range of cursors after `span`, if it is longer.
fn divide_at_cursor(part: &Window, span: u128) -> Option<[Window; 2]> {
    let (from, _) = cursor_range(part).filter(|(from, to)| span > 0 && to - from > span)?;
    let at = Some(cursor_like(part.cursor.as_deref()?, from + span));
    Some([Window { to_cursor: at.clone(), ..part.clone() }, Window { cursor: at, ..part.clone() }])
}

/// Returns the cursors at both ends if they are numbers.
fn cursor_range(part: &Window) -> Option<(u128, u128)> {
    Some((cursor_number(part.cursor.as_deref()?)?, cursor_number(part.to_cursor.as_deref()?)?))
        .filter(|(from, to)| from <= to)
}

/// Returns the cursor before this one, if it is a number.
pub(super) fn preceding_cursor(cursor: &str) -> Option<String> {
    Some(cursor_like(cursor, cursor_number(cursor)?.checked_sub(1)?))
}

pub(super) fn cursor_number(cursor: &str) -> Option<u128> {
    match cursor.strip_prefix("0x") {
        Some(digits) => u128::from_str_radix(digits, 16).ok(),
        None => cursor.parse().ok(),
    }
}

/// Writes a number in the base of another cursor.
fn cursor_like(other: &str, number: u128) -> String {
    if other.starts_with("0x") { format!("{number:#x}") } else { number.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{fill::planning::tests::config, reader::Reader};

    #[test]
    fn two_answers_for_a_part_do_not_outvote_one_that_had_more() {
        let rules =
            ArchiveRules { addressing: Addressing::Period, period_ms_max: Some(10), ..ArchiveRules::by_numbers() };
        let (classifier, mut limits) = (Classifier::new(&config(), &rules), Limits::default());
        let mut fetch = WindowFetch::new(Window { to_ms: 20, ..Window::default() }, Default::default());
        let item = ArchiveItem { digest: 7, message: Some("7".into()), page_value: None };
        for items in [vec![item.clone()], Vec::new(), Vec::new(), vec![item]] {
            assert_eq!(fetch.finished_parts, 0);
            fetch.next(&rules, &limits);
            fetch.take(ArchivePage { items, ..ArchivePage::default() }, &rules, &classifier, &mut limits).unwrap();
        }
        assert_eq!((fetch.finished_parts, fetch.answer.items.len()), (1, 1));
    }

    /// Fetches until the time 100 from an archive that always has a next page. Returns the number of pages and the doubt.
    fn follow(has_time: bool, times: impl Fn(u64) -> Vec<u64>) -> (u64, Option<String>) {
        let time = has_time.then(|| Reader::new(|message| str::from_utf8(message).ok()?.parse().ok()));
        let rules = ArchiveRules {
            addressing: Addressing::Period,
            paging: PageOrder::Token,
            time,
            ..ArchiveRules::by_numbers()
        };
        let (classifier, mut limits) = (Classifier::new(&config(), &rules), Limits::default());
        let mut fetch = WindowFetch::new(Window { to_ms: 100, ..Window::default() }, Default::default());
        let item = |digest: u64| ArchiveItem { digest, message: Some(digest.to_string().into()), page_value: None };
        let mut pages = 0;
        while let Some((_, asked)) = fetch.next(&rules, &limits).filter(|_| pages < 20) {
            let times = times(pages);
            let (page, next) = (asked.unwrap_or_default(), times.last().map(u64::to_string));
            let page =
                ArchivePage { items: times.into_iter().map(item).collect(), page, next, ..ArchivePage::default() };
            fetch.take(page, &rules, &classifier, &mut limits).unwrap();
            pages += 1;
        }
        (pages, fetch.answer.doubt)
    }

    #[test]
    fn pages_without_an_end_do_not_follow_a_busy_symbol_for_ever() {
        let busy = |page: u64| if page == 0 { Vec::from_iter(50..99) } else { vec![96 + 2 * page, 97 + 2 * page] };
        assert_eq!(follow(true, busy), (3, None));
        assert!(follow(false, busy).1.unwrap().contains("twinfeed.backfill.time.field"));
        let newest_first = |page: u64| Vec::from_iter((50..200 - 30 * page).rev().take(30));
        assert_eq!(follow(true, newest_first), (6, None));
    }

    #[test]
    fn a_quiet_symbols_only_item_may_also_begin_the_next_page() {
        assert_eq!(follow(true, |_| vec![70]), (2, None));
    }

    #[test]
    fn pages_may_overlap_by_any_number_of_items_and_only_a_repeated_full_page_is_in_doubt() {
        assert_eq!(follow(true, |page| Vec::from_iter([10..50, 20..60, 45..60][page as usize].clone())), (3, None));
        assert!(follow(true, |_| Vec::from_iter(10..50)).1.unwrap().contains("the same full page twice"));
    }

    #[test]
    fn an_answer_ends_before_a_part_that_still_grows() {
        let rules =
            ArchiveRules { addressing: Addressing::Period, period_ms_max: Some(10), ..ArchiveRules::by_numbers() };
        let (classifier, mut limits) = (Classifier::new(&config(), &rules), Limits::default());
        let mut fetch = WindowFetch::new(Window { to_ms: 30, ..Window::default() }, Default::default());
        let item = |digest: u64| ArchiveItem { digest, message: Some(digest.to_string().into()), page_value: None };
        for digests in [0..1, 0..1, 1..2, 1..3, 1..4, 1..5] {
            assert!(fetch.next(&rules, &limits).is_some());
            let page = ArchivePage { items: digests.map(item).collect(), ..ArchivePage::default() };
            fetch.take(page, &rules, &classifier, &mut limits).unwrap();
        }
        assert!(fetch.next(&rules, &limits).is_none());
        assert_eq!(fetch.answer.items.len(), 1);
        assert_eq!(fetch.answer.doubt.as_deref(), Some("gave different answers to the same request"));
        // A gap at a stream's start has no record before it, and must not wait until the last part has stopped growing.
        assert_eq!([[true, false], [false, true]].map(|it| fetch.answer.doubt_about(it).is_some()), [false, true]);
    }
}
