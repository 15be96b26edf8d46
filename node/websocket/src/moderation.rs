//! Read moderation: a connection with steady traffic is read periodically, and the kernel buffers its frames meanwhile.
//! Waking a thread costs as much as handling fifty messages, so a wake-up for each packet would be most of a node's work.
//!
//! Between two reads the socket's low-water mark is raised. The kernel then reports it readable only once that much has
//! arrived, the receive window is nearly full, or the connection has ended, so the server is never slowed down. Lowering
//! the mark reports what has arrived (Linux 4.18 and later).
//!
//! If commits are rare, the frames of several reads are also collected, so that the writer wakes as rarely. Each keeps its
//! receive time.

use std::{
    os::fd::AsRawFd,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;
use twinfeed_model::frame::Frame;
use twinfeed_runtime::clock::next_multiple;

use crate::outlet::BATCH_FRAMES_MAX;

/// The default period. Receive times are late by up to this.
pub const READ_PERIOD: Duration = Duration::from_millis(2);
/// Amount of data that is read before the period is over. With more, the kernel would resize the receive buffer.
const LOW_WATER_BYTES: libc::c_int = 48 * 1024;
/// Amount of collected data that the writer gets before the period is over.
const COLLECTED_BYTES_MAX: usize = 128 * 1024;

/// On an older kernel, the last message of a burst would wait for the next packet.
static IS_SUPPORTED: LazyLock<bool> =
    LazyLock::new(|| cfg!(target_os = "linux") && is_supported(&rustix::system::uname().release().to_string_lossy()));

/// The read period of a session's connections, which its writer can change. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ReadPeriod(Arc<AtomicU64>);

impl ReadPeriod {
    /// Relaxed is enough: it guards no other data.
    pub fn set(&self, period: Duration) {
        self.0.store(period.as_micros() as u64, Ordering::Relaxed);
    }

    fn get(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed)).max(READ_PERIOD)
    }
}

/// The moderation of one connection.
#[derive(Debug, Default)]
pub(super) struct Moderation {
    period: ReadPeriod,
    /// The connector's own read interval.
    period_min: Duration,
    collect_period: Duration,
    read_at: Option<Instant>,
    /// Set while the low-water mark is raised.
    ends_at: Option<Instant>,
    collected: Vec<Frame>,
    collected_bytes: usize,
    /// Set while `collected` has frames that may wait.
    collect_until: Option<Instant>,
}

impl Moderation {
    pub(super) fn new(period: ReadPeriod, period_min: Duration, collect_period: Duration) -> Self {
        Self { period, period_min, collect_period, ..Self::default() }
    }

    fn period(&self) -> Duration {
        self.period.get().max(self.period_min)
    }

    /// Takes the frames of a read. They wait only if the connection is busy, and is read more often than they would be passed on.
    pub(super) fn collect(&mut self, mut frames: Vec<Frame>, now: Instant) {
        let may_wait = self.ends_at.is_some() && self.period() < self.collect_period;
        if may_wait {
            self.collected_bytes += frames.iter().map(Frame::bytes).sum::<usize>();
        }
        if self.collected.is_empty() {
            self.collected = frames;
        } else {
            self.collected.append(&mut frames);
        }
        let has_space = self.collected.len() < BATCH_FRAMES_MAX && self.collected_bytes < COLLECTED_BYTES_MAX;
        let period_end = || next_multiple(self.collect_period, now.into_std()).into();
        self.collect_until = (may_wait && has_space).then(|| self.collect_until.unwrap_or_else(period_end));
    }

    pub(super) fn is_collecting(&self) -> bool {
        self.collect_until.is_some_and(|until| Instant::now() < until)
    }

    pub(super) fn take_collected(&mut self) -> Vec<Frame> {
        self.collect_until = None;
        self.collected_bytes = 0;
        std::mem::take(&mut self.collected)
    }

    /// Records a read of messages. If it closely follows another, the next waits for the end of the period. A slow feed
    /// is therefore read at once, and an idle one needs no timer.
    pub(super) fn read(&mut self, socket: &(impl AsRawFd + ?Sized), now: Instant) {
        let period = self.period();
        let is_steady = self.read_at.replace(now).is_some_and(|before| now - before <= period * 5 / 2);
        if is_steady && self.ends_at.is_none() && *IS_SUPPORTED && set_low_water(socket, LOW_WATER_BYTES) {
            self.ends_at = Some(next_multiple(period, now.into_std()).into());
        }
    }

    /// Returns when [`Self::end`] must be called. Collected frames may be due then.
    pub(super) fn ends_at(&self) -> Option<Instant> {
        self.ends_at.or(self.collect_until)
    }

    pub(super) fn end(&mut self, socket: &(impl AsRawFd + ?Sized)) {
        self.ends_at = None;
        // The same call has succeeded on this socket, and the value is always valid.
        set_low_water(socket, 1);
    }
}

fn is_supported(linux_release: &str) -> bool {
    let numbers = linux_release.split(['.', '-']).take(2).map_while(|number| number.parse::<u32>().ok());
    numbers.ge([4, 18])
}

/// Returns false if it has failed.
#[allow(unsafe_code, reason = "neither the standard library, socket2 nor rustix sets SO_RCVLOWAT")]
fn set_low_water(socket: &(impl AsRawFd + ?Sized), bytes: libc::c_int) -> bool {
    let value = (&raw const bytes).cast();
    let length = size_of_val(&bytes) as libc::socklen_t;
    // SAFETY: the borrow keeps the descriptor open, and the call only reads `length` bytes at `value`.
    unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, length) == 0 }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::{
        io::AsyncWriteExt as _,
        net::{TcpListener, TcpStream},
        task::yield_now,
    };

    use super::*;

    /// Returns a server's socket, and a client's that is between two reads.
    async fn moderated() -> (TcpStream, TcpStream, Moderation) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut moderation = Moderation::default();
        let now = Instant::now();
        moderation.read(&client, now);
        moderation.read(&client, now + Duration::from_secs(1));
        assert_eq!(moderation.ends_at(), None, "a slow feed is read at once");
        moderation.read(&client, now + Duration::from_secs(1) + READ_PERIOD);
        assert!(moderation.ends_at().is_some_and(|at| at <= now + Duration::from_secs(1) + 2 * READ_PERIOD));
        (listener.accept().await.unwrap().0, client, moderation)
    }

    async fn becomes_readable(client: &TcpStream) -> bool {
        tokio::time::timeout(Duration::from_secs(30), client.readable()).await.is_ok()
    }

    #[test]
    fn only_a_kernel_that_reports_waiting_data_is_supported() {
        let releases = ["3.10.0-1160.el7.x86_64", "4.4.0", "", "4.18.0-553.el8", "5.4-custom", "10.0"];
        assert_eq!(releases.map(is_supported), [false, false, false, true, true, true]);
    }

    #[tokio::test]
    async fn a_little_data_wakes_the_reader_only_at_the_end_of_the_period() {
        let (mut server, client, mut moderation) = moderated().await;
        server.write_all(b"last").await.unwrap();
        // The runtime polls for events before it resumes a task that has yielded.
        yield_now().await;
        assert!(client.readable().now_or_never().is_none());
        moderation.end(&client);
        assert!(becomes_readable(&client).await, "nothing more arrives");
    }

    #[tokio::test]
    async fn much_data_or_a_close_wakes_the_reader_at_once() {
        let (mut server, client, _) = moderated().await;
        server.write_all(&[0; LOW_WATER_BYTES as usize]).await.unwrap();
        assert!(becomes_readable(&client).await);
        let (server, client, _) = moderated().await;
        drop(server);
        assert!(becomes_readable(&client).await);
    }
}
