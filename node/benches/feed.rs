//! The CPU time that a session spends on each message, with and without the rules that decode or split messages:
//! `cargo bench --workspace --bench feed`. The cases take turns, so their ratios hold on a noisy machine.

#![allow(clippy::unwrap_used, reason = "a failed step ends the benchmark")]

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::Arc,
};

use flate2::{Compress, Compression, FlushCompress};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use twinfeed_node::{
    feed::{DialOptions, Session, Subscription},
    model::{connector::Config, frame::SubscriptionEvent, spec::ConnectorSpec},
};

const MESSAGES: usize = 400_000;
const LIST_LENGTH: usize = 10;
const ROUNDS: usize = 7;
const TEXT: u8 = 0x81;
const BINARY: u8 = 0x82;
const DEFLATED_TEXT: u8 = 0xc1;

struct Case {
    name: &'static str,
    key: (&'static str, &'static str),
    /// The frames that the server sends.
    wire: Arc<[u8]>,
}

/// Returns a trade of about 200 bytes.
fn trade(n: usize) -> String {
    let random = (n as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let at_ms = 1_766_000_000_000 + n / 3;
    let price = 60_000 + (random >> 56);
    let quantity = random >> 40;
    format!(
        r#"{{"event":"trade","time":{at_ms},"symbol":"BTCUSDT","id":{n},"price":"{price}.10","quantity":"0.{quantity}","order":"{random:016x}","side":"buy","maker":true,"venue":"example","channel":"trades"}}"#
    )
}

fn wire(first: u8, payloads: impl Iterator<Item = Vec<u8>>) -> Arc<[u8]> {
    let frame = |payload: Vec<u8>| match payload.len() {
        short @ ..126 => [vec![first, short as u8], payload].concat(),
        long => [vec![first, 126], (long as u16).to_be_bytes().into(), payload].concat(),
    };
    payloads.flat_map(frame).collect()
}

fn cases() -> [Case; 4] {
    let trades: Vec<String> = (0..MESSAGES).map(trade).collect();
    let mut deflate = Compress::new(Compression::default(), false);
    let mut zstd = zstd_safe::CCtx::create();
    let deflated = trades.iter().map(|trade| {
        let mut output = Vec::with_capacity(1024);
        deflate.compress_vec(trade.as_bytes(), &mut output, FlushCompress::Sync).unwrap();
        output[..output.len() - 4].to_vec()
    });
    let compressed = trades.iter().map(|trade| {
        let mut output = [0; 1024];
        let length = zstd.compress(&mut output[..], trade.as_bytes(), 3).unwrap();
        output[..length].to_vec()
    });
    let lists = trades.chunks(LIST_LENGTH).map(|list| format!("[{}]", list.join(",")).into_bytes());
    [
        Case {
            name: "plain",
            key: ("twinfeed.redundancy", "dual"),
            wire: wire(TEXT, trades.iter().map(|it| it.clone().into())),
        },
        Case { name: "split, lists of 10", key: ("twinfeed.split", "true"), wire: wire(TEXT, lists) },
        Case {
            name: "permessage-deflate",
            key: ("twinfeed.websocket.permessage.deflate", "true"),
            wire: wire(DEFLATED_TEXT, deflated),
        },
        Case { name: "zstd", key: ("twinfeed.websocket.payload.compression", "zstd"), wire: wire(BINARY, compressed) },
    ]
}

fn serve(listener: &TcpListener, wire: &[u8]) {
    let (mut stream, _) = listener.accept().unwrap();
    let mut head = String::from("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n");
    for line in BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()) {
        if let Some(key) = line.strip_prefix("Sec-WebSocket-Key: ") {
            head += &format!("Sec-WebSocket-Accept: {}\r\n", derive_accept_key(key.as_bytes()));
        } else if line.starts_with("Sec-WebSocket-Extensions: ") {
            head += &format!("{line}\r\n");
        }
    }
    stream.write_all(format!("{head}\r\n").as_bytes()).and_then(|()| stream.write_all(wire)).unwrap();
}

fn thread_cpu_ns() -> f64 {
    // Sleeping updates the scheduler's count.
    std::thread::sleep(std::time::Duration::from_millis(1));
    std::fs::read_to_string("/proc/thread-self/schedstat").unwrap().split(' ').next().unwrap().parse().unwrap()
}

/// Returns the CPU time of the reading thread, in microseconds per message.
async fn read(case: &Case) -> f64 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("ws://{}/", listener.local_addr().unwrap());
    let keys = [
        ("websocket.url", &*url),
        ("kafka.topic", "t"),
        ("twinfeed.websocket.received.per.second.max", "10000000"),
        case.key,
    ];
    let (spec, _) =
        ConnectorSpec::parse("c", &Config::from(keys.map(|(key, value)| (key.into(), value.into())))).unwrap();
    let subscription = Subscription::new(spec.feed, false, DialOptions::default());
    let (session, handle, mut events) = Session::subscribe(subscription, tokio::time::Instant::now());
    let wire = Arc::clone(&case.wire);
    let began_ns = thread_cpu_ns();
    let mut messages = 0;
    std::thread::spawn(move || serve(&listener, &wire));
    let counting = async {
        while messages < MESSAGES {
            match events.recv().await.unwrap() {
                SubscriptionEvent::Frames { frames, .. } => messages += frames.len(),
                SubscriptionEvent::Opened { .. } | SubscriptionEvent::Marked { .. } => {}
                other => panic!("{}: {other:?}", case.name),
            }
        }
        handle.stop().await;
    };
    tokio::join!(session.run(), counting);
    (thread_cpu_ns() - began_ns) / 1e3 / MESSAGES as f64
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let cases = cases();
    let mut rounds = [[0.0; 4]; ROUNDS];
    for round in &mut rounds {
        for (case, cost) in cases.iter().zip(round) {
            *cost = read(case).await;
        }
    }
    println!("| | CPU, µs per message | relative to plain | bytes per message on the wire |\n|---|---:|---:|---:|");
    for (at, case) in cases.iter().enumerate() {
        let cost = median(rounds.map(|it| it[at]).into());
        let ratio = median(rounds.map(|it| it[at] / it[0]).into());
        println!("| {} | {cost:.2} | {ratio:.1} | {} |", case.name, case.wire.len() / MESSAGES);
    }
}
