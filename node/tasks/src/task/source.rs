//! One attempt of a source task: fence, confirm, read the offsets, then write records and offsets in one transaction
//! after another. The next records are polled while a transaction commits.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use twinfeed_connectors::{Polled, Source, SourceTask, TaskError, Unreadable};
use twinfeed_kafka::{
    kafka::{
        TopicInfo,
        task::{
            ProducerIdentity, Repair, Repaired, SourceOffsets, StoredOffsets, TaskProducer, TaskRecord, blocking, fence,
        },
    },
    records::{Fault, partition_of},
};
use twinfeed_model::{
    spec::{TaskSpec, check_topic_name},
    task::TaskPhase,
};
use twinfeed_transform::{ConnectRecord, Encoded};

use super::{
    bad_records::{BadRecords, record_fault},
    runner::Attempt,
    status::Counts,
    topics,
};

/// Limits on what has been polled and not yet committed, and so on one transaction. A single poll may exceed the bytes.
const PENDING_BYTES_MAX: usize = 8 << 20;
const PENDING_POLLS_MAX: usize = 64;
/// What a record costs beyond its key and value, here and in librdkafka.
const RECORD_OVERHEAD_BYTES: usize = 100;

/// A poll that is ready for Kafka.
struct Ready {
    records: Vec<TaskRecord>,
    topics: BTreeSet<Arc<str>>,
    counts: Counts,
    /// The poll, without its records.
    rest: Polled,
    _space: OwnedSemaphorePermit,
}

/// The producer of an attempt, and the offsets from which it started.
struct Log {
    producer: TaskProducer,
    identity: ProducerIdentity,
    offsets: SourceOffsets,
    stored: StoredOffsets,
}

pub(super) async fn run(attempt: &Attempt<'_>, source: &dyn Source) -> Result<(), TaskError> {
    let status = &attempt.runner.status;
    let log = Arc::new(status.step("Kafka", take_over(attempt)).await?);
    let task = status.step("the source", source.open(&attempt.context, &log.stored.offsets())).await?;
    let (polls, ready) = mpsc::channel(PENDING_POLLS_MAX);
    let reading = async { Ok(attempt.stop.run_until_cancelled(read(attempt, task, polls)).await) };
    // What was polled before the source failed is still committed.
    let (read, ()) = tokio::try_join!(reading, write(attempt, log, ready))?;
    read.unwrap_or(Ok(()))
}

/// Makes this task the only one that can commit offsets for its source partitions, and reads those.
async fn take_over(attempt: &Attempt<'_>) -> Result<Log, TaskError> {
    let Attempt { runner, spec, kafka, context, .. } = attempt;
    // With the floor, it also grows across a recovery or a restore.
    let configured = runner.raft.state().borrow().epoch_at(runner.connector.configured).0;
    let generation = format!("{}/{configured}", context.cluster);
    let transactional_id = format!("twinfeed.{}.{}/{configured}", context.cluster, runner.id);
    let me = ProducerIdentity { transactional_id, generation };
    let default_topic = || SourceOffsets::default_topic(runner.raft.state().borrow().cluster_name());
    let topic = spec.offsets_topic.clone().unwrap_or_else(default_topic);
    let creation = topics::creation(spec, &topic, kafka);
    let known = runner.topics.names();
    let options = kafka.clone();
    let name = context.connector.clone();
    let is_due = runner.is_repair_due.clone();
    let (mut log, earlier, repaired) = blocking(move || {
        let offsets = SourceOffsets::open(&options, &topic, &name, &creation)?;
        let topics = known.iter().map(AsRef::as_ref).chain([offsets.topic()]);
        let producer = TaskProducer::open(&options, Some(&me.transactional_id), topics)?;
        let repair =
            Repair { options: &options, offsets: &offsets, producer: &producer, identity: &me, is_due: &is_due };
        repair.close_offsets()?;
        let mut stored = offsets.read()?;
        if let Some(later) = stored.producers().find_map(|listed| listed.supersedes(&me)) {
            return Err(TaskError::Fenced(format!(
                "epoch {later} has taken over the offsets: the connector has changed, or its cluster was restored or \
                 recovered elsewhere; if this cluster is the current one, set cluster.epoch_floor to that epoch"
            )));
        }
        let repaired = repair.complete_last_transaction(&stored)?;
        if repaired.is_some() {
            stored = offsets.read()?;
        }
        if !stored.producers().any(|listed| listed == me) {
            producer.write(&[offsets.producer_record(&stored, &me, true)])?;
        }
        let earlier: Vec<_> = stored.producers().filter(|listed| listed.generation != me.generation).collect();
        Ok((Log { producer, identity: me, offsets, stored }, earlier, repaired))
    })
    .await?;
    report_repairs(attempt, repaired);
    // This producer is listed, so the tasks of any later configuration will find and fence it.
    runner.confirm().await?;
    if earlier.is_empty() {
        return Ok(log);
    }
    let options = kafka.clone();
    let (log, repaired) = blocking(move || {
        let repaired = fence(&options, &log.offsets, &earlier, &log.stored)?;
        let removals: Vec<_> = earlier.iter().map(|it| log.offsets.producer_record(&log.stored, it, false)).collect();
        log.producer.write(&removals)?;
        log.stored = log.offsets.read()?;
        Ok((log, repaired))
    })
    .await?;
    report_repairs(attempt, repaired);
    Ok(log)
}

fn report_repairs(attempt: &Attempt<'_>, repairs: impl IntoIterator<Item = Repaired>) {
    const PARTLY: &str = "finished the last transaction in only some of its partitions";
    let status = &attempt.runner.status;
    for repaired in repairs {
        match repaired {
            Repaired::Rewritten(count) => {
                status.event("task.notice", &format!("has written {count} records again, because Kafka had {PARTLY}; a consumer of committed records sees each of them once"))
            }
            Repaired::Unverified(why) => {
                status.gap(&format!("may have lost or repeated records: Kafka may have {PARTLY}, and it {why}"))
            }
        }
    }
}

async fn read(
    attempt: &Attempt<'_>,
    mut task: Box<dyn SourceTask>,
    polls: mpsc::Sender<Ready>,
) -> Result<(), TaskError> {
    let Attempt { runner, spec, kafka, .. } = attempt;
    let space = Arc::new(Semaphore::new(PENDING_BYTES_MAX));
    for turn in 0.. {
        let mut rest = runner.status.step("the source", task.poll()).await?;
        let converter = spec.clone();
        let polled = std::mem::take(&mut rest.records);
        let pause = rest.pause;
        let converted: Vec<_> =
            blocking(move || polled.into_iter().map(|it| convert(&converter, it)).collect()).await?;
        let mut topics = BTreeMap::new();
        for record in converted.iter().flatten().flatten() {
            if !topics.contains_key(&record.topic) {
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
    let original = record.value.clone();
    match spec.chain.encode(record) {
        Ok(Some(encoded)) => match check_topic_name(&encoded.topic) {
            Ok(()) => Ok(Ok(Some(encoded))),
            Err(why) => bad(Fault::of_producer(why.to_owned()), encoded),
        },
        Ok(None) => Ok(Ok(None)),
        Err(failure) => {
            let json = original.value.to_json(original.schema.as_deref()).ok();
            bad(record_fault(failure)?, letter(json.map(Into::into)))
        }
    }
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
    while ready.recv_many(&mut polls, PENDING_POLLS_MAX).await > 0 {
        if log.producer.must_be_replaced() {
            // Everything so far is committed, so the source can continue where it is.
            log = Arc::new(status.step("Kafka", take_over(attempt)).await?);
        }
        let mut records = Vec::new();
        let mut offsets = BTreeMap::new();
        let mut counts = Counts::default();
        for poll in &mut polls {
            records.append(&mut poll.records);
            counts.add(std::mem::take(&mut poll.counts));
            let changed =
                poll.rest.offsets.iter().map(|it| log.offsets.record(&log.stored, &it.partition, Some(&it.offset)));
            offsets.extend(changed.map(|it| (it.record.key.clone(), it)));
        }
        records.extend(offsets.into_values());
        if !records.is_empty() {
            let log = log.clone();
            let writing = move || {
                let listing = |manifest: &_| Some(log.offsets.manifest_record(&log.stored, &log.identity, manifest));
                log.producer.write_with_manifest(&records, listing)
            };
            status.step("Kafka", blocking(writing)).await?;
        }
        if counts.written + counts.filtered + counts.skipped > 0 {
            status.committed(counts, polls.iter().flat_map(|poll| &poll.topics).map(AsRef::as_ref));
        }
        for Ready { rest, .. } in polls.drain(..) {
            rest.notices.iter().for_each(|notice| status.event("task.notice", &format!("reports: {notice}")));
            status.set_lag(rest.lag);
            status.set_phase(TaskPhase::Running, rest.remark.as_deref().unwrap_or_default());
        }
    }
    Ok(())
}
