//! Fuzz targets, one for each parser of external input. A target fails by panicking or hanging.

#![allow(clippy::disallowed_methods, reason = "the websocket target runs its session on its own runtime")]

#[path = "markets.rs"]
mod markets;
#[path = "registry.rs"]
mod registry;

use std::{cell::RefCell, collections::BTreeMap, fs, net::Ipv4Addr, sync::Arc};

use bytes::Bytes;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    runtime::{Builder, Runtime},
};
use twinfeed_dedup::{Fields, FrameKind, MessageIdentity, Predecessor, SequenceFields, snapshot};
use twinfeed_node::{
    config,
    control::State,
    feed::Session,
    kafka::record::Stamp,
    model::{
        command::Proposal, connector::Config, frame::SubscriptionEvent, spec::ConnectorSpec,
        version::SUPPORTED_VERSIONS,
    },
    raft, relay,
};
use twinfeed_transform::{Chain, Message};

use crate::kit::{GOOD_ANSWER, answer_upgrade, request_head, subscription};

type Target = fn(&[u8]);

/// The field that the `identity` target excludes from the comparison.
const IGNORED_FIELD: &str = "left out";

/// The targets by name. Each has a directory of that name in `corpora`.
pub(crate) const TARGETS: [(&str, Target); 18] = [
    ("apply", apply),
    ("archive", markets::archive),
    ("checkpoints", markets::checkpoints),
    ("connector", connector),
    ("dataset", markets::dataset),
    ("headers", markets::headers),
    ("identity", identity),
    ("node", node),
    ("raft", |bytes| _ = raft::is_message(bytes)),
    ("record", record),
    ("registry", registry::convert),
    ("relay", |bytes| _ = relay::is_message(bytes)),
    ("snapshot", snapshot_of_a_merge),
    ("symbols", markets::symbols),
    ("times", markets::times),
    ("transform", transform),
    ("verdict", markets::verdict),
    ("websocket", websocket),
];

/// Applies Raft log commands, one per line. For any commands, a replica restored from a snapshot must stay equal.
fn apply(bytes: &[u8]) {
    let mut state = State::from_json(bytes).unwrap_or_default();
    let proposals = bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<Proposal>(line).ok());
    for (index, proposal) in proposals.enumerate() {
        // A node stops at a cluster version that it does not support.
        if SUPPORTED_VERSIONS.check_stored(state.cluster_version()).is_err() {
            return;
        }
        let mut replica = State::from_json(&state.to_json()).expect("a snapshot round-trips");
        let index = index as u64 + 1;
        assert_eq!(state.apply(index, &proposal), replica.apply(index, &proposal));
        assert_eq!(state, replica);
    }
}

/// Parses a configuration as JSON or as a properties file.
fn configuration(text: &[u8]) -> Option<BTreeMap<String, String>> {
    let text = std::str::from_utf8(text).ok()?;
    if text.starts_with('{') { serde_json::from_str(text).ok() } else { twinfeed_properties::read(text).ok() }
}

fn connector(bytes: &[u8]) {
    let Some(mut config) = configuration(bytes) else { return };
    // Add the required keys, because validation checks little else without them.
    for (key, value) in [("websocket.url", "wss://feed.example/ws"), ("kafka.topic", "t")] {
        config.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    let config = Config::from(config);
    if let Err(problems) = ConnectorSpec::parse("c", &config) {
        assert!(!problems.is_empty(), "rejected without a reason");
    }
}

/// Splits the input into its first line and the rest.
fn two_parts(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

/// Fingerprints a message. The input is a line of JSON pointers, followed by the message.
fn identity(bytes: &[u8]) {
    let Some((pointers, payload)) = two_parts(bytes) else { return };
    let Ok(pointers) = std::str::from_utf8(pointers) else { return };
    let pointers: Vec<&str> = pointers.split(' ').collect();
    for fields in [Fields::all_but(&pointers), Fields::only(&pointers)].into_iter().flatten() {
        MessageIdentity::Fields(Arc::new(fields)).of(FrameKind::Text, payload);
    }
    if let Ok(numbered) = SequenceFields::new(pointers[0], Predecessor::Nothing, &pointers[1..]) {
        numbered.range(payload);
    }
    // A message deeper than 64 levels, or without a field, is compared byte for byte.
    let levels_max = payload.iter().filter(|byte| matches!(byte, b'[' | b'{')).count();
    let has_fields = serde_json::from_slice::<BTreeMap<String, serde_json::Value>>(payload)
        .is_ok_and(|fields| fields.keys().any(|name| name != IGNORED_FIELD));
    if levels_max <= 64 && has_fields {
        let identity =
            MessageIdentity::Fields(Arc::new(Fields::all_but(&[&format!("/{IGNORED_FIELD}")]).expect("a pointer")));
        let spaced = [b"\n ", payload, b" "].concat();
        assert_eq!(
            identity.of(FrameKind::Text, payload),
            identity.of(FrameKind::Text, &spaced),
            "white space is ignored"
        );
    }
}

/// Loads the input as `node.toml`.
fn node(bytes: &[u8]) {
    thread_local!(static FILE: tempfile::NamedTempFile = tempfile::NamedTempFile::new().expect("a file"));
    FILE.with(|file| {
        fs::write(file.path(), bytes).expect("written");
        let _ = config::load(Some(file.path()));
    });
}

fn record(bytes: &[u8]) {
    if let Some(stamp) = Stamp::decode(bytes) {
        assert_eq!(Stamp::decode(&stamp.encode()), Some(stamp));
    }
}

fn snapshot_of_a_merge(bytes: &[u8]) {
    if let Ok(records) = snapshot::decode(bytes) {
        assert_eq!(snapshot::encode(&records), bytes);
    }
}

/// Runs a transform chain. The input is a line of JSON configuration, followed by a message.
fn transform(bytes: &[u8]) {
    let Some((config, payload)) = two_parts(bytes) else { return };
    let Some(Ok(chain)) = configuration(config).map(|config| Chain::compile(&config)) else { return };
    let topic = Arc::from("feed");
    let payload = Bytes::copy_from_slice(payload);
    let message = Message { topic: &topic, partition: Some(0), timestamp_ms: 1, is_text: true, payload: &payload };
    let one = chain.apply(&message);
    let other = chain.apply(&message);
    assert_eq!(format!("{one:?}"), format!("{other:?}"), "a takeover would write a different record");
}

/// Sends the input from a WebSocket server: as the upgrade response if it starts with `HTTP/`, otherwise after a valid one.
fn websocket(bytes: &[u8]) {
    thread_local!(static RUNTIME: RefCell<(Runtime, TcpListener)> = {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a port");
        RefCell::new((runtime, listener))
    });
    RUNTIME.with_borrow_mut(|(runtime, listener)| {
        let url = format!("ws://{}/", listener.local_addr().expect("an address"));
        let subscription = subscription(&url, &ONE_ATTEMPT);
        // Dropping the handle would stop the session.
        let (session, _handle, mut events) = Session::subscribe(subscription, tokio::time::Instant::now());
        let serve = async {
            let (mut tcp, _) = listener.accept().await.expect("a connection");
            if bytes.starts_with(b"HTTP/") {
                request_head(&mut tcp).await;
            } else {
                answer_upgrade(&mut tcp, GOOD_ANSWER).await;
            }
            // The session may disconnect before it has read everything.
            let _ = tcp.write_all(bytes).await;
            let _ = tcp.shutdown().await;
            let _ = tcp.read_to_end(&mut Vec::new()).await;
        };
        let listen = async {
            while let Some(event) = events.recv().await {
                if let SubscriptionEvent::GaveUp { reason } = event {
                    assert!(!reason.is_empty());
                }
            }
        };
        runtime.block_on(async { tokio::join!(serve, session.run(), listen) });
    });
}

/// Disables reconnects, and enables the options that inspect a message.
const ONE_ATTEMPT: [(&str, &str); 3] = [
    ("websocket.reconnect.enabled", "false"),
    ("twinfeed.websocket.payload.compression", "gzip"),
    ("twinfeed.websocket.message.bytes.max", "65536"),
];
