//! Reads the responses of an archive: their items, and the value of `{page}` for the next request. Pure.

use std::collections::HashMap;

use serde_json::value::RawValue;
use twinfeed_model::{archive_keys::BACKFILL_PAGE_MESSAGE_FIELD, spec::ArchiveSpec};

/// A page with at least this many items, and no fewer than any before it, is taken to be as long as the archive allows.
const FULL_PAGE_ITEMS_MIN: usize = 100;

/// The state of one series of requests.
pub(super) struct Pages<'a> {
    spec: &'a ArchiveSpec,
    /// The value of `{page}` in the next request, or `None` after the last page.
    next: Option<String>,
    previous_items: Vec<String>,
    items_max: usize,
}

impl<'a> Pages<'a> {
    pub(super) fn new(spec: &'a ArchiveSpec, first: String) -> Self {
        Self { spec, next: Some(first), previous_items: Vec::new(), items_max: 0 }
    }

    pub(super) fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    /// Takes a response, and returns the items that the previous page did not have. The error completes "the archive …".
    pub(super) fn read(&mut self, body: &[u8]) -> Result<Vec<String>, String> {
        let list = match &self.spec.list {
            Some(pointer) => pointer.find(body),
            None => std::str::from_utf8(body).ok(),
        };
        let list = list.and_then(|list| serde_json::from_str::<Vec<&RawValue>>(list).ok());
        let list = list.ok_or("answered without a list of messages")?;
        let items: Vec<String> = list.into_iter().map(|item| item.get().to_owned()).collect();
        let current = self.next.take().unwrap_or_default();
        let Some(paging) = &self.spec.paging else { return Ok(items) };
        let is_shorter = items.len() < self.items_max;
        self.items_max = self.items_max.max(items.len());
        let previous = std::mem::replace(&mut self.previous_items, items.clone());

        if let Some(pointer) = &paging.in_last_item {
            let Some(last) = items.last() else { return Ok(items) };
            let next =
                pointer.text(last.as_bytes()).ok_or(format!("sent an item without {BACKFILL_PAGE_MESSAGE_FIELD}"))?;
            if next == current && !is_shorter && items.len() >= FULL_PAGE_ITEMS_MIN {
                return Err(format!(
                    "has more items with one value of {BACKFILL_PAGE_MESSAGE_FIELD} than fit on a page"
                ));
            }
            // A request without an end would otherwise follow a busy feed for ever.
            let has_reached_present = is_shorter && !self.spec.has_end;
            self.next = (next != current && !has_reached_present).then(|| next.into_owned());
            return Ok(without(items, &previous, |item| item.as_bytes()));
        }
        if !items.is_empty() && items == previous {
            return Err("sent the same page twice; check where the request has {page}".to_owned());
        }
        self.next = match &paging.in_response {
            Some(pointer) => {
                let next = pointer.text(body).filter(|next| !["", "null", current.as_str()].contains(&&**next));
                next.map(Into::into)
            }
            None => current.parse::<u64>().ok().filter(|_| !items.is_empty()).map(|number| (number + 1).to_string()),
        };
        Ok(items)
    }
}

/// Removes one item for each equal one in `previous`. A request that begins where the last one ended may repeat its items.
pub(super) fn without<T>(mut items: Vec<T>, previous: &[T], bytes: fn(&T) -> &[u8]) -> Vec<T> {
    let mut counts: HashMap<&[u8], usize> = HashMap::new();
    for item in previous {
        *counts.entry(bytes(item)).or_default() += 1;
    }
    items.retain(|item| match counts.get_mut(bytes(item)).filter(|count| **count > 0) {
        Some(count) => {
            *count -= 1;
            false
        }
        None => true,
    });
    items
}
