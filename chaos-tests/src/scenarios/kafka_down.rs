//! Kafka is killed or paused for longer than the transaction timeout (10 s). Both nodes keep reading and buffering. The
//! stream must not move, since no other node could do better. Nothing is lost or duplicated, the backlog is written
//! within 30 s after Kafka returns, and the event log is not flooded.
//! `TWINFEED_OUTAGE_S` sets the duration, such as 60 for the full test of the fault matrix.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};
use twinfeed_proto::admin::ConnectorState;

use crate::{
    broker::Broker,
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{KafkaOptions, sleep_for, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KafkaDown {
    Killed,
    Frozen,
}

const OUTAGE_MS: std::ops::RangeInclusive<u64> = 11_000..=15_000;
const DRAINED_MAX: Duration = Duration::from_secs(30);
/// Maximum number of events per outage: interruption, failure, recovery, and state changes of owner and standby.
const EVENTS_MAX: usize = 25;
/// A quarter of a second of the feed, which is always in flight.
const WAITING_MAX: u64 = 1_250;

impl Scenario for KafkaDown {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Killed => {
                ScenarioInfo::new("kafka-killed", &[22], "kill -9 of the only broker, restarted after 11 to 15 s")
            }
            Self::Frozen => ScenarioInfo::new("kafka-frozen", &[22], "SIGSTOP of the only broker for 11 to 15 s"),
        };
        // An owner that is starved of CPU when Kafka resumes is rightly replaced.
        ScenarioInfo { faults_per_stage: 3, needs_all: *self == Self::Frozen, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { kafka: KafkaOptions::Own { proxied: false }, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let outage = outage(random);
        let before = fixture.roles()?;
        let events_before = fixture.cluster.admin.events()?.len();
        fixture.fault(&format!("Kafka {self:?} for {} ms", outage.as_millis()));
        self.take_away(fixture.kafka.one()?, outage)?;
        let back_at = Instant::now();
        let drained = wait_for("the backlog to be written", DRAINED_MAX * 2, || {
            let status = fixture.cluster.admin.connector(CONNECTOR).ok()?.status?;
            let running = status.state() == ConnectorState::Running;
            (running && status.unacked_records < WAITING_MAX && status.records_per_second > 0.0).then_some(status)
        })?;
        let took = back_at.elapsed();
        let worst = fixture.seen.figures.entry("drained_ms_max".to_owned()).or_default();
        *worst = worst.max(took.as_millis() as f64);
        if took > DRAINED_MAX {
            fixture.add_finding(format!("the backlog was written only {took:?} after Kafka returned"));
        }
        if drained.owner != before.owner {
            fixture.add_finding(format!(
                "the stream moved from {} to {} while Kafka was down",
                before.owner, drained.owner
            ));
        }
        let events = fixture.cluster.admin.events()?;
        let new = events.get(events_before..).unwrap_or_default();
        if new.len() > EVENTS_MAX {
            fixture.add_finding(format!("{} events in one outage, more than {EVENTS_MAX}", new.len()));
        }
        if let Some(gap) = new.iter().find(|event| event.kind == "gap") {
            fixture.add_finding(format!("a gap although the buffer was large enough: {gap}"));
        }
        Ok(())
    }
}

impl KafkaDown {
    /// Causes the outage and returns when it is over.
    fn take_away(self, broker: &mut Broker, outage: Duration) -> Result<()> {
        match self {
            Self::Killed => broker.stop()?,
            Self::Frozen => broker.pause()?,
        }
        sleep_for(outage);
        match self {
            Self::Killed => broker.restart()?,
            Self::Frozen => broker.resume()?,
        }
        Ok(())
    }
}

fn outage(random: &mut StdRng) -> Duration {
    let asked = std::env::var("TWINFEED_OUTAGE_S").ok().and_then(|seconds| seconds.parse().ok());
    let drawn = Duration::from_millis(random.random_range(OUTAGE_MS));
    asked.map_or(drawn, Duration::from_secs)
}
