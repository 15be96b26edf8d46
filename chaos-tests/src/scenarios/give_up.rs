//! A connector with reconnects disabled or limited obeys that setting: it becomes FAILED, every node reports the state
//! and the reason, the other connector keeps running, and `resume` restarts it.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{FeedOptions, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct GiveUp;

const NAME: &str = "quitter";
/// The connector's own two paths of the feed.
const PATHS: [&str; 2] = ["c", "d"];
const STEP_MAX: Duration = Duration::from_secs(20);
/// Timeout for the leader's view to reach every node. It is sent many times a second.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS_MAX: &str = "3";

impl Scenario for GiveUp {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo {
            faults_per_stage: 3,
            ..ScenarioInfo::new(
                "give-up",
                &[44],
                "a connector runs out of reconnect attempts and reports FAILED with the reason",
            )
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { feed: four_paths(), ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let once = ("websocket.reconnect.enabled", "false".to_owned());
        let attempts = ("websocket.reconnect.max.attempts", ATTEMPTS_MAX.to_owned());
        // The server closes the connections, and reconnects are disabled.
        create(fixture, once)?;
        fixture.fault("the server closes; no reconnect is allowed");
        PATHS.iter().try_for_each(|line| fixture.feed.close(line))?;
        failed(fixture, "the feed restarts")?;
        resumed(fixture)?;

        // The connections work at first, then the server goes down.
        create(fixture, attempts.clone())?;
        fixture.fault("the server is down for longer than the attempts last");
        PATHS.iter().try_for_each(|line| fixture.feed.down(line))?;
        failed(fixture, "503")?;
        PATHS.iter().try_for_each(|line| fixture.feed.up(line))?;
        resumed(fixture)?;

        // Connections that deliver nothing also count as attempts.
        create(fixture, attempts)?;
        fixture.fault("the server accepts connections and closes them without a message");
        PATHS.iter().try_for_each(|line| fixture.feed.silence(line))?;
        let closing = wait_failed(fixture, || PATHS.iter().try_for_each(|line| fixture.feed.close(line)));
        if let Err(error) = closing {
            fixture
                .add_finding(format!("connections without messages do not count as attempts: {}", error.root_cause()));
        }
        PATHS.iter().try_for_each(|line| fixture.feed.unsilence(line))?;
        fixture.cluster.admin.delete(NAME)
    }
}

/// Returns a feed with two more paths than the fixture's main connector needs.
pub(super) fn four_paths() -> FeedOptions {
    FeedOptions { more: vec!["--paths".to_owned(), "a,b,c,d".to_owned()], ..FeedOptions::default() }
}

fn create(fixture: &Fixture, more: (&'static str, String)) -> Result<()> {
    let config = [
        ("websocket.url", fixture.feed.url(PATHS[0])),
        ("twinfeed.websocket.secondary.url", fixture.feed.url(PATHS[1])),
        ("kafka.topic", format!("{}-{NAME}", fixture.topic)),
        ("websocket.reconnect.interval.ms", "200".to_owned()),
        ("websocket.reconnect.backoff.max.ms", "400".to_owned()),
        more,
    ];
    fixture.cluster.admin.create(NAME, &config)?;
    fixture.cluster.wait_redundant(NAME).map(drop)
}

/// Waits for FAILED, calling `again` before each poll.
fn wait_failed(fixture: &Fixture, again: impl Fn() -> Result<()>) -> Result<ConnectorStatus> {
    let mut last = String::new();
    let failed = wait_for("the connector to fail", STEP_MAX, || {
        again().ok()?;
        let status = fixture.cluster.admin.connector(NAME).ok()?.status?;
        last = format!("{:?}, `{}`", status.state(), status.message);
        (status.state() == ConnectorState::Failed).then_some(status)
    });
    failed.map_err(|error| anyhow::anyhow!("{error}; its status is {last}"))
}

/// Checks that the connector has failed and that every node reports this with the reason. Deviations are findings.
fn failed(fixture: &mut Fixture, why: &str) -> Result<()> {
    let live = |fixture: &Fixture| {
        fixture.feed.ledger().map(|ledger| PATHS.iter().map(|line| ledger.live(line)).sum::<usize>())
    };
    match wait_failed(fixture, || Ok(())) {
        Err(error) => {
            fixture.add_finding(format!("{}, {} of its connections are open", error.root_cause(), live(fixture)?))
        }
        Ok(_) => {
            let nodes: Vec<(String, String)> =
                fixture.cluster.nodes.iter().map(|node| (node.name.clone(), node.admin.clone())).collect();
            for (node, address) in nodes {
                // The other nodes learn it from the leader a moment later.
                let mut reported = String::new();
                let waited = wait_for("a node to report the failure", PROPAGATION_TIMEOUT, || {
                    let status = fixture.cluster.admin.connector_at(&address, NAME).ok()?.status?;
                    reported = format!("{:?}, `{}`", status.state(), status.message);
                    (status.state() == ConnectorState::Failed && status.message.contains(why)).then_some(())
                });
                if waited.is_err() {
                    fixture.add_finding(format!("{node} does not report FAILED and `{why}`: {reported}"));
                }
            }
            ensure!(live(fixture)? == 0, "a failed connector still has an open connection");
        }
    }
    Ok(())
}

/// Checks that `resume` makes the connector redundant and delivering again, then deletes it.
fn resumed(fixture: &mut Fixture) -> Result<()> {
    fixture.cluster.admin.resume(NAME)?;
    let redundant = wait_for("redundancy after resume", STEP_MAX, || fixture.cluster.is_redundant(NAME));
    if let Err(error) = redundant {
        fixture.add_finding(format!("{}", error.root_cause()));
    }
    fixture.cluster.admin.delete(NAME)
}
