//! Which topics a takeover looks at, of a stream whose topics follow the time (docs/adr/0032).

use std::collections::BTreeSet;

use twinfeed_writer::StreamPlan;

use crate::{kafka, model::calendar::Calendar};

/// By so much two nodes may differ in when they have read a message: their lines and their clocks together.
const APART_MS_MAX: u64 = 600_000;
/// The last record is looked for in the topics of so many earlier periods: the latest may have been made and never written.
const EARLIER_MAX: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Dated {
    /// Where copies of what this node holds may be.
    pub(super) read: BTreeSet<String>,
    /// Those whose ends are learned, and told with every ack. They reach further than any successor reads: it would take old records of a
    /// topic that no ack has named for new ones, and repeats for their copies.
    pub(super) known: BTreeSet<String>,
}

impl Dated {
    pub(super) async fn of(
        calendar: &Calendar,
        plan: &StreamPlan,
        kafka: &kafka::Options,
        now_ms: u64,
    ) -> Result<Self, kafka::Error> {
        let held_ms = plan.held_from_ms.unwrap_or(now_ms);
        let within = |by_ms: u64| held_ms.min(now_ms).saturating_sub(by_ms)..=held_ms.max(now_ms) + by_ms;
        let [read, mut known] = [APART_MS_MAX, 2 * APART_MS_MAX].map(|by_ms| calendar.between(within(by_ms)));
        if !plan.redundant {
            // The last record bounds the gap, however long ago it was.
            let earlier = calendar.before(*within(2 * APART_MS_MAX).start());
            let existing = &kafka::existing_topics(kafka, earlier.iter().flatten().cloned().collect()).await? - &known;
            let earlier = earlier.iter().map(|topics| topics & &existing).filter(|topics| !topics.is_empty());
            known.extend(earlier.take(EARLIER_MAX).flatten());
        }
        Ok(Self { read, known })
    }
}
