//! Which topic a stream's offsets belong to, so that a takeover or a recovery reads the right one after `kafka.topic`
//! has changed (docs/adr/0014). `tails` labels the offsets that it finds; they travel to the standby with every ack;
//! `members` translates them before they are used. Pure.

use twinfeed_kafka::kafka::Target;
use twinfeed_writer::{Offsets, TailFrom};
use xxhash_rust::xxh3::xxh3_64;

/// The entry of [`Offsets`] that holds a hash of the stream's own topic. No partition has this number, so a node that
/// does not know the label never reads from it. Sent between nodes: never change the number or the hash.
pub(super) const LABEL: i32 = i32::MAX;

pub(super) fn hash(topic: &str) -> i64 {
    (xxh3_64(topic.as_bytes()) >> 1) as i64
}

/// Marks these as offsets of a stream whose own topic is `topic`.
pub(super) fn label(offsets: &mut Offsets, topic: &str) {
    offsets.insert(LABEL, hash(topic));
}

/// Returns the numbers of the partitions that have an offset.
pub(super) fn partitions(offsets: &Offsets) -> impl Iterator<Item = i32> {
    offsets.keys().copied().filter(|number| is_partition(*number))
}

pub(super) fn is_partition(number: i32) -> bool {
    number != LABEL
}

pub(super) fn is_labelled(offsets: &Offsets, topic: &str) -> bool {
    offsets.get(&LABEL) == Some(&hash(topic))
}

/// Removes the label from `tail_from`, and makes its offsets valid for the target to read. That is `target`, unless the
/// stream's last records may be in the topics of `former`: then the returned one, which includes both.
pub(super) fn translate(tail_from: &mut TailFrom, target: &Target, former: Option<&Target>) -> Option<Target> {
    let (TailFrom::Offsets(known) | TailFrom::Recent(known)) = tail_from else { return None };
    let label = known.remove(&LABEL);
    // Offsets without a label come from a release that cannot change the topic of a running stream.
    if label.map_or(!known.is_empty(), |label| label == hash(&target.topic)) {
        return None;
    }
    let both = former.map(|former| target.including(former));
    match former.zip(both.as_ref()).filter(|(former, _)| label == Some(hash(&former.topic))) {
        Some((former, both)) => {
            let renumbered = |(number, offset): (&i32, &i64)| Some((both.renumbered(former, *number)?, *offset));
            *known = known.iter().filter_map(renumbered).collect();
        }
        None if known.is_empty() => {}
        // They belong to a topic that this node does not know.
        None => *tail_from = TailFrom::Recent(Offsets::new()),
    }
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acked(topic: &str) -> TailFrom {
        let mut offsets = Offsets::from([(0, 70)]);
        label(&mut offsets, topic);
        TailFrom::Offsets(offsets)
    }

    /// Where a stream that has moved from `old` to `new` reads, and which topics besides `new`.
    fn translated(mut tail_from: TailFrom) -> (TailFrom, Vec<String>) {
        let both = translate(&mut tail_from, &Target::new("new", 1), Some(&Target::new("old", 1)));
        (tail_from, both.map(|both| both.others.to_vec()).unwrap_or_default())
    }

    #[test]
    fn offsets_of_the_present_topic_and_of_an_older_release_are_used_as_they_are() {
        let plain = TailFrom::Offsets(Offsets::from([(0, 70)]));
        assert_eq!(translated(acked("new")), (plain.clone(), vec![]));
        assert_eq!(translated(plain.clone()), (plain, vec![]));
        assert_eq!(translated(TailFrom::End), (TailFrom::End, vec![]));
    }

    #[test]
    fn offsets_of_the_former_topic_are_read_there_and_never_in_the_present_one() {
        let (tail_from, others) = translated(acked("old"));
        let old = Target::new("old", 1);
        let new = Target::new("new", 1);
        let number = new.including(&old).renumbered(&old, 0).expect("its own partition");
        assert_ne!(number, 0);
        assert_eq!((tail_from, others), (TailFrom::Offsets(Offsets::from([(number, 70)])), vec!["old".to_owned()]));
    }

    #[test]
    fn without_usable_offsets_the_last_records_of_both_topics_are_read() {
        let recent = (TailFrom::Recent(Offsets::new()), vec!["old".to_owned()]);
        assert_eq!(translated(acked("older")), recent);
        assert_eq!(translated(TailFrom::Recent(Offsets::new())), recent);
    }
}
