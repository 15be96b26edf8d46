//! Kafka is down for many times longer than the buffer lasts, and the connector spills to disk. Nothing is lost or duplicated,
//! even if the owner dies meanwhile. If all nodes die, only messages from that interruption are missing, and are reported.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions, wall_ms},
    harness::{KafkaOptions, sleep_for, wait_for},
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo},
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
/// Maximum age of messages not yet on disk at a kill: half a second, per docs/kafka.md. A busy debug build needs longer.
const UNWRITTEN_MS_MAX: u64 = if cfg!(debug_assertions) { 3_000 } else { 500 };
const WAIT_MAX: Duration = Duration::from_secs(120);

impl Scenario for Spill {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Outage => {
                ScenarioInfo::new("spill", &[], "Kafka is down for longer than the buffer lasts; 5 minutes with --full")
            }
            Self::KillOwner => ScenarioInfo::new(
                "spill-kill-owner",
                &[22],
                "Kafka is down, the backlog is on disk, kill -9 of the owner",
            ),
            Self::KillAll => ScenarioInfo {
                invariants: Invariant::EXCUSED,
                ..ScenarioInfo::new(
                    "spill-kill-all",
                    &[22],
                    "Kafka is down, the backlog is on disk, kill -9 of all nodes",
                )
            },
        };
        ScenarioInfo { faults_per_stage: 3, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let connector =
            vec![("twinfeed.buffer.full", "spill".to_owned()), ("twinfeed.buffer.bytes.max", BUFFER_BYTES.to_string())];
        Ok(FixtureOptions { kafka: KafkaOptions::Own { proxied: false }, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let owner = fixture.roles()?.owner;
        let status = |fixture: &Fixture| fixture.cluster.admin.connector(CONNECTOR).ok()?.status;
        fixture.fault(&format!("Kafka is killed, then {self:?}"));
        fixture.kafka.one()?.stop()?;
        sleep_for(fixture.scale.pick(Duration::ZERO, OUTAGE_IN_FULL));
        let backlog = wait_for("a backlog on disk", WAIT_MAX, || {
            status(fixture).filter(|now| now.spilled_bytes > 3 * BUFFER_BYTES)
        })?;
        let memory = fixture.cluster.total("process_resident_memory_bytes")?;
        let victims: Vec<String> = match self {
            Self::Outage => Vec::new(),
            Self::KillOwner => vec![owner],
            Self::KillAll => fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect(),
        };
        let killed_at_ms = wall_ms();
        victims.iter().try_for_each(|name| fixture.cluster.kill(name))?;
        victims.iter().try_for_each(|name| fixture.cluster.start_node(name))?;
        fixture.kafka.one()?.restart()?;
        let back_at = Instant::now();
        wait_for("the backlog to be written", WAIT_MAX, || {
            status(fixture).filter(|now| now.spilled_bytes == 0 && now.records_committed > 0)
        })?;
        fixture.fault_over();
        if matches!(self, Self::KillAll) {
            fixture.seen.excused.push((killed_at_ms - UNWRITTEN_MS_MAX, wall_ms()));
        }
        // The excused period could cover much of a short backlog, so also check how much was recovered from disk.
        let events = fixture.cluster.admin.events()?;
        let recovered = events.iter().filter(|event| event.kind == "spill.recovered" && event.epoch > backlog.epoch);
        // Take the largest count: a rebalancing move may follow and recover only the remainder.
        let recovered = recovered.filter_map(|event| event.attributes.get("messages")?.parse().ok()).max().unwrap_or(0);
        if !victims.is_empty() && recovered < backlog.unacked_records * 9 / 10 {
            fixture.add_finding(format!(
                "only {recovered} of {} messages were recovered from disk",
                backlog.unacked_records
            ));
        }
        let figures = [
            ("spilled_mb", backlog.spilled_bytes as f64 / 1e6),
            ("memory_mb", memory / 1e6),
            ("drained_ms", back_at.elapsed().as_millis() as f64),
        ];
        fixture.seen.figures.extend(figures.map(|(name, figure)| (name.to_owned(), figure.round())));
        Ok(())
    }
}
