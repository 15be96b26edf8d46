//! Finds where the snapshots of a further connection belong among the frames of the owner's own. Pure.
//!
//! A snapshot belongs directly before the update that followed it on its connection. That is the next message that the own
//! connection has too, unless it is of a kind that never changes: equal heartbeats arrive at unrelated times.
//! Two connections may order their symbols differently, so the next message of the snapshot's own symbol is preferred.

use std::collections::HashMap;

use twinfeed_dedup::{Fingerprint, FrameKind as Kind, MessageIdentity, Shape};

use crate::{
    frame::{Frame, FrameKind},
    reader::{Reader, TextReader},
};

/// Why the snapshots have no place, at least so far.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unplaced {
    NoSnapshot,
    NoUpdates,
    Ambiguous,
    TooLate,
}

impl std::fmt::Display for Unplaced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NoSnapshot => "the connection delivered no message that matches twinfeed.snapshot.match",
            Self::NoUpdates => "too few updates followed on both connections",
            Self::Ambiguous => "the update that followed a snapshot was sent more than once",
            Self::TooLate => "an update that followed the snapshot had been written already",
        })
    }
}

/// Returns each snapshot of `further` with the position in `own` before which it belongs, in that order.
pub(crate) fn places(
    further: &[Frame],
    own: &[Frame],
    is_snapshot: &Reader<bool>,
    identity: &MessageIdentity,
    symbol: Option<&TextReader>,
) -> Result<Vec<(usize, Frame)>, Unplaced> {
    let fingerprint = |frame: &Frame| {
        identity.of(if frame.kind == FrameKind::Text { Kind::Text } else { Kind::Binary }, &frame.payload)
    };
    let mut positions: HashMap<Fingerprint, Vec<usize>> = HashMap::new();
    own.iter()
        .enumerate()
        .for_each(|(position, frame)| positions.entry(fingerprint(frame)).or_default().push(position));
    let shared: Vec<Option<(Shape, Fingerprint)>> = further
        .iter()
        .map(|frame| Some((Shape::of(&frame.payload), fingerprint(frame))).filter(|(_, it)| positions.contains_key(it)))
        .collect();
    let is_update = |(shape, fingerprint): &(Shape, Fingerprint)| {
        shared.iter().flatten().any(|other| other.0 == *shape && other.1 != *fingerprint)
    };
    let symbols: Vec<_> = further.iter().map(|frame| symbol?.read(&frame.payload)).collect();
    let mut places = Vec::new();
    let are_snapshots: Vec<bool> = further.iter().map(|frame| is_snapshot.read(&frame.payload)).collect();
    for (index, snapshot) in further.iter().enumerate().filter(|(index, _)| are_snapshots[*index]) {
        let later = (index + 1..further.len()).filter(|later| !are_snapshots[*later]);
        let next = later.clone().find(|next| symbols[index].is_some() && symbols[*next] == symbols[index]);
        if let Some((_, fingerprint)) = next.and_then(|next| shared[next])
            && let [position] = positions[&fingerprint][..]
        {
            places.push((position, snapshot.clone()));
            continue;
        }
        let following: Vec<_> = shared[index + 1..].iter().flatten().copied().collect();
        let update = following.iter().position(is_update).ok_or(Unplaced::NoUpdates)?;
        // The book would lack an update that only the further connection has.
        let mut skipped = later.take_while(|later| shared[*later] != Some(following[update]));
        if skipped.any(|it| shared[it].is_none() && Shape::of(&further[it].payload) == following[update].0) {
            return Err(Unplaced::NoUpdates);
        }
        let [mut position] = positions[&following[update].1][..] else { return Err(Unplaced::Ambiguous) };
        // A message of a rare kind before it may be an update too, unless it recurs unchanged.
        for (_, earlier) in following[..update].iter().rev() {
            match positions[earlier][..] {
                [only] if only + 1 == position => position = only,
                [_] => return Err(Unplaced::NoUpdates),
                _ => {}
            }
        }
        places.push((position, snapshot.clone()));
    }
    places.sort_by_key(|(position, _)| *position);
    if places.is_empty() { Err(Unplaced::NoSnapshot) } else { Ok(places) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(further: &str, own: &str) -> Result<Vec<(usize, String)>, Unplaced> {
        let frame = |text: &str| Frame { kind: FrameKind::Text, payload: text.to_owned().into(), received_at_ns: 0 };
        let [further, own] = [further, own].map(|list| list.split(',').map(frame).collect::<Vec<_>>());
        let is_snapshot = Reader::new(|message| message.starts_with(b"book"));
        let symbol = TextReader::new(|message| Some(str::from_utf8(message).ok()?.split_once('@')?.1.into()));
        let places = places(&further, &own, &is_snapshot, &MessageIdentity::Content, Some(&symbol))?;
        Ok(places.into_iter().map(|(at, frame)| (at, String::from_utf8_lossy(&frame.payload).into_owned())).collect())
    }

    #[test]
    fn a_snapshot_belongs_before_the_update_that_followed_it() {
        let found = placed("hello,book a,beat,up 2,up 3,book b,own,up 4", "beat,up 1,up 2,up 3,up 4,beat");
        assert_eq!(found, Ok(vec![(2, "book a".into()), (4, "book b".into())]));
        assert_eq!(placed("book,delta,up 2,up 3", "up 1,delta,up 2,up 3"), Ok(vec![(1, "book".into())]));
    }

    #[test]
    fn the_order_of_other_symbols_does_not_move_a_snapshot() {
        assert_eq!(placed("book@a,up 7@b,up 2@a", "up 1@a,up 2@a,up 7@b"), Ok(vec![(1, "book@a".into())]));
    }

    #[test]
    fn a_snapshot_is_not_placed_by_guessing() {
        assert_eq!(placed("up 1,up 2", "up 1,up 2"), Err(Unplaced::NoSnapshot));
        assert_eq!(placed("book,beat,beat", "beat,up 1"), Err(Unplaced::NoUpdates));
        assert_eq!(placed("book,rare,up 2,up 3", "rare,up 1,up 2,up 3"), Err(Unplaced::NoUpdates));
        assert_eq!(placed("book,up 3,up 4", "up 1,up 2"), Err(Unplaced::NoUpdates));
        assert_eq!(placed("book,up 1,up 2,up 3", "up 2,up 3"), Err(Unplaced::NoUpdates));
        assert_eq!(placed("book,up 1,up 2", "up 1,up 1,up 2"), Err(Unplaced::Ambiguous));
    }
}
