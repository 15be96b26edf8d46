//! One attempt of a sink task: claim the partitions in the target, read Kafka from the positions stored there, and write
//! each batch together with its positions. The next batch is read and converted meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::{mpsc, watch};
use twinfeed_connectors::{Advance, Sink, SinkBatch, SinkTask, TaskError, TopicPartition};
use twinfeed_kafka::{
    kafka,
    kafka::task::{
        ConsumerSettings, Fetcher, GroupOffset, SinkGroup, TaskProducer, blocking, consumer_settings,
        keeps_every_record,
    },
};
use twinfeed_model::{spec::TopicSelection, task::TaskPhase};

use super::{
    runner::{Attempt, invalid},
    sink_batch::{Batch, Positions, fingerprint},
    sink_start::{Discontinuity, PartitionFacts, share},
    status::Counts,
};

/// Limit on the keys and values of a batch. Converted, they take several times as much, and three batches exist at once.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// Interval for measuring the lag, and for copying new positions to the consumer group.
const MONITOR_INTERVAL: Duration = Duration::from_secs(1);
/// Interval for finding new topics and partitions, and for checking an idle target.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval for committing unchanged positions again: Kafka expires the offsets of a group without members.
const RECOMMIT_INTERVAL: Duration = Duration::from_secs(60);
const TARGET: &str = "the database or file";

type Offsets = BTreeMap<TopicPartition, i64>;

/// How far the task is.
#[derive(Clone, Default, PartialEq)]
struct Progress {
    /// As in the target.
    stored: Positions,
    /// Everything below has been handled. It is ahead of `stored` by transaction markers.
    handled: Offsets,
}

/// The Kafka side of an attempt.
struct Input {
    group: Arc<SinkGroup>,
    settings: ConsumerSettings,
    partitions: Vec<TopicPartition>,
    /// Why the task reads less than it is configured to.
    remark: String,
}

/// The target side of an attempt.
struct Output<'a> {
    attempt: &'a Attempt<'a>,
    task: Box<dyn SinkTask>,
    progress: watch::Sender<Progress>,
    dead_letters: Option<Arc<TaskProducer>>,
}

/// Why reading has ended without an error.
enum End {
    Stopped,
    /// The record before this partition's position is another one than was written.
    Replaced(TopicPartition),
}

pub(super) async fn run(attempt: &Attempt<'_>, sink: &dyn Sink) -> Result<(), TaskError> {
    let mut replaced = None;
    while let End::Replaced(partition) = run_from_positions(attempt, sink, replaced.take()).await? {
        replaced = Some(partition);
    }
    Ok(())
}

async fn run_from_positions(
    attempt: &Attempt<'_>,
    sink: &dyn Sink,
    replaced: Option<TopicPartition>,
) -> Result<End, TaskError> {
    let status = &attempt.runner.status;
    let (settings, _) =
        consumer_settings(&attempt.context.connector, &attempt.spec.consumer_overrides).map_err(invalid)?;
    let options = attempt.kafka.clone();
    let consumer = settings.clone();
    let group = Arc::new(blocking(move || SinkGroup::open(&options, &consumer)).await?);
    let (partitions, remark) = status.step("Kafka", discover(attempt, &group)).await?;
    let input = Input { group, settings, partitions, remark };
    // Before the target is opened, so that the lag is known while that fails.
    let (committed, ends) = status.step("Kafka", input.query(|it, of| Ok((it.committed(of)?, it.ends(of)?)))).await?;
    let starts = status.step("Kafka", input.query(SinkGroup::starts)).await?;
    let known = |(at, start): (&TopicPartition, &i64)| {
        (at.clone(), committed.get(at).and_then(|it| it.offset()).unwrap_or(0).max(*start))
    };
    status.set_lag(Some(lag(&starts.iter().map(known).collect(), &ends)));
    let mut task = status.step(TARGET, sink.open(&attempt.context)).await?;
    let claimed = status.step(TARGET, task.claim(&input.partitions)).await?;
    // The previous owner may have written more, or applied an operator's offset, until it was fenced.
    let (committed, ends) = status.step("Kafka", input.query(|it, of| Ok((it.committed(of)?, it.ends(of)?)))).await?;
    let facts = input.partitions.iter().zip(claimed).map(|(at, stored)| {
        let group = committed.get(at).copied();
        let is_replaced = replaced.as_ref() == Some(at);
        let starts_at_end = input.settings.starts_at_end;
        (at.clone(), PartitionFacts { stored, group, start: starts[at], end: ends[at], starts_at_end, is_replaced })
    });
    let mut facts: BTreeMap<_, _> = facts.collect();
    status.add_topics(facts.iter().filter(|(_, it)| it.stored.is_some_and(|at| at.next > 0)).map(|(at, _)| &*at.topic));
    status.step("Kafka", input.allow_for_open_transactions(&attempt.kafka, &mut facts)).await?;
    let mut output = Output { attempt, task, progress: watch::Sender::default(), dead_letters: None };
    let positions = output.start(&input, &facts).await?;
    let (batches, fetched) = mpsc::channel(1);
    let progress = output.progress.subscribe();
    let end = tokio::select! {
        end = read(attempt, &input, positions, &starts, sink.batch_records_max(), batches) => end,
        end = output.write(fetched, &ends, &input.remark) => end,
        end = monitor(attempt, &input, &progress) => end,
    };
    let reached = progress.borrow().clone();
    drop(output);
    // For the operator who looks at the offsets of a stopped or failed task. A task that is retried commits later.
    if matches!(end, Ok(End::Stopped) | Err(TaskError::Failed(_))) {
        let _ = input.update_group(&reached).await;
    }
    end
}

/// Returns this task's partitions, and a remark if a topic is missing or forbidden.
async fn discover(attempt: &Attempt<'_>, group: &Arc<SinkGroup>) -> Result<(Vec<TopicPartition>, String), TaskError> {
    let group = group.clone();
    let spec = attempt.spec.clone();
    let matching = blocking(move || group.partitions(&spec.topics)).await?;
    let access = attempt.kafka.topics.access();
    let (all, forbidden): (BTreeSet<_>, BTreeSet<_>) = matching
        .into_iter()
        .partition(|it| access.allows(&attempt.context.connector, kafka::TopicUse::Read, &it.topic));
    let found: BTreeSet<&str> = all.iter().map(|partition| &*partition.topic).collect();
    let remark = match &attempt.spec.topics {
        TopicSelection::Names(names) => names
            .iter()
            .find(|name| !found.contains(name.as_str()))
            .map(|name| format!("topic {name} does not exist yet")),
        TopicSelection::Pattern(_) if !forbidden.is_empty() => Some(
            "topics.regex also matches topics that the node key topics.read does not allow; they are not read"
                .to_owned(),
        ),
        TopicSelection::Pattern(_) => found.is_empty().then(|| "no topic matches topics.regex yet".to_owned()),
    };
    Ok((share(all, &attempt.spec.topics, attempt.context.index, attempt.context.count), remark.unwrap_or_default()))
}

fn lag(handled: &Offsets, ends: &Offsets) -> u64 {
    handled.iter().map(|(at, offset)| ends.get(at).map_or(0, |end| (end - offset).max(0) as u64)).sum()
}

impl Input {
    async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&SinkGroup, &[TopicPartition]) -> Result<T, TaskError> + Send + 'static,
    ) -> Result<T, TaskError> {
        let group = self.group.clone();
        let partitions = self.partitions.clone();
        blocking(move || query(&group, &partitions)).await
    }

    /// Raises the ends that lie before a position to the high watermark. A `read_committed` end stops at an open transaction,
    /// and a position within one does not mean that the topic was recreated.
    async fn allow_for_open_transactions(
        &self,
        options: &kafka::Options,
        facts: &mut BTreeMap<TopicPartition, PartitionFacts>,
    ) -> Result<(), TaskError> {
        let is_past_end = |facts: &PartitionFacts| matches!(facts.position().1, Some(Discontinuity::Replaced(_)));
        let doubtful: Vec<_> = facts.iter().filter(|(_, it)| is_past_end(it)).map(|(at, _)| at.clone()).collect();
        if !doubtful.is_empty() {
            let options = options.clone();
            let settings = ConsumerSettings { reads_uncommitted: true, ..self.settings.clone() };
            for (at, end) in blocking(move || SinkGroup::open(&options, &settings)?.ends(&doubtful)).await? {
                facts.entry(at).and_modify(|facts| facts.end = end);
            }
        }
        Ok(())
    }

    async fn copy_to_group(&self, Progress { stored, handled }: &Progress) -> Result<(), TaskError> {
        let copy = |at, stored: i64| GroupOffset::Copy {
            offset: handled.get(at).map_or(stored, |it| stored.max(*it)),
            stored,
        };
        let offsets = stored.iter().map(|(at, position)| (at.clone(), copy(at, position.next))).collect();
        self.query(move |group, _| group.commit(&offsets)).await
    }

    /// Copies the positions unless an operator has changed the group, as while this node was cut off.
    async fn update_group(&self, progress: &Progress) -> Result<(), TaskError> {
        if self.query(SinkGroup::committed).await?.values().any(|it| !matches!(it, GroupOffset::Copy { .. })) {
            return Err(TaskError::Fenced(format!("the offsets of group {} were changed", self.settings.group)));
        }
        self.copy_to_group(progress).await
    }
}

/// Reads and converts batches, each with the offsets after it.
async fn read(
    attempt: &Attempt<'_>,
    input: &Input,
    mut unchecked: Positions,
    starts: &Offsets,
    records_max: usize,
    batches: mpsc::Sender<(Batch, Offsets)>,
) -> Result<End, TaskError> {
    // The last record that was written is read again, to see that the topic is still the same.
    let is_checkable =
        |at: &TopicPartition, it: &twinfeed_connectors::Position| it.fingerprint != 0 && it.next > starts[at];
    let from: Offsets =
        unchecked.iter().map(|(at, it)| (at.clone(), it.next - i64::from(is_checkable(at, it)))).collect();
    unchecked.retain(|at, it| is_checkable(at, it));
    let options = attempt.kafka.clone();
    let settings = input.settings.clone();
    let fetcher = Arc::new(blocking(move || Fetcher::open(&options, &settings, &from)).await?);
    loop {
        let fetcher = fetcher.clone();
        let spec = attempt.spec.clone();
        let mut waiting = std::mem::take(&mut unchecked);
        let options = attempt.kafka.clone();
        let fetch = move || {
            let mut consumed = Vec::new();
            for record in fetcher.fetch(records_max, BATCH_BYTES_MAX)? {
                let Some(written) = waiting.remove(&record.origin) else {
                    consumed.push(record);
                    continue;
                };
                let is_new = record.offset >= written.next;
                // Only compaction can remove that record. Otherwise a marker or an aborted record is in its place.
                let differs = if is_new {
                    keeps_every_record(&options, &record.origin.topic)?
                } else {
                    fingerprint(&record) != written.fingerprint
                };
                if differs {
                    return Ok((Err(record.origin), waiting));
                }
                consumed.extend(is_new.then_some(record));
            }
            Ok((Ok((Batch::decode(consumed, &spec.chain)?, fetcher.positions())), waiting))
        };
        let fetched;
        (fetched, unchecked) = blocking(fetch).await?;
        match fetched {
            Ok(batch) => drop(batches.send(batch).await),
            Err(partition) => return Ok(End::Replaced(partition)),
        }
    }
}

/// Measures the lag, and copies the positions to the group. Ends when the task's partitions have changed.
async fn monitor(attempt: &Attempt<'_>, input: &Input, progress: &watch::Receiver<Progress>) -> Result<End, TaskError> {
    let status = &attempt.runner.status;
    let mut copied = Progress::default();
    let mut copied_at = Instant::now();
    let mut discovered_at = Instant::now();
    loop {
        tokio::time::sleep(MONITOR_INTERVAL).await;
        if !input.remark.is_empty() || discovered_at.elapsed() >= CHECK_INTERVAL {
            let (partitions, remark) = status.step("Kafka", discover(attempt, &input.group)).await?;
            if (&partitions, &remark) != (&input.partitions, &input.remark) {
                return Ok(End::Stopped);
            }
            discovered_at = Instant::now();
        }
        let ends = status.step("Kafka", input.query(SinkGroup::ends)).await?;
        let reached = progress.borrow().clone();
        status.set_lag(Some(lag(&reached.handled, &ends)));
        if reached != copied || copied_at.elapsed() >= RECOMMIT_INTERVAL {
            status.step("Kafka", input.update_group(&reached)).await?;
            copied = reached;
            copied_at = Instant::now();
        }
    }
}

impl Output<'_> {
    /// Decides where each partition starts, and stores the positions that differ from the target's.
    async fn start(
        &mut self,
        input: &Input,
        facts: &BTreeMap<TopicPartition, PartitionFacts>,
    ) -> Result<Positions, TaskError> {
        let status = &self.attempt.runner.status;
        let positions: Positions = facts.iter().map(|(at, facts)| (at.clone(), facts.position().0)).collect();
        let stored = facts.iter().filter_map(|(at, facts)| Some((at.clone(), facts.stored?))).collect();
        let handled = positions.iter().map(|(at, position)| (at.clone(), position.next)).collect();
        self.progress.send_replace(Progress { stored, handled });
        let changed = facts.iter().filter(|(at, facts)| facts.must_store(positions[at]));
        let advances: Vec<_> =
            changed.map(|(at, it)| Advance { partition: at.clone(), from: it.stored, to: positions[at] }).collect();
        if advances.is_empty() {
            return Ok(positions);
        }
        status.step(TARGET, self.task.put(SinkBatch { records: &[], advances: &advances, is_tolerant: false })).await?;
        self.commit(advances).await?;
        for (TopicPartition { topic, partition }, facts) in facts {
            let start = facts.start;
            match facts.position().1 {
                None => {}
                Some(Discontinuity::Deleted(from)) => {
                    let text = format!(
                        "misses offsets {from} to {} of {topic}-{partition}, which Kafka has deleted",
                        start - 1
                    );
                    status.gap(&text);
                }
                Some(Discontinuity::Replaced(at)) => {
                    let text = format!(
                        "had reached offset {at} of {topic}-{partition}, which has since been recreated or truncated; it is read from its start"
                    );
                    status.event("task.notice", &text);
                }
            }
        }
        // Until this succeeds, the next start would go back to the operator's offsets, so no record is written before it.
        let reached = self.progress.borrow().clone();
        status.step("Kafka", input.copy_to_group(&reached)).await?;
        Ok(positions)
    }

    async fn write(
        &mut self,
        mut batches: mpsc::Receiver<(Batch, Offsets)>,
        ends: &Offsets,
        remark: &str,
    ) -> Result<End, TaskError> {
        let status = &self.attempt.runner.status;
        let mut used_at = Instant::now();
        while let Some(Some((mut batch, offsets))) = self.attempt.stop.run_until_cancelled(batches.recv()).await {
            let has_records = !batch.consumed.is_empty();
            if has_records {
                self.write_batch(&mut batch).await?;
                // Freeing a batch takes a tenth of the time of writing it, and the target would be idle meanwhile.
                drop(tokio::task::spawn_blocking(move || drop(batch)));
                used_at = Instant::now();
            } else if used_at.elapsed() >= CHECK_INTERVAL {
                status.step(TARGET, self.task.check()).await?;
                used_at = Instant::now();
            }
            self.progress.send_modify(|progress| {
                for (at, offset) in offsets {
                    progress.handled.entry(at).and_modify(|handled| *handled = offset.max(*handled));
                }
            });
            // Not before that: an attempt that fails at its first batch has never been running.
            if has_records || lag(&self.progress.borrow().handled, ends) == 0 {
                status.set_phase(TaskPhase::Running, self.task.remark().as_deref().unwrap_or(remark));
            }
        }
        Ok(End::Stopped)
    }

    /// Writes a batch. Without tolerance, it writes the records before the first bad one, and then fails.
    async fn write_batch(&mut self, batch: &mut Batch) -> Result<(), TaskError> {
        let Attempt { runner, spec, bad_records, .. } = self.attempt;
        let is_tolerant = spec.errors.is_tolerant;
        let mut failure = None;
        let advances = loop {
            if !is_tolerant && let Some((fault, record)) = batch.cut_at_fault() {
                failure = Some(bad_records.failure(&fault, Some((&record.origin, record.offset))));
            }
            let advances = batch.advances(&self.progress.borrow().stored);
            let put = self.task.put(SinkBatch { records: &batch.records, advances: &advances, is_tolerant });
            let rejected = runner.status.step(TARGET, put).await?;
            if let Some((delay, why)) = runner.status.step(TARGET, self.task.postpone()).await? {
                runner.status.set_phase(TaskPhase::Waiting, &why);
                tokio::time::sleep(delay).await;
                continue;
            }
            batch.reject(rejected, spec.class.name());
            if is_tolerant || batch.faults.is_empty() {
                break advances;
            }
        };
        let mut counts = Counts::default();
        let letters = batch.faults.iter().filter_map(|(index, fault)| {
            let bad = &batch.consumed[*index];
            bad_records.skip(fault, &bad.record, Some((&bad.origin, bad.offset)), &mut counts)
        });
        let letters: Vec<_> = letters.collect();
        // Kafka must have the dead letters before the positions pass them.
        if let Some(first) = letters.first() {
            let producer = runner.status.step("the dead letter topic", self.dead_letters(&first.record.topic)).await?;
            runner.status.step("the dead letter topic", blocking(move || producer.write(&letters))).await?;
        }
        let topics: Vec<_> = advances.iter().map(|advance| advance.partition.topic.clone()).collect();
        self.commit(advances).await?;
        counts.written = batch.written();
        counts.filtered = batch.consumed.len() as u64 - counts.written - counts.skipped;
        runner.status.committed(counts, topics.iter().map(AsRef::as_ref));
        failure.map_or(Ok(()), Err)
    }

    async fn commit(&mut self, advances: Vec<Advance>) -> Result<(), TaskError> {
        self.attempt.runner.status.step(TARGET, self.task.commit()).await?;
        self.progress
            .send_modify(|progress| progress.stored.extend(advances.into_iter().map(|it| (it.partition, it.to))));
        Ok(())
    }

    async fn dead_letters(&mut self, topic: &Arc<str>) -> Result<Arc<TaskProducer>, TaskError> {
        if let Some(producer) = &self.dead_letters {
            return Ok(producer.clone());
        }
        let Attempt { runner, spec, kafka, .. } = self.attempt;
        runner.topics.get(topic, spec, kafka).await?;
        let options = kafka.clone();
        let topic = topic.clone();
        let producer = blocking(move || TaskProducer::open(&options, None, [&*topic])).await?;
        Ok(self.dead_letters.insert(Arc::new(producer)).clone())
    }
}
