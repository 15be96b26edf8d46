//! The baseline for Twinfeed's rates: a plain librdkafka loop with one producer that sends at a fixed
//! rate, or as fast as it can with or without transactions.

use std::{
    sync::mpsc::{self, Receiver, Sender, TryRecvError},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, anyhow, bail};
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};

use super::{USUAL_BYTES, cpu::Threads, figure::Figure, stamp};
use crate::harness::sleep_for;

const CONNECT_TIME: Duration = Duration::from_millis(300);
const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_millis(800);
/// Producer queue limit, worth a fraction of a second. A larger queue would drain long after the round has ended.
const QUEUE_KBYTES: &str = "65536";
/// Pause between transactions. One that begins sooner is rejected by Kafka and retried after 20 ms.
const TRANSACTION_PAUSE: Duration = Duration::from_millis(2);
/// Records in the first transaction or, without transactions, between two clock reads.
const STRIDE: u64 = 1_000;
/// Bounds of the factor by which the transaction size changes in one step.
const STEPS: (f64, f64) = (0.5, 2.0);
const STEP_MAX: Duration = Duration::from_secs(10);
/// Poll interval while waiting for delivery reports. rdkafka's own wait polls in slices of 100 ms.
const POLL_INTERVAL: Duration = Duration::from_micros(100);

#[derive(Debug, Clone, Copy)]
pub(super) struct BaselineThroughput {
    pub(super) per_second: Option<Figure>,
    /// CPU time of this process, in microseconds per record.
    pub(super) cpu_us: Option<Figure>,
}

/// The loop at a fixed rate, on its own thread. Each transaction holds the records that became due since the previous one,
/// stamped with that time.
pub(super) struct PacedLoop {
    /// The threads of this process that the loop and its producer have added.
    threads: Threads,
    runs: Sender<()>,
    thread: JoinHandle<Result<()>>,
}

struct BaselineProducer {
    producer: ThreadedProducer<DefaultProducerContext>,
    /// The records go to partition 0 of each in turn.
    topics: Vec<String>,
    next_topic: usize,
    payload: Vec<u8>,
    /// Commit interval; `None` without transactions.
    commit_every: Option<Duration>,
    /// Number of records that makes a transaction last `commit_every`.
    batch: u64,
}

impl PacedLoop {
    /// Begins a transaction every `interval`, or as soon as possible.
    pub(super) fn start(bootstrap: &str, topics: &[String], per_second: u64, interval: Duration) -> Result<Self> {
        let others = Threads::of(std::process::id())?;
        let mut producer = BaselineProducer::new(bootstrap, topics, 0, Some(interval))?;
        let (runs, running) = mpsc::channel();
        let thread = thread::spawn(move || producer.pace(per_second as f64, interval, &running));
        // By then the producer has started the threads of its connections.
        sleep_for(CONNECT_TIME);
        let threads = Threads::of(std::process::id())?.filtered(|id, _| !others.contains(id));
        Ok(Self { threads, runs, thread })
    }

    pub(super) fn threads(&self) -> Result<Threads> {
        Ok(Threads::of(std::process::id())?.filtered(|id, _| self.threads.contains(id)))
    }

    pub(super) fn stop(self) -> Result<()> {
        drop(self.runs);
        self.thread.join().map_err(|_| anyhow!("the loop has panicked"))?
    }
}

/// Produces records of `size_bytes` to partition 0 of the topic.
pub(super) fn produce(
    bootstrap: &str,
    topic: &str,
    size_bytes: usize,
    commit_every: Option<Duration>,
) -> Result<BaselineThroughput> {
    let mut plain = BaselineProducer::new(bootstrap, &[topic.to_owned()], size_bytes, commit_every)?;
    let mut per_second = Vec::new();
    let mut cpu_us = Vec::new();
    // The first round warms up.
    for _ in 0..=ROUNDS {
        let began = Instant::now();
        let spent = Threads::of(std::process::id())?;
        let records = plain.round(began + ROUND)? as f64;
        per_second.push(records / began.elapsed().as_secs_f64());
        cpu_us.push(Threads::of(std::process::id())?.sum_since(&spent) / 1e3 / records);
    }
    Ok(BaselineThroughput { per_second: Figure::of(per_second.split_off(1)), cpu_us: Figure::of(cpu_us.split_off(1)) })
}

impl BaselineProducer {
    fn new(bootstrap: &str, topics: &[String], size_bytes: usize, commit_every: Option<Duration>) -> Result<Self> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", bootstrap)
            .set("enable.idempotence", "true")
            .set("linger.ms", "0")
            .set("queue.buffering.max.messages", "500000")
            .set("queue.buffering.max.kbytes", QUEUE_KBYTES);
        if commit_every.is_some() {
            config.set("transactional.id", &topics[0]);
        }
        let producer: ThreadedProducer<_> = config.create()?;
        if commit_every.is_some() {
            producer.init_transactions(STEP_MAX)?;
        }
        let payload = vec![b'x'; size_bytes];
        Ok(Self { producer, topics: topics.to_vec(), next_topic: 0, payload, commit_every, batch: STRIDE })
    }

    fn pace(&mut self, rate: f64, interval: Duration, running: &Receiver<()>) -> Result<()> {
        let began = SystemTime::now();
        let mut next = Instant::now();
        let mut sent = 0;
        while running.try_recv() == Err(TryRecvError::Empty) {
            self.producer.begin_transaction()?;
            let last = (began.elapsed()?.as_secs_f64() * rate) as u64;
            while sent <= last {
                self.payload.clear();
                let due = began + Duration::from_secs_f64(sent as f64 / rate);
                stamp::write(&mut self.payload, due, sent, USUAL_BYTES);
                self.next_topic = sent as usize % self.topics.len();
                sent += self.send(1)?;
            }
            self.drain()?;
            self.producer.commit_transaction(STEP_MAX)?;
            next = (next + interval).max(Instant::now() + TRANSACTION_PAUSE);
            sleep_for(next.saturating_duration_since(Instant::now()));
        }
        Ok(())
    }

    /// Produces until `until` and returns the number of records that Kafka accepted.
    fn round(&mut self, until: Instant) -> Result<u64> {
        let mut records = 0;
        while Instant::now() < until {
            match self.commit_every {
                Some(every) => records += self.transaction(every)?,
                None => records += self.send(STRIDE)?,
            }
        }
        self.drain()?;
        Ok(records)
    }

    /// Runs one transaction and scales the next one so that it lasts `every`.
    fn transaction(&mut self, every: Duration) -> Result<u64> {
        let began = Instant::now();
        self.producer.begin_transaction()?;
        let records = self.send(self.batch)?;
        self.drain()?;
        self.producer.commit_transaction(STEP_MAX)?;
        sleep_for(TRANSACTION_PAUSE);
        let step = (every.as_secs_f64() / began.elapsed().as_secs_f64()).clamp(STEPS.0, STEPS.1);
        self.batch = ((records as f64 * step) as u64).max(1);
        Ok(records)
    }

    fn send(&self, records: u64) -> Result<u64> {
        for _ in 0..records {
            while !self.is_sent()? {
                sleep_for(POLL_INTERVAL);
            }
        }
        Ok(records)
    }

    /// Enqueues one record. Returns false if the queue is full.
    fn is_sent(&self) -> Result<bool> {
        let record: BaseRecord<'_, (), [u8]> =
            BaseRecord::to(&self.topics[self.next_topic]).partition(0).payload(&self.payload);
        match self.producer.send(record) {
            Ok(()) => Ok(true),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => Ok(false),
            Err((error, _)) => Err(error).context("a record was refused"),
        }
    }

    fn drain(&self) -> Result<()> {
        let deadline = Instant::now() + STEP_MAX;
        while self.producer.in_flight_count() > 0 {
            if Instant::now() > deadline {
                bail!("records were not delivered within {STEP_MAX:?}");
            }
            sleep_for(POLL_INTERVAL);
        }
        Ok(())
    }
}
