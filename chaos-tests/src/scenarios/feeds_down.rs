//! Both feeds are down for 1 to 10 s. The messages of that period are inevitably lost. The cluster must report a gap that
//! covers the whole outage, and lose nothing outside it.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::sleep_for,
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo, proof},
};

pub(super) struct FeedsDown;

const DOWN_MS: std::ops::RangeInclusive<u64> = 1_000..=10_000;

impl Scenario for FeedsDown {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            // Two faults at once, so any loss must lie within the reported gaps. That includes the few messages that the
            // second subscription received before the first one's first message: their position relative to the gap is unknown.
            invariants: Invariant::REPORTED,
            ..ScenarioInfo::new(
                "feeds-down",
                &[26],
                "both feeds are down for 1 to 10 s: the loss is reported with its bounds",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        // Cap the backoff: the scenario tests the outage, not how long exponential backoff extends it.
        let connector = vec![("websocket.reconnect.backoff.max.ms", "500".to_owned())];
        Ok(FixtureOptions { connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let down = Duration::from_millis(random.random_range(DOWN_MS));
        let ended = fixture.feed.ended_connections()?;
        fixture.fault(&format!("both feeds are down for {} ms", down.as_millis()));
        ["a", "b"].iter().try_for_each(|path| fixture.feed.down(path))?;
        sleep_for(down);
        proof(fixture.feed.ended_connections()? >= ended + 2, "a subscription outlived its feed")?;
        ["a", "b"].iter().try_for_each(|path| fixture.feed.up(path))
    }
}
