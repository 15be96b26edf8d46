//! Reports on Kafka's behaviour: transient problems, throttling, timestamps, and records that it has lost.

use super::{StreamReporter, bounds};
use crate::{
    completeness::GapCause,
    io::Now,
    reporting::{
        summary::EventSummary,
        texts::{between, counted, equal_ignoring_numbers},
    },
    writer::batch_limit::THROTTLED_FOR_MS,
};

const THROTTLED: &str = "Kafka throttles this writer to enforce a quota, so messages are delayed, and kept up to the \
                         buffer limit; raise the quota (producer_byte_rate) of the node's user or client.id";

/// The sources of the report's `trouble`, and events that are not due yet.
#[derive(Debug, Default)]
pub(super) struct KafkaCondition {
    /// The current problem other than throttling, which also accompanies successful writes.
    pub(super) trouble: Option<String>,
    throttled_until_ms: Option<u64>,
    old_timestamps: EventSummary,
}

impl StreamReporter {
    /// Reports a problem that may be transient. A text that differs only in its numbers emits no new event.
    pub(crate) fn trouble(&mut self, text: &str, now: Now) {
        if !self.kafka.trouble.as_ref().is_some_and(|known| equal_ignoring_numbers(known, text)) {
            self.event("writer.trouble", text.to_owned(), &[], now);
        }
        self.set_problem(Some(text));
    }

    /// Withdraws a refusal that concerned the former configuration. A restart discards the backlog of a failed stream, so
    /// one that has just been corrected must not count as failed.
    pub(crate) fn forget_refusal(&mut self, now: Now) {
        if self.refused_since_ms.is_some() {
            self.refused_since_ms = Some(now.ms());
            self.kafka_failed = None;
            self.settle_failure();
            self.set_problem(None);
        }
    }

    pub(super) fn set_problem(&mut self, text: Option<&str>) {
        self.kafka.trouble = text.map(str::to_owned);
        self.publish_problem();
    }

    fn publish_problem(&mut self) {
        let throttled = self.kafka.throttled_until_ms.map(|_| THROTTLED);
        let texts: Vec<&str> = self.kafka.trouble.as_deref().into_iter().chain(throttled).collect();
        self.report.trouble = (!texts.is_empty()).then(|| texts.join("; "));
    }

    pub(crate) fn throttled(&mut self, now: Now) {
        if self.kafka.throttled_until_ms.replace(now.ms() + THROTTLED_FOR_MS).is_none() {
            self.event("writer.trouble", THROTTLED.to_owned(), &[], now);
            self.publish_problem();
        }
    }

    pub(super) fn is_only_throttled(&self) -> bool {
        self.kafka.throttled_until_ms.is_some() && self.kafka.trouble.is_none()
    }

    pub(crate) fn timestamps_refused(&mut self, now: Now) {
        let text = "Kafka rejects the receive time as a timestamp: the clock of a node or a broker is wrong; records \
                    get a timestamp that Kafka accepts, and their header keeps the receive time";
        self.event("timestamps.refused", text.to_owned(), &[], now);
    }

    pub(crate) fn old_timestamps(&mut self, records: u64, topic: &str, now: Now) {
        self.kafka.old_timestamps.add(records, now.wall_ms(), now.wall_ms(), topic);
    }

    pub(crate) fn records_lost(&mut self, partition: &str, offsets: i64, after_ms: u64, now: Now) {
        self.count_gap(now);
        let from_ms = after_ms.min(now.wall_ms());
        let to_ms = now.wall_ms();
        self.log_gap(GapCause::KafkaLostRecords, from_ms, to_ms);
        let when = if from_ms == 0 { "until now".to_owned() } else { between(from_ms, to_ms) };
        let text = format!(
            "Kafka has lost committed records: {partition} ends {offsets} offsets earlier than before, so messages read \
             {when} may be missing; check whether the topic was recreated, or a replica that was not in sync became leader"
        );
        let [from, to] = bounds(from_ms, to_ms);
        self.event("gap", text, &[from, to, ("offsets", offsets.to_string())], now);
    }

    pub(crate) fn unused_partitions(&mut self, partitions: usize, now: Now) {
        let text = format!(
            "topic {} has {partitions} partitions, but records without a key all go to partition 0; choose with \
             twinfeed.partition",
            self.report.tally.topic
        );
        self.event("partitions.unused", text, &[("partitions", partitions.to_string())], now);
    }

    pub(super) fn tick_kafka(&mut self, now: Now) {
        if self.kafka.throttled_until_ms.take_if(|until_ms| *until_ms <= now.ms()).is_some() {
            self.publish_problem();
        }
        if let Some((records, ..)) = self.kafka.old_timestamps.due(now.ms()) {
            let text = format!(
                "{} had a timestamp older than message.timestamp.before.max.ms of topic {} allows, and got the receive time \
                 or the current time instead; raise that setting to keep such timestamps",
                counted(records, "record"),
                self.kafka.old_timestamps.first
            );
            self.event("timestamps.refused", text, &[("records", records.to_string())], now);
        }
    }
}
