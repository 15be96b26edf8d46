//! Selects the topics that a takeover reads for a stream with time-based topic names (docs/adr/0032).

use std::collections::BTreeSet;

use twinfeed_kafka::kafka;
use twinfeed_model::calendar::TopicCalendar;
use twinfeed_writer::LookupPlan;

/// Maximum difference between two nodes' receive times for one message: subscription skew plus clock skew.
const RECEIVE_SKEW_MS_MAX: u64 = 600_000;
/// Number of earlier periods searched for the last record: the latest topic may exist but be empty.
const EARLIER_MAX: usize = 2;

#[derive(Debug, Default)]
pub(super) struct DatedTopics {
    /// Topics that may hold copies of the frames on this node.
    pub(super) read: BTreeSet<String>,
    /// Topics whose end offsets are fetched and sent with every ack. They cover more time than any successor reads: in
    /// a topic that no ack has named, it would mistake old records for new ones, and repeats for their copies.
    pub(super) known: BTreeSet<String>,
}

impl DatedTopics {
    pub(super) async fn of(
        calendar: &TopicCalendar,
        plan: &LookupPlan,
        kafka: &kafka::Options,
        now_ms: u64,
    ) -> Result<Self, kafka::Error> {
        let held_ms = plan.held_from_ms.unwrap_or(now_ms);
        let within = |by_ms: u64| held_ms.min(now_ms).saturating_sub(by_ms)..=held_ms.max(now_ms) + by_ms;
        let [read, mut known] =
            [RECEIVE_SKEW_MS_MAX, 2 * RECEIVE_SKEW_MS_MAX].map(|by_ms| calendar.between(within(by_ms)));
        if !plan.redundant {
            // The last record bounds the gap, however long ago it was.
            let earlier = calendar.before(*within(2 * RECEIVE_SKEW_MS_MAX).start());
            let existing = &kafka::existing_topics(kafka, earlier.iter().flatten().cloned().collect()).await? - &known;
            let earlier = earlier.iter().map(|topics| topics & &existing).filter(|topics| !topics.is_empty());
            known.extend(earlier.take(EARLIER_MAX).flatten());
        }
        Ok(Self { read, known })
    }
}
