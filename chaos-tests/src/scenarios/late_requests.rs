//! A protocol-aware proxy delays or duplicates a Kafka request, or drops its response: Produce, EndTxn or InitProducerId.
//! A delayed request is delivered even after its sender has timed out and retried, which can commit an abandoned
//! transaction. Nothing may be lost or duplicated.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::{
        KafkaOptions,
        kafka_proxy::{Action, Api},
        wait_for,
    },
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story, Unproven},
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

impl Story for LateRequests {
    fn facts(&self) -> Facts {
        let (name, tells) = match self {
            Self::Produce => ("late-produce", "Produce is delayed, duplicated or not answered"),
            Self::EndTxn => ("late-end-txn", "EndTxn is delayed, duplicated or not answered"),
            Self::InitProducerId => {
                ("late-init", "a new owner's InitProducerId is delayed, duplicated or not answered")
            }
        };
        Facts::new(name, &[21], tells)
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(StageOptions { kafka: KafkaOptions::Own { proxied: true }, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let api = match self {
            Self::Produce => Api::Produce,
            Self::EndTxn => Api::EndTxn,
            Self::InitProducerId => Api::InitProducerId,
        };
        let action = match random.random_range(0..4) {
            0 | 1 => Action::Hold(Duration::from_millis(random.random_range(HELD_MS))),
            2 => Action::LoseResponse,
            _ => Action::Duplicate(Duration::from_millis(random.random_range(COPY_AFTER_MS))),
        };
        let (touched, late) = (stage.kafka.proxies[0].touched(), stage.kafka.proxies[0].late());
        stage.fault(&format!("{api:?}: {action:?}"));
        stage.kafka.proxies[0].set(api, action, 1);
        if *self == Self::InitProducerId {
            // The call may fail, since a slow takeover is abandoned and retried. The invariants check the outcome.
            drop(stage.cluster.admin.failover(CONNECTOR, ""));
        }
        let proxy = &stage.kafka.proxies[0];
        wait_for("the request", PROVEN_MAX, || (proxy.touched() > touched).then_some(())).context(Unproven)?;
        if action != Action::LoseResponse {
            wait_for("the broker's answer to the late request", PROVEN_MAX, || (proxy.late() > late).then_some(()))
                .context(Unproven)?;
        }
        Ok(())
    }
}
