//! Answers questions about a stream's history. Its topics are read only where the checkpoint topic leaves something open.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::{
    RecallPlan,
    fill::TopicScan,
    history::{Checkpoint, History, TopicOffsets},
};

use super::store::{self, Store, Stores, no_thread, sentence};
use crate::{
    coverage::{Coverage, Evidence, PartitionHistory, Question, SHORT_RANGE_OFFSETS, SILENCE_MS, baseline, written_ms},
    kafka::{
        blocking::{spawn, time_left},
        error::{Error, RequestTimer, rejected},
        metadata::MetadataClient,
        options::Options,
        tail::{Extent, HistoryReader, HistoryScope, ScanStart, StreamLocation},
    },
};

/// A takeover waits this long for the last checkpoint.
const TAKEOVER_MAX: Duration = Duration::from_secs(2);
/// The longest read for an owner. One for an old gap passes all later records, because an earlier attempt may have written
/// among them.
const READ_MAX: Duration = Duration::from_secs(3_600);
/// Such a read fails if Kafka does not answer a lookup for this long. The owner then reports that, and tries again.
const LOOKUP_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A busy stream's committed headers are expected to call a time complete this long after it.
const HEADER_DELAY: Duration = Duration::from_secs(3);
/// During a search of the headers, the checkpoints are read again at this interval.
const REREAD_PAUSE: Duration = Duration::from_secs(3);
/// A stream that has continued after a checkpoint is expected to have a record within this many offsets.
const CONTINUATION_OFFSETS: i64 = 4_096;
/// The last record of a busy stream calls it complete until at most this long ago.
const RECENT_MS: u64 = 10_000;

/// A partition's first record is assumed to have waited at most this long for Kafka.
const WAITED_MS_MAX: u64 = 6 * 3_600_000;

/// What to find out about a stream. Times are Unix milliseconds.
#[derive(Debug, Clone)]
pub struct CoverageRequest {
    pub location: Arc<StreamLocation>,
    pub window: Range<u64>,
    pub now_ms: u64,
    /// When the connector was created.
    pub created_at_ms: u64,
    /// The connector is paused, stopped or failed.
    pub is_halted: bool,
    pub has_gap_topic: bool,
}

/// Returns the checkpoint from which a new owner can continue, or `None` if none can be read within two seconds.
pub async fn last_checkpoint(options: Options, stream: u64) -> Option<Checkpoint> {
    let history = tokio::time::timeout(TAKEOVER_MAX, store::read(&options, stream)).await.ok()?.ok()?;
    history.last_checkpoint(wall_ms()).cloned()
}

/// Returns a stream's history for its new owner. An error is a sentence for the operator.
pub async fn recall(options: Options, location: Arc<StreamLocation>, plan: RecallPlan) -> Result<Box<History>, String> {
    let mut history = match store::read(&options, location.stream()).await {
        Ok(history) => Box::new(history),
        Err(Error::Rejected { .. }) => Box::default(),
        Err(error) => return Err(format!("the checkpoint topic cannot be read: {error}")),
    };
    let now_ms = wall_ms();
    let until_ms = plan.until_ms.unwrap_or(0);
    let holes = history.unsearched(plan.since_ms..until_ms, now_ms);
    let first_hole_ms = holes.iter().next().map(|hole| hole.start);
    let baseline = baseline(&history, first_hole_ms.unwrap_or(u64::MAX), plan.epoch.0, now_ms);
    let own = history.checkpoints.get(&(plan.epoch.0, 1));
    let is_adjacent =
        baseline.as_ref().zip(own).is_some_and(|(last, own)| is_adjacent(&last.end_offsets, &own.start_offsets));
    if plan.until_ms.is_none() || holes.is_empty() && (plan.is_continued || is_adjacent) {
        // The owner's producer has just read the topics' configurations.
        history.is_compacted = location.topics().any(|topic| options.topics.limits(topic).is_compacted());
        return Ok(history);
    }
    // After a takeover from release 0.2.0, only the new owner's next records show the moments before its own checkpoints begin.
    if holes.covers(until_ms.saturating_sub(1)..until_ms) {
        let passed = Duration::from_millis(now_ms.saturating_sub(until_ms));
        tokio::time::sleep(HEADER_DELAY.saturating_sub(passed)).await;
    }
    let since_ms = first_hole_ms.or(baseline.as_ref().and_then(|it| it.through_ms)).unwrap_or(0).max(plan.since_ms);
    read_for_owner(options, &Arc::clone(&location), since_ms, move |reader| {
        let extents = reader.extents()?;
        let partitions = reader.search(&reader.starting_at(&extents, baseline.as_ref().map(|it| &it.end_offsets)))?;
        history.is_compacted = reader.is_compacted(&extents);
        let may_lack_records = history.is_compacted && !location.has_gap_topic();
        Evidence::of(&partitions, baseline.as_ref(), may_lack_records, wall_ms()).add_to(&mut history, &holes);
        Ok(history)
    })
    .await
}

/// Returns whether there is no room for a committed record between these offsets. Its marker would take another one.
fn is_adjacent(ends: &TopicOffsets, starts: &TopicOffsets) -> bool {
    let end = |topic: &str, partition| ends.get(topic).and_then(|ends| ends.get(partition)).copied().unwrap_or(0);
    !starts.is_empty()
        && starts
            .iter()
            .all(|(topic, starts)| starts.iter().all(|(partition, start)| *start <= end(topic, partition) + 1))
}

/// Passes the stream's records to `scan`, including those in its former topics and all that are committed now. An error is a
/// sentence for the operator.
pub async fn scan(
    options: Options,
    location: Arc<StreamLocation>,
    mut scan: Box<TopicScan>,
) -> Result<Box<TopicScan>, String> {
    let location = match store::read_catalog(&options, Some(location.stream())).await {
        Ok(catalog) => location.including(
            catalog.stream(location.stream()).map(|it| it.topics_since(scan.from_ms, [])).unwrap_or_default(),
        ),
        Err(Error::Rejected { .. }) => StreamLocation::clone(&location),
        Err(error) => return Err(format!("the checkpoint topic cannot be read: {error}")),
    };
    read_for_owner(options, &location, scan.from_ms, move |reader| {
        let offsets = scan.offsets.clone();
        let start = ScanStart { from_ms: scan.from_ms, look_back: scan.look_back, offsets: offsets.as_ref() };
        let mut extents = reader.settled_extents()?;
        for extent in &mut extents {
            let Range { start, end } = extent.offsets;
            extent.offsets.end = extent.offset_in(&scan.ends).map_or(end, |known| known.clamp(start, end));
        }
        scan.starts = reader.scan(&extents, start, &mut |record, _| {
            scan.note(record);
            ControlFlow::Continue(())
        })?;
        // Retention may have removed records during the read.
        scan.retained = reader.retained(&reader.settled_extents()?, offsets.as_ref(), wall_ms())?;
        Ok(scan)
    })
    .await
}

/// Returns what is known about a period. The caller limits how many of these run at once.
pub async fn coverage(options: Options, request: CoverageRequest, deadline: Instant) -> Result<Coverage, Error> {
    let read = read_until(&options, || store::read(&options, request.location.stream()), deadline).await;
    let (history, checkpoint_problem) = match read {
        Ok(history) => (history, None),
        Err(error @ Error::Rejected { .. }) => (History::default(), Some(sentence(error))),
        Err(error) => return Err(error),
    };
    coverage_from(options, request, history, checkpoint_problem, deadline).await
}

/// Like [`coverage`], for a history that has been read.
pub(super) async fn coverage_from(
    options: Options,
    request: CoverageRequest,
    mut history: History,
    checkpoint_problem: Option<String>,
    deadline: Instant,
) -> Result<Coverage, Error> {
    let CoverageRequest { now_ms, created_at_ms, is_halted, .. } = request;
    let question = Question { window: request.window.clone(), now_ms, created_at_ms, is_halted };
    let stream = request.location.stream();
    // Until a resumed stream has a checkpoint, a search passes all that others have written to its topic meanwhile.
    loop {
        let start_ms = search_start_ms(&question, &history);
        history = tokio::select! {
            found = search_rows(options.clone(), &request, question.clone(), history, deadline) => {
                return Ok(Coverage { checkpoint_problem, ..found? });
            }
            newer = history_beyond(&options, stream, &question, start_ms), if checkpoint_problem.is_none() => newer,
        };
    }
}

/// Returns the time of the checkpoint from which the headers have to be searched, or the highest time if they need not be.
fn search_start_ms(question: &Question, history: &History) -> u64 {
    let Some(hole) = question.holes(history).iter().next() else { return u64::MAX };
    baseline(history, hole.start, u64::MAX, question.now_ms).and_then(|it| it.through_ms).unwrap_or(0)
}

/// Waits until the checkpoints let a search begin after `start_ms`.
async fn history_beyond(options: &Options, stream: u64, question: &Question, start_ms: u64) -> History {
    loop {
        tokio::time::sleep(REREAD_PAUSE).await;
        if let Ok(history) = store::read(options, stream).await
            && search_start_ms(question, &history) > start_ms
        {
            return history;
        }
    }
}

/// Completes a history with what the headers say, and returns its rows.
async fn search_rows(
    options: Options,
    request: &CoverageRequest,
    question: Question,
    history: History,
    deadline: Instant,
) -> Result<Coverage, Error> {
    let CoverageRequest { ref location, now_ms, has_gap_topic, .. } = *request;
    let scope = |since_ms| {
        let scope = location.since(since_ms, now_ms);
        scope.ok_or_else(|| rejected("the period", "the connector has too many time-based topics in it"))
    };
    let first_hole_ms = question.holes(&history).iter().next().map(|hole| hole.start);
    let whole = scope(question.window.start.min(now_ms))?;
    let searched = first_hole_ms.map(|from_ms| Ok::<_, Error>((from_ms, scope(from_ms)?))).transpose()?;
    on_thread(move |cancel| {
        with_consumer(&options, |client| {
            let reader = HistoryReader::new(client, &options, &whole, deadline, cancel);
            let extents = reader.extents()?;
            let retained_ms = retained_ms(&reader, &extents, &history, &question)?;
            let mut evidence = Evidence::default();
            if let Some((from_ms, scope)) = &searched {
                let reader = HistoryReader::new(client, &options, scope, deadline, cancel);
                let baseline = baseline(&history, *from_ms, u64::MAX, now_ms);
                let later = reader.starting_at(&extents, baseline.as_ref().map(|it| &it.end_offsets));
                let ends = baseline.as_ref().map(|it| search_ends(&reader, &later, &history, it, &question));
                evidence = match ends.transpose()?.flatten() {
                    Some(partitions) => Evidence::of(&partitions, baseline.as_ref(), true, wall_ms().max(now_ms)),
                    None => {
                        let may_lack_records = !has_gap_topic && reader.is_compacted(&extents);
                        Evidence::of(
                            &reader.search(&later)?,
                            baseline.as_ref(),
                            may_lack_records,
                            wall_ms().max(now_ms),
                        )
                    }
                };
            }
            Ok(question.answer(history, &evidence, retained_ms))
        })
    })
    .await
}

/// Reads the checkpoint topic, and tries again while Kafka does not answer.
pub(super) async fn read_until<T, F: Future<Output = Result<T, Error>>>(
    options: &Options,
    read: impl Fn() -> F,
    deadline: Instant,
) -> Result<T, Error> {
    let waited = RequestTimer::now(&options.bootstrap);
    let mut reason = "the checkpoint topic cannot be read".to_owned();
    while let Ok(result) = tokio::time::timeout(time_left(deadline), read()).await {
        match result {
            Err(Error::Unreachable { why, .. }) => reason = why,
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE.min(time_left(deadline))).await;
    }
    Err(waited.unreachable(reason))
}

/// Searches only the ends of the partitions. Returns `None` unless they show that nothing has changed since `baseline`.
fn search_ends(
    reader: &HistoryReader<'_>,
    later: &[Extent],
    history: &History,
    baseline: &Checkpoint,
    question: &Question,
) -> Result<Option<Vec<PartitionHistory>>, Error> {
    if history.last_checkpoint(question.now_ms).is_none_or(|last| last.through_ms > baseline.through_ms) {
        return Ok(None);
    }
    let search = |length: i64| reader.search(&Vec::from_iter(later.iter().map(|it| it.after(it.offsets.end - length))));
    let mut partitions = search(SHORT_RANGE_OFFSETS)?;
    // Other streams' records soon follow the last record of a quiet stream.
    let wanted_ms = question.window.end.min(question.now_ms.saturating_sub(RECENT_MS));
    if partitions.iter().filter_map(|it| it.last.as_ref()).all(|last| last.complete_through_ms < wanted_ms) {
        partitions = search(CONTINUATION_OFFSETS)?;
    }
    let last_records = || partitions.iter().filter_map(|partition| partition.last.as_ref());
    if last_records().any(|it| (it.epoch, it.gap_count) > (baseline.epoch, Some(baseline.gap_count))) {
        return Ok(None);
    }
    let times = last_records().map(|it| it.received_ms).chain(history.checkpoints.values().map(written_ms));
    if times.max().is_some_and(|latest_ms| latest_ms.saturating_add(SILENCE_MS) >= question.now_ms) {
        return Ok(Some(partitions));
    }
    // Other streams' records may hide this one's last ones. A halted stream usually has none after its last checkpoint.
    let start = |it: &Extent| Extent {
        offsets: it.offsets.start..it.offsets.end.min(it.offsets.start + CONTINUATION_OFFSETS),
        ..it.clone()
    };
    let has_ended = question.is_halted
        && reader
            .search(&later.iter().map(start).collect::<Vec<_>>())?
            .iter()
            .all(|partition| partition.last.is_none());
    Ok(has_ended.then_some(partitions))
}

/// Returns the time before which retention may have removed records of the stream.
fn retained_ms(
    reader: &HistoryReader<'_>,
    extents: &[Extent],
    history: &History,
    question: &Question,
) -> Result<u64, Error> {
    let now_ms = question.now_ms;
    let trimmed: Vec<Extent> = extents.iter().filter(|extent| extent.is_trimmed).cloned().collect();
    let mut first_times = reader.first_times(&trimmed)?;
    let behind_ms = history.checkpoints.values().filter_map(|it| it.clock_behind_ms_max).max().unwrap_or(0);
    for (extent, first_ms) in trimmed.iter().zip(&mut first_times) {
        // Streams that have waited for Kafka write one after the other, so only this stream's own records bound its times.
        if first_ms.is_some_and(|ms| question.window.start < ms.saturating_add(WAITED_MS_MAX)) {
            *first_ms = (*first_ms).max(reader.latest_time_until_own(extent)?).map(|ms| ms + behind_ms);
        }
    }
    let times = trimmed.iter().zip(first_times).map(|(extent, first_ms)| {
        let retains = |offsets: &TopicOffsets| extent.offset_in(offsets).is_some_and(|offset| extent.retains(offset));
        // Every removed record is older than the offsets that the partition still has.
        let bounds = history.checkpoints.values().filter_map(|it| {
            let start_ms = it.complete.iter().next().filter(|_| retains(&it.start_offsets)).map(|first| first.start);
            start_ms.or(retains(&it.end_offsets).then(|| written_ms(it)))
        });
        bounds.fold(first_ms.unwrap_or(now_ms), u64::min)
    });
    let missing = reader.missing_topics(extents);
    let has_lost_topic = |it: &&Checkpoint| {
        let has_records =
            |topic: &str| it.end_offsets.get(topic).is_some_and(|ends| it.start_offsets.get(topic) != Some(ends));
        it.records > 0 && missing.iter().any(|topic| has_records(topic))
    };
    let deleted = history.checkpoints.values().filter(has_lost_topic).filter_map(|it| it.through_ms);
    Ok(times.chain(deleted).max().unwrap_or(0))
}

fn with_consumer<T>(options: &Options, work: impl FnOnce(&MetadataClient) -> Result<T, Error>) -> Result<T, Error> {
    let store = Store::of(options);
    // Its thread closes the consumer once that is idle.
    store.reads();
    store.consumers.with(options, work)
}

/// Reads a stream's topics from some time on, when one of the node's readers is free.
async fn read_for_owner<T: Send + 'static>(
    options: Options,
    location: &StreamLocation,
    since_ms: u64,
    read: impl FnOnce(&HistoryReader<'_>) -> Result<T, Error> + Send + 'static,
) -> Result<T, String> {
    let scope: HistoryScope = location
        .since(since_ms, wall_ms())
        .ok_or("the stream has too many time-based topics in that period; lower twinfeed.backfill.age.max.ms")?;
    let permit = Arc::clone(&options.topics.checkpoints::<Stores>().readers).acquire_owned().await;
    let result = on_thread(move |cancel| {
        let _permit = permit;
        with_consumer(&options, |client| {
            let mut reader = HistoryReader::new(client, &options, &scope, Instant::now() + READ_MAX, cancel);
            reader.lookup_max = LOOKUP_MAX;
            read(&reader)
        })
    });
    result.await.map_err(|why| format!("the topic cannot be read: {why}"))
}

/// Runs blocking work, which is cancelled if the future is dropped.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce(&CancellationToken) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let cancel = CancellationToken::new();
    let _cancel_on_drop = cancel.clone().drop_guard();
    let (reply, answer) = oneshot::channel();
    spawn("kafka-search", move || drop(reply.send(work(&cancel))));
    answer.await.unwrap_or_else(|_| Err(no_thread()))
}
