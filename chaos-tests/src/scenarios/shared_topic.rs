//! Several connectors write the same feed, including identical heartbeats, into one topic, as is common. Owners are killed
//! and paused. Each takeover must distinguish its own stream's records from the others', so that no stream loses or
//! duplicates anything.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::{FeedOptions, Verifier, contents, let_pass, wait_for},
    stage::{Roles, Stage, StageOptions, sharer},
    story::{Facts, Scale, Story},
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

impl Story for SharedTopic {
    fn facts(&self) -> Facts {
        let tells = "connectors share a topic and a feed; kill -9 of one owner, SIGSTOP of another";
        Facts::new("shared-topic", &[42], tells)
    }

    fn stage_at(&self, scale: Scale, _seed: u64) -> Result<StageOptions> {
        let sharing = sharers(scale);
        let feed = FeedOptions {
            rate: Some(RATE),
            subscribers: 2 * (sharing + 1),
            // One payload makes up a third of the messages.
            more: vec!["--hot".to_owned(), "1".to_owned()],
            ..FeedOptions::default()
        };
        Ok(StageOptions { feed, sharing, topics: Some(1), ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let first = stage.faults() / 2 % sharers(stage.scale) + 1;
        let (one, other) = (sharer(first), sharer(first % sharers(stage.scale) + 1));
        let roles = roles_of(stage, &one)?;
        stage.fault(&format!("kill {}, owner of {one}", roles.owner));
        stage.cluster.kill(&roles.owner)?;
        wait_new_owner(stage, &one, &roles)?;
        stage.wait_down(&roles.owner)?;
        stage.cluster.start_node(&roles.owner)?;
        wait_all(stage)?;

        let roles = roles_of(stage, &other)?;
        let frozen = Duration::from_millis(random.random_range(FROZEN_MS));
        stage.fault(&format!("pause {}, owner of {other}, for {} ms", roles.owner, frozen.as_millis()));
        stage.cluster.pause(&roles.owner)?;
        let_pass(frozen);
        stage.cluster.resume(&roles.owner)?;
        stage.fault_over();
        stage.wait_going_on()?;
        wait_all(stage)
    }

    /// Reads the shared topic at the end, attributes its records to streams, and verifies each stream.
    fn epilogue(&self, stage: &mut Stage) -> Result<()> {
        stage.feed.finish()?;
        stage.feed.wait_finished(READ_MAX)?;
        let (topic, sent) = (stage.topic_of(1), stage.feed.ledger()?.sent());
        let wanted = sharers(stage.scale) as u64 * sent;
        // Fewer records mean a loss; the verifier reports which ones are missing.
        let mut contents = contents(stage.kafka.direct(), [topic.clone()], (sharers(stage.scale), sent))?;
        let streams = contents.remove(&topic).unwrap_or_default();
        let written: u64 = streams.values().map(|content| content.records).sum();
        stage.seen.figures.insert("shared_records".to_owned(), written as f64);
        if written != wanted {
            let connectors = sharers(stage.scale);
            stage.found(format!(
                "{connectors} connectors wrote {written} records of {sent} messages: expected {wanted}"
            ));
        }
        if let Some(nameless) = streams.get(&None) {
            let records = nameless.records;
            stage.found(format!("{records} records of a shared topic have no stream id"));
        }
        let named: Vec<_> = streams.keys().flatten().copied().collect();
        if named.len() != sharers(stage.scale) && !streams.contains_key(&None) {
            stage.found(format!("{} connectors wrote {} streams", sharers(stage.scale), named.len()));
        }
        for stream in named {
            let dir = stage.cluster.dir();
            let verifier = Verifier::start_stream(dir, stage.kafka.direct(), &topic, &stage.feed, stream)?;
            let books = verifier.verdict(READ_MAX)?;
            stage.seen.books = std::mem::take(&mut stage.seen.books).and(books);
        }
        Ok(())
    }
}

fn roles_of(stage: &Stage, connector: &str) -> Result<Roles> {
    let status = stage.cluster.wait_redundant(connector)?.status.context("a connector without status")?;
    Ok(Roles { owner: status.owner, standby: status.standby, epoch: status.epoch })
}

fn wait_new_owner(stage: &Stage, connector: &str, before: &Roles) -> Result<()> {
    wait_for("a new owner", TAKEOVER_MAX, || {
        let status = stage.cluster.admin.connector(connector).ok()?.status?;
        (status.epoch > before.epoch && status.owner != before.owner).then_some(())
    })
}

fn wait_all(stage: &Stage) -> Result<()> {
    (1..=sharers(stage.scale)).try_for_each(|n| stage.cluster.wait_redundant(&sharer(n)).map(drop))
}
