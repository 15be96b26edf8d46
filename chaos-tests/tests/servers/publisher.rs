//! Publishes numbered messages to a server over TCP, in bursts, so that a server that packs its frames does so.

use std::{
    io::Write as _,
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use twinfeed_chaos::{
    harness::{sleep_for, wait_for},
    port::Port,
};

use crate::servers::reader::STEP_MAX;

const BURST_INTERVAL: Duration = Duration::from_millis(40);
const BURST_MESSAGES_MAX: usize = 7;

/// How a client publishes to a server.
#[derive(Clone, Copy)]
pub(crate) struct Protocol {
    /// What it sends first.
    pub(crate) login: &'static [u8],
    /// Returns what it sends to publish a payload.
    pub(crate) publish: fn(&str) -> Vec<u8>,
}

pub(crate) struct Publisher {
    count: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<TcpStream>,
}

impl Publisher {
    pub(crate) fn start(port: &Port, protocol: Protocol) -> Self {
        let mut socket = TcpStream::connect(port.on_loopback()).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.write_all(protocol.login).unwrap();
        let (count, is_stopped) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let (counted, stop) = (Arc::clone(&count), Arc::clone(&is_stopped));
        let thread = std::thread::spawn(move || {
            for burst in (1..=BURST_MESSAGES_MAX).cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                for _ in 0..burst {
                    socket.write_all(&(protocol.publish)(&payload(counted.fetch_add(1, Ordering::Relaxed)))).unwrap();
                }
                sleep_for(BURST_INTERVAL);
            }
            socket
        });
        Self { count, is_stopped, thread }
    }

    /// Waits until `more` further messages have been published.
    pub(crate) fn wait_messages(&self, more: usize) {
        let until = self.count.load(Ordering::Relaxed) + more;
        wait_for("messages", STEP_MAX, || (self.count.load(Ordering::Relaxed) >= until).then_some(())).unwrap();
    }

    /// Returns all published payloads, and the socket. Closing it with unread data could discard the last messages.
    pub(crate) fn stop(self) -> (Vec<String>, TcpStream) {
        self.is_stopped.store(true, Ordering::Relaxed);
        let socket = self.thread.join().unwrap();
        ((0..self.count.load(Ordering::Relaxed)).map(payload).collect(), socket)
    }
}

fn payload(n: usize) -> String {
    format!(r#"{{"id":{n},"price":{}}}"#, 60_000 + n % 50)
}
