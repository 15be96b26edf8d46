//! One producer object of librdkafka, with the thread that collects its delivery reports. `producer` owns it, calls it
//! from its own thread only, and decides when it is finished; a `Client` never re-opens itself. `blame` finds out whose
//! fault a write is that failed.
//!
//! rdkafka's `poll` returns at its deadline, however many events it saw; its `flush` and `commit_transaction` poll in 100 ms
//! slices while a report is outstanding. Hence: a thread that polls in long slices, a caller that waits for the reports on a
//! condition, and a commit only when none is missing.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use rdkafka::{
    Offset,
    error::KafkaError,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _, PurgeConfig},
};

use super::{
    batch::Batch,
    conversion::Recipe,
    error::{self, Error, Waited, WriteError, rejected},
    events::{Events, Reports},
    hearing::Hearing,
    leadership::{Lead, Leadership},
    markers::{PATIENCE_MIN, Sight, widen},
    options::{HIDDEN_RETRY_MS, MARKERS_MS_MAX, MESSAGE_TIMEOUT_MS, Options, Partition, Target, partitions_of},
    questions::{is_silence, left},
    record::{HEADER_KEY, OutRecord, Stamp, cluster_tag},
    topic::{TopicCreation, ensure},
};
use crate::faults::{self, Bug, Point};

/// Bounds how long a finished client lingers. rdkafka waits in whole milliseconds and spins through the rest of its deadline:
/// the odd part lets the last wait end behind it, so that a client with nothing to do costs nothing.
const POLL_SLICE: Duration = Duration::from_micros(250_100);
/// Reports are due at message.timeout.ms; the rest is for the threads in between.
const REPORTS_MS_MAX: u64 = MESSAGE_TIMEOUT_MS + 2_000;
const ABANDON_MS_MAX: u64 = 400;
/// Reports take some milliseconds, and so does a commit. Where they take so long, and so many times as long as the last ones, it is asked
/// who leads now, and again after a while. To ask with every transaction makes a busy broker a busier one.
const SUSPICION: Duration = Duration::from_millis(50);
const SUSPICIOUS: u32 = 4;
const SUSPICION_MAX: Duration = Duration::from_secs(2);
/// A broker that dies is replaced after seconds, and whoever waits for that asks so often at least.
const ASKED_AGAIN: Duration = Duration::from_millis(400);
/// Measured after connecting; a few milliseconds in all on a network at ease.
const ROUND_TRIPS: u32 = 5;
const EVENTS_PER_DRAIN_MAX: usize = 32;
/// Transactions given up to close what a predecessor left open: one will do, unless its own marker is forgotten too.
const CLEARS_MAX: usize = 3;
/// One look at the last stable offsets, where Kafka is at ease.
pub(super) const LOOK_MS_MAX: u64 = 2_000;
/// Before each look whether markers are there; it doubles. Usually the first one finds them. With the millisecond that
/// librdkafka waits before AddPartitionsToTxn it also keeps the next transaction from meeting a coordinator that still ends this one,
/// which would cost a fixed 20 ms (rd_kafka_txn_handle_AddPartitionsToTxn).
const LOOK_PAUSE_MIN: Duration = Duration::from_millis(1);
const LOOK_PAUSE_MAX: Duration = Duration::from_millis(20);
const LOOK_PAUSE_FIRST_MAX: Duration = Duration::from_millis(100);
/// How long what is open in a partition may take to end by itself: the transactions of other streams in the topic
/// last some milliseconds, what a dead predecessor left open does not end.
const OTHERS_MS_MAX: u64 = 100;
/// How long a topic is taken to have as many partitions as it was said.
const PARTITIONS_HOLD: Duration = Duration::from_secs(30);
/// librdkafka forgets no topic, and acks name all that a producer has written to. Where topics follow the time, a producer is replaced
/// once it has left so many behind for so long.
const TOPICS_LEFT_MAX: usize = 64;
const TOPIC_LEFT_AFTER: Duration = Duration::from_secs(1_800);

/// A producer object. Dropping it never blocks: the object is destroyed on another thread.
pub(super) struct Client {
    pub(super) producer: Arc<BaseProducer<Events>>,
    pub(super) options: Options,
    cluster: u32,
    /// librdkafka puts no more into a batch, unless a record alone is larger.
    pub(super) batch_bytes: usize,
    /// Partitions where nothing of a predecessor is open any more. In every other one that is looked at before the first
    /// commit: streams may come while it writes.
    clean: HashSet<Partition>,
    /// How many partitions topics have, and when that was said.
    partitions: HashMap<String, (i32, Instant)>,
    leadership: Leadership,
    pub(super) hearing: Hearing,
    /// How long the last reports took, and the last markers: with many partitions or a busy broker, longer than anybody would guess.
    usual: Usual,
    /// Set once, to end the poller. Relaxed is enough: it orders nothing but itself.
    stop: Arc<AtomicBool>,
    polled: bool,
}

/// What a client has learned to wait for.
#[derive(Debug, Clone, Copy, Default)]
struct Usual {
    reports: Duration,
    commit: Duration,
    markers: Duration,
}

impl Usual {
    /// What takes longer than this, where it took so long the last time, makes suspicious.
    fn suspicion(took: Duration) -> Duration {
        (took * SUSPICIOUS).clamp(SUSPICION, SUSPICION_MAX)
    }

    /// How long to wait on, after a suspicion that was for nothing.
    fn next(patience: Duration) -> Duration {
        patience.max((patience * 5 / 4).min(ASKED_AGAIN))
    }
}

/// The records of a transaction in a partition: their offsets.
type Span = (Partition, Range<i64>);

/// A transaction that is in the topics.
#[derive(Debug)]
pub(super) struct Written {
    /// Of each batch.
    pub(super) spans: Vec<Range<i64>>,
    /// The commit may contain a hidden second attempt: this client must not begin again.
    pub(super) slow: bool,
    /// From begin to the answered commit.
    pub(super) took: Duration,
    /// From the answered commit to its markers.
    pub(super) settled: Duration,
}

/// A transaction whose records are delivered and which is to be ended.
struct Delivered {
    /// Of each batch.
    spans: Vec<Range<i64>>,
    /// Of each partition.
    touched: Vec<Span>,
    began: Instant,
}

impl Client {
    /// Creates the object, which starts to connect in the background.
    pub(super) fn create(options: &Options, transactional_id: &str, targets: &[Target]) -> Result<Self, Error> {
        let batch_bytes = options.batch_bytes(targets.iter().map(|target| target.topic.as_str()));
        let producer: BaseProducer<Events> = options
            .for_producer(transactional_id, batch_bytes)
            .create_with_context(Events::default())
            // The text may repeat a value, and so a secret; `Options::check` has named bad properties before.
            .map_err(|_| rejected("the producer's configuration", "see the properties passed through"))?;
        Ok(Self {
            producer: Arc::new(producer),
            cluster: cluster_tag(&options.cluster),
            options: options.clone(),
            batch_bytes,
            clean: HashSet::new(),
            partitions: HashMap::new(),
            leadership: Leadership::default(),
            hearing: Hearing::new(options),
            usual: Usual::default(),
            stop: Arc::new(AtomicBool::new(false)),
            polled: false,
        })
    }

    /// Connects to the leaders of these partitions. The connection to the transaction coordinator cannot be had before
    /// `init`; what else there is to know of a topic librdkafka asks when it is written to, for all of them at once.
    pub(super) fn connect<'a>(
        &self,
        to: impl IntoIterator<Item = &'a Partition>,
        within: Duration,
    ) -> Result<(), Error> {
        let (waited, deadline) = (Waited::now(&self.options.bootstrap), Instant::now() + within);
        // The answers do not matter; the connections that they leave behind do.
        let met = |error: KafkaError| {
            if !is_silence(&error) {
                return Ok(());
            }
            self.drain_events();
            Err(waited.or_trouble(error.to_string(), self.producer.context().take_trouble()))
        };
        let (client, mut to) = (self.producer.client(), to.into_iter().peekable());
        // Whoever asks for a leader before any broker is connected asks again half a second later
        // (rd_kafka_topic_partition_list_query_leaders); this question waits for the connection.
        if let Some(Partition { topic, .. }) = to.peek() {
            self.hearing.metadata(client, Some(topic), deadline).map(drop).or_else(met)?;
        }
        to.try_for_each(|Partition { topic, number }| {
            let ask = |within| client.fetch_watermarks(topic, *number, within).map(drop);
            self.hearing.wait_for(client, Some(topic), within, ask).or_else(met)
        })
    }

    /// A round trip's duration, the shortest of a few: a machine that is busy for a moment is no slow network.
    pub(super) fn round_trip(&self, topic: &str, within: Duration) -> Result<Duration, Error> {
        let waited = Waited::now(&self.options.bootstrap);
        let mut shortest = Duration::MAX;
        for _ in 0..ROUND_TRIPS {
            let asked = Instant::now();
            let answer = self.hearing.metadata(self.producer.client(), Some(topic), asked + within);
            answer.map_err(|e| waited.or_trouble(e.to_string(), self.producer.context().take_trouble()))?;
            shortest = shortest.min(asked.elapsed());
        }
        Ok(shortest)
    }

    /// Fences every earlier producer of the same transactional id and ends its open transaction. A call that timed out
    /// goes on in the background and may be repeated. `topic` is one that exists.
    pub(super) fn init(&self, topic: Option<&str>, within: Duration) -> Result<(), Error> {
        let waited = Waited::now(&self.options.bootstrap);
        let init = |within| self.producer.init_transactions(within);
        self.hearing.wait_for(self.producer.client(), topic, within, init).map_err(|e| {
            self.drain_events();
            error::at_init(&e, waited, self.producer.context().take_trouble())
        })
    }

    /// Starts to collect delivery reports; needed before the first `write`.
    pub(super) fn poll_in_background(&mut self) {
        let (producer, stop) = (Arc::clone(&self.producer), Arc::clone(&self.stop));
        self.polled = spawn("kafka-poll", move || {
            while !stop.load(Ordering::Relaxed) {
                producer.poll(POLL_SLICE);
            }
        });
    }

    /// Asks who leads these partitions and the transactions, so that it shows when that changes.
    pub(super) fn learn_leaders(&mut self, transactional_id: &str, partitions: &[Partition]) {
        self.leadership = Leadership::learn(&self.options, transactional_id, partitions);
    }

    /// Writes all batches in one transaction, and returns when their records are there for every reader. On any error this
    /// client is finished (docs/adr/0012).
    ///
    /// Where it has not committed before, it looks first. If something is open before its own records, it aborts, which closes
    /// that, and writes again. What is still open after the last time belongs to somebody else.
    pub(super) fn write(&mut self, batches: &[Batch], commit_within: Duration) -> Result<Written, WriteError> {
        for _ in 0..CLEARS_MAX {
            let delivered = self.deliver(batches)?;
            let open = self.is_something_open_before(&delivered);
            if !open.map_err(|error| self.unseen(batches, error))? {
                return self.commit(delivered, commit_within);
            }
            tracing::warn!(spans = ?delivered.touched, "producer.cleared");
            self.abort(commit_within)?;
        }
        let delivered = self.deliver(batches)?;
        self.commit(delivered, commit_within)
    }

    /// It cannot be seen what is open in a partition, so perhaps it has just lost its leader.
    fn unseen(&self, batches: &[Batch], error: Error) -> WriteError {
        WriteError::of_streams(self.without_leader(batches)).unwrap_or_else(|| error.into())
    }

    /// How many partitions a topic has, as it was said lately: other producers, too, find new ones after a while. Makes it if it may.
    pub(super) fn partitions(&mut self, topic: &str, recipe: &Recipe) -> Result<i32, Error> {
        if let Some((count, _)) = self.partitions.get(topic).filter(|(_, at)| at.elapsed() < PARTITIONS_HOLD) {
            return Ok(*count);
        }
        let creation = TopicCreation::of(&recipe.topics, topic, recipe.message_bytes_max);
        let found = ensure(&self.options, [(topic.to_owned(), creation)].into()).remove(topic);
        let count = found.unwrap_or(Err(Error::Closed))?.partitions;
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        self.partitions.insert(topic.to_owned(), (count, Instant::now()));
        Ok(count)
    }

    /// Whether it knows many topics that it writes to no more.
    pub(super) fn is_cluttered(&self) -> bool {
        let now = Instant::now();
        self.partitions.values().filter(|(_, at)| now - *at > TOPIC_LEFT_AFTER).count() > TOPICS_LEFT_MAX
    }

    /// Begins a transaction and has its records delivered.
    fn deliver(&mut self, batches: &[Batch]) -> Result<Delivered, WriteError> {
        faults::point(Point::OwnerBeforeBegin);
        let began = Instant::now();
        self.producer.begin_transaction().map_err(|e| error::before_commit(&e))?;
        let deadline = began + Duration::from_millis(REPORTS_MS_MAX);
        self.producer.context().expect(batches.iter().map(|batch| batch.records.len()));
        // All are made before the first is handed over. librdkafka sends what it has a millisecond later, and spins for as long as
        // the rest waits behind that request (rd_kafka_toppar_producer_serve counts records in flight where it means requests).
        let records = batches.iter().flat_map(|batch| batch.records.iter().map(|record| (&batch.target, record)));
        let made: Vec<_> = records.enumerate().map(|(at, (target, record))| self.record(at, target, record)).collect();
        for record in made {
            if let Err((error, record)) = self.producer.send(record) {
                return Err(self.refused_at_once(batches, record.delivery_opaque, &error));
            }
        }
        let sent = Instant::now();
        let reports = self.reports(batches, deadline)?;
        self.usual.reports = sent.elapsed();
        if reports.missing > 0 || !reports.failed.is_empty() {
            return Err(self.undelivered(batches, &reports));
        }
        self.settle(deadline);
        faults::point(Point::OwnerAfterProduce);
        let spans: Vec<_> = reports.batches.into_iter().map(|(span, _)| span).collect();
        let mut touched: HashMap<Partition, Range<i64>> = HashMap::with_capacity(batches.len());
        for (batch, span) in batches.iter().zip(&spans) {
            let touched = touched.entry(batch.place()).or_insert(0..0);
            [span.start, span.end - 1].into_iter().for_each(|offset| widen(touched, offset));
        }
        Ok(Delivered { spans, touched: touched.into_iter().collect(), began })
    }

    /// Waits for the reports, until the first failure, or until it shows that somebody's can never come.
    fn reports(&mut self, batches: &[Batch], deadline: Instant) -> Result<Reports, Error> {
        let mut patience = Usual::suspicion(self.usual.reports);
        loop {
            let reports = self.producer.context().wait_until(deadline.min(Instant::now() + patience));
            if reports.missing == 0 || !reports.failed.is_empty() || left(deadline).is_zero() {
                return Ok(reports);
            }
            let waiting = batches.iter().zip(&reports.batches).filter(|(_, (_, undelivered))| *undelivered > 0);
            let waiting = partitions_of(waiting.map(|(batch, _)| batch.target.as_ref()));
            match self.leadership.look(&self.options, &waiting) {
                Lead::Missing => return Ok(reports),
                Lead::Moved(error) => return Err(error),
                Lead::Same => patience = Usual::next(patience),
            }
        }
    }

    /// Has the coordinator end the transaction, and waits for its answer.
    fn end(&mut self, within: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + within;
        let mut patience = Usual::suspicion(self.usual.commit);
        let mut is_asked = false;
        loop {
            // One that timed out goes on, and the next call waits for the same one.
            let Err(error) = self.producer.commit_transaction(patience.min(left(deadline))) else { return Ok(()) };
            let is_under_way = matches!(&error, KafkaError::Transaction(error) if error.is_retriable());
            if !is_under_way || left(deadline).is_zero() {
                return Err(match error::at_commit(&error) {
                    // An earlier call has sent it, whatever this one failed at.
                    Error::Aborted { why } if is_asked => Error::OutcomeUnknown { why },
                    error => error,
                });
            }
            is_asked = true;
            if let Lead::Moved(error) = self.leadership.look(&self.options, &[]) {
                return Err(error);
            }
            patience = Usual::next(patience);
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
        // librdkafka re-sends an EndTxn that timed out or lost its connection, with the same epoch and without telling
        // (rd_kafka_txn_handle_EndTxn), but never sooner than this. A late first copy would end a *later* transaction
        // of the same producer. So a slow commit, though it is one, is the last of its producer.
        let slow = answered - committing >= Duration::from_millis(HIDDEN_RETRY_MS);
        definite(self.wait_for_markers(&touched, answered))?;
        self.usual.markers = answered.elapsed();
        let Usual { reports, commit, markers } = self.usual;
        let produce = committing - began;
        tracing::trace!(partitions = touched.len(), ?produce, ?reports, ?commit, ?markers, "producer.committed");
        self.clean.extend(touched.into_iter().map(|(partition, _)| partition));
        Ok(Written { spans, slow, took: answered - began, settled: answered.elapsed() })
    }

    /// Aborts the open transaction, so that another can be begun.
    pub(super) fn abort(&self, within: Duration) -> Result<(), Error> {
        let aborting = Instant::now();
        self.producer.abort_transaction(within).map_err(|e| error::before_commit(&e))?;
        // As with a commit: the late copy of a slow abort would abort a later transaction.
        if aborting.elapsed() >= Duration::from_millis(HIDDEN_RETRY_MS) {
            return Err(Error::Aborted { why: "an abort took so long that it may be repeated".to_owned() });
        }
        Ok(())
    }

    /// Asks the coordinator to end the open transaction, so that it does not hold readers back until it expires. Only a
    /// courtesy: nobody waits for it or believes it, and the next `init` does the same with certainty.
    pub(super) fn abandon(&self) {
        let _ = self.producer.abort_transaction(Duration::from_millis(ABANDON_MS_MAX));
    }

    /// Ends what predecessors left open in these partitions and no transaction knows of any more (`markers`): nobody could
    /// read the tail behind it. Called once, before the first write. Where something stays open it is another producer's. A
    /// partition that Kafka does not answer for is left to the first write there; if it answers for none, that is an error.
    pub(super) fn clear(&mut self, partitions: &[Partition]) -> Result<(), Error> {
        let topics = &self.options.topics;
        let lookup = topics.lookup(&self.options)?;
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
        for (position, (Partition { topic, number }, _)) in open.iter().enumerate() {
            // Any record will do, for the marker behind it: it is never committed.
            let out: BaseRecord<'_, (), [u8], usize> =
                BaseRecord::with_opaque_to(topic, position).partition(*number).payload(&[]);
            self.producer.send(out).map_err(|(e, _)| error::before_commit(&e))?;
        }
        self.producer.context().wait_until(Instant::now() + Duration::from_millis(LOOK_MS_MAX));
        self.abort(Duration::from_millis(self.options.commit_ms_max))?;
        self.find_open(open);
        Ok(())
    }

    /// Remembers the partitions that can be read to the end of their span, and returns the others.
    fn find_open(&mut self, ends: Vec<Span>) -> Vec<Span> {
        let until = Instant::now() + Duration::from_millis(OTHERS_MS_MAX);
        let stable = self.watch(&ends, Duration::ZERO, until, |span, stable| stable >= span.end);
        let (closed, open): (Vec<_>, Vec<_>) = ends
            .into_iter()
            .zip(stable)
            .partition(|((_, span), stable)| stable.as_ref().is_ok_and(|at| *at >= span.end));
        self.clean.extend(closed.into_iter().map(|((partition, _), _)| partition));
        open.into_iter().map(|(end, _)| end).collect()
    }

    /// The own transaction is open, so the last stable offset is at its first record, unless something else is open before.
    fn is_something_open_before(&self, delivered: &Delivered) -> Result<bool, Error> {
        let unsure = delivered.touched.iter().filter(|(partition, _)| !self.clean.contains(partition));
        let unsure: Vec<Span> = unsure.cloned().collect();
        let until = Instant::now() + Duration::from_millis(OTHERS_MS_MAX);
        for ((_, span), stable) in
            unsure.iter().zip(self.watch(&unsure, Duration::ZERO, until, |span, at| at >= span.start))
        {
            if stable? < span.start {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Waits until the records of a committed transaction are closed. A broker that does not answer may have died between
    /// decision and marker, so the outcome is unknown until one does. A topic that is missing is not waited for: deleted or only
    /// unknown for a moment, the next producer's look at it decides, and the other streams go on.
    fn wait_for_markers(&self, touched: &[Span], answered: Instant) -> Result<(), Error> {
        let topics = &self.options.topics;
        let patience = || topics.pace().patience(PATIENCE_MIN..=Duration::from_millis(MARKERS_MS_MAX), Instant::now());
        let is_closed = |span: &Range<i64>, stable| Sight::of(span, stable) != Sight::Open;
        let is_open =
            |((_, span), stable): &(&Span, Result<i64, Error>)| !stable.as_ref().is_ok_and(|at| is_closed(span, *at));
        // Each look costs the broker something. Half of the last time: that included the look itself, and would only grow.
        let pause = (self.usual.markers / 2).clamp(LOOK_PAUSE_MIN, LOOK_PAUSE_FIRST_MAX);
        loop {
            let stable = self.watch(touched, pause, answered + patience(), is_closed);
            let Some(((partition, span), stable)) = touched.iter().zip(stable).find(is_open) else {
                topics.pace().took(answered.elapsed(), Instant::now());
                return Ok(());
            };
            // Others may have learned meanwhile that it takes longer.
            if is_missing(&stable) || answered.elapsed() >= patience() {
                let end = stable.map_or_else(|e| e.to_string(), |stable| format!("it ends at {stable}"));
                let (from, why) = (span.start, "committed, but records of");
                return Err(Error::OutcomeUnknown {
                    why: format!("{why} {partition} from {from} on do not appear: {end}"),
                });
            }
        }
    }

    /// Looks how far these partitions can be read, again and again until each `is_done` or missing, or the time is over: one
    /// question to each of their leaders. Returns what was last seen of each.
    fn watch(
        &self,
        spans: &[Span],
        mut pause: Duration,
        until: Instant,
        is_done: impl Fn(&Range<i64>, i64) -> bool,
    ) -> Vec<Result<i64, Error>> {
        let began = Instant::now();
        let mut seen: Vec<Result<i64, Error>> = spans.iter().map(|_| Ok(i64::MIN)).collect();
        let mut waiting: Vec<usize> = (0..spans.len()).collect();
        while !waiting.is_empty() {
            thread::sleep(pause);
            // A broker that takes its time has much to do: it is asked the less, the longer it takes.
            pause = (pause * 2).clamp(LOOK_PAUSE_MIN, LOOK_PAUSE_MAX.max(began.elapsed() / 4));
            let asked: Vec<Partition> = waiting.iter().map(|at| spans[*at].0.clone()).collect();
            // Whoever took a busy broker for a dead one would open another producer, and make it busier.
            let (usual, most) = (Duration::from_millis(LOOK_MS_MAX), Duration::from_millis(MARKERS_MS_MAX));
            let deadline = Instant::now() + self.options.topics.pace().patience(usual..=most, Instant::now());
            let stable = match self.options.topics.lookup(&self.options) {
                Ok(lookup) => lookup.readable.offsets(&asked, Offset::End, deadline),
                Err(error) => return spans.iter().map(|_| Err(error.clone())).collect(),
            };
            waiting.iter().zip(stable).for_each(|(at, stable)| seen[*at] = stable);
            waiting.retain(|at| {
                !is_missing(&seen[*at]) && !seen[*at].as_ref().is_ok_and(|stable| is_done(&spans[*at].1, *stable))
            });
            if Instant::now() >= until {
                break;
            }
        }
        seen
    }

    pub(super) fn send(&self, position: usize, target: &Target, record: &OutRecord) -> Result<(), KafkaError> {
        self.producer.send(self.record(position, target, record)).map_err(|(error, _)| error)
    }

    fn record<'a>(
        &self,
        position: usize,
        target: &'a Target,
        record: &'a OutRecord,
    ) -> BaseRecord<'a, [u8], [u8], usize> {
        let stamp = Stamp::of(record, self.cluster).encode();
        let own = Header { key: HEADER_KEY, value: Some(stamp.as_slice()) };
        let mut out: BaseRecord<'_, [u8], [u8], usize> = BaseRecord::with_opaque_to(&target.topic, position)
            .partition(target.partition)
            .payload(record.payload.as_ref())
            .timestamp(record.timestamp_ms);
        let Some(converted) = &record.converted else {
            return out.headers(OwnedHeaders::new_with_capacity(1).insert(own));
        };
        let mut headers = OwnedHeaders::new_with_capacity(converted.headers.len() + 1);
        for (key, value) in &converted.headers {
            headers = headers.insert(Header { key, value: value.as_deref() });
        }
        out.key = converted.key.as_deref();
        out.payload = out.payload.filter(|_| !converted.is_tombstone);
        out.headers(headers.insert(own))
    }

    /// Waits for librdkafka to count the reported messages as gone: it does so just after the last report, and rdkafka
    /// would meet the moment in between with a 100 ms poll inside the commit.
    fn settle(&self, deadline: Instant) {
        while self.producer.in_flight_count() > 0 && Instant::now() < deadline {
            thread::sleep(Duration::from_micros(20));
        }
    }

    /// Lets librdkafka report trouble while nobody polls yet. Each `poll` of zero duration serves at most one event.
    fn drain_events(&self) {
        for _ in 0..EVENTS_PER_DRAIN_MAX {
            self.producer.poll(Duration::ZERO);
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // What is still queued must not be sent by an object that nobody watches.
        self.producer.purge(PurgeConfig::default().queue().inflight());
        if !self.polled {
            // Destroying joins librdkafka's threads. With a poller, the poller drops the last reference.
            let producer = Arc::clone(&self.producer);
            spawn("kafka-drop", move || drop(producer));
        }
    }
}

fn is_missing(seen: &Result<i64, Error>) -> bool {
    matches!(seen, Err(Error::TopicMissing { .. }))
}

/// Starts a detached thread; returns whether it runs.
pub(super) fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> bool {
    thread::Builder::new().name(name.to_owned()).spawn(body).is_ok()
}
