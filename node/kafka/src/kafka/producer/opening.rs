//! Connects a producer's clients in advance, and initialises one of them in a takeover. Everything here blocks.

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use super::{client::ProducerClient, leadership::transaction_log};
use crate::{
    kafka::{
        error::Error,
        options::Options,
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

/// Everything needed to create another librdkafka producer.
pub(super) struct ProducerFactory {
    pub(super) options: Options,
    pub(super) transactional_id: String,
    pub(super) targets: Vec<Target>,
}

impl ProducerFactory {
    /// Returns every partition in which a predecessor may have left records open.
    pub(super) fn partitions(&self) -> Vec<KafkaPartition> {
        let deadline = Instant::now() + Duration::from_millis(self.options.read_ms_max);
        let lookup = self.options.lookup();
        let stream_partitions =
            lookup.map(|lookup| lookup.stream_partitions(&self.targets, deadline)).unwrap_or_default();
        // A topic whose lookup fails is left to the first write to it.
        partitions_of(stream_partitions.iter().flatten().flatten())
    }

    /// Replaces the timeout of an initialisation with its cause, if that is too few replicas: the coordinator must write
    /// to its log and to the partitions of the transaction that it aborts, and their offsets must be readable.
    pub(super) fn explain(&self, error: Error) -> Error {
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
pub(super) struct WarmClients {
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

pub(super) type Leaders = Result<Vec<Result<i32, Error>>, Error>;

impl WarmClients {
    pub(super) fn new(first: ProducerClient) -> Self {
        Self { first, second: None, known_brokers: None }
    }

    pub(super) fn forget_brokers(&mut self) {
        self.known_brokers = None;
    }

    /// Connects to the leaders of these partitions, in addition to the known ones, and replaces clients that are stale
    /// or whose batch size exceeds a topic's limit. A topic that accepts no records at all is detected at the first
    /// write.
    pub(super) fn connect(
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
pub(super) fn open(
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
