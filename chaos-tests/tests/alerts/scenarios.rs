//! The alert scenarios: their faults and the alerts that these must raise. Any alert not listed must not fire, for any connector.

use std::time::Duration;

use anyhow::Result;
use twinfeed_chaos::harness::{Feed, FeedOptions, Tls, sleep_for, wait_for};
use twinfeed_proto::admin::ConnectorState;
use twinfeed_test_databases::Postgres;

use super::{
    fixture::{AlertFixture, HOST, NARROW, PRICES, QUIET as QUIET_FEED, SINGLE},
    rules::Expected,
};

type Act = fn(&mut AlertFixture) -> Result<()>;

/// One kind of fault or routine operation.
pub(super) struct AlertScenario {
    pub(super) name: &'static str,
    /// Runs before the recording starts.
    pub(super) prepare: Act,
    pub(super) fault: Act,
    /// Seconds recorded after the fault.
    pub(super) watched: u64,
    /// Number of final seconds that are extrapolated.
    pub(super) lasting: u64,
    pub(super) repair: Act,
    pub(super) expected: Expected,
}

const QUIET: Expected = Expected { soon: &[], late: &[], passing: &[] };
/// Seconds needed to capture a steady state.
const LASTING_S: u64 = 3;
/// Seconds until the effects of a fault are visible.
const WATCHED_S: u64 = 5;
/// Enough leader changes to exceed the alert's threshold.
const HANGS: usize = 4;
const SINK: &str = "sink";
const ARCHIVED: &str = "archived";
const STEP_MAX: Duration = Duration::from_secs(30);

const fn scenario(name: &'static str, fault: Act, expected: Expected) -> AlertScenario {
    AlertScenario { name, prepare: nothing, fault, watched: WATCHED_S, lasting: LASTING_S, repair: nothing, expected }
}

fn nothing(_: &mut AlertFixture) -> Result<()> {
    Ok(())
}

pub(super) const ALL: &[AlertScenario] = &[
    scenario("everything-is-well", nothing, QUIET),
    scenario("roles-change-as-planned", roles_change, QUIET),
    scenario("one-is-paused-and-one-deleted", paused_and_deleted, QUIET),
    // Messages sent meanwhile are missing, which is reported as a gap.
    scenario("stopped-and-resumed", stopped_and_resumed, Expected { soon: &["GapReported prices"], ..QUIET }),
    AlertScenario { prepare: quiet_owner, repair: undrain, ..scenario("a-drain", drain, QUIET) },
    AlertScenario {
        prepare: spare_owner,
        repair: AlertFixture::restart_killed,
        ..scenario("the-owner-is-killed", kill_owner, ONE_DOWN)
    },
    AlertScenario {
        prepare: leader_owns,
        repair: AlertFixture::restart_killed,
        ..scenario("the-leader-that-owns-is-killed", kill_owner, ONE_DOWN)
    },
    AlertScenario {
        prepare: spare_owner,
        repair: restart_and_paths_up,
        ..scenario("a-takeover-without-redundancy", kill_owner_without_standby, GAP)
    },
    AlertScenario {
        watched: 7,
        lasting: 5,
        repair: paths_up,
        ..scenario("the-standbys-line-is-down", standby_path_down, ONE_LINE)
    },
    AlertScenario {
        watched: 7,
        lasting: 5,
        repair: paths_up,
        ..scenario("both-lines-are-down", both_paths_down, NO_LINE)
    },
    AlertScenario {
        watched: 10,
        repair: paths_up,
        ..scenario("the-owners-line-is-silent", owner_path_silent, SILENT_LINE)
    },
    AlertScenario { watched: 11, repair: paths_up, ..scenario("a-line-leaves-some-out", path_omits, LACKING) },
    AlertScenario {
        repair: |fixture| fixture.feed.resume(),
        ..scenario("the-feed-falls-silent", feed_silent, SILENT_FEED)
    },
    AlertScenario { repair: topicless_is_deleted, ..scenario("connectors-that-have-failed", failed, FAILED) },
    AlertScenario { prepare: bulk, repair: resume_kafka, ..scenario("kafka-hangs", kafka_hangs, HANGING) },
    AlertScenario { prepare: no_narrow, watched: 0, lasting: 8, ..scenario("commits-are-slow", slow_commits, SLOW) },
    AlertScenario { repair: delete_late, ..scenario("a-feed-lags", lagging_feed, LAGGING) },
    AlertScenario {
        prepare: create_archived,
        repair: delete_archived,
        ..scenario("an-archive-fails", fill_fails, UNFILLED)
    },
    AlertScenario { repair: certificates_renewed, ..scenario("certificates-end-soon", certificates_end, ENDING) },
    AlertScenario { repair: delete_sink, ..scenario("a-tolerant-sinks-database-hangs", database_hangs, STALLED) },
    AlertScenario { repair: delete_sink, ..scenario("a-sink-misses-deleted-records", sink_misses_records, SINK_GAP) },
    AlertScenario { repair: delete_sink, ..scenario("a-sinks-topic-is-missing", sink_lacks_topic, SINK_NOTE) },
    scenario("a-stranger-writes-in-its-place", fence_twice, FENCED),
    scenario("leaders-hang-again-and-again", hang_often, FLAPPING),
    AlertScenario {
        prepare: only_prices,
        repair: AlertFixture::restart_killed,
        ..scenario("no-majority", two_down, NO_MAJORITY)
    },
];

/// A node is down: its scrape target is missing, and the quorum has no margin.
const ONE_DOWN: Expected = Expected {
    soon: &["ConnectorDown", "RaftQuorumAtRisk"],
    late: &["ConnectorDown", "RaftQuorumAtRisk"],
    passing: &[],
};
const GAP: Expected = Expected {
    soon: &["ConnectorDown", "RaftQuorumAtRisk", "GapReported prices"],
    // From the subscription that was down before.
    passing: &["FrequentReconnections prices secondary"],
    ..ONE_DOWN
};
const SINK_GAP: Expected = Expected { soon: &["GapReported sink"], ..QUIET };
const SINK_NOTE: Expected = Expected { late: &["TaskHasNote sink"], ..QUIET };
const ONE_LINE: Expected = Expected {
    soon: &["FeedRedundancyLost prices", "FrequentReconnections prices secondary"],
    late: &["FeedRedundancyLost prices", "FrequentReconnections prices secondary", "StreamAtRisk prices"],
    passing: &[],
};
const NO_LINE: Expected = Expected {
    soon: &[
        "ConnectorNotRunning prices",
        "FeedRedundancyLost prices",
        "FrequentReconnections prices primary",
        "FrequentReconnections prices secondary",
        "WebSocketDisconnected prices",
    ],
    late: &[
        "CompletenessUnknown prices",
        "ConnectorNotRunning prices",
        "FeedRedundancyLost prices",
        "FrequentReconnections prices primary",
        "FrequentReconnections prices secondary",
        "LowThroughput prices",
        "NoMessagesReceived prices",
        "StaleFeed prices",
        "StreamAtRisk prices",
        "WebSocketDisconnected prices",
    ],
    passing: &[],
};
const SILENT_LINE: Expected = Expected {
    soon: &["LineBehind prices primary"],
    late: &["LineBehind prices primary", "StreamAtRisk prices"],
    // Only the other subscription received the messages of the last minute.
    passing: &["FeedLinesDiffer prices secondary", "FrequentReconnections prices primary"],
};
const LACKING: Expected = Expected {
    soon: &[],
    late: &["FeedLinesDiffer prices primary"],
    // The subscription repeatedly falls behind and is reconnected.
    passing: &["LineBehind prices secondary", "StreamAtRisk prices", "FrequentReconnections prices secondary"],
};
const SILENT_FEED: Expected = Expected {
    soon: &[],
    late: &[
        "LowThroughput lone",
        "LowThroughput narrow",
        "LowThroughput prices",
        "NoMessagesReceived lone",
        "NoMessagesReceived narrow",
        "NoMessagesReceived prices",
        "StaleFeed lone",
        "StaleFeed narrow",
        "StaleFeed prices",
    ],
    passing: &[],
};
const FAILED: Expected = Expected {
    soon: &[
        "ConnectorNotRunning prices",
        "ConnectorNotRunning topicless",
        "FeedRedundancyLost prices",
        "WebSocketDisconnected prices",
    ],
    late: &[
        "CompletenessUnknown prices",
        "ConnectorNotRunning prices",
        "ConnectorNotRunning topicless",
        "FeedRedundancyLost prices",
        "LowThroughput prices",
        "NoMessagesReceived prices",
        "StaleFeed prices",
        "StreamAtRisk prices",
        "StreamAtRisk topicless",
        "WebSocketDisconnected prices",
    ],
    passing: &[],
};
const HANGING: Expected = Expected {
    soon: &[
        "ConnectorNotRunning bulk",
        "ConnectorNotRunning lone",
        "ConnectorNotRunning narrow",
        "ConnectorNotRunning prices",
        "QueueNearlyFull narrow",
    ],
    late: &[
        "CompletenessUnknown bulk",
        "CompletenessUnknown lone",
        "CompletenessUnknown narrow",
        "CompletenessUnknown prices",
        "ConnectorNotRunning bulk",
        "ConnectorNotRunning lone",
        "ConnectorNotRunning narrow",
        "ConnectorNotRunning prices",
        "HighMessageDropRate narrow",
        "HighProcessingLag bulk",
        "QueueNearlyFull narrow",
        "StreamAtRisk bulk",
        "StreamAtRisk narrow",
        "StreamAtRisk prices",
        "WriteRateLagging lone",
        "WriteRateLagging narrow",
        "WriteRateLagging prices",
    ],
    // At 3,000 messages per second, any delay on the machine shows here first.
    passing: &["GapReported narrow", "WriteRateLagging bulk"],
};
const SLOW: Expected =
    Expected { soon: &[], late: &["HighProcessingLatency lone", "HighProcessingLatency prices"], passing: &[] };
const LAGGING: Expected = Expected { soon: &["FeedLagging late"], late: &["FeedLagging late"], passing: &[] };
const UNFILLED: Expected =
    Expected { soon: &["GapReported archived"], late: &["FillStuck archived", "GapNotFilled archived"], passing: &[] };
const ENDING: Expected = Expected { soon: &["CertificateExpires"], late: &["CertificateExpires"], passing: &[] };
const STALLED: Expected = Expected {
    soon: &["ConnectorNotRunning sink", "TaskSkipsRecords sink"],
    late: &["ConnectorNotRunning sink", "TaskFallingBehind sink", "TaskStalled sink"],
    passing: &[],
};
const FENCED: Expected = Expected { soon: &["ProducerFenced prices"], ..QUIET };
const FLAPPING: Expected = Expected {
    soon: &["RaftLeaderFlapping"],
    late: &["RaftLeaderFlapping"],
    // For any connector of the paused node. Whether it first learns of its replacement from Kafka or from Raft is a race.
    passing: &["ProducerFenced prices", "ProducerFenced narrow", "ProducerFenced quiet", "ProducerFenced lone"],
};
const NO_MAJORITY: Expected = Expected {
    soon: &["ConnectorDown", "RaftNoLeader", "RaftQuorumAtRisk"],
    late: &["ConnectorDown", "RaftNoLeader", "RaftQuorumAtRisk", "StreamAtRisk prices"],
    // Until the remaining node has opened its local secondary.
    passing: &["FeedRedundancyLost prices"],
};

/// A failover, followed by a rolling update.
fn roles_change(fixture: &mut AlertFixture) -> Result<()> {
    let status = fixture.status(PRICES)?;
    fixture.cluster.admin.failover(PRICES, &status.standby)?;
    fixture.wait_healthy()?;
    fixture.cluster.admin.configure(PRICES, &[("twinfeed.commit.interval.ms", "20".to_owned())])?;
    fixture.wait_healthy()
}

fn paused_and_deleted(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.pause(PRICES)?;
    fixture.cluster.admin.delete(NARROW)
}

fn stopped_and_resumed(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.stop(PRICES)?;
    fixture.reaches(PRICES, |status| status.state() == ConnectorState::Stopped)?;
    fixture.seconds(2);
    fixture.cluster.admin.resume(PRICES)?;
    fixture.wait_healthy()
}

/// A feed that has never sent anything must not prevent a drain.
fn quiet_owner(fixture: &mut AlertFixture) -> Result<()> {
    let owner = fixture.status(QUIET_FEED)?.owner;
    fixture.move_to(&owner)?;
    fixture.wait_healthy()
}

fn drain(fixture: &mut AlertFixture) -> Result<()> {
    let owner = fixture.status(PRICES)?.owner;
    fixture.cluster.admin.drain(&owner)?;
    fixture.wait_healthy()
}

fn undrain(fixture: &mut AlertFixture) -> Result<()> {
    let nodes: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    nodes.iter().try_for_each(|node| fixture.cluster.admin.undrain(node))
}

fn certificates_end(fixture: &mut AlertFixture) -> Result<()> {
    renew(fixture, 6, "7")
}

fn certificates_renewed(fixture: &mut AlertFixture) -> Result<()> {
    // A new certificate for a week causes no alert.
    renew(fixture, 0, "7")
}

/// Renews the certificates and waits for the nodes, which check their files every second.
fn renew(fixture: &mut AlertFixture, days_ago: u32, days: &str) -> Result<()> {
    fixture.cluster.protect(Tls::Required)?.tls_days_ago(days_ago, &["renew", "--days", days])?;
    fixture.seconds(3);
    Ok(())
}

fn spare_owner(fixture: &mut AlertFixture) -> Result<()> {
    let owner = fixture.status(PRICES)?.owner;
    fixture.spare(&owner)?;
    fixture.wait_healthy()
}

fn leader_owns(fixture: &mut AlertFixture) -> Result<()> {
    let leader = fixture.cluster.leader()?;
    fixture.move_to(&leader)?;
    spare_owner(fixture)
}

fn kill_owner(fixture: &mut AlertFixture) -> Result<()> {
    let owner = fixture.status(PRICES)?.owner;
    fixture.kill(&owner)?;
    fixture.wait_healthy()
}

fn kill_owner_without_standby(fixture: &mut AlertFixture) -> Result<()> {
    let path = fixture.path(false)?;
    fixture.feed.down(&path)?;
    fixture.reaches(PRICES, |status| status.at_risk)?;
    fixture.seconds(1);
    let owner = fixture.status(PRICES)?.owner;
    fixture.kill(&owner)?;
    fixture.feed.up(&path)?;
    fixture.wait_healthy()
}

fn restart_and_paths_up(fixture: &mut AlertFixture) -> Result<()> {
    paths_up(fixture)?;
    fixture.restart_killed()
}

fn paths_up(fixture: &mut AlertFixture) -> Result<()> {
    ["a", "b"].iter().try_for_each(|path| fixture.feed.up(path).and_then(|()| fixture.feed.unsilence(path)))
}

fn standby_path_down(fixture: &mut AlertFixture) -> Result<()> {
    fixture.feed.down(&fixture.path(false)?)?;
    fixture.reaches(PRICES, |status| status.at_risk)
}

fn both_paths_down(fixture: &mut AlertFixture) -> Result<()> {
    ["a", "b"].iter().try_for_each(|path| fixture.feed.down(path))?;
    fixture.reaches(PRICES, |status| status.state() != ConnectorState::Running)
}

fn owner_path_silent(fixture: &mut AlertFixture) -> Result<()> {
    fixture.feed.silence(&fixture.path(true)?)
}

fn path_omits(fixture: &mut AlertFixture) -> Result<()> {
    fixture.feed.omit(&fixture.path(false)?, 4)
}

/// Pauses a healthy feed. A failover during the silence must not make it look like a new stream.
fn feed_silent(fixture: &mut AlertFixture) -> Result<()> {
    fixture.feed.pause()?;
    fixture.seconds(3);
    let (standby, epoch) = {
        let status = fixture.status(PRICES)?;
        (status.standby, status.epoch)
    };
    fixture.cluster.admin.failover(PRICES, &standby)?;
    fixture.reaches(PRICES, |status| status.epoch > epoch)
}

/// Fails two connectors: one may not reconnect and is disconnected, the other has no topic.
fn failed(fixture: &mut AlertFixture) -> Result<()> {
    let lines = [fixture.feed.url("a"), fixture.feed.url("b")];
    fixture.create("topicless", lines, &[("kafka.topic", "never-made"), ("twinfeed.topic.create", "false")])?;
    fixture.cluster.admin.configure(PRICES, &[("websocket.reconnect.enabled", "false".to_owned())])?;
    fixture.seconds(1);
    fixture.wait_healthy()?;
    ["a", "b"].iter().try_for_each(|path| fixture.feed.close(path))?;
    fixture.reaches(PRICES, |status| status.state() == ConnectorState::Failed)?;
    fixture.reaches("topicless", |status| status.state() == ConnectorState::Failed)
}

fn topicless_is_deleted(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.delete("topicless")
}

/// Adds a connector with a high rate, so that its backlog grows quickly.
fn bulk(fixture: &mut AlertFixture) -> Result<()> {
    let options = FeedOptions { rate: Some(3_000), size_bytes: 50, ..FeedOptions::default() };
    let feed = Feed::start(fixture.cluster.dir(), HOST, &options)?;
    fixture.create("bulk", [feed.url("a"), feed.url("b")], &[])?;
    fixture.more.push(feed);
    fixture.cluster.wait_redundant("bulk").map(drop)
}

/// Adds a connector whose messages arrive ten seconds after their own time.
fn lagging_feed(fixture: &mut AlertFixture) -> Result<()> {
    let first_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() - 10_000;
    let lines: Vec<String> = (0..6_000).map(|number| format!("0\t{{\"at\":{}}}\n", first_ms + number * 50)).collect();
    let capture = fixture.cluster.dir().join("late.tsv");
    std::fs::write(&capture, lines.concat())?;
    let more = vec!["--replay".to_owned(), capture.display().to_string()];
    let options = FeedOptions { rate: Some(20), subscribers: 1, more, ..FeedOptions::default() };
    let feed = Feed::start(fixture.cluster.dir(), HOST, &options)?;
    let keys = [("twinfeed.redundancy", "single"), ("twinfeed.timestamp.field", "/at")];
    fixture.create("late", [feed.url("a"), feed.url("a")], &keys)?;
    fixture.more.push(feed);
    fixture.reaches("late", |status| status.note.contains("the feed lags"))?;
    // Its completeness advances only once the messages' times have passed the start of the subscription.
    fixture.wait_complete("late")
}

fn delete_late(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.delete("late")
}

/// Creates a connector whose archive is a path that its feed's server does not have.
fn create_archived(fixture: &mut AlertFixture) -> Result<()> {
    let options = FeedOptions { rate: Some(20), subscribers: 1, ..FeedOptions::default() };
    let feed = Feed::start(fixture.cluster.dir(), HOST, &options)?;
    let archive = feed.url("missing").replacen("ws", "http", 1) + "?from={from_ms}&to={to_ms}";
    let keys = [
        ("twinfeed.redundancy", "single"),
        ("twinfeed.backfill.url", &archive),
        ("twinfeed.backfill.margin.ms", "500"),
    ];
    fixture.create(ARCHIVED, [feed.url("a"), feed.url("a")], &keys)?;
    fixture.more.push(feed);
    fixture.reaches(ARCHIVED, |status| status.records_committed > 0)
}

fn fill_fails(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.stop(ARCHIVED)?;
    fixture.reaches(ARCHIVED, |status| status.state() == ConnectorState::Stopped)?;
    fixture.seconds(2);
    fixture.cluster.admin.resume(ARCHIVED)?;
    wait_for("a stuck fill", STEP_MAX, || fixture.cluster.admin.history(ARCHIVED).ok()??.fill?.stuck.then_some(()))
}

fn delete_archived(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.delete(ARCHIVED)
}

fn kafka_hangs(fixture: &mut AlertFixture) -> Result<()> {
    fixture.kafka.one()?.pause()?;
    fixture.seconds(10);
    Ok(())
}

/// Resumes Kafka and waits for commits. Recovery takes seconds, and the next scenario needs a responsive broker.
fn resume_kafka(fixture: &mut AlertFixture) -> Result<()> {
    let before = fixture.status(PRICES)?.records_committed;
    fixture.kafka.one()?.resume()?;
    fixture.reaches(PRICES, |status| status.records_committed > before)?;
    fixture.cluster.admin.delete("bulk")
}

/// Deletes `narrow`. Its buffer holds three seconds, so on a slow machine it would overflow and rightly report a gap.
fn no_narrow(fixture: &mut AlertFixture) -> Result<()> {
    fixture.cluster.admin.delete(NARROW)
}

fn slow_commits(fixture: &mut AlertFixture) -> Result<()> {
    for _ in 0..4 {
        fixture.kafka.one()?.pause()?;
        sleep_for(Duration::from_millis(1_400));
        fixture.kafka.one()?.resume()?;
        sleep_for(Duration::from_millis(1_100));
    }
    Ok(())
}

/// Writes `prices` to a table with these columns, and skips the messages that it refuses.
fn start_sink(fixture: &mut AlertFixture, columns: &str) -> Result<()> {
    let database = fixture.database.insert(Postgres::start()).create_database();
    database.sql(&format!("create table prices ({columns})"));
    let config = [
        ("connector.class", "JdbcSink"),
        ("connection.url", &database.jdbc_url()),
        ("connection.user", database.user()),
        ("connection.password", database.password()),
        ("topics", &fixture.topic(PRICES)),
        ("table.name.format", "prices"),
        ("errors.tolerance", "all"),
        // Without it, the sink would have a note about the other fields.
        ("fields.whitelist", "n,hot"),
    ];
    fixture.cluster.admin.create(SINK, &config.map(|(key, value)| (key, value.to_owned())))?;
    fixture.reaches(SINK, |status| status.records_committed > 0)
}

fn database_hangs(fixture: &mut AlertFixture) -> Result<()> {
    start_sink(fixture, "n bigint check (n % 10 <> 0)")?;
    fixture.seconds(3);
    if let Some(server) = &fixture.database {
        server.freeze();
    }
    fixture.reaches(SINK, |status| status.state() != ConnectorState::Running)
}

/// Deletes records while the sink is stopped, as retention would.
fn sink_misses_records(fixture: &mut AlertFixture) -> Result<()> {
    start_sink(fixture, "n bigint, hot bigint")?;
    fixture.cluster.admin.stop(SINK)?;
    fixture.seconds(3);
    fixture.delete_records(PRICES)?;
    fixture.cluster.admin.resume(SINK)?;
    fixture.reaches(SINK, |status| status.state() == ConnectorState::Running)
}

fn sink_lacks_topic(fixture: &mut AlertFixture) -> Result<()> {
    start_sink(fixture, "n bigint, hot bigint")?;
    fixture.cluster.admin.configure(SINK, &[("topics", fixture.topic("misspelt"))])?;
    fixture.reaches(SINK, |status| !status.note.is_empty())
}

fn delete_sink(fixture: &mut AlertFixture) -> Result<()> {
    fixture.database = None;
    fixture.cluster.admin.delete(SINK)
}

/// Fences twice, because a single fencing also occurs in a normal takeover.
fn fence_twice(fixture: &mut AlertFixture) -> Result<()> {
    fixture.fence(PRICES)?;
    fixture.fence(PRICES)
}

/// Repeatedly pauses the leader, long enough for another node to become leader and owner.
fn hang_often(fixture: &mut AlertFixture) -> Result<()> {
    for _ in 0..HANGS {
        let leader = fixture.cluster.leader()?;
        fixture.move_to(&leader)?;
        fixture.make_owner(SINGLE, &leader)?;
        let epoch = fixture.status(PRICES)?.epoch;
        fixture.cluster.pause(&leader)?;
        let others = fixture.reaches(PRICES, |status| status.epoch > epoch && status.owner != leader);
        fixture.cluster.resume(&leader)?;
        others?;
        fixture.cluster.wait_settled()?;
        fixture.cluster.wait_redundant(PRICES)?;
    }
    fixture.wait_healthy()
}

fn only_prices(fixture: &mut AlertFixture) -> Result<()> {
    [NARROW, QUIET_FEED, SINGLE].iter().try_for_each(|name| fixture.cluster.admin.delete(name))
}

fn two_down(fixture: &mut AlertFixture) -> Result<()> {
    let owner = fixture.status(PRICES)?.owner;
    let others: Vec<String> =
        fixture.cluster.nodes.iter().map(|node| node.name.clone()).filter(|node| *node != owner).collect();
    others.iter().try_for_each(|node| fixture.cluster.kill(node))?;
    wait_for("the loss of the leader", STEP_MAX, || {
        fixture.cluster.admin.status().ok().filter(|status| status.leader.is_empty()).map(drop)
    })
}
