//! Whether the runtime of the streams still runs anything. Presence has another one, and reports only while this one does.
//!
//! A node whose streams stand still must fall silent, or nobody would replace it. One whose streams are merely late must not: its writers
//! would move to nodes that have as much to do, these would be late in turn, and no stream would become redundant again.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::supervise::{Spawner, TaskKind};

const BEAT: Duration = Duration::from_millis(500);
/// Several times what a task waits for its turn beside a thousand busy feeds on two processors. `cluster.dead_after` begins only then.
const STILL_MAX: Duration = Duration::from_secs(5);

/// When that runtime was last seen to run. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Pulse(watch::Sender<Instant>);

impl Pulse {
    pub fn new(at: Instant) -> Self {
        Self(watch::Sender::new(at))
    }

    /// Has that runtime show it from now on.
    pub fn beat(&self, spawner: &Spawner) {
        let seen = self.0.clone();
        spawner.spawn(TaskKind::Pulse, "pulse", |_| async move {
            loop {
                seen.send_replace(Instant::now());
                sleep(BEAT).await;
            }
        });
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.0.borrow().elapsed() > STILL_MAX
    }
}
