//! The baseline for Twinfeed's rates: a plain librdkafka loop with one producer and one partition that sends as fast as
//! it can, with or without transactions.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};

use super::{cpu::Threads, figure::Figure};
use crate::harness::sleep_for;

const WARM_UP: Duration = Duration::from_secs(1);
const PACED: Duration = Duration::from_secs(4);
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

/// Results of the loop at a fixed rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct BaselineLatency {
    /// Time from when a record was due until its commit was acknowledged.
    pub(super) latency_p50_ms: f64,
    pub(super) latency_p99_ms: f64,
    /// CPU time of this process, in microseconds per record.
    pub(super) cpu_us: f64,
}

struct BaselineProducer {
    producer: ThreadedProducer<DefaultProducerContext>,
    topic: String,
    payload: Vec<u8>,
    /// Commit interval; `None` without transactions.
    commit_every: Option<Duration>,
    /// Number of records that makes a transaction last `commit_every`.
    batch: u64,
}

/// Produces at a fixed rate. Each transaction holds the records that became due since the previous one.
pub(super) fn pace(bootstrap: &str, topic: &str, size_bytes: usize, per_second: u64) -> Result<BaselineLatency> {
    let plain = BaselineProducer::new(bootstrap, topic, size_bytes, Some(TRANSACTION_PAUSE))?;
    let (began, rate) = (Instant::now(), per_second as f64);
    let (mut sent, mut waited_ms, mut spent) = (0_u64, Vec::new(), None);
    while began.elapsed() < WARM_UP + PACED {
        let due = (began.elapsed().as_secs_f64() * rate) as u64;
        if due > sent {
            plain.producer.begin_transaction()?;
            plain.send(due - sent)?;
            plain.drain()?;
            plain.producer.commit_transaction(STEP_MAX)?;
            let now_ms = began.elapsed().as_secs_f64() * 1e3;
            if spent.is_some() {
                waited_ms.extend((sent..due).map(|number| now_ms - number as f64 * 1e3 / rate));
            }
            sent = due;
        }
        if spent.is_none() && began.elapsed() >= WARM_UP {
            spent = Some(Threads::of(std::process::id())?);
        }
        sleep_for(TRANSACTION_PAUSE);
    }
    let ns = Threads::of(std::process::id())?.sum_since(&spent.context("nothing was written")?);
    waited_ms.sort_by(f64::total_cmp);
    let quantile = |part: f64| waited_ms[((waited_ms.len() - 1) as f64 * part) as usize];
    ensure!(!waited_ms.is_empty(), "no transaction ended in time");
    Ok(BaselineLatency {
        latency_p50_ms: quantile(0.5),
        latency_p99_ms: quantile(0.99),
        cpu_us: ns / 1e3 / waited_ms.len() as f64,
    })
}

/// Produces records of `size_bytes` to partition 0 of the topic.
pub(super) fn produce(
    bootstrap: &str,
    topic: &str,
    size_bytes: usize,
    commit_every: Option<Duration>,
) -> Result<BaselineThroughput> {
    let mut plain = BaselineProducer::new(bootstrap, topic, size_bytes, commit_every)?;
    let (mut per_second, mut cpu_us) = (Vec::new(), Vec::new());
    // The first round warms up.
    for _ in 0..=ROUNDS {
        let (began, spent) = (Instant::now(), Threads::of(std::process::id())?);
        let records = plain.round(began + ROUND)? as f64;
        per_second.push(records / began.elapsed().as_secs_f64());
        cpu_us.push(Threads::of(std::process::id())?.sum_since(&spent) / 1e3 / records);
    }
    Ok(BaselineThroughput { per_second: Figure::of(per_second.split_off(1)), cpu_us: Figure::of(cpu_us.split_off(1)) })
}

impl BaselineProducer {
    fn new(bootstrap: &str, topic: &str, size_bytes: usize, commit_every: Option<Duration>) -> Result<Self> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", bootstrap)
            .set("enable.idempotence", "true")
            .set("linger.ms", "0")
            .set("queue.buffering.max.messages", "500000")
            .set("queue.buffering.max.kbytes", QUEUE_KBYTES);
        if commit_every.is_some() {
            config.set("transactional.id", topic);
        }
        let producer: ThreadedProducer<_> = config.create()?;
        if commit_every.is_some() {
            producer.init_transactions(STEP_MAX)?;
        }
        let payload = vec![b'x'; size_bytes];
        Ok(Self { producer, topic: topic.to_owned(), payload, commit_every, batch: STRIDE })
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
        let record: BaseRecord<'_, (), [u8]> = BaseRecord::to(&self.topic).partition(0).payload(&self.payload);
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
