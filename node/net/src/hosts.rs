//! Rate limit for dials, shared by the node's sessions, with one gate per host and port. A server restart ends a
//! thousand connections at once, and the server's limits apply per client, not per stream. So dials are spaced out, and
//! a `Retry-After` that one session receives applies to all. A single session is never slowed by the spacing.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

use crate::{budget::Budgets, dials::DialBudgets};

/// Number of dials allowed at once after an idle period, so that a handful of streams to one host do not wait.
const BURST: u32 = 16;
/// Interval between further dials to a host. A hundred TLS handshakes a second cost the server about a tenth of a core,
/// and a thousand streams reconnect within ten seconds.
const SPACING: Duration = Duration::from_millis(10);
/// Number of hosts above which idle ones are forgotten.
const HOSTS_MAX: usize = 256;

/// The gates of all hosts, and their budgets of requests and of connections.
#[derive(Debug, Clone, Default)]
pub struct DialLimiter(Arc<Mutex<HashMap<String, HostGate>>>, Budgets, DialBudgets);

/// The queue of dials to one host.
#[derive(Debug, Clone, Copy)]
struct HostGate {
    /// When the queue would be empty, plus the part of the burst already used.
    empty_at: Instant,
    held_until: Instant,
}

impl HostGate {
    fn new(now: Instant) -> Self {
        Self { empty_at: now, held_until: now }
    }

    /// Reserves a slot and returns its time.
    fn reserve_slot(&mut self, now: Instant) -> Instant {
        let burst = SPACING * (BURST - 1);
        let empty_at = self.empty_at.max(now);
        self.empty_at = empty_at + SPACING;
        // `empty_at` is not before `now`; as a duration the difference cannot fall out of the clock's range.
        now + (empty_at - now).saturating_sub(burst)
    }

    /// Blocks all dials until `until`. They then resume one by one, without a burst.
    fn hold(&mut self, until: Instant) {
        self.held_until = self.held_until.max(until);
        self.empty_at = self.empty_at.max(until + SPACING * (BURST - 1));
    }
}

impl DialLimiter {
    #[doc(hidden)]
    pub fn budgets(&self) -> &Budgets {
        &self.1
    }

    #[doc(hidden)]
    pub fn dials(&self) -> &DialBudgets {
        &self.2
    }

    /// Waits until `host` may be dialed and reports each wait to `waits`. If cancelled, the reserved slot goes unused.
    pub async fn wait_for_slot(&self, host: &str, waits: impl Fn(Duration)) {
        loop {
            let now = Instant::now();
            let at = self.with(host, |gate| gate.reserve_slot(now));
            if at <= now {
                return;
            }
            waits(at - now);
            sleep_until(at).await;
            // Another session may have received a `Retry-After` meanwhile.
            if self.with(host, |gate| gate.held_until) <= Instant::now() {
                return;
            }
        }
    }

    /// Blocks dials to `host` for `wait`, as the host requested.
    pub fn hold(&self, host: &str, wait: Duration) {
        let until = Instant::now() + wait;
        self.with(host, |gate| gate.hold(until));
    }

    fn with<T>(&self, host: &str, change: impl FnOnce(&mut HostGate) -> T) -> T {
        let now = Instant::now();
        let mut gates = self.0.lock().expect("no panic while the gates are locked");
        if gates.len() >= HOSTS_MAX && !gates.contains_key(host) {
            gates.retain(|_, gate| gate.empty_at > now);
        }
        change(gates.entry(host.to_owned()).or_insert_with(|| HostGate::new(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the waits of a thousand simultaneous dials, in milliseconds.
    fn thousand(gate: &mut HostGate, now: Instant) -> Vec<u128> {
        (0..1000).map(|_| (gate.reserve_slot(now) - now).as_millis()).collect()
    }

    #[test]
    fn a_thousand_streams_do_not_dial_one_host_at_once() {
        let now = Instant::now();
        let turns = thousand(&mut HostGate::new(now), now);
        assert_eq!(turns.iter().filter(|turn| **turn == 0).count(), 16);
        assert_eq!(turns.iter().filter(|turn| **turn < 250).count(), 40);
        assert_eq!(turns.last(), Some(&9840));
        assert!(turns.is_sorted());
    }

    #[test]
    fn a_single_stream_never_waits() {
        let mut now = Instant::now();
        let mut gate = HostGate::new(now);
        for _ in 0..1000 {
            assert_eq!(gate.reserve_slot(now), now);
            now += SPACING;
        }
    }

    #[test]
    fn a_retry_after_applies_to_all_sessions_and_ends_without_a_burst() {
        let now = Instant::now();
        let mut gate = HostGate::new(now);
        gate.hold(now + Duration::from_secs(20));
        let turns = thousand(&mut gate, now);
        assert_eq!(turns[..3], [20_000, 20_010, 20_020]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_hold_also_delays_dials_that_are_already_waiting() {
        let hosts = DialLimiter::default();
        let began = Instant::now();
        for _ in 0..BURST {
            hosts.wait_for_slot("a:1", |_| panic!("the burst does not wait")).await;
        }
        let waited = std::sync::Mutex::new(Vec::new());
        let waiting = hosts.wait_for_slot("a:1", |wait| waited.lock().expect("no panic").push(wait.as_millis()));
        let holding = async { hosts.hold("a:1", Duration::from_secs(7)) };
        tokio::join!(waiting, holding);
        assert!(began.elapsed() >= Duration::from_secs(7));
        assert_eq!(waited.lock().expect("no panic")[0], 10);
        hosts.wait_for_slot("b:1", |_| panic!("another host is not held")).await;
    }

    #[tokio::test(start_paused = true)]
    async fn idle_hosts_are_forgotten() {
        let hosts = DialLimiter::default();
        for n in 0..10 * HOSTS_MAX {
            hosts.wait_for_slot(&n.to_string(), |_| {}).await;
            tokio::time::advance(SPACING).await;
        }
        assert!(hosts.0.lock().expect("no panic").len() <= HOSTS_MAX);
    }
}
