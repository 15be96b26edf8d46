//! Follows the pages of an answer for the released client of an archive. Pure.

use std::{collections::HashMap, hash::Hash};

use twinfeed_model::{archive_keys::BACKFILL_PAGE_MESSAGE_FIELD, spec::ArchiveSpec};
use twinfeed_writer::fill::{ArchiveItem, ArchivePage};

/// A page with at least this many items, and no fewer than any before it, is taken to be as long as the archive allows.
const FULL_PAGE_ITEMS_MIN: usize = 100;

/// The state of one series of requests.
pub(super) struct Pages<'a> {
    spec: &'a ArchiveSpec,
    /// The value of `{page}` in the next request, or `None` after the last page.
    pub(super) next: Option<String>,
    previous_items: Vec<ArchiveItem>,
    items_max: usize,
}

impl<'a> Pages<'a> {
    pub(super) fn new(spec: &'a ArchiveSpec) -> Self {
        Self { spec, next: None, previous_items: Vec::new(), items_max: 0 }
    }

    /// Takes a response, and returns the items that the previous page did not have. The error completes "the archive …".
    pub(super) fn read(&mut self, page: ArchivePage) -> Result<Vec<ArchiveItem>, String> {
        let ArchivePage { items, page: current, next, .. } = page;
        let Some(paging) = &self.spec.paging else { return Ok(items) };
        let is_shorter = items.len() < self.items_max;
        self.items_max = self.items_max.max(items.len());
        let previous = std::mem::replace(&mut self.previous_items, items.clone());
        let digest = |item: &ArchiveItem| item.digest;

        if paging.in_last_item.is_some() {
            let Some(last) = items.last() else { return Ok(items) };
            let next = last.page_value.clone().ok_or(format!("sent an item without {BACKFILL_PAGE_MESSAGE_FIELD}"))?;
            if next == current && !is_shorter && items.len() >= FULL_PAGE_ITEMS_MIN {
                return Err(format!(
                    "has more items with one value of {BACKFILL_PAGE_MESSAGE_FIELD} than fit on a page"
                ));
            }
            // A request without an end would otherwise follow a busy feed for ever.
            let has_reached_present = is_shorter && !self.spec.has_end;
            self.next = (next != current && !has_reached_present).then_some(next);
            return Ok(without(items, &previous, digest));
        }
        if !items.is_empty() && items.iter().map(digest).eq(previous.iter().map(digest)) {
            return Err("sent the same page twice; check where the request has {page}".to_owned());
        }
        self.next = match &paging.in_response {
            Some(_) => next.filter(|next| !["", "null", current.as_str()].contains(&next.as_str())),
            None => current.parse::<u64>().ok().filter(|_| !items.is_empty()).map(|number| (number + 1).to_string()),
        };
        Ok(items)
    }
}

/// Removes one item for each equal one in `previous`. A request that begins where the last one ended may repeat its items.
pub(super) fn without<T, K: Hash + Eq>(mut items: Vec<T>, previous: &[T], key: fn(&T) -> K) -> Vec<T> {
    let mut counts: HashMap<K, usize> = HashMap::new();
    for item in previous {
        *counts.entry(key(item)).or_default() += 1;
    }
    items.retain(|item| counts.get_mut(&key(item)).filter(|count| **count > 0).map(|count| *count -= 1).is_none());
    items
}
