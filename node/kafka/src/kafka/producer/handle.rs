//! The fenced producer of one writer and all its streams: `WarmProducer` at the standby, `FencedProducer` at the owner, and the
//! thread behind both. `pipeline` opens it after the assignment has been applied, checks the assignment again once it
//! is open (fencing is "the last init wins", not "the highest epoch wins"), and only then writes.
//!
//! It never reopens itself: an error that ends a producer is returned, and every later call returns `Closed`. It never
//! blocks the async runtime either: librdkafka's calls block, so they run on the thread of `run`.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use twinfeed_writer::{KafkaNotice, SkippedMessages, StreamId, completeness::ReportedGap};

use super::{
    batch::Batch,
    client::{ProducerClient, Written},
    leadership::transaction_log,
    ledger::Ledgers,
    preparation::{PreparedWrite, prepare},
};
use crate::{
    kafka::{
        blocking::spawn,
        error::{Error, WriteError, rejected},
        lookup_schedule::LookupSchedule,
        options::{Options, RECORDS_MAX},
        partition::{KafkaPartition, partitions_of},
        replicas,
    },
    records::Target,
};

/// First timeout for `init_transactions`. Two round trips and a commit to the coordinator's log take 4 ms. If the
/// predecessor left a transaction *open*, the call does not return before librdkafka's fixed 500 ms timer. See `open`.
const QUICK_INIT_MS: u64 = 12;
/// On slower networks, the timeout in round trips (find the coordinator, connect, API versions, init, and two spare).
const QUICK_INIT_ROUND_TRIPS: u32 = 6;
/// CPU time of TLS and SCRAM at both ends, on top of the round trips: 60 to 130 ms when all share two cores.
const HANDSHAKE_MS: u64 = 100;
/// Factor by which the timeout grows for each further client.
const TIMEOUT_GROWTH: u32 = 2;
/// Below librdkafka's 500 ms, so that giving up still beats waiting.
const QUICK_INIT_MS_MAX: u64 = 250;
/// Time allowed for quick attempts. Kafka aborts a predecessor's transaction within milliseconds, or within a second
/// after a broker restart has moved partitions. Beyond that more clients do not help, so the next gets all the
/// remaining time.
const QUICK_INITS_MS: u64 = 750;
const CONNECT_MS_MAX: u64 = 1_000;
/// Interval for polling a running topic lookup. Just after a node starts, a lookup takes hundreds of milliseconds, and
/// an `Open` command must not wait for it.
const LOOKUP_POLL_INTERVAL: Duration = Duration::from_millis(5);

enum Command {
    SetTargets(Vec<Target>),
    Open(Vec<Target>, oneshot::Sender<Result<(), Error>>),
    Write(Vec<Batch>, Ledgers, oneshot::Sender<Outcome>),
}

/// The result of a write, and what else it has shown.
struct Outcome {
    result: Result<Committed, WriteError>,
    /// The producer can write again.
    is_usable: bool,
    notices: Vec<KafkaNotice>,
    flagged: Vec<Flagged>,
}

/// A stream, the entries that a record lists, and that record's partition number and offset.
type Flagged = (u64, Vec<ReportedGap>, i32, i64);

impl Outcome {
    fn failed(error: Error) -> Self {
        Self { result: Err(error.into()), is_usable: false, notices: Vec::new(), flagged: Vec::new() }
    }
}

/// Everything needed to create another librdkafka producer.
struct ProducerFactory {
    options: Options,
    transactional_id: String,
    targets: Vec<Target>,
}

/// Two connected producers that have not fenced anything yet, as held by a standby. Dropping it closes both.
#[derive(Debug)]
pub struct WarmProducer {
    commands: Sender<Command>,
    /// Relaxed is enough: it guards no other data.
    connected: Arc<AtomicBool>,
}

/// The open producer of a writer. Dropping it is the same as `close`.
#[derive(Debug)]
pub struct FencedProducer {
    commands: Sender<Command>,
    /// False once an error or a recycle has ended the producer, and while a write is in flight: a caller that drops the
    /// future of a write can only learn its outcome from the tail.
    usable: bool,
    notices: Vec<KafkaNotice>,
    flagged: Vec<Flagged>,
}

/// A committed transaction that is visible in the topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// For each stream in the write, by partition, the offset after its last record. Commit markers take offsets too,
    /// so the next record is at this offset or later.
    pub next_offsets: Vec<(u64, Vec<(i32, i64)>)>,
    pub records: usize,
    /// The latest timestamp among the records, or -1 if there are none.
    pub timestamp_ms_max: i64,
    /// Time from begin to the commit response.
    pub took: Duration,
    /// Time from the commit response until readers could see the records; see `markers`.
    pub settled: Duration,
    /// The transaction is committed, but this producer is finished: the commit was slow enough to hide a retry, or the
    /// producer has outdated settings or too many past time-based topics. Open a new one before the next write.
    pub recycle: bool,
    /// For each affected stream, the messages that its transforms and converters filtered out or failed on.
    pub unwritten: Vec<(u64, SkippedMessages)>,
}

impl Committed {
    /// Returns the result of a write that had no records left to send.
    fn without_records(unwritten: Vec<(u64, SkippedMessages)>) -> Self {
        Self {
            next_offsets: Vec::new(),
            records: 0,
            timestamp_ms_max: -1,
            took: Duration::ZERO,
            settled: Duration::ZERO,
            recycle: false,
            unwritten,
        }
    }

    fn of(PreparedWrite { batches, unwritten, .. }: PreparedWrite, written: Written) -> Self {
        let mut next_offsets: BTreeMap<u64, BTreeMap<i32, i64>> = BTreeMap::new();
        for (Batch { target, .. }, span) in batches.iter().zip(&written.spans) {
            let next = next_offsets.entry(target.stream).or_default().entry(target.number()).or_default();
            *next = span.end.max(*next);
        }
        let records = || batches.iter().flat_map(|batch| batch.records.iter());
        Self {
            next_offsets: next_offsets.into_iter().map(|(stream, next)| (stream, next.into_iter().collect())).collect(),
            records: records().count(),
            timestamp_ms_max: records().map(|record| record.timestamp_ms).max().unwrap_or(-1),
            took: written.took,
            settled: written.settled,
            recycle: written.slow,
            unwritten,
        }
    }
}

impl FencedProducer {
    /// Creates the producers and connects them in the background. Fails only on bad options; an unreachable or
    /// incomplete Kafka is reported when the producer is opened.
    pub fn warm(options: &Options, transactional_id: &str, targets: &[Target]) -> Result<WarmProducer, Error> {
        options.check()?;
        let first = ProducerClient::create(options, transactional_id, targets)?;
        let (commands, inbox) = mpsc::channel();
        let connected = Arc::new(AtomicBool::new(false));
        let thread_connected = Arc::clone(&connected);
        let transactional_id = transactional_id.to_owned();
        let targets = targets.to_vec();
        let factory = ProducerFactory { options: options.clone(), transactional_id, targets };
        let prepared = WarmClients { first, second: None, known_brokers: None };
        thread::Builder::new()
            .name("kafka-writer".to_owned())
            .spawn(move || run(factory, prepared, &inbox, &thread_connected))
            .map_err(|e| rejected("to start a producer thread", e.to_string()))?;
        Ok(WarmProducer { commands, connected })
    }

    /// Writes all batches in one transaction, and returns once it is committed and closed, so that nothing can undo it.
    /// At most 500,000 records, and one write at a time. An error names the streams at fault. It also ends the
    /// producer, unless the cause is a record that failed to convert or is known to be refused (docs/adr/0012).
    pub async fn write(&mut self, batches: Vec<Batch>) -> Result<Committed, WriteError> {
        self.write_with_ledgers(batches, Ledgers::new()).await
    }

    /// Like `write`. The records of the streams that have a ledger carry it in their headers.
    pub async fn write_with_ledgers(
        &mut self,
        mut batches: Vec<Batch>,
        ledgers: Ledgers,
    ) -> Result<Committed, WriteError> {
        if !self.usable {
            return Err(Error::Closed.into());
        }
        batches.retain(|batch| !batch.records.is_empty());
        if batches.is_empty() {
            return Ok(Committed::without_records(Vec::new()));
        }
        let records: usize = batches.iter().map(|batch| batch.records.len()).sum();
        if records > RECORDS_MAX {
            let why = format!("{records} records in one write exceed the limit of {RECORDS_MAX}");
            return Err(rejected("a write", why).into());
        }
        self.usable = false;
        let (reply, outcome) = oneshot::channel();
        self.commands.send(Command::Write(batches, ledgers, reply)).map_err(|_| Error::Closed)?;
        let outcome = outcome.await.unwrap_or_else(|_| {
            let why = "the producer's thread ended during the write".to_owned();
            Outcome::failed(Error::OutcomeUnknown { why })
        });
        self.usable = outcome.is_usable;
        self.notices = outcome.notices;
        self.flagged = outcome.flagged;
        outcome.result
    }

    /// Takes what the last write has shown besides its result.
    pub fn take_notices(&mut self) -> Vec<KafkaNotice> {
        std::mem::take(&mut self.notices)
    }

    /// Takes the records of the last commit that list gaps: the stream, the entries, the partition's number and the offset.
    #[doc(hidden)]
    pub fn take_flagged(&mut self) -> Vec<(u64, Vec<ReportedGap>, i32, i64)> {
        std::mem::take(&mut self.flagged)
    }

    /// Returns whether the producer can write. It cannot after any Kafka error, a `recycle`, or a write whose future
    /// was dropped.
    pub fn is_usable(&self) -> bool {
        self.usable
    }

    /// Ends the producer immediately, without draining: the next owner resolves whatever was not committed. An open
    /// transaction is left to the next `init` or to the coordinator's timeout.
    pub fn close(self) {}
}

impl WarmProducer {
    /// Updates the targets to stay connected to, after streams were added or removed.
    pub fn set_targets(&self, targets: Vec<Target>) {
        // If the thread has ended, `open` reports it.
        let _ = self.commands.send(Command::SetTargets(targets));
    }

    /// Returns whether the last attempt to connect both producers succeeded.
    pub fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Relaxed)
    }

    /// Fences every earlier producer of the transactional id and ends its open transaction; bounded by `open_ms_max`.
    /// When it returns, everything the predecessor committed is visible to `read_committed`. A missing or leaderless
    /// topic fails the call only if there is no other topic; otherwise its stream gets the error from the tail or the
    /// first write.
    pub async fn open(self, targets: Vec<Target>) -> Result<FencedProducer, Error> {
        let (reply, opened) = oneshot::channel();
        self.commands.send(Command::Open(targets, reply)).map_err(|_| Error::Closed)?;
        opened.await.unwrap_or(Err(Error::Closed))?;
        Ok(FencedProducer { commands: self.commands, usable: true, notices: Vec::new(), flagged: Vec::new() })
    }
}

impl ProducerFactory {
    /// Returns every partition in which a predecessor may have left records open.
    fn partitions(&self) -> Vec<KafkaPartition> {
        let deadline = Instant::now() + Duration::from_millis(self.options.read_ms_max);
        let lookup = self.options.lookup();
        let stream_partitions =
            lookup.map(|lookup| lookup.stream_partitions(&self.targets, deadline)).unwrap_or_default();
        // A topic whose lookup fails is left to the first write to it.
        partitions_of(stream_partitions.iter().flatten().flatten())
    }

    /// Replaces the timeout of an initialisation with its cause, if that is too few replicas: the coordinator must write
    /// to its log and to the partitions of the transaction that it aborts, and their offsets must be readable.
    fn explain(&self, error: Error) -> Error {
        let Error::Unreachable { .. } = error else { return error };
        let topics = self.targets.iter().flat_map(Target::topics);
        let is_used = |partition: &KafkaPartition| {
            let is_its = |target: &Target| target.is_spread() && target.topics().any(|topic| topic == partition.topic);
            self.targets.iter().any(|target| is_its(target) || KafkaPartition::of(target) == *partition)
        };
        let log = transaction_log(&self.options, &self.transactional_id);
        replicas::of_transaction(&self.options, log, topics, is_used).unwrap_or(error)
    }

    fn create(&self) -> Result<ProducerClient, Error> {
        ProducerClient::create(&self.options, &self.transactional_id, &self.targets)
    }
}

/// The two clients that a standby keeps connected.
struct WarmClients {
    first: ProducerClient,
    /// Created with the first lookup. A producer that is opened before that has no use for it.
    second: Option<ProducerClient>,
    /// The brokers, as of the last time that both clients were connected.
    known_brokers: Option<KnownBrokers>,
}

/// The brokers as seen from this node.
#[derive(Debug, Clone, Default)]
struct KnownBrokers {
    /// One partition for each leading broker. Connecting to the leaders of these connects to all of them.
    partition_by_broker: BTreeMap<i32, KafkaPartition>,
    round_trip: Duration,
}

/// A running lookup of topic leaders and size limits.
struct PendingLookup {
    partitions: Vec<KafkaPartition>,
    answer: Receiver<Leaders>,
}

type Leaders = Result<Vec<Result<i32, Error>>, Error>;

impl PendingLookup {
    fn at(partitions: Vec<KafkaPartition>, options: &Options, within: Duration) -> Self {
        let (sender, answer) = mpsc::channel();
        let options = options.clone();
        let asked = partitions.clone();
        // If the thread cannot start, the sender is dropped and `answer` returns `Closed`.
        spawn("kafka-look", move || {
            let _ = sender.send(options.topics.refresh(options.connection(), &asked, Instant::now() + within));
        });
        Self { partitions, answer }
    }

    fn answer(&self) -> Option<Leaders> {
        match self.answer.try_recv() {
            Ok(leaders) => Some(leaders),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(Error::Closed)),
        }
    }
}

impl WarmClients {
    /// Connects to the leaders of these partitions, in addition to the known ones, and replaces clients that are stale
    /// or whose batch size exceeds a topic's limit. A topic that accepts no records at all is detected at the first
    /// write.
    fn connect(
        &mut self,
        factory: &ProducerFactory,
        partitions: &[KafkaPartition],
        leaders: Leaders,
        within: Duration,
    ) -> Result<(), Error> {
        let options = &factory.options;
        let mut known_brokers = self.known_brokers.take().unwrap_or_default();
        let met = known_brokers.partition_by_broker.len();
        known_brokers.record_leaders(partitions, leaders?)?;
        let has_grown = known_brokers.partition_by_broker.len() > met;
        let wanted = options.tuning(&factory.transactional_id, factory.targets.iter().flat_map(Target::topics));
        let second = self.second.take().map_or_else(|| factory.create(), Ok)?;
        for client in [&mut self.first, self.second.insert(second)] {
            let is_unfit = wanted.batch_bytes < client.tuning.batch_bytes || client.staleness.is_stale();
            if is_unfit {
                *client = factory.create()?;
            }
            if is_unfit || has_grown {
                client.connect(known_brokers.partition_by_broker.values(), within)?;
            }
        }
        if has_grown {
            known_brokers.measure(&self.first, within)?;
        }
        self.known_brokers = Some(known_brokers);
        Ok(())
    }
}

impl KnownBrokers {
    /// Records the leaders of these partitions. Returns the first error only if no broker is known afterwards.
    fn record_leaders(&mut self, partitions: &[KafkaPartition], leaders: Vec<Result<i32, Error>>) -> Result<(), Error> {
        let mut missing = None;
        for (partition, leader) in partitions.iter().zip(leaders) {
            match leader {
                Ok(leader) => drop(self.partition_by_broker.entry(leader).or_insert_with(|| partition.clone())),
                Err(error) => drop(missing.get_or_insert(error)),
            }
        }
        missing.filter(|_| self.partition_by_broker.is_empty()).map_or(Ok(()), Err)
    }

    fn measure(&mut self, client: &ProducerClient, within: Duration) -> Result<(), Error> {
        // Without a stream there is no topic to request, and no urgency.
        if let Some(partition) = self.partition_by_broker.values().next() {
            self.round_trip = client.round_trip(&partition.topic, within)?;
        }
        Ok(())
    }
}

/// Runs the producer's thread: warm, open, write. Ends when the handle is dropped or an outcome finishes the producer.
fn run(mut factory: ProducerFactory, mut prepared: WarmClients, inbox: &Receiver<Command>, connected: &AtomicBool) {
    let Some(reply) = stay_warm(&mut factory, &mut prepared, inbox, connected) else { return };
    match open(&factory, prepared) {
        // If the caller has stopped waiting, drop the producer: nothing else would close it.
        Ok(mut client) if !reply.is_closed() => {
            client.poll_in_background();
            let cleared = client.clear(&factory.partitions()).map_err(|error| factory.explain(error));
            let is_open = cleared.is_ok();
            if reply.send(cleared).is_ok() && is_open {
                // This overlaps with the caller confirming the assignment and reading the tails.
                client.learn_leaders(&partitions_of(&factory.targets));
                serve(&factory.options, client, inbox);
            }
        }
        Ok(_) => {}
        Err(error) => drop(reply.send(Err(factory.explain(error)))),
    }
}

/// Keeps both clients connected until an `Open` command arrives. Returns `None` if the handle is dropped.
fn stay_warm(
    factory: &mut ProducerFactory,
    prepared: &mut WarmClients,
    inbox: &Receiver<Command>,
    response: &AtomicBool,
) -> Option<oneshot::Sender<Result<(), Error>>> {
    let mut schedule = LookupSchedule::new(&factory.targets, Instant::now());
    let mut pending_lookup: Option<PendingLookup> = None;
    let within = Duration::from_millis(CONNECT_MS_MAX);
    loop {
        let wait = if pending_lookup.is_some() { LOOKUP_POLL_INTERVAL } else { schedule.wait(Instant::now()) };
        match inbox.recv_timeout(wait) {
            Ok(Command::Open(targets, reply)) => {
                factory.targets = targets;
                return Some(reply);
            }
            Ok(Command::SetTargets(targets)) => {
                schedule.set_targets(&targets, Instant::now());
                factory.targets = targets;
            }
            // No handle can write before it is open.
            Ok(Command::Write(_, _, reply)) => drop(reply.send(Outcome::failed(Error::Closed))),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {
                let Some(lookup) = pending_lookup.take() else {
                    let (partitions, all) = schedule.next(Instant::now());
                    prepared.known_brokers.take_if(|_| all);
                    pending_lookup = Some(PendingLookup::at(partitions, &factory.options, within));
                    continue;
                };
                let Some(leaders) = lookup.answer() else {
                    pending_lookup = Some(lookup);
                    continue;
                };
                let partitions = lookup.partitions;
                let connected = prepared.connect(factory, &partitions, leaders, within);
                let connected = connected.inspect_err(|error| tracing::debug!(%error, "producer is not warm yet"));
                response.store(connected.is_ok(), Ordering::Relaxed);
                if connected.is_err() {
                    // A failure discards `known_brokers`, and with it the known leaders of the other partitions.
                    schedule.forget();
                }
                schedule.record_lookup(partitions, connected.is_ok(), Instant::now());
            }
        }
    }
}

/// Initialises the producer, trying further clients until one succeeds.
///
/// A predecessor that died within a transaction leaves it open. The first InitProducerId then makes the coordinator
/// abort it and answer CONCURRENT_TRANSACTIONS. The abort takes a few ms, but librdkafka retries only on a fixed 500 ms
/// timer (rd_kafka_idemp_pid_timer_cb). So each client gets a short timeout. By then it has triggered the abort, and
/// the next client, which has no timer running, asks immediately. Two are connected in advance, which is enough for a
/// healthy broker (15 ms in total). Further clients are created only on demand, because with TLS their handshakes would
/// take CPU time from the takeover.
///
/// An abandoned client must be destroyed before its timer fires, or its next InitProducerId would fence our own
/// producer. If that is too late, or its first request is still in flight, the cost is a `Fenced` error and another
/// check of the assignment, never a record.
fn open(
    factory: &ProducerFactory,
    WarmClients { first, second, known_brokers }: WarmClients,
) -> Result<ProducerClient, Error> {
    let deadline = Instant::now() + Duration::from_millis(factory.options.open_ms_max);
    let left = || deadline.saturating_duration_since(Instant::now());
    let asked = Instant::now();
    let KnownBrokers { partition_by_broker: broker_partitions, round_trip } = match known_brokers {
        Some(known_brokers) => known_brokers,
        // Not connected yet: connecting first gives a more specific error than an init that times out.
        None => {
            let lookup = factory.options.lookup()?;
            let partitions = partitions_of(&factory.targets);
            let leaders = lookup.readable.leaders(&partitions, deadline);
            let mut known_brokers = KnownBrokers::default();
            known_brokers
                .record_leaders(&partitions, leaders.inspect_err(|_| factory.options.topics.failed(&lookup))?)?;
            first.connect(known_brokers.partition_by_broker.values(), left())?;
            known_brokers.measure(&first, left())?;
            known_brokers
        }
    };
    let began = Instant::now();
    // Each client opens its own connection to the coordinator, which cannot be done in advance. If the first was
    // connected just now, that measured the authentication time; a shorter timeout would abandon every client in
    // mid-handshake.
    let login = (began - asked).max(Duration::from_millis(HANDSHAKE_MS));
    let handshake = if factory.options.connection().is_secured() { login } else { Duration::ZERO };
    let mut timeout = handshake + (round_trip * QUICK_INIT_ROUND_TRIPS).max(Duration::from_millis(QUICK_INIT_MS));
    let mut connected = VecDeque::from_iter([first].into_iter().chain(second));
    let topic = broker_partitions.values().next().map(|partition| partition.topic.as_str());
    let mut objects = 0;
    loop {
        objects += 1;
        let client = match connected.pop_front() {
            Some(client) => client,
            None => {
                let client = factory.create()?;
                // Without a connection librdkafka looks for the coordinator once, and again 500 ms later
                // (rd_kafka_txn_coord_query).
                client.connect(broker_partitions.values(), left())?;
                client
            }
        };
        // If the network is too slow for quick attempts, the first attempt is also the last.
        let last = timeout > Duration::from_millis(QUICK_INIT_MS_MAX)
            || began.elapsed() >= Duration::from_millis(QUICK_INITS_MS);
        match client.init(topic, if last { left() } else { timeout.min(left()) }) {
            Ok(()) => {
                let took = began.elapsed();
                let writer = &factory.transactional_id;
                tracing::info!(%writer, objects, ?round_trip, ?took, "producer.opened");
                return Ok(client);
            }
            Err(Error::Unreachable { .. }) if (!last || client.staleness.is_stale()) && !left().is_zero() => {
                timeout = (timeout * TIMEOUT_GROWTH).min(Duration::from_millis(QUICK_INIT_MS_MAX));
            }
            Err(error) => return Err(error),
        }
        // `client` is dropped here: a separate thread destroys it while the next one initialises.
    }
}

/// Serves writes until the handle is dropped or an outcome finishes the producer.
fn serve(options: &Options, mut client: ProducerClient, inbox: &Receiver<Command>) {
    let commit_within = Duration::from_millis(options.commit_ms_max);
    while let Ok(command) = inbox.recv() {
        // Opening consumes `WarmProducer`, so no other command can arrive.
        let Command::Write(batches, ledgers, reply) = command else { continue };
        let mut ready = match prepare(batches, &ledgers, options, &mut |topic, conversion_config| {
            client.partitions(topic, conversion_config)
        }) {
            Ok(ready) if !ready.batches.is_empty() => ready,
            // No transaction has begun, so the producer is still usable.
            nothing => {
                let result = nothing.map(|ready| Committed::without_records(ready.unwritten));
                drop(reply.send(Outcome { result, is_usable: true, notices: Vec::new(), flagged: Vec::new() }));
                continue;
            }
        };
        let began = Instant::now();
        let written = client.write(&ready.batches, &ready.ledger_fields, commit_within);
        let mut notices = Vec::from_iter(client.take_throttled(began.elapsed()).then_some(KafkaNotice::Throttled));
        let flagged = written.as_ref().map(|written| flagged(&ready, &ledgers, written)).unwrap_or_default();
        let result = written.map(|written| {
            notices.extend(losses(&ready.batches, &written));
            notices.append(&mut ready.notices);
            let done = Committed::of(ready, written);
            Committed { recycle: done.recycle || client.is_outdated(), ..done }
        });
        let is_usable = matches!(&result, Ok(committed) if !committed.recycle);
        let unknown = |failed: &WriteError| {
            matches!(failed.error, Error::Fenced { .. } | Error::OutcomeUnknown { .. } | Error::Moved { .. })
        };
        let left_open = result.as_ref().is_err_and(|failed| !unknown(failed));
        // A caller that has stopped waiting learns the outcome from the tail, like the next owner.
        drop(reply.send(Outcome { result, is_usable, notices, flagged }));
        if left_open {
            client.abandon();
        }
        if !is_usable {
            return;
        }
    }
}

/// Returns a notice for each stream of the write whose partition had lost committed records.
fn losses<'a>(batches: &'a [Batch], written: &'a Written) -> impl Iterator<Item = KafkaNotice> + 'a {
    written.truncated.iter().flat_map(move |(partition, offsets)| {
        let affected = batches.iter().filter(move |batch| batch.topic_partition() == *partition);
        affected.map(move |batch| KafkaNotice::RecordsLost {
            stream: StreamId(batch.target.stream),
            partition: partition.to_string(),
            offsets: *offsets,
            after_ms: 0,
        })
    })
}

/// Returns the first record of each batch that follows a gap.
fn flagged(write: &PreparedWrite, ledgers: &Ledgers, written: &Written) -> Vec<Flagged> {
    let batches = write.batches.iter().zip(&write.ledger_fields).zip(&written.spans);
    let after_gaps = batches.filter(|((_, fields), _)| fields.is_some_and(|fields| fields.is_after_gap));
    let flagged = after_gaps.filter_map(|((Batch { target, .. }, _), span)| {
        let entries = ledgers.get(&target.stream)?.gaps.unwritten_entries(target.number());
        Some((target.stream, entries.iter().map(|entry| entry.gap).collect(), target.number(), span.start))
    });
    flagged.collect()
}
