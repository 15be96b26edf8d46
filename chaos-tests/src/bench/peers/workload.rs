//! Runs one workload on Twinfeed or Kafka Connect: creates its topics, feed and connectors, measures, and removes them.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{
    observer::{Consumer, Sample, count},
    subject::{Connector, Subject},
};
use crate::{
    bench::{
        USUAL_BYTES,
        feed::{FeedLoad, StampedFeed},
        rig::KEPT_MIN,
        topics::Topics,
    },
    harness::{sleep_for, wait_for},
};

/// Timeout for connectors to become healthy: this, and the second for each of them.
const START_MAX: Duration = Duration::from_secs(10);
const START_MAX_EACH: Duration = Duration::from_secs(2);
pub(super) const WARM_UP: Duration = Duration::from_millis(1_500);
/// A subject has stopped its connectors once it uses fewer cores than this for this long.
const QUIET_CORES: f64 = 0.15;
const QUIET_TIME: Duration = Duration::from_millis(300);
const STOP_MAX: Duration = Duration::from_secs(30);

/// Running connectors. Dropping it removes them.
pub(super) struct Workload<'a> {
    subject: &'a dyn Subject,
    bootstrap: &'a str,
    /// Messages per second in all topics.
    rate: u64,
    connectors: Vec<Connector>,
    // The feed stops first, so that the connectors have little left to write.
    feed: Option<StampedFeed>,
    topics: Topics<'a>,
}

impl<'a> Workload<'a> {
    /// Returns once all connectors are healthy. `bootstrap` is the address for topics and measurements.
    pub(super) fn start(subject: &'a dyn Subject, bootstrap: &'a str, streams: usize, rate: u64) -> Result<Self> {
        let workload = Self::start_on(subject, bootstrap, streams, streams, rate)?;
        workload.wait_until_healthy(START_MAX + START_MAX_EACH * streams as u32)?;
        Ok(workload)
    }

    /// Spreads the streams evenly over this many topics, and returns once the connectors are created.
    pub(super) fn start_on(
        subject: &'a dyn Subject,
        bootstrap: &'a str,
        streams: usize,
        topics: usize,
        rate: u64,
    ) -> Result<Self> {
        let topics = Topics::create(bootstrap, topics)?;
        let load = FeedLoad { streams, rate, size_bytes: USUAL_BYTES, subscribers: subject.subscriptions() };
        let feed = StampedFeed::start(load)?;
        let connector = |(stream, topic): (usize, &String)| Connector {
            name: format!("{topic}-{stream}"),
            topic: topic.clone(),
            url: feed.url(stream),
        };
        let connectors = (0..streams).zip(topics.names.iter().cycle()).map(connector).collect();
        let workload = Self { subject, bootstrap, rate: rate * streams as u64, connectors, feed: Some(feed), topics };
        subject.create(&workload.connectors)?;
        Ok(workload)
    }

    /// Takes this many samples with a consumer. Each is valid or not by itself.
    pub(super) fn consume(&self, samples: usize, time: Duration) -> Result<Vec<Result<Sample>>> {
        let consumer = Consumer::start(self.bootstrap, &self.topics.names)?;
        sleep_for(WARM_UP);
        Ok((0..samples).map(|_| self.sustained(consumer.sample(&|| self.subject.threads(), time)?)).collect())
    }

    pub(super) fn wait_until_healthy(&self, timeout: Duration) -> Result<()> {
        wait_for("healthy connectors", timeout, || {
            // The status of many streams is expensive.
            sleep_for(Duration::from_millis(100 + 2 * self.connectors.len() as u64));
            self.subject.is_healthy().then_some(())
        })
    }

    /// Takes a sample without a consumer. The first topic stands for all.
    pub(super) fn count(&self, time: Duration) -> Result<Sample> {
        sleep_for(WARM_UP);
        let sample = count(self.bootstrap, &self.topics.names[0], &|| self.subject.threads(), time)?;
        let records_per_second = sample.records_per_second * self.topics.names.len() as f64;
        self.sustained(Sample { records_per_second, ..sample })
    }

    fn sustained(&self, sample: Sample) -> Result<Sample> {
        let part = sample.records_per_second / self.rate as f64;
        ensure!(part >= KEPT_MIN, "{:.0} % of {} messages a second arrived in time", part * 100.0, self.rate);
        ensure!(self.subject.is_healthy(), "a connector is no longer healthy at {} messages a second", self.rate);
        Ok(sample)
    }
}

impl Drop for Workload<'_> {
    fn drop(&mut self) {
        self.feed = None;
        for Connector { name: connector, .. } in &self.connectors {
            if let Err(error) = self.subject.delete(connector) {
                eprintln!("cannot delete connector {connector}: {error:#}");
            }
        }
        // The next measurement must not pay for this one's backlog.
        let is_quiet = || {
            let before = self.subject.threads().ok()?;
            sleep_for(QUIET_TIME);
            let ns = self.subject.threads().ok()?.sum_since(&before);
            (ns < QUIET_CORES * QUIET_TIME.as_nanos() as f64).then_some(())
        };
        if let Err(error) = wait_for("deleted connectors to stop", STOP_MAX, is_quiet) {
            eprintln!("{error:#}");
        }
    }
}
