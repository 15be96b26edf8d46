//! The deduplication window: one entry per output record of a stream, in creation order.
//!
//! The merge asks it whether a frame is a copy of an entry that the frame's subscription has not seen yet. Alignment closes
//! earlier entries to a joining subscription. An entry is removed once it is committed and every live subscription has
//! either seen it or is more than the span past it. If messages never repeat, all must be past it. The window never reads
//! payloads, and knows subscriptions only as slots.

use std::collections::hash_map::Entry as MapEntry;
use std::collections::{HashMap, VecDeque};

use crate::bug::MergeBug;
use crate::chain::EntryChain;
use crate::fingerprint::BuildFoldingHasher;
use crate::slots::{Slot, SlotSet};
use crate::{Delivery, Distinct, Fingerprint, MergeOptions, RecordId, Shape, shrink};

/// A new message advances its subscription by the time since its last frame, but at most by the span divided by this:
/// a subscription that catches up after a stall made no progress during the stall.
const STEP_SHARE: u64 = 100;
/// Maximum number of entries with the same fingerprint that are searched for a resent message.
const SAME_NUMBER_MAX: usize = 64;

/// One output record and the subscriptions that have seen it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WindowEntry {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) record: RecordId,
    pub(crate) created_at_ms: u64,
    /// Hash of the payload of a numbered message; 0 for other messages, and while it is not known.
    pub(crate) content: u64,
    pub(crate) shape: Shape,
    pub(crate) seen: SlotSet,
}

impl WindowEntry {
    pub(crate) fn new(fingerprint: Fingerprint, record: RecordId, created_at_ms: u64, seen: SlotSet) -> Self {
        Self { fingerprint, record, created_at_ms, content: 0, shape: Shape::UNKNOWN, seen }
    }
}

/// A subscription's progress, measured in entry creation time.
#[derive(Debug, Clone, Copy, Default)]
struct SlotProgress {
    /// The subscription has delivered all that it will of the entries from a span before this time.
    at_ms: u64,
    /// The subscription has been read up to this time. That suffices to expire the entries that it has seen.
    read_ms: u64,
    last_frame_ms: u64,
    /// How late its last copy of a unique message was. A server that has fallen behind may answer pings ahead of its messages.
    late_ms: u64,
    /// No earlier entry can match a frame of the subscription for the first time.
    first_open: u64,
}

/// The result of [`Window::claim`]. `ordinal` is the entry's permanent number.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClaimedEntry {
    pub(crate) ordinal: u64,
    pub(crate) record: RecordId,
    pub(crate) created_at_ms: u64,
    pub(crate) shape: Shape,
    /// No other entry has the same fingerprint.
    pub(crate) is_unique: bool,
    /// The slot had already seen the entry.
    pub(crate) again: bool,
}

#[derive(Debug)]
pub(crate) struct Window {
    span_ms: u64,
    distinct: Distinct,
    /// Every entry counts as seen by every slot, so only a message that is sent again can match it.
    is_distributed: bool,
    entries: VecDeque<WindowEntry>,
    /// Ordinal of the front entry.
    base: u64,
    chains: HashMap<Fingerprint, EntryChain, BuildFoldingHasher>,
    /// Slots that are in use, slots whose subscription is live, and freed slots that must be wiped before reuse.
    taken: SlotSet,
    live: SlotSet,
    stale: SlotSet,
    progress: [SlotProgress; Slot::COUNT],
}

impl Window {
    pub(crate) fn new(options: &MergeOptions) -> Self {
        Self {
            span_ms: if options.has(MergeBug::NoTimeBound) { u64::MAX / 4 } else { options.span_ms },
            distinct: options.distinct,
            is_distributed: options.delivery == Delivery::Distributed,
            entries: VecDeque::new(),
            base: 0,
            chains: HashMap::default(),
            taken: SlotSet::EMPTY,
            live: SlotSet::EMPTY,
            stale: SlotSet::EMPTY,
            progress: [SlotProgress::default(); Slot::COUNT],
        }
    }

    pub(crate) fn set_span(&mut self, span_ms: u64) {
        self.span_ms = span_ms;
    }

    /// Allocates a slot for a subscription whose matches start with entries created at `from_ms` or later.
    pub(crate) fn open_slot(&mut self, from_ms: u64) -> Slot {
        let slot = self.taken.first_missing().expect("at most four of the eight slots are in use");
        if self.stale.contains(slot) && !self.is_distributed {
            self.wipe(slot);
        }
        self.taken = self.taken.with(slot);
        self.live = self.live.with(slot);
        self.progress[slot.index()] = SlotProgress { at_ms: from_ms, last_frame_ms: from_ms, ..Default::default() };
        slot
    }

    pub(crate) fn close_slot(&mut self, slot: Slot) {
        self.taken = self.taken.without(slot);
        self.live = self.live.without(slot);
        self.stale = self.stale.with(slot);
    }

    /// Sets whether the slot's subscription is live. Entries wait only for live subscriptions.
    pub(crate) fn set_live(&mut self, slot: Slot, live: bool) {
        self.live = if live { self.live.with(slot) } else { self.live.without(slot) };
    }

    fn wipe(&mut self, slot: Slot) {
        for entry in &mut self.entries {
            entry.seen = entry.seen.without(slot);
        }
        for chain in self.chains.values_mut() {
            chain.rewind(slot);
        }
        self.stale = self.stale.without(slot);
    }

    /// Expires entries for a subscription even if it delivers nothing. It has been read up to `read_ms`, but it may still
    /// deliver whatever the server sent after `alive_ms`.
    pub(crate) fn advance(&mut self, slot: Slot, read_ms: u64, alive_ms: u64) {
        let progress = &mut self.progress[slot.index()];
        progress.at_ms = progress.at_ms.max(alive_ms.saturating_sub(progress.late_ms));
        progress.read_ms = progress.read_ms.max(read_ms);
    }

    /// Returns when the oldest entry that the slot has not seen expires, provided that its subscription is alive then.
    pub(crate) fn expiry_ms(&mut self, slot: Slot) -> Option<u64> {
        let oldest_ms = self.oldest_ms(slot);
        let mut ordinal = self.progress[slot.index()].first_open.max(self.base);
        while self.get(ordinal).is_some_and(|entry| entry.seen.contains(slot) || entry.created_at_ms < oldest_ms) {
            ordinal += 1;
        }
        self.progress[slot.index()].first_open = ordinal;
        let wait_ms = self.span_ms + self.progress[slot.index()].late_ms + 1;
        self.get(ordinal).map(|entry| entry.created_at_ms.saturating_add(wait_ms))
    }

    /// Returns the time that decides whether an entry has expired for the slot.
    fn horizon_ms(&self, slot: Slot, is_seen: bool) -> u64 {
        let progress = &self.progress[slot.index()];
        if is_seen { progress.at_ms.max(progress.read_ms) } else { progress.at_ms }
    }

    /// Returns the creation time before which entries match no frame of the slot.
    pub(crate) fn oldest_ms(&self, slot: Slot) -> u64 {
        self.progress[slot.index()].at_ms.saturating_sub(self.span_ms)
    }

    /// Lets the newest entry match the slot's next frame, even if it was created with a time that has expired for the slot.
    pub(crate) fn reopen_newest(&mut self, slot: Slot) {
        let oldest_ms = self.oldest_ms(slot);
        if let Some(entry) = self.entries.back_mut() {
            entry.created_at_ms = entry.created_at_ms.max(oldest_ms);
        }
    }

    /// Finds the entry that a frame of `slot` is a copy of: the oldest one that the slot has not seen. Also returns whether
    /// its fingerprint is unique. If the server may resend messages, an equal entry that the slot has seen takes precedence.
    /// `content` is `None` if the payload is not available; a sequence number alone does not prove a resend.
    #[inline]
    pub(crate) fn find(&mut self, slot: Slot, fingerprint: Fingerprint, content: Option<u64>) -> Option<(u64, bool)> {
        let oldest_ms = [false, true].map(|is_seen| self.horizon_ms(slot, is_seen).saturating_sub(self.span_ms));
        let base = self.base;
        let entries = &self.entries;
        let entry = |ordinal: u64| &entries[(ordinal - base) as usize];
        let chain = self.chains.get_mut(&fingerprint)?;
        let is_open = |ordinal: u64, is_seen: bool| {
            entry(ordinal).seen.contains(slot) == is_seen
                && entry(ordinal).created_at_ms >= oldest_ms[usize::from(is_seen)]
        };
        let is_sent_again = |ordinal: &u64| is_open(*ordinal, true) && Some(entry(*ordinal).content) == content;
        let again =
            self.distinct.holds_for(fingerprint).then(|| chain.newest().take(SAME_NUMBER_MAX).find(is_sent_again));
        let ordinal = again.flatten().or_else(|| chain.first_match(slot, |ordinal| is_open(ordinal, false)))?;
        Some((ordinal, matches!(chain, EntryChain::One(_))))
    }

    /// Marks the entry that [`Window::find`] returns as seen by `slot`.
    #[inline]
    pub(crate) fn claim(
        &mut self,
        slot: Slot,
        fingerprint: Fingerprint,
        content: u64,
        now_ms: u64,
    ) -> Option<ClaimedEntry> {
        let (ordinal, is_unique) = self.find(slot, fingerprint, Some(content))?;
        let entry = &mut self.entries[(ordinal - self.base) as usize];
        let again = entry.seen.contains(slot);
        entry.seen = entry.seen.with(slot);
        if entry.content == 0 {
            entry.content = content;
        }
        let progress = &mut self.progress[slot.index()];
        // The heartbeat of a late subscription may match a newer one of the other subscription.
        progress.at_ms = progress.at_ms.max(entry.created_at_ms.min(now_ms.saturating_sub(progress.late_ms)));
        progress.last_frame_ms = now_ms;
        if is_unique && !again {
            progress.late_ms = now_ms.saturating_sub(entry.created_at_ms);
        }
        let WindowEntry { record, created_at_ms, shape, .. } = *entry;
        Some(ClaimedEntry { ordinal, record, created_at_ms, shape, is_unique, again })
    }

    /// Returns whether an entry has this fingerprint.
    pub(crate) fn has(&self, fingerprint: Fingerprint) -> bool {
        self.chains.contains_key(&fingerprint)
    }

    /// Returns whether an entry created at `since_ms` or later has this fingerprint and content.
    pub(crate) fn has_equal(&self, fingerprint: Fingerprint, content: u64, since_ms: u64) -> bool {
        let ordinals = self.chains.get(&fingerprint).into_iter().flat_map(EntryChain::newest).take(SAME_NUMBER_MAX);
        ordinals
            .filter_map(|ordinal| self.get(ordinal))
            .any(|entry| entry.content == content && entry.created_at_ms >= since_ms)
    }

    /// Returns whether exactly one entry has this fingerprint.
    pub(crate) fn is_unique(&self, fingerprint: Fingerprint) -> bool {
        matches!(self.chains.get(&fingerprint), Some(EntryChain::One(_)))
    }

    /// Returns whether the slot's subscription has yet to deliver the newest entry.
    #[inline]
    pub(crate) fn is_lagging(&self, slot: Slot) -> bool {
        self.entries.back().is_some_and(|entry| !entry.seen.contains(slot))
    }

    /// Returns the entries, newest first.
    pub(crate) fn newest(&self) -> impl Iterator<Item = &WindowEntry> {
        self.entries.iter().rev()
    }

    /// Adds the entry of a new message that `slot` has delivered; returns its ordinal.
    #[inline]
    pub(crate) fn append(&mut self, slot: Slot, entry: WindowEntry) -> u64 {
        let progress = &mut self.progress[slot.index()];
        let now_ms = entry.created_at_ms;
        let step_ms = now_ms.saturating_sub(progress.last_frame_ms).min(self.span_ms / STEP_SHARE);
        progress.at_ms = progress.at_ms.max(now_ms.min(progress.at_ms + step_ms));
        progress.last_frame_ms = now_ms;
        self.insert(entry)
    }

    /// Adds an entry without advancing any slot; returns its ordinal.
    pub(crate) fn insert(&mut self, entry: WindowEntry) -> u64 {
        let ordinal = self.next_ordinal();
        self.chains
            .entry(entry.fingerprint)
            .and_modify(|chain| chain.push(ordinal))
            .or_insert(EntryChain::One(ordinal));
        self.entries.push_back(if self.is_distributed { WindowEntry { seen: SlotSet::ALL, ..entry } } else { entry });
        ordinal
    }

    /// Returns the ordinal of the next entry.
    pub(crate) fn next_ordinal(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    pub(crate) fn get(&self, ordinal: u64) -> Option<&WindowEntry> {
        self.entries.get(usize::try_from(ordinal.checked_sub(self.base)?).ok()?)
    }

    /// Marks every entry that `is_closed` selects as seen by `slot`.
    pub(crate) fn close_for(&mut self, slot: Slot, is_closed: impl Fn(u64, &WindowEntry) -> bool) {
        for (ordinal, entry) in (self.base..).zip(&mut self.entries) {
            if is_closed(ordinal, entry) {
                entry.seen = entry.seen.with(slot);
            }
        }
    }

    /// Returns the entries that must be sent to the node with this slot, so that it recognises them after a takeover.
    pub(crate) fn unknown_to(&self, slot: Slot) -> impl Iterator<Item = &WindowEntry> {
        self.entries
            .iter()
            .filter(move |entry| self.is_unknown_to(slot, entry) && entry.created_at_ms >= self.oldest_ms(slot))
    }

    /// Returns whether the slot's node must be sent this entry. If messages never repeat, that includes entries from before
    /// its subscription, because a later connection may start by resending them.
    pub(crate) fn is_unknown_to(&self, slot: Slot, entry: &WindowEntry) -> bool {
        self.distinct == Distinct::All || !entry.seen.contains(slot)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the front entry and the live slots that have not seen it.
    pub(crate) fn front(&self) -> Option<(u64, &WindowEntry, SlotSet)> {
        self.entries.front().map(|entry| (self.base, entry, self.live.minus(entry.seen)))
    }

    /// Returns whether no subscription needs the front entry. Without a live subscription, entries are kept for the span.
    pub(crate) fn front_is_spent(&self, now_ms: u64) -> bool {
        let Some((_, entry, missing)) = self.front() else { return false };
        let is_past = |at_ms: u64| at_ms > entry.created_at_ms.saturating_add(self.span_ms);
        if self.live.is_empty() {
            return is_past(now_ms);
        }
        let needed = if self.distinct.holds_for(entry.fingerprint) { self.live } else { missing };
        needed.iter().all(|slot| is_past(self.horizon_ms(slot, entry.seen.contains(slot))))
    }

    pub(crate) fn forget_front(&mut self) {
        let Some(entry) = self.entries.pop_front() else { return };
        self.base += 1;
        if let MapEntry::Occupied(mut chain) = self.chains.entry(entry.fingerprint)
            && chain.get_mut().pop_is_empty()
        {
            chain.remove();
        }
        shrink::shrink_if_sparse(&mut self.entries);
        if let Some(capacity) = shrink::shrunk_capacity(self.chains.len(), self.chains.capacity()) {
            self.chains.shrink_to(capacity);
        }
    }

    /// Returns the heap bytes allocated for the entries and their index.
    pub(crate) fn heap_bytes(&self) -> usize {
        // A bucket of the standard map: the pair and one control byte, at a load of 7/8.
        let bucket = size_of::<(Fingerprint, EntryChain)>() + 1;
        self.entries.capacity() * size_of::<WindowEntry>() + self.chains.capacity() * bucket * 8 / 7
    }
}
