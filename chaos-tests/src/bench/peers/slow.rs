//! The loads that most clusters carry: many slow streams, or none. They take long to start, so the samples of one
//! producer follow each other.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{
    SAMPLE_TIME,
    observer::{Consumer, Sample},
    subject::Subject,
    workload::{WARM_UP, Workload},
};
use crate::{
    bench::{baseline::PacedLoop, report_progress, topics::Topics},
    harness::sleep_for,
};

/// Messages per second and stream.
pub(in crate::bench) const RATE: u64 = 20;
/// Each stream has a topic of its own.
pub(in crate::bench) const STREAMS: usize = 100;
pub(in crate::bench) const MANY_STREAMS: usize = 1_000;
pub(in crate::bench) const MANY_STREAMS_TOPICS: usize = 20;
/// Below cluster version 4, Twinfeed merges slow writers in two steps, each after ten seconds.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// The bare loops are one for each node, with the commit interval that was best for their latency.
const BARE_LOOPS: usize = 3;
const BARE_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_TIME: Duration = Duration::from_secs(2);

/// Measures the streams that have a topic each, with a consumer: as soon as they are healthy, and again when they have settled.
pub(in crate::bench) fn topic_each(
    name: &str,
    subject: &dyn Subject,
    bootstrap: &str,
    samples: usize,
) -> [Vec<Option<Sample>>; 2] {
    let what = format!("{name}, {STREAMS} streams");
    let Some(workload) = report_progress(&what, Workload::start(subject, bootstrap, STREAMS, RATE)) else {
        return [vec![None], vec![None]];
    };
    [Duration::ZERO, SETTLE_TIME].map(|pause| {
        sleep_for(pause);
        reported(&what, workload.consume(samples, SAMPLE_TIME))
    })
}

/// Measures the streams that share their topics. A consumer of them would saturate a small machine.
pub(in crate::bench) fn shared_topics(
    name: &str,
    subject: &dyn Subject,
    bootstrap: &str,
    samples: usize,
) -> Vec<Option<Sample>> {
    let workload = Workload::start_on(subject, bootstrap, MANY_STREAMS, MANY_STREAMS_TOPICS, RATE);
    let samples = workload.map(|workload| {
        // A saturated machine may never get there. Its CPU time is still of interest.
        report_progress(&format!("{name}, all redundant"), workload.wait_until_healthy(2 * SETTLE_TIME));
        sleep_for(SETTLE_TIME);
        (0..samples).map(|_| workload.count(SAMPLE_TIME)).collect()
    });
    reported(&format!("{name}, {MANY_STREAMS} streams"), samples)
}

/// Measures bare loops that write what [`topic_each`] does.
pub(super) fn bare_loops(bootstrap: &str, samples: usize) -> Vec<Option<Sample>> {
    let measure = || {
        let topics = Topics::create(bootstrap, STREAMS)?;
        let start = |topics: &[String]| PacedLoop::start(bootstrap, topics, RATE * topics.len() as u64, BARE_INTERVAL);
        let loops: Vec<_> = topics.names.chunks(STREAMS.div_ceil(BARE_LOOPS)).map(start).collect::<Result<_>>()?;
        let consumer = Consumer::start(bootstrap, &topics.names)?;
        sleep_for(WARM_UP + SAMPLE_TIME);
        let threads = || loops.iter().map(PacedLoop::threads).collect();
        let samples = (0..samples).map(|_| consumer.sample(&threads, SAMPLE_TIME)).collect();
        loops.into_iter().try_for_each(PacedLoop::stop).map(|()| samples)
    };
    reported(&format!("bare loops, {STREAMS} topics"), measure())
}

/// Returns the percentage of one core that a subject without connectors uses.
pub(in crate::bench) fn idle_percent(subject: &dyn Subject) -> Option<f64> {
    let (before, began) = (subject.threads().ok()?, Instant::now());
    sleep_for(IDLE_TIME);
    Some(100.0 * subject.threads().ok()?.sum_since(&before) / began.elapsed().as_nanos() as f64)
}

fn reported(what: &str, samples: Result<Vec<Result<Sample>>>) -> Vec<Option<Sample>> {
    samples.unwrap_or_else(|error| vec![Err(error)]).into_iter().map(|sample| report_progress(what, sample)).collect()
}
