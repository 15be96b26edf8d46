//! What a stream adds for feeds whose connections are not plain windows on the live messages
//! ([`twinfeed_dedup::Delivery`]): a takeover that resumes from the topic, and the commits that answers wait for.

use twinfeed_dedup::{Delivery, Merge, RecordId, ToStandby};

use super::{
    WriterStream,
    payload::INSPECTOR,
    phase::{InitPhase, StreamPhase},
    takeover::TopicReading,
};
use crate::{io::Now, owner::StreamOwner, relay::OwnerMessage};

impl WriterStream {
    pub(super) fn is_replayed(&self) -> bool {
        matches!(self.settings.merge.delivery, Delivery::Replayed(_))
    }

    /// Makes the stream a live owner that reads again from the end of the topic, instead of using the frames that it holds.
    /// There is a gap from `through_ms` only if the feed does not replay from there.
    pub(super) fn resume(&mut self, init: InitPhase, reading: TopicReading, through_ms: u64, now: Now) {
        let InitPhase { epoch, history, .. } = init;
        let TopicReading { found, tail_records } = reading;
        let after_hole = std::mem::take(&mut self.after_hole);
        let (ahead, tail) = found.tail.into_iter().partition(|record| after_hole.contains(&record.id));
        let mut merge = Merge::resume(self.settings.merge.clone(), epoch.0, tail);
        merge.expect_in_replay(ahead);
        merge.inspect(INSPECTOR);
        self.prepare_ledger(&mut merge);
        let mut owner = StreamOwner::new(epoch, &self.settings, merge, found.offsets, found.payload_bytes_max);
        self.begin_history(&mut owner, *history, Some(through_ms), now);
        let through_ms = owner.clock.inherit(through_ms, now);
        owner.merge.continue_from(through_ms, false, through_ms);
        self.numbers = None;
        self.must_resume = self.numbering.live().is_some();
        self.numbering.closed();
        self.reporter.live(epoch, tail_records, 0, now);
        self.phase = StreamPhase::Owner(Box::new(owner));
    }

    /// Notes the frames of this standby that the owner reports as committed.
    pub(super) fn note_acknowledged(&mut self, message: &OwnerMessage) {
        if let (
            Delivery::Distributed,
            StreamPhase::Standby(standby),
            OwnerMessage::Merge { message: ToStandby::Ack(ack), .. },
        ) = (&self.settings.merge.delivery, &self.phase, message)
        {
            let written = ack.resolved.iter().filter(|resolved| resolved.record != RecordId::UNKNOWN);
            let frames = written.filter_map(|resolved| {
                standby
                    .retention
                    .retained_from(resolved.subscription, resolved.index)
                    .next()
                    .filter(|it| it.index == resolved.index)
            });
            self.committed_ns.extend(frames.map(|frame| frame.payload.received_at_ns));
        }
    }

    pub(crate) fn take_committed(&mut self) -> Vec<u64> {
        let mut committed_ns = std::mem::take(&mut self.committed_ns);
        committed_ns.extend(self.owner().into_iter().flat_map(StreamOwner::take_committed));
        committed_ns
    }
}
