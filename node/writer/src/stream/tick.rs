//! The periodic checks of one stream.

use twinfeed_dedup::Side;

use super::{WriterStream, phase::StreamPhase};
use crate::{
    io::{ConnectionSnapshot, Now},
    report::FeedObservations,
    subscription::reconnect::SubscriptionLag,
};

/// Time for which the status says that the feed has repeated a data message.
const REPEAT_SHOWN_MS: u64 = 10 * 60 * 1_000;
/// Planned changes wait this long for the message that would spare them a gap. An idle timeout can be hours.
const DATA_AWAITED_MS_MAX: u64 = 60_000;

/// The actions that a stream's tick requests from the writer.
#[derive(Debug, Default)]
pub(crate) struct TickActions {
    /// Probe whether Kafka can be reached.
    pub(crate) probe_kafka: bool,
    /// Reconnect this node's subscription, for this reason.
    pub(crate) reconnect: Option<String>,
    /// Suspend reconnects for this time; 0 lifts the suspension.
    pub(crate) away_ms: Option<u64>,
    /// A message for the second standby is due.
    pub(crate) notify_second_standby: bool,
    /// The connections that should send a ping.
    pub(crate) pings: [Option<u64>; 2],
    pub(crate) is_refresh_due: bool,
}

impl WriterStream {
    /// Runs the stream's periodic checks. `producing`: the writer's producer is initialised.
    pub(crate) fn tick(
        &mut self,
        snapshot: &ConnectionSnapshot,
        kafka_connected: bool,
        producing: bool,
        now: Now,
    ) -> TickActions {
        let mut actions = TickActions::default();
        let mut away_until_ms = None;
        let book_waits = self.tick_holds(now);
        // Held traffic has not been read, so its connection must not be taken for silent.
        let read_through_ms =
            self.inbox.tick(snapshot.waiting, now.ms()).min(self.holds.since_ms().unwrap_or(u64::MAX));
        match &mut self.phase {
            StreamPhase::Owner(owner) => {
                if producing && owner.in_flight.is_empty() {
                    owner.merge.idle_flush(now.ms());
                }
                owner.merge.caught_up(Side::Own, read_through_ms);
                self.reporter.owning(owner, producing, now);
                owner.tick(now.ms());
                actions.notify_second_standby =
                    owner.recent_commits.as_mut().is_some_and(|commits| commits.tick(now.ms()));
                owner.release(now.ms());
                self.reporter.differing(&mut owner.differences, now);
                let other_side = owner.standby_subscription().or(self.local_secondary.subscription());
                self.reporter.other_subscription(other_side);
                let report = self.reporter.report();
                let both_deliver = report.covered || report.local_secondary_covers();
                let verdict = self.exclusive.tick(other_side, both_deliver, now.ms());
                if let Some(verdict) = verdict {
                    self.reporter.session_verdict(verdict, now);
                }
                owner.suspend_ms = self.exclusive.suspend_ms(now.ms());
            }
            StreamPhase::Standby(standby) => {
                actions.probe_kafka = standby.tick(read_through_ms, now.ms());
                standby.offer_marks(self.marks, &self.marked_list);
                standby.release_mark(self.marks.proven_ms());
                standby.is_subscribing = self.has_marks && !self.marks.has_all_channels();
                away_until_ms = standby.suspended_until_ms(now.ms());
                self.reporter.standing(standby, now);
                if let Some(numbers) = &mut self.numbers {
                    numbers.review(|| standby.retention.surplus().collect(), now.ms());
                }
            }
            StreamPhase::Initialising(init) => self.reporter.initialising(&init.retention, now),
            StreamPhase::Fenced => {}
        }
        self.tick_local_secondary(snapshot.stand_in.as_deref(), now);
        self.limit(now);
        self.take_notices(now);
        self.tick_fills(now);
        self.tick_history(now);
        actions.pings = self.connections_to_ping(now);
        actions.pings[0] = actions.pings[0].or(self.numbering.socket().filter(|_| book_waits));
        actions.is_refresh_due = self.is_refresh_due(now);
        actions.away_ms = self.suspension.update(away_until_ms, now.ms());
        actions.reconnect = self.reconnect_reason(now);
        self.reporter.tick(&snapshot.subscription, kafka_connected, now);
        let awaits_data = self.as_owner().is_some_and(|owner| owner.merge.standby_awaits_data());
        self.awaits_data_since_ms = awaits_data.then(|| self.awaits_data_since_ms.unwrap_or(now.ms()));
        self.reporter.observed(self.observations(now));
        actions
    }

    fn observations(&self, now: Now) -> FeedObservations {
        let owner = if let StreamPhase::Owner(owner) = &self.phase { Some(owner) } else { None };
        let is_connected = self.numbering.live().is_some();
        let repeated_ms = owner.and_then(|owner| owner.merge.repeated_data_ms());
        FeedObservations {
            lag_ms: self.lag.lag_ms(now).filter(|_| is_connected && self.settings.event_times.is_some()),
            unusual_silence: self
                .pauses
                .unusual_silence(now)
                .filter(|_| is_connected && self.marks.delivering.is_none()),
            awaits_data: self.awaits_data_since_ms.is_some_and(|since_ms| now.ms() < since_ms + DATA_AWAITED_MS_MAX),
            ignores_pings: is_connected && self.marks.ignores_pings,
            repeats_data: repeated_ms.is_some_and(|at_ms| now.ms() < at_ms + REPEAT_SHOWN_MS),
            lacks_numbers: owner
                .and_then(|owner| owner.order.as_ref())
                .is_some_and(|order| order.lacks_numbers(now.ms())),
        }
    }

    /// Returns a reason to reconnect this node's subscription: it has been behind the other for too long, or is too old.
    fn reconnect_reason(&mut self, now: Now) -> Option<String> {
        if self.must_resume {
            return Some("the new owner resumes from the last committed record".to_owned());
        }
        let report = self.reporter.report();
        let (keeps_up, for_ms) = match &self.phase {
            StreamPhase::Owner(_) => (report.covered || report.local_secondary_covers(), report.lines.own_behind_ms),
            StreamPhase::Standby(standby) => (report.redundant, standby.behind_ms()),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => (false, 0),
        };
        let lag = match for_ms {
            0 if keeps_up => SubscriptionLag::KeepsUp,
            0 => SubscriptionLag::Unknown,
            for_ms => SubscriptionLag::Behind { for_ms },
        };
        if self.reconnect_policy.is_due(lag, self.settings.behind_ms_max, now.ms()) {
            let why = format!(
                "it has been behind the other subscription for {for_ms} ms (twinfeed.websocket.behind.timeout.ms)"
            );
            return Some(why);
        }
        let age_ms_max = self.settings.age_ms_max;
        let is_owner = matches!(self.phase, StreamPhase::Owner(_));
        self.reconnect_policy.is_old(lag, age_ms_max, is_owner, now).then(|| {
            format!("it is older than {age_ms_max} ms, and the other subscription carries the stream (twinfeed.websocket.age.max.ms)")
        })
    }
}
