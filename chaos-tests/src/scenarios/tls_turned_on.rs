//! TLS and tokens are enabled in a running cluster, following docs/security.md: every node is restarted with `optional`, then
//! with `required`. Then the CA and all certificates are rotated without a restart. The topic is barely affected.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use rand::rngs::StdRng;

use super::rolling_restart::restart_all;
use crate::{
    harness::{Tls, wait_for},
    stage::{CONNECTOR, Stage},
    story::{Facts, Story},
};

pub(super) struct TlsTurnedOn;

/// A node checks its certificate files every second.
const TAKEN_WITHIN: Duration = Duration::from_secs(15);
/// The three steps that rotate the CA and all certificates signed by it.
const EXCHANGE: [&[&str]; 3] = [&["rotate"], &["renew"], &["rotate", "--finish"]];

impl Story for TlsTurnedOn {
    fn facts(&self) -> Facts {
        let tells = "TLS and tokens are enabled in a running cluster, then the CA and certificates are rotated";
        Facts { silence_ms_max: Some(300), faults_per_stage: 1, ..Facts::new("tls-turned-on", &[36], tells) }
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        for tls in [Tls::Optional, Tls::Required] {
            stage.cluster.protect(tls)?;
            restart_all(stage, random)?;
        }
        let keys = stage.cluster.protect(Tls::Required)?.clone();
        for step in EXCHANGE {
            stage.fault(&format!("twinfeed tls {}", step.join(" ")));
            let since_ms = now_ms();
            keys.tls(step)?;
            wait_for("all nodes to load their new certificates", TAKEN_WITHIN, || {
                all_took(stage, since_ms).then_some(())
            })?;
        }
        // Existing connections survive the rotation, so only a restart proves that the new certificates work.
        restart_all(stage, random)?;
        stage.cluster.wait_redundant(CONNECTOR)?;
        Ok(())
    }
}

fn all_took(stage: &Stage, since_ms: u64) -> bool {
    let events = stage.cluster.admin.events().unwrap_or_default();
    let took = |name: &str| {
        events.iter().any(|event| event.kind == "certificate.taken" && event.node == name && event.at_ms >= since_ms)
    };
    stage.cluster.nodes.iter().all(|node| took(&node.name))
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
