//! Watchdog of the streams' runtime. Presence runs on another runtime, and reports only while this one makes progress.
//!
//! A node whose streams hang must stop reporting, or it would never be replaced. A node whose streams are merely late
//! must not: its writers would move to equally busy nodes and make those late too, and no stream would become redundant.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use twinfeed_runtime::supervise::{JobKind, Spawner};

const BEAT: Duration = Duration::from_millis(500);
/// Several times the scheduling delay with a thousand busy feeds on two cores. `cluster.dead_after` starts only after it.
const STALL_MAX: Duration = Duration::from_secs(5);

/// The last time at which the streams' runtime ran the watchdog job. Cheap to clone.
#[derive(Debug, Clone)]
pub struct RuntimeWatchdog(watch::Sender<Instant>);

impl RuntimeWatchdog {
    pub fn new(at: Instant) -> Self {
        Self(watch::Sender::new(at))
    }

    /// Starts the watchdog job on the runtime of `spawner`.
    pub fn beat(&self, spawner: &Spawner) {
        let seen = self.0.clone();
        spawner.spawn(JobKind::Pulse, "pulse", |_| async move {
            loop {
                seen.send_replace(Instant::now());
                sleep(BEAT).await;
            }
        });
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.0.borrow().elapsed() > STALL_MAX
    }
}
