//! Missing messages of a stream: backfill requests, and notices for the topic's consumers.

use super::Stream;
use crate::{
    event::Event,
    frame::Frame,
    phase::Phase,
    port::{Now, Output},
};

impl Stream {
    /// Takes the pending events. If configured, those about missing messages are also written to the topic, ahead of
    /// the records that follow.
    pub(crate) fn take_events(&mut self, now: Now) -> Vec<Event> {
        let events: Vec<Event> = self.account.take_events().collect();
        if self.settings.tells_gaps
            && let Phase::Owning(owner) = &mut self.phase
        {
            events.iter().filter(|event| event.is_of_missing()).for_each(|event| owner.tell(event, now));
        }
        events
    }

    pub(crate) fn ask_for_missing(&mut self, now: Now) -> Option<Output> {
        let stream = self.id();
        let numbers = self.owner()?.order.as_mut()?.ask(now.ms())?;
        Some(Output::Backfill { stream, numbers })
    }

    pub(crate) fn backfilled(&mut self, found: Result<Vec<Frame>, String>, now: Now) {
        let Phase::Owning(owner) = &mut self.phase else { return };
        let written = match found {
            Ok(frames) => {
                let written = owner.backfill(frames, now.ms());
                if written == 0 {
                    self.account.not_backfilled("the response contains none of them", now);
                }
                written
            }
            Err(why) => {
                self.account.not_backfilled(&why, now);
                0
            }
        };
        if let Some(order) = &mut owner.order {
            order.answered(written > 0, now.ms());
        }
    }
}
