//! The sockets of a scripted feed server on loopback. One thread serves all connections of an `Exchange`.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures_util::{SinkExt as _, StreamExt as _, stream::FuturesUnordered};
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpListener, TcpStream},
    sync::oneshot,
    time::{MissedTickBehavior, interval, sleep},
};
use tokio_tungstenite::{WebSocketStream, tungstenite::Message};

use crate::exchange::{Condition, Exchange, FeedOptions, Path, now_ms};

const TICK: Duration = Duration::from_millis(20);
/// How long a connection without anything to send waits before it looks again.
const IDLE_MS: u64 = 60_000;

/// A running server. Dropping it closes its connections.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    exchange: Arc<Mutex<Exchange>>,
    _running: oneshot::Sender<()>,
}

impl Server {
    pub(crate) fn start(options: FeedOptions) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        let exchange = Arc::new(Mutex::new(Exchange::new(options)));
        let (running, stopped) = oneshot::channel();
        let shared = Arc::clone(&exchange);
        thread::spawn(move || runtime.block_on(run(listener, &shared, stopped)));
        Ok(Self { address, exchange, _running: running })
    }

    pub(crate) fn url(&self, path: Path) -> String {
        format!("ws://{}/{}", self.address, path.name())
    }

    /// Locks the server's state. The server stands still until the guard is dropped.
    pub(crate) fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.exchange.lock().unwrap()
    }
}

async fn run(listener: TcpListener, exchange: &Mutex<Exchange>, mut stopped: oneshot::Receiver<()>) {
    let mut connections = FuturesUnordered::new();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            _ = &mut stopped => return,
            _ = ticks.tick() => exchange.lock().unwrap().tick(),
            Ok((stream, _)) = listener.accept() => connections.push(serve(stream, exchange)),
            // A connection that fails has ended like any other.
            Some(_) = connections.next() => {}
        }
    }
}

async fn serve(stream: TcpStream, exchange: &Mutex<Exchange>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut head = [0; 128];
    let length = stream.peek(&mut head).await?;
    let head = String::from_utf8_lossy(&head[..length]).into_owned();
    let target = head.split(' ').nth(1).context("no request line")?;
    let path = Path::BOTH.into_iter().find(|path| target.contains(path.name())).context("an unknown path")?;
    let cursor = target.split_once("cursor=").and_then(|(_, cursor)| cursor.parse().ok());
    let mut socket = tokio_tungstenite::accept_async(stream).await?;
    let position = exchange.lock().unwrap().open(path, cursor);
    let outcome = converse(&mut socket, exchange, position).await;
    exchange.lock().unwrap().connections[position].is_open = false;
    outcome
}

/// Serves a connection until it ends. The library answers a ping when it reads one, so the pong follows all that was due before.
async fn converse(socket: &mut WebSocketStream<TcpStream>, exchange: &Mutex<Exchange>, position: usize) -> Result<()> {
    let changed = Arc::clone(&exchange.lock().unwrap().connections[position].changed);
    let mut vanished = [0; 1_024];
    loop {
        let condition = exchange.lock().unwrap().connections[position].condition;
        match condition {
            Condition::Reset => return Ok(socket.get_ref().set_zero_linger()?),
            Condition::Stalled => changed.notified().await,
            Condition::HalfOpen => tokio::select! {
                () = changed.notified() => {}
                length = socket.get_mut().read(&mut vanished) => if length? == 0 {
                    return Ok(());
                }
            },
            Condition::Closing => {
                send_due(socket, exchange, position).await?;
                socket.close(None).await?;
                // Unread bytes would turn the close into a reset, which discards what the client has yet to read.
                while socket.get_mut().read(&mut vanished).await? > 0 {}
                return Ok(());
            }
            Condition::Healthy | Condition::Silent | Condition::Stuck(_) => {
                let next_due = send_due(socket, exchange, position).await?;
                tokio::select! {
                    biased;
                    () = changed.notified() => {}
                    () = sleep(next_due) => {}
                    message = socket.next() => if let Message::Text(symbol) = message.context("closed")?? {
                        exchange.lock().unwrap().subscribe(position, &symbol);
                    }
                }
            }
        }
    }
}

/// Sends the texts that are due, and returns the time until the next one is.
async fn send_due(
    socket: &mut WebSocketStream<TcpStream>,
    exchange: &Mutex<Exchange>,
    position: usize,
) -> Result<Duration> {
    let now_ms = now_ms();
    let (due, wait_ms) = {
        let mut exchange = exchange.lock().unwrap();
        let outbox = &mut exchange.connections[position].outbox;
        let count = outbox.partition_point(|(due_ms, _)| *due_ms <= now_ms);
        let due: Vec<String> = outbox.drain(..count).map(|(_, text)| text).collect();
        (due, outbox.front().map_or(IDLE_MS, |(due_ms, _)| due_ms - now_ms))
    };
    for text in due {
        socket.feed(Message::text(text)).await?;
    }
    socket.flush().await?;
    Ok(Duration::from_millis(wait_ms))
}
