//! Places order books among the updates of the standby or the local secondary, while the owner's connection delivers nothing.

use twinfeed_dedup::Side;

use super::{Traffic, WriterStream};
use crate::{
    frame::{Frame, SubscriptionEvent},
    io::{ConnectionSlot, Now},
    relay::StandbyMessage,
};

/// The owner's connection is passed over if it does not lead the stream, and has delivered nothing for this long.
const SILENT_MS_MIN: u64 = 2_000;

impl WriterStream {
    /// Decides which subscription the books follow.
    pub(super) fn choose_side(&mut self, now: Now) {
        let is_silent = self.holds.books.as_ref().is_some_and(|it| now.ms() >= it.last_frame_ms() + SILENT_MS_MIN);
        let is_needed = is_silent && !self.is_leaving && !self.is_leading();
        let sequence = self.owner().and_then(|owner| {
            owner.books_revision += u64::from(std::mem::replace(&mut owner.wants_payloads, is_needed) != is_needed);
            (is_needed && owner.has_merged_other_side()).then(|| owner.merge.next_sequence() - 1)
        });
        match (self.holds.follows_other_after, sequence) {
            (Some(_), None) => self.release_holds(now),
            (None, Some(_)) if self.holds.since_ms().is_none() && self.holds.deferred.is_empty() => {
                self.holds.follows_other_after = sequence;
                self.holds.books.iter_mut().for_each(|books| books.follow(Side::Standby));
            }
            _ => {}
        }
    }

    /// Returns whether this traffic could bring an update into the topic that the books have not admitted.
    pub(super) fn interrupts_other_side(&self, traffic: &Traffic) -> bool {
        use StandbyMessage::{AllSent, Frames, ReceivedThrough};
        match traffic {
            Traffic::Fed(ConnectionSlot::Primary, event) => matches!(event, SubscriptionEvent::Frames { .. }),
            Traffic::Fed(_, event) => {
                matches!(event, SubscriptionEvent::Closed { .. } | SubscriptionEvent::Opened { .. })
            }
            Traffic::FromStandby(Frames { .. }, _) => self.as_owner().is_none_or(|owner| owner.has_local_secondary()),
            Traffic::FromStandby(AllSent { .. } | ReceivedThrough(_), _) | Traffic::Ledger(_) => false,
            Traffic::FromStandby(..) => true,
        }
    }

    /// Passes on the deferred traffic, up to the first update that has to wait for a book.
    pub(super) fn deliver_admitted(&mut self, now: Now) {
        while let Some((hold, mut traffic)) = self.holds.deferred.pop_front() {
            let is_whole = match &mut traffic {
                Traffic::FromStandby(..) | Traffic::Ledger(_) if self.must_end_relay => continue,
                Traffic::FromStandby(StandbyMessage::Frames { subscription, first_index, frames }, node) => {
                    self.admit(frames, now, |stream, frames| {
                        let first_index = std::mem::replace(first_index, *first_index + frames.len() as u64);
                        let part = StandbyMessage::Frames { subscription: *subscription, first_index, frames };
                        stream.deliver(Traffic::FromStandby(part, *node), now);
                    })
                }
                Traffic::Fed(ConnectionSlot::LocalSecondary, SubscriptionEvent::Frames { subscription, frames }) => {
                    self.admit(frames, now, |stream, frames| {
                        let part = SubscriptionEvent::Frames { subscription: *subscription, frames };
                        stream.apply_local_secondary_event(part, now);
                    })
                }
                _ => true,
            };
            if !is_whole {
                return self.holds.deferred.push_front((hold, traffic));
            }
            self.deliver(traffic, now);
        }
    }

    /// Returns true if all frames may pass. Otherwise it takes out those that may, and gives them to `deliver`.
    fn admit(&mut self, frames: &mut Vec<Frame>, now: Now, deliver: impl FnOnce(&mut Self, Vec<Frame>)) -> bool {
        let Some(books) = &mut self.holds.books else { return true };
        let Some(stop) = frames.iter().position(|frame| !books.admits(frame, now.ms())) else { return true };
        if stop > 0 {
            deliver(self, frames.drain(..stop).collect());
        }
        false
    }
}
