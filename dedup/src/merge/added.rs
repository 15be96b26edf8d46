//! Channels that a change of the subscription messages adds.
//!
//! Only the subscription that has the new configuration delivers them, so their frames are written as they arrive, from
//! the snapshot on, without waiting for alignment. They are recognised by names that occur only in the new configuration.

use super::Merge;
use crate::joining::Joining;
use crate::slots::SlotSet;
use crate::window::WindowEntry;
use crate::{Frame, Side};

/// Number of bytes at the start of a payload that are searched for a name.
const SEARCHED_BYTES_MAX: usize = 1_024;

/// The names of the added channels in lower case, and the side that gets them first.
#[derive(Debug)]
pub(super) struct AddedNames {
    side: Side,
    names: Vec<Vec<u8>>,
}

impl<P> Merge<P> {
    /// Sets whether the subscription messages are being changed. Meanwhile a channel that only one subscription has is no
    /// fault and no gap. Ending the change forgets the added names.
    pub fn set_resubscribing(&mut self, is_resubscribing: bool) {
        self.is_resubscribing = is_resubscribing;
        self.added.take_if(|_| !is_resubscribing);
    }

    /// Notes that this side's next subscription has channels with these names, which the other side lacks.
    pub fn names_added(&mut self, side: Side, names: &[String]) {
        let names = names.iter().filter(|name| !name.is_empty()).map(|name| name.to_ascii_lowercase().into_bytes());
        if self.added.replace(AddedNames { side, names: names.collect() }).is_none() && self.has_reference(side) {
            self.write_buffered_additions(side);
        }
    }

    /// Writes the frames of added channels that have arrived already: a standby can learn of a change before its owner does.
    fn write_buffered_additions(&mut self, side: Side) {
        for (sample, frame) in self.joining_mut(side).map(Joining::take_frames).unwrap_or_default() {
            if self.is_added(side, &frame) && !self.window.has(frame.fingerprint) {
                self.write_added(side, frame, sample.at_ms);
            } else if let Some(joining) = self.joining_mut(side) {
                joining.push(sample, frame);
            }
        }
    }

    /// Returns whether this frame belongs to an added channel and is not in the stream yet.
    pub(super) fn is_added(&mut self, side: Side, frame: &Frame<P>) -> bool {
        let Some(added) = &mut self.added else { return false };
        let payload = (self.inspector.bytes)(&frame.payload);
        let text = payload[..payload.len().min(SEARCHED_BYTES_MAX)].to_ascii_lowercase();
        if side != added.side {
            // A name that the other subscription delivers too is an ordinary word, or its channel has been added there.
            added.names.retain(|name| !has_word(&text, name));
            return false;
        }
        added.names.iter().any(|name| has_word(&text, name))
    }

    /// Writes the frame of an added channel while its subscription is joining.
    pub(super) fn write_added(&mut self, side: Side, frame: Frame<P>, at_ms: u64) {
        let mut entry = WindowEntry::new(frame.fingerprint, self.queue.next_record(), self.now_ms, SlotSet::EMPTY);
        entry.content = self.content_of(&frame);
        let ordinal = self.window.insert(entry);
        if let Some(joining) = self.joining_mut(side) {
            joining.written.push(ordinal);
        }
        self.delivered(side, &frame, None, entry.record, at_ms);
        self.note_written(frame.fingerprint);
        self.queue.push(frame, ordinal);
        self.counts.accepted += 1;
    }
}

/// Returns whether the text contains the word, other than as part of a longer one.
fn has_word(text: &[u8], word: &[u8]) -> bool {
    let is_boundary = |byte: Option<&u8>| byte.is_none_or(|byte| !byte.is_ascii_alphanumeric());
    text.windows(word.len()).enumerate().any(|(start, candidate)| {
        let before = start.checked_sub(1).and_then(|before| text.get(before));
        candidate == word && is_boundary(before) && is_boundary(text.get(start + word.len()))
    })
}
