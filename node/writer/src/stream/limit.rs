//! Enforces a stream's buffer limit while Kafka is down or slow. Every lost message is part of a reported gap.

mod notices;

use super::WriterStream;
use crate::{
    io::{Now, WriterOutput},
    settings::WhenFull,
    stream::phase::StreamPhase,
};

#[derive(Debug, Default)]
pub(super) struct BufferLimitState {
    /// Reading from the feed is paused.
    is_blocked: bool,
    output: Option<WriterOutput>,
    pub(super) early_notices: notices::EarlyNotices,
}

impl WriterStream {
    pub(super) fn limit(&mut self, now: Now) {
        self.tick_spill(now);
        let bytes_max = self.settings.buffer_bytes_max.saturating_add(self.grace_bytes());
        if self.settings.when_full == WhenFull::Block {
            // Resume at half the limit: resuming at the limit would flap with every batch.
            let free_from = if self.limit.is_blocked { bytes_max / 2 } else { bytes_max };
            return self.block(self.held_bytes() > free_from, now);
        }
        self.block(false, now);
        if let StreamPhase::Owner(owner) = &mut self.phase {
            let is_newest = self.settings.when_full == WhenFull::DropNewest;
            let dropped = |received_at_ns| self.reporter.overflow(received_at_ns);
            return notices::drop_messages(&mut owner.merge, bytes_max, is_newest, dropped);
        }
        while self.held_bytes() > bytes_max && self.drop_one() {}
    }

    pub(super) fn held_bytes(&self) -> usize {
        match &self.phase {
            StreamPhase::Standby(standby) => standby.retention.bytes(),
            StreamPhase::Initialising(init) => init.retention.bytes(),
            StreamPhase::Owner(owner) => owner.merge.bytes().ready,
            StreamPhase::Fenced => 0,
        }
    }

    /// Drops one retained frame. Returns whether there was one.
    fn drop_one(&mut self) -> bool {
        let is_newest = self.settings.when_full == WhenFull::DropNewest;
        let dropped = match &mut self.phase {
            StreamPhase::Standby(standby) if is_newest => standby.drop_newest(),
            StreamPhase::Standby(standby) => standby.retention.drop_oldest(),
            StreamPhase::Initialising(init) if is_newest => init.retention.drop_newest(None),
            StreamPhase::Initialising(init) => init.retention.drop_oldest(),
            StreamPhase::Owner(_) | StreamPhase::Fenced => return false,
        };
        // A frame is not lost if the owner has it too and does not rely on this copy; otherwise only if the owner fails.
        if let Some(dropped) = dropped.as_ref().filter(|dropped| dropped.is_gap) {
            let received_at_ns = dropped.frame.payload.received_at_ns;
            match &self.phase {
                StreamPhase::Standby(standby) => {
                    self.reporter.standby_dropped(received_at_ns, standby.retention.missing())
                }
                _ => self.reporter.overflow(received_at_ns),
            }
        }
        dropped.is_some()
    }

    fn block(&mut self, is_blocked: bool, now: Now) {
        if std::mem::replace(&mut self.limit.is_blocked, is_blocked) != is_blocked {
            self.reporter.blocked(is_blocked, now);
            self.limit.output = Some(WriterOutput::Block { stream: self.settings.stream, is_blocked });
        }
    }

    /// Takes the pending output that pauses or resumes the feed.
    pub(crate) fn take_block_output(&mut self) -> Option<WriterOutput> {
        self.limit.output.take()
    }
}
