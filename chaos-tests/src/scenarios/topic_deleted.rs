//! A running connector's topic is deleted. The connector becomes FAILED and reports what to do. Another connector on the same
//! nodes and brokers, or even the same writer, keeps writing. Once the topic is recreated, a restart makes the first deliver.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{FeedOptions, create_topic, delete_topic, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) enum TopicDeleted {
    /// The connector has its own writer.
    Apart,
    /// The connector shares the main stream's writer.
    SharingAWriter,
}

const DOOMED: &str = "doomed";
/// The number of shared writers. With this many connectors, the next one joins the first writer; see `control::limits`.
pub(super) const WRITERS: usize = 3 * 8;
/// Messages per second of the feed that all connectors read.
pub(super) const RATE: u64 = 100;
pub(super) const STEP_MAX: Duration = Duration::from_secs(40);

impl Scenario for TopicDeleted {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Apart => ScenarioInfo::new(
                "topic-deleted",
                &[24],
                "a connector's topic is deleted and recreated, and the connector is restarted",
            ),
            Self::SharingAWriter => ScenarioInfo::new(
                "topic-deleted-beside",
                &[24],
                "the topic of a connector that shares the stream's writer is deleted and recreated",
            ),
        };
        // A producer that has hit a deleted topic is unusable, so all streams that share it wait for a new one.
        let needs_all = matches!(self, Self::SharingAWriter);
        ScenarioInfo { silence_ms_max: Some(if needs_all { 1_000 } else { 500 }), needs_all, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(match self {
            Self::Apart => FixtureOptions::default(),
            Self::SharingAWriter => {
                let feed = FeedOptions { rate: Some(RATE), subscribers: 2 * WRITERS, ..FeedOptions::default() };
                FixtureOptions { feed, sharing: WRITERS - 1, ..FixtureOptions::default() }
            }
        })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let topic = format!("{}-doomed-{}", fixture.topic, fixture.faults());
        fixture.cluster.admin.create(DOOMED, &fixture.feed.connector(&topic))?;
        fixture.cluster.wait_redundant(DOOMED)?;
        let before = fixture.roles()?;

        fixture.fault(&format!("topic {topic} is deleted"));
        delete_topic(fixture.kafka.direct(), &topic)?;
        let failed =
            reached(fixture, DOOMED, "the connector to fail", |status| status.state() == ConnectorState::Failed)?;
        for word in [topic.as_str(), "wsctl connector restart doomed"] {
            if !failed.message.contains(word) {
                fixture.add_finding(format!("the failure message does not contain `{word}`: {}", failed.message));
            }
        }
        let neighbour = fixture.cluster.admin.connector(CONNECTOR)?.status.context("a connector without status")?;
        if neighbour.state() != ConnectorState::Running || neighbour.epoch != before.epoch {
            fixture.add_finding(format!("the other connector was affected: {neighbour:?}"));
        }
        ensure!(neighbour.records_per_second > 0.0, "the other connector has no traffic");

        create_topic(fixture.kafka.direct(), &topic, &[])?;
        fixture.cluster.admin.restart(DOOMED)?;
        reached(fixture, DOOMED, "the connector to deliver again", delivers)?;
        fixture.cluster.wait_redundant(DOOMED)?;
        fixture.cluster.admin.delete(DOOMED)
    }
}

pub(super) fn delivers(status: &ConnectorStatus) -> bool {
    status.state() == ConnectorState::Running && status.records_per_second > 0.0
}

pub(super) fn reached(
    fixture: &Fixture,
    connector: &str,
    what: &str,
    is_it: impl Fn(&ConnectorStatus) -> bool,
) -> Result<ConnectorStatus> {
    wait_for(what, STEP_MAX, || fixture.cluster.admin.connector(connector).ok()?.status.filter(|status| is_it(status)))
}
