//! A feed that sends what a test publishes to every open connection, with an HTTP server that the test implements.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use tokio_tungstenite::tungstenite::{self, Error, Message};

/// A message with the Unix time in milliseconds at which it was published.
#[derive(Debug, Clone)]
pub(crate) struct Published {
    pub(crate) at_ms: u64,
    pub(crate) text: String,
    /// Only the archive has it.
    is_withheld: bool,
}

/// The status line with any headers, and the body.
pub(crate) type Response = (&'static str, String);

pub(crate) struct Provider {
    pub(crate) feed: String,
    pub(crate) http: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    published: Mutex<Vec<Published>>,
    is_down: AtomicBool,
    connections: AtomicUsize,
}

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// Returns a parameter of a request's target.
pub(crate) fn parameter<'a>(target: &'a str, name: &str) -> &'a str {
    target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap()
}

/// Serves each connection on a thread of its own, and returns the address.
fn listen(serve: impl Fn(TcpStream) + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = Arc::new(serve);
    thread::spawn(move || {
        for tcp in listener.incoming().flatten() {
            let serve = Arc::clone(&serve);
            thread::spawn(move || serve(tcp));
        }
    });
    address
}

impl Provider {
    /// `answer` takes the target of a GET, and returns the response. It may ask for the messages so far.
    pub(crate) fn start(
        answer: impl Fn(&str, &dyn Fn() -> Vec<Published>) -> Response + Send + Sync + 'static,
    ) -> Self {
        let shared = Arc::new(Shared::default());
        let of_feed = Arc::clone(&shared);
        let of_http = Arc::clone(&shared);
        let feed = listen(move |tcp| serve_feed(tcp, &of_feed));
        let http = listen(move |mut tcp| {
            let mut head = Vec::new();
            let mut byte = [0];
            while !head.ends_with(b"\r\n\r\n") {
                let Ok(()) = tcp.read_exact(&mut byte) else { return };
                head.extend(byte);
            }
            let head = String::from_utf8(head).unwrap();
            let (status, body) = answer(head.split(' ').nth(1).unwrap(), &|| of_http.published.lock().unwrap().clone());
            // The node may have been killed.
            let _ = write!(tcp, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        });
        Self { feed: format!("ws://{feed}/"), http: format!("http://{http}"), shared }
    }

    pub(crate) fn publish(&self, text: String, is_withheld: bool) {
        self.shared.published.lock().unwrap().push(Published { at_ms: now_ms(), text, is_withheld });
    }

    pub(crate) fn published(&self) -> Vec<String> {
        self.shared.published.lock().unwrap().iter().map(|message| message.text.clone()).collect()
    }

    /// Closes all connections to the feed and refuses new ones, or accepts them again.
    pub(crate) fn set_down(&self, is_down: bool) {
        self.shared.is_down.store(is_down, Ordering::SeqCst);
    }

    pub(crate) fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::SeqCst)
    }
}

fn serve_feed(tcp: TcpStream, shared: &Shared) {
    if shared.is_down.load(Ordering::SeqCst) {
        return;
    }
    let mut sent = shared.published.lock().unwrap().len();
    let Ok(mut socket) = tungstenite::accept(tcp) else { return };
    socket.get_ref().set_read_timeout(Some(Duration::from_millis(5))).unwrap();
    socket.get_ref().set_nodelay(true).unwrap();
    shared.connections.fetch_add(1, Ordering::SeqCst);
    loop {
        let ping = match socket.read() {
            Ok(Message::Ping(_)) => true,
            Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => false,
            Ok(_) => false,
            Err(_) => break,
        };
        let new = shared.published.lock().unwrap()[sent..].to_vec();
        sent += new.len();
        if shared.is_down.load(Ordering::SeqCst) {
            break;
        }
        let mut texts =
            new.into_iter().filter(|message| !message.is_withheld).map(|message| Message::text(message.text));
        if texts.try_for_each(|text| socket.send(text)).is_err() || ping && socket.flush().is_err() {
            break;
        }
    }
    shared.connections.fetch_sub(1, Ordering::SeqCst);
}
