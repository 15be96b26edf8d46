//! Cutting batches, and what becomes of them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Producer, Writer};
use crate::{
    StreamId,
    interval::Load,
    port::{Committed, Failure, Now, Output, Remedy},
};

/// Bounds of one transaction; the rest waits for the next.
const BATCH_RECORDS_MAX: usize = 10_000;
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The same, records and bytes, of a stream that tries whether Kafka takes it: the others wait for it.
const TRIAL_MAX: (usize, usize) = (100, 256 * 1024);

impl Writer {
    pub(super) fn cut(&mut self, now: Now) {
        if self.producer != Producer::Idle {
            return;
        }
        if self.outsiders.need_opening() && !self.is_draining {
            self.close_producer();
            return self.reopen();
        }
        let batch = match self.outsiders.next(!self.ready.is_empty()) {
            Some(id) => self.cut_alone(id, now),
            None => self.cut_together(now),
        };
        let interval_us = self.asked_interval_us.unwrap_or(self.interval.us());
        // A pause makes the next transaction larger. Where this one could not take all, it would only make the backlog grow.
        let is_full = batch.iter().any(|id| self.streams.get(id).is_some_and(|stream| stream.ready_records() > 0));
        self.next_cut_us = if is_full { now.us } else { beat_after(self.next_cut_us, now.us, interval_us) };
        self.write(batch, now);
    }

    fn cut_together(&mut self, now: Now) -> Vec<StreamId> {
        // What was cut before and is not in the topic goes first, as it was: it filled a transaction then.
        let was_cut = |id: &StreamId| self.streams.get(id).is_some_and(|stream| stream.has_cut());
        let again: Vec<StreamId> = self.ready.iter().copied().filter(was_cut).collect();
        if !again.is_empty() {
            return again;
        }
        let ready: Vec<(StreamId, usize)> =
            self.ready.iter().filter_map(|id| Some((*id, self.streams.get(id)?.ready_records()))).collect();
        let shares = shares(&ready.iter().map(|(_, records)| *records).collect::<Vec<_>>(), BATCH_RECORDS_MAX);
        let bytes_max = BATCH_BYTES_MAX / ready.len().max(1);
        let mut batch = Vec::new();
        for ((id, _), records_max) in ready.into_iter().zip(shares) {
            self.with(id, now, |stream, _| {
                if stream.cut((records_max, bytes_max), now) {
                    batch.push(id);
                }
            });
        }
        batch
    }

    /// The batch of a stream that tries whether Kafka takes it. What it had cut before cannot be divided any more.
    fn cut_alone(&mut self, id: StreamId, now: Now) -> Vec<StreamId> {
        let mut has_cut = false;
        self.with(id, now, |stream, _| has_cut = stream.has_cut() || stream.cut(TRIAL_MAX, now));
        if !has_cut {
            // All of it was dropped meanwhile: nothing is left to try.
            self.join_others(id, now);
        }
        has_cut.then_some(id).into_iter().collect()
    }

    /// Hands what these streams have in flight to the producer, for the first time or again.
    pub(super) fn write(&mut self, streams: Vec<StreamId>, now: Now) {
        let times = &self.timestamps;
        let stamp = |own_ms| times.stamp(own_ms, now.wall_ms(), now.ms());
        let records = streams.iter().filter_map(|id| self.streams.get_mut(id)?.in_flight(stamp)).collect::<Vec<_>>();
        if records.is_empty() {
            return;
        }
        self.records_in_flight = records.iter().map(|records| records.len()).sum();
        self.in_flight = streams;
        self.producer = Producer::Writing;
        self.outputs.push(Output::Write(records));
    }

    pub(super) fn written(&mut self, result: Result<Committed, Failure>, now: Now) {
        if self.producer != Producer::Writing {
            return;
        }
        let in_flight = std::mem::take(&mut self.in_flight);
        match result {
            Ok(committed) => self.committed(in_flight, &committed, now),
            Err(failure) => self.not_written(in_flight, failure, now),
        }
    }

    fn committed(&mut self, in_flight: Vec<StreamId>, committed: &Committed, now: Now) {
        self.producer = Producer::Idle;
        self.timestamps.accepted(committed.timestamp_ms_max, now.ms());
        self.interval.committed(self.load(committed), committed.took_us + committed.settled_us, now.us);
        let next_offsets: BTreeMap<StreamId, &[(i32, i64)]> =
            committed.next_offsets.iter().map(|(id, offsets)| (*id, offsets.as_slice())).collect();
        for id in in_flight {
            if self.outsiders.tries(id) {
                self.outsiders.remove(id);
            }
            let offsets = next_offsets.get(&id).copied().unwrap_or_default();
            let unwritten =
                committed.unwritten.iter().find(|(stream, _)| *stream == id).map(|(_, unwritten)| unwritten);
            self.with(id, now, |stream, _| stream.committed(offsets, (committed, unwritten), now));
        }
        if committed.recycle {
            self.close_producer();
            self.lost(Remedy::Reopen, now);
        }
    }

    /// Streams that share a partition cost Kafka what one does.
    fn load(&self, committed: &Committed) -> Load {
        let places = committed.next_offsets.iter().flat_map(|(id, offsets)| {
            let topic = self.streams.get(id).map(|stream| stream.topic());
            offsets.iter().map(move |(partition, _)| (topic, partition))
        });
        let partitions = places.collect::<BTreeSet<_>>().len();
        let streams = self.streams.values().filter(|stream| stream.account.report().records_per_second >= 1.0).count();
        Load { streams, partitions, records: self.records_in_flight }
    }

    /// Where Kafka has undone the transaction, whoever is not at fault writes again what it had in it, by the same producer. Else
    /// neither a fence nor a timeout says what became of the batch: a new producer's init makes it definite, the check says whether
    /// this node may go on, and each stream's tail says whether its part is in the topic.
    fn not_written(&mut self, in_flight: Vec<StreamId>, failure: Failure, now: Now) {
        let remedy = self.remedy(&failure, now);
        let failure = Failure { remedy, ..failure };
        let is_cured = matches!(remedy, Remedy::LeaveOut { .. } | Remedy::Restamp);
        // Whoever wrote alone is the only one that it can be about.
        let own = |id: &StreamId| failure.at_fault.iter().find(|(stream, _)| stream == id).map(|(_, own)| own);
        let is_at_fault = |id: &StreamId| !is_cured && (self.outsiders.tries(*id) || own(id).is_some());
        let (at_fault, others): (Vec<StreamId>, Vec<StreamId>) = in_flight.into_iter().partition(is_at_fault);
        // Nobody knows how long this lasts, and whoever drains does not wait for it.
        let is_given_up = self.is_draining && !is_cured && at_fault.is_empty();
        if failure.undone && !is_given_up {
            self.producer = Producer::Idle;
            self.next_cut_us = now.us;
            if !is_cured && at_fault.is_empty() {
                self.next_cut_us = self.pace.lost(remedy, now.ms(), self.entropy.unit()) * 1_000;
            }
        } else {
            self.close_producer();
        }
        // A neighbour's fault that costs a stream one more write is no news of it.
        let is_told = !failure.undone || at_fault.is_empty() && !is_cured;
        for id in others {
            self.with(id, now, |stream, _| stream.write_failed(&failure, is_told, now));
            if self.outsiders.tries(id) {
                self.outsiders.admit(id);
            }
        }
        let has_others = self.has_others();
        for id in &at_fault {
            let own = own(id).map(|own| match own.remedy {
                // It was tried, in vain.
                Remedy::Restamp => Failure { remedy, ..own.clone() },
                _ => own.clone(),
            });
            self.set_apart(*id, own.as_ref().unwrap_or(&failure), now);
        }
        if self.producer == Producer::None {
            // The others do not wait for whom Kafka refuses: its own pauses keep it from doing this to them often.
            if has_others && !at_fault.is_empty() { self.reopen() } else { self.lost(remedy, now) }
        }
    }

    /// What can be done about a failure, which is done here as far as it concerns records.
    fn remedy(&mut self, failure: &Failure, now: Now) -> Remedy {
        match failure.remedy {
            // Restamped in vain, they are refused for something else, and whoever tries again will hear the same.
            Remedy::Restamp if !self.timestamps.refused(now.ms()) => Remedy::Operator,
            Remedy::LeaveOut { stream, sequence } => {
                let mut is_known = false;
                self.with(stream, now, |stream, _| is_known = stream.leave_out(sequence));
                if is_known { failure.remedy } else { Remedy::Wait }
            }
            remedy => remedy,
        }
    }

    /// The producer is finished, whatever comes next, and so is all that was asked by it.
    pub(super) fn close_producer(&mut self) {
        self.producer = Producer::None;
        self.outsiders.start_over();
        self.outputs.push(Output::Close);
    }
}

/// Divides room for records among streams that have so many ready: whoever wants less than an even share gets what it wants, and
/// leaves the rest to the others, so that no feed is slower for a neighbour's haste. At least one each.
fn shares(ready: &[usize], room: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..ready.len()).collect();
    order.sort_unstable_by_key(|position| ready[*position]);
    let (mut left, mut shares) = (room, vec![0; ready.len()]);
    for (taken, position) in order.into_iter().enumerate() {
        let even = left / (ready.len() - taken);
        shares[position] = ready[position].min(even).max(1);
        left = left.saturating_sub(shares[position]);
    }
    shares
}

/// When the next batch is due after one that was due at `due` and is cut `now`, in microseconds. The runtime's timer fires up to a
/// millisecond late; a beat that is kept does not add that up, and one that was missed is not made up for.
fn beat_after(due: u64, now: u64, interval: u64) -> u64 {
    if now.saturating_sub(due) < interval { due + interval } else { now + interval }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_beat_is_kept_and_a_missed_one_is_not_made_up_for() {
        let after = |late_ms: u64| beat_after(1_000_000, 1_000_000 + late_ms * 1_000, 10_000) - 1_000_000;
        assert_eq!([0, 1, 9].map(after), [10_000; 3]);
        assert_eq!([10, 5_000].map(after), [20_000, 5_010_000]);
    }

    #[test]
    fn a_hasty_stream_takes_what_the_others_leave_and_no_more() {
        assert_eq!(shares(&[50_000], 10_000), [10_000]);
        assert_eq!(shares(&[50_000, 3, 20], 10_000), [9_977, 3, 20]);
        assert_eq!(shares(&[50_000, 3, 60_000, 4_000], 10_000), [3_332, 3, 3_333, 3_332]);
        assert_eq!(shares(&[5; 4], 2), [1; 4], "each gets on, however many they are");
        assert_eq!(shares(&[], 10_000), [] as [usize; 0]);
    }
}
