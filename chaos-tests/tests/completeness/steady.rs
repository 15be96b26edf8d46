//! Twenty realistic streams without any fault: none may report a gap, raise an alarm, change its owner or reconnect.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use twinfeed_chaos::{
    harness::sleep_for,
    testing::{REBALANCING, ScriptedServer, TestCluster},
};

use crate::completeness::{
    exchange::{Exchange, FeedOptions, now_ms},
    oracle::Outcome,
    stream::{ACKNOWLEDGED, Keys, SEQUENCE_MODE, Stream},
};

/// The variable that sets the length of the run, and its default.
const SECONDS_VARIABLE: &str = "TWINFEED_STEADY_SECONDS";
const SECONDS: u64 = 600;

/// Events that are wrong from the creation of a stream on.
const ALARMS: &[&str] = &[
    "gap",
    "feeds.differ",
    "lines.differ_at",
    "line.behind",
    "line.excluded",
    "alignment.lost",
    "merge.notice",
    "subscription.lost",
    "owner.replaced",
    "fenced",
    "writer.merged",
];
/// Events that are wrong once a stream is redundant.
const CHANGES: &[&str] = &["at_risk", "takeover.started", "relay.broken"];

/// A kind of feed, its messages per second, and the keys that it needs.
struct Mix {
    feed: FeedOptions,
    per_second: f64,
    keys: Vec<(&'static str, &'static str)>,
}

fn mixes() -> Vec<Mix> {
    const PACED: (&str, &str) = ("twinfeed.websocket.messages.per.second", "5");
    const IGNORED: (&str, &str) = ("twinfeed.websocket.ignore.match", "/type=heartbeat");
    const FIELDS: Keys<'static> =
        &[("twinfeed.dedup.mode", "fields"), ("twinfeed.dedup.fields.exclude", "/connection")];
    let mix = |feed, per_second, keys: Keys<'static>| Mix { feed, per_second, keys: keys.to_vec() };
    let trades = FeedOptions::trades;
    let books = FeedOptions::books;
    let beating = |feed, interval_ms| FeedOptions { heartbeat_ms: Some(interval_ms), ..feed };
    let acknowledging = |feed| FeedOptions { acknowledges: true, ..feed };
    let replaying = |feed| FeedOptions { replayed: 50, ..feed };
    vec![
        mix(trades(1), 300.0, &[]),
        mix(trades(100), 200.0, &[]),
        mix(trades(1), 1.0, &[]),
        mix(acknowledging(trades(3)), 0.05, &[]),
        mix(books(1), 50.0, &[]),
        mix(books(48), 100.0, &[PACED]),
        mix(acknowledging(books(60)), 100.0, &[PACED, ACKNOWLEDGED]),
        mix(beating(acknowledging(books(5)), 5_000), 1.0, &[PACED]),
        mix(beating(trades(2), 1_000), 20.0, &[]),
        mix(beating(trades(1), 1_000), 0.2, &[]),
        mix(beating(trades(10), 15_000), 5.0, &[]),
        mix(beating(trades(1), 500), 10.0, &[IGNORED]),
        mix(replaying(trades(1)), 20.0, &[]),
        mix(beating(replaying(trades(4)), 3_000), 2.0, &[]),
        mix(trades(1), 50.0, SEQUENCE_MODE),
        mix(beating(replaying(trades(20)), 2_000), 20.0, SEQUENCE_MODE),
        mix(trades(2).interleaved(150), 40.0, &[]),
        mix(trades(10).interleaved(50), 50.0, SEQUENCE_MODE),
        mix(acknowledging(books(10).interleaved(30)), 50.0, &[ACKNOWLEDGED]),
        mix(FeedOptions { names_connection: true, ..trades(5) }, 20.0, FIELDS),
    ]
}

pub(crate) fn mixed_streams_without_a_fault() -> Result<()> {
    let seconds = match std::env::var(SECONDS_VARIABLE) {
        Ok(text) => text.parse().with_context(|| format!("{SECONDS_VARIABLE} is not a number"))?,
        Err(_) => SECONDS,
    };
    let cluster = TestCluster::start_with(3, &[REBALANCING]);
    let streams = create_on_running_feeds(&cluster)?;
    let mut problems = Vec::new();
    let mut redundant = Vec::new();
    for stream in &streams {
        match stream.wait_redundant() {
            Ok(_) => redundant.push(stream),
            Err(problem) => problems.push(problem),
        }
        stream.owed_from.set(stream.exchange().published.len());
    }
    let steady_ms = now_ms();
    sleep_for(Duration::from_secs(seconds));
    problems.extend(redundant.iter().filter_map(|stream| check(stream, steady_ms).err()));
    let texts: Vec<String> = problems.iter().map(|problem| format!("{problem:#}")).collect();
    ensure!(texts.is_empty(), "{} of {} streams failed:\n{}", texts.len(), streams.len(), texts.join("\n\n"));
    Ok(())
}

fn create_on_running_feeds(cluster: &TestCluster) -> Result<Vec<Stream>> {
    let mut streams = Vec::new();
    for Mix { feed, per_second, mut keys } in mixes() {
        let replayed = feed.replayed;
        let server = ScriptedServer::start(Exchange::new(feed));
        server.script().publish(replayed, &[]);
        server.script().start_flow(per_second);
        keys.push(("twinfeed.writer", "shared"));
        streams.push(Stream::create_on(cluster, server, &keys)?);
    }
    Ok(streams)
}

fn check(stream: &Stream, steady_ms: u64) -> Result<()> {
    stream.forbid_events(ALARMS, 0)?;
    stream.forbid_events(CHANGES, steady_ms)?;
    stream.require_connections(1)?;
    stream.wait_claimed(steady_ms)?;
    let comparison = stream.expect(Outcome::Exact)?;
    eprintln!("{}: {comparison}", stream.name);
    Ok(())
}
