//! Each Kafka permission of a running cluster is revoked in turn and granted again. The connector's status names the missing
//! one. The connector resumes automatically once it is granted, and nothing that the feed sent meanwhile is lost.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    broker::acls::{Acl, Operation, REQUIRED_ACLS, Resource},
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{KafkaOptions, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct AclsRevoked;

/// A failing writer retries for a few seconds before it reports the failure.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the text by which a status names the missing permission.
fn named(right: &Acl) -> &'static str {
    match (right.resource, right.operation) {
        (Resource::TransactionalId, _) => "grant WRITE on the transactional id",
        (_, Operation::Write) => "grant WRITE on the topic",
        _ => "grant READ on the topic",
    }
}

impl Scenario for AclsRevoked {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            faults_per_stage: 1,
            ..ScenarioInfo::new("rights-taken-away", &[28], "each Kafka permission is revoked for a while")
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { kafka: KafkaOptions::Guarded { long_lived: false }, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        for right in REQUIRED_ACLS {
            fixture.cluster.wait_redundant(CONNECTOR)?;
            let guard = fixture.kafka.one()?.guard().context("this broker has no ACLs")?.clone();
            fixture.fault(&format!("revoke {:?} on {:?}", right.operation, right.resource));
            guard.revoke(&[*right])?;
            // These two permissions are needed when a producer is initialised, so force a takeover.
            if right.operation == Operation::Read || right.resource == Resource::TransactionalId {
                let roles = fixture.roles()?;
                fixture.cluster.kill(&roles.owner)?;
                fixture.wait_down(&roles.owner)?;
                fixture.cluster.start_node(&roles.owner)?;
            }
            let mut reported = String::new();
            let waited = wait_for("the status to name the permission", REPORT_TIMEOUT, || {
                reported = fixture.cluster.admin.connector(CONNECTOR).ok()?.status?.message;
                reported.contains(named(right)).then_some(())
            });
            guard.grant(&[*right])?;
            if waited.is_err() {
                fixture.add_finding(format!("the status does not contain `{}`: `{reported}`", named(right)));
            }
            fixture.wait_progress()?;
            fixture.fault_over();
        }
        Ok(())
    }
}
