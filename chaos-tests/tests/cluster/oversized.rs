//! Feeds that send decompression bombs or huge lists lose their connections, and the other streams notice nothing.

use std::{net::Ipv4Addr, time::Duration};

use tokio_tungstenite::tungstenite::Message;
use twinfeed_chaos::{
    broker::Broker,
    harness::{Feed, FeedOptions, Verifier, wait_for},
    testing::{Connection, Script, ScriptedServer, TestCluster, unique},
};

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(90);
const CONNECTIONS: usize = 10;

/// Returns a zstd frame of 32 KB that holds a gibibyte of zeros, in run-length blocks of 128 KiB.
fn bomb() -> Message {
    let blocks = (1..=8_192).flat_map(|number| [2 | u8::from(number == 8_192), 0, 0x10, 0]);
    Message::binary([0x28, 0xb5, 0x2f, 0xfd, 0, 0x38].into_iter().chain(blocks).collect::<Vec<u8>>())
}

/// Sends the message on each of its first connections, and then refuses further ones.
struct OneMessage {
    message: Message,
    opened: usize,
    closed: usize,
}

impl Script for OneMessage {
    fn open(&mut self, connection: Connection) -> Result<(), u16> {
        if self.opened == CONNECTIONS {
            return Err(503);
        }
        self.opened += 1;
        connection.send(self.message.clone());
        Ok(())
    }

    fn close(&mut self, _: &Connection) {
        self.closed += 1;
    }
}

#[test]
fn a_bomb_and_a_list_of_a_million_are_refused_beside_a_stream_that_loses_nothing() {
    let bootstrap = Broker::shared().bootstrap();
    let cluster = TestCluster::start(3);
    let options = FeedOptions { rate: Some(200), ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    let topic = unique("oversized");
    cluster.admin.create("good", &feed.connector(&topic)).unwrap();
    let verifier = Verifier::start(cluster.dir(), bootstrap, &topic, &feed, TIMEOUT).unwrap();
    cluster.wait_redundant("good").unwrap();
    let memory_before = cluster.memory_mb();
    let list = Message::text(format!("[{}0]", "0,".repeat(999_999)));
    for (name, message, (key, value), limit) in [
        ("bomb", bomb(), ("twinfeed.websocket.payload.compression", "zstd"), "twinfeed.websocket.message.bytes.max"),
        ("list", list, ("twinfeed.split", "true"), "twinfeed.split.elements.max"),
    ] {
        let server = ScriptedServer::start(OneMessage { message, opened: 0, closed: 0 });
        let config = [
            ("websocket.url", server.url("")),
            ("kafka.topic", format!("{topic}-{name}")),
            ("websocket.reconnect.interval.ms", "100".to_owned()),
            ("websocket.reconnect.backoff.max.ms", "100".to_owned()),
            (key, value.to_owned()),
        ];
        cluster.admin.create(name, &config).unwrap();
        wait_for("the last connection", TIMEOUT, || (server.script().closed == CONNECTIONS).then_some(())).unwrap();
        let is_reported =
            || cluster.admin.events().ok()?.into_iter().find(|it| it.connector == name && it.message.contains(limit));
        println!("{}", wait_for(limit, TIMEOUT, is_reported).map_err(|error| cluster.explain(error)).unwrap().message);
    }
    let grown_mb = cluster.memory_mb() - memory_before;
    let events = cluster.admin.events().unwrap();
    let closed: Vec<_> = events
        .iter()
        .filter(|it| it.connector == "good" && ["gap", "subscription.lost"].contains(&&*it.kind))
        .collect();
    assert!(closed.is_empty() && grown_mb < 500.0, "{grown_mb} MB more; {closed:?}");
    feed.finish().unwrap();
    let report = verifier.verdict(2 * TIMEOUT).unwrap();
    println!("{} sent, longest silence {} ms, {grown_mb:.0} MB more", report.sent, report.longest_silence_ms);
    assert!(report.sent > 0 && (report.lost, report.duplicated, report.reordered) == (0, 0, 0), "{report:?}");
}
