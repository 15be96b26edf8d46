//! Each Kafka permission of a running cluster is revoked in turn and granted again. The connector's status names the missing
//! one. The connector resumes automatically once it is granted, and nothing that the feed sent meanwhile is lost.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    broker::rights::{LEAST, Operation, Resource, Right},
    harness::{KafkaOptions, wait_for},
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story},
};

pub(super) struct Rights;

/// A failing writer retries for a few seconds before it reports the failure.
const SAID_MAX: Duration = Duration::from_secs(20);

/// Returns the text by which a status names the missing permission.
fn named(right: &Right) -> &'static str {
    match (right.resource, right.operation) {
        (Resource::TransactionalId, _) => "grant WRITE on the transactional id",
        (_, Operation::Write) => "grant WRITE on the topic",
        _ => "grant READ on the topic",
    }
}

impl Story for Rights {
    fn facts(&self) -> Facts {
        Facts {
            faults_per_stage: 1,
            ..Facts::new("rights-taken-away", &[28], "each Kafka permission is revoked for a while")
        }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(StageOptions { kafka: KafkaOptions::Guarded { long_lived: false }, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        for right in LEAST {
            stage.cluster.wait_redundant(CONNECTOR)?;
            let guard = stage.kafka.one()?.guard().context("this broker has no ACLs")?.clone();
            stage.fault(&format!("revoke {:?} on {:?}", right.operation, right.resource));
            guard.revoke(&[*right])?;
            // These two permissions are needed when a producer is initialised, so force a takeover.
            if right.operation == Operation::Read || right.resource == Resource::TransactionalId {
                let roles = stage.roles()?;
                stage.cluster.kill(&roles.owner)?;
                stage.wait_down(&roles.owner)?;
                stage.cluster.start_node(&roles.owner)?;
            }
            let mut told = String::new();
            let said = wait_for("the status to name the permission", SAID_MAX, || {
                told = stage.cluster.admin.connector(CONNECTOR).ok()?.status?.message;
                told.contains(named(right)).then_some(())
            });
            guard.grant(&[*right])?;
            if said.is_err() {
                stage.found(format!("the status does not contain `{}`: `{told}`", named(right)));
            }
            stage.wait_going_on()?;
            stage.fault_over();
        }
        Ok(())
    }
}
