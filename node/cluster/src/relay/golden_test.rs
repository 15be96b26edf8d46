//! Golden bytes of the relay messages: owner and standby run different releases during an upgrade.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use prost::Message as _;
use twinfeed_dedup::{Ack, Fingerprint, RecordId, Resolved, SubscriptionId, ToStandby};
use twinfeed_model::{
    frame::{Frame, FrameKind},
    ids::StreamId,
    relay::{OwnerMessage, StandbyMessage},
};
use twinfeed_proto::internal as wire;
use twinfeed_runtime::queue::{Note, Queued};

use super::convert::{owner_from_wire, owner_to_wire, standby_from_wire, standby_to_wire};
use crate::relay_session::StreamMessage;

/// One message per line: its name and its bytes.
const GOLDEN: &str = include_str!("../../../tests/relay.golden");

/// No field holds its default, so that none can be left out unnoticed.
fn standbys() -> Vec<(&'static str, StandbyMessage)> {
    let frame = |kind, received_at_ns| Frame { kind, payload: "{}".into(), received_at_ns };
    let frames = vec![frame(FrameKind::Text, 5), frame(FrameKind::Binary, 5), frame(FrameKind::Text, 6)];
    let fingerprints = vec![Fingerprint::from_u128(1 << 127 | 2), Fingerprint::from_u128(3)];
    vec![
        ("hello", StandbyMessage::Hello { incarnation: 9 }),
        ("subscription", StandbyMessage::Subscription(Some(7))),
        ("no subscription", StandbyMessage::Subscription(None)),
        ("frames", StandbyMessage::Frames { subscription: 7, first_index: 8, frames: frames.clone() }),
        ("digests", StandbyMessage::Digests { subscription: 7, first_index: 8, received_at_ns: 5, fingerprints }),
        ("contents", StandbyMessage::Contents { subscription: 7, first_index: 8, frames }),
        ("received through", StandbyMessage::ReceivedThrough(4)),
        ("all sent", StandbyMessage::AllSent { asked_at_ms: 3 }),
    ]
}

fn owners() -> Vec<(&'static str, OwnerMessage)> {
    let record = RecordId { epoch: 2, sequence: 3 };
    let subscription = SubscriptionId(7);
    let ack = Ack {
        subscription,
        unseen: vec![(record, Fingerprint::from_u128(1 << 64 | 5))],
        resolved: vec![Resolved { subscription, index: 6, record }],
        aligned: true,
        whole: true,
        redundant: true,
    };
    let merge = |message| OwnerMessage::Merge { number: 4, committed: vec![(1, 99)], message };
    vec![
        ("welcome", OwnerMessage::Welcome { next: vec![(7, 8)] }),
        ("greet", OwnerMessage::Greet),
        ("want", OwnerMessage::Want { subscription: 7, first_index: 8, frames: 2 }),
        ("question", OwnerMessage::Question { asked_at_ms: 3, subscription: 7, behind_ms: 2, away_ms: 4 }),
        ("trail", OwnerMessage::Trail { committed: vec![(1, 99)], records: vec![(record, Fingerprint::from_u128(5))] }),
        ("ack", merge(ToStandby::Ack(ack))),
        ("surplus", merge(ToStandby::Surplus { subscription, snapshot: vec![1, 2] })),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn relay_messages_match_their_golden_bytes() {
    let stream = StreamId(1);
    let standbys = standbys().into_iter().map(|(name, message)| {
        (name, standby_to_wire(Queued::Item(StreamMessage { stream, message })).encode_to_vec(), true)
    });
    let owners = owners().into_iter().map(|(name, message)| {
        (name, owner_to_wire(Queued::Item(StreamMessage { stream, message })).encode_to_vec(), false)
    });
    let ledger = || Note { subject: stream.0, body: vec![1, 2].into() };
    let ledgers = [
        ("standby ledger", standby_to_wire(Queued::Note(ledger())).encode_to_vec(), true),
        ("owner ledger", owner_to_wire(Queued::Note(ledger())).encode_to_vec(), false),
    ];
    let encoded: Vec<(&str, Vec<u8>, bool)> = standbys.chain(owners).chain(ledgers).collect();
    let text: String = encoded.iter().map(|(name, bytes, _)| format!("{name}: {}\n", hex(bytes))).collect();
    assert_eq!(text, GOLDEN, "\n{text}");
    for ((name, _, is_standbys), line) in encoded.iter().zip(GOLDEN.lines()) {
        let golden = bytes(line.rsplit(' ').next().unwrap());
        let again = if *is_standbys {
            let received = standby_from_wire(wire::StandbyMessage::decode(golden.as_slice()).unwrap()).unwrap();
            standby_to_wire(received).encode_to_vec()
        } else {
            let received = owner_from_wire(wire::OwnerMessage::decode(golden.as_slice()).unwrap()).unwrap();
            owner_to_wire(received).encode_to_vec()
        };
        assert_eq!(again, golden, "{name}");
    }
}
