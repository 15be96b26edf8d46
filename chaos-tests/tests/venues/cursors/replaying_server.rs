//! A server of numbered events that replays from a cursor. The path of a connection selects what is unusual about it.

use std::{
    io::ErrorKind,
    net::{TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};

use tokio_tungstenite::tungstenite::{
    Error, Message, accept_hdr,
    handshake::server::{ErrorResponse, Request, Response},
    http::StatusCode,
};

/// Replays its whole history, whatever the cursor, and takes a few seconds to reach that cursor.
pub(super) const EARLY: &str = "early";
/// Gives every fifth event a cursor that is 100 too low.
pub(super) const DISORDERED: &str = "disordered";
/// Refuses the cursors from before the end of the last outage.
pub(super) const FORGETFUL: &str = "forgetful";
/// Puts the event into a list, and the cursor beside that list.
pub(super) const ENVELOPE: &str = "envelope";

/// The number of events that precede the server's start.
const HISTORY: u64 = 3_000;
const EVENT_INTERVAL_MS: u64 = 20;

pub(super) struct ReplayingServer {
    pub(super) address: String,
    started: Instant,
    is_down: AtomicBool,
    oldest_kept: AtomicU64,
}

impl ReplayingServer {
    pub(super) fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Arc::new(Self { address, started: Instant::now(), is_down: false.into(), oldest_kept: 0.into() });
        let weak = Arc::downgrade(&server);
        thread::spawn(move || {
            for (tcp, server) in listener.incoming().map_while(|tcp| tcp.ok().zip(weak.upgrade())) {
                thread::spawn(move || server.serve(tcp));
            }
        });
        server
    }

    /// Returns the number of the next event.
    pub(super) fn next_event(&self) -> u64 {
        HISTORY + self.started.elapsed().as_millis() as u64 / EVENT_INTERVAL_MS
    }

    /// Closes all connections, and accepts none for this time.
    pub(super) fn have_outage(&self, duration: Duration) {
        self.is_down.store(true, SeqCst);
        thread::sleep(duration);
        self.oldest_kept.store(self.next_event(), SeqCst);
        self.is_down.store(false, SeqCst);
    }

    fn serve(&self, tcp: TcpStream) -> Option<()> {
        let mut path = String::new();
        let mut cursor: Option<u64> = None;
        #[expect(clippy::result_large_err, reason = "the type of tungstenite's callback")]
        let admit = |request: &Request, response: Response| {
            request.uri().path()[1..].clone_into(&mut path);
            cursor = request.uri().query().and_then(|query| query.strip_prefix("cursor=")?.parse().ok());
            let is_too_old = path == FORGETFUL && cursor.is_some_and(|cursor| cursor < self.oldest_kept.load(SeqCst));
            let mut refusal = ErrorResponse::new(None);
            *refusal.status_mut() = match self.is_down.load(SeqCst) {
                true => StatusCode::SERVICE_UNAVAILABLE,
                false if is_too_old => StatusCode::BAD_REQUEST,
                false => return Ok(response),
            };
            Err(refusal)
        };
        let mut socket = accept_hdr(tcp, admit).ok()?;
        socket.get_ref().set_read_timeout(Some(Duration::from_millis(EVENT_INTERVAL_MS))).ok()?;
        let live_from = self.next_event();
        let mut next = if cursor.is_some() { 0 } else { live_from };
        while !self.is_down.load(SeqCst) {
            let unsent = next..self.next_event();
            for n in unsent {
                let c = if path == DISORDERED && n % 5 == 0 { n.saturating_sub(100) } else { n };
                let event = if path == ENVELOPE { format!(r#""data":[{{"n":{n}}}]"#) } else { format!(r#""n":{n}"#) };
                if n >= live_from || path == EARLY || Some(c) >= cursor {
                    socket.send(Message::text(format!(r#"{{"c":{c},{event}}}"#))).ok()?;
                }
                if path == EARLY && n < HISTORY && n % 100 == 0 {
                    thread::sleep(Duration::from_millis(100));
                }
                next = n + 1;
            }
            // Reading answers the pings.
            match socket.read() {
                Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => {}
                other => drop(other.ok()?),
            }
        }
        None
    }
}
