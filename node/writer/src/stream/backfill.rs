//! Missing messages of a stream: backfill requests, and notices for the topic's consumers.

use super::WriterStream;
use crate::{
    completeness::ReportedGap,
    event::Event,
    frame::Frame,
    io::{Now, Output},
    stream::phase::StreamPhase,
};

impl WriterStream {
    /// Takes the pending events. If configured, those about missing messages are also written to the topic, ahead of
    /// the records that follow.
    pub(crate) fn take_events(&mut self, now: Now) -> Vec<Event> {
        let events: Vec<Event> = self.reporter.take_events().collect();
        if !self.settings.tells_gaps {
            return events;
        }
        let notices = events.iter().filter(|event| event.concerns_consumers());
        match &mut self.phase {
            StreamPhase::Owner(owner) => {
                self.limit.early_notices.take().iter().for_each(|event| owner.write_notice(event, now));
                notices.for_each(|event| owner.write_notice(event, now));
            }
            StreamPhase::Initialising(_) => notices.for_each(|event| self.limit.early_notices.push(event.clone())),
            StreamPhase::Standby(_) | StreamPhase::Fenced => {}
        }
        events
    }

    /// See [`crate::Writer::insert`].
    pub(crate) fn insert(&mut self, subscription: u64, frames: Vec<Frame>, frame: Frame, now: Now) -> bool {
        self.take_frames(subscription, frames, now);
        !self.is_leaving && self.owner().is_some_and(|owner| owner.insert(frame))
    }

    /// See [`crate::Fact::Archived`].
    pub(crate) fn archived(&mut self, frames: Vec<Frame>, filled: &[ReportedGap]) {
        let Some(owner) = self.owner() else { return };
        let last_sequence = owner.write_archived(frames).unwrap_or(0);
        for gap in filled {
            self.reporter.gaps.withdraw(*gap, last_sequence.saturating_sub(1));
        }
    }

    pub(crate) fn has_written_archived(&self) -> bool {
        matches!(&self.phase, StreamPhase::Owner(owner) if owner.archived_through <= owner.merge.committed_through())
    }

    pub(crate) fn knows(&self, frame: &Frame) -> bool {
        matches!(&self.phase, StreamPhase::Owner(owner) if owner.knows(frame))
    }

    pub(crate) fn next_backfill(&mut self, now: Now) -> Option<Output> {
        let stream = self.id();
        let numbers = self.owner()?.order.as_mut()?.next_backfill(now.ms())?;
        Some(Output::Backfill { stream, numbers })
    }

    pub(crate) fn backfilled(&mut self, found: Result<Vec<Frame>, String>, now: Now) {
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        let written = match found {
            Ok(frames) => {
                let written = owner.backfill(frames, now.ms());
                if written == 0 {
                    self.reporter.not_backfilled("the response contains none of them", now);
                }
                written
            }
            Err(why) => {
                self.reporter.not_backfilled(&why, now);
                0
            }
        };
        if let Some(order) = &mut owner.order {
            order.backfill_completed(written > 0, now.ms());
        }
    }
}
