//! The handling of a record that cannot be converted or written: `errors.*`.

use std::sync::Arc;

use bytes::Bytes;
use twinfeed_connectors::{TaskError, TopicPartition};
use twinfeed_transform::{Cause, Encoded, Failure};

use super::status::Counts;
use crate::{
    kafka::task::TaskRecord,
    model::{spec::ErrorPolicy, task::TaskId},
};

const DATA_EXCEPTION: &str = "org.apache.kafka.connect.errors.DataException";
/// Limit on an error's text in a header, which may quote the record.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// What is wrong with one record, in Kafka Connect's terms.
#[derive(Debug, Clone)]
pub(super) struct Fault {
    stage: &'static str,
    class: &'static str,
    exception: &'static str,
    message: String,
    /// The message may quote the record.
    is_sensitive: bool,
    /// Set if the record is probably good and the connector has the wrong converter.
    wrong_converter: Option<String>,
}

impl Fault {
    /// Returns the fault of a record. A missing schema is none: the task waits for it.
    pub(super) fn of(failure: Failure) -> Result<Self, TaskError> {
        let is_sensitive = failure.may_quote_record();
        let (cause, Failure { stage, class, exception, message }) = (failure.cause(), failure);
        match cause {
            Cause::Record => {
                Ok(Self { stage: stage.name(), class, exception, message, is_sensitive, wrong_converter: None })
            }
            Cause::RegistryUnavailable => Err(TaskError::Unavailable(message)),
            Cause::NoSchema => Err(TaskError::Blocked(message)),
        }
    }

    /// Creates the fault of a connector class, or of the producer. `message` does not quote the record.
    pub(super) fn new(stage: &'static str, class: &'static str, message: String) -> Self {
        Self { stage, class, exception: DATA_EXCEPTION, message, is_sensitive: false, wrong_converter: None }
    }

    /// Names the converter to set if one that uses no schema registry has failed on a record in a registry's format.
    pub(super) fn with_format_of(self, record: &Encoded) -> Self {
        let (part, bytes) = match self.stage {
            _ if self.class.starts_with("io.confluent.") => return self,
            "KEY_CONVERTER" => ("key", &record.key),
            "VALUE_CONVERTER" => ("value", &record.value),
            _ => return self,
        };
        // The format is a zero, the schema's id in four bytes, and the data.
        let (format, converter, otherwise) = match bytes.as_deref() {
            Some([0, _, _, _, _, b'{', .., b'}']) => ("JSON Schema", "json.JsonSchemaConverter", ""),
            Some([0, _, _, _, _, _, ..]) => {
                ("Avro or Protobuf", "avro.AvroConverter", " (or io.confluent.connect.protobuf.ProtobufConverter)")
            }
            _ => return self,
        };
        let advice = format!(
            "the {part} is {format} in the format of a schema registry; set {part}.converter=io.confluent.connect.\
             {converter}{otherwise} and {part}.converter.schema.registry.url"
        );
        Self { wrong_converter: Some(advice), ..self }
    }
}

/// Applies the error policy of one task.
#[derive(Clone)]
pub(super) struct BadRecords {
    pub(super) task: TaskId,
    pub(super) policy: ErrorPolicy,
}

/// Where a sink has read a record.
pub(super) type Origin<'a> = Option<(&'a TopicPartition, i64)>;

impl BadRecords {
    fn describe(&self, fault: &Fault, origin: Origin<'_>) -> String {
        let place = origin.map(|(at, offset)| format!("offset {offset} of {}-{}: ", at.topic, at.partition));
        let (place, Fault { stage, class, exception, message, .. }) = (place.unwrap_or_default(), fault);
        if let Some(advice) = &fault.wrong_converter {
            return format!("{place}{advice}");
        }
        if fault.is_sensitive && !self.policy.quotes_records {
            return format!(
                "{place}{exception} in stage {stage} in {class} (errors.log.include.messages=true shows why)"
            );
        }
        format!("{place}{message:.MESSAGE_CHARS_MAX$} (stage {stage})")
    }

    /// Returns the error with which a task that is not tolerant fails.
    pub(super) fn failure(&self, fault: &Fault, origin: Origin<'_>) -> TaskError {
        let text = self.describe(fault, origin);
        if fault.wrong_converter.is_some() {
            return TaskError::Failed(format!("wrong converter for {text}"));
        }
        TaskError::Failed(format!("bad record: {text}; with errors.tolerance=all the task would continue after it"))
    }

    /// Counts a tolerated record, and returns its dead letter if there is a topic for that.
    pub(super) fn skip(
        &self,
        fault: &Fault,
        (record, origin): (&Encoded, Origin<'_>),
        counts: &mut Counts,
    ) -> Option<TaskRecord> {
        counts.skipped += 1;
        counts.first_fault.get_or_insert_with(|| self.describe(fault, origin));
        if self.policy.logs_each {
            tracing::warn!(task = %self.task, error = self.describe(fault, origin), "task.bad_record");
        }
        let topic = self.policy.dead_letter_topic.as_deref()?.into();
        counts.dead_letters += 1;
        // Without its timestamp, so that retention counts from now.
        let mut record = Encoded { topic, timestamp_ms: None, ..record.clone() };
        if self.policy.has_context_headers {
            record.headers.extend(self.context(fault, origin));
        }
        Some(TaskRecord { partition: 0, record })
    }

    fn context(&self, fault: &Fault, origin: Origin<'_>) -> impl Iterator<Item = (Arc<str>, Option<Bytes>)> {
        let place = origin.map(|(at, offset)| {
            [("topic", at.topic.to_string()), ("partition", at.partition.to_string()), ("offset", offset.to_string())]
        });
        let message = format!("{:.MESSAGE_CHARS_MAX$}", fault.message);
        let error = [
            ("connector.name", self.task.connector.clone()),
            ("task.id", self.task.index.to_string()),
            ("stage", fault.stage.to_owned()),
            ("class.name", fault.class.to_owned()),
            ("exception.class.name", fault.exception.to_owned()),
            ("exception.message", message.clone()),
            ("exception.stacktrace", format!("{}: {message}", fault.exception)),
        ];
        let all = place.into_iter().flatten().chain(error);
        all.map(|(name, value)| (format!("__connect.errors.{name}").into(), Some(value.into())))
    }
}
