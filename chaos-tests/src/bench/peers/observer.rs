//! Measures any producer from outside, through Kafka and the kernel's thread times.

use std::{
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use rdkafka::{
    Message as _, Offset,
    consumer::{BaseConsumer, Consumer as _},
};

use crate::{
    bench::{cpu::Threads, stamp},
    harness::{reader, sleep_for},
};

const POLL: Duration = Duration::from_millis(50);
const QUERY_MAX: Duration = Duration::from_secs(10);

/// What a producer did in a period of time.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::bench) struct Sample {
    pub(super) records_per_second: f64,
    pub(in crate::bench) cores: f64,
    /// Only from a [`Consumer`].
    pub(in crate::bench) reception: Option<Reception>,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::bench) struct Reception {
    /// Time from the send until the consumer has the record.
    pub(super) p50_ms: f64,
    pub(in crate::bench) p99_ms: f64,
    /// Commit markers per second in all topics; with one topic, the transactions.
    pub(super) markers_per_second: f64,
}

impl Sample {
    pub(super) fn cpu_us(&self) -> f64 {
        self.cores * 1e6 / self.records_per_second
    }
}

/// Returns the CPU times of the producer that is measured.
pub(super) type CpuTimes<'a> = &'a dyn Fn() -> Result<Threads>;

/// Counts the committed records of one topic by its last stable offset, which takes no CPU time from a busy machine.
pub(super) fn count(bootstrap: &str, topic: &str, cpu: CpuTimes<'_>, time: Duration) -> Result<Sample> {
    let client = reader(bootstrap, [], Offset::End)?;
    let now = || anyhow::Ok((client.fetch_watermarks(topic, 0, QUERY_MAX)?.1, cpu()?, Instant::now()));
    let (first, threads, began) = now()?;
    sleep_for(time);
    let (last, later, ended) = now()?;
    let seconds = (ended - began).as_secs_f64();
    let cores = later.sum_since(&threads) / 1e9 / seconds;
    Ok(Sample { records_per_second: (last - first) as f64 / seconds, cores, reception: None })
}

/// A `read_committed` consumer of stamped messages. Dropping it stops it.
pub(super) struct Consumer(Arc<Mutex<Received>>);

#[derive(Default)]
struct Received {
    latencies_ms: Vec<f64>,
    markers: u64,
}

impl Consumer {
    /// Follows partition 0 of these topics from the end.
    pub(super) fn start(bootstrap: &str, topics: &[String]) -> Result<Self> {
        let client = reader(bootstrap, topics, Offset::End)?;
        let received = Arc::default();
        let shared = Arc::clone(&received);
        thread::Builder::new().name("bench-consumer".to_owned()).spawn(move || consume(&client, &shared))?;
        Ok(Self(received))
    }

    pub(super) fn sample(&self, cpu: CpuTimes<'_>, time: Duration) -> Result<Sample> {
        let take = || std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let (threads, _, began) = (cpu()?, take(), Instant::now());
        sleep_for(time);
        let Received { mut latencies_ms, markers } = take();
        let seconds = began.elapsed().as_secs_f64();
        let cores = cpu()?.sum_since(&threads) / 1e9 / seconds;
        ensure!(!latencies_ms.is_empty(), "no record arrived");
        latencies_ms.sort_by(f64::total_cmp);
        let quantile = |part: f64| latencies_ms.get((latencies_ms.len() as f64 * part) as usize).context("a quantile");
        let p50_ms = *quantile(0.5)?;
        let p99_ms = *quantile(0.99)?;
        let reception = Some(Reception { p50_ms, p99_ms, markers_per_second: markers as f64 / seconds });
        Ok(Sample { records_per_second: latencies_ms.len() as f64 / seconds, cores, reception })
    }
}

fn consume(client: &BaseConsumer, received: &Arc<Mutex<Received>>) {
    let mut next_offsets = std::collections::HashMap::new();
    while Arc::strong_count(received) > 1 {
        // Poll again after a timeout or an error of a busy broker.
        let Some(Ok(message)) = client.poll(POLL) else { continue };
        let waited = message.payload().and_then(stamp::read).and_then(|at| SystemTime::now().duration_since(at).ok());
        let expected = next_offsets.insert(message.topic().to_owned(), message.offset() + 1);
        let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
        received.latencies_ms.extend(waited.map(|waited| waited.as_secs_f64() * 1e3));
        received.markers += u64::from(expected.is_some_and(|expected| expected < message.offset()));
    }
}
