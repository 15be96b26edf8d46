//! Detects an exclusive session: a server that allows only one connection, for example per account, so that the two
//! subscriptions disconnect each other for ever.
//!
//! It is suspected when the owner's disconnects repeatedly coincide with the other subscription connecting, and
//! confirmed when the owner's connection survives while the other is suspended. The owner decides, as it sees both
//! subscriptions. No connection is closed for this: the other subscription is only instructed not to reconnect.

use twinfeed_dedup::SubscriptionId;

use crate::{Backoff, frame::EndKind};

/// A disconnect and a connect this close together may be related: some servers act only after a login.
const COINCIDENCE_MS: u64 = 5_000;
/// Number of consecutive disconnects that must coincide with the other subscription connecting to start a trial.
const DISCONNECTS_MIN: u32 = 3;
/// A connection that lasted longer than this ended for another reason.
const LIFETIME_MS_MAX: u64 = 60_000;
/// Time for the suspension to reach the other subscription, and for an attempt in progress to finish.
const SETTLED_MS: u64 = 3_000;
/// Minimum time for which the owner's connection must survive on its own; also twice its longest lifetime before.
const TRIAL_MS_MIN: u64 = 15_000;
/// Time before another trial, once both subscriptions have stayed connected during one.
const CLEARED_MS: u64 = 600_000;
/// The first suspension of the other subscription.
const SUSPEND_MS_MIN: u64 = 60_000;
/// The suspensions grow, because each retry costs the working subscription a reconnect.
const SUSPENSIONS: Backoff = Backoff::from_millis(SUSPEND_MS_MIN, 6 * 3_600_000);
/// Downtime of the owner's subscription after which any suspension is lifted.
const DOWN_MS_MAX: u64 = 2_000;

/// The exclusive-session detector. Tracks the owner's subscription and the other one.
#[derive(Debug, Default)]
pub(crate) struct ExclusiveSessionDetector {
    stage: DetectorState,
    own: ConnectionUptime,
    other: ConnectionUptime,
    /// Time and lifetime of the owner's last disconnect, until it is matched with a connect of the other subscription.
    ended: Option<(u64, u64)>,
    subscription: Option<SubscriptionId>,
}

#[derive(Debug, Clone, Copy, Default)]
struct ConnectionUptime {
    is_up: bool,
    since_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DetectorState {
    /// Normal operation. Counts consecutive coinciding disconnects, and the longest lifetime among those connections.
    Normal { ends: u32, lifetime_ms: u64, not_before_ms: u64 },
    /// The other subscription is suspended, to test whether the owner's survives on its own.
    Trial { until_ms: u64, lifetime_ms: u64 },
    /// Confirmed. The other subscription is suspended until `until_ms`, and for twice as long after its next attempt.
    Exclusive { until_ms: u64, away_ms: u64 },
}

impl Default for DetectorState {
    fn default() -> Self {
        Self::Normal { ends: 0, lifetime_ms: 0, not_before_ms: 0 }
    }
}

/// A confirmed finding about the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionVerdict {
    OneAtATime,
    /// Both subscriptions have stayed connected at the same time.
    Both,
}

impl ExclusiveSessionDetector {
    /// Resets the detector for a new role. A standby that was suspended (`was_away`) starts as owner with that finding.
    pub(crate) fn begin(&mut self, was_away: bool, now_ms: u64) {
        let known = DetectorState::Exclusive { until_ms: now_ms + SUSPEND_MS_MIN, away_ms: SUSPEND_MS_MIN };
        self.stage = if was_away { known } else { DetectorState::default() };
        self.other = ConnectionUptime::default();
        self.subscription = None;
    }

    pub(crate) fn own_began(&mut self, now_ms: u64) {
        self.own = ConnectionUptime { is_up: true, since_ms: now_ms };
    }

    /// Notes that the owner's connection has ended, or an attempt has failed.
    pub(crate) fn own_ended(&mut self, kind: EndKind, now_ms: u64) {
        let lifetime_ms = if self.own.is_up { now_ms.saturating_sub(self.own.since_ms) } else { 0 };
        if self.own.is_up {
            self.own = ConnectionUptime { is_up: false, since_ms: now_ms };
        }
        if !matches!(kind, EndKind::Closed | EndKind::Rejected) {
            // Not caused by the server.
            return;
        }
        if self.ended.replace((now_ms, lifetime_ms)).is_some() {
            self.reset_coincidences();
        }
        if let DetectorState::Trial { lifetime_ms, .. } = self.stage {
            // The other subscription may have been connecting already; a coinciding connect would show that.
            self.stage =
                DetectorState::Normal { ends: DISCONNECTS_MIN - 1, lifetime_ms, not_before_ms: now_ms + TRIAL_MS_MIN };
        }
        if self.subscription.is_some() && now_ms.saturating_sub(self.other.since_ms) <= COINCIDENCE_MS {
            self.count_coincidence(now_ms);
        }
    }

    /// Advances the detector on each tick. `other`: the standby's subscription. `both_deliver`: both deliver the same
    /// messages now.
    pub(crate) fn tick(
        &mut self,
        other_side: Option<SubscriptionId>,
        both_deliver: bool,
        now_ms: u64,
    ) -> Option<SessionVerdict> {
        if both_deliver {
            // With an exclusive session both never deliver at once. This server is just unstable, and drops either one.
            self.reset_coincidences();
        }
        if std::mem::replace(&mut self.subscription, other_side) != other_side {
            self.other = ConnectionUptime { is_up: other_side.is_some(), since_ms: now_ms };
            if other_side.is_some()
                && self.ended.is_some_and(|(at_ms, _)| now_ms.saturating_sub(at_ms) <= COINCIDENCE_MS)
            {
                self.count_coincidence(now_ms);
            }
        }
        let together_ms = match (self.own.is_up, self.other.is_up) {
            (true, true) => now_ms.saturating_sub(self.own.since_ms.max(self.other.since_ms)),
            _ => 0,
        };
        match self.stage {
            DetectorState::Normal { ends, lifetime_ms, not_before_ms }
                if ends >= DISCONNECTS_MIN && self.own.is_up && now_ms >= not_before_ms =>
            {
                let until_ms = now_ms + SETTLED_MS + TRIAL_MS_MIN.max(lifetime_ms * 2);
                self.stage = DetectorState::Trial { until_ms, lifetime_ms };
            }
            DetectorState::Trial { .. } if together_ms >= SETTLED_MS => {
                self.stage = DetectorState::Normal { ends: 0, lifetime_ms: 0, not_before_ms: now_ms + CLEARED_MS };
            }
            DetectorState::Trial { .. } if both_deliver => self.stage = DetectorState::default(),
            DetectorState::Trial { until_ms, .. } if now_ms >= until_ms => {
                self.stage = DetectorState::Exclusive { until_ms: now_ms + SUSPEND_MS_MIN, away_ms: SUSPEND_MS_MIN };
                return Some(SessionVerdict::OneAtATime);
            }
            DetectorState::Exclusive { .. } if together_ms >= TRIAL_MS_MIN => {
                self.stage = DetectorState::default();
                return Some(SessionVerdict::Both);
            }
            _ => {}
        }
        None
    }

    /// Returns for how long the other subscription must not reconnect; 0: no restriction.
    pub(crate) fn suspend_ms(&self, now_ms: u64) -> u64 {
        let is_needed = !self.own.is_up && !self.other.is_up && now_ms.saturating_sub(self.own.since_ms) >= DOWN_MS_MAX;
        match self.stage {
            _ if is_needed => 0,
            DetectorState::Normal { .. } => 0,
            // Lasts beyond the trial, so that the verdict arrives before it expires.
            DetectorState::Trial { until_ms, .. } => (until_ms + SETTLED_MS).saturating_sub(now_ms),
            DetectorState::Exclusive { until_ms, .. } => until_ms.saturating_sub(now_ms),
        }
    }

    fn count_coincidence(&mut self, now_ms: u64) {
        let Some((_, lifetime_ms)) = self.ended.take() else { return };
        match &mut self.stage {
            DetectorState::Normal { .. } if lifetime_ms > LIFETIME_MS_MAX => self.reset_coincidences(),
            DetectorState::Normal { ends, lifetime_ms: longest_ms, .. } => {
                *ends += 1;
                *longest_ms = lifetime_ms.max(*longest_ms);
            }
            DetectorState::Exclusive { until_ms, away_ms } if now_ms >= *until_ms => {
                *away_ms = SUSPENSIONS.after_ms(*away_ms);
                *until_ms = now_ms + *away_ms;
            }
            DetectorState::Trial { .. } | DetectorState::Exclusive { .. } => {}
        }
    }

    fn reset_coincidences(&mut self) {
        if let DetectorState::Normal { ends, lifetime_ms, .. } = &mut self.stage {
            *ends = 0;
            *lifetime_ms = 0;
        }
    }
}

/// The last suspension applied to this node's subscription: the time until which it must not reconnect.
#[derive(Debug, Default)]
pub(crate) struct Suspension(Option<u64>);

impl Suspension {
    pub(crate) fn is_active(&self, now_ms: u64) -> bool {
        self.0.is_some_and(|until_ms| until_ms > now_ms)
    }

    /// Returns the remaining suspension if it has changed; 0: the subscription may connect.
    pub(crate) fn update(&mut self, until_ms: Option<u64>, now_ms: u64) -> Option<u64> {
        let left_ms = |until_ms: Option<u64>| until_ms.map_or(0, |until_ms| until_ms.saturating_sub(now_ms));
        // Ignore small changes, which come from the relay's delay.
        if left_ms(until_ms).abs_diff(left_ms(self.0)) < 1_000 {
            return None;
        }
        self.0 = until_ms;
        Some(left_ms(until_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A feed server, and two subscriptions that reconnect some time after each disconnect.
    struct SimulatedFeedServer {
        /// Number of sessions that the server allows.
        sessions: usize,
        /// The server closes every connection at this age; 0: never.
        age_ms_max: u64,
        /// For the owner's and the other subscription: when it connects next, and since when it is connected.
        dials_at_ms: [u64; 2],
        since_ms: [Option<u64>; 2],
        exclusive: ExclusiveSessionDetector,
        now_ms: u64,
        /// Number of connections of the other subscription so far.
        connects: u64,
        /// Time connected together after which both are known to deliver the same messages; `None`: never.
        matched_after_ms: Option<u64>,
        /// Total time for which a suspension kept the other subscription from connecting.
        kept_away_ms: u64,
        verdicts: Vec<(u64, SessionVerdict)>,
    }

    impl SimulatedFeedServer {
        fn new(sessions: usize, age_ms_max: u64) -> Self {
            Self {
                sessions,
                age_ms_max,
                dials_at_ms: [1_000, 1_500],
                since_ms: [None, None],
                exclusive: ExclusiveSessionDetector::default(),
                now_ms: 0,
                connects: 0,
                matched_after_ms: None,
                kept_away_ms: 0,
                verdicts: Vec::new(),
            }
        }

        fn ends(&mut self, side: usize) {
            self.since_ms[side] = None;
            // Reconnect delays vary over time and between the two.
            self.dials_at_ms[side] = self.now_ms + 300 + (self.now_ms * 7 + side as u64 * 900) % 4_000;
            if side == 0 {
                self.exclusive.own_ended(EndKind::Closed, self.now_ms);
            }
        }

        fn connects(&mut self, side: usize) {
            if self.sessions == 1 && self.since_ms[1 - side].is_some() {
                self.ends(1 - side);
            }
            self.since_ms[side] = Some(self.now_ms);
            if side == 0 {
                self.exclusive.own_began(self.now_ms);
            } else {
                self.connects += 1;
            }
        }

        fn runs(&mut self, ms: u64) -> &mut Self {
            for _ in 0..ms / 50 {
                self.now_ms += 50;
                for side in 0..2 {
                    let is_away = side == 1 && self.exclusive.suspend_ms(self.now_ms) > 0;
                    match self.since_ms[side] {
                        Some(since) if self.age_ms_max > 0 && self.now_ms - since >= self.age_ms_max => self.ends(side),
                        None if self.now_ms < self.dials_at_ms[side] => {}
                        None if is_away => self.kept_away_ms += 50,
                        None => self.connects(side),
                        _ => {}
                    }
                }
                let other_side = self.since_ms[1].map(|_| SubscriptionId(self.connects));
                let together_ms = match self.since_ms {
                    [Some(own), Some(other_side)] => self.now_ms - own.max(other_side),
                    _ => 0,
                };
                let both_deliver = self.matched_after_ms.is_some_and(|after_ms| together_ms >= after_ms);
                self.verdicts.extend(
                    self.exclusive.tick(other_side, both_deliver, self.now_ms).map(|verdict| (self.now_ms, verdict)),
                );
            }
            self
        }
    }

    const HOUR: u64 = 3_600_000;

    #[test]
    fn an_exclusive_session_is_detected_within_a_minute_and_retries_back_off() {
        let mut server = SimulatedFeedServer::new(1, 0);
        server.runs(60_000);
        assert!(matches!(server.verdicts[..], [(_, SessionVerdict::OneAtATime)]), "{:?}", server.verdicts);
        let before = server.connects;
        server.runs(24 * HOUR);
        // 1, 2, 4 minutes and so on, up to six hours.
        assert!((8..=14).contains(&(server.connects - before)), "{}", server.connects - before);
        assert_eq!(server.verdicts.len(), 1);
    }

    #[test]
    fn a_server_that_allows_two_sessions_again_gets_them() {
        let mut server = SimulatedFeedServer::new(1, 0);
        server.runs(60_000).sessions = 2;
        server.runs(HOUR);
        assert!(matches!(server.verdicts[..], [_, (_, SessionVerdict::Both)]), "{:?}", server.verdicts);
        assert_eq!((server.exclusive.stage, server.since_ms[1].is_some()), (DetectorState::default(), true));
    }

    #[test]
    fn a_trial_ends_as_soon_as_both_subscriptions_deliver_the_same_messages() {
        let mut exclusive = ExclusiveSessionDetector::default();
        let other = Some(SubscriptionId(1));
        exclusive.tick(other, false, 1_000);
        // The server limits the rate of logins, and the other subscription has just logged in.
        (2..5).for_each(|second| exclusive.own_ended(EndKind::Rejected, second * 1_000));
        exclusive.own_began(6_000);
        exclusive.tick(other, false, 6_000);
        assert!(exclusive.suspend_ms(6_000) > 0);
        exclusive.tick(other, true, 7_000);
        assert_eq!((exclusive.tick(None, false, 60_000), exclusive.suspend_ms(60_000)), (None, 0));
    }

    #[test]
    fn a_server_that_closes_every_connection_keeps_both_subscriptions() {
        for age_ms_max in [500, 2_000, 10_000, 30_000, 59_000, 120_000] {
            let mut server = SimulatedFeedServer::new(2, age_ms_max);
            server.runs(2 * HOUR);
            assert_eq!(server.verdicts, [], "each after {age_ms_max} ms");
            assert!(server.kept_away_ms < HOUR / 6, "{} ms, each after {age_ms_max} ms", server.kept_away_ms);
        }
    }

    #[test]
    fn subscriptions_that_have_delivered_together_are_never_suspended_however_often_they_end() {
        for age_ms_max in [500, 2_000, 10_000] {
            let mut server = SimulatedFeedServer::new(2, age_ms_max);
            server.matched_after_ms = Some(200);
            assert_eq!(server.runs(HOUR).kept_away_ms, 0, "each after {age_ms_max} ms");
        }
    }

    #[test]
    fn a_server_that_has_become_stable_keeps_both_subscriptions() {
        for restless_ms in (20_000..40_000).step_by(1_000) {
            let mut server = SimulatedFeedServer::new(2, 2_000);
            server.runs(restless_ms).age_ms_max = 0;
            server.runs(HOUR);
            assert_eq!((&server.verdicts[..], server.since_ms[1].is_some()), (&[][..], true), "after {restless_ms} ms");
        }
    }

    #[test]
    fn the_suspension_is_lifted_as_soon_as_the_owners_subscription_is_down() {
        let mut server = SimulatedFeedServer::new(1, 0);
        server.runs(60_000);
        assert_eq!(server.since_ms[1], None);
        server.ends(0);
        server.dials_at_ms[0] = u64::MAX;
        server.runs(DOWN_MS_MAX + 100);
        assert!(server.since_ms[1].is_some());
    }

    #[test]
    fn only_changes_of_a_suspension_are_passed_on() {
        let mut suspension = Suspension::default();
        for (now_ms, until_ms, news) in [
            (0, None, None),
            (100, Some(20_100), Some(20_000)),
            (300, Some(20_140), None),
            (900, Some(60_900), Some(60_000)),
            (2_000, None, Some(0)),
            (3_000, Some(63_000), Some(60_000)),
            (62_500, None, None),
            (70_000, None, None),
        ] {
            assert_eq!(suspension.update(until_ms, now_ms), news, "at {now_ms}");
        }
    }

    #[test]
    fn a_suspended_standby_that_takes_over_keeps_the_finding() {
        let mut exclusive = ExclusiveSessionDetector::default();
        exclusive.own_began(500);
        exclusive.begin(true, 1_000);
        assert_eq!(exclusive.suspend_ms(1_000), SUSPEND_MS_MIN);
        exclusive.begin(false, 1_000);
        assert_eq!(exclusive.suspend_ms(1_000), 0);
    }
}
