//! `FileStreamSourceConnector`: its keys, and the task that delivers each line of a file once.

mod cursor;
mod follower;
mod given_position;
mod lines;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use twinfeed_config::{Key, KeyKind, KeyReader, KeyTable};

use self::{cursor::Cursor, follower::Follower};
use super::{read_path, unblock_with};
use crate::{
    Connector, ConnectorClass, Direction, JsonObject, Polled, Source, SourceOffset, SourceTask, TaskContext, TaskError,
    TopicKey,
};

const FILE: Key =
    Key::new("file", KeyKind::Text, "The file to read, below a directory in the node key files.allow.").required();
const TOPIC: Key = Key::new("topic", KeyKind::Text, "The topic that receives the lines.").required();
const BATCH_SIZE: Key = Key::new(
    "batch.size",
    KeyKind::Number { min: 1, max: i32::MAX as i64 },
    "The maximum number of lines that one poll reads.",
)
.or("2000");
const ROTATION_WAIT: Key = Key::new(
    "twinfeed.rotation.wait.ms",
    KeyKind::Number { min: 0, max: 3_600_000 },
    "How long a rotated file must stay unchanged before the source continues with the next file.",
)
.or("2000");

/// Kafka's limit.
const TOPIC_BYTES_MAX: usize = 249;

/// The class of the file source.
pub const SOURCE_CLASS: ConnectorClass = ConnectorClass::tasks(
    &["org.apache.kafka.connect.file.FileStreamSourceConnector", "FileStreamSourceConnector", "FileStreamSource"],
    Direction::Source,
    &[KeyTable::new("File source", &[FILE, TOPIC, BATCH_SIZE, ROTATION_WAIT])],
    parse,
)
.with_default_converter(super::DEFAULT_CONVERTER);

#[derive(Debug, Clone)]
struct FileSource {
    /// As configured, which is also how the source partition names it.
    file: String,
    topic: Arc<str>,
    batch_lines_max: usize,
    rotation_wait: Duration,
}

fn parse(reader: &mut KeyReader<'_>) -> Option<Connector> {
    let file = read_path(reader, &FILE);
    let topic = read_topic(reader);
    let batch_size = reader.number(&BATCH_SIZE);
    let wait_ms = reader.number(&ROTATION_WAIT);
    Some(Connector::Source(Arc::new(FileSource {
        file: file?.to_owned(),
        topic: topic?.into(),
        batch_lines_max: batch_size? as usize,
        rotation_wait: Duration::from_millis(wait_ms? as u64),
    })))
}

fn read_topic<'a>(reader: &mut KeyReader<'a>) -> Option<&'a str> {
    let topic = reader.text(&TOPIC)?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if topic.len() > TOPIC_BYTES_MAX || !topic.bytes().all(is_legal) || matches!(topic, "." | "..") {
        reader.invalid(&TOPIC, topic, "Must be one topic name, of 1 to 249 characters from a-z A-Z 0-9 . _ -");
        return None;
    }
    Some(topic)
}

impl FileSource {
    fn partition(&self) -> JsonObject {
        JsonObject::from_iter([("filename".to_owned(), self.file.as_str().into())])
    }
}

#[async_trait]
impl Source for FileSource {
    fn is_local(&self) -> bool {
        true
    }

    fn task_count(&self, _tasks_max: u32) -> u32 {
        1
    }

    fn topic_key(&self) -> Option<TopicKey> {
        Some(TopicKey { key: TOPIC.name, is_prefix: false })
    }

    fn check_offset(&self, partition: &JsonObject, offset: Option<&JsonObject>) -> Result<(), String> {
        // The offset of a file that was configured earlier may be removed.
        let Some(offset) = offset else { return Ok(()) };
        if *partition != self.partition() {
            return Err(format!("the partition must be {}", serde_json::Value::Object(self.partition())));
        }
        Cursor::parse(offset).map(drop).map_err(|error| error.to_string())
    }

    async fn open(&self, context: &TaskContext, offsets: &[SourceOffset]) -> Result<Box<dyn SourceTask>, TaskError> {
        let partition = self.partition();
        let stored = offsets.iter().rfind(|stored| stored.partition == partition);
        let cursor = stored.map(|stored| Cursor::parse(&stored.offset)).transpose().map_err(|why| {
            TaskError::Failed(format!("the stored offset of {} is invalid: {why}; alter or reset it", self.file))
        })?;
        let follower = Follower::new(self.clone(), context.files.clone(), cursor.unwrap_or_default());
        let follower = Arc::new(Mutex::new(follower));
        unblock_with(&follower, |follower| follower.check_access()).await?;
        Ok(Box::new(FileSourceTask(follower)))
    }
}

struct FileSourceTask(Arc<Mutex<Follower>>);

#[async_trait]
impl SourceTask for FileSourceTask {
    async fn poll(&mut self) -> Result<Polled, TaskError> {
        unblock_with(&self.0, Follower::poll).await
    }
}
