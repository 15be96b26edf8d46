//! Measurements without a fault: the latency from reading a frame to its commit, and the throughput of one dual stream,
//! with broker, feed and three nodes on one machine.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{Distribution, FeedOptions, exposition, sleep_for},
    scenario::{Scenario, ScenarioInfo},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoFault {
    /// At the requested rate, with repeated messages.
    Latency,
    /// Unique messages only. Vary `--rate` to find the maximum.
    Throughput,
}

const MEASURED: Duration = Duration::from_secs(20);
/// Status poll interval. Each poll costs a Raft round on the processors being measured.
const ASKED_EVERY: Duration = Duration::from_secs(1);
pub(super) const LATENCY: &str = "twinfeed_end_to_end_latency_seconds";

impl Scenario for NoFault {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Latency => ScenarioInfo::new("latency", &[], "no fault: latency from read to commit"),
            Self::Throughput => ScenarioInfo::new("throughput", &[], "no fault: unique messages per second"),
        };
        ScenarioInfo { faults_per_stage: 1, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let feed = match self {
            Self::Latency => FeedOptions::default(),
            Self::Throughput => FeedOptions { repeats: 0.0, ..FeedOptions::default() },
        };
        Ok(FixtureOptions { feed, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        fixture.fault("none");
        // Measure from here on, to exclude the cost of start-up.
        let audience = (*self == Self::Latency).then(|| fixture.start_consumer()).transpose()?;
        let before = latency(fixture)?;
        let since = Instant::now();
        let mut best: f64 = 0.0;
        while since.elapsed() < MEASURED {
            sleep_for(ASKED_EVERY);
            let status = fixture.cluster.admin.connector(CONNECTOR)?.status;
            best = best.max(status.map_or(0.0, |status| status.records_per_second));
        }
        let measured = latency(fixture)?.since(&before);
        let quantiles = [("latency_p50_ms", 0.5), ("latency_p99_ms", 0.99)];
        let figures = quantiles.into_iter().filter_map(|(name, q)| Some((name, measured.quantile_ms(q)?)));
        let figures = figures.chain([("records_per_second_max", best)]);
        fixture.seen.figures.extend(figures.map(|(name, figure)| (name.to_owned(), figure)));
        if let Some(audience) = audience {
            fixture.seen.figures.extend(audience.stop()?.latencies());
        }
        Ok(())
    }
}

/// Returns the cumulative latency histogram, from frame read to commit, summed over all nodes.
pub(super) fn latency(fixture: &Fixture) -> Result<Distribution> {
    let mut distribution = Distribution::default();
    for node in &fixture.cluster.nodes {
        distribution.add(&exposition(&node.http)?, LATENCY);
    }
    Ok(distribution)
}
