//! The budget of weighted requests for each host, and its pauses after a refusal (docs/markets.md).
//!
//! Requests are spaced evenly and never saved up. So the limit holds wherever the provider's minute begins, and a node that takes
//! the budgets over needs to know nothing about earlier requests. An [`Arbiter`] makes all nodes use the budgets of one.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

const MINUTE: Duration = Duration::from_secs(60);
/// The rest of a limit is left for requests that arrive unevenly, and for other programs at the same address.
const USED_SHARE: f64 = 0.9;
/// A turn that a timer has delayed by at most this much does not delay the next one.
const LATE_MAX: Duration = Duration::from_millis(10);
/// The pause after a refusal without `Retry-After` doubles between these. Some bans end only after ten minutes of silence.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(900);
/// A host's limit, and an idle host, are forgotten after this time.
const REMEMBERED: Duration = Duration::from_secs(600);

/// The order in which waiting requests get their turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    MissingBook,
    Fill,
    Refresh,
}

/// One request to a host.
#[derive(Debug, Clone)]
pub struct RequestCost {
    pub host: String,
    pub weight: u64,
    /// The host's limit for a minute. Without it, the limit that another request has named applies.
    pub limit: Option<u64>,
    pub priority: Priority,
}

/// A time without requests, because the host has answered with this status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pause {
    pub length: Duration,
    pub status: u16,
}

/// An arbiter's answer.
#[derive(Debug)]
pub enum Turn {
    Given,
    Paused(Pause),
    /// This node decides, and may use the budget divided by this number.
    Local(u32),
}

/// The node that keeps the budgets of a cluster.
pub trait Arbiter: Send + Sync {
    fn take_turn<'a>(&'a self, cost: &'a RequestCost) -> BoxFuture<'a, Turn>;
    fn pause<'a>(&'a self, host: &'a str, pause: Pause) -> BoxFuture<'a, ()>;
}

/// A node's budgets. Clones share them.
#[derive(Clone, Default)]
pub struct Budgets(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    hosts: HashMap<String, Host>,
    arbiter: Option<Arc<dyn Arbiter>>,
}

struct Host {
    next_at: Instant,
    /// The limit that was last named, and when.
    limit: Option<(u64, Instant)>,
    heaviest: u64,
    /// The waiting requests, with the numbers of their arrival.
    queue: BTreeSet<(Priority, u64)>,
    arrivals: u64,
    changed: Arc<Notify>,
    /// The end and the status of the last pause, and the longest one since a request has succeeded.
    paused: (Instant, u16),
    longest_pause: Duration,
}

impl Host {
    fn new(now: Instant) -> Self {
        let (limit, heaviest, queue, arrivals, changed, longest_pause) = Default::default();
        Self { next_at: now, paused: (now, 0), limit, heaviest, queue, arrivals, changed, longest_pause }
    }

    fn pause_at(&self, now: Instant) -> Option<Pause> {
        let (until, status) = self.paused;
        (until > now).then(|| Pause { length: until - now, status })
    }

    /// Reserves the time that a request takes of the budget.
    fn spend(&mut self, cost: &RequestCost, divisor: u32, now: Instant) {
        self.limit = cost.limit.map(|limit| (limit, now)).or(self.limit.filter(|(_, at)| now < *at + REMEMBERED));
        self.heaviest = self.heaviest.max(cost.weight);
        // A minute has the requests whose times fit into it, and the beginning of one more.
        let usable =
            |limit: u64| (limit as f64 * USED_SHARE).min(limit.saturating_sub(self.heaviest) as f64).max(USED_SHARE);
        let minutes = self.limit.map_or(0.0, |(limit, _)| (cost.weight as f64 / usable(limit)).min(1.0 / USED_SHARE));
        let began = if self.next_at <= now && now <= self.next_at + LATE_MAX { self.next_at } else { now };
        self.next_at = began + MINUTE.mul_f64(minutes) * divisor;
    }
}

/// A place in a host's queue, which is given up when it is dropped.
struct Waiting<'a>(&'a Budgets, &'a str, (Priority, u64));

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.with(self.1, |host, _| {
            host.queue.remove(&self.2);
            host.changed.notify_waiters();
        });
    }
}

impl Budgets {
    pub fn set_arbiter(&self, arbiter: Arc<dyn Arbiter>) {
        self.lock().arbiter = Some(arbiter);
    }

    /// Waits until the request may be sent. During a pause it fails at once, so that the caller can report that.
    pub async fn take_turn(&self, cost: &RequestCost) -> Result<(), Pause> {
        self.check(&cost.host)?;
        let Some(arbiter) = self.arbiter() else { return self.take_local_turn(cost, 1).await };
        match arbiter.take_turn(cost).await {
            Turn::Local(divisor) => self.take_local_turn(cost, divisor).await,
            Turn::Given => {
                // This node may be the next arbiter.
                self.with(&cost.host, |host, now| host.spend(cost, 1, now));
                self.check(&cost.host)
            }
            Turn::Paused(pause) => {
                self.with(&cost.host, |host, _| host.longest_pause = host.longest_pause.max(pause.length));
                Err(pause)
            }
        }
    }

    /// Like [`Self::take_turn`], in this node's own budget divided by `divisor`.
    pub async fn take_local_turn(&self, cost: &RequestCost, divisor: u32) -> Result<(), Pause> {
        let (place, changed) = self.with(&cost.host, |host, _| {
            host.arrivals += 1;
            host.queue.insert((cost.priority, host.arrivals));
            ((cost.priority, host.arrivals), Arc::clone(&host.changed))
        });
        let _waiting = Waiting(self, &cost.host, place);
        loop {
            let change = changed.notified();
            self.check(&cost.host)?;
            let due_at = self.with(&cost.host, |host, now| {
                let due_at = if host.queue.first() == Some(&place) { host.next_at } else { now + MINUTE };
                if due_at <= now {
                    host.spend(cost, divisor, now);
                }
                Some(due_at).filter(|due_at| *due_at > now)
            });
            let Some(due_at) = due_at else { return Ok(()) };
            let _ = timeout_at(due_at, change).await;
        }
    }

    /// Fails while this node knows of a pause.
    pub fn check(&self, host: &str) -> Result<(), Pause> {
        self.with(host, |host, now| host.pause_at(now)).map_or(Ok(()), Err)
    }

    /// Pauses all requests to a host that has refused one, for the time that it has asked for or else for a growing one.
    pub async fn refused(&self, host: &str, status: u16, asked: Option<Duration>) -> Pause {
        let length = self.with(host, |host, now| match host.pause_at(now) {
            // The request was on its way when the pause began.
            Some(pause) => pause.length.max(asked.unwrap_or_default()),
            None => asked.unwrap_or((host.longest_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX)),
        });
        let pause = Pause { length, status };
        self.pause_locally(host, pause);
        self.with(host, |host, _| host.longest_pause = host.longest_pause.max(length));
        if let Some(arbiter) = self.arbiter() {
            arbiter.pause(host, pause).await;
        }
        pause
    }

    pub fn pause_locally(&self, host: &str, Pause { length, status }: Pause) {
        self.with(host, |host, now| {
            host.paused = host.paused.max((now + length, status));
            host.changed.notify_waiters();
        });
    }

    pub fn succeeded(&self, host: &str) {
        self.with(host, |host, _| host.longest_pause = Duration::ZERO);
    }

    fn arbiter(&self) -> Option<Arc<dyn Arbiter>> {
        self.lock().arbiter.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, name: &str, change: impl FnOnce(&mut Host, Instant) -> T) -> T {
        let now = Instant::now();
        let hosts = &mut self.lock().hosts;
        if !hosts.contains_key(name) {
            hosts.retain(|_, host| !host.queue.is_empty() || now < host.next_at.max(host.paused.0) + REMEMBERED);
        }
        change(hosts.entry(name.to_owned()).or_insert_with(|| Host::new(now)), now)
    }
}

impl fmt::Debug for Budgets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Budgets")
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    fn cost(weight: u64, limit: Option<u64>, priority: Priority) -> RequestCost {
        RequestCost { host: "venue".to_owned(), weight, limit, priority }
    }

    /// Sends 200 requests of each kind side by side, and returns their times and weights in order.
    async fn sent(costs: &[RequestCost]) -> Vec<(Instant, u64)> {
        let budgets = Budgets::default();
        let send = async |cost: &RequestCost| {
            let mut sent = Vec::new();
            for _ in 0..200 {
                budgets.take_turn(cost).await.unwrap();
                sent.push((Instant::now(), cost.weight));
            }
            sent
        };
        let mut sent = join_all(costs.iter().map(send)).await.concat();
        sent.sort();
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn no_minute_exceeds_the_limit_even_if_only_one_connector_names_it() {
        for (limit, heavy, light, least) in [(6_000, 50, 25, 5_350), (100, 60, 7, 60), (10, 1, 1, 9), (1, 1, 1, 1)] {
            let sent = sent(&[cost(heavy, Some(limit), Priority::Fill), cost(light, None, Priority::Fill)]).await;
            let minute = |from: usize| {
                sent[from..].iter().take_while(|(at, _)| *at < sent[from].0 + MINUTE).map(|it| it.1).sum()
            };
            let most: u64 = (0..sent.len()).map(minute).max().unwrap();
            assert!((least..=limit).contains(&most), "{most} of {limit}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn missing_books_go_before_fills_and_those_before_refreshes() {
        let kinds = [(3, Priority::Refresh), (2, Priority::Fill), (1, Priority::MissingBook)];
        let sent = sent(&kinds.map(|(weight, priority)| cost(weight, Some(600), priority))).await;
        assert!(sent[1..].is_sorted_by_key(|(_, weight)| weight));
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_pause_a_host_ever_longer_until_a_request_succeeds() {
        let (budgets, cost) = (Budgets::default(), cost(1, None, Priority::Fill));
        for seconds in [2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900] {
            let pause = Pause { length: Duration::from_secs(seconds), status: 403 };
            assert_eq!(budgets.refused("venue", 403, None).await, pause);
            assert_eq!(budgets.refused("venue", 403, None).await, pause, "this request was on its way");
            assert_eq!((budgets.take_turn(&cost).await, budgets.check("other")), (Err(pause), Ok(())));
            tokio::time::advance(pause.length).await;
        }
        budgets.succeeded("venue");
        assert_eq!(budgets.refused("venue", 403, None).await.length, PAUSE_MIN);
    }
}
