//! An overloaded server answers 429 with Retry-After. Retrying earlier would make things worse for all streams of that
//! host. The connector must wait as requested, reconnect soon afterwards, and report the reason while it waits.

use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;

use super::give_up::four_paths;
use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::wait_for,
    scenario::{Scenario, ScenarioInfo, proof},
};

pub(super) struct RetryAfter;

const NAME: &str = "patient";
/// The connector's own two paths of the feed.
const PATHS: [&str; 2] = ["c", "d"];
/// Maximum reconnect delay after the requested time. Reconnects are jittered, but must happen eventually.
const LATE_MS_MAX: u64 = 10_000;
/// Tolerance, because the times are taken at different points of a request.
const EARLY_MS_MAX: u64 = 20;

impl Scenario for RetryAfter {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            faults_per_stage: 2,
            ..ScenarioInfo::new("retry-after", &[45], "the server answers 429 with Retry-After")
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { feed: four_paths(), ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let seconds = fixture.scale.pick(6, 20);
        let config = [
            ("websocket.url", fixture.feed.url(PATHS[0])),
            ("twinfeed.websocket.secondary.url", fixture.feed.url(PATHS[1])),
            ("kafka.topic", format!("{}-{NAME}", fixture.topic)),
            ("websocket.reconnect.interval.ms", "200".to_owned()),
        ];
        fixture.cluster.admin.create(NAME, &config)?;
        fixture.cluster.wait_redundant(NAME)?;
        fixture.fault(&format!("429 for {seconds} s, then connections are accepted"));
        PATHS.iter().try_for_each(|line| fixture.feed.refuse(line, seconds))?;
        PATHS.iter().try_for_each(|line| fixture.feed.reset(line))?;
        let limit = Duration::from_secs(seconds) + Duration::from_millis(LATE_MS_MAX);
        let mut reported = [false; 2];
        let back = wait_for("both subscriptions to reconnect", limit, || {
            // Record the status while the subscriptions wait.
            let status = fixture.cluster.admin.connector(NAME).ok()?.status?;
            for (line, reported) in PATHS.iter().zip(&mut reported) {
                let its = status.subscriptions.iter().find(|s| s.url.ends_with(&format!("/{line}")));
                *reported |= its.is_some_and(|s| s.last_error.contains("429"));
            }
            let ledger = fixture.feed.ledger().ok()?;
            PATHS.iter().all(|line| ledger.live(line) > 0).then_some(())
        });
        let ledger = fixture.feed.ledger()?;
        for (line, reported) in PATHS.iter().zip(reported) {
            let attempts = ledger.attempts(line);
            let refused: Vec<u64> = attempts.iter().filter_map(|(_, wait_s)| *wait_s).collect();
            proof(!refused.is_empty(), &format!("no connection was refused on {line}"))?;
            if let Some(early) = early(&attempts) {
                fixture.add_finding(format!("{line}: {early}; {} attempts were refused", refused.len()));
            }
            if !reported {
                fixture.add_finding(format!("the status of {line} does not report that the server answered 429"));
            }
        }
        match back {
            Err(error) => fixture.add_finding(format!("{}", error.root_cause())),
            Ok(()) => drop(fixture.cluster.wait_redundant(NAME)?),
        }
        fixture.cluster.admin.delete(NAME)
    }
}

/// Describes the first attempt that came before the previous one's Retry-After had elapsed.
fn early(attempts: &[(u64, Option<u64>)]) -> Option<String> {
    attempts.windows(2).find_map(|pair| {
        let [(refused_at_ms, Some(wait_s)), (next_at_ms, _)] = pair else { return None };
        let after_ms = next_at_ms - refused_at_ms;
        (after_ms + EARLY_MS_MAX < wait_s * 1_000)
            .then(|| format!("Retry-After was {wait_s} s, but the next attempt came after {after_ms} ms"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_before_retry_after_is_early() {
        assert_eq!(early(&[(0, None), (1_000, Some(2)), (3_000, None), (3_100, None)]), None);
        assert!(early(&[(1_000, Some(2)), (2_900, Some(1))]).is_some_and(|text| text.contains("1900 ms")));
        assert_eq!(early(&[]), None);
    }
}
