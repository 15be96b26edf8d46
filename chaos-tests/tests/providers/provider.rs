//! A feed that sends what a test publishes to every open connection, with an HTTP server that the test implements.

use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, mpsc},
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde_json::Value;
use twinfeed_chaos::testing::{Broadcast, Link, ScriptedServer};

/// A message with the Unix time in milliseconds at which it was published.
#[derive(Debug, Clone)]
pub(crate) struct Published {
    pub(crate) at_ms: u64,
    pub(crate) text: String,
}

impl Published {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap()
    }
}

/// Calls a function with 0, 1, 2 and so on at an interval. No call follows its drop.
pub(crate) struct Ticker(Option<(mpsc::Sender<()>, thread::JoinHandle<()>)>);

impl Ticker {
    pub(crate) fn start(interval: Duration, mut tick: impl FnMut(usize) + Send + 'static) -> Self {
        let (running, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            (0..)
                .take_while(|_| stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout))
                .for_each(&mut tick);
        });
        Self(Some((running, thread)))
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        let (running, thread) = self.0.take().unwrap();
        drop(running);
        assert!(thread.join().is_ok() || thread::panicking(), "a tick has panicked");
    }
}

/// The status line with any headers, and the body.
pub(crate) type Response = (&'static str, String);

pub(crate) struct Provider {
    pub(crate) feed: ScriptedServer<Broadcast>,
    pub(crate) http: String,
    published: Arc<Mutex<Vec<Published>>>,
}

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// Returns a parameter of a request's target.
pub(crate) fn parameter<'a>(target: &'a str, name: &str) -> &'a str {
    target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap()
}

/// Returns a JSON list of messages.
pub(crate) fn list(messages: impl Iterator<Item = Published>) -> String {
    format!("[{}]", messages.map(|message| message.text).collect::<Vec<_>>().join(","))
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
    /// `answer` takes the target of a GET or the body of a POST, and returns the response. It may ask for the messages so far.
    pub(crate) fn start(
        answer: impl Fn(&str, &dyn Fn() -> Vec<Published>) -> Response + Send + Sync + 'static,
    ) -> Self {
        let published = Arc::new(Mutex::new(Vec::new()));
        let of_http = Arc::clone(&published);
        let http = listen(move |mut tcp| {
            let mut head = Vec::new();
            let mut byte = [0];
            while !head.ends_with(b"\r\n\r\n") {
                let Ok(()) = tcp.read_exact(&mut byte) else { return };
                head.extend(byte);
            }
            let head = String::from_utf8(head).unwrap();
            let length = head.to_lowercase().lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            let mut posted = vec![0; length.unwrap_or(0)];
            let Ok(()) = tcp.read_exact(&mut posted) else { return };
            let posted = String::from_utf8(posted).unwrap();
            let request = if posted.is_empty() { head.split(' ').nth(1).unwrap() } else { &posted };
            let (status, body) = answer(request, &|| of_http.lock().unwrap().clone());
            // The node may have been killed.
            let _ = write!(tcp, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        });
        Self { feed: ScriptedServer::start(Broadcast::default()), http: format!("http://{http}"), published }
    }

    /// Publishes a message. Only the archive gets one that is withheld.
    pub(crate) fn publish(&self, text: String, is_withheld: bool) {
        let feed = self.feed.script();
        self.published.lock().unwrap().push(Published { at_ms: now_ms(), text: text.clone() });
        feed.send((!is_withheld).then_some(text));
    }

    pub(crate) fn published(&self) -> Vec<String> {
        self.published.lock().unwrap().iter().map(|message| message.text.clone()).collect()
    }

    /// Returns the messages so far, with their times.
    pub(crate) fn history(&self) -> Vec<Published> {
        self.published.lock().unwrap().clone()
    }

    /// Closes all connections to the feed and refuses new ones, or accepts them again.
    pub(crate) fn set_down(&self, is_down: bool) {
        let mut feed = self.feed.script();
        feed.is_refusing = is_down;
        if is_down {
            feed.connections.iter().for_each(|connection| connection.set(Link::Dropped));
        }
    }
}
