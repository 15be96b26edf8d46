//! TLS and tokens are enabled in a running cluster, following docs/security.md: every node is restarted with `optional`, then
//! with `required`. Then the CA and all certificates are rotated without a restart. The topic is barely affected.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use rand::rngs::StdRng;

use super::rolling_restart::restart_all;
use crate::{
    fixture::{CONNECTOR, Fixture},
    harness::{Tls, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct TlsTurnedOn;

/// A node checks its certificate files every second.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);
/// The three steps that rotate the CA and all certificates signed by it.
const ROTATION_STEPS: [&[&str]; 3] = [&["rotate"], &["renew"], &["rotate", "--finish"]];

impl Scenario for TlsTurnedOn {
    fn facts(&self) -> ScenarioInfo {
        let description = "TLS and tokens are enabled in a running cluster, then the CA and certificates are rotated";
        ScenarioInfo {
            silence_ms_max: Some(300),
            faults_per_stage: 1,
            ..ScenarioInfo::new("tls-turned-on", &[36], description)
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        for tls in [Tls::Optional, Tls::Required] {
            fixture.cluster.protect(tls)?;
            restart_all(fixture, random)?;
        }
        let keys = fixture.cluster.protect(Tls::Required)?.clone();
        for step in ROTATION_STEPS {
            fixture.fault(&format!("twinfeed tls {}", step.join(" ")));
            let since_ms = now_ms();
            keys.tls(step)?;
            wait_for("all nodes to load their new certificates", RELOAD_TIMEOUT, || {
                all_reloaded(fixture, since_ms).then_some(())
            })?;
        }
        // Existing connections survive the rotation, so only a restart proves that the new certificates work.
        restart_all(fixture, random)?;
        fixture.cluster.wait_redundant(CONNECTOR)?;
        Ok(())
    }
}

fn all_reloaded(fixture: &Fixture, since_ms: u64) -> bool {
    let events = fixture.cluster.admin.events().unwrap_or_default();
    let took = |name: &str| {
        events.iter().any(|event| event.kind == "certificate.taken" && event.node == name && event.at_ms >= since_ms)
    };
    fixture.cluster.nodes.iter().all(|node| took(&node.name))
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
