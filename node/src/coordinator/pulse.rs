//! Whether the runtime of the streams still runs anything. Presence has another one, and reports only while this one does.
//!
//! A node whose streams stand still must fall silent, or nobody would replace it. One whose streams are merely late must not: its writers
//! would move to nodes that have as much to do, these would be late in turn, and no stream would become redundant again.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

const BEAT: Duration = Duration::from_millis(500);
/// Beside a thousand busy feeds on too few processors a task waits up to a second for its turn.
const STILL_MAX: Duration = Duration::from_secs(5);

/// When that runtime was last seen to run. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Pulse(watch::Sender<Instant>);

impl Pulse {
    pub fn new(at: Instant) -> Self {
        Self(watch::Sender::new(at))
    }

    /// To be run on that runtime, for ever.
    pub async fn beat(self) {
        loop {
            self.0.send_replace(Instant::now());
            sleep(BEAT).await;
        }
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.0.borrow().elapsed() > STILL_MAX
    }
}
