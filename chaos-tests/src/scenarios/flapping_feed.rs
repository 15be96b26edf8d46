//! For 15 s, one side's feed closes or resets its connections every 0.2 to 10 s while the other side stays up. Every
//! reconnect is a new subscription that must be aligned again. Nothing may be lost or duplicated.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::Fixture,
    harness::sleep_for,
    scenario::{Scenario, ScenarioInfo, proof},
};

pub(super) struct FlappingFeed;

const LASTS: Duration = Duration::from_secs(15);
/// The pause is this minimum doubled a random number of times, up to 10 s, so short and long pauses are equally likely.
const PAUSE_MS_MIN: u64 = 200;
const PAUSE_DOUBLINGS: f64 = 5.6;

impl Scenario for FlappingFeed {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(1_000),
            ..ScenarioInfo::new("flapping-feed", &[25], "one side's feed closes or resets every 0.2 to 10 s")
        }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let path = if random.random_bool(0.5) { "a" } else { "b" };
        let ended = fixture.feed.ended_connections()?;
        fixture.fault(&format!("the feed of path {path} flaps"));
        let began = Instant::now();
        let mut times = 0;
        while began.elapsed() < LASTS {
            if random.random_bool(0.5) {
                fixture.feed.close(path)?
            } else {
                fixture.feed.reset(path)?
            }
            times += 1;
            let pause = PAUSE_MS_MIN as f64 * random.random_range(0.0..PAUSE_DOUBLINGS).exp2();
            sleep_for(Duration::from_millis(pause as u64).min(LASTS.saturating_sub(began.elapsed())));
        }
        let ended = fixture.feed.ended_connections()? - ended;
        proof(ended > 0, &format!("the feed was asked {times} times to close connections, but none closed"))?;
        // The next fault may hit the other subscription, and the leader's status may still predate this fault.
        fixture.wait_progress()
    }
}
