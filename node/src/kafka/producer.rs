//! The fenced producer of one writer and all its streams: `Warm` at the standby, `FencedProducer` at the owner, and the thread
//! behind both. `pipeline` opens it after the assignment has been applied, checks the assignment again once it is open (fencing is
//! "the last init wins", not "the highest epoch wins"), and only then writes.
//!
//! It never opens itself again, whatever happened: an error that ends a producer is returned, and every later call
//! says `Closed`. It never blocks the async runtime either: librdkafka's calls block, so they run on `run`'s thread.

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
use twinfeed_writer::Unwritten;

use super::{
    aim::Aim,
    batch::{Batch, check_sizes},
    client::{Client, Written, spawn},
    conversion::{Ready, converted},
    error::{Error, WriteError, rejected},
    options::{Options, Partition, RECORDS_MAX, Target, partitions_of},
};

/// First patience with `init_transactions`. Two round trips and a commit of the coordinator's log take 4 ms; an *open*
/// transaction of the predecessor does not answer before librdkafka's fixed 500 ms timer. See `open`.
const QUICK_INIT_MS: u64 = 12;
/// On slower networks: this many round trips (find the coordinator, connect, ask for versions, init, and two spare).
const QUICK_INIT_ROUND_TRIPS: u32 = 6;
/// What TLS and SCRAM take of both ends' processors, beside the round trips: 60 to 130 ms where all share two cores.
const HANDSHAKE_MS: u64 = 100;
/// Each further object gets this many times more patience.
const PATIENCE_GROWTH: u32 = 2;
/// Below librdkafka's 500 ms, so that giving up still beats waiting.
const QUICK_INIT_MS_MAX: u64 = 250;
/// Kafka ends what a predecessor left open within some milliseconds, and within a second where a broker is restarted and partitions have
/// just moved. Whoever is slower than that is not helped by more objects: the next one is the last, and gets whatever time is left.
const QUICK_INITS_MS: u64 = 750;
const CONNECT_MS_MAX: u64 = 1_000;
/// How often it is asked whether a look at topics is over. Right after a node's start one takes hundreds of milliseconds, and an order
/// to open must not wait for it.
const LISTEN: Duration = Duration::from_millis(5);

enum Command {
    Aim(Vec<Target>),
    Open(Vec<Target>, oneshot::Sender<Result<(), Error>>),
    Write(Vec<Batch>, oneshot::Sender<Outcome>),
}

/// Of a write, and whether its producer can write on.
type Outcome = (Result<Committed, WriteError>, bool);

/// What it takes to make one more producer object.
struct Door {
    options: Options,
    transactional_id: String,
    targets: Vec<Target>,
}

/// Two connected producer objects that have not fenced anybody: what a standby holds. Dropping it closes both.
#[derive(Debug)]
pub struct Warm {
    commands: Sender<Command>,
    /// Says nothing but itself, so Relaxed is enough.
    connected: Arc<AtomicBool>,
}

/// The open producer of a writer. Dropping it is `close`.
#[derive(Debug)]
pub struct FencedProducer {
    commands: Sender<Command>,
    /// False once an error or a recycle ended the producer, and while a write is in flight: a caller that drops the
    /// future of a write has given up on an outcome that it can only learn from the tail.
    usable: bool,
}

/// A transaction that is in the topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Of each stream in the write, by partition, the offset after its last record. Commit markers take offsets too: the next
    /// record comes at this offset or later.
    pub next_offsets: Vec<(u64, Vec<(i32, i64)>)>,
    pub records: usize,
    /// The latest timestamp among them, -1 for none.
    pub timestamp_ms_max: i64,
    /// From begin to the answered commit.
    pub took: Duration,
    /// From the answered commit until readers saw the records; see `markers`.
    pub settled: Duration,
    /// The transaction is committed, but the commit was slow enough to hide a second attempt, or many topics are of the past, so this producer is
    /// finished: open a new one before the next write.
    pub recycle: bool,
    /// Of streams whose transforms and converters made no record of some messages.
    pub unwritten: Vec<(u64, Unwritten)>,
}

impl Committed {
    /// A write of which no record is left.
    fn without_records(unwritten: Vec<(u64, Unwritten)>) -> Self {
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

    fn of(Ready { batches, unwritten }: Ready, written: Written) -> Self {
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
    /// Makes the two producer objects and connects them in the background. Fails on bad options only; an unreachable
    /// or incomplete Kafka shows when the producer is opened.
    pub fn warm(options: &Options, transactional_id: &str, targets: &[Target]) -> Result<Warm, Error> {
        options.check()?;
        let first = Client::create(options, transactional_id, targets)?;
        let second = Client::create(options, transactional_id, targets)?;
        let (commands, inbox) = mpsc::channel();
        let connected = Arc::new(AtomicBool::new(false));
        let tell = Arc::clone(&connected);
        let (transactional_id, targets) = (transactional_id.to_owned(), targets.to_vec());
        let door = Door { options: options.clone(), transactional_id, targets };
        thread::Builder::new()
            .name("kafka-writer".to_owned())
            .spawn(move || run(door, (first, second), &inbox, &tell))
            .map_err(|e| rejected("to start a producer thread", e.to_string()))?;
        Ok(Warm { commands, connected })
    }

    /// Writes all batches in one transaction and returns when it is committed and closed, so that nothing can undo it; at most
    /// 500,000 records, and at most one write at a time. An error names the streams at fault; except where records
    /// could not be made or are too large, the producer is finished then (docs/adr/0012).
    pub async fn write(&mut self, mut batches: Vec<Batch>) -> Result<Committed, WriteError> {
        if !self.usable {
            return Err(Error::Closed.into());
        }
        batches.retain(|batch| !batch.records.is_empty());
        if batches.is_empty() {
            return Ok(Committed::without_records(Vec::new()));
        }
        let records: usize = batches.iter().map(|batch| batch.records.len()).sum();
        if records > RECORDS_MAX {
            let why = format!("{records} records in one write; at most {RECORDS_MAX}");
            return Err(rejected("a write", why).into());
        }
        self.usable = false;
        let (reply, outcome) = oneshot::channel();
        self.commands.send(Command::Write(batches, reply)).map_err(|_| Error::Closed)?;
        let outcome = outcome.await.unwrap_or_else(|_| {
            let why = "the producer's thread ended during the write".to_owned();
            (Err(Error::OutcomeUnknown { why }.into()), false)
        });
        self.usable = outcome.1;
        outcome.0
    }

    /// Whether it can write. Not once it is finished: after any error of Kafka's, a `recycle`, or a write whose
    /// future was dropped.
    pub fn is_usable(&self) -> bool {
        self.usable
    }

    /// Ends the producer at once, without draining: what was not committed is for the next owner to decide. An open
    /// transaction is left to the next `init` or to the coordinator's timeout.
    pub fn close(self) {}
}

impl Warm {
    /// Streams have come or gone: connects to where these write from now on.
    pub fn aim(&self, targets: Vec<Target>) {
        // A thread that has ended shows when the producer is opened.
        let _ = self.commands.send(Command::Aim(targets));
    }

    /// Whether both objects were connected when that was last tried.
    pub fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Relaxed)
    }

    /// Fences every earlier producer of the transactional id and ends its open transaction; bounded by `open_ms_max`.
    /// When it returns, all that the predecessor committed is visible to `read_committed`. A topic that is missing or has no
    /// leader fails it only if there is no other: its stream learns of it from the tail, or from the first write.
    pub async fn open(self, targets: Vec<Target>) -> Result<FencedProducer, Error> {
        let (reply, opened) = oneshot::channel();
        self.commands.send(Command::Open(targets, reply)).map_err(|_| Error::Closed)?;
        opened.await.unwrap_or(Err(Error::Closed))?;
        Ok(FencedProducer { commands: self.commands, usable: true })
    }
}

impl Door {
    /// Wherever a predecessor may have left something open.
    fn places(&self) -> Vec<Partition> {
        let deadline = Instant::now() + Duration::from_millis(self.options.read_ms_max);
        let lookup = self.options.topics.lookup(&self.options);
        let places = lookup.map(|lookup| lookup.places(&self.targets, deadline)).unwrap_or_default();
        // A topic that cannot be looked at is left to the first write there.
        partitions_of(places.iter().flatten().flatten())
    }

    fn create(&self) -> Result<Client, Error> {
        Client::create(&self.options, &self.transactional_id, &self.targets)
    }
}

/// What a standby keeps connected.
struct Prepared {
    first: Client,
    second: Client,
    /// Of the last time that all were connected.
    network: Option<Network>,
}

/// The brokers as they are met from here.
#[derive(Debug, Clone, Default)]
struct Network {
    /// One partition for each broker that leads some: whoever is connected to these is connected to all.
    landmarks: BTreeMap<i32, Partition>,
    round_trip: Duration,
}

/// A look at topics that is under way: who leads them, and how much they take.
struct Looking {
    partitions: Vec<Partition>,
    answer: Receiver<Leaders>,
}

type Leaders = Result<Vec<Result<i32, Error>>, Error>;

impl Looking {
    fn at(partitions: Vec<Partition>, options: &Options, within: Duration) -> Self {
        let (tell, answer) = mpsc::channel();
        let (options, asked) = (options.clone(), partitions.clone());
        // One that cannot be started answers with its end.
        spawn("kafka-look", move || {
            let _ = tell.send(options.topics.look(&options, &asked, Instant::now() + within));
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

impl Prepared {
    /// Connects to the leaders of these partitions, beside those that are known, and replaces objects that are deaf or would make larger
    /// batches than the topics take. That a topic can take nothing shows at the first write.
    fn connect(&mut self, door: &Door, to: &[Partition], leaders: Leaders, within: Duration) -> Result<(), Error> {
        let options = &door.options;
        let mut network = self.network.take().unwrap_or_default();
        let met = network.landmarks.len();
        network.meet(to, leaders?)?;
        let has_grown = network.landmarks.len() > met;
        let batch_bytes = options.batch_bytes(door.targets.iter().map(|target| target.topic.as_str()));
        for client in [&mut self.first, &mut self.second] {
            let is_unfit = batch_bytes < client.batch_bytes || client.hearing.is_deaf();
            if is_unfit {
                *client = door.create()?;
            }
            if is_unfit || has_grown {
                client.connect(network.landmarks.values(), within)?;
            }
        }
        if has_grown {
            network.measure(&self.second, within)?;
        }
        self.network = Some(network);
        Ok(())
    }
}

impl Network {
    /// Fails if it knows nobody afterwards.
    fn meet(&mut self, partitions: &[Partition], leaders: Vec<Result<i32, Error>>) -> Result<(), Error> {
        let mut missing = None;
        for (partition, leader) in partitions.iter().zip(leaders) {
            match leader {
                Ok(leader) => drop(self.landmarks.entry(leader).or_insert_with(|| partition.clone())),
                Err(error) => drop(missing.get_or_insert(error)),
            }
        }
        missing.filter(|_| self.landmarks.is_empty()).map_or(Ok(()), Err)
    }

    fn measure(&mut self, client: &Client, within: Duration) -> Result<(), Error> {
        // Without a stream there is no topic to ask for, and no hurry.
        if let Some(partition) = self.landmarks.values().next() {
            self.round_trip = client.round_trip(&partition.topic, within)?;
        }
        Ok(())
    }
}

/// The life of a producer: warm, opened, writing. It ends with its handle, or with the first outcome that finishes it.
fn run(mut door: Door, (first, second): (Client, Client), inbox: &Receiver<Command>, connected: &AtomicBool) {
    let mut prepared = Prepared { first, second, network: None };
    let Some(reply) = stay_warm(&mut door, &mut prepared, inbox, connected) else { return };
    match open(&door, prepared) {
        // A caller that no longer waits gets no producer: nobody would close it.
        Ok(mut client) if !reply.is_closed() => {
            client.poll_in_background();
            let cleared = client.clear(&door.places());
            let is_open = cleared.is_ok();
            if reply.send(cleared).is_ok() && is_open {
                // Meanwhile the assignment is confirmed and the tails are read.
                client.learn_leaders(&door.transactional_id, &partitions_of(&door.targets));
                serve(&door.options, client, inbox);
            }
        }
        Ok(_) => {}
        Err(error) => drop(reply.send(Err(error))),
    }
}

/// Keeps all connected until the order to open comes; `None` when the handle is gone.
fn stay_warm(
    door: &mut Door,
    prepared: &mut Prepared,
    inbox: &Receiver<Command>,
    told: &AtomicBool,
) -> Option<oneshot::Sender<Result<(), Error>>> {
    let mut aim = Aim::new(&door.targets, Instant::now());
    let mut looking: Option<Looking> = None;
    let within = Duration::from_millis(CONNECT_MS_MAX);
    loop {
        let wait = if looking.is_some() { LISTEN } else { aim.wait(Instant::now()) };
        match inbox.recv_timeout(wait) {
            Ok(Command::Open(targets, reply)) => {
                door.targets = targets;
                return Some(reply);
            }
            Ok(Command::Aim(targets)) => {
                aim.turn(&targets, Instant::now());
                door.targets = targets;
            }
            // No handle can write before it is open.
            Ok(Command::Write(_, reply)) => drop(reply.send((Err(Error::Closed.into()), false))),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {
                let Some(look) = looking.take() else {
                    let (partitions, all) = aim.next(Instant::now());
                    prepared.network.take_if(|_| all);
                    looking = Some(Looking::at(partitions, &door.options, within));
                    continue;
                };
                let Some(leaders) = look.answer() else {
                    looking = Some(look);
                    continue;
                };
                let partitions = look.partitions;
                let connected = prepared.connect(door, &partitions, leaders, within);
                let connected = connected.inspect_err(|error| tracing::debug!(%error, "producer is not warm yet"));
                told.store(connected.is_ok(), Ordering::Relaxed);
                if connected.is_err() {
                    // With the network goes what is known of the other partitions' leaders.
                    aim.forget();
                }
                aim.looked(partitions, connected.is_ok(), Instant::now());
            }
        }
    }
}

/// Opens the producer, by one object or another.
///
/// A predecessor that died within a transaction leaves it open. The first InitProducerId then makes the coordinator
/// abort it and answers CONCURRENT_TRANSACTIONS; the abort is done within a few ms, but librdkafka asks again only on
/// a fixed 500 ms timer (rd_kafka_idemp_pid_timer_cb). So an object gets a little patience; after that it has done its
/// duty as a trigger, and the next one, which has no timer running, asks at once. Two are connected in advance, which
/// is enough for a broker at ease (15 ms in all); a slower one meets further ones, made on the spot. Not before: with TLS their
/// handshakes would take the processor from the takeover.
///
/// An object that was given up must be gone before its timer fires: its next InitProducerId would fence our own
/// producer. If it is late, or its first request is still on its way, that costs a `Fenced` and another round through
/// the assignment, never a record.
fn open(door: &Door, Prepared { first, second, network }: Prepared) -> Result<Client, Error> {
    let deadline = Instant::now() + Duration::from_millis(door.options.open_ms_max);
    let left = || deadline.saturating_duration_since(Instant::now());
    let asked = Instant::now();
    let Network { landmarks, round_trip } = match network {
        Some(network) => network,
        // Never connected so far: this names what is wrong better than an init that times out.
        None => {
            let lookup = door.options.topics.lookup(&door.options)?;
            let partitions = partitions_of(&door.targets);
            let leaders = lookup.readable.leaders(&partitions, deadline);
            let mut network = Network::default();
            network.meet(&partitions, leaders.inspect_err(|_| door.options.topics.failed(&lookup))?)?;
            first.connect(network.landmarks.values(), left())?;
            network.measure(&first, left())?;
            network
        }
    };
    let began = Instant::now();
    // Each meets the coordinator on a connection of its own, which nobody can make before. Where the first had to be connected just now,
    // that has shown how long a login takes: with less patience each object would be given up in the middle of one.
    let login = (began - asked).max(Duration::from_millis(HANDSHAKE_MS));
    let handshake = if door.options.is_protected() { login } else { Duration::ZERO };
    let mut patience = handshake + (round_trip * QUICK_INIT_ROUND_TRIPS).max(Duration::from_millis(QUICK_INIT_MS));
    let mut connected = VecDeque::from([first, second]);
    let topic = landmarks.values().next().map(|landmark| landmark.topic.as_str());
    let mut objects = 0;
    loop {
        objects += 1;
        let client = match connected.pop_front() {
            Some(client) => client,
            None => {
                let client = door.create()?;
                // Without a connection librdkafka looks for the coordinator once, and again 500 ms later
                // (rd_kafka_txn_coord_query).
                client.connect(landmarks.values(), left())?;
                client
            }
        };
        // On a network that needs more than the quick ones get, the first is the last.
        let last = patience > Duration::from_millis(QUICK_INIT_MS_MAX)
            || began.elapsed() >= Duration::from_millis(QUICK_INITS_MS);
        match client.init(topic, if last { left() } else { patience.min(left()) }) {
            Ok(()) => {
                let (took, writer) = (began.elapsed(), &door.transactional_id);
                tracing::info!(%writer, objects, ?round_trip, ?took, "producer.opened");
                return Ok(client);
            }
            Err(Error::Unreachable { .. }) if (!last || client.hearing.is_deaf()) && !left().is_zero() => {
                patience = (patience * PATIENCE_GROWTH).min(Duration::from_millis(QUICK_INIT_MS_MAX));
            }
            Err(error) => return Err(error),
        }
        // Here the loop drops `client`: a thread of its own destroys it while the next one asks.
    }
}

/// Writes until the handle is gone or an outcome finishes the producer.
fn serve(options: &Options, mut client: Client, inbox: &Receiver<Command>) {
    let commit_within = Duration::from_millis(options.commit_ms_max);
    while let Ok(command) = inbox.recv() {
        // `Warm` is consumed by opening, so no other order can come.
        let Command::Write(batches, reply) = command else { continue };
        let ready = converted(batches, |topic, recipe| client.partitions(topic, recipe))
            .and_then(|ready| check_sizes(&ready.batches, options).map(|()| ready));
        let ready = match ready {
            Ok(ready) if !ready.batches.is_empty() => ready,
            // No transaction was begun: the producer is as it was.
            nothing => {
                drop(reply.send((nothing.map(|ready| Committed::without_records(ready.unwritten)), true)));
                continue;
            }
        };
        let result = client.write(&ready.batches, commit_within).map(|written| Committed::of(ready, written));
        let result = result.map(|done| Committed { recycle: done.recycle || client.is_cluttered(), ..done });
        let finished = !matches!(&result, Ok(committed) if !committed.recycle);
        let unknown = |failed: &WriteError| {
            matches!(failed.error, Error::Fenced { .. } | Error::OutcomeUnknown { .. } | Error::Moved { .. })
        };
        let left_open = result.as_ref().is_err_and(|failed| !unknown(failed));
        // A caller that no longer waits learns the outcome from the tail, like the next owner.
        drop(reply.send((result, !finished)));
        if left_open {
            client.abandon();
        }
        if finished {
            return;
        }
    }
}
