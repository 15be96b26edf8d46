//! Several connectors write the same feed, including identical heartbeats, into one topic, as is common. Owners are killed
//! and paused. Each takeover must distinguish its own stream's records from the others', so that no stream loses or
//! duplicates anything.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{Fixture, FixtureOptions, Roles, further_connector_name},
    harness::{FeedOptions, Verifier, contents, sleep_for, wait_for},
    scenario::{Scale, Scenario, ScenarioInfo},
};

pub(super) struct SharedTopic;

/// Every connector writes the whole feed, so the machine carries a multiple of this rate.
const RATE: u64 = 500;
const FROZEN_MS: std::ops::Range<u64> = 2_000..6_000;
const TAKEOVER_MAX: Duration = Duration::from_secs(30);
const READ_MAX: Duration = Duration::from_secs(60);

/// Returns the number of connectors that share the topic.
fn sharers(scale: Scale) -> usize {
    scale.pick(2, 10)
}

impl Scenario for SharedTopic {
    fn facts(&self) -> ScenarioInfo {
        let description = "connectors share a topic and a feed; kill -9 of one owner, SIGSTOP of another";
        ScenarioInfo::new("shared-topic", &[42], description)
    }

    fn stage_at(&self, scale: Scale, _seed: u64) -> Result<FixtureOptions> {
        let sharing = sharers(scale);
        let feed = FeedOptions {
            rate: Some(RATE),
            subscribers: 2 * (sharing + 1),
            // One payload makes up a third of the messages.
            more: vec!["--hot".to_owned(), "1".to_owned()],
            ..FeedOptions::default()
        };
        Ok(FixtureOptions { feed, sharing, topics: Some(1), ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let first = fixture.faults() / 2 % sharers(fixture.scale) + 1;
        let one = further_connector_name(first);
        let other = further_connector_name(first % sharers(fixture.scale) + 1);
        let roles = roles_of(fixture, &one)?;
        fixture.fault(&format!("kill {}, owner of {one}", roles.owner));
        fixture.cluster.kill(&roles.owner)?;
        wait_new_owner(fixture, &one, &roles)?;
        fixture.wait_down(&roles.owner)?;
        fixture.cluster.start_node(&roles.owner)?;
        wait_all(fixture)?;

        let roles = roles_of(fixture, &other)?;
        let frozen = Duration::from_millis(random.random_range(FROZEN_MS));
        fixture.fault(&format!("pause {}, owner of {other}, for {} ms", roles.owner, frozen.as_millis()));
        fixture.cluster.pause(&roles.owner)?;
        sleep_for(frozen);
        fixture.cluster.resume(&roles.owner)?;
        fixture.fault_over();
        fixture.wait_progress()?;
        wait_all(fixture)
    }

    /// Reads the shared topic at the end, attributes its records to streams, and verifies each stream.
    fn epilogue(&self, fixture: &mut Fixture) -> Result<()> {
        fixture.feed.finish()?;
        fixture.feed.wait_finished(READ_MAX)?;
        let topic = fixture.topic_of(1);
        let sent = fixture.feed.ledger()?.sent();
        let wanted = sharers(fixture.scale) as u64 * sent;
        // Fewer records mean a loss; the verifier reports which ones are missing.
        let mut contents = contents(fixture.kafka.direct(), [topic.clone()], (sharers(fixture.scale), sent))?;
        let streams = contents.remove(&topic).unwrap_or_default();
        let written: u64 = streams.values().map(|content| content.records).sum();
        fixture.seen.figures.insert("shared_records".to_owned(), written as f64);
        if written != wanted {
            let connectors = sharers(fixture.scale);
            fixture.add_finding(format!(
                "{connectors} connectors wrote {written} records of {sent} messages: expected {wanted}"
            ));
        }
        if let Some(nameless) = streams.get(&None) {
            let records = nameless.records;
            fixture.add_finding(format!("{records} records of a shared topic have no stream id"));
        }
        let named: Vec<_> = streams.keys().flatten().copied().collect();
        if named.len() != sharers(fixture.scale) && !streams.contains_key(&None) {
            fixture.add_finding(format!("{} connectors wrote {} streams", sharers(fixture.scale), named.len()));
        }
        for stream in named {
            let dir = fixture.cluster.dir();
            let verifier = Verifier::start_stream(dir, fixture.kafka.direct(), &topic, &fixture.feed, stream)?;
            let books = verifier.verdict(READ_MAX)?;
            fixture.seen.books = std::mem::take(&mut fixture.seen.books).and(books);
        }
        Ok(())
    }
}

fn roles_of(fixture: &Fixture, connector: &str) -> Result<Roles> {
    let status = fixture.cluster.wait_redundant(connector)?.status.context("a connector without status")?;
    Ok(Roles { owner: status.owner, standby: status.standby, epoch: status.epoch })
}

fn wait_new_owner(fixture: &Fixture, connector: &str, before: &Roles) -> Result<()> {
    wait_for("a new owner", TAKEOVER_MAX, || {
        let status = fixture.cluster.admin.connector(connector).ok()?.status?;
        (status.epoch > before.epoch && status.owner != before.owner).then_some(())
    })
}

fn wait_all(fixture: &Fixture) -> Result<()> {
    (1..=sharers(fixture.scale)).try_for_each(|n| fixture.cluster.wait_redundant(&further_connector_name(n)).map(drop))
}
