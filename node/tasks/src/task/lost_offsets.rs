//! Warns while a source's offsets can expire, and reports a source partition that starts over because its offset may be lost.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use serde_json::json;
use twinfeed_connectors::{SourceOffset, TaskError, TopicPartition};
use twinfeed_kafka::kafka::task::{TaskRecord, blocking};

use super::{runner::Attempt, source_start::Log};

const POLICY_CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct OffsetWatch {
    /// The log at the start of the attempt, while its offsets may be incomplete.
    doubtful: Option<Arc<Log>>,
    /// The source partitions without an offset that have had records since.
    checked: BTreeSet<String>,
    warning: Option<(Instant, Option<String>)>,
}

impl OffsetWatch {
    pub(super) async fn start(attempt: &Attempt<'_>, log: &Arc<Log>) -> Result<Self, TaskError> {
        let has_lost_all = attempt.runner.status.report().records_committed > 0 && log.stored.offsets().is_empty();
        let (read, created_ms) = (log.clone(), attempt.runner.connector.created_at_ms);
        let is_doubtful =
            has_lost_all || blocking(move || read.offsets.may_lack_records_since(&read.stored, created_ms)).await?;
        Ok(Self { doubtful: is_doubtful.then(|| log.clone()), checked: BTreeSet::new(), warning: None })
    }

    /// Checks a poll before it is written. A new table has no offset either, but its topic is new too.
    pub(super) async fn check(
        &mut self,
        attempt: &Attempt<'_>,
        records: &[TaskRecord],
        offsets: &[SourceOffset],
    ) -> Result<(), TaskError> {
        let Some(log) = self.doubtful.as_ref().filter(|_| !records.is_empty()) else { return Ok(()) };
        let unknown =
            offsets.iter().filter(|it| !log.stored.knows(&it.partition)).map(|it| json!(it.partition).to_string());
        let unknown: Vec<String> = unknown.filter(|partition| self.checked.insert(partition.clone())).collect();
        if unknown.is_empty() {
            return Ok(());
        }
        let written = records
            .iter()
            .map(|it| TopicPartition { topic: it.record.topic.clone(), partition: it.partition })
            .collect();
        let offsets = log.offsets.clone();
        if let Some(topic) = blocking(move || offsets.used_topic(written)).await? {
            attempt.runner.status.gap(&format!(
                "may have lost its offset for {}: topic {} has none, and lacks records from the connector's lifetime; the task starts \
                 over, so topic {topic} may get records again",
                unknown.join(", "),
                log.offsets.topic()
            ));
        }
        Ok(())
    }

    /// Returns the warning for the task's status, if there is one.
    pub(super) async fn warning(&mut self, log: &Log) -> Result<Option<&str>, TaskError> {
        if self.warning.as_ref().is_none_or(|(at, _)| at.elapsed() >= POLICY_CHECK_INTERVAL) {
            let offsets = log.offsets.clone();
            self.warning = Some((Instant::now(), blocking(move || Ok(offsets.expiry_warning())).await?));
        }
        Ok(self.warning.as_ref().and_then(|(_, text)| text.as_deref()))
    }
}
