//! The handling of a record that cannot be converted or written: `errors.*`.

use twinfeed_connectors::TaskError;
use twinfeed_kafka::{
    kafka::task::TaskRecord,
    records::{Fault, Origin},
};
use twinfeed_model::{spec::ErrorPolicy, task::TaskId};
use twinfeed_transform::{Cause, Encoded, Failure};

use super::status::Counts;

/// Returns the fault of a record. A missing schema is none: the task waits for it.
pub(super) fn record_fault(failure: Failure) -> Result<Fault, TaskError> {
    match failure.cause() {
        Cause::Record => Ok(Fault::from(failure)),
        Cause::RegistryUnavailable => Err(TaskError::Unavailable(failure.message)),
        Cause::NoSchema => Err(TaskError::Blocked(failure.message)),
    }
}

/// Names the converter to set if one that uses no schema registry has failed on a record in a registry's format.
pub(super) fn converter_advice(fault: &Fault, record: &Encoded) -> Option<String> {
    let (part, bytes) = match fault.stage {
        _ if fault.class.starts_with("io.confluent.") => return None,
        "KEY_CONVERTER" => ("key", &record.key),
        "VALUE_CONVERTER" => ("value", &record.value),
        _ => return None,
    };
    // The format is a zero, the schema's id in four bytes, and the data.
    let (format, converter, otherwise) = match bytes.as_deref() {
        Some([0, _, _, _, _, b'{', .., b'}']) => ("JSON Schema", "json.JsonSchemaConverter", ""),
        Some([0, _, _, _, _, _, ..]) => {
            ("Avro or Protobuf", "avro.AvroConverter", " (or io.confluent.connect.protobuf.ProtobufConverter)")
        }
        _ => return None,
    };
    Some(format!(
        "the {part} is {format} in the format of a schema registry; set {part}.converter=io.confluent.connect.\
         {converter}{otherwise} and {part}.converter.schema.registry.url"
    ))
}

/// Applies the error policy of one task.
#[derive(Clone)]
pub(super) struct BadRecords {
    pub(super) task: TaskId,
    pub(super) policy: ErrorPolicy,
}

impl BadRecords {
    fn describe(&self, fault: &Fault, origin: Origin<'_>) -> String {
        let place = origin.map(|(at, offset)| format!("offset {offset} of {}-{}: ", at.topic, at.partition));
        let place = place.unwrap_or_default();
        let Fault { stage, class, exception, .. } = fault;
        if let Some(advice) = &fault.wrong_converter {
            return format!("{place}{advice}");
        }
        if fault.may_quote_record && !self.policy.quotes_records {
            return format!(
                "{place}{exception} in stage {stage} in {class} (errors.log.include.messages=true shows why)"
            );
        }
        format!("{place}{} (stage {stage})", fault.short_message())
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
        record: &Encoded,
        origin: Origin<'_>,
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
            record.headers.extend(fault.headers(&self.task.connector, self.task.index, origin));
        }
        Some(TaskRecord { partition: 0, record })
    }
}
