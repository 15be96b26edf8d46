//! The complete periods and the gaps of a stream. They are computed from its records, so any node can do it.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use twinfeed_kafka::{
    coverage::{Period, timeline},
    kafka::{self, StreamLocation, record::stream_id},
};
use twinfeed_model::{
    classes::task_class,
    spec::{ConnectorSpec, RecordPolicy},
};
use twinfeed_runtime::clock::wall_ms;

use super::{Admin, Caller, Error, KAFKA_UNAVAILABLE, find_connector};

/// Maximum number of searches that a node runs at once. Each has a thread and a Kafka consumer.
pub(super) const SEARCHES_MAX: usize = 4;
const PERIOD_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);
/// A search has this much less time than its caller waits, so that it can say what it was doing.
const REPORT_MARGIN: Duration = Duration::from_millis(100);

impl Admin {
    /// Returns the periods from `last` ago until now, or by default those of the last 24 hours.
    pub(crate) async fn coverage(
        &self,
        caller: &Caller,
        name: &str,
        last: Option<Duration>,
        deadline: Instant,
    ) -> Result<Vec<Period>, Error> {
        caller.access(name)?;
        // Only the connector's identity and topics come from the cluster, so this needs no quorum.
        let snapshot = self.read_status(caller).await;
        let connector = find_connector(&snapshot, name)?;
        if task_class(&connector.config).is_some() {
            let text =
                format!("{name} reads no WebSocket feed, so it has offsets instead: wsctl connector offsets {name}");
            return Err(Error::precondition("NO_FEED", text));
        }
        let (spec, _) =
            ConnectorSpec::parse(name, &connector.config).map_err(|errors| Error::invalid_config(name, errors))?;
        let options = self.kafka.as_deref().ok_or_else(|| unavailable("this node has no Kafka settings".to_owned()))?;
        let options = kafka::Options { cluster: snapshot.state.cluster_id().clone(), ..options.clone() };
        let now_ms = wall_ms();
        let last_ms = u64::try_from(last.unwrap_or(PERIOD_DEFAULT).as_millis()).unwrap_or(u64::MAX);
        let since_ms = now_ms.saturating_sub(last_ms).max(1);
        let stream = stream_id(&options.cluster, name, connector.created);
        let location = StreamLocation::of(&spec, RecordPolicy::of(&connector.config), stream, connector.created_at_ms);
        let scope = location.since(since_ms, now_ms).ok_or_else(|| {
            Error::invalid_field("last", "the connector has too many time-based topics in that period")
        })?;
        let has_gap_topic = spec.records.gap_topic.is_some();

        let permit = tokio::time::timeout_at(deadline, Arc::clone(&self.searches).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            let text = format!("this node is searching the topics of {SEARCHES_MAX} connectors; retry");
            return Err(Error::Unavailable { reason: "TOO_MANY_SEARCHES", text });
        };
        // The search also ends when the caller stops waiting.
        let cancel = self.stop.child_token();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let search = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            kafka::read_history(&options, &scope, deadline.into_std() - REPORT_MARGIN, &cancel)
        });
        let history = search.await.map_err(|_| Error::NodeFailed)?.map_err(|error| unavailable(error.to_string()))?;
        // A gap topic is never compacted, and has a record for every gap.
        let may_lack_records = history.is_compacted && !has_gap_topic;
        Ok(timeline(&history.partitions, since_ms..now_ms, may_lack_records))
    }
}

fn unavailable(text: String) -> Error {
    Error::Unavailable { reason: KAFKA_UNAVAILABLE, text }
}
