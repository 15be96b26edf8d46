//! Misbehaving clients stall or flood all listeners of the nodes, in several ways in turn. The stream and legitimate
//! callers must be barely affected. Every second run uses TLS.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    harness::{Crowd, FeedOptions, Manner, wait_for},
    stage::{Stage, StageOptions},
    story::{Facts, Scale, Story, Unproven},
};

pub(super) struct HostileClients;

const RATE: u64 = 2_000;
const CALLS: [usize; 2] = [100, 1_000];
const GATHERED_WITHIN: Duration = Duration::from_secs(30);
/// Allowed slowdown of legitimate callers, which share two cores with the misbehaving clients.
const SLOWER_MAX: f64 = 2.0;
const SLOWER_BY_MS: f64 = 50.0;
/// Maximum memory growth of a node, for all these connections together.
const GROWTH_MB_MAX: f64 = 64.0;

impl Manner {
    /// Returns the number of clients. A few flooding clients load a node as much as ten thousand silent ones.
    fn clients(self, scale: Scale) -> usize {
        match self {
            Self::Headers | Self::Body => 24,
            _ => scale.pick(2_000, 10_000),
        }
    }
}

const ALL: [Manner; 6] =
    [Manner::Silent, Manner::SlowHandshake, Manner::HalfRequest, Manner::HalfGreeting, Manner::Headers, Manner::Body];

impl Story for HostileClients {
    fn facts(&self) -> Facts {
        let tells = "thousands of clients stall or flood all listeners of all nodes, in several ways in turn";
        let facts = Facts::new("hostile-clients", &[46], tells);
        Facts { silence_ms_max: Some(300), faults_per_stage: 1, needs_all: true, ..facts }
    }

    fn stage(&self, seed: u64) -> Result<StageOptions> {
        let feed = FeedOptions { rate: Some(RATE), ..FeedOptions::default() };
        Ok(StageOptions { feed, protected: seed % 2 == 1, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let usual_ms = p99_of_calls(stage)?;
        let memory =
            |stage: &Stage| Ok::<_, anyhow::Error>(stage.cluster.total("process_resident_memory_bytes")? / 1e6);
        let memory_before = memory(stage)?;
        stage.seen.figures.insert("call_ms_p99".to_owned(), usual_ms);
        for manner in ALL {
            let clients = manner.clients(stage.scale);
            stage.fault(&format!("{clients} clients: {manner:?}"));
            let nodes = &stage.cluster.nodes;
            let listeners = nodes.iter().flat_map(|node| [&node.internal, &node.admin, &node.connect, &node.http]);
            let crowd = Crowd::gather(clients, &listeners.map(String::as_str).collect::<Vec<_>>(), manner)?;
            wait_for("all clients to connect", GATHERED_WITHIN, || (crowd.came() >= clients).then_some(()))
                .context(Unproven)?;
            let ms = p99_of_calls(stage)?;
            let grown = memory(stage)? - memory_before;
            drop(crowd);
            stage.fault_over();
            stage.seen.figures.insert(format!("call_ms_p99_{manner:?}"), ms);
            stage.seen.figures.insert(format!("memory_mb_{manner:?}"), grown.round());
            if ms > SLOWER_MAX * usual_ms + SLOWER_BY_MS {
                stage.found(format!(
                    "legitimate calls take {ms:.0} ms with {manner:?} clients, {usual_ms:.0} ms without"
                ));
            }
            if grown > GROWTH_MB_MAX * stage.cluster.nodes.len() as f64 {
                stage.found(format!("the nodes have grown by {grown:.0} MB with {manner:?} clients"));
            }
        }
        Ok(())
    }
}

/// Measures the p99 latency of status calls, each on a new connection, cycling through the nodes.
fn p99_of_calls(stage: &Stage) -> Result<f64> {
    let callers: Vec<_> =
        stage.cluster.nodes.iter().map(|node| stage.cluster.admin.alone_at(&node.admin)).collect::<Result<_>>()?;
    let mut took = Vec::new();
    for caller in callers.iter().cycle().take(stage.scale.pick(CALLS[0], CALLS[1])) {
        let began = Instant::now();
        caller.status()?;
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }
    took.sort_by(f64::total_cmp);
    Ok(took[took.len() * 99 / 100])
}
