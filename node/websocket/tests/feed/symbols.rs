//! Symbols that are subscribed from a template, and of which one is rejected or silent.

use std::sync::Arc;

use tokio::time::{Instant, timeout};
use twinfeed_model::{frame::SubscriptionEvent, spec::FeedOptions};
use twinfeed_runtime::queue::Receiver;
use twinfeed_websocket::{Session, SessionHandle, StreamContext};

use crate::kit::{DEADLINE, Feed, Server, config, listen, receive_text, send_text, subscription, texts};

const KEYS: [(&str, &str); 6] = [
    ("twinfeed.symbols", "BTC,OLD,ETH"),
    ("twinfeed.symbols.subscribe", r#"{"sub":{symbols},"id":{id}}"#),
    ("twinfeed.symbols.items", r#"["{symbol_lower}@trade"]"#),
    ("twinfeed.symbols.per.message", "2"),
    ("twinfeed.websocket.subscription.ack.match", "/ok"),
    ("twinfeed.websocket.subscription.reject.match", "/error"),
];
const OK: &str = r#"{"ok":true}"#;
const ERROR: &str = r#"{"error":"unknown"}"#;

/// Expects each message in turn, and answers it.
async fn converse(socket: &mut Server, script: &[(&str, &str)]) {
    for (expected, answer) in script {
        // Pings would keep `receive_text` waiting for ever.
        let received = timeout(DEADLINE, receive_text(socket)).await.expect(expected);
        assert_eq!(received, *expected);
        send_text(socket, answer).await;
    }
}

#[tokio::test]
async fn the_other_symbols_go_on_when_one_is_delisted_and_it_returns_when_it_is_listed_again() {
    let server = listen().await;
    let skip = [("twinfeed.websocket.subscription.reject.action", "skip")];
    let mut feed = Feed::start(&server.url, &[&KEYS[..], &skip].concat());
    let (mut socket, _) = server.websocket().await;
    let script = [
        (r#"{"sub":["btc@trade","old@trade"],"id":1}"#, ERROR),
        (r#"{"sub":["eth@trade"],"id":2}"#, OK),
        (r#"{"sub":["btc@trade"],"id":3}"#, OK),
        (r#"{"sub":["old@trade"],"id":4}"#, ERROR),
    ];
    converse(&mut socket, &script).await;
    feed.opened().await;
    send_text(&mut socket, "trade").await;
    assert_eq!(texts(&feed.frames(1).await), ["trade"]);
    let warning = feed.last_error(|error| !error.is_empty()).await;
    assert_eq!(warning, format!("warning: rejected symbols: OLD (last rejection: {ERROR})"));
    converse(&mut socket, &[(r#"{"sub":["old@trade"],"id":5}"#, OK)]).await;
    feed.last_error(str::is_empty).await;
    assert_eq!(feed.handle.status().borrow().reconnects, 0);
    feed.stop().await;
}

#[tokio::test]
async fn a_rejected_login_closes_the_connection_although_rejections_are_skipped() {
    let server = listen().await;
    let keys = [
        ("twinfeed.websocket.subscription.reject.action", "skip"),
        ("twinfeed.vars.nonce.type", "random"),
        ("websocket.subscription.message", "login ${var:nonce}"),
    ];
    let mut feed = Feed::start(&server.url, &[&KEYS[..], &keys].concat());
    let (mut socket, _) = server.websocket().await;
    assert!(receive_text(&mut socket).await.starts_with("login "));
    send_text(&mut socket, ERROR).await;
    assert_eq!(feed.connect_failed().await.0, format!("the server rejected the subscription: {ERROR}"));
    feed.stop().await;
}

#[tokio::test]
async fn a_silent_symbol_is_named_and_subscribed_again_on_the_same_connection() {
    let server = listen().await;
    let keys = [
        ("twinfeed.symbols", "BTC"),
        ("twinfeed.symbol.field", "/s"),
        ("twinfeed.symbols.silence.ms", "1000"),
        ("twinfeed.dedup.span.ms", "100"),
        ("twinfeed.symbols.unsubscribe", "unsub {symbols_csv} {id}"),
    ];
    let mut feed = Feed::start(&server.url, &[&KEYS[..], &keys].concat());
    let (mut socket, _) = server.websocket().await;
    let script = [
        (r#"{"sub":["btc@trade"],"id":1}"#, OK),
        ("unsub btc@trade 2", ERROR),
        (r#"{"sub":["btc@trade"],"id":3}"#, OK),
    ];
    converse(&mut socket, &script).await;
    feed.opened().await;
    feed.last_error(|error| error == "warning: silent symbols: BTC").await;
    let trading = async {
        loop {
            send_text(&mut socket, r#"{"s":"btc"}"#).await;
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        _ = feed.last_error(str::is_empty) => {}
        () = trading => {}
    }
    assert_eq!(feed.handle.status().borrow().reconnects, 0);
    feed.stop().await;
}

/// Starts a session that skips rejected subscriptions.
fn start_skipping(url: &str, keys: &[(&str, &str)]) -> (SessionHandle, Receiver<SubscriptionEvent>) {
    let keys = [keys, &[("twinfeed.websocket.subscription.reject.action", "skip")]].concat();
    let options = Arc::new(FeedOptions::of(&config(url, &keys)));
    let (session, handle, events) = Session::subscribe(subscription(url, &keys), Instant::now());
    tokio::spawn(session.with_context(StreamContext { options, ..StreamContext::default() }).run());
    (handle, events)
}

async fn next_event(events: &mut Receiver<SubscriptionEvent>) -> SubscriptionEvent {
    timeout(DEADLINE, events.recv()).await.expect("an event within the deadline").expect("a running session")
}

/// Expects the connection to open, and returns the refusals, which must precede every frame and mark.
async fn first_refusals(events: &mut Receiver<SubscriptionEvent>) -> Vec<Arc<str>> {
    match [next_event(events).await, next_event(events).await] {
        [SubscriptionEvent::Opened { .. }, SubscriptionEvent::Refused { symbols }] => symbols,
        other => panic!("expected Opened and Refused, got {other:?}"),
    }
}

#[tokio::test]
async fn a_session_reports_when_a_symbol_is_refused_and_when_it_is_accepted_again() {
    let server = listen().await;
    let (handle, mut events) =
        start_skipping(&server.url, &[&KEYS[..], &[("twinfeed.symbols", "BTC,ETH,OLD")]].concat());
    let (mut socket, _) = server.websocket().await;
    let script = [(r#"{"sub":["btc@trade","eth@trade"],"id":1}"#, OK), (r#"{"sub":["old@trade"],"id":2}"#, ERROR)];
    converse(&mut socket, &script).await;
    assert_eq!(first_refusals(&mut events).await, [Arc::from("OLD")]);
    converse(&mut socket, &[(r#"{"sub":["old@trade"],"id":3}"#, OK)]).await;
    let symbols = loop {
        match next_event(&mut events).await {
            SubscriptionEvent::Marked { .. } => {}
            SubscriptionEvent::Refused { symbols } => break symbols,
            other => panic!("expected Refused, got {other:?}"),
        }
    };
    assert!(symbols.is_empty(), "{symbols:?}");
    handle.stop().await;
}

#[tokio::test]
async fn a_refused_hand_written_message_is_named_by_its_position() {
    let server = listen().await;
    let keys = [("twinfeed.symbols", "BTC"), ("websocket.subscription.message", r#"{"sub":"news"}"#)];
    let (handle, mut events) = start_skipping(&server.url, &[&KEYS[..], &keys].concat());
    let (mut socket, _) = server.websocket().await;
    converse(&mut socket, &[(r#"{"sub":"news"}"#, ERROR), (r#"{"sub":["btc@trade"],"id":1}"#, OK)]).await;
    assert_eq!(first_refusals(&mut events).await, [Arc::from("subscription-message-1")]);
    handle.stop().await;
}
