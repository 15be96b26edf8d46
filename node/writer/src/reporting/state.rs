//! Copies the current state of a stream's role into its report, and reports when the stream gains or loses redundancy.

use twinfeed_dedup::{MergeStatus, Retention, SubscriptionId};

use super::{Quarantine, StreamReporter};
use crate::{
    comparison::sampler::DifferenceSampler,
    io::Now,
    owner::StreamOwner,
    report::{FeedObservations, Role, SubscriptionReport, SubscriptionStats},
    standby::StreamStandby,
    stream::payload::Payload,
};

const QUANTILES_EVERY_MS: u64 = 500;
/// Silence after which a feed that has delivered counts as idle. It must exceed the usual pause between messages,
/// because an idle stream is moved without waiting for its subscriptions to be aligned.
const IDLE_AFTER_MS: u64 = 2_000;

impl StreamReporter {
    /// Records the subscription of the standby or of the local secondary.
    pub(crate) fn other_subscription(&mut self, subscription: Option<SubscriptionId>) {
        self.report.tally.set_standby_subscription(subscription);
    }

    pub(crate) fn owning(&mut self, owner: &StreamOwner, producing: bool, now: Now) {
        let status = owner.merge.status();
        self.report.standby = owner.connected_standby().filter(|_| !owner.has_local_secondary());
        self.report.lines = subscription_stats(&status, self.last_frame_at_ms, now);
        let redundant = status.redundant && self.report.standby.is_some();
        let covered = redundant && !status.at_risk;
        if covered != self.report.covered {
            let (kind, text) = if covered && self.is_distributed {
                ("redundant", "both subscriptions are written: if either fails, the other goes on".to_owned())
            } else if covered {
                (
                    "redundant",
                    "both subscriptions are aligned and committed: if either fails, no message that both deliver is lost"
                        .to_owned(),
                )
            } else {
                ("at_risk", self.risk(&status))
            };
            self.event(kind, text, &[], now);
        }
        self.report.delivering = producing && !self.is_quarantined();
        self.report.aligned = status.standby_aligned && !owner.has_local_secondary();
        self.update_local_secondary(owner.has_local_secondary(), &status, now);
        self.report.redundant = redundant;
        self.report.covered = covered;
        self.report.unacked_records = (status.ready_records + status.in_flight_records) as u64;
        self.report.retained_frames = status.joining_frames as u64;
        self.awaiting_producer = 0;
        self.stalled(self.report.unacked_records > 0, now);
        let held = owner.merge.bytes();
        self.report.tally.held_bytes = (held.ready + held.in_flight + held.joining) as u64;
        self.report.tally.ready_records = status.ready_records as u64;
        self.report.tally.merge = status;
    }

    /// Puts the comparison in the report. Events never include sample messages, because events are logged.
    pub(crate) fn differing(&mut self, differences: &mut DifferenceSampler, now: Now) {
        self.report.comparison = differences.comparison().cloned();
        if let Some(report) = differences.due_report(self.report.lines.unmatched_ms, now.ms()) {
            let pointers = (!report.pointers.is_empty()).then(|| ("pointers", report.pointers.join(" ")));
            let attributes: Vec<_> = pointers.into_iter().collect();
            let text = format!("{}; samples: wsctl connector compare {}", report.advice, self.connector);
            self.event("lines.differ_at", text, &attributes, now);
        }
    }

    fn risk(&self, status: &MergeStatus) -> String {
        let lacks = match (status.own_behind_since_ms, status.standby_behind_since_ms) {
            (Some(_), _) => "the owner's subscription is behind the standby's",
            (None, Some(_)) => "the standby's subscription is behind the owner's",
            (None, None) if status.own_aligned && status.standby_aligned && self.report.standby.is_some() => {
                "each subscription has messages that the other lacks, or the standby's are not committed yet"
            }
            (None, None) if !status.own_aligned => {
                "the owner's subscription is down, or not subscribed and aligned yet"
            }
            (None, None) if self.report.standby.is_none() => "no standby is relaying its subscription",
            (None, None) => "the standby's subscription is down, or not subscribed and aligned yet",
        };
        format!("{lacks}: another fault would lose data until both subscriptions keep up again")
    }

    /// A stream that is refused, or has failed, does not count as stalled: another node would be refused too, and the
    /// takeover would leave only one copy of the backlog. Neither does one that is quarantined from others, which would
    /// have to move with it, nor one that only waits for its quota.
    fn stalled(&mut self, waiting: bool, now: Now) {
        let is_refused = self.is_quarantined() && self.refused_since_ms.is_some();
        let is_own_fault = is_refused || self.report.failed.is_some() || self.quarantine == Quarantine::FromOthers;
        self.report.stalled_ms = self.stall.update(waiting && !is_own_fault && !self.is_only_throttled(), now.ms());
    }

    pub(crate) fn standing(&mut self, standby: &StreamStandby, now: Now) {
        self.report.kafka_reached_ms = standby.kafka_probe.reached_ms(now.ms());
        self.report.redundant = standby.is_redundant();
        self.retained(&standby.retention);
    }

    pub(crate) fn initialising(&mut self, retention: &Retention<Payload>, now: Now) {
        self.report.delivering = false;
        self.retained(retention);
        self.awaiting_producer = std::mem::take(&mut self.report.retained_frames);
        self.report.unacked_records = self.awaiting_producer;
        self.stalled(self.awaiting_producer > 0, now);
    }

    pub(crate) fn observed(&mut self, observations: FeedObservations) {
        self.report.tally.feed = observations;
    }

    fn retained(&mut self, retention: &Retention<Payload>) {
        self.report.retained_frames = retention.retained_frames() as u64;
        self.report.tally.held_bytes = retention.bytes() as u64;
    }

    /// Updates the report on each tick (about 20 per second), after the phase has been checked.
    pub(crate) fn tick(&mut self, subscription: &SubscriptionReport, kafka_connected: bool, now: Now) {
        self.emit_summaries(now);
        self.tick_kafka(now);
        self.rate.sample(now.ms(), self.report.records_committed);
        self.report.records_per_second = self.rate.per_second();
        self.latency.rotate(now.ms());
        // Computing quantiles costs more than the rest of this function.
        if self.report.latency_p50_ms == 0.0 || now.ms().saturating_sub(self.quantiles_at_ms) >= QUANTILES_EVERY_MS {
            self.quantiles_at_ms = now.ms();
            [self.report.latency_p50_ms, self.report.latency_p99_ms] = self.latency.quantiles_ms([0.5, 0.99]);
        }
        self.report.subscription.clone_from(subscription);
        self.report.kafka_connected = self.report.role == Role::Standby && kafka_connected;
    }
}

fn subscription_stats(status: &MergeStatus, received_at_ms: Option<u64>, now: Now) -> SubscriptionStats {
    let since = |since_ms: Option<u64>| since_ms.map_or(0, |since_ms| now.ms().saturating_sub(since_ms).max(1));
    let delivers = |since_ms: Option<u64>, frames: u64| since_ms.filter(|_| frames > 0);
    let joining = [
        delivers(status.own_joining_since_ms, status.own_frames),
        delivers(status.standby_joining_since_ms, status.standby_frames),
    ];
    SubscriptionStats {
        idle: status.idle && received_at_ms.is_none_or(|at_ms| at_ms + IDLE_AFTER_MS <= now.ms()),
        own_behind_ms: since(status.own_behind_since_ms),
        standby_behind_ms: since(status.standby_behind_since_ms),
        own_alone: status.own_alone.messages,
        standby_alone: status.standby_alone.messages,
        of: status.own_alone.of.max(status.standby_alone.of),
        unmatched_ms: since(joining.into_iter().flatten().min()),
        skew_ms: status.skew_ms,
    }
}
