//! What is told of a stream's spill.

use super::{Account, bounds};
use crate::{port::Now, words::between};

/// A spill that was empty for so long has ended: under a load that Kafka just keeps up with, it comes and goes all the time.
const ENDED_MS: u64 = 5_000;
/// A disk that fails does so with every attempt.
const FAILED_EVERY_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Spilling {
    /// When it held something last, until its end is told.
    used_at_ms: Option<u64>,
    failed_at_ms: Option<u64>,
}

impl Account {
    pub(crate) fn spilling(&mut self, (bytes, bytes_max): (u64, u64), now: Now) {
        (self.report.spilled_bytes, self.report.tally.spilled_bytes_max) = (bytes, bytes_max);
        if bytes > 0 && self.spilling.used_at_ms.replace(now.ms()).is_none() {
            let text = "messages wait for Kafka on this node's disk, up to twinfeed.spill.bytes.max";
            self.event("spill.started", text.to_owned(), &[], now);
        }
        if self.spilling.used_at_ms.take_if(|at_ms| now.ms() >= *at_ms + ENDED_MS).is_some() {
            self.event("spill.ended", "nothing waits on this node's disk any more".to_owned(), &[], now);
        }
    }

    pub(crate) fn spill_failed(&mut self, why: &str, now: Now) {
        if self.spilling.failed_at_ms.is_none_or(|at_ms| now.ms() >= at_ms + FAILED_EVERY_MS) {
            self.spilling.failed_at_ms = Some(now.ms());
            self.event("spill.failed", why.to_owned(), &[], now);
        }
    }

    pub(crate) fn sifted(&mut self, messages: u64, now: Now) {
        let text =
            format!("{messages} messages on this node's disk come after the end of the topic, and are written first");
        self.event("spill.recovered", text, &[("messages", messages.to_string())], now);
    }

    /// Nobody knows what a former process had in it.
    pub(crate) fn spill_torn(&mut self, segment: u64, now: Now) {
        let text = format!(
            "segment {segment} of the spill is cut off or damaged; the gap that follows includes what it lacks"
        );
        self.event("spill.failed", text, &[], now);
    }

    pub(crate) fn spill_damaged(&mut self, messages: u64, (from_ms, to_ms): (u64, u64), now: Now) {
        if messages == 0 {
            return;
        }
        self.count_gap(now);
        self.report.tally.gap_messages += messages;
        let when = between(from_ms, to_ms);
        let text = format!(
            "a file of the spill is damaged or gone: {messages} messages are lost, read {when}; check the disk"
        );
        let [from, to] = bounds(from_ms, to_ms);
        self.event("gap", text, &[("dropped", messages.to_string()), from, to], now);
    }
}
