//! The benchmarks' WebSocket server. Unlike `twinfeed feed`, it stamps each message with its send time, serves many
//! independent streams, and keeps no ledger, so it takes little CPU time from what is measured.

use std::{
    io::Write as _,
    net::{SocketAddr, TcpListener, TcpStream},
    sync::mpsc::{self, Receiver, Sender, TryRecvError},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::Result;
use tokio_tungstenite::tungstenite::{
    self,
    handshake::server::{Request, Response},
    protocol::frame::{
        FrameHeader,
        coding::{Data, OpCode},
    },
};

use super::stamp;
use crate::harness::sleep_for;

/// The name of the sending thread.
pub(super) const THREAD: &str = "bench-feed";
const TICK: Duration = Duration::from_millis(1);
/// A subscriber that accepts no data for this long is disconnected. Until then it delays all others.
const WRITE_MAX: Duration = Duration::from_secs(2);
/// Maximum size of one write, for a stream that is behind its schedule.
const WRITE_BYTES_MAX: usize = 1 << 20;

/// What a feed sends.
#[derive(Debug, Clone, Copy)]
pub(super) struct FeedLoad {
    pub(super) streams: usize,
    /// Messages per second and stream.
    pub(super) rate: u64,
    pub(super) size_bytes: usize,
    /// Number of connections at which a stream starts.
    pub(super) subscribers: usize,
}

/// A running feed. Dropping it closes all connections.
pub(super) struct StampedFeed {
    address: SocketAddr,
    _runs: Sender<()>,
}

#[derive(Default)]
struct Stream {
    connections: Vec<TcpStream>,
    started: Option<Instant>,
    sent: u64,
}

impl StampedFeed {
    pub(super) fn start(load: FeedLoad) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (runs, running) = mpsc::channel();
        thread::Builder::new().name(THREAD.to_owned()).spawn(move || serve(&listener, load, &running))?;
        Ok(Self { address, _runs: runs })
    }

    pub(super) fn url(&self, stream: usize) -> String {
        format!("ws://{}/{stream}", self.address)
    }
}

fn serve(listener: &TcpListener, load: FeedLoad, running: &Receiver<()>) {
    let mut streams: Vec<Stream> = (0..load.streams).map(|_| Stream::default()).collect();
    while running.try_recv() == Err(TryRecvError::Empty) {
        while let Ok((connection, _)) = listener.accept() {
            if let Some(stream) = upgrade(&connection).and_then(|number| streams.get_mut(number)) {
                stream.connections.push(connection);
            }
        }
        streams.iter_mut().for_each(|stream| stream.send_due(load));
        sleep_for(TICK);
    }
}

/// Completes the handshake and returns the number of the requested stream.
fn upgrade(connection: &TcpStream) -> Option<usize> {
    connection.set_nodelay(true).ok()?;
    connection.set_read_timeout(Some(WRITE_MAX)).ok()?;
    connection.set_write_timeout(Some(WRITE_MAX)).ok()?;
    let mut number = None;
    let read_path = |request: &Request, response: Response| {
        number = request.uri().path().trim_start_matches('/').parse().ok();
        Ok(response)
    };
    tungstenite::accept_hdr(connection, read_path).ok()?;
    number
}

impl Stream {
    fn send_due(&mut self, load: FeedLoad) {
        let now = Instant::now();
        if self.started.is_none() && self.connections.len() >= load.subscribers {
            // A random phase, or streams that connect together would send together.
            self.started = Some(now + Duration::from_secs_f64(rand::random::<f64>() / load.rate as f64));
        }
        let Some(started) = self.started else { return };
        let due = (now.saturating_duration_since(started).as_secs_f64() * load.rate as f64) as u64;
        let mut frames = Vec::new();
        let mut message = Vec::new();
        let sent_at = SystemTime::now();
        let header = FrameHeader { opcode: OpCode::Data(Data::Text), ..FrameHeader::default() };
        while self.sent < due && frames.len() < WRITE_BYTES_MAX {
            message.clear();
            stamp::write(&mut message, sent_at, self.sent, load.size_bytes);
            // Writing to a vector cannot fail.
            let _ = header.format(message.len() as u64, &mut frames);
            frames.extend_from_slice(&message);
            self.sent += 1;
        }
        self.connections.retain_mut(|connection| connection.write_all(&frames).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_subscribers_of_a_stream_get_the_same_distinct_messages() {
        let feed = StampedFeed::start(FeedLoad { streams: 2, rate: 1_000, size_bytes: 200, subscribers: 2 }).unwrap();
        let subscribe = || tungstenite::client(feed.url(1), TcpStream::connect(feed.address).unwrap()).unwrap().0;
        let [first, second] = [subscribe(), subscribe()]
            .map(|mut socket| (0..50).map(|_| socket.read().unwrap().into_data()).collect::<Vec<_>>());
        assert_eq!(first, second);
        assert!(first.windows(2).all(|pair| pair[0] != pair[1] && stamp::read(&pair[0]).is_some()));
    }
}
