//! Pure conversion between wire messages and model values. The two ends are at most one release apart. A message of an
//! unknown kind ends the session: skipping it would be a silent loss, because the next message confirms it.

use prost::Message as _;
use twinfeed_dedup::{Ack, Fingerprint, RecordId, Resolved, SubscriptionId, ToStandby};
use twinfeed_model::{
    frame::{Frame, FrameKind},
    ids::StreamId,
    relay::{OwnerMessage, StandbyMessage},
};
use twinfeed_proto::internal::{
    self as wire, AllSent, DigestBatch, FrameBatch, NextIndex, OwnerGreet, OwnerQuestion, OwnerWelcome,
    PartitionOffset, RelayedFrame, ResolvedRun, StandbyHello, SubscriptionChanged, SurplusSnapshot, Trail,
    UnseenRecord, Want, owner_message, standby_message,
};
use twinfeed_runtime::queue::{Note, Queued};

use crate::relay_session::StreamMessage;

/// Maximum number of frames that one message may resolve. Larger than any batch; bounds the memory that a peer can make
/// this node allocate.
const RESOLVED_MAX: u64 = 1_000_000;

pub(super) fn standby_to_wire(queued: Queued<StreamMessage<StandbyMessage>>) -> wire::StandbyMessage {
    use standby_message::Kind;
    let StreamMessage { stream, message } = match queued {
        Queued::Item(message) => message,
        Queued::Note(Note { subject, body }) => {
            return wire::StandbyMessage { stream: subject, kind: Some(Kind::Ledger(body)) };
        }
    };
    let kind = match message {
        StandbyMessage::Hello { incarnation } => Kind::Hello(StandbyHello { incarnation }),
        StandbyMessage::ReceivedThrough(number) => Kind::ReceivedThrough(number),
        StandbyMessage::AllSent { asked_at_ms } => Kind::AllSent(AllSent { asked_at_ms }),
        StandbyMessage::Subscription(subscription) => {
            Kind::Subscription(SubscriptionChanged { subscription: subscription.unwrap_or(0) })
        }
        StandbyMessage::Frames { subscription, first_index, frames } => {
            Kind::Frames(FrameBatch { subscription, first_index, frames: frames_to_wire(frames) })
        }
        StandbyMessage::Contents { subscription, first_index, frames } => {
            Kind::Contents(FrameBatch { subscription, first_index, frames: frames_to_wire(frames) })
        }
        StandbyMessage::Digests { subscription, first_index, received_at_ns, fingerprints } => {
            let fingerprints = fingerprints.iter().flat_map(|one| one.as_u128().to_le_bytes()).collect::<Vec<u8>>();
            Kind::Digests(DigestBatch { subscription, first_index, received_at_ns, fingerprints: fingerprints.into() })
        }
    };
    wire::StandbyMessage { stream: stream.0, kind: Some(kind) }
}

/// Encodes frames. A receive time equal to the previous frame's (the same socket read) is sent as 0.
fn frames_to_wire(frames: Vec<Frame>) -> Vec<RelayedFrame> {
    let mut before = 0;
    let frames = frames.into_iter().map(|frame| RelayedFrame {
        payload: frame.payload,
        binary: frame.kind == FrameKind::Binary,
        received_at_ns: match std::mem::replace(&mut before, frame.received_at_ns) {
            before if before == frame.received_at_ns => 0,
            _ => frame.received_at_ns,
        },
    });
    frames.collect()
}

fn frames_from_wire(frames: Vec<RelayedFrame>) -> Vec<Frame> {
    let mut received_at_ns = 0;
    let frames = frames.into_iter().map(|frame| {
        if frame.received_at_ns != 0 {
            received_at_ns = frame.received_at_ns;
        }
        let kind = if frame.binary { FrameKind::Binary } else { FrameKind::Text };
        Frame { kind, payload: frame.payload, received_at_ns }
    });
    frames.collect()
}

/// Decodes a standby's message. Returns `None` if it is malformed or of an unknown kind.
pub(super) fn standby_from_wire(message: wire::StandbyMessage) -> Option<Queued<StreamMessage<StandbyMessage>>> {
    use standby_message::Kind;
    let stream = StreamId(message.stream);
    let message = match message.kind? {
        // Only valid as the first message, which the server has already consumed.
        Kind::Opening(_) => return None,
        Kind::Ledger(body) => return Some(Queued::Note(Note { subject: stream.0, body })),
        Kind::Hello(hello) => StandbyMessage::Hello { incarnation: hello.incarnation },
        Kind::ReceivedThrough(number) => StandbyMessage::ReceivedThrough(number),
        Kind::AllSent(AllSent { asked_at_ms }) => StandbyMessage::AllSent { asked_at_ms },
        Kind::Subscription(changed) => {
            StandbyMessage::Subscription((changed.subscription != 0).then_some(changed.subscription))
        }
        Kind::Frames(FrameBatch { subscription, first_index, frames }) => {
            StandbyMessage::Frames { subscription, first_index, frames: frames_from_wire(frames) }
        }
        Kind::Contents(FrameBatch { subscription, first_index, frames }) => {
            StandbyMessage::Contents { subscription, first_index, frames: frames_from_wire(frames) }
        }
        Kind::Digests(DigestBatch { subscription, first_index, received_at_ns, fingerprints }) => {
            let (whole, rest) = fingerprints.as_chunks::<16>();
            if !rest.is_empty() {
                return None;
            }
            let fingerprints = whole.iter().map(|bytes| Fingerprint::from_u128(u128::from_le_bytes(*bytes))).collect();
            StandbyMessage::Digests { subscription, first_index, received_at_ns, fingerprints }
        }
    };
    Some(Queued::Item(StreamMessage { stream, message }))
}

pub(super) fn owner_to_wire(queued: Queued<StreamMessage<OwnerMessage>>) -> wire::OwnerMessage {
    use owner_message::Kind;
    let StreamMessage { stream, message } = match queued {
        Queued::Item(message) => message,
        Queued::Note(Note { subject, body }) => {
            return wire::OwnerMessage { stream: subject, number: 0, kind: Some(Kind::Ledger(body)) };
        }
    };
    let (number, kind) = match message {
        OwnerMessage::Welcome { next } => {
            let next = next.into_iter().map(|(subscription, index)| NextIndex { subscription, index }).collect();
            (0, Kind::Welcome(OwnerWelcome { next }))
        }
        OwnerMessage::Greet => (0, Kind::Greet(OwnerGreet {})),
        OwnerMessage::Want { subscription, first_index, frames } => {
            (0, Kind::Want(Want { subscription, first_index, frames }))
        }
        OwnerMessage::Question { asked_at_ms, subscription, behind_ms, away_ms } => {
            (0, Kind::Question(OwnerQuestion { asked_at_ms, subscription, behind_ms, away_ms }))
        }
        OwnerMessage::Trail { committed, records } => {
            let records =
                records.into_iter().map(|(record, fingerprint)| unseen_to_wire(record, fingerprint)).collect();
            (0, Kind::Trail(Trail { committed: offsets_to_wire(committed), records }))
        }
        OwnerMessage::Merge { number, committed, message } => {
            let committed = offsets_to_wire(committed);
            let kind = match message {
                ToStandby::Surplus { subscription, snapshot } => Kind::Surplus(SurplusSnapshot {
                    subscription: subscription.0,
                    snapshot: snapshot.into(),
                    committed,
                }),
                ToStandby::Ack(ack) => Kind::Ack(ack_to_wire(ack, committed)),
            };
            (number, kind)
        }
    };
    wire::OwnerMessage { stream: stream.0, number, kind: Some(kind) }
}

fn offsets_to_wire(offsets: Vec<(i32, i64)>) -> Vec<PartitionOffset> {
    offsets.into_iter().map(|(partition, offset)| PartitionOffset { partition, offset }).collect()
}

fn unseen_to_wire(record: RecordId, fingerprint: Fingerprint) -> UnseenRecord {
    UnseenRecord {
        epoch: record.epoch,
        sequence: record.sequence,
        fingerprint_high: (fingerprint.as_u128() >> 64) as u64,
        fingerprint_low: fingerprint.as_u128() as u64,
    }
}

fn ack_to_wire(ack: Ack, committed: Vec<PartitionOffset>) -> wire::Ack {
    let unseen = ack.unseen.into_iter().map(|(record, fingerprint)| unseen_to_wire(record, fingerprint)).collect();
    let mut resolved: Vec<ResolvedRun> = Vec::new();
    for Resolved { subscription, index, record } in ack.resolved {
        let next = |run: &&mut ResolvedRun| {
            let at_index = run.first_index + run.frames;
            let at_sequence = run.first_sequence + run.frames;
            (run.subscription, run.epoch, at_index, at_sequence)
                == (subscription.0, record.epoch, index, record.sequence)
        };
        match resolved.last_mut().filter(next) {
            Some(run) => run.frames += 1,
            None => resolved.push(ResolvedRun {
                subscription: subscription.0,
                first_index: index,
                epoch: record.epoch,
                first_sequence: record.sequence,
                frames: 1,
            }),
        }
    }
    wire::Ack {
        committed,
        subscription: ack.subscription.0,
        unseen,
        resolved,
        redundant: ack.redundant,
        aligned: ack.aligned,
        whole: ack.whole,
    }
}

/// Decodes an owner's message. Returns `None` if it is malformed or of an unknown kind.
pub(super) fn owner_from_wire(message: wire::OwnerMessage) -> Option<Queued<StreamMessage<OwnerMessage>>> {
    use owner_message::Kind;
    let stream = StreamId(message.stream);
    let number = message.number;
    let offsets = |list: Vec<PartitionOffset>| list.into_iter().map(|p| (p.partition, p.offset)).collect();
    let message = match message.kind? {
        Kind::Ledger(body) => return Some(Queued::Note(Note { subject: stream.0, body })),
        Kind::Welcome(welcome) => {
            OwnerMessage::Welcome { next: welcome.next.into_iter().map(|n| (n.subscription, n.index)).collect() }
        }
        Kind::Greet(OwnerGreet {}) => OwnerMessage::Greet,
        Kind::Want(Want { subscription, first_index, frames }) => {
            OwnerMessage::Want { subscription, first_index, frames }
        }
        Kind::Question(OwnerQuestion { asked_at_ms, subscription, behind_ms, away_ms }) => {
            OwnerMessage::Question { asked_at_ms, subscription, behind_ms, away_ms }
        }
        Kind::Trail(Trail { committed, records }) => OwnerMessage::Trail {
            committed: offsets(committed),
            records: records.into_iter().map(unseen_from_wire).collect(),
        },
        Kind::Surplus(surplus) => OwnerMessage::Merge {
            number,
            committed: offsets(surplus.committed),
            message: ToStandby::Surplus {
                subscription: SubscriptionId(surplus.subscription),
                snapshot: surplus.snapshot.into(),
            },
        },
        Kind::Ack(ack) => OwnerMessage::Merge {
            number,
            committed: offsets(ack.committed),
            message: ToStandby::Ack(Ack {
                subscription: SubscriptionId(ack.subscription),
                unseen: ack.unseen.into_iter().map(unseen_from_wire).collect(),
                resolved: resolved_from_wire(ack.resolved)?,
                aligned: ack.aligned,
                whole: ack.whole,
                redundant: ack.redundant,
            }),
        },
    };
    Some(Queued::Item(StreamMessage { stream, message }))
}

fn unseen_from_wire(unseen: UnseenRecord) -> (RecordId, Fingerprint) {
    let fingerprint = (u128::from(unseen.fingerprint_high) << 64) | u128::from(unseen.fingerprint_low);
    (RecordId { epoch: unseen.epoch, sequence: unseen.sequence }, Fingerprint::from_u128(fingerprint))
}

/// Returns whether the bytes decode as a standby's or an owner's message. For fuzzing.
pub fn is_message(bytes: &[u8]) -> bool {
    let from_standby = wire::StandbyMessage::decode(bytes).ok().and_then(standby_from_wire);
    let from_owner = wire::OwnerMessage::decode(bytes).ok().and_then(owner_from_wire);
    from_standby.is_some() || from_owner.is_some()
}

/// Expands runs into single frames. Returns `None` if they exceed [`RESOLVED_MAX`].
fn resolved_from_wire(runs: Vec<ResolvedRun>) -> Option<Vec<Resolved>> {
    let total = runs.iter().fold(0, |total: u64, run| total.saturating_add(run.frames));
    let frames = runs.into_iter().flat_map(|run| {
        (0..run.frames).map(move |at| Resolved {
            subscription: SubscriptionId(run.subscription),
            index: run.first_index.wrapping_add(at),
            record: RecordId { epoch: run.epoch, sequence: run.first_sequence.wrapping_add(at) },
        })
    });
    (total <= RESOLVED_MAX).then(|| frames.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_resolved_frames_encode_as_one_run_and_decode_frame_by_frame() {
        let resolved = |subscription, index, epoch, sequence| Resolved {
            subscription: SubscriptionId(subscription),
            index,
            record: RecordId { epoch, sequence },
        };
        let mut all: Vec<Resolved> = (0..500).map(|at| resolved(7, 10 + at, 3, 100 + at)).collect();
        all.extend([
            resolved(7, 510, 4, 600),
            resolved(7, 511, 4, 602),
            resolved(8, 512, 4, 603),
            resolved(7, 9, 3, 99),
        ]);
        let ack = Ack {
            subscription: SubscriptionId(7),
            unseen: Vec::new(),
            resolved: all.clone(),
            aligned: true,
            whole: true,
            redundant: true,
        };
        let wire = ack_to_wire(ack, Vec::new());
        assert_eq!(wire.resolved.len(), 5);
        assert_eq!(resolved_from_wire(wire.resolved), Some(all));
        let endless = ResolvedRun { frames: u64::MAX, ..ResolvedRun::default() };
        assert_eq!(resolved_from_wire(vec![endless, endless]), None);
    }

    #[test]
    fn frames_of_one_read_share_their_receive_time_on_the_wire() {
        let frame = |received_at_ns| Frame { kind: FrameKind::Text, payload: "x".into(), received_at_ns };
        let frames: Vec<Frame> = [5, 5, 9, 5].map(frame).into();
        let message = StandbyMessage::Frames { subscription: 1, first_index: 1, frames: frames.clone() };
        let wire = standby_to_wire(Queued::Item(StreamMessage { stream: StreamId(3), message }));
        let Some(standby_message::Kind::Frames(batch)) = &wire.kind else { panic!("{wire:?}") };
        assert_eq!(batch.frames.iter().map(|frame| frame.received_at_ns).collect::<Vec<_>>(), [5, 0, 9, 5]);
        let Some(Queued::Item(StreamMessage {
            stream: StreamId(3),
            message: StandbyMessage::Frames { frames: back, .. },
        })) = standby_from_wire(wire)
        else {
            panic!("frames")
        };
        assert_eq!(back.iter().map(|frame| frame.received_at_ns).collect::<Vec<_>>(), [5, 5, 9, 5]);
    }
}
