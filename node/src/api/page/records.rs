//! A record from Kafka, as the page shows it. Pure.

use bytes::Bytes;
use serde::Serialize;
use twinfeed_kafka::kafka::task::Consumed;

/// The longest part of a key, a value or an error that is sent to the browser.
const EXCERPT_BYTES_MAX: usize = 2_000;
const ERROR_HEADER: &str = "__connect.errors.exception.message";

#[derive(Debug, Serialize)]
pub(super) struct Record {
    topic: String,
    partition: i32,
    offset: i64,
    at_ms: Option<i64>,
    key: Option<String>,
    value: Option<String>,
    /// Why it is a dead letter, if its headers say so.
    error: Option<String>,
}

impl Record {
    pub(super) fn of(Consumed { origin, offset, record }: &Consumed) -> Self {
        let error = record.headers.iter().find(|(name, _)| &**name == ERROR_HEADER);
        Self {
            topic: origin.topic.to_string(),
            partition: origin.partition,
            offset: *offset,
            at_ms: record.timestamp_ms,
            key: record.key.as_ref().map(excerpt),
            value: record.value.as_ref().map(excerpt),
            error: error.and_then(|(_, value)| value.as_ref()).map(excerpt),
        }
    }
}

/// Returns the start of the bytes as text, in which bytes that are not UTF-8 are written as `\xNN`.
fn excerpt(bytes: &Bytes) -> String {
    let chunks = bytes[..bytes.len().min(EXCERPT_BYTES_MAX)].utf8_chunks();
    let text: String = chunks.map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii())).collect();
    if bytes.len() > EXCERPT_BYTES_MAX { format!("{text} … ({} bytes)", bytes.len()) } else { text }
}
