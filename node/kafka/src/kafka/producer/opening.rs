//! Connects a producer's client in advance, and initialises it in a takeover. Everything here blocks.

use std::{
    collections::BTreeMap,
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

/// Time after which a client that is still not initialised is replaced. A healthy broker needs a few milliseconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);
/// Added to that with TLS or authentication: the client logs in to the coordinator, which cannot be done in advance.
/// That takes 60 to 250 ms when all share two cores.
const LOGIN_TIMEOUT: Duration = Duration::from_millis(750);
/// Round trips of an attempt: find the coordinator, connect, API versions, init, and two spare.
const ATTEMPT_ROUND_TRIPS: u32 = 6;
/// Beyond this time more clients do not help, so the next gets all the remaining time.
const LAST_ATTEMPT_AFTER: Duration = Duration::from_millis(750);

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

/// The client that a standby keeps connected.
pub(super) struct WarmClient {
    client: ProducerClient,
    /// The brokers, as of the last time that the client was connected.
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

impl WarmClient {
    pub(super) fn new(client: ProducerClient) -> Self {
        Self { client, known_brokers: None }
    }

    pub(super) fn forget_brokers(&mut self) {
        self.known_brokers = None;
    }

    /// Connects to the leaders of these partitions, in addition to the known ones, and replaces a client that is stale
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
        let is_unfit = wanted.batch_bytes < self.client.tuning.batch_bytes || self.client.staleness.is_stale();
        if is_unfit {
            self.client = factory.create()?;
        }
        if is_unfit || has_grown {
            self.client.connect(known_brokers.partition_by_broker.values(), within)?;
        }
        if has_grown {
            known_brokers.measure(&self.client, within)?;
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

/// Initialises the producer. A client that does not succeed soon is replaced, because its connection may be dead or
/// lead to a broker that hangs.
///
/// An abandoned client must be destroyed before it retries, or its next InitProducerId would fence our own
/// producer. If that is too late, or its first request is still in flight, the cost is a `Fenced` error and another
/// check of the assignment, never a record.
pub(super) fn open(
    factory: &ProducerFactory,
    WarmClient { mut client, known_brokers }: WarmClient,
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
            client.connect(known_brokers.partition_by_broker.values(), left())?;
            known_brokers.measure(&client, left())?;
            known_brokers
        }
    };
    let began = Instant::now();
    // If the client was connected just now, that has measured a login.
    let login = (began - asked).max(LOGIN_TIMEOUT);
    let timeout = ATTEMPT_TIMEOUT + if factory.options.connection().is_secured() { login } else { Duration::ZERO };
    let topic = broker_partitions.values().next().map(|partition| partition.topic.as_str());
    let mut objects = 0;
    loop {
        objects += 1;
        // If the network is too slow for quick attempts, the first attempt is also the last.
        let last = round_trip * ATTEMPT_ROUND_TRIPS > ATTEMPT_TIMEOUT || began.elapsed() >= LAST_ATTEMPT_AFTER;
        match client.init(topic, if last { left() } else { timeout.min(left()) }) {
            Ok(()) => {
                let took = began.elapsed();
                let writer = &factory.transactional_id;
                tracing::info!(%writer, objects, ?round_trip, ?took, "producer.opened");
                return Ok(client);
            }
            Err(Error::Unreachable { .. }) if (!last || client.staleness.is_stale()) && !left().is_zero() => {
                // A separate thread destroys it while the next one connects.
                drop(client);
                client = factory.create()?;
                client.connect(broker_partitions.values(), left())?;
            }
            Err(error) => return Err(error),
        }
    }
}
