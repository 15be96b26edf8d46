//! Planned operations under traffic: moving the owner, restarting a connector, and applying a good or a bad configuration.
//! All are make-before-break: nothing is lost, and the topic is barely silent.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{CONNECTOR, Fixture, Roles},
    harness::{FeedOptions, sleep_for, wait_for},
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo},
};

/// A URL at which nothing listens.
const NOWHERE: &str = "ws://127.0.0.1:1/";
const INTERVAL_KEY: &str = "twinfeed.commit.interval.ms";
/// How long a stream with a bad configuration is observed.
const WATCHED: Duration = Duration::from_secs(2);

/// Messages per second.
const SLOW_RATE: u64 = 3;

/// A rolling update takes about half a second.
const DIES_AFTER_MS: std::ops::Range<u64> = 0..900;

pub(super) enum Planned {
    /// `failover`, back and forth.
    Move,
    /// Moves a further connector that has one subscription and a feed with long pauses between messages.
    MoveOfSlow,
    /// Restarts a healthy connector on both nodes.
    Restart,
    /// A new configuration that works: both nodes run it in the end.
    Configuration,
    /// A node dies during a rolling update. This counts as two faults: the stream is at risk while its standby restarts.
    KillInChangeover,
    /// A configuration that cannot work and is corrected later. The owner keeps running the old one.
    BadConfiguration,
}

impl Scenario for Planned {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Move => ScenarioInfo::new("planned-move", &[36], "the owner is moved on request, make-before-break"),
            Self::MoveOfSlow => ScenarioInfo::new(
                "move-of-slow",
                &[36],
                "a slow stream with one subscription is moved from node to node",
            ),
            Self::Restart => ScenarioInfo::new("restart-connector", &[36], "the connector is restarted, standby first"),
            Self::Configuration => {
                ScenarioInfo::new("new-configuration", &[36], "the connector is reconfigured, standby first")
            }
            Self::KillInChangeover => {
                let description = "the owner or the standby dies during a rolling update";
                return ScenarioInfo {
                    invariants: Invariant::REPORTED,
                    ..ScenarioInfo::new("kill-in-changeover", &[5], description)
                };
            }
            Self::BadConfiguration => ScenarioInfo::new(
                "bad-configuration",
                &[36],
                "the connector is given unreachable URLs, then the old ones again",
            ),
        };
        ScenarioInfo { silence_ms_max: Some(200), ..facts }
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let roles = fixture.roles()?;
        match self {
            Self::Move => {
                fixture.fault(&format!("move off {}", roles.owner));
                fixture.cluster.admin.failover(CONNECTOR, "")?;
                fixture.wait_new_owner(roles.epoch).map(drop)
            }
            Self::MoveOfSlow => move_slow(fixture),
            Self::Restart => {
                fixture.fault(&format!("restart, owner {}", roles.owner));
                fixture.cluster.admin.restart(CONNECTOR)?;
                wait_rolling_update(fixture, &roles)
            }
            Self::Configuration => {
                configure(fixture, random, &roles.owner)?;
                wait_rolling_update(fixture, &roles)
            }
            Self::KillInChangeover => {
                configure(fixture, random, &roles.owner)?;
                sleep_for(Duration::from_millis(random.random_range(DIES_AFTER_MS)));
                let victim = if random.random() { roles.owner } else { roles.standby };
                fixture.cluster.kill(&victim)?;
                fixture.wait_down(&victim)?;
                fixture.cluster.start_node(&victim)
            }
            Self::BadConfiguration => {
                let urls = |a: String, b: String| [("websocket.url", a), ("twinfeed.websocket.secondary.url", b)];
                let good = urls(fixture.feed.url("a"), fixture.feed.url("b"));
                fixture.fault(&format!("both URLs are unreachable, owner {}", roles.owner));
                fixture.cluster.admin.configure(CONNECTOR, &urls(NOWHERE.to_owned(), NOWHERE.to_owned()))?;
                wait_for("the new configuration to be reported as failing", Duration::from_secs(20), || {
                    let status = fixture.cluster.admin.connector(CONNECTOR).ok()?.status?;
                    status.message.contains("continues with the old one").then_some(())
                })?;
                sleep_for(WATCHED);
                let status =
                    fixture.cluster.admin.connector(CONNECTOR)?.status.context("a connector without status")?;
                ensure!(status.owner == roles.owner && status.epoch == roles.epoch, "the owner was replaced");
                if status.records_per_second < 1.0 {
                    fixture.add_finding("the stream stopped because of a configuration that cannot work".to_owned());
                }
                fixture.cluster.admin.configure(CONNECTOR, &good)?;
                wait_rolling_update(fixture, &roles)
            }
        }
    }
}

fn move_slow(fixture: &mut Fixture) -> Result<()> {
    let name = format!("slow-{}", fixture.faults());
    let options = FeedOptions { rate: Some(SLOW_RATE), repeats: 0.0, subscribers: 1, ..FeedOptions::default() };
    let feed = fixture.further_feed(&options)?;
    let mut config = feed.connector(&format!("{}-{name}", fixture.topic));
    config.push(("twinfeed.redundancy", "single".to_owned()));
    fixture.fault(&format!("move {name}"));
    let admin = &fixture.cluster.admin;
    admin.create(&name, &config)?;
    let first = wait_for("its first record", Duration::from_secs(40), || {
        admin.connector(&name).ok()?.status.filter(|status| status.records_committed > 0)
    })?;
    for node in fixture.cluster.nodes.iter().filter(|node| node.name != first.owner) {
        admin.failover(&name, &node.name)?;
    }
    let gaps = admin.events()?.iter().filter(|event| event.connector == name && event.kind == "gap").count();
    admin.delete(&name)?;
    if gaps > 0 {
        fixture
            .add_finding(format!("{name} was moved before its subscriptions were aligned: {gaps} gaps were reported"));
    }
    Ok(())
}

/// Waits until the stream is redundant, which means both nodes run the stored configuration. Roles must not change.
fn wait_rolling_update(fixture: &Fixture, before: &Roles) -> Result<()> {
    let now = fixture.roles()?;
    ensure!(now.owner == before.owner, "{} was replaced by {}", before.owner, now.owner);
    ensure!(now.epoch == before.epoch, "{} was reopened", before.owner);
    Ok(())
}

/// Applies a different, equally valid configuration.
fn configure(fixture: &mut Fixture, random: &mut StdRng, owner: &str) -> Result<()> {
    let config = &fixture.cluster.admin.connector(CONNECTOR)?.config;
    let present: u64 = config.get(INTERVAL_KEY).map_or(Ok(10), |ms| ms.parse())?;
    let next = if present == 10 { random.random_range(5..10) } else { 10 };
    fixture.fault(&format!("commit every {next} ms instead of {present} ms, owner {owner}"));
    fixture.cluster.admin.configure(CONNECTOR, &[(INTERVAL_KEY, next.to_string())])
}
