//! Where the line of a standby in reserve stands, found by itself: the owner only says what the end of the topic looks like.
//!
//! A reserve relays nothing, so nobody resolves its frames one by one. It looks for the place of its own line in what was written last, as
//! an owner does with a joining subscription: what comes before a clean cut is in the topic, what comes after is kept. All that a takeover
//! needs follows from that, and stays true whoever owns the stream by then (docs/adr/0023). An owner that has never met the line and is to
//! merge it gets it from a little before that place on, so that it can be matched at once.

use std::collections::{BTreeMap, HashMap, VecDeque};

use super::{Held, Retention};
use crate::alignment::{EQUAL_FRAMES_MIN, find_cut, skipped, take_one, times};
use crate::{Ack, Fingerprint, Frame, RecordId, Resolved, SubscriptionId};

/// Frames from before the place that are kept, and what they may weigh together: an owner needs some to match the line with its own.
const SETTLED_FRAMES_MAX: usize = 256;
const SETTLED_BYTES_MAX: usize = 1024 * 1024;

/// A place of the current subscription in the topic.
#[derive(Debug)]
pub(super) struct Place {
    /// The topic holds every frame before this index.
    before: u64,
    /// Records that were there by then, and of which the line may still bring copies.
    surplus: BTreeMap<RecordId, Fingerprint>,
    /// What an owner that is matching the line has resolved meanwhile. It counts when the line is aligned: until then nothing of it may
    /// leave, or a later repeat would be taken for the copy of its record.
    later: Vec<Resolved>,
}

/// Frames of the current subscription from before its place.
#[derive(Debug)]
pub(super) struct Settled<P> {
    frames: VecDeque<Frame<P>>,
    bytes: usize,
}

impl<P> Default for Settled<P> {
    fn default() -> Self {
        Self { frames: VecDeque::new(), bytes: 0 }
    }
}

impl<P> Settled<P> {
    fn push(&mut self, frame: Frame<P>) {
        self.bytes += frame.bytes;
        self.frames.push_back(frame);
        while self.frames.len() > SETTLED_FRAMES_MAX || self.bytes > SETTLED_BYTES_MAX {
            let Some(oldest) = self.frames.pop_front() else { return };
            self.bytes -= oldest.bytes;
        }
    }
}

impl<P> Retention<P> {
    /// Looks for the place of the live line in what the topic held last, in its order, and lets go of what comes before. Returns the last
    /// record that the line has delivered by then; `None` without a place. `lasts`: whether two frames are so far apart in time that an
    /// overlap between them may be believed though it is short.
    pub fn follow(
        &mut self,
        topic: &[(RecordId, Fingerprint)],
        lasts: impl Fn(&Frame<P>, &Frame<P>) -> bool,
    ) -> Option<RecordId> {
        let current = self.current.as_ref().filter(|current| current.connected)?;
        let (id, released_through) = (current.id, current.released_through);
        let held = self.held.iter().find(|held| held.id == id);
        let line: Vec<&Frame<P>> =
            self.settled.frames.iter().chain(held.iter().flat_map(|held| held.frames.values())).collect();
        let fingerprints: Vec<Fingerprint> = line.iter().map(|frame| frame.fingerprint).collect();
        let written: Vec<Fingerprint> = topic.iter().map(|(_, fingerprint)| *fingerprint).collect();
        let cut = find_cut(&fingerprints, &written, |run| {
            run.is_sure || run.frames() >= EQUAL_FRAMES_MIN && lasts(line[run.first.joiner], line[run.last.joiner])
        })?;
        let last = line.get(cut.joiner.checked_sub(1)?)?.index;
        let (before, after) = topic.split_at(cut.ring);
        let surplus = self.surplus_of(&fingerprints[cut.joiner..], after);
        let through = first_owed(&fingerprints[cut.joiner..], &surplus, after).or(before.last().copied())?.0;
        // What a former owner has resolved behind the cut may be in any record. Behind the known place nothing is left to go back to.
        if last < released_through || self.place.as_ref().is_some_and(|place| last + 1 < place.before) {
            return None;
        }
        if held.is_some_and(|held| held.evicted.within(last + 1..u64::MAX).next().is_some()) {
            return None;
        }
        self.settle(id, last + 1);
        let surplus = surplus.into_iter().collect();
        self.place = Some(Place { before: last + 1, surplus, later: Vec::new() });
        Some(through)
    }

    /// What of the topic the line may still deliver, or has delivered since.
    fn surplus_of(&self, line: &[Fingerprint], topic: &[(RecordId, Fingerprint)]) -> Vec<(RecordId, Fingerprint)> {
        let written: Vec<Fingerprint> = topic.iter().map(|(_, fingerprint)| *fingerprint).collect();
        let mut skipped = skipped(line, &written, self.options.interleave_frames_max).into_iter().peekable();
        let is_open = |(position, _): &(usize, &(RecordId, Fingerprint))| skipped.next_if_eq(position).is_none();
        topic.iter().enumerate().filter(is_open).map(|(_, record)| *record).collect()
    }

    /// Everything before this frame of the current subscription is in the topic.
    fn settle(&mut self, id: SubscriptionId, before: u64) {
        for held in std::mem::take(&mut self.held) {
            let Held { frames, was_aligned, copied_through, .. } = held;
            if held.id != id {
                self.bytes -= frames.into_values().map(|frame| frame.bytes).sum::<usize>();
                continue;
            }
            let mut frames = frames;
            let rest = frames.split_off(&before);
            for frame in frames.into_values() {
                self.bytes -= frame.bytes;
                self.settled.push(frame);
            }
            self.held.push_back(Held { was_aligned, copied_through, frames: rest, ..Held::new(id) });
        }
        self.broken.retain(|broken, (through, _)| *broken == id && *through >= before);
    }

    /// Nobody acknowledges what it holds any more. What was acknowledged before is of use until another owner comes, so only a place of its own
    /// counts.
    pub fn in_reserve(&mut self) {
        (self.aligned, self.redundant) = (false, false);
    }

    /// Whether it has found the place of its line by itself, and no owner has given it another since.
    pub fn has_place(&self) -> bool {
        self.place.is_some()
    }

    /// The same of a line that goes on: it can be relayed from there to an owner that has never met it.
    pub fn keeps_place(&self) -> bool {
        self.has_place() && self.current.as_ref().is_some_and(|current| current.connected)
    }

    /// The line goes on under another name, for an owner that knows nothing of it: from a little before its place on, numbered from 1.
    /// Returns how many frames it has had under that name.
    pub fn renamed(&mut self, id: SubscriptionId) -> u64 {
        let Self { current: Some(current), place: Some(place), .. } = self else { return 0 };
        let settled = std::mem::take(&mut self.settled).frames;
        self.bytes += settled.iter().map(|frame| frame.bytes).sum::<usize>();
        let held = std::mem::take(&mut self.held).into_iter().filter(|held| held.id == current.id);
        let line = settled.into_iter().chain(held.flat_map(|held| held.frames.into_values()));
        let (mut frames, mut numbers, mut before) = (BTreeMap::new(), HashMap::new(), 1);
        for (frame, index) in line.zip(1..) {
            numbers.insert(frame.index, index);
            if frame.index < place.before {
                before = index + 1;
            }
            frames.insert(index, Frame { subscription: id, index, ..frame });
        }
        // Older ones are remembered without a number: nobody will ask for them.
        for received in &mut current.history {
            received.index = numbers.get(&received.index).copied().unwrap_or(0);
        }
        (place.before, current.id) = (before, id);
        place.later.clear();
        (current.was_aligned, current.released_through) = (false, 0);
        let received = frames.len() as u64;
        current.next_index = received + 1;
        self.held.push_back(Held { frames, ..Held::new(id) });
        received
    }

    /// While the line has a place of its own, an owner's acks count from the moment at which it has matched the line, and written what it
    /// held then: now they say all that the place does. Returns what counts now.
    pub(super) fn in_force(&mut self, ack: Ack) -> Ack {
        let Some(place) = &mut self.place else { return ack };
        let speaks_of_current = self.current.as_ref().is_some_and(|current| current.id == ack.subscription);
        let mut resolved = ack.resolved;
        if speaks_of_current && ack.whole {
            resolved.splice(0..0, std::mem::take(&mut place.later));
            self.place = None;
        } else {
            let of_frames = resolved.extract_if(.., |resolved| resolved.index > 0);
            place.later.extend(of_frames);
        }
        Ack { resolved, ..ack }
    }

    /// Lets the oldest frames go until no more are held than an owner would keep of a joining subscription.
    pub fn shorten(&mut self) {
        let (frames_max, bytes_max) = (self.options.joining_frames_max, self.options.joining_bytes_max);
        let frames = |retention: &Self| retention.held.iter().map(|held| held.frames.len()).sum::<usize>();
        while (self.bytes > bytes_max || frames(self) > frames_max) && self.drop_oldest().is_some() {}
    }

    /// For a takeover: the frames and records that count from the place on, instead of what any owner has said; whether there is a place.
    pub(super) fn apply_place(&mut self) -> bool {
        let (Some(place), Some(current)) = (self.place.take(), &self.current) else { return false };
        self.held.retain(|held| held.id == current.id);
        for held in &mut self.held {
            held.frames = held.frames.split_off(&place.before);
            held.was_aligned = true;
        }
        self.surplus = place.surplus;
        true
    }

    /// A frame of this subscription had to go. Without one that is not in the topic there is no place to go on from.
    pub(super) fn let_go(&mut self, id: SubscriptionId, index: u64) -> bool {
        let is_settled = |place: &Place| index < place.before;
        let is_current = self.current.as_ref().is_some_and(|current| current.id == id);
        let is_harmless = is_current && self.place.as_ref().is_some_and(is_settled);
        if is_current && !is_harmless {
            self.place = None;
        }
        is_harmless
    }
}

/// The last record before the first that the line has yet to deliver.
fn first_owed(
    line: &[Fingerprint],
    surplus: &[(RecordId, Fingerprint)],
    topic: &[(RecordId, Fingerprint)],
) -> Option<(RecordId, Fingerprint)> {
    let mut delivered = times(line);
    let is_delivered = |(_, fingerprint): &&(RecordId, Fingerprint)| take_one(&mut delivered, *fingerprint);
    let delivered = surplus.iter().take_while(is_delivered).count();
    match surplus.get(delivered) {
        Some((owed, _)) => topic.iter().take_while(|(record, _)| record < owed).last().copied(),
        None => topic.last().copied(),
    }
}
