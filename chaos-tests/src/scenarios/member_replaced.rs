//! A machine is replaced under load. The new node, which is in no member list, joins the cluster and becomes a voter.
//! The stream's owner dies permanently and is removed, which shrinks the quorum. In the end no original member may be
//! left, and the stream sees nothing worse than a node failure.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    fixture::Fixture,
    harness::wait_for,
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct MemberReplaced;

const VOTERS_MAX: Duration = Duration::from_secs(30);

impl Scenario for MemberReplaced {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(1_500),
            faults_per_stage: 4,
            ..ScenarioInfo::new(
                "member-replaced",
                &[37],
                "a new node joins, then the owner dies permanently and is removed",
            )
        }
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let joining = format!("n{}", fixture.cluster.nodes.len() + 1);
        let before = voters(fixture)?;
        fixture.cluster.add_node(&joining)?;
        wait_voters(fixture, before + 1)?;
        let roles = fixture.roles()?;
        fixture.wait_traffic()?;
        fixture.fault(&format!("kill {} permanently", roles.owner));
        fixture.cluster.kill(&roles.owner)?;
        fixture.wait_new_owner(roles.epoch)?;
        fixture.wait_down(&roles.owner)?;
        fixture.cluster.admin.remove_node(&roles.owner)?;
        wait_voters(fixture, before)
    }
}

fn voters(fixture: &Fixture) -> Result<usize> {
    let status = fixture.cluster.admin.status().context("no status")?;
    Ok(status.members.iter().filter(|member| member.voter).count())
}

fn wait_voters(fixture: &Fixture, wanted: usize) -> Result<()> {
    wait_for(&format!("{wanted} voters"), VOTERS_MAX, || (voters(fixture).ok()? == wanted).then_some(()))
        .map_err(|error| fixture.explain(error))
}
