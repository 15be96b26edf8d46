//! One librdkafka producer, and the thread that collects its delivery reports. `serving` owns it, calls it from its
//! own thread only, and decides when it is finished; a `ProducerClient` never reopens itself. `diagnosis` finds the streams that
//! caused a failed write.
//!
//! rdkafka's `poll` returns only at its deadline, however many events it served, and its `flush` and
//! `commit_transaction` poll in 100 ms slices while a report is outstanding. So a thread polls in long slices, the
//! caller waits for the reports on a condition variable, and the commit starts only when no report is missing.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rdkafka::{
    Offset,
    error::{KafkaError, KafkaResult},
    producer::{BaseProducer, BaseRecord, Producer as _, PurgeConfig},
};
use twinfeed_runtime::faults::{self, Bug, Point};

use super::{
    batch::Batch,
    committer::Committer,
    diagnosis::Diagnosis,
    leadership::{CheckDelay, KnownLeaders, LEADER_CHECK_MIN, LeaderCheck},
    steps::spawn_polling,
    transaction::{QUERY_MS_MAX, REPORTS_MS_MAX, Transaction},
    visibility::{
        CLEARS_MAX, OTHERS_MS_MAX, PartitionSpan, is_open_before, poll_stable_offsets, settle, wait_for_markers,
    },
};
use crate::{
    kafka::{
        blocking::{spawn, time_left},
        callbacks::{DeliveryReports, KafkaCallbacks},
        connection::create_client,
        error::{self, Error, RequestTimer, WriteError, is_invalid_record, is_no_response, is_too_large, reason},
        metadata::{TopicCreation, Tuning},
        options::Options,
        partition::{KafkaPartition, partitions_of, widen},
        record::{LedgerFields, cluster_tag},
        staleness::StalenessDetector,
        topic::ensure,
    },
    records::{Target, WantedTopics},
};

/// Bounds how long a finished client lingers. rdkafka waits in whole milliseconds and spins for the remainder; the
/// extra 100 µs make the last wait end after the deadline, so that an idle client uses no CPU.
const POLL_SLICE: Duration = Duration::from_micros(250_100);
/// Used after the first write: with events, each slice ends in a spin of half a millisecond. No `init` retry is pending then.
const BUSY_POLL_SLICE: Duration = Duration::from_micros(1_000_100);
/// Shortest interval between two requests for a producer id. Kafka aborts an open transaction in about this time.
const INIT_RETRY_MIN: Duration = Duration::from_millis(5);
/// The fixed interval at which librdkafka repeats that request by itself (rd_kafka_idemp_pid_timer_restart).
const INIT_RETRY_MAX: Duration = Duration::from_millis(500);
const ABANDON_MS_MAX: u64 = 400;
/// A write that has waited this long is checked once for too few replicas, before its owner counts as stalled.
const REPLICA_CHECK_AFTER: Duration = Duration::from_secs(1);
/// After a single write of this duration, just below the timeouts, the next producer watches for throttling.
const SUSPICIOUS_WRITE: Duration = Duration::from_secs(4);
/// Number of round trips measured after connecting: a few milliseconds in total on a healthy network.
const ROUND_TRIPS: u32 = 5;
const EVENTS_PER_DRAIN_MAX: usize = 32;
/// How long a topic's partition count is cached.
const PARTITION_COUNT_TTL: Duration = Duration::from_secs(30);
/// librdkafka never forgets a topic, and acks list every topic that a producer has written to. With time-based topics,
/// a producer is therefore replaced once more than this many have been unused for `TOPIC_UNUSED_AFTER`.
const UNUSED_TOPICS_MAX: usize = 64;
const TOPIC_UNUSED_AFTER: Duration = Duration::from_secs(1_800);

/// A librdkafka producer. Dropping it never blocks: it is destroyed on another thread.
pub(super) struct ProducerClient {
    producer: Arc<BaseProducer<KafkaCallbacks>>,
    options: Options,
    cluster: u32,
    transactional_id: String,
    pub(super) tuning: Tuning,
    /// Started with the first commit.
    committer: Option<Committer>,
    /// Partitions known to have no open transaction of a predecessor. Any other partition is checked before the first
    /// commit to it, because streams can be added while the producer runs. Each has the end offset that it had reached.
    clean: HashMap<KafkaPartition, i64>,
    /// Partition count of each topic, and when it was fetched.
    partitions: HashMap<String, (i32, Instant)>,
    leadership: KnownLeaders,
    pub(super) staleness: StalenessDetector,
    /// Durations of the last transaction. With many partitions or a busy broker they exceed any fixed estimate.
    usual: PhaseDurations,
    reports_check: CheckDelay,
    commit_check: CheckDelay,
    /// Set once, to stop the poller. Relaxed is enough: it guards no other data.
    stop: Arc<AtomicBool>,
    polled: bool,
}

/// How long each phase of the last transaction took.
#[derive(Debug, Clone, Copy, Default)]
struct PhaseDurations {
    reports: Duration,
    commit: Duration,
    markers: Duration,
}

/// A committed transaction that is visible in the topics.
#[derive(Debug)]
pub(super) struct Written {
    /// The offsets of each batch.
    pub(super) spans: Vec<Range<i64>>,
    /// The partitions that had lost committed records before this transaction, and how many offsets.
    pub(super) truncated: Vec<(KafkaPartition, i64)>,
    /// The commit may have included a hidden retry, so this client must not begin another transaction.
    pub(super) slow: bool,
    /// Time from begin to the commit response.
    pub(super) took: Duration,
    /// Time from the commit response until the markers were visible.
    pub(super) settled: Duration,
}

/// A transaction whose records are delivered, and which has yet to be committed or aborted.
struct Delivered {
    /// The offsets of each batch.
    spans: Vec<Range<i64>>,
    /// The offsets in each partition.
    touched: Vec<PartitionSpan>,
    began: Instant,
}

impl ProducerClient {
    /// Creates the producer, which starts to connect in the background.
    pub(super) fn create(options: &Options, transactional_id: &str, targets: &[Target]) -> Result<Self, Error> {
        let tuning = options.tuning(transactional_id, targets.iter().flat_map(Target::topics));
        let mut client = Self {
            producer: create_client(&options.for_producer(transactional_id, tuning), options.topics.tokens())?,
            cluster: cluster_tag(&options.cluster),
            options: options.clone(),
            transactional_id: transactional_id.to_owned(),
            tuning,
            committer: None,
            clean: HashMap::new(),
            partitions: HashMap::new(),
            leadership: KnownLeaders::default(),
            staleness: StalenessDetector::new(options.connection()),
            usual: PhaseDurations::default(),
            reports_check: CheckDelay::default(),
            commit_check: CheckDelay::default(),
            stop: Arc::new(AtomicBool::new(false)),
            polled: false,
        };
        // Statistics would pile up in the queue of a standby's client.
        if tuning.has_statistics {
            client.poll_in_background();
        }
        Ok(client)
    }

    /// Connects to the leaders of these partitions. The transaction coordinator cannot be connected before `init`.
    /// librdkafka fetches the remaining topic metadata on the first write, for all topics at once.
    pub(super) fn connect<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a KafkaPartition>,
        within: Duration,
    ) -> Result<(), Error> {
        let waited = RequestTimer::now(&self.options.bootstrap);
        let deadline = Instant::now() + within;
        // The responses do not matter, only the connections that the requests open.
        let met = |error: KafkaError| {
            if !is_no_response(&error) {
                return Ok(());
            }
            self.drain_events();
            Err(waited.timeout_error(reason(&error), self.producer.context().take_last_error()))
        };
        let client = self.producer.client();
        let mut partitions = partitions.into_iter().peekable();
        // A leader query sent before any broker is connected is retried only after half a second
        // (rd_kafka_topic_partition_list_query_leaders). This metadata request waits for the connection instead.
        if let Some(KafkaPartition { topic, .. }) = partitions.peek() {
            self.staleness.metadata(client, Some(topic), deadline).map(drop).or_else(met)?;
        }
        partitions.try_for_each(|KafkaPartition { topic, number }| {
            let fetch_offsets = |within| client.fetch_watermarks(topic, *number, within).map(drop);
            self.staleness.wait_for(client, Some(topic), within, fetch_offsets).or_else(met)
        })
    }

    /// Measures the round-trip time as the shortest of a few, so that a briefly busy machine is not taken for a slow
    /// network.
    pub(super) fn round_trip(&self, topic: &str, within: Duration) -> Result<Duration, Error> {
        let waited = RequestTimer::now(&self.options.bootstrap);
        let mut shortest = Duration::MAX;
        for _ in 0..ROUND_TRIPS {
            let asked = Instant::now();
            let answer = self.staleness.metadata(self.producer.client(), Some(topic), asked + within);
            answer.map_err(|e| waited.timeout_error(reason(&e), self.producer.context().take_last_error()))?;
            shortest = shortest.min(asked.elapsed());
        }
        Ok(shortest)
    }

    /// Fences every earlier producer of the same transactional id and ends its open transaction. A call that timed out
    /// continues in the background and may be repeated. `topic` must be an existing topic.
    pub(super) fn init(&self, topic: Option<&str>, within: Duration) -> Result<(), Error> {
        let waited = RequestTimer::now(&self.options.bootstrap);
        let init = |within| self.init_with_retries(waited.since, Instant::now() + within);
        self.staleness.wait_for(self.producer.client(), topic, within, init).map_err(|e| {
            self.drain_events();
            error::at_init(&e, waited, self.producer.context().take_last_error())
        })
    }

    /// Calls `init_transactions` at intervals that grow with the time since `began`.
    ///
    /// If a predecessor died within a transaction, the coordinator aborts that and answers CONCURRENT_TRANSACTIONS.
    /// librdkafka would then wait for `INIT_RETRY_MAX`, but another call makes it ask at once, unless a request is in
    /// flight (rd_kafka_idemp_start).
    fn init_with_retries(&self, began: Instant, deadline: Instant) -> KafkaResult<()> {
        loop {
            let interval = (began.elapsed() / 2).max(INIT_RETRY_MIN);
            // The last call must be long enough to receive the error that it returns.
            if interval >= INIT_RETRY_MAX || time_left(deadline) < interval * 2 {
                return self.producer.init_transactions(time_left(deadline));
            }
            match self.producer.init_transactions(interval) {
                Err(KafkaError::Transaction(error)) if error.is_retriable() => {}
                outcome => return outcome,
            }
        }
    }

    /// Starts collecting delivery reports. Must be called before the first `write`.
    pub(super) fn poll_in_background(&mut self) {
        if self.polled {
            return;
        }
        self.polled = spawn_polling(Arc::clone(&self.producer), Arc::clone(&self.stop), |producer| {
            if producer.context().has_written() { BUSY_POLL_SLICE } else { POLL_SLICE }
        });
    }

    /// Records the leaders of these partitions and the transaction coordinator, so that a change can be detected.
    pub(super) fn learn_leaders(&mut self, partitions: &[KafkaPartition]) {
        self.leadership = KnownLeaders::learn(&self.options, &self.transactional_id, partitions);
    }

    /// Writes all batches in one transaction, and returns once their records are visible to every reader. After any
    /// error this client is finished (docs/adr/0012).
    ///
    /// Partitions without an earlier commit are checked first. If records are open before its own, it aborts, which
    /// closes them, and writes again. Anything still open after the last attempt belongs to another producer.
    pub(super) fn write(
        &mut self,
        batches: &[Batch],
        ledger_fields: &[Option<LedgerFields>],
        commit_within: Duration,
    ) -> Result<Written, WriteError> {
        for _ in 0..CLEARS_MAX {
            let delivered = self.deliver(batches, ledger_fields)?;
            let open = self.is_something_open_before(&delivered);
            if !open.map_err(|error| self.open_check_failed(batches, error))? {
                return self.commit(delivered, commit_within);
            }
            tracing::warn!(spans = ?delivered.touched, "producer.cleared");
            self.transaction().abort(commit_within)?;
        }
        let delivered = self.deliver(batches, ledger_fields)?;
        self.commit(delivered, commit_within)
    }

    fn transaction(&self) -> Transaction<'_> {
        Transaction { producer: &self.producer, cluster: self.cluster, tuning: self.tuning }
    }

    fn diagnosis(&self) -> Diagnosis<'_> {
        Diagnosis { transaction: self.transaction(), options: &self.options, transactional_id: &self.transactional_id }
    }

    /// Builds the error for a failed check for open transactions: a partition may just have lost its leader.
    fn open_check_failed(&self, batches: &[Batch], error: Error) -> WriteError {
        WriteError::of_streams(self.diagnosis().without_leader(batches)).unwrap_or_else(|| error.into())
    }

    /// Returns the partition count of each topic, creating those that have settings for that. Cached, as other producers
    /// also find new partitions late.
    pub(super) fn partitions(&mut self, topics: &WantedTopics<'_>) -> Result<Vec<i32>, Error> {
        let is_older = |topic: &str, age| self.partitions.get(topic).is_none_or(|(_, at)| at.elapsed() >= age);
        if topics.keys().any(|topic| is_older(topic, PARTITION_COUNT_TTL)) {
            // Counts that expire soon are renewed too, so that they need no lookup of their own.
            let due = topics.iter().filter(|(topic, _)| is_older(topic, PARTITION_COUNT_TTL / 2));
            let creations = due.map(|(topic, config)| {
                let creation = config.map(|it| TopicCreation::of(&it.topics, topic, it.message_bytes_max));
                ((*topic).to_owned(), creation.unwrap_or(TopicCreation::NEVER))
            });
            for (topic, found) in ensure(&self.options, creations.collect()) {
                let found = found.map_err(|error| match error {
                    Error::TopicMissing { topic, .. } if topics.get(&*topic).is_some_and(Option::is_none) => {
                        Error::TopicMissing { topic, why: "no longer exists; create it".to_owned() }
                    }
                    error => error,
                })?;
                self.partitions.insert(topic, (i32::try_from(found.partitions).unwrap_or(i32::MAX), Instant::now()));
            }
        }
        topics.keys().map(|topic| self.partitions.get(*topic).map(|(count, _)| *count).ok_or(Error::Closed)).collect()
    }

    /// Returns true if the client holds many topics that it no longer writes to, or its settings no longer suit Kafka.
    pub(super) fn is_outdated(&self) -> bool {
        let now = Instant::now();
        self.partitions.values().filter(|(_, at)| now - *at > TOPIC_UNUSED_AFTER).count() > UNUSED_TOPICS_MAX
            || self.tuning.is_outdated_by(&self.options.topics.history(&self.transactional_id, |it| it.tuning(now)))
    }

    /// Returns whether a broker has throttled this client since the last call, which follows a write that `took` so long.
    pub(super) fn take_throttled(&self, took: Duration) -> bool {
        let was_throttled = self.producer.context().take_throttled();
        if was_throttled || took >= SUSPICIOUS_WRITE {
            self.options.topics.history(&self.transactional_id, |it| it.may_be_throttled(Instant::now()));
        }
        was_throttled
    }

    /// Begins a transaction and waits until its records are delivered.
    fn deliver(&mut self, batches: &[Batch], ledger_fields: &[Option<LedgerFields>]) -> Result<Delivered, WriteError> {
        faults::point(Point::OwnerBeforeBegin);
        let began = Instant::now();
        self.producer.begin_transaction().map_err(|e| error::before_commit(&e))?;
        let deadline = began + Duration::from_millis(REPORTS_MS_MAX);
        self.producer.context().expect(batches.iter().map(|batch| batch.records.len()));
        let sent = Instant::now();
        if let Err((error, position)) = self.transaction().send(batches, ledger_fields, LEADER_CHECK_MIN) {
            return Err(self.diagnosis().enqueue_failed(batches, position, &error));
        }
        let reports = self.reports(batches, deadline)?;
        self.usual.reports = sent.elapsed();
        self.reports_check.adapt(self.usual.reports);
        self.options.topics.history(&self.transactional_id, |it| it.delivered(self.usual.reports, Instant::now()));
        if reports.missing > 0 || !reports.failed.is_empty() {
            return Err(self.diagnosis().undelivered(batches, &reports));
        }
        settle(&self.producer, deadline);
        faults::point(Point::OwnerAfterProduce);
        let spans: Vec<_> = reports.batches.into_iter().map(|(span, _)| span).collect();
        let mut touched: HashMap<KafkaPartition, Range<i64>> = HashMap::with_capacity(batches.len());
        for (batch, span) in batches.iter().zip(&spans) {
            let touched = touched.entry(batch.topic_partition()).or_insert(0..0);
            [span.start, span.end - 1].into_iter().for_each(|offset| widen(touched, offset));
        }
        Ok(Delivered { spans, touched: touched.into_iter().collect(), began })
    }

    /// Waits for all reports, the first failure, or a missing or changed leader, which means that some will not arrive.
    fn reports(&mut self, batches: &[Batch], deadline: Instant) -> Result<DeliveryReports, Error> {
        let mut timeout = self.reports_check.first();
        let mut replica_check = Some(Instant::now() + REPLICA_CHECK_AFTER);
        loop {
            let reports = self.producer.context().wait_until(deadline.min(Instant::now() + timeout));
            if reports.failed.iter().any(|failed| is_too_large(failed.code) || is_invalid_record(failed.code)) {
                // The diagnosis compares the records of the refused batch, whose reports may still be arriving.
                return Ok(self.producer.context().wait_until(Instant::now() + LEADER_CHECK_MIN));
            }
            if reports.missing == 0 || !reports.failed.is_empty() || time_left(deadline).is_zero() {
                return Ok(reports);
            }
            let waiting = batches.iter().zip(&reports.batches).filter(|(_, (_, undelivered))| *undelivered > 0);
            let waiting = partitions_of(waiting.map(|(batch, _)| batch.target.as_ref()));
            match self.leadership.check(&self.options, &waiting) {
                LeaderCheck::Missing => return Ok(reports),
                LeaderCheck::Moved(error) => return Err(error),
                LeaderCheck::Same => timeout = CheckDelay::after(timeout),
            }
            if replica_check.take_if(|at| *at <= Instant::now()).is_some() {
                self.diagnosis().too_few_replicas(&waiting).map_or(Ok(()), Err)?;
            }
        }
    }

    /// Asks the coordinator to commit the transaction, and waits for the response.
    fn end(&mut self, within: Duration) -> Result<(), Error> {
        let committer = self.committer.get_or_insert_with(|| Committer::start(Arc::clone(&self.producer)));
        committer.commit(within);
        let mut timeout = self.commit_check.first();
        loop {
            if let Some(outcome) = committer.outcome(timeout) {
                return outcome;
            }
            if let LeaderCheck::Moved(error) = self.leadership.check(&self.options, &[]) {
                return Err(error);
            }
            timeout = CheckDelay::after(timeout);
        }
    }

    fn commit(&mut self, delivered: Delivered, within: Duration) -> Result<Written, WriteError> {
        let Delivered { spans, touched, began } = delivered;
        let committing = Instant::now();
        let definite = |outcome| match outcome {
            Err(Error::OutcomeUnknown { .. } | Error::Moved { .. }) if faults::bug(Bug::UnknownCommitIsSuccess) => {
                Ok(())
            }
            outcome => outcome,
        };
        definite(self.end(within))?;
        let answered = Instant::now();
        self.usual.commit = answered - committing;
        self.commit_check.adapt(self.usual.commit);
        // librdkafka silently re-sends an EndTxn that timed out or lost its connection, with the same epoch
        // (rd_kafka_txn_handle_EndTxn), but only after its backoff. A late first copy would end a *later* transaction
        // of the same producer. So a slow commit succeeds, but must be the producer's last.
        let slow = self.tuning.may_hide_retry(self.usual.commit);
        self.options.topics.history(&self.transactional_id, |it| it.committed(self.usual.commit, answered));
        definite(wait_for_markers(&self.options, &touched, answered, self.usual.markers).map(drop))?;
        self.usual.markers = answered.elapsed();
        let PhaseDurations { reports, commit, markers } = self.usual;
        let produce = committing - began;
        tracing::trace!(partitions = touched.len(), ?produce, ?reports, ?commit, ?markers, "producer.committed");
        let truncated = touched.into_iter().filter_map(|(partition, span)| {
            let lost = self.clean.insert(partition.clone(), span.end)? - span.start;
            (lost > 0).then_some((partition, lost))
        });
        let truncated = truncated.collect();
        Ok(Written { spans, truncated, slow, took: answered - began, settled: answered.elapsed() })
    }

    /// Asks the coordinator to abort the open transaction, so that it does not block readers until it expires. Best
    /// effort: nothing waits for it or relies on it, and the next `init` aborts the transaction for certain.
    pub(super) fn abandon(&self) {
        let _ = self.producer.abort_transaction(Duration::from_millis(ABANDON_MS_MAX));
    }

    /// Closes records that predecessors left open in these partitions and that belong to no transaction any more
    /// (`markers`): they would block reading the tail. Called once, before the first write. Anything that stays open is
    /// another producer's. A partition that Kafka does not answer for is left to the first write to it; if it answers
    /// for none, this fails.
    pub(super) fn clear(&mut self, partitions: &[KafkaPartition]) -> Result<(), Error> {
        let topics = &self.options.topics;
        let lookup = self.options.lookup()?;
        let deadline = Instant::now() + Duration::from_millis(self.options.read_ms_max);
        let ends = lookup.logs.offsets(partitions, Offset::End, deadline);
        if let (Some(Err(error)), true) = (ends.first(), ends.iter().all(Result::is_err)) {
            topics.failed(&lookup);
            return Err(error.clone());
        }
        let ends = partitions.iter().zip(ends).filter_map(|(partition, end)| Some((partition.clone(), 0..end.ok()?)));
        let open = self.find_open(ends.collect());
        if open.is_empty() {
            return Ok(());
        }
        tracing::warn!(?open, "producer.cleared");
        self.producer.begin_transaction().map_err(|e| error::before_commit(&e))?;
        self.producer.context().expect(open.iter().map(|_| 1));
        for (position, (KafkaPartition { topic, number }, _)) in open.iter().enumerate() {
            // Any record will do: it is never committed, and only serves to put a marker in the partition. A
            // compacted topic needs a key.
            let out: BaseRecord<'_, str, [u8], usize> =
                BaseRecord::with_opaque_to(topic, position).partition(*number).key("twinfeed").payload(&[]);
            self.producer.send(out).map_err(|(e, _)| error::before_commit(&e))?;
        }
        self.transaction().flush();
        self.producer.context().wait_until(Instant::now() + Duration::from_millis(QUERY_MS_MAX));
        self.transaction().abort(Duration::from_millis(self.options.commit_ms_max))?;
        self.find_open(open);
        Ok(())
    }

    /// Marks the partitions that are readable to the end of their span as clean, and returns the others.
    fn find_open(&mut self, ends: Vec<PartitionSpan>) -> Vec<PartitionSpan> {
        let until = Instant::now() + Duration::from_millis(OTHERS_MS_MAX);
        let stable =
            poll_stable_offsets(&self.options, &ends, Duration::ZERO, until, |span, stable| stable >= span.end);
        let (closed, open): (Vec<_>, Vec<_>) = ends
            .into_iter()
            .zip(stable)
            .partition(|((_, span), stable)| stable.as_ref().is_ok_and(|at| *at >= span.end));
        self.clean.extend(closed.into_iter().map(|((partition, span), _)| (partition, span.end)));
        open.into_iter().map(|(end, _)| end).collect()
    }

    fn is_something_open_before(&self, delivered: &Delivered) -> Result<bool, Error> {
        let unsure = delivered.touched.iter().filter(|(partition, _)| !self.clean.contains_key(partition));
        is_open_before(&self.options, &unsure.cloned().collect::<Vec<_>>())
    }

    /// Serves librdkafka's error events while no poller runs yet. Each `poll` of zero duration serves at most one event.
    fn drain_events(&self) {
        for _ in 0..EVENTS_PER_DRAIN_MAX {
            self.producer.poll(Duration::ZERO);
        }
    }
}

impl Drop for ProducerClient {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // An abandoned producer must not send what is still queued.
        self.producer.purge(PurgeConfig::default().queue().inflight());
        if !self.polled {
            // Destroying joins librdkafka's threads. With a poller, the poller drops the last reference.
            let producer = Arc::clone(&self.producer);
            spawn("kafka-drop", move || drop(producer));
        }
    }
}
