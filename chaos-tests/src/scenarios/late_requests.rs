//! A protocol-aware proxy delays or duplicates a Kafka request, or drops its response: Produce, EndTxn or InitProducerId.
//! A delayed request is delivered even after its sender has timed out and retried, which can commit an abandoned
//! transaction. Nothing may be lost or duplicated.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{
        KafkaOptions,
        kafka_proxy::{Api, RequestFault},
        wait_for,
    },
    scenario::{Scenario, ScenarioInfo, Unproven},
};

/// The affected request type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LateRequests {
    Produce,
    EndTxn,
    /// Sent in a takeover, which the scenario causes by moving the stream.
    InitProducerId,
}

/// Ranges from below an internal retry (0.5 s) to above the client's request timeout (5 s).
const HELD_MS: std::ops::RangeInclusive<u64> = 100..=8_000;
const COPY_AFTER_MS: std::ops::RangeInclusive<u64> = 0..=2_000;
const PROVEN_MAX: Duration = Duration::from_secs(30);

impl Scenario for LateRequests {
    fn facts(&self) -> ScenarioInfo {
        let (name, description) = match self {
            Self::Produce => ("late-produce", "Produce is delayed, duplicated or not answered"),
            Self::EndTxn => ("late-end-txn", "EndTxn is delayed, duplicated or not answered"),
            Self::InitProducerId => {
                ("late-init", "a new owner's InitProducerId is delayed, duplicated or not answered")
            }
        };
        ScenarioInfo::new(name, &[21], description)
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { kafka: KafkaOptions::Own { proxied: true }, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let api = match self {
            Self::Produce => Api::Produce,
            Self::EndTxn => Api::EndTxn,
            Self::InitProducerId => Api::InitProducerId,
        };
        let action = match random.random_range(0..4) {
            0 | 1 => RequestFault::Hold(Duration::from_millis(random.random_range(HELD_MS))),
            2 => RequestFault::LoseResponse,
            _ => RequestFault::Duplicate(Duration::from_millis(random.random_range(COPY_AFTER_MS))),
        };
        let touched = fixture.kafka.proxies[0].touched();
        let late = fixture.kafka.proxies[0].late();
        fixture.fault(&format!("{api:?}: {action:?}"));
        match self {
            Self::Produce => fixture.kafka.proxies[0].set_in_transaction(0, action),
            Self::EndTxn | Self::InitProducerId => fixture.kafka.proxies[0].set(api, action, 1),
        }
        if *self == Self::InitProducerId {
            // The call may fail, since a slow takeover is abandoned and retried. The invariants check the outcome.
            drop(fixture.cluster.admin.failover(CONNECTOR, ""));
        }
        let proxy = &fixture.kafka.proxies[0];
        wait_for("the request", PROVEN_MAX, || (proxy.touched() > touched).then_some(())).context(Unproven)?;
        if action != RequestFault::LoseResponse {
            wait_for("the broker's answer to the late request", PROVEN_MAX, || (proxy.late() > late).then_some(()))
                .context(Unproven)?;
        }
        Ok(())
    }
}
