//! One connection is in order, and the other is shuffled within the merge's tolerance (16 frames). When a batch ends in
//! the middle of a shuffled block, some of the standby's later frames are already written while earlier ones are not.
//! The transaction is held open until that is certain, and the owner is killed in the next one. The standby's frames
//! must be resolved against the topic one by one, never up to a high-water mark.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{ArmedFailpoint, FailpointAction, FeedOptions, wait_for},
    scenario::{Scenario, ScenarioInfo, Unproven},
};

pub(super) struct KillOwnerInterleaved;

/// At this rate, messages arrive in shuffled bursts of 16.
const RATE: u64 = 2_000;
const REORDER_MS: u64 = 8;
/// Many times longer than a block takes to arrive.
const HELD: Duration = Duration::from_millis(100);

impl Scenario for KillOwnerInterleaved {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(1_500),
            needs_faulty_node: true,
            ..ScenarioInfo::new(
                "kill-owner-interleaved",
                &[30],
                "the two connections deliver in different orders; the owner dies",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let reorder = REORDER_MS.to_string();
        let more = ["--reorder-path", "b", "--reorder-ms", &reorder].map(str::to_owned).to_vec();
        // Repeats combined with reordering are a documented limit of the merge, and not tested here.
        let feed =
            FeedOptions { rate: Some(RATE), repeats: 0.0, skew_ms: 0, jitter_ms: 0, more, ..FeedOptions::default() };
        Ok(FixtureOptions { feed, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let roles = fixture.roles()?;
        fixture.fault(&format!("kill {} in the transaction after a long one", roles.owner));
        let held = ArmedFailpoint::new(&fixture.cluster, &roles.owner, "owner.after_produce", FailpointAction::Pause)?;
        held.wait_hit(&mut fixture.cluster).context(Unproven)?;
        let since = Instant::now();
        wait_for("a block to arrive", HELD * 2, || (since.elapsed() >= HELD).then_some(()))?;
        held.then(FailpointAction::Kill)?.wait_hit(&mut fixture.cluster).context(Unproven)?;
        fixture.wait_new_owner(roles.epoch)?;
        fixture.wait_down(&roles.owner)?;
        fixture.cluster.start_node(&roles.owner)
    }
}
