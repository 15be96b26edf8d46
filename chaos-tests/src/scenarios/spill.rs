//! Kafka is down for many times longer than the buffer lasts, and the connector spills to disk. Nothing is lost or duplicated,
//! even if the owner dies meanwhile. If all nodes die, only messages from that interruption are missing, and are reported.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    harness::{KafkaOptions, let_pass, wait_for},
    invariants::Invariant,
    stage::{CONNECTOR, Stage, StageOptions, wall_ms},
    story::{Facts, Story},
};

#[derive(Debug, Clone, Copy)]
pub(super) enum Spill {
    Outage,
    KillOwner,
    KillAll,
}

/// The smallest buffer allowed.
const BUFFER_BYTES: u64 = 1 << 20;
const OUTAGE_IN_FULL: Duration = Duration::from_secs(300);
/// Maximum age of messages not yet on disk at a kill: half a second, per docs/spill.md. A busy debug build needs longer.
const UNWRITTEN_MS_MAX: u64 = if cfg!(debug_assertions) { 3_000 } else { 500 };
const WAIT_MAX: Duration = Duration::from_secs(120);

impl Story for Spill {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Outage => {
                Facts::new("spill", &[], "Kafka is down for longer than the buffer lasts; 5 minutes with --full")
            }
            Self::KillOwner => {
                Facts::new("spill-kill-owner", &[22], "Kafka is down, the backlog is on disk, kill -9 of the owner")
            }
            Self::KillAll => Facts {
                invariants: Invariant::EXCUSED,
                ..Facts::new("spill-kill-all", &[22], "Kafka is down, the backlog is on disk, kill -9 of all nodes")
            },
        };
        Facts { faults_per_stage: 3, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let connector =
            vec![("twinfeed.buffer.full", "spill".to_owned()), ("twinfeed.buffer.bytes.max", BUFFER_BYTES.to_string())];
        Ok(StageOptions { kafka: KafkaOptions::Own { proxied: false }, connector, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let owner = stage.roles()?.owner;
        let status = |stage: &Stage| stage.cluster.admin.connector(CONNECTOR).ok()?.status;
        stage.fault(&format!("Kafka is killed, then {self:?}"));
        stage.kafka.one()?.stop()?;
        let_pass(stage.scale.pick(Duration::ZERO, OUTAGE_IN_FULL));
        let backlog = wait_for("a backlog on disk", WAIT_MAX, || {
            status(stage).filter(|now| now.spilled_bytes > 3 * BUFFER_BYTES)
        })?;
        let memory = stage.cluster.total("process_resident_memory_bytes")?;
        let victims: Vec<String> = match self {
            Self::Outage => Vec::new(),
            Self::KillOwner => vec![owner],
            Self::KillAll => stage.cluster.nodes.iter().map(|node| node.name.clone()).collect(),
        };
        let killed_at_ms = wall_ms();
        victims.iter().try_for_each(|name| stage.cluster.kill(name))?;
        victims.iter().try_for_each(|name| stage.cluster.start_node(name))?;
        stage.kafka.one()?.restart()?;
        let back_at = Instant::now();
        wait_for("the backlog to be written", WAIT_MAX, || {
            status(stage).filter(|now| now.spilled_bytes == 0 && now.records_committed > 0)
        })?;
        stage.fault_over();
        if matches!(self, Self::KillAll) {
            stage.seen.excused.push((killed_at_ms - UNWRITTEN_MS_MAX, wall_ms()));
        }
        // The excused period could cover much of a short backlog, so also check how much was recovered from disk.
        let events = stage.cluster.admin.events()?;
        let recovered = events.iter().filter(|event| event.kind == "spill.recovered" && event.epoch > backlog.epoch);
        // Take the largest count: a rebalancing move may follow and recover only the remainder.
        let recovered = recovered.filter_map(|event| event.attributes.get("messages")?.parse().ok()).max().unwrap_or(0);
        if !victims.is_empty() && recovered < backlog.unacked_records * 9 / 10 {
            stage.found(format!("only {recovered} of {} messages were recovered from disk", backlog.unacked_records));
        }
        let figures = [
            ("spilled_mb", backlog.spilled_bytes as f64 / 1e6),
            ("memory_mb", memory / 1e6),
            ("drained_ms", back_at.elapsed().as_millis() as f64),
        ];
        stage.seen.figures.extend(figures.map(|(name, figure)| (name.to_owned(), figure.round())));
        Ok(())
    }
}
