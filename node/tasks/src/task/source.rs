//! One attempt of a source task: fence, confirm, read the offsets, then write records and offsets in one transaction
//! after another. The next records are polled while a transaction commits.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use twinfeed_connectors::{Connector, Polled, Source, SourceTask, TaskError, Unreadable};
use twinfeed_kafka::{
    kafka::{
        TopicInfo, TopicUse, existing_topics,
        task::{TaskRecord, blocking, task_error},
    },
    records::{Fault, partition_of},
};
use twinfeed_model::{
    spec::{TaskSpec, check_topic_name},
    task::TaskPhase,
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_transform::{ConnectRecord, Encoded};

use super::{
    bad_records::{BadRecords, record_fault},
    lost_offsets::OffsetWatch,
    runner::Attempt,
    source_start::{Log, take_over},
    status::Counts,
};

/// Limits on what has been polled and not yet committed, and so on one transaction. A single poll may exceed the bytes.
const PENDING_BYTES_MAX: usize = 8 << 20;
const PENDING_POLLS_MAX: usize = 64;
/// What a record costs beyond its key and value, here and in librdkafka.
const RECORD_OVERHEAD_BYTES: usize = 100;
/// How often an idle task looks for the markers that it has not seen yet.
const MARKER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A poll that is ready for Kafka.
struct Ready {
    records: Vec<TaskRecord>,
    topics: BTreeSet<Arc<str>>,
    counts: Counts,
    /// The poll, without its records.
    rest: Polled,
    _space: OwnedSemaphorePermit,
}

pub(super) async fn run(attempt: &Attempt<'_>, source: &dyn Source) -> Result<(), TaskError> {
    let status = &attempt.runner.status;
    let log = Arc::new(status.step("Kafka", take_over(attempt)).await?);
    let offsets = log.stored.offsets();
    let task = status.step("the source", source.open(&attempt.context, &offsets)).await?;
    let resumed = (!offsets.is_empty()).then_some(source);
    let (polls, ready) = mpsc::channel(PENDING_POLLS_MAX);
    let reading = async { Ok(attempt.stop.run_until_cancelled(read(attempt, resumed, task, polls)).await) };
    // What was polled before the source failed is still committed.
    let (read, ()) = tokio::try_join!(reading, write(attempt, log, ready))?;
    read.unwrap_or(Ok(()))
}

/// Adds the topics of a source that has written before to its report, where they would otherwise appear with their next record.
async fn report_topics(attempt: &Attempt<'_>, source: &dyn Source, found: Vec<String>) -> Result<(), TaskError> {
    let Attempt { runner, spec, kafka, .. } = attempt;
    let named = source.topic_key().filter(|it| !it.is_prefix).and_then(|it| runner.connector.config.get(it.key));
    let routed = found.iter().chain(named).flat_map(|topic| spec.chain.topics(topic.trim(), wall_ms() as i64));
    let is_allowed = |topic: &str| kafka.topics.access().allows(&runner.connector.name, TopicUse::Write, topic);
    let topics = routed.filter(|it| check_topic_name(it).is_ok() && is_allowed(it)).map(|it| it.to_string()).collect();
    let existing = existing_topics(kafka, topics).await.map_err(|error| task_error(&error))?;
    runner.status.add_topics(existing.iter().map(String::as_str));
    Ok(())
}

/// Polls and converts. `resumed` is the source if it has stored offsets.
async fn read(
    attempt: &Attempt<'_>,
    mut resumed: Option<&dyn Source>,
    mut task: Box<dyn SourceTask>,
    polls: mpsc::Sender<Ready>,
) -> Result<(), TaskError> {
    let Attempt { runner, spec, kafka, .. } = attempt;
    let space = Arc::new(Semaphore::new(PENDING_BYTES_MAX));
    for turn in 0.. {
        let mut rest = runner.status.step("the source", task.poll()).await?;
        if let Some(source) = resumed.take() {
            report_topics(attempt, source, task.topics()).await?;
        }
        let converter = spec.clone();
        let polled = std::mem::take(&mut rest.records);
        let pause = rest.pause;
        let converted: Vec<_> =
            blocking(move || polled.into_iter().map(|it| convert(&converter, it)).collect()).await?;
        let mut topics = BTreeMap::new();
        for record in converted.iter().flatten().flatten() {
            if !topics.contains_key(&record.topic) {
                let access = kafka.topics.access();
                access.check(&runner.connector.name, TopicUse::Write, &record.topic).map_err(TaskError::Blocked)?;
                topics.insert(record.topic.clone(), runner.topics.get(&record.topic, spec, kafka).await?);
            }
        }
        let (records, counts) = place(converted, &topics, turn, &attempt.bad_records)?;
        let records = fit_dead_letters(attempt, records, &counts).await?;
        let bytes: usize = records.iter().map(|it| size(&it.record) + RECORD_OVERHEAD_BYTES).sum();
        let Ok(_space) = space.clone().acquire_many_owned(bytes.min(PENDING_BYTES_MAX) as u32).await else { break };
        if polls.send(Ready { records, topics: topics.into_keys().collect(), counts, rest, _space }).await.is_err() {
            break;
        }
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
    Ok(())
}

/// A record for Kafka, none if it was filtered, or its fault with the content for a dead letter.
type Converted = Result<Option<Encoded>, Box<(Fault, Encoded)>>;

fn convert(spec: &TaskSpec, polled: Result<ConnectRecord, Unreadable>) -> Result<Converted, TaskError> {
    let letter = |value| Encoded {
        topic: "".into(),
        partition: None,
        timestamp_ms: None,
        key: None,
        value,
        headers: Vec::new(),
    };
    let bad = |fault, content| Ok(Err(Box::new((fault, content))));
    let record = match polled {
        Ok(record) => record,
        Err(it) => return bad(Fault::new("TASK_POLL", spec.class.name(), it.reason), letter(Some(it.content))),
    };
    let (original, topic) = (record.value.clone(), record.topic.clone());
    match spec.chain.encode(record) {
        Ok(Some(encoded)) => match check_topic_name(&encoded.topic) {
            Ok(()) => Ok(Ok(Some(encoded))),
            Err(why) => {
                let text = unusable_topic(spec, &topic, &encoded.topic, why);
                // Tolerance would skip every record of the topic, so the error does not offer it.
                if spec.errors.is_tolerant {
                    bad(Fault::of_producer(text), encoded)
                } else {
                    Err(TaskError::Failed(text))
                }
            }
        },
        Ok(None) => Ok(Ok(None)),
        Err(failure) => {
            let json = original.value.to_json(original.schema.as_deref()).ok();
            bad(record_fault(failure)?, letter(json.map(Into::into)))
        }
    }
}

/// Explains why the records for the topic `given`, which the transforms have made `routed`, cannot be written.
fn unusable_topic(spec: &TaskSpec, given: &str, routed: &str, why: &str) -> String {
    let origin = if let Connector::Source(source) = &spec.connector { source.origin_of(given) } else { None };
    let exclusion = if origin.is_some() { ", or leave the table out with table.blacklist" } else { "" };
    format!(
        "{} cannot be written to the topic {routed:?}: {why}; give the topic a name of ASCII letters, digits, dots, hyphens and \
         underscores with a RegexRouter transform{exclusion}",
        origin.as_deref().unwrap_or("the records")
    )
}

fn size(record: &Encoded) -> usize {
    let headers = record.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, |it| it.len()) + 10);
    [&record.key, &record.value].into_iter().flatten().map(|it| it.len()).chain(headers).sum()
}

/// Chooses the partitions, and applies the error policy. Records without a key take the partitions in turn, by poll.
fn place(
    converted: Vec<Converted>,
    topics: &BTreeMap<Arc<str>, TopicInfo>,
    turn: usize,
    bad_records: &BadRecords,
) -> Result<(Vec<TaskRecord>, Counts), TaskError> {
    let mut records = Vec::with_capacity(converted.len());
    let mut counts = Counts::default();
    for outcome in converted {
        let (fault, content) = match outcome {
            Ok(None) => {
                counts.filtered += 1;
                continue;
            }
            Ok(Some(record)) => {
                let TopicInfo { partitions, record_bytes_max } = topics[&record.topic];
                let bytes = size(&record);
                if bytes <= record_bytes_max {
                    let keyed = record.key.as_ref().map(|key| partition_of(key, partitions as i32));
                    let partition = record.partition.or(keyed).unwrap_or((turn % partitions.max(1)) as i32);
                    records.push(TaskRecord { partition, record });
                    counts.written += 1;
                    continue;
                }
                let topic = &record.topic;
                let why =
                    format!("it has {bytes} bytes, and max.message.bytes of topic {topic} allows {record_bytes_max}");
                (Fault::of_producer(why), record)
            }
            Err(bad) => *bad,
        };
        if !bad_records.policy.is_tolerant {
            return Err(bad_records.failure(&fault, None));
        }
        records.extend(bad_records.skip(&fault, &content, None, &mut counts));
    }
    Ok((records, counts))
}

/// Creates the dead letter topic if it is needed, and shortens the letters that it would refuse.
async fn fit_dead_letters(
    attempt: &Attempt<'_>,
    mut records: Vec<TaskRecord>,
    counts: &Counts,
) -> Result<Vec<TaskRecord>, TaskError> {
    let Some(topic) = attempt.spec.errors.dead_letter_topic.as_deref().filter(|_| counts.dead_letters > 0) else {
        return Ok(records);
    };
    let bytes_max = attempt.runner.topics.get(&topic.into(), &attempt.spec, &attempt.kafka).await?.record_bytes_max;
    for TaskRecord { record, .. } in records.iter_mut().filter(|it| &*it.record.topic == topic) {
        let excess = size(record).saturating_sub(bytes_max);
        if let Some(value) = &mut record.value {
            value.truncate(value.len().saturating_sub(excess));
        }
    }
    Ok(records)
}

async fn write(attempt: &Attempt<'_>, mut log: Arc<Log>, mut ready: mpsc::Receiver<Ready>) -> Result<(), TaskError> {
    let status = &attempt.runner.status;
    let mut polls = Vec::new();
    let mut watch = status.step("Kafka", OffsetWatch::start(attempt, &log)).await?;
    while tokio::time::timeout(MARKER_CHECK_INTERVAL, ready.recv_many(&mut polls, PENDING_POLLS_MAX)).await != Ok(0) {
        while !polls.is_empty() && log.producer.must_be_replaced() {
            // Everything so far is committed, so the source can continue where it is.
            log = Arc::new(status.step("Kafka", take_over(attempt)).await?);
        }
        let mut records = Vec::new();
        let mut offsets = BTreeMap::new();
        let mut counts = Counts::default();
        for poll in &mut polls {
            status.step("Kafka", watch.check(attempt, &poll.records, &poll.rest.offsets)).await?;
            records.append(&mut poll.records);
            counts.add(std::mem::take(&mut poll.counts));
            let changed =
                poll.rest.offsets.iter().map(|it| log.offsets.record(&log.stored, &it.partition, Some(&it.offset)));
            offsets.extend(changed.map(|it| (it.record.key.clone(), it)));
        }
        commit(attempt, &log, records, offsets.into_values().collect()).await?;
        if counts.written + counts.filtered + counts.skipped > 0 {
            status.committed(counts, polls.iter().flat_map(|poll| &poll.topics).map(AsRef::as_ref));
        }
        for Ready { rest, .. } in polls.drain(..) {
            rest.notices.iter().for_each(|notice| status.event("task.notice", &format!("reports: {notice}")));
            status.set_lag(rest.lag);
            let remarks: Vec<&str> = watch.warning(&log).await?.into_iter().chain(rest.remark.as_deref()).collect();
            status.set_phase(TaskPhase::Running, &remarks.join(". "));
        }
    }
    Ok(())
}

/// Writes one transaction. If there is nothing to write, it only checks that the earlier ones have ended.
async fn commit(
    attempt: &Attempt<'_>,
    log: &Arc<Log>,
    records: Vec<TaskRecord>,
    offsets: Vec<TaskRecord>,
) -> Result<(), TaskError> {
    let status = &attempt.runner.status;
    let is_idle = records.is_empty() && offsets.is_empty();
    if is_idle && log.producer.has_seen_all_markers() {
        return Ok(());
    }
    let (count, shared) = (records.len(), log.clone());
    let writing = move || {
        let Log { producer, identity, offsets: topic, stored } = &*shared;
        if is_idle { producer.check_markers() } else { topic.commit(stored, (producer, identity), &records, &offsets) }
    };
    let outcome = status.step("Kafka", blocking(writing)).await;
    if log.producer.was_ended_early() && count > 0 {
        status.gap(&format!(
            "may repeat up to {count} records, and has lost none: Kafka ended their transaction before the task did, as it does \
             if a proxy repeats a commit request"
        ));
    }
    outcome
}
