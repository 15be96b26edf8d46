//! Twinfeed beside its peers on one broker: a bare librdkafka loop, and Kafka Connect in its exactly-once mode. They take
//! turns in each round, and all are measured in the same way, from outside.

mod chart;
pub(super) mod coverage;
mod observer;
mod requests;
pub(super) mod slow;
mod subject;
mod summary;
mod workload;

use std::time::Duration;

use anyhow::Result;

pub(super) use self::observer::Sample;
use self::{
    observer::Consumer,
    requests::KafkaUse,
    subject::Subject,
    workload::{WARM_UP, Workload},
};
use super::{
    BUSY_RATE, COMMIT_EVERY, TRIES_MAX, TYPICAL_RATE, USUAL_BYTES,
    baseline::{self, PacedLoop},
    report_progress, search,
    table::Table,
    topics::Topics,
};
use crate::harness::sleep_for;

const SAMPLE_TIME: Duration = Duration::from_secs(4);
const TRY_TIME: Duration = Duration::from_secs(2);
/// The commit interval of the saturated bare loop, about that of a saturated writer.
const SATURATED_INTERVAL: Duration = Duration::from_millis(30);

/// A part of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// One stream of 5,000 messages a second
    Typical,
    /// One stream of 80,000 messages a second
    Busy,
    /// The highest rate of one stream
    Highest,
    /// 100 slow streams with a topic each, and no stream
    Many,
    /// Requests and connections to Kafka
    Requests,
    /// Fingerprint modes and transforms, in isolation
    Transforms,
    /// Kafka Connect in each of the other parts
    Connect,
}

/// The samples of one producer, by round; `None` where it failed or did not sustain the load.
#[derive(Debug, Default)]
struct Results {
    typical: Vec<Option<Sample>>,
    busy: Vec<Option<Sample>>,
    highest: Vec<Option<f64>>,
    many: Vec<Option<Sample>>,
    /// The same streams just after their start.
    many_new: Vec<Option<Sample>>,
    idle_percent: Vec<Option<f64>>,
    kafka: Option<KafkaUse>,
}

#[derive(Debug, Default)]
struct Comparison {
    twinfeed: Results,
    /// At the typical rate it commits continuously. Its busy samples are those at its highest rate.
    bare: Results,
    /// The bare loop at the typical rate, committing as often as Twinfeed did in that round.
    bare_paced: Vec<Option<Sample>>,
    connect: Results,
}

/// Returns the figures, and a chart in SVG that is right only if all parts were measured.
pub(super) fn compare(parts: &[Part], rounds: usize) -> Result<(Table, String)> {
    let bootstrap = super::broker::warm()?;
    let mut all = Comparison::default();
    let twinfeed = subject::twinfeed(bootstrap)?;
    let connect = parts.contains(&Part::Connect).then(|| subject::connect(bootstrap)).transpose()?;
    // The JVMs compile their hot paths.
    for subject in std::iter::once(&twinfeed).chain(&connect) {
        drop(Workload::start(&**subject, bootstrap, 1, BUSY_RATE / 2)?.count(SAMPLE_TIME));
    }
    for _ in 0..rounds {
        all.twinfeed.add_round("Twinfeed", &*twinfeed, bootstrap, parts);
        all.add_bare_round(bootstrap, parts);
        if let Some(connect) = &connect {
            all.connect.add_round("Connect", &**connect, bootstrap, parts);
        }
    }
    if parts.contains(&Part::Many) {
        all.twinfeed.idle_percent = (0..rounds).map(|_| slow::idle_percent(&*twinfeed)).collect();
        [all.twinfeed.many_new, all.twinfeed.many] = slow::topic_each("Twinfeed", &*twinfeed, bootstrap, rounds);
        all.bare.many = slow::bare_loops(bootstrap, rounds);
        if let Some(connect) = &connect {
            [all.connect.many_new, all.connect.many] = slow::topic_each("Connect", &**connect, bootstrap, rounds);
        }
    }
    drop(twinfeed);
    let has_connect = connect.map(drop).is_some();
    if parts.contains(&Part::Requests) {
        all.twinfeed.kafka = report_progress("Twinfeed, requests", requests::measure(subject::twinfeed));
        if has_connect {
            all.connect.kafka = report_progress("Connect, requests", requests::measure(subject::connect));
        }
    }
    Ok((summary::table(&all), summary::chart(&all)))
}

impl Results {
    fn add_round(&mut self, name: &str, subject: &dyn Subject, bootstrap: &str, parts: &[Part]) {
        let start = |rate| Workload::start(subject, bootstrap, 1, rate);
        let count =
            |rate, time| report_progress(&format!("{name}, {rate}/s"), start(rate).and_then(|it| it.count(time)));
        if parts.contains(&Part::Typical) {
            let sample = start(TYPICAL_RATE).and_then(|workload| workload.consume(1, SAMPLE_TIME)?.remove(0));
            self.typical.push(report_progress(&format!("{name}, {TYPICAL_RATE}/s"), sample));
        }
        if parts.contains(&Part::Busy) {
            self.busy.push(count(BUSY_RATE, SAMPLE_TIME));
        }
        if parts.contains(&Part::Highest) {
            let try_rate = |rate| count(rate, TRY_TIME).map(|_| rate as f64);
            let highest = match self.highest.iter().rev().flatten().next() {
                Some(before) => search::highest_near(*before, TRIES_MAX, try_rate),
                None => search::highest(3.0 * BUSY_RATE as f64, TRIES_MAX + 1, try_rate),
            };
            self.highest.push(highest);
        }
    }
}

impl Comparison {
    fn add_bare_round(&mut self, bootstrap: &str, parts: &[Part]) {
        if parts.contains(&Part::Typical) {
            let reception = self.twinfeed.typical.last().and_then(|sample| sample.as_ref()?.reception);
            let interval =
                reception.map_or(COMMIT_EVERY, |it| Duration::from_secs_f64(1.0 / it.markers_per_second.max(1.0)));
            self.bare.typical.push(report_progress("bare loop", paced(bootstrap, Duration::ZERO)));
            self.bare_paced
                .push(report_progress(&format!("bare loop, every {interval:.1?}"), paced(bootstrap, interval)));
        }
        if parts.contains(&Part::Busy) || parts.contains(&Part::Highest) {
            let sample = report_progress("bare loop, saturated", saturated(bootstrap)).flatten();
            self.bare.highest.push(sample.map(|sample| sample.records_per_second));
            self.bare.busy.push(sample);
        }
    }
}

fn paced(bootstrap: &str, interval: Duration) -> Result<Sample> {
    let topics = Topics::create(bootstrap, 1)?;
    let paced = PacedLoop::start(bootstrap, &topics.names, TYPICAL_RATE, interval)?;
    let consumer = Consumer::start(bootstrap, &topics.names)?;
    sleep_for(WARM_UP);
    let sample = consumer.sample(&|| paced.threads(), SAMPLE_TIME);
    paced.stop().and(sample)
}

fn saturated(bootstrap: &str) -> Result<Option<Sample>> {
    let topics = Topics::create(bootstrap, 1)?;
    let bare = baseline::produce(bootstrap, &topics.names[0], USUAL_BYTES, Some(SATURATED_INTERVAL))?;
    Ok(bare.per_second.zip(bare.cpu_us).map(|(rate, us)| Sample {
        records_per_second: rate.median,
        cores: rate.median * us.median / 1e6,
        reception: None,
    }))
}
