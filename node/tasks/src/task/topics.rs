//! The topics that a task writes to: their creation, partitions and size limits.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use twinfeed_connectors::TaskError;
use twinfeed_kafka::kafka::{self, TopicCreation, TopicInfo, task::task_error};
use twinfeed_model::spec::TaskSpec;

/// How long a topic's partition count and size limit are used before they are looked up again.
const TOPIC_TTL: Duration = Duration::from_secs(60);
/// Limit on the topics that are remembered. A router by time produces new ones for ever.
const TOPICS_MAX: usize = 10_000;

/// Each topic with the time of its lookup, unless that has expired.
type Known = BTreeMap<Arc<str>, (TopicInfo, Option<Instant>)>;

/// The topics of one task, kept across its attempts so that each new producer's batches fit all of them.
#[derive(Default)]
pub(super) struct Topics(Mutex<Known>);

impl Topics {
    fn with<T>(&self, action: impl FnOnce(&mut Known) -> T) -> T {
        action(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn names(&self) -> Vec<Arc<str>> {
        self.with(|known| known.keys().cloned().collect())
    }

    /// Makes the next use of each topic look it up again.
    pub(super) fn expire(&self) {
        self.with(|known| known.values_mut().for_each(|(_, at)| *at = None));
    }

    /// Returns a topic's properties, creating it first if necessary.
    pub(super) async fn get(
        &self,
        topic: &Arc<str>,
        spec: &TaskSpec,
        options: &kafka::Options,
    ) -> Result<TopicInfo, TaskError> {
        let is_fresh = |(_, at): &&(TopicInfo, Option<Instant>)| at.is_some_and(|at| at.elapsed() < TOPIC_TTL);
        if let Some(info) = self.with(|known| known.get(topic).filter(is_fresh).map(|(info, _)| *info)) {
            return Ok(info);
        }
        let info = ensure(topic, spec, options).await.map_err(|error| task_error(&error))?;
        self.with(|known| {
            if known.len() >= TOPICS_MAX {
                known.clear();
            }
            known.insert(topic.clone(), (info, Some(Instant::now())));
        });
        Ok(info)
    }
}

/// Creates a missing topic. One for dead letters takes the largest records that the broker's policy allows of these sizes.
async fn ensure(topic: &str, spec: &TaskSpec, options: &kafka::Options) -> Result<TopicInfo, kafka::Error> {
    let mut creations = Vec::from([options.message_bytes_max, 7 << 20, 0].map(|bytes| creation(spec, topic, bytes)));
    creations.dedup();
    loop {
        let mut found = kafka::ensure_any_topics(options, [(topic.to_owned(), creations.remove(0))].into()).await;
        match found.remove(topic).expect("one result for each topic") {
            Err(kafka::Error::Rejected { .. }) if !creations.is_empty() => {}
            outcome => return outcome,
        }
    }
}

pub(super) fn creation(spec: &TaskSpec, topic: &str, letter_bytes_max: usize) -> TopicCreation {
    let mut creation = TopicCreation::of(&spec.creation, topic, letter_bytes_max);
    if spec.errors.dead_letter_topic.as_deref() == Some(topic) {
        // It takes records without a key, and records that are too large for other topics.
        creation.properties.remove("cleanup.policy");
        let replicas = spec.errors.dead_letter_replicas;
        let replication_factor = if replicas > 0 { replicas } else { creation.replication_factor };
        return TopicCreation { partitions: 1, replication_factor, ..creation };
    }
    TopicCreation { properties: spec.creation.settings(topic).1.properties.clone(), ..creation }
}
