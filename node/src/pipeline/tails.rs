//! Reads the topic tails of a writer's streams. All are requested together, but each gets its own result, so that a
//! deleted topic does not block the other streams.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;
use twinfeed_dedup::{Fingerprint, RecordId, SubscriptionId, TailRecord};
use twinfeed_kafka::{checkpoints, kafka};
use twinfeed_model::{calendar::TopicCalendar, ids::Epoch};
use twinfeed_runtime::{
    clock::wall_ms,
    faults::{self, Bug},
};
use twinfeed_writer::{
    KafkaNotice, LookupPlan, Offsets, Remedy, StreamId, StreamTopicState, TailFrom, TopicEvidence, TopicLookups,
    WriterFailure, history::Checkpoint,
};

use super::{dated_topics::DatedTopics, failure, topic_change};

/// Number of records read back when a takeover holds frames that the acked offsets do not cover. This is best effort,
/// as such a standby was not redundant, but it keeps the overlap from being written twice.
const RECENT_RECORDS: usize = 10_000;

/// A request to look up a stream's topic.
pub(super) struct LookupRequest {
    pub(super) plan: LookupPlan,
    /// The topics to read.
    pub(super) target: kafka::Target,
    /// Where the stream writes from now on, if `target` also includes the topics from before a change of `kafka.topic`.
    pub(super) new_target: Option<kafka::Target>,
    pub(super) creation: kafka::TopicCreation,
    pub(super) calendar: Option<Arc<TopicCalendar>>,
    /// [`DatedTopics::read`], filled in by [`create`].
    pub(super) dated_to_read: BTreeSet<String>,
    /// The stream has not run before, so a long search for its records in a shared topic would find none.
    pub(super) is_first_start: bool,
    /// The stream has checkpoints.
    pub(super) has_history: bool,
    pub(super) has_keys: bool,
    /// The feed replays from the stream's last records.
    pub(super) has_cursor: bool,
    /// All records go to partition 0 because the connector does not say otherwise.
    pub(super) has_default_partition: bool,
    /// The partition count of a topic that the stream has not written to, filled in by [`create`].
    pub(super) partitions: Option<usize>,
    pub(super) coverage: kafka::SequenceCoverage,
}

impl LookupRequest {
    async fn name_dated_topics(&mut self, kafka: &kafka::Options) -> KafkaResult<()> {
        if let Some(calendar) = &self.calendar {
            let DatedTopics { read, known } = DatedTopics::of(calendar, &self.plan, kafka, wall_ms()).await?;
            self.dated_to_read = read;
            self.target.dated = Some(Arc::new(known));
        }
        Ok(())
    }

    /// Reads the last checkpoint of a stream that may have a gap. It says more than the records do if the feed has been quiet.
    async fn last_checkpoint(&self, kafka: &kafka::Options) -> Option<Checkpoint> {
        if !self.has_history || self.is_first_start || self.plan.redundant {
            return None;
        }
        checkpoints::last_checkpoint(kafka.clone(), self.plan.stream.0).await
    }

    /// Returns whether the stream is known to have written to its current topic.
    fn has_written(&self) -> bool {
        self.new_target.is_none() && self.plan.tail_from.offsets().is_some_and(|known| !known.is_empty())
    }

    /// Returns whether this partition may hold copies of the frames on this node.
    fn reads(&self, number: i32) -> bool {
        self.target.dated_topic(number).is_none_or(|topic| self.dated_to_read.contains(&topic))
    }
}

/// The result of a topic lookup.
pub(super) struct LookupResult {
    pub(super) lookups: TopicLookups,
    /// A topic holds records of an epoch that this node has not begun: another node has taken the stream over since, or
    /// the cluster has lost track of that epoch.
    pub(super) is_outrun: bool,
    /// What the headers and the checkpoints say. The writer must learn it before `lookups`.
    pub(super) evidence: Vec<(StreamId, TopicEvidence)>,
    pub(super) notices: Vec<KafkaNotice>,
}

impl LookupResult {
    /// Returns the result of a lookup that has read nothing.
    pub(super) fn unread(lookups: TopicLookups) -> Self {
        Self { lookups, is_outrun: false, evidence: Vec::new(), notices: Vec::new() }
    }
}

/// A connected reader of the writer's topics. Cheap to clone.
#[derive(Clone)]
pub(super) struct SharedTailReader(Arc<kafka::TailReader>);

pub(super) type KafkaResult<T> = Result<T, kafka::Error>;

impl SharedTailReader {
    pub(super) fn connect(kafka: &kafka::Options, targets: Vec<kafka::Target>) -> KafkaResult<Self> {
        Ok(Self(Arc::new(kafka::TailReader::warm(kafka, &targets)?)))
    }

    pub(super) fn set_targets(&self, targets: Vec<kafka::Target>) {
        self.0.set_targets(targets);
    }

    /// Returns whether Kafka answers a metadata request for the topics.
    pub(super) async fn reaches_kafka(&self) -> bool {
        match self.0.probe() {
            Ok(answer) => answer.await.unwrap_or(false),
            Err(_) => false,
        }
    }

    /// Looks up the topics of these streams.
    pub(super) async fn look_up(&self, prepared: PreparedLookup) -> LookupResult {
        let PreparedLookup { requests: streams, created, kafka } = prepared;
        let checkpoints = join_all(streams.iter().map(|request| request.last_checkpoint(&kafka)));
        let (found, checkpoints) = tokio::join!(self.read_topics(&streams, created), checkpoints);
        let mut notices = Vec::new();
        let mut evidence = Vec::new();
        for ((request, read), checkpoint) in streams.iter().zip(&found).zip(checkpoints) {
            let Ok(read) = read else { continue };
            let after_hole = read.after_hole.iter().filter(|_| request.has_cursor);
            let after_hole = after_hole.map(|&(epoch, sequence)| RecordId { epoch, sequence }).collect();
            let complete_through_ms = read.complete_through_ms;
            evidence.push((request.plan.stream, TopicEvidence { complete_through_ms, after_hole, checkpoint }));
            request.coverage.are_committed(read.tail.records.iter().map(|it| (it.partition, it.epoch, it.sequence)));
            notices.extend(self.losses(request, &read.offsets).await);
            let unused = request.partitions.filter(|count| *count > 1 && request.has_default_partition);
            notices.extend(
                unused.map(|partitions| KafkaNotice::UnusedPartitions { stream: request.plan.stream, partitions }),
            );
        }
        let mut is_outrun = false;
        let results = streams.iter().zip(found).map(|(request, found)| {
            let topic = &request.target.topic;
            let found = match found {
                Ok(read) if read.is_ahead_of(&request.plan) => {
                    is_outrun = true;
                    Err(topic_ahead_failure(topic, read.epoch_max))
                }
                Ok(read) => Ok(read.into_topic_state(request)),
                Err(error) => Err(failure::of(&explain_missing_topic(request, error))),
            };
            (request.plan.stream, found)
        });
        let lookups = TopicLookups { streams: results.collect() };
        LookupResult { lookups, is_outrun, evidence, notices }
    }

    async fn read_topics(
        &self,
        streams: &[LookupRequest],
        created: Vec<KafkaResult<()>>,
    ) -> Vec<KafkaResult<TailProgress>> {
        let mut found = Vec::with_capacity(streams.len());
        let ends = self.0.end_offsets(streams.iter().map(|request| request.target.clone()).collect()).await;
        for ((request, created), ends) in streams.iter().zip(created).zip(ends) {
            found.push(created.and(ends).map(|ends| TailProgress::new(request, ends.into_iter().collect())));
        }
        self.read(streams, &mut found).await;
        self.bound_gaps(streams, &mut found).await;
        found
    }

    /// Returns a notice for each partition that ends before the offset to which the stream had committed.
    async fn losses(&self, request: &LookupRequest, ends: &Offsets) -> Vec<KafkaNotice> {
        let mut notices = Vec::new();
        for (number, committed) in request.plan.tail_from.offsets().into_iter().flatten() {
            let Some(offsets) = ends.get(number).map(|end| committed - end).filter(|lost| *lost > 0) else { continue };
            let Some(at) = request.target.at_partition(*number) else { continue };
            let partition = format!("partition {} of {}", at.partition, at.topic);
            let only = kafka::Target { partition: at.partition, ..kafka::Target::new(at.topic, at.stream) };
            let last = self.0.read_last(vec![only], 1).await.pop().and_then(Result::ok);
            let after_ms = last.map_or(0, |last| last.received_at_ns_max / 1_000_000);
            notices.push(KafkaNotice::RecordsLost { stream: request.plan.stream, partition, offsets, after_ms });
        }
        notices
    }

    /// Reads the records that may be copies of frames on this node.
    async fn read(&self, streams: &[LookupRequest], found: &mut [KafkaResult<TailProgress>]) {
        let mut from = Vec::new();
        let mut last = Vec::new();
        for (position, (request, found)) in streams.iter().zip(found.iter()).enumerate() {
            match found.as_ref().map(|read| &read.unknown) {
                Ok(TailRange::From(offsets)) => from.push((position, (request.target.clone(), offsets.clone()))),
                Ok(TailRange::Last) => last.push((position, request.target.clone())),
                Ok(TailRange::Nothing) | Err(_) => {}
            }
        }
        let (from_of, from): (Vec<usize>, Vec<_>) = from.into_iter().unzip();
        let (last_of, last): (Vec<usize>, Vec<_>) = last.into_iter().unzip();
        let mut tails = Vec::new();
        if !from.is_empty() {
            tails.extend(from_of.into_iter().zip(self.0.read_with_headers(from).await));
        }
        if !last.is_empty() {
            tails.extend(last_of.into_iter().zip(self.0.read_last_with_headers(last, RECENT_RECORDS).await));
        }
        for (position, tail) in tails {
            match tail {
                Ok(kafka::StreamTail { tail, complete_through_ms, after_hole, .. }) => {
                    if let Ok(read) = &mut found[position] {
                        read.set_tail(tail);
                        read.after_hole = after_hole;
                        read.complete_through_ms = complete_through_ms;
                    }
                }
                Err(error) => found[position] = Err(error),
            }
        }
    }

    /// Reads the last record of each stream that may have a gap: its time bounds the gap, however long ago it was.
    /// Redundant streams skip this, as it delays their first write.
    async fn bound_gaps(&self, streams: &[LookupRequest], found: &mut [KafkaResult<TailProgress>]) {
        let is_unbounded = |request: &LookupRequest, found: &KafkaResult<TailProgress>| {
            found.as_ref().is_ok_and(|read| read.received_at_ns == 0 && !request.plan.redundant)
        };
        let unbounded = (0..streams.len()).filter(|position| is_unbounded(&streams[*position], &found[*position]));
        let (new, resumed): (Vec<usize>, Vec<usize>) =
            unbounded.partition(|position| streams[*position].is_first_start);
        let targets = |of: &[usize]| of.iter().map(|position| streams[*position].target.clone()).collect();
        let mut last = Vec::new();
        if !new.is_empty() {
            // These have records only if the cluster's state was rolled back.
            last.extend(self.0.read_at_end(targets(&new)).await);
        }
        if !resumed.is_empty() {
            last.extend(self.0.read_last_with_headers(targets(&resumed), 1).await);
        }
        for (position, last) in new.into_iter().chain(resumed).zip(last) {
            match last {
                Ok(kafka::StreamTail { tail: last, complete_through_ms, .. }) => {
                    if let Ok(read) = &mut found[position] {
                        read.complete_through_ms = complete_through_ms;
                        read.received_at_ns = last.received_at_ns_max;
                        read.epoch_max = Epoch(last.epoch_max);
                        if streams[position].plan.tail_from == TailFrom::End {
                            read.tail.records.clone_from(&last.records);
                        }
                    }
                }
                Err(error) => found[position] = Err(error),
            }
        }
    }
}

/// Streams that are ready to be looked up.
pub(super) struct PreparedLookup {
    pub(super) requests: Vec<LookupRequest>,
    /// For each request, whether its topic could be created.
    created: Vec<KafkaResult<()>>,
    kafka: kafka::Options,
}

/// Creates missing topics, where allowed, for streams that have never written. A topic that disappears later was
/// deleted, and the operator should be notified. Also resolves time-based topic names.
pub(super) async fn create(kafka: &kafka::Options, mut streams: Vec<LookupRequest>) -> PreparedLookup {
    let new = streams.iter().filter(|request| !request.has_written());
    let wanted = new.map(|request| (request.target.topic.clone(), request.creation.clone())).collect();
    let topics = kafka::ensure_any_topics(kafka, wanted).await;
    let created = |request: &mut LookupRequest| match topics.get(&request.target.topic) {
        Some(topic) if !request.has_written() => {
            request.partitions = Some(topic.clone()?.partitions);
            if request.has_keys { Ok(()) } else { kafka::check_keyless(kafka, &request.target.topic) }
        }
        _ => Ok(()),
    };
    let mut created: Vec<KafkaResult<()>> = streams.iter_mut().map(created).collect();
    for (request, created) in streams.iter_mut().zip(&mut created).filter(|(_, created)| created.is_ok()) {
        *created = request.name_dated_topics(kafka).await;
    }
    PreparedLookup { requests: streams, created, kafka: kafka.clone() }
}

/// Replaces "the topic is missing" with the reason why [`create`] did not create it. A producer does not open if none of
/// its topics exists, so that reason would not reach the streams.
pub(super) fn explain_failed_open(prepared: &PreparedLookup, error: kafka::Error) -> kafka::Error {
    let topics = prepared.requests.iter().map(|request| request.target.topic.as_str());
    creation_error(topics.zip(&prepared.created), error)
}

fn creation_error<'a>(
    created: impl Iterator<Item = (&'a str, &'a KafkaResult<()>)>,
    error: kafka::Error,
) -> kafka::Error {
    let kafka::Error::TopicMissing { topic: missing, .. } = &error else { return error };
    let mut causes = created.filter(|(topic, _)| topic == missing).filter_map(|(_, created)| created.as_ref().err());
    let cause = causes.next().cloned();
    cause.unwrap_or(error)
}

fn explain_missing_topic(request: &LookupRequest, error: kafka::Error) -> kafka::Error {
    match error {
        kafka::Error::TopicMissing { topic, .. } if request.has_written() => kafka::Error::TopicMissing {
            topic,
            why: "no longer exists, although this stream has written to it; create it".to_owned(),
        },
        error => error,
    }
}

/// Builds the failure for a topic that is ahead of the cluster. The stream must not write: it would reuse an epoch, and
/// with it the ids that identify records in the topic.
fn topic_ahead_failure(topic: &str, found: Epoch) -> WriterFailure {
    let text = format!(
        "topic {topic} holds this stream's records of epoch {found}, which is unknown to the cluster because its state was \
         rolled back; set cluster.epoch_floor to {found} or more on a node, restart that node, then the connector, \
         unless the cluster was recovered without this node: then stop it"
    );
    WriterFailure { text, remedy: Remedy::Operator, at_fault: Vec::new(), undone: false }
}

/// What has been read of a stream's topic so far.
struct TailProgress {
    offsets: Offsets,
    unknown: TailRange,
    tail: kafka::Tail,
    /// Receive time of the stream's newest record, if one was read.
    received_at_ns: u64,
    /// The highest "complete through" time among the records that were read, or 0.
    complete_through_ms: u64,
    after_hole: BTreeSet<(u64, u64)>,
    epoch_max: Epoch,
}

impl TailProgress {
    fn new(request: &LookupRequest, ends: Offsets) -> Self {
        let mut read = ends.clone();
        read.retain(|number, _| request.reads(*number));
        let resumes = request.has_cursor && !request.plan.redundant && !request.is_first_start;
        let unknown = if resumes { TailRange::Last } else { TailRange::of(&request.plan.tail_from, &read) };
        Self {
            offsets: ends,
            unknown,
            tail: kafka::Tail::default(),
            received_at_ns: 0,
            complete_through_ms: 0,
            after_hole: BTreeSet::new(),
            epoch_max: Epoch(0),
        }
    }

    fn set_tail(&mut self, tail: kafka::Tail) {
        self.offsets.extend(tail.next_offsets.iter().copied());
        self.received_at_ns = tail.received_at_ns_max;
        self.epoch_max = Epoch(tail.epoch_max);
        self.tail = tail;
    }

    /// Returns whether the topic holds an epoch that this node has not begun yet.
    fn is_ahead_of(&self, plan: &LookupPlan) -> bool {
        // Disabled under the injected bug, which this check would otherwise mask.
        self.epoch_max >= plan.unwritten_from && !faults::bug(Bug::CheckBeforeInit)
    }

    fn into_topic_state(self, request: &LookupRequest) -> StreamTopicState {
        let tail = self.tail;
        let topic = &request.target.topic;
        if tail.truncated {
            tracing::error!(%topic, stream = request.target.stream, "writer.tail_incomplete");
        }
        let named = |record| tail_record(record, &request.plan.tail_from, &self.offsets);
        let tail = tail.records.into_iter().map(named).collect();
        let mut offsets = self.offsets;
        if let Some(new) = &request.new_target {
            offsets.retain(|number, _| new.renumbered(new, *number).is_some());
        }
        topic_change::label(&mut offsets, topic);
        StreamTopicState {
            tail,
            offsets,
            last_received_at_ms: (self.received_at_ns > 0).then_some(self.received_at_ns / 1_000_000),
            // The producer checks each record against the current limit of the topic that it goes to.
            payload_bytes_max: usize::MAX,
        }
    }
}

/// The stream's records that may be copies of frames on this node. Earlier records must not be matched: a repeated
/// message would be mistaken for one of them.
#[derive(Debug, PartialEq, Eq)]
enum TailRange {
    Nothing,
    /// The records from these offsets on.
    From(Vec<(i32, i64)>),
    /// The most recent records.
    Last,
}

impl TailRange {
    fn of(tail_from: &TailFrom, ends: &Offsets) -> Self {
        let acked = match tail_from {
            TailFrom::End => return Self::Nothing,
            TailFrom::Recent(_) => return Self::Last,
            TailFrom::Offsets(acked) => acked,
        };
        if !ends.keys().any(|partition| acked.contains_key(partition)) {
            return Self::Last;
        }
        // The owner's ack named every partition that existed then. Records written since to a new partition (for
        // example, the first dead letter) are at its end.
        let recent = |end: i64| (end - RECENT_RECORDS as i64).max(0);
        let from = ends
            .iter()
            .map(|(partition, end)| (*partition, acked.get(partition).copied().unwrap_or(recent(*end)), *end));
        let from: Vec<_> = from.filter(|(_, start, end)| start != end).map(|(p, start, _)| (p, start)).collect();
        if from.is_empty() { Self::Nothing } else { Self::From(from) }
    }
}

fn tail_record(record: kafka::TailRecord, tail_from: &TailFrom, ends: &Offsets) -> TailRecord {
    TailRecord {
        id: RecordId { epoch: record.epoch, sequence: record.sequence },
        fingerprint: Fingerprint::from_u128(record.fingerprint),
        subscription: SubscriptionId(record.subscription),
        index: record.index,
        acknowledged: tail_from.is_acknowledged((record.partition, record.offset), ends),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_reads_only_the_records_it_does_not_know() {
        let ends = Offsets::from([(0, 50_000), (1, 7)]);
        let acked = |first, second| TailRange::of(&TailFrom::Offsets(Offsets::from([(0, first), (1, second)])), &ends);
        assert_eq!(acked(49_990, 7), TailRange::From(vec![(0, 49_990)]), "nothing was written to the other since");
        assert_eq!(acked(50_000, 7), TailRange::Nothing);
        assert_eq!(acked(60_000, 7), TailRange::From(vec![(0, 60_000)]), "the topic was recreated: all of it is newer");
        let half = TailFrom::Offsets(Offsets::from([(0, 50_000)]));
        assert_eq!(TailRange::of(&half, &ends), TailRange::From(vec![(1, 0)]), "the other is new");
        let ends_later = Offsets::from([(0, 50_000), (1, 70_000)]);
        assert_eq!(TailRange::of(&half, &ends_later), TailRange::From(vec![(1, 60_000)]));
        let other = TailFrom::Offsets(Offsets::from([(2, 7)]));
        assert_eq!(TailRange::of(&other, &ends), TailRange::Last, "no ack covers these partitions");
        assert_eq!(TailRange::of(&TailFrom::Recent(Offsets::from([(0, 50_000), (1, 7)])), &ends), TailRange::Last);
        assert_eq!(TailRange::of(&TailFrom::End, &ends), TailRange::Nothing);
    }

    #[test]
    fn a_missing_topic_is_explained_by_the_failure_to_create_it() {
        let why = || "why".to_owned();
        let missing = |topic: &str| kafka::Error::TopicMissing { topic: topic.to_owned(), why: why() };
        let refused = Err(kafka::Error::Rejected { what: "refused".to_owned(), why: why(), record: None });
        let unanswered = Err(kafka::Error::Unreachable { bootstrap: why(), waited_ms: 1, why: why() });
        let created = [("a", &Ok(())), ("b", &refused), ("c", &unanswered)];
        let text = |error| creation_error(created.into_iter(), error).to_string();
        assert_eq!(["a", "b"].map(missing).map(text), ["topic a why", "refused: why"]);
        assert!(text(missing("c")).contains("did not answer"));
        assert_eq!(text(kafka::Error::Closed), kafka::Error::Closed.to_string());
    }

    #[test]
    fn a_topic_ahead_of_the_cluster_fails_with_the_epoch_floor_that_fixes_it() {
        let offsets = Offsets::new();
        let tail = kafka::Tail::default();
        let received_at_ns = 0;
        let epoch_max = Epoch(0);
        let mut read = TailProgress {
            offsets,
            unknown: TailRange::Last,
            tail,
            received_at_ns,
            complete_through_ms: 0,
            after_hole: BTreeSet::new(),
            epoch_max,
        };
        read.set_tail(kafka::Tail { epoch_max: 900, ..kafka::Tail::default() });
        let outruns = |epoch| {
            let stream = twinfeed_writer::StreamId(1);
            let tail_from = TailFrom::End;
            let redundant = false;
            read.is_ahead_of(&LookupPlan {
                stream,
                unwritten_from: Epoch(epoch),
                tail_from,
                redundant,
                held_from_ms: None,
            })
        };
        assert_eq!([899, 900, 901].map(outruns), [true, true, false]);
        let failure = topic_ahead_failure("trades", Epoch(900));
        assert_eq!(failure.remedy, Remedy::Operator, "a retry under the same epoch would fail again");
        assert!(failure.text.contains("of epoch 900") && failure.text.contains("cluster.epoch_floor to 900 or more"));
    }
}
