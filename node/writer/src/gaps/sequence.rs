//! Ordering of messages by the feed's sequence numbers (`twinfeed.dedup.mode=sequence`): holds back early messages, and
//! tracks the numbers that neither subscription has delivered.
//!
//! The owner passes its own subscription's frames through here and merges the output. Frames from the standby are noted
//! when they are written. Nothing is dropped here: after a timeout a frame is released without its predecessors. Pure.

mod channel;
mod holes;
mod standby;
mod unnumbered;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    sync::Arc,
};

use twinfeed_dedup::{Fingerprint, Frame, MessageIdentity, SequenceFields, SequenceRange};

use crate::{io::Now, reader::Reader, settings::SequenceWaits, stream::payload::Payload};

use channel::{SequenceChannel, SequenceStep};
use holes::{Hole, SequenceHoles};
pub(crate) use holes::{SequenceReport, channel_name};
pub(crate) use unnumbered::Unnumbered;
use unnumbered::UnnumberedWatch;

/// Maximum number and bytes of held-back frames. A further frame releases the oldest.
const WAITING_MAX: usize = 8_192;
const WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum number of tracked channels. More suggest a channel field that differs in every message.
const CHANNELS_MAX: usize = 65_536;
/// Time between two searches for the earliest unreported hole. A feed can have a hole before every message.
const SETTLE_EVERY_MS: u64 = 50;

#[derive(Debug)]
pub(crate) struct SequenceOrder {
    numbered: Arc<SequenceFields>,
    settings: SequenceWaits,
    channels: BTreeMap<u128, SequenceChannel>,
    /// The held-back frames, oldest first.
    waits: VecDeque<HeldBackFrame>,
    waiting: BTreeSet<u128>,
    waiting_bytes: usize,
    /// Frames that are ready to be merged.
    ready: VecDeque<Frame<Payload>>,
    holes: SequenceHoles,
    unnumbered: UnnumberedWatch,
    /// If set, only these messages need a number. Trades may be rare among the updates of books.
    is_archived: Option<Reader<bool>>,
    /// When the holes were last reviewed.
    reviewed_ms: u64,
    /// See [`SequenceOrder::through_ms`].
    settled_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct HeldBackFrame {
    since_ms: u64,
    channel: u128,
    /// The frame's key in [`SequenceChannel::waiting`].
    key: (u64, u64),
}

impl SequenceOrder {
    /// Returns `None` unless messages are identified by sequence numbers.
    pub(crate) fn of(identity: &MessageIdentity, settings: SequenceWaits) -> Option<Self> {
        let MessageIdentity::Numbered(numbered) = identity else { return None };
        Some(Self {
            numbered: numbered.clone(),
            settings,
            channels: BTreeMap::new(),
            waits: VecDeque::new(),
            waiting: BTreeSet::new(),
            waiting_bytes: 0,
            ready: VecDeque::new(),
            holes: SequenceHoles::default(),
            unnumbered: UnnumberedWatch::default(),
            is_archived: None,
            reviewed_ms: 0,
            settled_ms: 0,
        })
    }

    pub(crate) fn configure(&mut self, settings: &crate::StreamConfig) {
        self.settings = settings.order;
        self.is_archived = settings.archive.as_ref().and_then(|archive| archive.is_archived.clone());
    }

    /// Adds the next frame of this node's subscription. [`SequenceOrder::next`] returns it when it is due.
    pub(crate) fn push(&mut self, frame: Frame<Payload>, now_ms: u64) {
        let Some(range) = self.numbered.range(&frame.payload.bytes) else {
            if self.is_archived.as_ref().is_none_or(|is_archived| is_archived.read(&frame.payload.bytes)) {
                self.unnumbered.unnumbered(&frame.payload.bytes, self.numbered.number(), now_ms);
            }
            return self.pass(frame);
        };
        self.unnumbered.numbered();
        let is_early = |channel: &SequenceChannel| channel.is_early(range);
        if self.settings.holdback_ms == 0 || !self.channels.get(&range.channel).is_some_and(is_early) {
            self.release(range, frame, now_ms);
            return self.release_successors(range.channel, now_ms);
        }
        while !self.waits.is_empty()
            && (self.waits.len() >= WAITING_MAX || self.waiting_bytes + frame.bytes > WAITING_BYTES_MAX)
        {
            self.release_oldest(now_ms);
        }
        // Frames with the same number keep their order.
        let key = (range.from, frame.index);
        self.waits.push_back(HeldBackFrame { since_ms: now_ms, channel: range.channel, key });
        self.waiting.insert(frame.fingerprint.as_u128());
        self.waiting_bytes += frame.bytes;
        if let Some(channel) = self.channels.get_mut(&range.channel) {
            channel.waiting.insert(key, (range, frame));
        }
    }

    /// Passes through a frame whose number is irrelevant to the current sequence, such as a replayed one.
    pub(crate) fn pass(&mut self, frame: Frame<Payload>) {
        self.ready.push_back(frame);
    }

    /// Notes a written record that this node's connection did not deliver.
    pub(crate) fn written(&mut self, payload: &Payload, now_ms: u64) {
        if let Some(range) = self.numbered.range(&payload.bytes) {
            self.note(range, payload, now_ms, false);
            self.release_successors(range.channel, now_ms);
        }
    }

    /// Notes a written record that no subscription delivered. The topic may have had the numbers around it for long, so it
    /// neither begins a channel nor shows a hole.
    pub(crate) fn added(&mut self, payload: &Payload, now_ms: u64) {
        let Some(range) = self.numbered.range(&payload.bytes) else { return };
        if let Some(channel) = self.channels.get_mut(&range.channel) {
            channel.extend(range);
            self.holes.fill(range);
            self.release_successors(range.channel, now_ms);
        }
    }

    /// Notes a message from the archive, and returns whether it has a number.
    pub(crate) fn fills(&mut self, payload: &[u8]) -> bool {
        self.numbered.range(payload).map(|range| self.holes.fill(range)).is_some()
    }

    /// Returns whether this node's subscription has delivered the frame and it is being held back.
    pub(crate) fn holds(&self, fingerprint: Fingerprint) -> bool {
        self.waiting.contains(&fingerprint.as_u128())
    }

    /// Returns whether no frame is held back.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.ready.is_empty()
    }

    /// Returns the next frame that is ready to be merged.
    pub(crate) fn next(&mut self, now_ms: u64) -> Option<Frame<Payload>> {
        while self.ready.is_empty() {
            let first = self.waits.front()?;
            // The frame was already released when its predecessors arrived.
            let is_over = !self.is_waiting(first);
            if !is_over && now_ms.saturating_sub(first.since_ms) < self.settings.holdback_ms {
                return None;
            }
            self.release_oldest(now_ms);
        }
        self.ready.pop_front()
    }

    /// Releases all held-back frames, because their connection has ended.
    pub(crate) fn release_all(&mut self, now_ms: u64) {
        while !self.waits.is_empty() {
            self.release_oldest(now_ms);
        }
        self.channels.values_mut().for_each(|channel| channel.own_next = None);
    }

    /// Returns the due reports of numbers that neither subscription delivered, or that arrived late.
    pub(crate) fn due_reports(&mut self, now: Now) -> Vec<SequenceReport> {
        self.holes.due_reports(self.settings.lost_wait_ms, now.ms())
    }

    /// Notes the time through which the subscriptions have delivered all that the feed has sent, in Unix ms.
    pub(crate) fn settle(&mut self, through_ms: u64, now_ms: u64) {
        if !self.holes.has_unreported() {
            self.settled_ms = through_ms;
        } else if now_ms >= self.reviewed_ms + SETTLE_EVERY_MS {
            self.reviewed_ms = now_ms;
            self.settled_ms = through_ms.min(self.holes.unreported_from_ms().unwrap_or(u64::MAX)).max(self.settled_ms);
        }
    }

    /// Returns the time beyond which the stream must not be called complete while a hole is unreported, in Unix ms. The time does not
    /// go back, because the hole of a quiet channel can begin hours before the message that reveals it.
    pub(crate) fn through_ms(&self) -> Option<u64> {
        self.holes.has_unreported().then_some(self.settled_ms)
    }

    /// Returns why the messages have no usable number, with the pointer to it, if that is due to be reported.
    pub(crate) fn due_unnumbered(&mut self, now: Now) -> Option<(Unnumbered, &str)> {
        Some((self.unnumbered.due_report(now.ms())?, self.numbered.number()))
    }

    /// Returns whether the messages have had no usable number for a while.
    pub(crate) fn lacks_numbers(&self, now_ms: u64) -> bool {
        self.unnumbered.is_lasting(now_ms)
    }

    fn is_waiting(&self, wait: &HeldBackFrame) -> bool {
        self.channels.get(&wait.channel).is_some_and(|channel| channel.waiting.contains_key(&wait.key))
    }

    /// Releases the frame that has waited longest, after those with smaller numbers.
    fn release_oldest(&mut self, now_ms: u64) {
        let Some(HeldBackFrame { channel: id, key, .. }) = self.waits.pop_front() else { return };
        while let Some(channel) = self.channels.get_mut(&id)
            && let Some(first) = channel.waiting.first_entry().filter(|first| *first.key() <= key)
        {
            let (range, frame) = first.remove();
            self.waiting_bytes -= frame.bytes;
            self.release(range, frame, now_ms);
            self.release_successors(id, now_ms);
        }
    }

    fn release(&mut self, range: SequenceRange, frame: Frame<Payload>, now_ms: u64) {
        self.waiting.remove(&frame.fingerprint.as_u128());
        self.note(range, &frame.payload, now_ms, true);
        self.ready.push_back(frame);
    }

    /// Releases the frames of a channel that no longer have a missing predecessor.
    fn release_successors(&mut self, id: u128, now_ms: u64) {
        while let Some(channel) = self.channels.get_mut(&id)
            && let Some((range, frame)) = channel.next_in_turn()
        {
            self.waiting_bytes -= frame.bytes;
            self.release(range, frame, now_ms);
        }
    }

    /// Records a message's numbers. Only with `is_own` can a sequence restart be detected, as that needs every frame.
    fn note(&mut self, range: SequenceRange, payload: &Payload, now_ms: u64, is_own: bool) {
        let read_ms = payload.received_at_ns / 1_000_000;
        let is_full = self.channels.len() >= CHANNELS_MAX;
        let channel = match self.channels.entry(range.channel) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                if !is_full {
                    new.insert(SequenceChannel::new(
                        channel_name(&self.numbered, &payload.bytes),
                        range,
                        read_ms,
                        now_ms,
                    ));
                }
                return;
            }
        };
        let may_restart = is_own && !channel.own_rises(range);
        let restart_after_ms = if may_restart { self.settings.lost_wait_ms } else { u64::MAX };
        match channel.note(range, read_ms, now_ms, restart_after_ms) {
            SequenceStep::InOrder => {}
            SequenceStep::Skips { from, to, after_ms } => {
                let hole = Hole { name: channel.name.clone(), to, read_ms: (after_ms, read_ms), since_ms: now_ms };
                self.holes.push(range.channel, from, hole);
            }
            SequenceStep::Late => self.holes.fill(range),
            SequenceStep::Restarted => self.holes.end(range.channel),
        }
    }
}
