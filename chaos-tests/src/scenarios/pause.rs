//! A node is paused with SIGSTOP, for less or more than the leader's node timeout (1.5 s) and Kafka's transaction timeout
//! (10 s), then resumed. A paused owner becomes a zombie: its standby takes over, and once resumed it must notice that
//! and write nothing more. Pausing the standby or the Raft leader must be invisible to consumers.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{Fixture, Roles},
    harness::sleep_for,
    scenario::{Scenario, ScenarioInfo},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pause {
    Owner,
    Standby,
    Leader,
}

const FROZEN_MS: std::ops::RangeInclusive<u64> = 1_000..=20_000;
/// An owner paused for longer than this must have been replaced. Includes a margin for a loaded machine.
const REPLACED_AFTER: Duration = Duration::from_millis(4_000);

impl Scenario for Pause {
    fn facts(&self) -> ScenarioInfo {
        match self {
            Self::Owner => ScenarioInfo {
                silence_ms_max: Some(2_500),
                ..ScenarioInfo::new("pause-owner", &[6], "SIGSTOP of the owner for 1 to 20 s; it resumes as a zombie")
            },
            Self::Standby => ScenarioInfo {
                silence_ms_max: Some(200),
                ..ScenarioInfo::new("pause-standby", &[9], "SIGSTOP of the standby for 1 to 20 s, then SIGCONT")
            },
            Self::Leader => ScenarioInfo {
                silence_ms_max: Some(200),
                ..ScenarioInfo::new("pause-leader", &[9], "SIGSTOP of the Raft leader, not the owner, for 1 to 20 s")
            },
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let roles = self.arrange(fixture)?;
        let victim = match self {
            Self::Owner => roles.owner.clone(),
            Self::Standby => roles.standby.clone(),
            Self::Leader => fixture.cluster.leader()?,
        };
        let frozen = Duration::from_millis(random.random_range(FROZEN_MS));
        fixture.fault(&format!("pause {victim} for {} ms, owner {}", frozen.as_millis(), roles.owner));
        let frozen_at = Instant::now();
        fixture.cluster.pause(&victim)?;
        if *self == Self::Owner && frozen >= REPLACED_AFTER {
            fixture.wait_new_owner(roles.epoch)?;
        }
        sleep_for(frozen.saturating_sub(frozen_at.elapsed()));
        fixture.cluster.resume(&victim)?;
        // Otherwise the next fault would begin within the silence of this one.
        fixture.wait_progress()
    }
}

impl Pause {
    /// Returns the roles, after moving the stream off the leader if the leader is to be paused.
    fn arrange(self, fixture: &Fixture) -> Result<Roles> {
        let roles = fixture.roles()?;
        let leader = fixture.cluster.leader()?;
        if self != Self::Leader || roles.owner != leader {
            return Ok(roles);
        }
        fixture.move_to(&roles.standby)?;
        fixture.roles()
    }
}
