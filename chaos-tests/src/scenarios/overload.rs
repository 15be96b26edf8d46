//! Next to the main stream, a feed temporarily surges to twice the machine's capacity. The number of dropped messages must
//! be reported exactly, and memory and latency must soon return to normal.

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;

use super::calm::latency;
use crate::{
    harness::{FeedOptions, contents, let_pass, wait_for},
    stage::{Stage, StageOptions},
    story::{Facts, Story},
};

pub(super) struct Overload;

const FLOOD: &str = "flood";
/// Messages per second. Two cores that run everything sustain about half of it.
const RATE: u64 = 360_000;
const LASTS: Duration = Duration::from_secs(20);
const CALM_RATE: u64 = 1_000;
const MEASURED: Duration = Duration::from_secs(5);
const DRAINED_MAX: Duration = Duration::from_secs(120);
const MEMORY_BACK: Duration = Duration::from_secs(60);
/// The default of `twinfeed.buffer.bytes.max`. No other scenario fills a buffer of this size beside another connector.
const BUFFER_MIB: u64 = 256;

impl Story for Overload {
    fn facts(&self) -> Facts {
        let tells = "a feed surges to twice the sustainable rate for 20 s, next to a normal one";
        Facts { faults_per_stage: 1, ..Facts::new("overload", &[], tells) }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let feed = FeedOptions { rate: Some(CALM_RATE), ..FeedOptions::default() };
        Ok(StageOptions { feed, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        let p99 = |stage: &Stage| {
            let before = latency(stage)?;
            let_pass(MEASURED);
            Ok::<_, anyhow::Error>(latency(stage)?.since(&before).quantile_ms(0.99).unwrap_or(0.0))
        };
        let topic = format!("{}-flood", stage.topic);
        let feed =
            stage.further_feed(&FeedOptions { rate: Some(CALM_RATE), repeats: 0.0, ..FeedOptions::default() })?;
        let mut config = feed.connector(&topic);
        config.push(("twinfeed.writer", "own".to_owned()));
        // Raise the rate limit, or the flood would just wait in its socket.
        config.push(("twinfeed.websocket.received.per.second.max", RATE.to_string()));
        stage.cluster.admin.create(FLOOD, &config)?;
        stage.cluster.wait_redundant(FLOOD)?;
        let_pass(MEASURED);
        let before = [("p99_before_ms", p99(stage)?), ("memory_before_mb", stage.cluster.memory_mb())];
        stage.seen.further_buffers_mib = BUFFER_MIB;
        stage.fault("a flood");
        let began = Instant::now();
        feed.surge(RATE / CALM_RATE)?;
        let_pass(LASTS);
        feed.resume()?;
        let memory_most = stage.cluster.memory_mb();
        // Messages that the nodes could not even read are still queued at the feed.
        wait_for("the flood to be written", DRAINED_MAX, || {
            let status = stage.cluster.admin.connector(FLOOD).ok()?.status?;
            (status.unacked_records < CALM_RATE && status.records_per_second < 2.0 * CALM_RATE as f64).then_some(())
        })?;
        stage.fault_over();
        let (lasted, after) = (began.elapsed(), p99(stage)?);
        let_pass(stage.scale.pick(MEMORY_BACK / 3, MEMORY_BACK).saturating_sub(MEASURED));
        let memory_after = stage.cluster.memory_mb();
        stage.cluster.wait_redundant(FLOOD)?;
        feed.finish()?;
        feed.wait_finished(DRAINED_MAX)?;
        let sent = feed.ledger()?.sent();
        let told = stage.cluster.total("twinfeed_gap_messages_total")?;
        let contents = contents(stage.kafka.direct(), [topic.clone()], (1, sent.saturating_sub(told as u64)))?;
        let written: u64 = contents.values().flat_map(|streams| streams.values()).map(|content| content.records).sum();
        let lost = sent.saturating_sub(written) as f64;
        // A surplus means duplicates.
        if written + told as u64 != sent {
            stage.found(format!(
                "of {sent} messages of the flood, {told} were reported lost and {written} were written"
            ));
        }
        let figures = [
            ("p99_soon_after_ms", after),
            ("memory_most_mb", memory_most),
            ("memory_after_mb", memory_after),
            ("flood_seconds", lasted.as_secs_f64()),
            ("flood_sent", sent as f64),
            ("flood_lost", lost),
            ("flood_told_lost", told),
        ];
        let figures = before.into_iter().chain(figures);
        stage.seen.figures.extend(figures.map(|(name, figure)| (name.to_owned(), figure.round())));
        stage.cluster.admin.delete(FLOOD)
    }
}
