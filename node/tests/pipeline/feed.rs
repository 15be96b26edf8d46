//! An in-process WebSocket feed with one schedule. Each connection gets every message from when it connects until it is
//! dropped, with a delay that depends on its path. A third of the messages repeat an earlier payload.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{SinkExt as _, StreamExt as _};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time::Instant,
};
use tokio_tungstenite::tungstenite::{Message, handshake::server};

/// Messages per millisecond.
const PER_MS: u64 = 2;

/// The schedule: message `n` is due `n / PER_MS` milliseconds after the start.
#[derive(Clone)]
pub(crate) struct Feed {
    pub(crate) port: u16,
    start: Instant,
    /// First message that had a subscriber.
    first: Arc<AtomicU64>,
    /// First message that is not sent.
    end: Arc<AtomicU64>,
    log: Arc<Mutex<()>>,
    finished: Arc<AtomicBool>,
    /// The path whose connections are to be dropped.
    cut: Arc<watch::Sender<&'static str>>,
    /// Whether each new connection ends the previous one.
    one_session: bool,
    /// The newest connection.
    newest: watch::Sender<u64>,
}

pub(crate) fn payload(n: u64) -> Vec<u8> {
    let hash = n.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
    if hash.is_multiple_of(3) {
        format!("{{\"hot\":{}}}", hash % 5).into_bytes()
    } else {
        format!("{{\"n\":{n}}}").into_bytes()
    }
}

impl Feed {
    /// Starts a feed that allows one connection at a time, as for an account with an exclusive session.
    pub(crate) async fn serve_one() -> Self {
        Self::serving(true).await
    }

    pub(crate) async fn serve() -> Self {
        Self::serving(false).await
    }

    async fn serving(one_session: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let feed = Self {
            port: listener.local_addr().expect("bound").port(),
            start: Instant::now(),
            first: Arc::new(AtomicU64::new(u64::MAX)),
            end: Arc::new(AtomicU64::new(u64::MAX)),
            log: Arc::default(),
            finished: Arc::default(),
            cut: Arc::default(),
            one_session,
            newest: watch::Sender::default(),
        };
        let accepting = feed.clone();
        #[expect(clippy::disallowed_methods, reason = "the test's own server")]
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(accepting.clone().connection(stream));
            }
        });
        feed
    }

    /// Drops the connections of a path without a close handshake.
    pub(crate) fn drop_connections(&self, path: &'static str) {
        self.cut.send_replace(path);
    }

    pub(crate) fn has_subscriber(&self) -> bool {
        self.first.load(Ordering::SeqCst) != u64::MAX
    }

    fn due(&self, n: u64) -> Instant {
        self.start + Duration::from_micros(n * 1_000 / PER_MS)
    }

    pub(crate) fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64 * PER_MS / 1_000
    }

    async fn connection(self, stream: TcpStream) {
        let mut path = String::new();
        #[expect(clippy::result_large_err, reason = "the library's signature")]
        let callback = |request: &server::Request, response| {
            request.uri().path().clone_into(&mut path);
            Ok(response)
        };
        let Ok(mut socket) = tokio_tungstenite::accept_hdr_async(stream, callback).await else { return };
        let mut cut = self.cut.subscribe();
        let delay = Duration::from_millis(if path == "/b" { 15 } else { 2 });
        let mut next = {
            let _guard = self.log.lock().expect("not poisoned");
            let next = self.now() + 1;
            self.first.fetch_min(next, Ordering::SeqCst);
            next
        };
        self.newest.send_modify(|newest| *newest += 1);
        let mut newest = self.newest.subscribe();
        loop {
            tokio::select! {
                Ok(()) = newest.changed(), if self.one_session => {
                    let _ = socket.close(None).await;
                    return;
                }
                () = tokio::time::sleep_until(self.due(next) + delay) => {}
                message = socket.next() => match message { Some(Ok(_)) => continue, _ => return },
                Ok(()) = cut.changed() => {
                    if *cut.borrow() == path {
                        return;
                    }
                    continue;
                }
            }
            while next < self.end.load(Ordering::SeqCst) && self.due(next) + delay <= Instant::now() {
                let text = String::from_utf8(payload(next)).expect("ASCII");
                if socket.feed(Message::text(text)).await.is_err() {
                    return;
                }
                next += 1;
            }
            if socket.flush().await.is_err() {
                return;
            }
            if next >= self.end.load(Ordering::SeqCst) {
                while let Some(Ok(_)) = socket.next().await {}
                return;
            }
        }
    }

    /// Ends the schedule a little ahead and returns how often each payload was sent.
    pub(crate) fn finish(&self) -> BTreeMap<Vec<u8>, i64> {
        let end = self.now() + 100;
        self.end.store(end, Ordering::SeqCst);
        let mut sent = BTreeMap::new();
        for n in self.first.load(Ordering::SeqCst)..end {
            *sent.entry(payload(n)).or_default() += 1;
        }
        self.finished.store(true, Ordering::SeqCst);
        sent
    }
}
