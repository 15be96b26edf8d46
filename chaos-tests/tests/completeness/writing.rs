//! Faults between a node and the topic: a broker that stalls or commits early, a full buffer, and a poison message.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use twinfeed_chaos::{
    harness::{
        KafkaOptions, TopicReader,
        kafka_proxy::{Api, KafkaProxy, RequestFault},
        sleep_for, wait_for,
    },
    testing::TestCluster,
};
use twinfeed_proto::admin::{ConnectorState, ConnectorStatus};

use crate::completeness::{
    exchange::{Condition, FeedOptions, Path, now_ms},
    oracle::{Gap, Outcome},
    stream::{Keys, ORDINARY_RATE, SINGLE, Stream},
};

/// Makes a message's id its key. A message that is not JSON fails.
const KEYED: Keys<'static> = &[
    ("twinfeed.value.format", "json"),
    ("transforms", "key,plain"),
    ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.key.fields", "id"),
    ("transforms.plain.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.plain.field", "id"),
];
const CURSOR: Keys<'static> = &[("twinfeed.cursor.field", "/id"), ("twinfeed.cursor.parameter", "cursor")];
const SMALLEST_BUFFER: (&str, &str) = ("twinfeed.buffer.bytes.max", "1048576");
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a feed that fills the smallest buffer in 3 s at the ordinary rate.
fn large_trades() -> FeedOptions {
    FeedOptions { padding_bytes: 16_000, ..FeedOptions::trades(1) }
}

/// The node does not read the feed while its buffer is full, and the server closes the connection meanwhile.
pub(crate) fn closed_while_blocked() -> Result<()> {
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: false }, 1);
    let keys = [SINGLE, SMALLEST_BUFFER, ("twinfeed.buffer.full", "block"), ("websocket.message.queue.size", "10")];
    let stream = Stream::flowing(&cluster, large_trades(), &keys, ORDINARY_RATE)?;
    cluster.kafka().one()?.pause()?;
    stream.wait_event("feed.blocked")?;
    sleep_for(Duration::from_secs(2));
    stream.exchange().set(Path::Primary, Condition::Closing);
    sleep_for(Duration::from_secs(10));
    cluster.kafka().one()?.resume()?;
    stream.wait_reconnected(Path::Primary, 1)?;
    stream.finish_with_reported_loss().map(drop)
}

/// A repeated commit request commits some partitions of a later transaction, and the owner dies before it writes the rest.
pub(crate) fn kill_after_partial_commit() -> Result<()> {
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: true }, 3);
    let keys = [KEYED, &[SINGLE, ("topic.creation.default.partitions", "4")]].concat();
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), &keys, 200.0)?;
    let status = commit_in_part(&stream, &cluster.kafka().proxies[0])?;
    cluster.kill(&status.owner)?;
    let killed_ms = now_ms();
    cluster.kafka().proxies[0].release();
    stream.wait_until("a new owner", || stream.status().is_some_and(|now| now.epoch > status.epoch))?;
    let comparison = stream.finish_with_reported_loss()?;
    let before_kill: Vec<_> = comparison.missing.iter().filter(|missing| missing.sent_ms < killed_ms).collect();
    let has_hole = before_kill.windows(2).any(|pair| pair[0].id + 1 < pair[1].id);
    stream.require(has_hole, "the fault is not proven: no transaction was committed in part")
}

/// The same, on a feed that replays from a cursor.
pub(crate) fn replay_after_partial_commit() -> Result<()> {
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: true }, 3);
    let keys = [KEYED, CURSOR, &[SINGLE, ("topic.creation.default.partitions", "4")]].concat();
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), &keys, 200.0)?;
    let status = commit_in_part(&stream, &cluster.kafka().proxies[0])?;
    cluster.kill(&status.owner)?;
    stream.wait_until("a transaction that is committed in part", || {
        let last = stream.last_written().ok().flatten();
        stream.compare().is_ok_and(|found| found.missing.first().is_some_and(|first| Some(first.id) < last))
    })?;
    cluster.kafka().proxies[0].release();
    stream.wait_until("a new owner", || stream.status().is_some_and(|now| now.epoch > status.epoch))?;
    stream.finish(Outcome::Exact).map(drop)
}

/// Holds the records of one partition back until the copy of an earlier commit request has been answered.
fn commit_in_part(stream: &Stream, proxy: &KafkaProxy) -> Result<ConnectorStatus> {
    const ATTEMPTS_MAX: usize = 10;
    for _ in 0..ATTEMPTS_MAX {
        let status = stream.wait("a status", || stream.status())?;
        let touched = proxy.touched();
        let late = proxy.late();
        proxy.set(Api::EndTxn, RequestFault::Duplicate(Duration::from_millis(1_200)), 1);
        wait_for("a commit", REQUEST_TIMEOUT, || (proxy.touched() > touched).then_some(()))?;
        proxy.set_in_transaction(2, RequestFault::HoldUntilReleased);
        wait_for("a held request", REQUEST_TIMEOUT, || (proxy.held() > 0).then_some(()))?;
        // On a slow machine the copy can come before the next transaction.
        if proxy.late() == late {
            wait_for("the answer to the copy", REQUEST_TIMEOUT, || (proxy.late() > late).then_some(()))?;
            return Ok(status);
        }
        proxy.release();
        stream.wait_progress()?;
    }
    bail!("the fault is not proven: the copy of the commit request always came too early")
}

/// All nodes restart, and Kafka does not answer for 4 s while they look for the cursor.
pub(crate) fn cursor_read_from_stalled_broker() -> Result<()> {
    const NODES: [&str; 3] = ["n1", "n2", "n3"];
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: false }, NODES.len());
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), CURSOR, ORDINARY_RATE)?;
    for node in NODES {
        cluster.kill(node)?;
    }
    let earlier_connections = stream.exchange().connections.len();
    cluster.kafka().one()?.pause()?;
    for node in NODES {
        cluster.start_node(node)?;
    }
    cluster.wait_settled()?;
    sleep_for(Duration::from_secs(4));
    cluster.kafka().one()?.resume()?;
    stream.wait_progress()?;
    let all_resumed = stream.exchange().connections[earlier_connections..].iter().all(|new| new.cursor.is_some());
    stream.require(all_resumed, "a node connected without the cursor")?;
    stream.finish(Outcome::Exact).map(drop)
}

/// The buffer overflows for 27 s, during which the notices about that wait in the same buffer.
pub(crate) fn notices_in_full_buffer(policy: &str) -> Result<()> {
    const GAP_TOPIC: &str = "gaps";
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: false }, 1);
    let keys = [SINGLE, SMALLEST_BUFFER, ("twinfeed.buffer.full", policy), ("twinfeed.gap.topic.name", GAP_TOPIC)];
    let stream = Stream::flowing(&cluster, large_trades(), &keys, ORDINARY_RATE)?;
    cluster.kafka().one()?.pause()?;
    stream.wait_event("gap")?;
    sleep_for(Duration::from_secs(27));
    cluster.kafka().one()?.resume()?;
    let missing = stream.finish_with_reported_loss()?.missing;
    let mut reader = TopicReader::new(cluster.bootstrap(), GAP_TOPIC)?;
    let mut notices: Vec<Gap> = Vec::new();
    let mut unnoticed = missing.len();
    let waited = stream.wait_until("a notice for every lost message", || {
        let is_read = reader.read(|_, record| notices.extend(Gap::of_notice(&record))).is_ok();
        unnoticed = missing.iter().filter(|lost| !notices.iter().any(|gap| gap.contains(lost.sent_ms))).count();
        is_read && unnoticed == 0
    });
    waited.map_err(|error| error.context(format!("{unnoticed} lost messages are outside the notices {notices:?}")))
}

/// An operator corrects a connector that has failed on a message, and restarts it at once.
pub(crate) fn restart_after_poison_message() -> Result<()> {
    let cluster = TestCluster::start(3);
    let stream = Stream::flowing(&cluster, FeedOptions::trades(1), KEYED, ORDINARY_RATE)?;
    stream.exchange().broadcast("not JSON");
    stream.wait_until("a failed connector", || {
        stream.status().is_some_and(|status| status.state() == ConnectorState::Failed)
    })?;
    // A backlog builds up.
    sleep_for(Duration::from_secs(1));
    stream.admin.configure(&stream.name, &[("errors.tolerance", "all".to_owned())])?;
    // A restart that would lose messages may be refused.
    if let Err(refusal) = stream.admin.restart(&stream.name) {
        let code = refusal.downcast_ref::<tonic::Status>().map(tonic::Status::code);
        stream.require(code == Some(tonic::Code::FailedPrecondition), &format!("the restart failed: {refusal:#}"))?;
    }
    stream.wait_progress()?;
    stream.wait_redundant()?;
    stream.finish(Outcome::Exact).map(drop)
}

/// The broker answers questions at once, but takes 3 s for each write of every node.
pub(crate) fn slow_broker() -> Result<()> {
    const STREAMS: usize = 4;
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: true }, 3);
    let start = |_| Stream::flowing(&cluster, FeedOptions::trades(1), &[], ORDINARY_RATE);
    let streams: Vec<Stream> = (0..STREAMS).map(start).collect::<Result<_>>()?;
    let slowed_ms = now_ms();
    let proxy = &cluster.kafka().proxies[0];
    proxy.set(Api::Produce, RequestFault::Hold(Duration::from_secs(3)), u32::MAX);
    sleep_for(Duration::from_secs(30));
    proxy.clear();
    ensure!(proxy.late() > 0, "the fault is not proven: no write was delayed");
    for stream in &streams {
        stream.forbid_events(&["owner.replaced", "takeover.started"], slowed_ms)?;
        stream.finish(Outcome::Exact)?;
    }
    Ok(())
}
