//! What is wrong with one record of a stream or a task, and the headers that tell the reader of its dead letter.

use std::sync::Arc;

use bytes::Bytes;
use twinfeed_connectors::TopicPartition;
use twinfeed_transform::Failure;

/// Limit on the length of an error's text, which may quote the record.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// The partition and offset at which a sink has read a record. Other connectors have none.
pub type Origin<'a> = Option<(&'a TopicPartition, i64)>;

/// Why a record cannot be converted or written, in Kafka Connect's terms.
#[derive(Debug, Clone)]
pub struct Fault {
    pub stage: &'static str,
    /// The Java class of the transform, converter, connector or producer that failed.
    pub class: &'static str,
    /// The Java class of the exception that Connect would throw.
    pub exception: &'static str,
    pub(crate) message: String,
    /// The message may quote the record, so logs and events show it only with `errors.log.include.messages`.
    pub may_quote_record: bool,
    /// The advice for a record that is probably good, if the connector has the wrong converter.
    pub wrong_converter: Option<String>,
}

impl Fault {
    pub(crate) const PRODUCER_STAGE: &str = "KAFKA_PRODUCE";

    /// Creates the fault of a connector class or of the producer. `message` must not quote the record.
    pub fn new(stage: &'static str, class: &'static str, message: String) -> Self {
        let exception = "org.apache.kafka.connect.errors.DataException";
        Self { stage, class, exception, message, may_quote_record: false, wrong_converter: None }
    }

    /// Creates the fault of a record that its topic does not accept.
    pub fn of_producer(message: String) -> Self {
        Self::new(Self::PRODUCER_STAGE, "org.apache.kafka.clients.producer.KafkaProducer", message)
    }

    /// Returns the message, cut to a length that suits a header or a status.
    pub fn short_message(&self) -> String {
        format!("{:.MESSAGE_CHARS_MAX$}", self.message)
    }

    /// Returns the `__connect.errors.*` headers of the record's dead letter. A stream counts as task 0.
    pub fn headers(&self, connector: &str, task: u32, origin: Origin<'_>) -> Vec<(Arc<str>, Option<Bytes>)> {
        let mut headers = Vec::new();
        if let Some((at, offset)) = origin {
            headers.push(("topic", at.topic.to_string()));
            headers.push(("partition", at.partition.to_string()));
            headers.push(("offset", offset.to_string()));
        }
        let message = self.short_message();
        let stack_trace = format!("{}: {message}", self.exception);
        headers.extend([
            ("connector.name", connector.to_owned()),
            ("task.id", task.to_string()),
            ("stage", self.stage.to_owned()),
            ("class.name", self.class.to_owned()),
            ("exception.class.name", self.exception.to_owned()),
            ("exception.message", message),
            ("exception.stacktrace", stack_trace),
        ]);
        headers
            .into_iter()
            .map(|(name, value)| (format!("__connect.errors.{name}").into(), Some(value.into())))
            .collect()
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        Self {
            stage: failure.stage.name(),
            class: failure.class,
            exception: failure.exception,
            may_quote_record: failure.may_quote_record(),
            message: failure.message,
            wrong_converter: None,
        }
    }
}
