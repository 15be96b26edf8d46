//! Measurements without a fault: the latency from reading a frame to its commit, and the throughput of one dual stream,
//! with broker, feed and three nodes on one machine.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    harness::{Distribution, FeedOptions, exposition, let_pass},
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Calm {
    /// At the requested rate, with repeated messages.
    Latency,
    /// Unique messages only. Vary `--rate` to find the maximum.
    Throughput,
}

const MEASURED: Duration = Duration::from_secs(20);
/// Status poll interval. Each poll costs a Raft round on the processors being measured.
const ASKED_EVERY: Duration = Duration::from_secs(1);
pub(super) const LATENCY: &str = "twinfeed_end_to_end_latency_seconds";

impl Story for Calm {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Latency => Facts::new("latency", &[], "no fault: latency from read to commit"),
            Self::Throughput => Facts::new("throughput", &[], "no fault: unique messages per second"),
        };
        Facts { faults_per_stage: 1, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let feed = match self {
            Self::Latency => FeedOptions::default(),
            Self::Throughput => FeedOptions { repeats: 0.0, ..FeedOptions::default() },
        };
        Ok(StageOptions { feed, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        stage.fault("none");
        // Measure from here on, to exclude the cost of start-up.
        let audience = (*self == Self::Latency).then(|| stage.audience()).transpose()?;
        let before = latency(stage)?;
        let since = Instant::now();
        let mut best: f64 = 0.0;
        while since.elapsed() < MEASURED {
            let_pass(ASKED_EVERY);
            let status = stage.cluster.admin.connector(CONNECTOR)?.status;
            best = best.max(status.map_or(0.0, |status| status.records_per_second));
        }
        let measured = latency(stage)?.since(&before);
        let quantiles = [("latency_p50_ms", 0.5), ("latency_p99_ms", 0.99)];
        let figures = quantiles.into_iter().filter_map(|(name, q)| Some((name, measured.quantile_ms(q)?)));
        let figures = figures.chain([("records_per_second_max", best)]);
        stage.seen.figures.extend(figures.map(|(name, figure)| (name.to_owned(), figure)));
        if let Some(audience) = audience {
            stage.seen.figures.extend(audience.leave()?.latencies());
        }
        Ok(())
    }
}

/// Returns the cumulative latency histogram, from frame read to commit, summed over all nodes.
pub(super) fn latency(stage: &Stage) -> Result<Distribution> {
    let mut distribution = Distribution::default();
    for node in &stage.cluster.nodes {
        distribution.add(&exposition(&node.http)?, LATENCY);
    }
    Ok(distribution)
}
