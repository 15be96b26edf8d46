//! What the clients of tasks share: threads, errors, and offset queries.

use std::{collections::BTreeMap, ops::Deref, sync::Arc, time::Duration};

use rdkafka::{
    Offset, TopicPartitionList,
    config::{ClientConfig, FromClientConfigAndContext},
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode as Code},
};
use twinfeed_connectors::{TaskError, TopicPartition};

use crate::kafka::{
    blocking::spawn,
    callbacks::KafkaCallbacks,
    connection::create_client,
    error::{Error, ErrorClass, class},
    options::Options,
    tokens::AnyClient,
};

/// Timeout for one request, including librdkafka's retries.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// An offset for each partition.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;
pub(super) type Consumer = Client<BaseConsumer<KafkaCallbacks>>;

/// Runs blocking work on another thread. The work runs to its end even if the future is dropped.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TaskError> + Send + 'static,
) -> Result<T, TaskError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|error| Err(TaskError::Failed(format!("internal error: {error}"))))
}

/// Converts the error of a topic lookup or creation.
pub fn task_error(error: &Error) -> TaskError {
    match error {
        Error::Rejected { .. } | Error::TopicMissing { .. } => TaskError::Blocked(error.to_string()),
        _ => TaskError::Unavailable(error.to_string()),
    }
}

/// A librdkafka client that is destroyed on a thread of its own, since that waits for the brokers.
pub(super) struct Client<T: AnyClient + 'static>(Option<Arc<T>>);

impl<T: AnyClient + FromClientConfigAndContext<KafkaCallbacks> + 'static> Client<T> {
    pub(super) fn create(options: &Options, config: &ClientConfig) -> Result<Self, TaskError> {
        create_client(config, options.topics.tokens()).map(|it| Self(Some(it))).map_err(|error| task_error(&error))
    }
}

impl<T: AnyClient> Client<T> {
    /// Returns a reference for another thread. Whichever is dropped last destroys the client.
    pub(super) fn share(&self) -> Arc<T> {
        Arc::clone(self.0.as_ref().expect("it is taken only by drop"))
    }

    /// Describes a failed call. A timeout says little, so the client's last connection error is added.
    pub(super) fn error(&self, what: &str, error: &KafkaError) -> TaskError {
        self.error_of(what, error.rdkafka_error_code().unwrap_or(Code::Unknown))
    }

    pub(super) fn error_of(&self, what: &str, code: Code) -> TaskError {
        let cause = self.base().context().last_error().filter(|_| class(code) != ErrorClass::Rejected);
        let is_refused = class(cause.as_ref().map_or(code, |(code, _)| *code)) == ErrorClass::Rejected;
        let cause = cause.map(|(_, why)| format!("; last error: {why}")).unwrap_or_default();
        let text = format!("cannot {what}: {code}{cause}");
        if is_refused { TaskError::Blocked(text) } else { TaskError::Unavailable(text) }
    }
}

impl<T: AnyClient> Deref for Client<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("it is taken only by drop")
    }
}

impl<T: AnyClient + 'static> Drop for Client<T> {
    fn drop(&mut self) {
        let client = self.0.take();
        spawn("kafka-drop", move || drop(client));
    }
}

impl Consumer {
    /// Like [`Client::error`], for a consumer that is not otherwise polled, and so has not yet seen its connection errors.
    pub(super) fn query_error(&self, what: &str, error: &KafkaError) -> TaskError {
        self.serve_callbacks();
        self.error(what, error)
    }

    /// Empties the queue of a consumer without an assignment, which would otherwise grow with every connection error.
    pub(super) fn serve_callbacks(&self) {
        while self.poll(Duration::from_millis(1)).is_some() {}
    }

    /// Returns the offsets of the partitions at `Offset::Beginning` or `Offset::End`, by the client's isolation level.
    pub(super) fn bounds<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        which: Offset,
    ) -> Result<Offsets, TaskError> {
        let asked = partition_list(partitions.into_iter().map(|partition| (partition, which)));
        if asked.count() == 0 {
            return Ok(Offsets::new());
        }
        let what = "query offsets in Kafka";
        let found = self.offsets_for_times(asked, REQUEST_TIMEOUT).map_err(|error| self.query_error(what, &error))?;
        let offsets = offsets_of(&found);
        if offsets.len() == found.count() { Ok(offsets) } else { Err(self.error_of(what, Code::LeaderNotAvailable)) }
    }
}

pub(super) fn partition_list<'a>(
    offsets: impl IntoIterator<Item = (&'a TopicPartition, Offset)>,
) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for (TopicPartition { topic, partition }, offset) in offsets {
        // Only a negative offset is refused. The partition then keeps the invalid offset, which Kafka refuses too.
        let _ = list.add_partition(topic, *partition).set_offset(offset);
    }
    list
}

/// Returns the absolute offsets in a list.
pub(super) fn offsets_of(list: &TopicPartitionList) -> Offsets {
    let elements = list.elements();
    let offsets = elements.iter().filter_map(|element| match (element.error(), element.offset()) {
        (Ok(()), Offset::Offset(offset)) => {
            Some((TopicPartition { topic: element.topic().into(), partition: element.partition() }, offset))
        }
        _ => None,
    });
    offsets.collect()
}
