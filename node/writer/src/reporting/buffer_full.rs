//! Events for a full buffer: a paused feed, and dropped messages.

use super::{StreamReporter, bounds};
use crate::{completeness::GapCause, io::Now, report::DropReason, reporting::texts::between};

impl StreamReporter {
    pub(crate) fn blocked(&mut self, is_blocked: bool, now: Now) {
        let (kind, text) = if is_blocked {
            (
                "feed.blocked",
                "the buffer limit was reached, so the feed is not read (twinfeed.buffer.full=block); if its server closes the \
                 connection, messages are lost until it reconnects: restore Kafka, or raise twinfeed.buffer.bytes.max",
            )
        } else {
            ("feed.unblocked", "the buffer has space again; reading from the feed has resumed")
        };
        self.event(kind, text.to_owned(), &[], now);
    }

    /// Counts a frame or record that was dropped because the buffer is full.
    pub(crate) fn overflow(&mut self, received_at_ns: u64) {
        let at_ms = received_at_ns / 1_000_000;
        self.lost(1, (at_ms, at_ms));
    }

    fn lost(&mut self, messages: u64, read_ms: (u64, u64)) {
        self.report.tally.gap_messages += messages;
        self.report.tally.dropped[DropReason::BufferFull as usize] += messages;
        let (first_ms, last_ms) = read_ms;
        self.dropped.add(messages, first_ms, last_ms, "");
        self.log_gap(GapCause::BufferFull, first_ms, last_ms);
    }

    /// Counts a message that a full standby dropped before its owner wrote it. `open` such messages are now unconfirmed.
    pub(crate) fn standby_dropped(&mut self, received_at_ns: u64, open: u64) {
        let at_ms = received_at_ns / 1_000_000;
        let (from_ms, to_ms) = if open <= 1 { (at_ms, at_ms) } else { self.standby_dropped_ms };
        self.standby_dropped_ms = (from_ms.min(at_ms), to_ms.max(at_ms));
        self.standby_dropped.add_one(received_at_ns);
    }

    /// Reports those messages as lost: the owner is gone and never acked them. A few may be in the topic nevertheless.
    pub(crate) fn lost_with_owner(&mut self, messages: u64, now: Now) {
        if messages > 0 {
            self.lost(messages, self.standby_dropped_ms);
            self.emit_dropped(now);
        }
    }

    pub(super) fn emit_dropped(&mut self, now: Now) {
        if let Some((messages, from_ms, to_ms)) = self.standby_dropped.due(now.ms()) {
            let when = between(from_ms, to_ms);
            let text = format!(
                "the buffer limit was reached: this standby dropped {messages} messages that the owner has yet to write, \
                 read {when}; they are lost only if the owner fails before writing them"
            );
            let [from, to] = bounds(from_ms, to_ms);
            self.event("standby.full", text, &[("messages", messages.to_string()), from, to], now);
        }
        if let Some((dropped, from_ms, to_ms)) = self.dropped.due(now.ms()) {
            self.count_gap(now);
            let when = between(from_ms, to_ms);
            let text = format!("the buffer limit was reached: {dropped} waiting messages were dropped, read {when}");
            let [from, to] = bounds(from_ms, to_ms);
            self.event("gap", text, &[("dropped", dropped.to_string()), from, to], now);
        }
    }
}
