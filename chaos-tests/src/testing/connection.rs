//! One connection of a scripted server: the messages that wait to be sent, and the state of its link.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::{
    io::AsyncReadExt as _,
    net::TcpStream,
    sync::Notify,
    time::{Instant, sleep_until},
};
use tokio_tungstenite::{WebSocketStream, tungstenite::Message};

type Socket = WebSocketStream<TcpStream>;

/// What happens to the bytes of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Link {
    #[default]
    Up,
    /// Bytes vanish in both directions, so pings go unanswered.
    HalfOpen,
    /// Bytes wait in both directions, and are delivered once the link is up again.
    Stalled,
    /// The server sends the messages that are due, and then a close frame.
    Closing,
    /// The server closes the socket without a close frame.
    Dropped,
    /// The client gets a TCP reset.
    Reset,
}

/// A handle of one connection. Its clones are equal.
#[derive(Debug, Clone)]
pub struct Connection(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    target: String,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    link: Link,
    /// In order of the time at which they are due.
    outbox: VecDeque<(Instant, Message)>,
}

impl Connection {
    pub(super) fn new(target: String) -> Self {
        Self(Arc::new(Shared { target, state: Mutex::default(), changed: Notify::new() }))
    }

    /// Returns the path of the client's request, without its first slash.
    pub fn path(&self) -> &str {
        self.0.target.trim_start_matches('/').split('?').next().unwrap_or_default()
    }

    /// Returns a parameter of the request's query.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.0.target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    pub fn send(&self, message: impl Into<Message>) {
        self.send_after(Duration::ZERO, message);
    }

    /// Queues a message. Pongs, and messages with a shorter delay, can overtake it.
    pub fn send_after(&self, delay: Duration, message: impl Into<Message>) {
        let mut state = self.state();
        if matches!(state.link, Link::Up | Link::Stalled) {
            let due = Instant::now() + delay;
            let position = state.outbox.partition_point(|(earlier, _)| *earlier <= due);
            state.outbox.insert(position, (due, message.into()));
            self.0.changed.notify_one();
        }
    }

    pub fn set(&self, link: Link) {
        self.state().link = link;
        self.0.changed.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves the socket until it ends. The library answers a ping when it reads one, so the pong follows all that was due before.
    pub(super) async fn run(&self, mut socket: Socket, receive: impl Fn(&str)) -> Result<()> {
        let changed = &self.0.changed;
        let mut vanished = [0; 1_024];
        loop {
            let link = self.state().link;
            match link {
                Link::Dropped => return Ok(()),
                Link::Reset => return Ok(socket.get_ref().set_zero_linger()?),
                Link::Stalled => changed.notified().await,
                Link::HalfOpen => tokio::select! {
                    () = changed.notified() => {}
                    length = socket.get_mut().read(&mut vanished) => if length? == 0 {
                        return Ok(());
                    }
                },
                Link::Closing => {
                    self.send_due(&mut socket).await?;
                    socket.close(None).await?;
                    // Unread bytes would turn the close into a reset, which discards what the client has yet to read.
                    while socket.get_mut().read(&mut vanished).await? > 0 {}
                    return Ok(());
                }
                Link::Up => {
                    self.send_due(&mut socket).await?;
                    let next_due = self.state().outbox.front().map(|(due, _)| *due);
                    tokio::select! {
                        biased;
                        () = changed.notified() => {}
                        () = sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => {}
                        message = socket.next() => if let Message::Text(text) = message.context("closed")?? {
                            receive(&text);
                        }
                    }
                }
            }
        }
    }

    async fn send_due(&self, socket: &mut Socket) -> Result<()> {
        let due: Vec<_> = {
            let outbox = &mut self.state().outbox;
            let now = Instant::now();
            let count = outbox.partition_point(|(due, _)| *due <= now);
            outbox.drain(..count).collect()
        };
        for (_, message) in due {
            socket.feed(message).await?;
        }
        Ok(socket.flush().await?)
    }
}

impl PartialEq for Connection {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
