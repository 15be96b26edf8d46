//! Two subscriptions carry the same messages with different bytes, as with feeds that put a connection id into each
//! message. They never align, which is not an error. The owner's subscription is complete and Kafka is healthy, so under
//! any memory limit nothing may be lost or reported as lost.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::{
    fixture::{Fixture, FixtureOptions, VERIFIER_TIMEOUT},
    harness::{FeedOptions, Verifier, sleep_for, wait_for},
    scenario::{Scale, Scenario, ScenarioInfo, proof},
};

pub(super) enum Unaligned {
    /// Small messages, and the least memory that can be configured.
    LeastMemory,
    /// Messages of 40 KB with default limits. The quick form uses a smaller buffer instead of a long run.
    LargeMessages,
}

const NAME: &str = "unaligned";
const BUFFER_KEY: &str = "twinfeed.buffer.bytes.max";
const STEP_MAX: Duration = Duration::from_secs(30);
const VERDICT_MAX: Duration = Duration::from_secs(120);

/// Parameters of a variant.
struct Shape {
    rate: u64,
    size_bytes: u64,
    buffer_bytes_max: Option<u64>,
    lasts: Duration,
}

impl Unaligned {
    fn shape(&self, scale: Scale) -> Shape {
        let (rate, size_bytes, buffer_bytes_max, quick_s, full_s) = match self {
            // The buffer holds 2,300 messages. The quick form sends more than that, slowly enough to outlast 5 s of a stalled broker.
            Self::LeastMemory => (scale.pick(450, 2_000), 200, Some(1_048_576), 11, 60),
            Self::LargeMessages => (100, 40_000, scale.pick(Some(16 * 1_048_576), None), 7, 600),
        };
        Shape { rate, size_bytes, buffer_bytes_max, lasts: Duration::from_secs(scale.pick(quick_s, full_s)) }
    }
}

impl Scenario for Unaligned {
    fn facts(&self) -> ScenarioInfo {
        let (name, description) = match self {
            Self::LeastMemory => {
                ("unaligned-with-limits", "no fault: subscriptions with differing bytes, a buffer of 1 MiB")
            }
            Self::LargeMessages => {
                ("unaligned-large-messages", "no fault: subscriptions with differing bytes, messages of 40 KB")
            }
        };
        ScenarioInfo { faults_per_stage: 1, ..ScenarioInfo::new(name, &[43], description) }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        // The main stream, which aligns, runs at a low rate to leave the machine to the unaligned one.
        Ok(FixtureOptions {
            feed: FeedOptions { rate: Some(300), ..FeedOptions::default() },
            ..FixtureOptions::default()
        })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        let shape = self.shape(fixture.scale);
        let options = FeedOptions {
            rate: Some(shape.rate),
            size_bytes: shape.size_bytes,
            repeats: 0.0,
            more: vec!["--mark-connections".to_owned()],
            ..FeedOptions::default()
        };
        let feed = fixture.further_feed(&options)?;
        let topic = format!("{}-{NAME}", fixture.topic);
        let mut config = feed.connector(&topic);
        config.extend(shape.buffer_bytes_max.map(|bytes| (BUFFER_KEY, bytes.to_string())));
        fixture.fault(&format!("none; {} differing messages of {} B per second", shape.rate, shape.size_bytes));
        fixture.cluster.admin.create(NAME, &config)?;
        let verifier = Verifier::start(fixture.cluster.dir(), fixture.kafka.direct(), &topic, &feed, VERIFIER_TIMEOUT)?;
        wait_for("both subscriptions of the unaligned stream", STEP_MAX, || {
            let is_up = |status: &ConnectorStatus| status.state() == ConnectorState::Running;
            let ledger = feed.ledger().ok()?;
            let up = fixture.cluster.admin.connector(NAME).ok()?.status.as_ref().is_some_and(is_up);
            (up && ledger.live("a") > 0 && ledger.live("b") > 0 && ledger.sent() > shape.rate).then_some(())
        })?;
        sleep_for(shape.lasts);
        let status = fixture.cluster.admin.connector(NAME)?.status.context("a connector without status")?;
        ensure!(!status.aligned, "subscriptions with differing bytes are reported as aligned");
        feed.finish()?;
        let books = verifier.verdict(VERDICT_MAX)?;
        let wanted = shape.rate as f64 * shape.lasts.as_secs_f64();
        let sent = books.sent;
        fixture.seen.books = std::mem::take(&mut fixture.seen.books).and(books);
        proof(sent as f64 > wanted / 2.0, &format!("only {sent} messages were sent: the machine is too slow"))?;
        let gaps: Vec<String> = gap_events(fixture)?;
        if let Some(first) = gaps.first() {
            fixture
                .add_finding(format!("nothing was missing, but {} gaps were reported, such as: {first}", gaps.len()));
        }
        fixture.cluster.admin.delete(NAME)
    }
}

fn gap_events(fixture: &Fixture) -> Result<Vec<String>> {
    let events = fixture.cluster.admin.events()?;
    Ok(events.into_iter().filter(|e| e.kind == "gap" && e.connector == NAME).map(|e| e.to_string()).collect())
}
