//! Keeps a cluster within a host's limit on attempts to connect (docs/markets.md).
//!
//! The leader gives the turns. Each request and each answer carries the attempts that its node knows of, so a new leader learns
//! what its predecessor has allowed.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::{
    sync::Notify,
    time::{Instant, timeout, timeout_at},
};

/// The host sees an attempt some time after its turn, and that time varies.
const MARGIN: Duration = Duration::from_millis(150);
/// A node that has found no leader looks for one again after this time.
const LEADERLESS_WAIT: Duration = Duration::from_secs(1);
/// While the host accepts no connection, attempts use only this fraction of the limit. The rest is for the end of the outage.
const OUTAGE_DIVISOR: u32 = 3;

/// The order in which waiting connections get their turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DialPriority {
    /// The stream has no connection.
    Unconnected,
    Standby,
    /// A connection for fresh snapshots.
    Further,
}

/// One attempt to connect.
#[derive(Debug, Clone)]
pub struct DialRequest {
    pub host: String,
    /// The host allows this many attempts within `window`.
    pub limit: u32,
    pub window: Duration,
    pub priority: DialPriority,
    /// When the session's last attempt failed, if it did.
    pub failed_at: Option<Instant>,
}

/// The ids and the ages of a host's recent attempts.
pub type RecentDials = Vec<(u64, Duration)>;

/// Who has decided about a turn.
#[derive(Debug)]
pub enum DialTurn {
    /// The leader has given it.
    Given(RecentDials),
    /// This node is the leader.
    Local,
    /// No leader has answered, in a cluster of this many nodes.
    Leaderless(u32),
}

/// The way to the leader.
pub trait DialArbiter: Send + Sync {
    fn take_dial_turn<'a>(&'a self, request: &'a DialRequest, known: RecentDials) -> BoxFuture<'a, DialTurn>;
    fn report_accepted<'a>(&'a self, host: &'a str) -> BoxFuture<'a, ()>;
}

/// A node's view of the limits. Clones share it.
#[derive(Clone, Default)]
pub struct DialBudgets(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    hosts: HashMap<String, Host>,
    arbiter: Option<Arc<dyn DialArbiter>>,
}

#[derive(Default)]
struct Host {
    /// The time of each attempt by its id, and whether this node has made it without a leader.
    dials: HashMap<u64, (Instant, bool)>,
    /// The longest window that a request has named.
    window: Duration,
    accepted_at: Option<Instant>,
    /// The waiting requests by the numbers of their arrival.
    queue: BTreeMap<u64, DialRequest>,
    arrivals: u64,
    changed: Arc<Notify>,
}

impl Host {
    /// Returns whether the host has accepted no connection since the request's last attempt failed.
    fn is_down_for(&self, request: &DialRequest) -> bool {
        request.failed_at > self.accepted_at
    }

    /// Returns the earliest time for a request, given the times of the attempts, newest first. Pure.
    fn due_at(&self, request: &DialRequest, times: &[Instant], nodes: u32) -> Option<Instant> {
        let (window, usable) = (request.window + MARGIN, (request.limit - request.limit / 10).max(1));
        let allowed = if request.priority == DialPriority::Further { usable - usable / 3 } else { usable };
        let has_room_at = times.get(allowed.saturating_sub(nodes) as usize).map(|at| *at + window);
        let pause = window * OUTAGE_DIVISOR * nodes / usable;
        has_room_at.max(times.first().filter(|_| self.is_down_for(request)).map(|at| *at + pause))
    }

    /// Gives the request `number` its turn, or returns when to ask again. Without a leader, all `nodes` may be doing the same, so
    /// each of this node's attempts counts for all of them.
    fn try_turn(&mut self, number: u64, nodes: u32, now: Instant) -> Result<(), Instant> {
        let counted =
            |(at, is_alone): &(Instant, bool)| std::iter::repeat_n(*at, if *is_alone { nodes } else { 1 } as usize);
        let mut times: Vec<Instant> = self.dials.values().flat_map(counted).collect();
        times.sort_unstable_by(|a, b| b.cmp(a));
        let wait_until = |request: &DialRequest| self.due_at(request, &times, nodes).filter(|at| *at > now);
        // During an outage the sessions take turns, so that one with a wrong URL cannot keep out the others.
        let rank = |request: &DialRequest| (!self.is_down_for(request)).then_some(request.priority).ok_or(());
        let ready = self.queue.iter().filter(|(_, request)| wait_until(request).is_none());
        if ready.min_by_key(|(_, request)| rank(request)).is_some_and(|(first, _)| *first == number) {
            self.dials.insert(RandomState::new().hash_one(number), (now, nodes > 1));
            return Ok(());
        }
        Err(self.queue.get(&number).and_then(wait_until).unwrap_or(now + LEADERLESS_WAIT))
    }
}

/// A place in a host's queue, which is given up when it is dropped.
struct Waiting<'a>(&'a DialBudgets, &'a str, u64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.with(self.1, |host, _| {
            host.queue.remove(&self.2);
            host.changed.notify_waiters();
        });
    }
}

impl DialBudgets {
    pub fn set_arbiter(&self, arbiter: Arc<dyn DialArbiter>) {
        self.lock().arbiter = Some(arbiter);
    }

    /// Waits until the attempt may be made.
    pub async fn take_turn(&self, request: &DialRequest) {
        let Some(arbiter) = self.arbiter() else { return self.take_local_turn(request, 1).await };
        loop {
            match arbiter.take_dial_turn(request, self.recent(&request.host)).await {
                DialTurn::Given(recent) => return self.learn(request, recent),
                DialTurn::Local => return self.take_local_turn(request, 1).await,
                DialTurn::Leaderless(nodes) => {
                    if timeout(LEADERLESS_WAIT, self.take_local_turn(request, nodes)).await.is_ok() {
                        return;
                    }
                }
            }
        }
    }

    /// Answers another node, as the leader.
    pub async fn give_turn(&self, request: &DialRequest, known: RecentDials) -> RecentDials {
        self.learn(request, known);
        self.take_local_turn(request, 1).await;
        self.recent(&request.host)
    }

    /// Notes that the host has accepted a connection, so the sessions that have failed need not wait for each other.
    pub async fn accepted(&self, host: &str) {
        self.accepted_locally(host);
        if let Some(arbiter) = self.arbiter() {
            arbiter.report_accepted(host).await;
        }
    }

    pub fn accepted_locally(&self, host: &str) {
        self.with(host, |host, now| {
            host.accepted_at = Some(now);
            host.changed.notify_waiters();
        });
    }

    async fn take_local_turn(&self, request: &DialRequest, nodes: u32) {
        let (number, changed) = self.with(&request.host, |host, _| {
            (host.arrivals, host.window) = (host.arrivals + 1, host.window.max(request.window));
            host.queue.insert(host.arrivals, request.clone());
            (host.arrivals, Arc::clone(&host.changed))
        });
        let _waiting = Waiting(self, &request.host, number);
        loop {
            let change = changed.notified();
            let Err(again_at) = self.with(&request.host, |host, now| host.try_turn(number, nodes, now)) else { return };
            let _ = timeout_at(again_at, change).await;
        }
    }

    fn recent(&self, host: &str) -> RecentDials {
        self.with(host, |host, now| host.dials.iter().map(|(id, (at, _))| (*id, now - *at)).collect())
    }

    fn learn(&self, request: &DialRequest, recent: RecentDials) {
        self.with(&request.host, |host, now| {
            host.window = host.window.max(request.window);
            for (id, age) in recent {
                host.dials.entry(id).or_insert((now.checked_sub(age).unwrap_or(now), false)).1 = false;
            }
        });
    }

    fn arbiter(&self) -> Option<Arc<dyn DialArbiter>> {
        self.lock().arbiter.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, name: &str, change: impl FnOnce(&mut Host, Instant) -> T) -> T {
        let now = Instant::now();
        let hosts = &mut self.lock().hosts;
        hosts.retain(|known, host| {
            // With a limit of 1, the pause during an outage is longer than the window.
            let newest = host.dials.values().map(|(at, _)| *at).max();
            let kept = |at: Instant| (host.window + MARGIN) * if Some(at) == newest { OUTAGE_DIVISOR } else { 1 };
            host.dials.retain(|_, (at, _)| now < *at + kept(*at));
            known == name || !host.dials.is_empty() || !host.queue.is_empty()
        });
        change(hosts.entry(name.to_owned()).or_default(), now)
    }
}

impl fmt::Debug for DialBudgets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DialBudgets")
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::{DialPriority::*, *};

    const KRAKEN: (u32, u64) = (150, 600);
    const OKX: (u32, u64) = (3, 1);

    /// The leader is the node with this number, or else there is none.
    struct Cluster(Vec<DialBudgets>, Mutex<usize>);

    struct Member(Arc<Cluster>);

    impl Member {
        fn leader(&self) -> Option<&DialBudgets> {
            self.0.0.get(*self.0.1.lock().unwrap())
        }
    }

    impl DialArbiter for Member {
        fn take_dial_turn<'a>(&'a self, request: &'a DialRequest, known: RecentDials) -> BoxFuture<'a, DialTurn> {
            Box::pin(async move {
                let Some(leader) = self.leader() else { return DialTurn::Leaderless(3) };
                DialTurn::Given(leader.give_turn(request, known).await)
            })
        }

        fn report_accepted<'a>(&'a self, host: &'a str) -> BoxFuture<'a, ()> {
            Box::pin(async move { self.leader().into_iter().for_each(|leader| leader.accepted_locally(host)) })
        }
    }

    fn cluster() -> Arc<Cluster> {
        let cluster = Arc::new(Cluster(Vec::from_iter((0..3).map(|_| DialBudgets::default())), Mutex::new(0)));
        cluster.0.iter().for_each(|node| node.set_arbiter(Arc::new(Member(Arc::clone(&cluster)))));
        cluster
    }

    /// Connects sessions to a host that is down for some seconds. Returns each session's attempts.
    async fn connect(
        cluster: &Cluster,
        (limit, seconds): (u32, u64),
        all: &[DialPriority],
        down_s: u64,
    ) -> Vec<Vec<Instant>> {
        let up_at = Instant::now() + Duration::from_secs(down_s);
        let session = async |(number, priority): (usize, &DialPriority)| {
            let (host, window) = ("venue".to_owned(), Duration::from_secs(seconds));
            let mut request = DialRequest { host, limit, window, priority: *priority, failed_at: None };
            let (node, mut attempts) = (&cluster.0[number % 3], Vec::new());
            loop {
                node.take_turn(&request).await;
                attempts.push(Instant::now());
                sleep(Duration::from_millis(250)).await;
                if attempts.last() >= Some(&up_at) {
                    node.accepted("venue").await;
                    return attempts;
                }
                request.failed_at = Some(Instant::now());
                sleep(Duration::from_secs(2)).await;
            }
        };
        join_all(all.iter().enumerate().map(session)).await
    }

    #[track_caller]
    fn assert_within(mut attempts: Vec<Instant>, (limit, seconds): (u32, u64), took_s: Range<u64>) {
        attempts.sort();
        let exceeds = |run: &[Instant]| run[limit as usize] - run[0] <= Duration::from_secs(seconds);
        assert!(!attempts.windows(limit as usize + 1).any(exceeds));
        let took = *attempts.last().unwrap() - attempts[0];
        assert!(took_s.contains(&took.as_secs()), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_uses_the_whole_limit_and_streams_without_a_connection_go_first() {
        let priorities = [Further, Standby, Unconnected].repeat(15);
        let attempts = connect(&cluster(), OKX, &priorities, 0).await.concat();
        let mut order = Vec::from_iter(attempts.iter().zip(priorities));
        order.sort();
        assert!(order[3..].is_sorted_by_key(|(_, priority)| priority));
        assert_within(attempts, OKX, 14..20);
        assert_within(connect(&cluster(), KRAKEN, &[Standby; 28], 0).await.concat(), KRAKEN, 0..1);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_of_any_length_leaves_room_to_reconnect_at_its_end() {
        for down_s in [120, 500, 3_600] {
            let (cluster, sessions) = (cluster(), [Unconnected, Standby].repeat(14));
            let attempts =
                [connect(&cluster, KRAKEN, &sessions, 0).await, connect(&cluster, KRAKEN, &sessions, down_s).await];
            assert_within(attempts.concat().concat(), KRAKEN, down_s..down_s + 17);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_holds_under_a_new_leader_and_without_a_leader() {
        for (next_leader, limit, sessions, took_s) in
            [(1, KRAKEN, 90, 600..602), (9, KRAKEN, 90, 600..603), (9, OKX, 9, 5..8)]
        {
            let (cluster, sessions) = (cluster(), vec![Standby; sessions]);
            let before = connect(&cluster, limit, &sessions, 0).await;
            *cluster.1.lock().unwrap() = next_leader;
            assert_within([before, connect(&cluster, limit, &sessions, 0).await].concat().concat(), limit, took_s);
        }
    }
}
