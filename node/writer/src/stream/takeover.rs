//! Takes one stream from an initialised producer to a live owner: in a first start, a takeover, or a recovery within
//! the same epoch. All decisions that depend on the topic's tail are made here.

use std::ops::Range;

use twinfeed_dedup::{Merge, Side, TailRecord, TakeoverContinuity, TakeoverTimes};

use super::WriterStream;
use crate::{
    gaps::coverage::{Coverage, Gap},
    io::{Now, StreamTopicState, TailFrom},
    owner::StreamOwner,
    stream::payload::{INSPECTOR, Payload},
    stream::phase::{InitPhase, StreamPhase},
};

/// Maximum age of a responsive owner's unwritten messages, in milliseconds. If Kafka hangs they can be older, but then
/// the owner is soon replaced.
const UNWRITTEN_MS_MAX: u64 = 1_000;

/// The result of reading a stream's topic at a takeover.
pub(super) struct TopicReading {
    pub(super) found: StreamTopicState,
    /// Number of tail records read, for the report. Reconciling the spill may have removed some from `found`.
    pub(super) tail_records: usize,
}

impl WriterStream {
    /// Handles [`Input::TopicPause`](crate::Input::TopicPause).
    pub(crate) fn topic_paused(&mut self, received_ms: Range<u64>) {
        if let StreamPhase::Initialising(init) = &mut self.phase {
            init.topic_pause = Some(received_ms);
        }
    }

    /// Resumes the stream from the state of its topic, once the producer is initialised.
    pub(crate) fn opened(&mut self, mut found: StreamTopicState, now: Now) {
        let init = if let StreamPhase::Initialising(init) = &self.phase { Some(init) } else { None };
        let follows_preamble = init.is_some_and(|init| init.follows_preamble(&found.tail));
        let resumes = self.is_replayed() && init.is_some_and(|init| !init.redundant) && !found.tail.is_empty();
        if init.is_some_and(|init| init.tail_from == TailFrom::End) && !self.spill.has_leftovers() && !resumes {
            // The last record was read only to bound the gap.
            found.tail.clear();
        }
        let tail_records = found.tail.len();
        match std::mem::replace(&mut self.phase, StreamPhase::Fenced) {
            StreamPhase::Initialising(init) if init.retention.has_evicted() || self.spill.has_leftovers() => {
                self.begin_reconciliation(&init, found);
                self.phase = StreamPhase::Initialising(init);
            }
            StreamPhase::Initialising(init) => {
                // Everything is in memory. It is spilled again, as records, if it has to keep waiting.
                self.spill.keep(|_| false);
                let gap = init.gap(found.last_received_at_ms.or(self.read_since_ms), now.wall_ms());
                let gap = gap.map(|gap| if follows_preamble { gap.with_preamble() } else { gap });
                let reading = TopicReading { found, tail_records };
                match gap.filter(|_| resumes) {
                    Some(gap) => self.resume(init.epoch, reading, gap, now),
                    None => self.go_live(init, reading, gap, now),
                }
            }
            StreamPhase::Owner(mut owner) => {
                let StreamTopicState { tail, offsets, payload_bytes_max, .. } = found;
                owner.payload_bytes_max = payload_bytes_max;
                // Recovery within the same epoch: the tail shows how much of the batch in flight was committed. The rest
                // stays in flight and is written again.
                owner.set_end_offsets(offsets);
                if let Some(committed) = owner.committed_in_tail(&tail) {
                    self.account.committed(&committed, None, now);
                }
                // No event if the producer was lost through another stream or a slow commit: this stream had no problem.
                if self.account.is_troubled() {
                    self.account.live(owner.epoch, tail_records, owner.merge.status().ready_records, now);
                }
                self.phase = StreamPhase::Owner(owner);
            }
            other => self.phase = other,
        }
    }

    /// Makes the stream a live owner. `gap` is the period known to be uncovered; the retained frames may extend it, or
    /// prove that there is none.
    pub(super) fn go_live(&mut self, init: InitPhase, reading: TopicReading, gap: Option<Gap>, now: Now) {
        let TopicReading { found, tail_records } = reading;
        let StreamTopicState { tail, offsets, last_received_at_ms, payload_bytes_max } = found;
        let (epoch, lacking, live) = (init.epoch, init.lacking, self.numbering.live());
        let stalled_at_ms = init.owner_stalled_at_ms(live);
        let gap = gap.map(|gap| Gap { from_ms: gap.from_ms.min(stalled_at_ms.unwrap_or(u64::MAX)), ..gap });
        let is_unbroken = init.lost_at_ms.is_none() && lacking.is_none() && stalled_at_ms.is_none();
        let mut coverage = Coverage::default();
        // A subscription whose first frames are on disk has ended the gap there.
        let on_disk = gap.and_then(|gap| gap.subscription);
        let retained =
            live.filter(|_| on_disk.is_none()).into_iter().flat_map(|id| init.retention.retained_from(id, 0));
        let is_reporting = retained.map(|frame| coverage.received(Side::Own, frame)).count() > 0 || on_disk.is_some();
        let received_ms = init.last_owner_message_ms;
        let other_ms = last_received_at_ms.map(|at_ms| now.ms_at(at_ms));
        // The topic's times come from another node's clock, and that node cannot have received much after its last message.
        let written_ms = last_received_at_ms
            .map(|at_ms| received_ms.map_or(at_ms, |ms| at_ms.min(now.wall_ms_at(ms + UNWRITTEN_MS_MAX))));
        let (mut merge, handover) = self.merge(init, tail, written_ms.unwrap_or(0), now);
        let other_ms = other_ms.or(received_ms.map(|received_ms| received_ms.saturating_sub(UNWRITTEN_MS_MAX)));
        merge.delivered_until(self.account.last_received_at_ms().map(|at_ms| now.ms_at(at_ms)), other_ms);
        if let Some(gap) = gap.filter(|_| !(handover.is_continuous && is_unbroken)) {
            let (from_ms, to_ms) = handover.doubt_ms.unwrap_or((gap.from_ms, gap.to_ms));
            let subscription = live.filter(|id| is_reporting && lacking != Some(*id));
            let (from_ms, to_ms) = (from_ms.min(gap.from_ms), to_ms.max(gap.to_ms));
            let to_ms = if subscription.is_some() { to_ms } else { to_ms.max(now.wall_ms()) };
            coverage.open(Gap { from_ms, to_ms, duplicates_max: handover.duplicates_max, subscription }, lacking);
        }
        let mut owner = StreamOwner::new(epoch, &self.settings, merge, offsets, payload_bytes_max);
        (owner.coverage, owner.order) = (coverage, self.numbers.take());
        if let Some(order) = &mut owner.order {
            order.configure(self.settings.order);
            order.fill_known(|fingerprint| owner.merge.knows(fingerprint));
        }
        owner.own_subscription(live, now.ms());
        owner.coverage.take_gap(now.wall_ms()).into_iter().for_each(|gap| self.account.gap(gap, now));
        self.account.live(epoch, tail_records, owner.merge.status().ready_records, now);
        self.phase = StreamPhase::Owner(Box::new(owner));
    }

    /// Builds the merge. A first start takes nothing over: its subscription is the beginning of the stream.
    fn merge(
        &self,
        opened: InitPhase,
        tail: Vec<TailRecord>,
        written_ms: u64,
        now: Now,
    ) -> (Merge<Payload>, TakeoverContinuity) {
        let (options, now_ms) = (self.settings.merge.clone(), now.ms());
        let InitPhase { epoch, retention, tail_from, is_reconciled: is_sifted, .. } = opened;
        if is_sifted || !matches!(tail_from, TailFrom::End) {
            let times = TakeoverTimes { now_ms, wall_ms: now.wall_ms(), written_ms };
            return Merge::take_over_at(options, epoch.0, *retention, tail, times);
        }
        let mut merge = Merge::new(options, epoch.0);
        merge.inspect(INSPECTOR);
        let mut current = None;
        for frame in retention.into_retained() {
            // Use the receive times, which distinguish a preamble from live data.
            let at_ms = now.ms_at((INSPECTOR.received_ms)(&frame.payload));
            if current.replace(frame.subscription) != Some(frame.subscription) {
                merge.own_subscription(current, at_ms);
            }
            merge.frame(frame, at_ms);
        }
        (merge, TakeoverContinuity::default())
    }
}
