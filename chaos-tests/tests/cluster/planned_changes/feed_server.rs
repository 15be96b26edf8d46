//! A WebSocket feed server with channels, for the planned change tests. A client subscribes by sending comma-separated
//! channel names, and gets `{"channel":"a","n":7}` for each of them on every tick while the market is open.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, Weak, mpsc},
    thread,
    time::Duration,
};

use tokio_tungstenite::tungstenite::{self, Message};
use twinfeed_chaos::harness::sleep_for;

const CHANNELS: [&str; 3] = ["a", "b", "c"];
const TICK: Duration = Duration::from_millis(20);
/// Delay from subscribing to the first message. A client that closes a connection before the next one delivers loses that much.
const SUBSCRIBING: Duration = Duration::from_millis(300);

/// A running server. Its threads exit when it is dropped.
pub(crate) struct ChannelServer {
    address: SocketAddr,
    market: Arc<Mutex<Market>>,
}

#[derive(Default)]
pub(crate) struct Market {
    pub(crate) is_open: bool,
    /// Each message goes to one subscriber only, in turn.
    pub(crate) is_queue: bool,
    /// When the next subscriber leaves, the oldest remaining one is disconnected at once.
    pub(crate) drops_another: bool,
    /// Ticks so far; the first has number 0.
    pub(crate) ticks: u64,
    /// Oldest first.
    pub(crate) subscribers: Vec<Subscriber>,
    connections: u64,
}

pub(crate) struct Subscriber {
    id: u64,
    pub(crate) path: String,
    pub(crate) channels: String,
    outbox: mpsc::Sender<String>,
}

impl ChannelServer {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let server = Self { address: listener.local_addr().unwrap(), market: Arc::default() };
        let weak = Arc::downgrade(&server.market);
        thread::spawn(move || {
            while with(&weak, Market::tick).is_some() {
                while let Ok((stream, _)) = listener.accept() {
                    let weak = weak.clone();
                    thread::spawn(move || serve(stream, &weak));
                }
                sleep_for(TICK);
            }
        });
        server
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("ws://{}/{path}", self.address)
    }

    pub(crate) fn market(&self) -> MutexGuard<'_, Market> {
        self.market.lock().unwrap()
    }
}

impl Market {
    fn tick(&mut self) {
        if !self.is_open {
            return;
        }
        for channel in CHANNELS {
            let wants = |subscriber: &&Subscriber| subscriber.channels.split(',').any(|wanted| wanted == channel);
            let receivers: Vec<_> = self.subscribers.iter().filter(wants).collect();
            for (position, receiver) in receivers.iter().enumerate() {
                if !self.is_queue || self.ticks as usize % receivers.len() == position {
                    // A subscriber that has just left is removed by its own thread.
                    let _ = receiver.outbox.send(format!(r#"{{"channel":"{channel}","n":{}}}"#, self.ticks));
                }
            }
        }
        self.ticks += 1;
    }

    pub(crate) fn send_to_all(&self, text: &str) {
        self.subscribers.iter().for_each(|subscriber| subscriber.outbox.send(text.to_owned()).unwrap());
    }

    fn leave(&mut self, id: u64) {
        self.subscribers.retain(|subscriber| subscriber.id != id);
        if std::mem::take(&mut self.drops_another) && !self.subscribers.is_empty() {
            self.subscribers.remove(0);
        }
    }
}

fn with<T>(market: &Weak<Mutex<Market>>, act: impl FnOnce(&mut Market) -> T) -> Option<T> {
    let market = market.upgrade()?;
    let mut market = market.lock().ok()?;
    Some(act(&mut market))
}

fn serve(stream: TcpStream, market: &Weak<Mutex<Market>>) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let mut head = [0; 64];
    stream.peek(&mut head).ok()?;
    let path = String::from_utf8_lossy(&head).split(' ').nth(1)?.to_owned();
    let mut socket = tungstenite::accept(stream).ok()?;
    let channels = socket.read().ok()?.into_text().ok()?.to_string();
    sleep_for(SUBSCRIBING);
    socket.get_ref().set_read_timeout(Some(Duration::from_millis(5))).ok()?;
    let (outbox, queued) = mpsc::channel();
    let id = with(market, |market| {
        market.connections += 1;
        market.subscribers.push(Subscriber { id: market.connections, path, channels, outbox });
        market.connections
    })?;
    loop {
        let is_connected = match queued.try_recv() {
            Ok(text) => socket.send(Message::text(text)).is_ok(),
            Err(mpsc::TryRecvError::Disconnected) => return None,
            Err(mpsc::TryRecvError::Empty) => match socket.read() {
                Ok(message) => !message.is_close(),
                Err(tungstenite::Error::Io(error)) => error.kind() == ErrorKind::WouldBlock,
                Err(_) => false,
            },
        };
        if !is_connected {
            return with(market, |market| market.leave(id));
        }
    }
}
