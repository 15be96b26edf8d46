//! Fixtures for the feed tests: a session that is started as the daemon starts it, and a listener that can act as any
//! server. Tests wait for conditions with a deadline instead of sleeping; a missing event fails the test.
#![allow(dead_code, reason = "each test binary uses its part of the kit")]
#![allow(clippy::disallowed_methods, reason = "tests spawn the session under test themselves")]

use std::{sync::Arc, time::Duration};

use futures_util::{SinkExt, StreamExt};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
    time::Instant,
};
use tokio_tungstenite::{
    WebSocketStream, accept_hdr_async,
    tungstenite::{
        Message,
        handshake::{derive_accept_key, server},
    },
};
use twinfeed_model::{
    connector::Config,
    frame::{Frame, SubscriptionEvent},
    spec::{ConnectorSpec, FeedOptions},
};
use twinfeed_runtime::queue::Receiver;
use twinfeed_websocket::{DialOptions, Session, SessionHandle, StreamContext, Subscription};

/// Only a failing test reaches this deadline.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// Retries quickly, so that a test sees the next attempt.
pub(crate) const QUICK: [(&str, &str); 2] =
    [("websocket.reconnect.interval.ms", "1"), ("websocket.reconnect.backoff.max.ms", "20")];

pub(crate) const GOOD_ANSWER: &str = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\
    Upgrade: websocket\r\nSec-WebSocket-Accept: ACCEPT\r\n\r\n";

pub(crate) struct Feed {
    pub(crate) events: Receiver<SubscriptionEvent>,
    pub(crate) handle: SessionHandle,
    pub(crate) running: JoinHandle<()>,
    /// The subscription that is open according to the events so far.
    open: Option<u64>,
}

pub(crate) fn config(url: &str, pairs: &[(&str, &str)]) -> Config {
    let mut config: Config = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    config.insert("websocket.url".into(), url.into());
    config.insert("kafka.topic".into(), "t".into());
    config
}

pub(crate) fn subscription(url: &str, pairs: &[(&str, &str)]) -> Subscription {
    let (spec, _) = ConnectorSpec::parse("c", &config(url, pairs)).expect("a valid configuration");
    Subscription { url: spec.feed.primary_url.clone(), spec: Arc::new(spec.feed), dial: DialOptions::default() }
}

pub(crate) fn options(config: &Config) -> FeedOptions {
    FeedOptions::of(config)
}

impl Feed {
    pub(crate) fn start(url: &str, pairs: &[(&str, &str)]) -> Self {
        Self::start_in(StreamContext::default(), url, pairs)
    }

    /// Starts the session of a stream. The options of `context` are taken from `pairs`.
    pub(crate) fn start_in(context: StreamContext, url: &str, pairs: &[(&str, &str)]) -> Self {
        let options = Arc::new(options(&config(url, pairs)));
        Self::spawn(subscription(url, pairs), StreamContext { options, ..context })
    }

    pub(crate) fn start_with(subscription: Subscription) -> Self {
        Self::spawn(subscription, StreamContext::default())
    }

    fn spawn(subscription: Subscription, context: StreamContext) -> Self {
        let (session, handle, events) = Session::subscribe(subscription, Instant::now());
        Self { events, handle, running: tokio::spawn(session.with_context(context).run()), open: None }
    }

    /// Waits until the status has a last error that `is_expected`, and returns it.
    pub(crate) async fn last_error(&self, is_expected: impl Fn(&str) -> bool) -> String {
        let mut status = self.handle.status();
        let _ = tokio::time::timeout(DEADLINE, status.wait_for(|status| is_expected(&status.last_error))).await;
        let last_error = status.borrow().last_error.clone();
        assert!(is_expected(&last_error), "{last_error}");
        last_error
    }

    /// Returns the next event, which may be a mark.
    pub(crate) async fn any_event(&mut self) -> SubscriptionEvent {
        let event = tokio::time::timeout(DEADLINE, self.events.recv()).await;
        self.checked(event.expect("an event within the deadline").expect("a running session"))
    }

    /// Returns the next event that is not a mark. When marks arrive depends on when the server reads the pings.
    pub(crate) async fn event(&mut self) -> SubscriptionEvent {
        let next = async {
            loop {
                match self.any_event().await {
                    SubscriptionEvent::Marked { .. } => {}
                    event => return event,
                }
            }
        };
        tokio::time::timeout(DEADLINE, next).await.expect("more than marks within the deadline")
    }

    /// Empties the inbox, which must hold only frames and marks, and returns the number of frames.
    pub(crate) fn take_waiting_frames(&mut self) -> usize {
        let mut count = 0;
        while let Some(event) = self.events.try_recv() {
            match self.checked(event) {
                SubscriptionEvent::Frames { frames, .. } => count += frames.len(),
                SubscriptionEvent::Marked { .. } => {}
                other => panic!("expected frames, got {other:?}"),
            }
        }
        count
    }

    /// Checks what a writer relies on: frames and marks belong to the open subscription, and only one is open at a time.
    fn checked(&mut self, event: SubscriptionEvent) -> SubscriptionEvent {
        match event {
            SubscriptionEvent::Opened { subscription, .. } => assert_eq!(self.open.replace(subscription), None),
            SubscriptionEvent::Closed { subscription, .. } => assert_eq!(self.open.take(), Some(subscription)),
            SubscriptionEvent::Frames { subscription, .. } | SubscriptionEvent::Marked { subscription, .. } => {
                assert_eq!(self.open, Some(subscription), "{event:?}");
            }
            _ => {}
        }
        event
    }

    pub(crate) async fn opened(&mut self) -> u64 {
        match self.event().await {
            SubscriptionEvent::Opened { subscription, .. } => subscription,
            other => panic!("expected Opened, got {other:?}"),
        }
    }

    /// Expects the connection to open, and returns the refused symbols, which must precede every frame and mark.
    pub(crate) async fn opened_with_refusals(&mut self) -> Vec<Arc<str>> {
        self.opened().await;
        match self.any_event().await {
            SubscriptionEvent::Refused { symbols } => symbols,
            other => panic!("expected Refused, got {other:?}"),
        }
    }

    pub(crate) async fn frames(&mut self, count: usize) -> Vec<Frame> {
        let mut all = Vec::new();
        while all.len() < count {
            match self.event().await {
                SubscriptionEvent::Frames { frames, .. } => {
                    assert!(!frames.is_empty() && frames.len() <= 256);
                    all.extend(frames);
                }
                other => panic!("expected frames, got {other:?}"),
            }
        }
        all
    }

    pub(crate) async fn closed(&mut self) -> String {
        match self.event().await {
            SubscriptionEvent::Closed { reason, .. } => reason,
            other => panic!("expected Closed, got {other:?}"),
        }
    }

    pub(crate) async fn connect_failed(&mut self) -> (String, u32, u64) {
        match self.event().await {
            SubscriptionEvent::ConnectFailed { reason, attempt, retry_in_ms, .. } => (reason, attempt, retry_in_ms),
            other => panic!("expected ConnectFailed, got {other:?}"),
        }
    }

    /// Expects `GaveUp` as the final event, and returns its reason.
    pub(crate) async fn gave_up(mut self) -> String {
        let SubscriptionEvent::GaveUp { reason } = self.event().await else { panic!("expected GaveUp") };
        assert!(self.events.recv().await.is_none(), "nothing follows");
        assert_eq!(self.handle.status().borrow().gave_up.as_deref(), Some(reason.as_str()));
        Self::ended(self.running).await;
        reason
    }

    pub(crate) async fn ended(running: JoinHandle<()>) {
        tokio::time::timeout(DEADLINE, running).await.expect("ends within the deadline").expect("no panic");
    }

    pub(crate) async fn stop(self) {
        tokio::time::timeout(DEADLINE, self.handle.stop()).await.expect("stops within the deadline");
        self.running.await.expect("no panic");
    }
}

pub(crate) struct Listening {
    pub(crate) listener: TcpListener,
    pub(crate) url: String,
}

pub(crate) async fn listen() -> Listening {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("ws://{}/feed", listener.local_addr().expect("an address"));
    Listening { listener, url }
}

impl Listening {
    pub(crate) async fn tcp(&self) -> TcpStream {
        let accepted = tokio::time::timeout(DEADLINE, self.listener.accept()).await;
        accepted.expect("a connection within the deadline").expect("accepted").0
    }

    pub(crate) async fn websocket(&self) -> (WebSocketStream<TcpStream>, server::Request) {
        let mut seen = None;
        let tcp = self.tcp().await;
        let note = |request: &server::Request, response: server::Response| {
            seen = Some(request.clone());
            Ok(response)
        };
        let socket = accept_hdr_async(tcp, note).await.expect("an upgrade");
        (socket, seen.expect("the callback ran"))
    }

    /// Upgrades by hand, for servers that send bytes no library would.
    pub(crate) async fn raw(&self) -> TcpStream {
        self.answering(GOOD_ANSWER).await.0
    }

    /// Answers the upgrade with `answer`, in which `ACCEPT` is replaced by the correct key. Also returns the request.
    pub(crate) async fn answering(&self, answer: impl AsRef<[u8]>) -> (TcpStream, String) {
        let mut tcp = self.tcp().await;
        let head = answer_upgrade(&mut tcp, answer).await;
        (tcp, head)
    }
}

/// Reads a request, answers it, and returns it.
pub(crate) async fn answer_upgrade(tcp: &mut TcpStream, answer: impl AsRef<[u8]>) -> String {
    let head = request_head(tcp).await;
    let key = head.lines().find_map(|line| line.strip_prefix("Sec-WebSocket-Key: ")).expect("a key");
    let accept = derive_accept_key(key.trim().as_bytes());
    let mut answer = answer.as_ref().to_vec();
    if let Some(at) = answer.windows(6).position(|window| window == b"ACCEPT") {
        answer.splice(at..at + 6, accept.into_bytes());
    }
    tcp.write_all(&answer).await.expect("written");
    head
}

/// The server's end of a connection.
pub(crate) type Server = WebSocketStream<TcpStream>;

/// Returns the next message from the session that is not a ping. Reading answers its pings.
pub(crate) async fn receive(socket: &mut Server) -> Message {
    let next = async {
        loop {
            match socket.next().await.expect("open").expect("read") {
                Message::Ping(_) => {}
                message => return message,
            }
        }
    };
    tokio::time::timeout(DEADLINE, next).await.expect("a message within the deadline")
}

/// Returns the next text message from the session.
pub(crate) async fn receive_text(socket: &mut Server) -> String {
    loop {
        if let Message::Text(text) = receive(socket).await {
            return text.to_string();
        }
    }
}

pub(crate) async fn send_text(socket: &mut Server, text: &str) {
    socket.send(Message::text(text)).await.expect("sent");
}

pub(crate) async fn request_head(tcp: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(tcp.read_u8().await.expect("a request"));
    }
    String::from_utf8(head).expect("ascii")
}

pub(crate) fn texts(frames: &[Frame]) -> Vec<&str> {
    frames.iter().map(|frame| std::str::from_utf8(&frame.payload).expect("utf-8")).collect()
}
