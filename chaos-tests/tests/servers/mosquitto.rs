//! Mosquitto speaks MQTT in binary frames. The subscription has QoS 0, which needs no receipts.

use twinfeed_chaos::port::Port;

use crate::servers::{
    programs,
    publisher::Protocol,
    reader::{Reader, config},
};

/// A PUBLISH packet has a type and a length of one byte each, the length of the topic in two, and the topic `trades`.
const HEADER_BYTES: usize = 10;
const PROTOCOL: Protocol = Protocol {
    login: b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0",
    publish: |payload| {
        let length = u8::try_from(HEADER_BYTES - 2 + payload.len()).unwrap();
        [&[0x30, length], &b"\0\x06trades"[..], payload.as_bytes()].concat()
    },
};

#[test]
#[ignore = "runs in `./dev test full`"]
fn each_packet_is_written_once_through_kills() {
    let directory = tempfile::tempdir().unwrap();
    let [clients, websocket] = [(); 2].map(|()| Port::reserve().unwrap());
    let settings = format!(
        "allow_anonymous true\nlistener {} 127.0.0.1\nlistener {} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n",
        clients.number(),
        websocket.number()
    );
    std::fs::write(directory.path().join("mosquitto.conf"), settings).unwrap();
    let mut command = programs::installed("mosquitto");
    command.args(["-c", "mosquitto.conf"]);
    let _server = programs::start("mosquitto", directory.path(), &mut command, &[&clients, &websocket]);

    let mut reader = Reader::start(&[]);
    // CONNECT with a keep-alive time of 10 s and no client id, and SUBSCRIBE to `trades`.
    let messages = r#"["100c 00044d515454 0402000a 0000", "820b 0001 0006747261646573 00"]"#;
    reader.create(config(&[
        ("websocket.url", &format!("ws://{}/mqtt", websocket.on_loopback())),
        ("twinfeed.websocket.subprotocols", "mqtt"),
        ("twinfeed.websocket.outgoing.encoding", "hex"),
        ("twinfeed.websocket.subscription.messages", messages),
        ("twinfeed.websocket.subscription.ack.match", "0x20020000 || 0x9003000100"),
        ("twinfeed.websocket.ping.message", "c000"),
        ("twinfeed.websocket.ping.message.interval.ms", "3000"),
        ("twinfeed.websocket.pong.match", "0xd000"),
    ]));
    reader.assert_exact_through_kills(&clients, PROTOCOL, |record| {
        vec![String::from_utf8_lossy(record.get(HEADER_BYTES..).unwrap_or(record)).into_owned()]
    });
}
