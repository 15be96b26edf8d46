//! One node's wall clock jumps by an hour or a day, backwards or forwards, as with a broken time server. The stream is
//! moved while the clock is wrong, and then the clock is restored. The product does not depend on the wall clock, so
//! nothing is lost or duplicated. librdkafka does: its waits use wall-clock deadlines, so a backward jump extends a wait
//! in progress unless something interrupts it. Such an owner is replaced within seconds, like any that stops delivering.
//! Monotonic clocks are unaffected, as in the kernel.

use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{build_shim, metric, sleep_for, wait_for},
    scenario::{Scenario, ScenarioInfo, Unproven},
};

pub(super) struct ClockJump;

/// Clock offsets, in seconds.
const JUMPS: &[i64] = &[3_600, -3_600, 86_400, -86_400];
/// Preloaded into every node to shift its clock. Existing tools distort librdkafka's waits in ways that no real clock does.
const SHIM: &str = include_str!("clock_shim.c");
/// Duration of traffic with the wrong clock.
const WRONG_FOR: Duration = Duration::from_secs(6);
/// Minimum offset that proves a jump; far more than any drift during the test.
const JUMPED_S_MIN: f64 = 1_800.0;

impl Scenario for ClockJump {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            silence_ms_max: Some(5_000),
            // Damping would delay the replacement of a second stalled owner.
            faults_per_stage: 1,
            ..ScenarioInfo::new(
                "clock-jump",
                &[31],
                "a node's wall clock jumps by an hour or a day, backwards or forwards",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let library = build_shim(&clocks(), SHIM)?;
        for n in 1..=FixtureOptions::default().nodes {
            fs::write(clocks().join(format!("n{n}")), 0_i64.to_ne_bytes())?;
        }
        let environment = [
            ("LD_PRELOAD", library.display().to_string()),
            ("CLOCK_OFFSET", clocks().join("{node}").display().to_string()),
        ];
        let environment = environment.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Ok(FixtureOptions { environment, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let before = fixture.roles()?;
        let victim = if random.random() { before.owner.clone() } else { before.standby.clone() };
        let jump = *JUMPS.choose(random).context("no jumps")?;
        fixture.fault(&format!("clock of {victim} {jump:+} s, owner {}", before.owner));
        set_clock(&victim, jump)?;
        prove(fixture, &victim).context(Unproven)?;
        sleep_for(WRONG_FOR);
        fixture.wait_traffic()?;
        // Either the new owner or the previous one has the wrong clock.
        let roles = fixture.roles()?;
        fixture.move_to(&roles.standby)?;
        set_clock(&victim, 0)
    }
}

/// Writes the offset in place, because the node has the file mapped.
fn set_clock(node: &str, seconds: i64) -> Result<()> {
    let file = fs::File::options().write(true).open(clocks().join(node))?;
    Ok(file.write_all_at(&seconds.to_ne_bytes(), 0)?)
}

fn clocks() -> PathBuf {
    std::env::temp_dir().join(format!("twinfeed-clocks-{}", std::process::id()))
}

/// Proves the jump: the node's metrics show a time far from ours.
fn prove(fixture: &Fixture, victim: &str) -> Result<()> {
    let node = fixture.cluster.nodes.iter().find(|node| node.name == victim).context("no such node")?;
    wait_for("the node's clock to jump", Duration::from_secs(10), || {
        let theirs = metric(&node.http, "twinfeed_feed_last_message_timestamp_seconds").ok()?;
        let ours = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs_f64();
        theirs.iter().any(|theirs| *theirs > 0.0 && (theirs - ours).abs() > JUMPED_S_MIN).then_some(())
    })
}
