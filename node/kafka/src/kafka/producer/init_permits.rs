//! Limits concurrent producer initialisations on a node. A slow Kafka makes hundreds of writers lose their producers at
//! once, and reopening them all together would keep it slow: each takes a dozen connections and an init. `pipeline`
//! acquires a permit before it connects and releases it when the producer is open. This module only counts permits.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum concurrent initialisations for takeovers. It is high because the streams are not written meanwhile and an
/// initialisation mostly waits for responses: three hundred finish in five rounds of about 50 ms.
const TAKEOVERS_MAX: usize = 64;
/// Maximum concurrent initialisations after losing a producer. The stream has just written, and Kafka may still be
/// slow.
const REOPENINGS_MAX: usize = 4;

/// Maximum number of owners, and of standbys, that log in at once. More logins would outlast their timeouts, and the
/// retries add more.
const LOGINS_MAX: usize = 2;

/// The reason for opening a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InitCause {
    /// No node is writing this stream: its owner is gone, or it has just started.
    Takeover,
    /// This node writes the stream and has lost its producer.
    Reopening,
    /// An owner has no connected client, and connections need a login.
    Login,
    /// A standby logs in, ahead of a takeover. No owner waits for that.
    StandbyLogin,
}

/// A node's permits. Cheap to clone; created once and shared by all writers. The causes have separate limits.
#[derive(Debug, Clone)]
pub struct InitPermits {
    takeovers: Arc<Semaphore>,
    reopenings: Arc<Semaphore>,
    logins: Arc<Semaphore>,
    standby_logins: Arc<Semaphore>,
}

/// A permit for one initialisation, released on drop.
#[derive(Debug)]
pub struct InitPermit {
    _permit: OwnedSemaphorePermit,
}

impl Default for InitPermits {
    fn default() -> Self {
        Self::new(TAKEOVERS_MAX, REOPENINGS_MAX)
    }
}

impl InitPermits {
    /// Creates the permits, with a concurrency limit for each cause.
    pub fn new(takeovers_max: usize, reopenings_max: usize) -> Self {
        let permits = |count: usize| Arc::new(Semaphore::new(count.max(1)));
        Self {
            takeovers: permits(takeovers_max),
            reopenings: permits(reopenings_max),
            logins: permits(LOGINS_MAX),
            standby_logins: permits(LOGINS_MAX),
        }
    }

    /// Waits for a permit, in FIFO order within each cause. Hold it until the producer is open, but not while reading
    /// the tail: the read may wait for transactions that only another initialisation ends.
    pub async fn acquire(&self, cause: InitCause) -> InitPermit {
        let permits = match cause {
            InitCause::Takeover => &self.takeovers,
            InitCause::Reopening => &self.reopenings,
            InitCause::Login => &self.logins,
            InitCause::StandbyLogin => &self.standby_logins,
        };
        let permit = Arc::clone(permits).acquire_owned().await;
        InitPermit { _permit: permit.expect("the semaphore is never closed") }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, poll};

    use super::*;

    #[tokio::test]
    async fn a_caller_beyond_the_limit_waits_for_a_permit() {
        let openings = InitPermits::new(2, 1);
        let first = openings.acquire(InitCause::Reopening).await;
        let second = openings.clone();
        let mut waiting = Box::pin(second.acquire(InitCause::Reopening));
        assert!(poll!(&mut waiting).is_pending());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_takeover_never_waits_for_reopenings() {
        let openings = InitPermits::new(1, 2);
        let _one = openings.acquire(InitCause::Reopening).await;
        let _two = openings.acquire(InitCause::Reopening).await;
        let mut third = Box::pin(openings.acquire(InitCause::Reopening));
        assert!(poll!(&mut third).is_pending());
        assert!(openings.acquire(InitCause::Takeover).now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_cancelled_wait_holds_no_permit() {
        let openings = InitPermits::new(1, 1);
        let first = openings.acquire(InitCause::Takeover).await;
        let mut given_up = Box::pin(openings.acquire(InitCause::Takeover));
        assert!(poll!(&mut given_up).is_pending());
        drop(given_up);
        drop(first);
        assert!(openings.acquire(InitCause::Takeover).now_or_never().is_some());
    }
}
