//! A running connector's topic is deleted. The connector becomes FAILED and reports what to do. Another connector on the same
//! nodes and brokers, or even the same writer, keeps writing. Once the topic is recreated, a restart makes the first deliver.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::{
    harness::{FeedOptions, create_topic, delete_topic, wait_for},
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story},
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

impl Story for TopicDeleted {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Apart => Facts::new(
                "topic-deleted",
                &[24],
                "a connector's topic is deleted and recreated, and the connector is restarted",
            ),
            Self::SharingAWriter => Facts::new(
                "topic-deleted-beside",
                &[24],
                "the topic of a connector that shares the stream's writer is deleted and recreated",
            ),
        };
        // A producer that has hit a deleted topic is unusable, so all streams that share it wait for a new one.
        let needs_all = matches!(self, Self::SharingAWriter);
        Facts { silence_ms_max: Some(if needs_all { 1_000 } else { 500 }), needs_all, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(match self {
            Self::Apart => StageOptions::default(),
            Self::SharingAWriter => {
                let feed = FeedOptions { rate: Some(RATE), subscribers: 2 * WRITERS, ..FeedOptions::default() };
                StageOptions { feed, sharing: WRITERS - 1, ..StageOptions::default() }
            }
        })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let topic = format!("{}-doomed-{}", stage.topic, stage.faults());
        stage.cluster.admin.create(DOOMED, &stage.feed.connector(&topic))?;
        stage.cluster.wait_redundant(DOOMED)?;
        let before = stage.roles()?;

        stage.fault(&format!("topic {topic} is deleted"));
        delete_topic(stage.kafka.direct(), &topic)?;
        let failed =
            reached(stage, DOOMED, "the connector to fail", |status| status.state() == ConnectorState::Failed)?;
        for word in [topic.as_str(), "wsctl connector restart doomed"] {
            if !failed.message.contains(word) {
                stage.found(format!("the failure message does not contain `{word}`: {}", failed.message));
            }
        }
        let neighbour = stage.cluster.admin.connector(CONNECTOR)?.status.context("a connector without status")?;
        if neighbour.state() != ConnectorState::Running || neighbour.epoch != before.epoch {
            stage.found(format!("the other connector was affected: {neighbour:?}"));
        }
        ensure!(neighbour.records_per_second > 0.0, "the other connector has no traffic");

        create_topic(stage.kafka.direct(), &topic, &[])?;
        stage.cluster.admin.restart(DOOMED)?;
        reached(stage, DOOMED, "the connector to deliver again", delivers)?;
        stage.cluster.wait_redundant(DOOMED)?;
        stage.cluster.admin.delete(DOOMED)
    }
}

pub(super) fn delivers(status: &ConnectorStatus) -> bool {
    status.state() == ConnectorState::Running && status.records_per_second > 0.0
}

pub(super) fn reached(
    stage: &Stage,
    connector: &str,
    what: &str,
    is_it: impl Fn(&ConnectorStatus) -> bool,
) -> Result<ConnectorStatus> {
    wait_for(what, STEP_MAX, || stage.cluster.admin.connector(connector).ok()?.status.filter(|status| is_it(status)))
}
