//! A connector that shares the stream's writer misbehaves in several ways in turn. The stream must be barely affected.

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;
use twinfeed_proto::admin::ConnectorState;

use super::topic_deleted::{RATE, STEP_MAX, WRITERS, delivers, reached};
use crate::{
    broker::rights::{Operation, Resource, Right},
    harness::{EventLine, FeedOptions, KafkaOptions, create_topic, wait_for},
    stage::{Stage, StageOptions, wall_ms},
    story::{Facts, Story},
};

pub(super) enum BadNeighbour {
    /// Misbehaves in each [`Manner`].
    Restless,
    /// The write permission on its topic is revoked, then granted again.
    Forbidden,
}

const NEIGHBOUR: &str = "neighbour";

/// Behaviour of the neighbour between its creation and deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Manner {
    Polite,
    /// Kafka rejects all its records, which exceed its topic's size limit.
    TooLarge,
    /// Its feed is ten times as fast as the others'.
    Quick,
    /// Its buffer overflows.
    Full,
    Reconfigured,
    Restarted,
    Paused,
}

impl Manner {
    const ALL: [Self; 7] =
        [Self::Polite, Self::TooLarge, Self::Quick, Self::Full, Self::Reconfigured, Self::Restarted, Self::Paused];

    /// Returns the options of a dedicated feed, if the shared one is not enough.
    fn feed(self) -> Option<FeedOptions> {
        let (rate, size_bytes) = match self {
            Self::Quick => (10 * RATE, 200),
            Self::Full => (10 * RATE, 50_000),
            _ => return None,
        };
        Some(FeedOptions { rate: Some(rate), size_bytes, repeats: 0.0, ..FeedOptions::default() })
    }
}

impl Story for BadNeighbour {
    fn facts(&self) -> Facts {
        let (name, tells, silence_ms_max) = match self {
            Self::Restless => (
                "bad-neighbour",
                "a connector that shares the stream's writer floods, fails, is reconfigured, created and deleted",
                300,
            ),
            // As with a deleted topic, the stream waits up to 1 s for a new producer, which here also has to log in.
            Self::Forbidden => (
                "topic-forbidden-beside",
                "a connector that shares the stream's writer temporarily loses its write permission",
                1_500,
            ),
        };
        Facts { silence_ms_max: Some(silence_ms_max), needs_all: true, ..Facts::new(name, &[24], tells) }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        // The other connectors only ensure that the neighbour gets no writer of its own. Running them in a debug build
        // would leave the TLS broker a fifth of a slow machine.
        let declared = cfg!(debug_assertions) && matches!(self, Self::Forbidden);
        let subscribers = if declared { 2 } else { 2 * WRITERS };
        let feed = FeedOptions { rate: Some(RATE), subscribers, ..FeedOptions::default() };
        let kafka = match self {
            Self::Restless => KafkaOptions::Shared,
            Self::Forbidden => KafkaOptions::Guarded { long_lived: true },
        };
        Ok(StageOptions { feed, kafka, sharing: WRITERS - 1, declared, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        match self {
            Self::Restless => Manner::ALL.into_iter().try_for_each(|manner| come_and_go(stage, manner)),
            Self::Forbidden => forbid(stage),
        }
    }
}

fn forbid(stage: &mut Stage) -> Result<()> {
    let guard = stage.kafka.one()?.guard().context("this broker has no ACLs")?.clone();
    let right = |operation| Right { resource: Resource::Topic, prefix: NEIGHBOUR, operation };
    guard.grant(&[right(Operation::Read), right(Operation::Write)])?;
    let topic = format!("{NEIGHBOUR}-{}", stage.faults());
    create_topic(stage.kafka.direct(), &topic, &[])?;
    stage.cluster.admin.create(NEIGHBOUR, &stage.feed.connector(&topic))?;
    stage.cluster.wait_redundant(NEIGHBOUR)?;
    stage.fault(&format!("revoke the write permission on {topic}"));
    guard.revoke(&[right(Operation::Write)])?;
    reached(stage, NEIGHBOUR, "the status to name the permission", |status| {
        status.message.contains("grant WRITE on the topic")
    })?;
    guard.grant(&[right(Operation::Write)])?;
    reached(stage, NEIGHBOUR, "the neighbour to deliver again", delivers)?;
    stage.cluster.admin.delete(NEIGHBOUR)?;
    stage.fault_over();
    Ok(())
}

fn come_and_go(stage: &mut Stage, manner: Manner) -> Result<()> {
    let topic = format!("{}-neighbour-{}", stage.topic, stage.faults());
    let own = manner.feed().map(|options| stage.further_feed(&options)).transpose()?;
    let mut config = own.as_ref().unwrap_or(&stage.feed).connector(&topic);
    if manner == Manner::Full {
        config.push(("twinfeed.buffer.bytes.max", "1048576".to_owned()));
    }
    if manner == Manner::TooLarge {
        create_topic(stage.kafka.direct(), &topic, &[("max.message.bytes", "100")])?;
    }
    stage.fault(&format!("create a neighbour: {manner:?}"));
    stage.cluster.admin.create(NEIGHBOUR, &config)?;
    misbehave(stage, manner)?;
    stage.cluster.admin.delete(NEIGHBOUR)?;
    stage.fault_over();
    Ok(())
}

/// Makes the neighbour misbehave, and returns once the effect is visible.
fn misbehave(stage: &Stage, manner: Manner) -> Result<()> {
    let (cluster, admin) = (&stage.cluster, &stage.cluster.admin);
    let redundant = || cluster.wait_redundant(NEIGHBOUR).map(drop);
    let since_ms = wall_ms();
    let told = |what: &str, kind: &str| {
        let is_it = |event: &EventLine| event.connector == NEIGHBOUR && event.kind == kind && event.at_ms >= since_ms;
        wait_for(what, STEP_MAX, || admin.events().ok()?.iter().any(is_it).then_some(()))
    };
    match manner {
        Manner::Polite => redundant(),
        Manner::TooLarge => told("its refused records", "record.rejected"),
        Manner::Quick => {
            reached(stage, NEIGHBOUR, "its flood", |status| status.records_per_second > 5.0 * RATE as f64).map(drop)
        }
        Manner::Full => told("its full buffer", "gap"),
        Manner::Reconfigured => {
            redundant()?;
            admin.configure(NEIGHBOUR, &[("websocket.reconnect.interval.ms", "300".to_owned())])?;
            redundant()
        }
        Manner::Restarted => {
            redundant()?;
            admin.restart(NEIGHBOUR)?;
            redundant()
        }
        Manner::Paused => {
            redundant()?;
            admin.pause(NEIGHBOUR)?;
            reached(stage, NEIGHBOUR, "its pause", |status| status.state() == ConnectorState::Paused)?;
            admin.resume(NEIGHBOUR)?;
            redundant()
        }
    }
    .with_context(|| format!("a neighbour that is {manner:?}"))
}
