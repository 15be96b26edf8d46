//! A demanding feed server: it closes connections, refuses them for a while, pauses, and rotates its token without notice,
//! two of these at a time. The connector passes messages through three transforms and routes them to 20 topics by content.

use std::{env, fs, path::PathBuf, process, time::Duration};

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{FeedOptions, sleep_for, wait_for},
    scenario::{Scenario, ScenarioInfo},
};

pub(super) struct ChangingServer;

const RATE: u64 = 2_000;
const CHANNELS: u32 = 20;
/// Covers a refusal plus the reconnect backoff.
const BACK_MAX: Duration = Duration::from_secs(30);

/// A disruption of one subscription by the feed server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Rotation,
    Rejection,
    Token,
    Pause,
}

const CHANGES: [Change; 4] = [Change::Rotation, Change::Rejection, Change::Token, Change::Pause];

const TRANSFORMS: [(&str, &str); 9] = [
    ("twinfeed.value.format", "json"),
    ("transforms", "channel,key,venue"),
    ("transforms.channel.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.channel.fields", "channel"),
    ("transforms.key.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.key.field", "channel"),
    ("transforms.venue.type", "org.apache.kafka.connect.transforms.InsertHeader"),
    ("transforms.venue.header", "venue"),
    ("transforms.venue.value.literal", "test"),
];

/// Returns the file from which the nodes read the token on each connect.
fn token_file() -> PathBuf {
    env::temp_dir().join(format!("twinfeed-venue-{}", process::id()))
}

impl Scenario for ChangingServer {
    fn facts(&self) -> ScenarioInfo {
        let description = "the feed server closes or refuses connections, pauses and rotates tokens, two at a time; records go to 20 topics";
        ScenarioInfo::new("changing-venue", &[47], description)
    }

    fn stage(&self, seed: u64) -> Result<FixtureOptions> {
        let file = token_file();
        let token = format!("first-{seed}");
        fs::write(&file, &token)?;
        let topics = (0..CHANNELS).map(|channel| format!("\"{channel}\":\"TOPIC-{channel}\"")).collect::<Vec<_>>();
        let mut connector = vec![
            // With such frequent disconnects, the default backoff would grow to a minute.
            ("websocket.reconnect.backoff.max.ms", "5000".to_owned()),
            ("websocket.auth.token", format!("${{file:{}}}", file.display())),
            ("twinfeed.topic.field", "/channel".to_owned()),
            ("twinfeed.topic.values", format!("{{{}}}", topics.join(","))),
        ];
        connector.extend(TRANSFORMS.map(|(key, value)| (key, value.to_owned())));
        let more = ["--channels", &CHANNELS.to_string(), "--token", &token].map(str::to_owned).to_vec();
        Ok(FixtureOptions {
            feed: FeedOptions { rate: Some(RATE), more, ..FeedOptions::default() },
            connector,
            further_topics: (0..CHANNELS).map(|channel| format!("-{channel}")).collect(),
            environment: vec![("TWINFEED_SECRETS__FILE_ROOT".to_owned(), env::temp_dir().display().to_string())],
            ..FixtureOptions::default()
        })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let line = if random.random() { "a" } else { "b" };
        let changes: Vec<Change> = CHANGES.sample(random, 2).copied().collect();
        let ended = fixture.feed.ended_connections()?;
        fixture.fault(&format!("{changes:?} on path {line}"));
        for change in &changes {
            match change {
                Change::Rotation => fixture.feed.close(line)?,
                Change::Rejection => {
                    fixture.feed.refuse(line, random.random_range(1..=3))?;
                    fixture.feed.reset(line)?;
                }
                Change::Token => {
                    let token = format!("token-{:016x}", random.random::<u64>());
                    fs::write(token_file(), &token)?;
                    fixture.feed.require_token(&token)?;
                    fixture.feed.close(line)?;
                }
                Change::Pause => {
                    fixture.feed.pause()?;
                    sleep_for(Duration::from_millis(random.random_range(300..=1_500)));
                    fixture.feed.resume()?;
                }
            }
        }
        fixture.fault_over();
        wait_for("the subscription to close and reconnect", BACK_MAX, || {
            let is_back = fixture.feed.ledger().ok()?.live(line) > 0;
            (is_back && fixture.feed.ended_connections().ok()? > ended).then_some(())
        })?;
        // The next fault may hit the other subscription, and the leader's status may still predate this fault.
        fixture.wait_progress()
    }

    fn epilogue(&self, _fixture: &mut Fixture) -> Result<()> {
        Ok(fs::remove_file(token_file())?)
    }
}
