//! RabbitMQ's Web STOMP plugin gives each message a header that names the connection.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::json;
use twinfeed_chaos::{harness::Process, port::Port};

use crate::servers::{
    programs,
    publisher::Protocol,
    reader::{Reader, config},
};

const LOGIN: &str = "CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\0";
const PROTOCOL: Protocol = Protocol {
    login: LOGIN.as_bytes(),
    publish: |payload| format!("SEND\ndestination:/topic/trades\n\n{payload}\0").into_bytes(),
};

/// Starts RabbitMQ, and the port mapper that Erlang would otherwise leave running as a daemon.
fn start(directory: &Path, [stomp, websocket, mapper, distribution]: &[Port; 4]) -> [Process; 2] {
    let prefix = std::env::var_os("TWINFEED_TEST_RABBITMQ").map(PathBuf::from);
    let prefix = prefix.expect("TWINFEED_TEST_RABBITMQ must name a conda environment with rabbitmq-server");
    let settings = format!(
        "listeners.tcp = none\nstomp.listeners.tcp.1 = {}\nweb_stomp.tcp.ip = 127.0.0.1\nweb_stomp.tcp.port = {}\n\
         distribution.listener.interface = 127.0.0.1\n",
        stomp.on_loopback(),
        websocket.number()
    );
    std::fs::write(directory.join("rabbitmq.conf"), settings).unwrap();
    std::fs::write(directory.join("plugins"), "[rabbitmq_web_stomp].").unwrap();
    let mapper_port = mapper.number().to_string();
    let mut epmd = Command::new(prefix.join("bin/epmd"));
    let epmd =
        programs::start("epmd", directory, epmd.args(["-address", "127.0.0.1", "-port", &mapper_port]), &[mapper]);
    let mut server = Command::new(prefix.join("lib/rabbitmq/sbin/rabbitmq-server"));
    server
        .env("PATH", format!("{}/bin:{}", prefix.display(), std::env::var("PATH").unwrap()))
        .env("HOME", directory)
        .env("ERL_EPMD_PORT", mapper_port)
        // With this variable the script replaces itself with the server, so that killing the child ends the server.
        .env("RABBITMQ_ALLOW_INPUT", "1")
        .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-noinput +S 1 +sbwt none +sbwtdcpu none +sbwtdio none")
        .env("RABBITMQ_NODENAME", "rabbit@localhost")
        .env("RABBITMQ_DIST_PORT", distribution.number().to_string())
        .env("RABBITMQ_CONFIG_FILE", directory.join("rabbitmq.conf"))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("plugins"))
        .env("RABBITMQ_MNESIA_BASE", directory.join("data"))
        .env("RABBITMQ_LOG_BASE", directory);
    [programs::start("rabbitmq", directory, &mut server, &[stomp, websocket]), epmd]
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_probe_finds_a_pattern_under_which_each_message_is_written_once_through_kills() {
    let directory = tempfile::tempdir().unwrap();
    let ports = [(); 4].map(|()| Port::reserve().unwrap());
    let _server = start(directory.path(), &ports);
    let [stomp, websocket, ..] = &ports;

    let mut reader = Reader::start(&[]);
    let messages = json!([LOGIN, "SUBSCRIBE\nid:0\ndestination:/topic/trades\nreceipt:1\n\n\0"]);
    let given = config(&[
        ("websocket.url", &format!("ws://{}/ws", websocket.on_loopback())),
        ("twinfeed.websocket.subscription.messages", &messages.to_string()),
        ("twinfeed.websocket.subscription.ack.match", "'CONNECTED' || 'RECEIPT'"),
    ]);
    let advised = reader.probe(&given, stomp, PROTOCOL);
    assert_eq!(advised.get("twinfeed.dedup.mode").map(String::as_str), Some("fields"), "{advised:?}");
    reader.create(advised);
    reader.assert_exact_through_kills(stomp, PROTOCOL, |record| {
        let record = String::from_utf8_lossy(record);
        let body = record.split_once("\n\n").and_then(|(_, rest)| rest.strip_suffix("\0\n"));
        vec![body.unwrap_or(&record).to_owned()]
    });
}
