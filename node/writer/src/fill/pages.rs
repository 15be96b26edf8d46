//! Follows the pages of one answer, and checks that each joins the one before.

use std::collections::{HashMap, HashSet};

use super::{ArchiveItem, ArchivePage, ArchiveRules, PageOrder};

/// An archive that limits its answers is assumed to allow at least this many items.
pub(super) const LIMIT_MIN: usize = 10;
const SHORT_PAGES_MAX: usize = 5;
const SAME_PAGE: &str = "sent the same page twice; check where the request has {page}";
const STUCK: &str = "sent the same full page twice, so it ignores {page} or has more items with one time than fit on a page; if its pages can \
     be longer, set twinfeed.backfill.page.size";

/// One series of requests that differ only in `{page}`.
#[derive(Debug, Default)]
pub(super) struct Pages {
    /// The value of `{page}` in the next request, unless that is the first.
    pub(super) next: Option<String>,
    /// The items of each page that the one before did not have.
    pub(super) pages: Vec<Vec<ArchiveItem>>,
    /// Why there may be more items than these.
    pub(super) doubt: Option<String>,
    previous: Vec<ArchiveItem>,
    seen: HashSet<u64>,
    longest: usize,
    /// The longest page that the archive has sent for any request.
    pub(super) longest_ever: usize,
    /// The last page had a new token but no new item.
    is_stalled: bool,
    /// The archive leaves out the items that have the requested value, so requests go back by this much.
    step_back: i128,
}

impl Pages {
    /// Takes a response, and returns whether another page follows. The error completes "the archive …".
    pub(super) fn take(&mut self, page: ArchivePage, rules: &ArchiveRules) -> Result<bool, String> {
        let ArchivePage { items, page: asked, next, .. } = page;
        let is_short = items.len() < rules.page_size;
        self.next = match rules.paging {
            PageOrder::None => {
                self.pages.push(items);
                return Ok(false);
            }
            PageOrder::LastItem => self.continue_from_item(items, &asked, rules.has_end)?,
            PageOrder::Token => self.continue_from_token(items, &asked, next)?,
            PageOrder::Numbered => {
                // Only the last page may be short. The items that another one lacks are on no page.
                if !items.is_empty() && !self.pages.is_empty() && self.previous.len() < self.longest.max(items.len()) {
                    return Err("sent a page that is shorter than others, and is not the last".to_owned());
                }
                let next = asked.parse::<u64>().ok().filter(|_| !items.is_empty());
                if !items.is_empty() && digests(&items) == digests(&self.previous) {
                    return Err(SAME_PAGE.to_owned());
                }
                if self.overlap(&items) > 0 {
                    return Err("sent pages that overlap; name the end of the period in the request".to_owned());
                }
                self.append(items, 0);
                next.map(|number| number.saturating_add(1).to_string())
            }
        };
        self.next.take_if(|_| is_short);
        Ok(self.next.is_some())
    }

    /// Adds a page that may begin with any number of earlier items, and returns the next token.
    fn continue_from_token(
        &mut self,
        items: Vec<ArchiveItem>,
        asked: &str,
        next: Option<String>,
    ) -> Result<Option<String>, String> {
        let is_unchanged = next.as_deref() == Some(asked);
        let next = next.filter(|next| !["", "null", asked].contains(&next.as_str()));
        let is_end_of_previous = !items.is_empty() && digests(&self.previous).ends_with(&digests(&items));
        let is_repeat = is_end_of_previous && (is_unchanged || items.len() == self.previous.len());
        let was_stalled = std::mem::replace(&mut self.is_stalled, is_repeat);
        if !is_repeat {
            let overlap = self.overlap(&items);
            self.append(items, overlap);
            return Ok(next);
        }
        // The last items are all that a quiet symbol has. A full page may hide more.
        if self.may_be_full(items.len()) {
            if next.is_some() {
                return Err(SAME_PAGE.to_owned());
            }
            self.doubt = Some(STUCK.to_owned());
        }
        Ok(next.filter(|_| !was_stalled))
    }

    /// Returns whether no page is known to hold more items than this.
    fn may_be_full(&self, count: usize) -> bool {
        count >= self.longest.max(self.longest_ever).max(LIMIT_MIN)
    }

    /// Returns how many items at the start of a page are known, or 0 if they are so few that the feed may have repeated them.
    fn overlap(&self, items: &[ArchiveItem]) -> usize {
        let known = items.iter().take_while(|item| self.seen.contains(&item.digest)).map(|item| item.digest);
        if known.clone().collect::<HashSet<_>>().len() > LIMIT_MIN { known.count() } else { 0 }
    }

    fn append(&mut self, items: Vec<ArchiveItem>, overlap: usize) {
        self.seen.extend(items.iter().map(|item| item.digest));
        self.longest = self.longest.max(items.len());
        self.pages.push(items[overlap..].to_vec());
        self.previous = items;
    }

    /// Adds a page that begins at the last item of the one before, and returns where the next one begins.
    fn continue_from_item(
        &mut self,
        items: Vec<ArchiveItem>,
        asked: &str,
        has_end: bool,
    ) -> Result<Option<String>, String> {
        let value = |item: &ArchiveItem| item.page_value.clone();
        let Some(values) = items.iter().map(value).collect::<Option<Vec<String>>>() else {
            return Err("sent an item without twinfeed.backfill.page.message.field".to_owned());
        };
        let (count, is_first) = (items.len(), self.previous.is_empty());
        let new = without(items.clone(), self.previous.iter().map(|item| item.digest));
        let number = |item: Option<&ArchiveItem>| item?.page_value.as_ref()?.parse::<i128>().ok();
        if let Some(last) = number(self.previous.last()).filter(|_| new.len() == count) {
            let is_descending =
                number(self.previous.first()) > Some(last) || number(items.first()).is_some_and(|it| it < last);
            // Items with one value, and an empty page after them, do not show the direction, so both are tried.
            let may_descend = items.is_empty() && number(self.previous.first()) == Some(last);
            self.step_back = match self.step_back {
                0 if !is_descending => -1,
                0 => 1,
                -1 if may_descend => 1,
                _ => return Err("sent a page that shares no item with the one before".to_owned()),
            };
            return Ok(Some((last + self.step_back).to_string()));
        }
        let is_full = self.may_be_full(count);
        let is_shorter = count < self.longest;
        self.longest = self.longest.max(count);
        let Some(last) = values.last() else { return Ok(None) };
        let next =
            last.parse::<i128>().map_or_else(|_| last.clone(), |last| last.saturating_add(self.step_back).to_string());
        let is_stuck = !is_first && (new.is_empty() || next == asked);
        if is_stuck && is_full && values.iter().all(|value| value == last) {
            let why = "has more items with one value of twinfeed.backfill.page.message.field than fit on a page; if its pages can \
                       be longer, set twinfeed.backfill.page.size";
            self.doubt = Some(why.to_owned());
        }
        self.previous = items;
        self.pages.push(new);
        // A request without an end would otherwise follow a busy feed for ever.
        let has_reached_present = is_shorter && !has_end;
        Ok((!is_stuck && !has_reached_present).then_some(next))
    }

    /// Returns whether the last pages are all shorter than an earlier page, as they are once they have reached the present.
    pub(super) fn follows_the_present(&self) -> bool {
        self.pages.iter().rev().take_while(|page| (1..self.longest).contains(&page.len())).count() >= SHORT_PAGES_MAX
    }

    pub(super) fn items(&self) -> impl DoubleEndedIterator<Item = &ArchiveItem> {
        self.pages.iter().flatten()
    }
}

fn digests(items: &[ArchiveItem]) -> Vec<u64> {
    items.iter().map(|item| item.digest).collect()
}

/// Removes one item for each of these digests. A request that begins where the last one ended repeats its items.
pub(super) fn without(mut items: Vec<ArchiveItem>, digests: impl Iterator<Item = u64>) -> Vec<ArchiveItem> {
    let mut counts = counted(digests);
    items.retain(|item| !take_one(&mut counts, item.digest));
    items
}

pub(super) fn counted(digests: impl Iterator<Item = u64>) -> HashMap<u64, usize> {
    let mut counts = HashMap::new();
    digests.for_each(|digest| *counts.entry(digest).or_default() += 1);
    counts
}

/// Lowers the count of a digest, and returns false if that is 0 already.
pub(super) fn take_one(counts: &mut HashMap<u64, usize>, digest: u64) -> bool {
    counts.get_mut(&digest).filter(|count| **count > 0).map(|count| *count -= 1).is_some()
}
