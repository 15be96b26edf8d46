//! Events about a stream's spill.

use super::{StreamReporter, bounds};
use crate::{completeness::GapCause, io::Now, reporting::texts::between};

/// Time for which a spill must be empty to count as ended: under a load that Kafka barely keeps up with, it flaps.
const ENDED_MS: u64 = 5_000;
/// Minimum interval between `spill.failed` events: a failing disk fails on every attempt.
const FAILED_EVERY_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct SpillEventState {
    /// When the spill last held data. Cleared when its end is reported.
    used_at_ms: Option<u64>,
    failed_at_ms: Option<u64>,
}

impl StreamReporter {
    pub(crate) fn spilling(&mut self, bytes: u64, bytes_max: u64, now: Now) {
        self.report.spilled_bytes = bytes;
        self.report.tally.spilled_bytes_max = bytes_max;
        if bytes > 0 && self.spilling.used_at_ms.replace(now.ms()).is_none() {
            let text = "messages waiting for Kafka are spilled to this node's disk, up to twinfeed.spill.bytes.max";
            self.event("spill.started", text.to_owned(), &[], now);
        }
        if self.spilling.used_at_ms.take_if(|at_ms| now.ms() >= *at_ms + ENDED_MS).is_some() {
            self.event("spill.ended", "the spill on this node's disk is empty".to_owned(), &[], now);
        }
    }

    pub(crate) fn spill_failed(&mut self, why: &str, now: Now) {
        if self.spilling.failed_at_ms.is_none_or(|at_ms| now.ms() >= at_ms + FAILED_EVERY_MS) {
            self.spilling.failed_at_ms = Some(now.ms());
            self.event("spill.failed", why.to_owned(), &[], now);
        }
    }

    pub(crate) fn spill_reconciled(&mut self, messages: u64, now: Now) {
        let text = format!(
            "{messages} messages on this node's disk are newer than the end of the topic, and are written first"
        );
        self.event("spill.recovered", text, &[("messages", messages.to_string())], now);
    }

    /// Reports a damaged segment of an earlier process. The number of messages that it held is unknown.
    pub(crate) fn spill_torn(&mut self, segment: u64, now: Now) {
        let text = format!(
            "segment {segment} of the spill is truncated or damaged; the gap reported next includes its missing messages"
        );
        self.event("spill.failed", text, &[], now);
    }

    pub(crate) fn spill_damaged(&mut self, messages: u64, from_ms: u64, to_ms: u64, now: Now) {
        if messages == 0 {
            return;
        }
        self.count_gap(now);
        self.log_gap(GapCause::SpillDamaged, from_ms, to_ms);
        self.report.tally.gap_messages += messages;
        let when = between(from_ms, to_ms);
        let text =
            format!("a spill file is damaged or missing: {messages} messages are lost, read {when}; check the disk");
        let [from, to] = bounds(from_ms, to_ms);
        self.event("gap", text, &[("dropped", messages.to_string()), from, to], now);
    }
}
