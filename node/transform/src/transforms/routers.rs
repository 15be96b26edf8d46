//! RegexRouter and TimestampRouter: route records to other topics.

use std::sync::Arc;

use super::Transform;
use crate::{
    exception::{Exception, data},
    java_regex::{JavaRegex, Replacement},
    record::{ChainRecord, RecordPart},
    section::Section,
    time::DateFormat,
};

#[derive(Debug)]
struct RegexRouter {
    regex: JavaRegex,
    replacement: Replacement,
}

#[derive(Debug)]
struct TimestampRouter {
    topic_format: String,
    timestamp_format: DateFormat,
}

pub(super) fn read_regex(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    let regex = section.regex("regex");
    let text = section.required("replacement")?;
    let regex = regex?;
    match regex.replacement(&text) {
        Ok(replacement) => Some(Arc::new(RegexRouter { regex, replacement })),
        Err(why) => {
            section.error("replacement", format!("Connect would fail with each record that matches: {why}"), "");
            None
        }
    }
}

pub(super) fn read_timestamp(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    let topic_format = section.optional("topic.format").unwrap_or_else(|| "${topic}-${timestamp}".to_owned());
    let pattern = section.optional("timestamp.format").unwrap_or_else(|| "yyyyMMdd".to_owned());
    match DateFormat::compile(&pattern) {
        Ok(timestamp_format) => Some(Arc::new(TimestampRouter { topic_format, timestamp_format })),
        Err(why) => {
            section.error(
                "timestamp.format",
                format!("Connect would fail with each record: {why}"),
                "for example yyyyMMdd",
            );
            None
        }
    }
}

impl Transform for RegexRouter {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        if self.regex.is_match(&record.topic) {
            record.topic = Arc::from(self.regex.replace_first(&record.topic, &self.replacement));
        }
        Ok(())
    }
}

impl Transform for TimestampRouter {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let missing = || data(format!("Timestamp missing on record: ConnectRecord{{topic='{}'}}", record.topic));
        let timestamp = self.timestamp_format.print(record.timestamp_ms.ok_or_else(missing)?);
        let topic = self.topic_format.replace("${topic}", &record.topic).replace("${timestamp}", &timestamp);
        record.topic = Arc::from(topic);
        Ok(())
    }
}
