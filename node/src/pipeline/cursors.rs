//! Reads the cursors of a stream's last committed records, for a connection that is about to resume.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::watch;
use twinfeed_kafka::{checkpoints, kafka};
use twinfeed_model::calendar::TopicCalendar;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_websocket::CursorReader;
use twinfeed_writer::{Epoch, LookupPlan, StreamId, TailFrom};

use super::dated_topics::DatedTopics;

/// The numbers of records that are read: few, or many if those have no cursor or the replay is to begin far back. The merge
/// knows at least these, so a replay may begin at any of them.
const FEW_RECORDS: usize = 256;
const MANY_RECORDS: usize = 8_000;

/// Where a stream writes. It can change under an open connection.
#[derive(Clone)]
pub(super) struct StreamTopics {
    pub(super) stream: StreamId,
    pub(super) target: Arc<kafka::Target>,
    pub(super) calendar: Option<Arc<TopicCalendar>>,
}

/// `has_checkpoint` says that a checkpoint may have the cursors of records that retention has removed.
pub(super) fn reader(
    kafka: watch::Receiver<kafka::Options>,
    topics: watch::Receiver<StreamTopics>,
    rewinds: bool,
    has_checkpoint: bool,
) -> CursorReader {
    Arc::new(move || {
        let kafka = kafka.borrow().clone();
        let topics = topics.borrow().clone();
        async move {
            let stream = topics.stream;
            match read(&kafka, topics, rewinds).await {
                Ok(None) | Err(kafka::Error::TopicMissing { .. }) if has_checkpoint => {
                    let records = checkpoints::last_checkpoint(kafka, stream.0).await.map(|it| it.last_records);
                    let records = records.filter(|records| !records.is_empty());
                    Ok(records.map(|records| records.into_iter().map(|record| record.cursor).collect()))
                }
                Err(kafka::Error::TopicMissing { .. }) => Ok(None),
                read => read.map_err(|error| error.to_string()),
            }
        }
        .boxed()
    })
}

async fn read(
    kafka: &kafka::Options,
    topics: StreamTopics,
    rewinds: bool,
) -> Result<Option<Vec<String>>, kafka::Error> {
    let stream = topics.stream;
    let mut target = kafka::Target::clone(&topics.target);
    if let Some(calendar) = &topics.calendar {
        let plan = LookupPlan {
            stream,
            unwritten_from: Epoch(0),
            tail_from: TailFrom::End,
            redundant: false,
            held_from_ms: None,
        };
        target.dated = Some(Arc::new(DatedTopics::of(calendar, &plan, kafka, wall_ms()).await?.known));
    }
    let tails = kafka::TailReader::warm(kafka, std::slice::from_ref(&target))?;
    let mut records = if rewinds { MANY_RECORDS } else { FEW_RECORDS };
    loop {
        let read = tails.search_last(target.clone(), records).await?;
        let mut cursors = read.cursors;
        let found = read.tail.records.len();
        if cursors.is_empty() && found >= records && records < MANY_RECORDS {
            records = MANY_RECORDS;
            continue;
        }
        cursors.sort();
        let last = cursors.drain(cursors.len().saturating_sub(records)..).map(|(_, cursor)| cursor);
        return Ok((found > 0).then(|| last.collect()));
    }
}
