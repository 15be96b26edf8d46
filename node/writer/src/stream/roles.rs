//! Role changes of one stream: which state of the former phase is kept. Only the frames that the next role needs
//! survive. The writer handles the producer and the relay.

use twinfeed_dedup::Retention;

use super::Stream;
use crate::{
    Epoch,
    entropy::Entropy,
    order::Order,
    payload::{INSPECTOR, Payload},
    phase::{Opening, Phase},
    port::{Assigned, Now, Offsets, StreamPlan, TailFrom},
    report::Role,
    standby::Standby,
};

impl Stream {
    /// Changes the stream's role. Returns a reason if its connection must be reopened.
    pub(crate) fn assume(&mut self, by_writer: Assigned, entropy: &mut Entropy, now: Now) -> Option<String> {
        let (mut reconnect, mut missing) = (None, 0);
        let assigned = by_writer.since(self.settings.since);
        self.settle_spill(assigned);
        let phase = std::mem::replace(&mut self.phase, Phase::Deposed);
        self.phase = match (phase, assigned) {
            (Phase::Standing(standby), Assigned::Owner { epoch }) => {
                let redundant = standby.is_redundant();
                self.account.takeover_started(epoch, redundant, standby.reason(now.ms()), now);
                self.rivals.begin(self.away.is_told(now.ms()), now.ms());
                let lacking = standby.lacking();
                let acked = standby.known().cloned();
                let Standby { mut retention, heard_at_ms: heard_ms, .. } = *standby;
                missing = retention.missing();
                let was_aligned = retention.is_aligned();
                retention.owner_gone();
                // Records acked before the owner aligned a subscription may be among its frames, so read further back.
                let tail_from = match acked {
                    Some(acked) if retention.has_place() || !retention.has_unplaced() => TailFrom::Offsets(acked),
                    acked => TailFrom::Recent(acked.unwrap_or_default()),
                };
                if lacking.is_some() && self.settings.behind_ms_max > 0 {
                    reconnect = Some("it is behind the other subscription, which is now gone".to_owned());
                }
                let opening = Opening::new(epoch, retention, (tail_from, redundant));
                Phase::Opening(Opening { heard_ms, lacking, was_aligned, ..opening })
            }
            (Phase::Standing(mut standby), Assigned::Standby { epoch }) => {
                if standby.epoch != epoch {
                    standby.new_owner(epoch, entropy.name());
                    if !standby.retention.keeps_place() {
                        standby.start_over(self.numbering.renew(entropy));
                    }
                }
                Phase::Standing(standby)
            }
            (Phase::Opening(opening), Assigned::Owner { epoch }) => Phase::Opening(Opening { epoch, ..opening }),
            (Phase::Opening(opening), Assigned::Standby { epoch }) => {
                let mut retention = *opening.retention;
                retention.new_owner();
                if !retention.keeps_place()
                    && let Some(id) = self.numbering.renew(entropy)
                {
                    retention.subscribed(id);
                }
                self.stand_by(epoch, retention, entropy)
            }
            (Phase::Owning(owner), Assigned::Owner { epoch }) if owner.epoch == epoch => Phase::Owning(owner),
            (Phase::Owning(_) | Phase::Deposed, Assigned::Owner { epoch }) => {
                let mut retention = self.fresh_retention(entropy);
                // No other node has a copy of frames dropped from now on.
                retention.owner_gone();
                // A connection from before this role may deliver messages that other nodes have written meanwhile: a
                // node that was frozen finds seconds of them in its socket.
                let is_older = retention.subscription().is_some();
                let tail_from = if is_older { TailFrom::Recent(Offsets::new()) } else { TailFrom::End };
                Phase::Opening(Opening::new(epoch, retention, (tail_from, false)))
            }
            (Phase::Owning(_) | Phase::Deposed, Assigned::Standby { epoch }) => {
                let retention = self.fresh_retention(entropy);
                self.stand_by(epoch, retention, entropy)
            }
        };
        self.account.role(match assigned {
            Assigned::Owner { epoch } => (Role::Owner, epoch),
            Assigned::Standby { epoch } => (Role::Standby, epoch),
        });
        self.account.nobody_has(missing, now);
        reconnect
    }

    fn settle_spill(&mut self, next: Assigned) {
        self.release_spilled();
        if !matches!((&self.phase, next), (Phase::Opening(of), Assigned::Owner { epoch }) if of.epoch == epoch) {
            self.end_sifting();
        }
    }

    fn fresh_retention(&mut self, entropy: &mut Entropy) -> Retention<Payload> {
        self.spill.orphan();
        self.numbers = Order::of(&self.settings.identity, self.settings.order);
        let mut retention = Retention::new(self.settings.merge.clone());
        retention.inspect(INSPECTOR);
        if let Some(id) = self.numbering.renew(entropy) {
            retention.subscribed(id);
        }
        retention
    }

    fn stand_by(&self, epoch: Epoch, retention: Retention<Payload>, entropy: &mut Entropy) -> Phase {
        let incarnation = entropy.name();
        Phase::Standing(Box::new(Standby::new(epoch, retention, self.numbering.live(), incarnation)))
    }

    /// Ends the role because the assignment has changed; nothing more may be written. The frames are not needed either,
    /// as the new owner retained its own copies.
    pub(crate) fn depose(&mut self) {
        self.end_sifting();
        self.phase = Phase::Deposed;
    }

    /// Returns the topic lookup for this stream, or `None` unless this node is its assigned owner.
    pub(crate) fn plan(&self) -> Option<StreamPlan> {
        let (unwritten_from, tail_from, redundant) = match &self.phase {
            // No ack covers the segments left by an earlier role or process.
            Phase::Opening(opening) if self.spill.has_left() => {
                let acked = opening.tail_from.offsets().cloned().unwrap_or_default();
                (opening.epoch, TailFrom::Recent(acked), opening.redundant)
            }
            Phase::Opening(opening) => (opening.epoch, opening.tail_from.clone(), opening.redundant),
            // A live owner holds everything itself, so nothing can be missing.
            Phase::Owning(owner) => (Epoch(owner.epoch.0 + 1), TailFrom::Offsets(owner.offsets.as_ref().clone()), true),
            Phase::Standing(_) | Phase::Deposed => return None,
        };
        Some(StreamPlan {
            stream: self.settings.stream,
            unwritten_from,
            tail_from,
            redundant,
            held_from_ms: self.held_from_ms(),
        })
    }

    fn held_from_ms(&self) -> Option<u64> {
        let in_memory_ns = match &self.phase {
            Phase::Opening(opening) => opening.retention.oldest_retained().map(|frame| frame.payload.received_at_ns),
            Phase::Owning(owner) => owner.in_flight.iter().map(|record| record.received_at_ns).min(),
            Phase::Standing(_) | Phase::Deposed => None,
        };
        in_memory_ns.map(|ns| ns / 1_000_000).into_iter().chain(self.spill.read_from_ms()).min()
    }
}
