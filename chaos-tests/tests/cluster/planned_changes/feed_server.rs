//! The script of a feed with channels, for the planned change tests. A client subscribes by sending comma-separated
//! channel names, and gets `{"channel":"a","n":7}` for each of them on every tick while the market is open.

use std::time::{Duration, Instant};

use twinfeed_chaos::testing::{Connection, Link, Script};

const CHANNELS: [&str; 3] = ["a", "b", "c"];
/// Delay from subscribing to the first message. A client that closes a connection before the next one delivers loses that much.
const SUBSCRIBING: Duration = Duration::from_millis(300);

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
    /// Subscriptions that have yet to take effect.
    pending: Vec<Subscriber>,
}

pub(crate) struct Subscriber {
    pub(crate) connection: Connection,
    pub(crate) channels: String,
    since: Instant,
}

impl Market {
    pub(crate) fn send_to_all(&self, text: &str) {
        self.subscribers.iter().for_each(|subscriber| subscriber.connection.send(text));
    }
}

impl Script for Market {
    fn open(&mut self, _: Connection) -> Result<(), u16> {
        Ok(())
    }

    fn receive(&mut self, connection: &Connection, channels: &str) {
        self.pending.push(Subscriber {
            connection: connection.clone(),
            channels: channels.to_owned(),
            since: Instant::now(),
        });
    }

    fn close(&mut self, connection: &Connection) {
        self.pending.retain(|subscriber| subscriber.connection != *connection);
        self.subscribers.retain(|subscriber| subscriber.connection != *connection);
        if std::mem::take(&mut self.drops_another) && !self.subscribers.is_empty() {
            self.subscribers.remove(0).connection.set(Link::Dropped);
        }
    }

    fn tick(&mut self) {
        self.subscribers.extend(self.pending.extract_if(.., |subscriber| subscriber.since.elapsed() >= SUBSCRIBING));
        if !self.is_open {
            return;
        }
        for channel in CHANNELS {
            let wants = |subscriber: &&Subscriber| subscriber.channels.split(',').any(|wanted| wanted == channel);
            let receivers: Vec<_> = self.subscribers.iter().filter(wants).collect();
            for (position, receiver) in receivers.iter().enumerate() {
                if !self.is_queue || self.ticks as usize % receivers.len() == position {
                    receiver.connection.send(format!(r#"{{"channel":"{channel}","n":{}}}"#, self.ticks));
                }
            }
        }
        self.ticks += 1;
    }
}
