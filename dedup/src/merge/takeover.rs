//! Takeover: a standby's retention and the tail of the topic become the merge of the new owner.
//!
//! Called once, by the pipeline, after the new producer has fenced the old one and the assignment has been confirmed. The order
//! matters: surplus, tail, frames of earlier subscriptions, then the current one's history in index order.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

use super::Merge;
use crate::alignment::skipped;
use crate::bug::Bug;
use crate::fingerprint::Folding;
use crate::member::{Aligned, Ended, Member, Side, Stage};
use crate::overlap::overlap;
use crate::retention::{Held, RemainingSubscription, Remains};
use crate::ring::Ring;
use crate::slots::{Slot, SlotSet};
use crate::window::{Entry, Window};
use crate::{Fingerprint, Frame, Options, RecordId, Retention, Shape, SubscriptionId, TailRecord};

impl<P> Merge<P> {
    /// Becomes the owner with everything the standby retained. `tail` holds the records of the topic from the last acknowledged
    /// offsets to the end; records that the retention knows already may be among them. What turns out to be missing in the topic is
    /// ready for the first batch. `epoch` is above every epoch of the records.
    pub fn take_over(
        options: Options,
        epoch: u64,
        retention: Retention<P>,
        tail: impl IntoIterator<Item = TailRecord>,
        now_ms: u64,
    ) -> Self {
        let mut merge = Self::new(options, epoch);
        merge.advance(now_ms);
        // Something may be in the topic: a first subscription that comes only now is a newcomer.
        merge.is_first = false;
        let Remains { has_place, current, mut held, earlier, mut surplus, sifted } = retention.into_remains();
        merge.queue.begin_with_spilled(sifted);
        let mut mine: BTreeSet<SubscriptionId> = held.iter().map(|held| held.id).chain(earlier).collect();
        mine.extend(current.as_ref().map(|current| current.id));
        let known: BTreeSet<RecordId> = surplus.keys().copied().collect();
        // What came on no line has no place among what a line has brought, and can only be a message that comes on one later.
        let (outside, mut tail): (Vec<TailRecord>, Vec<_>) =
            tail.into_iter().partition(|record| record.subscription == SubscriptionId::NONE);
        if has_place {
            let line = held.iter().flat_map(|held| held.frames.values()).map(|frame| frame.fingerprint).collect();
            leave_out_skipped(line, &mut surplus, &mut tail, merge.options.interleave_frames_max);
        }
        let mut places = Places::default();
        for held in held.iter_mut().filter(|held| !held.was_aligned) {
            let overlap = overlap(&tail, &mut held.frames, merge.options.interleave_frames_max);
            places.overlaps.insert(held.id, overlap.unwrap_or_default());
        }
        for (record, fingerprint) in surplus {
            merge.insert_known(record, fingerprint, SlotSet::EMPTY);
        }
        let is_news =
            |record: &TailRecord| merge.options.distinct.holds_for(record.fingerprint) && !known.contains(&record.id);
        for record in outside.into_iter().filter(is_news).collect::<Vec<_>>() {
            merge.insert_known(record.id, record.fingerprint, SlotSet::EMPTY);
        }
        let is_mute = current.as_ref().is_none_or(|current| current.history.is_empty());
        let mut written = Vec::new();
        for record in tail {
            let mut ordinal = None;
            if mine.contains(&record.subscription) {
                if let Some(held) = held.iter_mut().find(|held| held.id == record.subscription) {
                    held.frames.remove(&record.index);
                }
            } else if !known.contains(&record.id)
                && (merge.options.distinct.holds_for(record.fingerprint)
                    || !record.acknowledged
                    || places.overlaps(record.id))
            {
                ordinal = Some(merge.insert_known(record.id, record.fingerprint, SlotSet::EMPTY));
                places.acknowledged.extend(record.acknowledged.then_some(record.id));
            }
            written.extend(is_mute.then_some((record.fingerprint, ordinal)));
        }
        merge.replay_held(current, held, &places);
        if !written.is_empty() {
            merge.refer_to_topic(written);
        }
        merge
    }

    /// This node has no line, or one that has said nothing yet, so the standby's can be compared only with what is written: it may have brought
    /// all of that while this node was frozen. `written` has the entry of each record, where there is one.
    fn refer_to_topic(&mut self, mut written: Vec<(Fingerprint, Option<u64>)>) {
        written.drain(..written.len().saturating_sub(self.options.ring_frames_max));
        let slot = self.window.open_slot(self.now_ms);
        self.window.set_live(slot, false);
        let own = self.members[Side::Own.index()].as_ref().and_then(Member::aligned).map(|own| own.slot);
        let settled = own.map_or(SlotSet::EMPTY, SlotSet::of);
        let mut ring = Ring::new(&self.options, false);
        for (fingerprint, ordinal) in written {
            let ordinal = ordinal.unwrap_or_else(|| self.insert_known(RecordId::UNKNOWN, fingerprint, settled));
            ring.push(fingerprint, ordinal, self.now_ms);
        }
        let known: HashSet<u64, Folding> = ring.since(0).map(|past| past.ordinal).collect();
        self.window.close_for(slot, |ordinal, _| known.contains(&ordinal));
        let aligned = Aligned { slot, ring, redundant_from: u64::MAX };
        self.ended = Some(Ended { aligned, last_frame_ms: self.now_ms });
    }

    fn replay_held(&mut self, current: Option<RemainingSubscription>, held: VecDeque<Held<P>>, places: &Places) {
        let current_id = current.as_ref().map(|current| current.id);
        let mut own = BTreeMap::new();
        for Held { id, frames, .. } in held {
            if Some(id) == current_id {
                own = frames;
                continue;
            }
            let slot = self.open_slot(id, places);
            for frame in frames.into_values() {
                self.replay_one(slot, frame);
            }
            self.window.close_slot(slot);
        }
        if let Some(current) = current {
            self.replay_own(current, own, places);
        }
    }

    /// A slot for a subscription of this node: what its frames can be no copies of is closed to it.
    fn open_slot(&mut self, subscription: SubscriptionId, places: &Places) -> Slot {
        let slot = self.window.open_slot(self.now_ms);
        self.window.close_for(slot, |_, entry| !places.are_open_to(subscription, entry.record));
        slot
    }

    fn replay_own(&mut self, current: RemainingSubscription, mut frames: BTreeMap<u64, Frame<P>>, places: &Places) {
        let slot = self.open_slot(current.id, places);
        let mut ring = Ring::new(&self.options, false);
        let history_from = current.history.front().map_or(u64::MAX, |(index, _)| *index);
        let recent = frames.split_off(&history_from);
        for frame in frames.into_values() {
            self.replay_one(slot, frame);
        }
        let mut recent = recent;
        for (index, fingerprint) in current.history {
            let ordinal = match recent.remove(&index) {
                Some(frame) => self.replay_one(slot, frame),
                // In the topic already: known, for the next newcomer's alignment.
                None => self.insert_known(RecordId::UNKNOWN, fingerprint, SlotSet::of(slot)),
            };
            ring.push(fingerprint, ordinal, self.now_ms);
        }
        self.window.set_live(slot, current.connected);
        // Should the connection be away now, a gap begins here at the latest.
        self.last_aligned_frame_ms = Some(self.now_ms);
        self.members[Side::Own.index()] = Some(Member {
            id: current.id,
            next_index: current.next_index,
            live: current.connected,
            last_frame_ms: self.now_ms,
            stage: Stage::Aligned(Aligned { slot, ring, redundant_from: 0 }),
        });
        self.count(self.now_ms);
    }

    /// Right after a takeover: when the own line had delivered last, and until when all that the former owner's delivered is in the
    /// topic. What may be missing began then, and not with the takeover. `None` for what is not known.
    pub fn delivered_until(&mut self, own_ms: Option<u64>, twins_ms: Option<u64>) {
        if let Some(last_ms) = own_ms.max(twins_ms).filter(|last_ms| *last_ms < self.now_ms) {
            self.last_aligned_frame_ms = self.last_aligned_frame_ms.map(|_| last_ms);
        }
        if let Some(twins_ms) = twins_ms {
            self.watch.alone_since(Side::Own, twins_ms);
        }
    }

    fn replay_one(&mut self, slot: Slot, frame: Frame<P>) -> u64 {
        let observe = if self.options.has(Bug::DedupOff) { Window::append } else { Window::observe };
        let sighting = observe(&mut self.window, slot, frame.fingerprint, self.queue.next_record(), self.now_ms);
        if sighting.fresh {
            self.queue.push(frame, sighting.ordinal);
        }
        sighting.ordinal
    }

    /// Adds an entry that is in the topic. Where the record is unknown, the entry gets a name that no other has.
    fn insert_known(&mut self, record: RecordId, fingerprint: Fingerprint, seen: SlotSet) -> u64 {
        let record =
            if record.epoch == 0 { RecordId { epoch: 0, sequence: self.window.next_ordinal() + 1 } } else { record };
        self.window.insert(Entry { fingerprint, record, created_at_ms: self.now_ms, shape: Shape::UNKNOWN, seen })
    }
}

/// Which records of the topic the frames of this node may be copies of.
#[derive(Default)]
struct Places {
    /// Told to this standby by the former owner, which resolved the frames of aligned subscriptions with them.
    acknowledged: BTreeSet<RecordId>,
    /// Per subscription that has no place: what of the tail it overlaps with.
    overlaps: BTreeMap<SubscriptionId, BTreeSet<RecordId>>,
}

impl Places {
    fn overlaps(&self, record: RecordId) -> bool {
        self.overlaps.values().any(|overlap| overlap.contains(&record))
    }

    /// The frames of a subscription without a place are compared with what it overlaps with and with nothing else: what the ones
    /// before it alone have is older.
    fn are_open_to(&self, subscription: SubscriptionId, record: RecordId) -> bool {
        match self.overlaps.get(&subscription) {
            Some(overlap) => overlap.contains(&record),
            None => !self.acknowledged.contains(&record),
        }
    }
}

/// What was written since the line's place was found and is older than it: see [`skipped`].
fn leave_out_skipped(
    line: Vec<Fingerprint>,
    surplus: &mut BTreeMap<RecordId, Fingerprint>,
    tail: &mut Vec<TailRecord>,
    interleave: usize,
) {
    tail.sort_by_key(|record| record.id);
    let topic: Vec<(RecordId, Fingerprint)> = surplus
        .iter()
        .map(|(id, fingerprint)| (*id, *fingerprint))
        .chain(tail.iter().map(|record| (record.id, record.fingerprint)))
        .collect();
    let written: Vec<Fingerprint> = topic.iter().map(|(_, fingerprint)| *fingerprint).collect();
    let skipped: BTreeSet<RecordId> =
        skipped(&line, &written, interleave).into_iter().map(|position| topic[position].0).collect();
    surplus.retain(|id, _| !skipped.contains(id));
    tail.retain(|record| !skipped.contains(&record.id));
}
