//! Socket.IO puts a packet type before each message, and closes a connection that does not answer its pings.

use std::process::Command;

use twinfeed_chaos::port::Port;

use crate::servers::{
    programs::{self, NODE_FILES},
    publisher::Protocol,
    reader::{Reader, config},
};

const PROTOCOL: Protocol = Protocol { login: b"", publish: |payload| format!("{payload}\n").into_bytes() };

#[test]
#[ignore = "runs in `./dev test full`"]
fn each_event_is_written_once_through_kills() {
    let directory = tempfile::tempdir().unwrap();
    let [lines, websocket] = [(); 2].map(|()| Port::reserve().unwrap());
    let mut node = Command::new("node");
    node.arg(format!("{NODE_FILES}/socket_io.js")).args([&lines, &websocket].map(|port| port.number().to_string()));
    node.env("NODE_PATH", programs::node_modules());
    let _server = programs::start("socket.io", directory.path(), &mut node, &[&lines, &websocket]);

    let mut reader = Reader::start(&[]);
    // The server opens with `0{…}`. It answers `40` with `40{…}`, and an event that has the id 1 with `431[…]`.
    reader.create(config(&[
        ("websocket.url", &format!("ws://{}/socket.io/?EIO=4&transport=websocket", websocket.on_loopback())),
        ("twinfeed.websocket.subscribe.after.match", "0x307b"),
        ("twinfeed.websocket.subscription.messages", r#"["40", "421[\"join\",\"trades\"]"]"#),
        ("twinfeed.websocket.subscription.ack.match", "0x3430 || 0x343331"),
        ("twinfeed.websocket.reply.match", "=2"),
        ("twinfeed.websocket.reply.message", "3"),
    ]));
    reader.assert_exact_through_kills(&lines, PROTOCOL, |record| {
        let record = String::from_utf8_lossy(record);
        let payload = record.strip_prefix(r#"42["trade","#).and_then(|rest| rest.strip_suffix(']'));
        vec![payload.unwrap_or(&record).to_owned()]
    });
}
