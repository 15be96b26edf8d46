//! Finds out which of an archive's messages the topic lacks. Pure.
//!
//! A message is missing as often as the archive has it more often than the topic, so real repeats are kept.

use std::collections::HashMap;

use twinfeed_dedup::{Distinct, FrameKind, MessageIdentity};
use twinfeed_kafka::kafka::ScannedRecord;
use twinfeed_model::frame::Frame;

use super::Period;

/// If this many messages arrive on average, it is very unlikely that none does.
const EXPECTED_COPIES_MIN: u64 = 5;

pub(super) struct Comparison {
    messages: Vec<(u128, Frame)>,
    counts: HashMap<u128, Counts>,
    /// The period that the archive was asked for.
    period: Period,
    is_distinct: bool,
    /// A subscription has delivered some message within the period.
    has_records: bool,
}

#[derive(Default)]
struct Counts {
    fetched: u64,
    /// The copies in the topic that were received within the period, or that are backfilled.
    within: u64,
    outside: u64,
}

impl Comparison {
    pub(super) fn new(fetched: Vec<Frame>, identity: &MessageIdentity, distinct: Distinct, period: Period) -> Self {
        let with_fingerprint = |frame: Frame| (identity.of(FrameKind::Text, &frame.payload).as_u128(), frame);
        let messages: Vec<(u128, Frame)> = fetched.into_iter().map(with_fingerprint).collect();
        let mut counts: HashMap<u128, Counts> = HashMap::new();
        for (fingerprint, _) in &messages {
            counts.entry(*fingerprint).or_default().fetched += 1;
        }
        Self { messages, counts, period, is_distinct: distinct == Distinct::All, has_records: false }
    }

    pub(super) fn note(&mut self, record: ScannedRecord<'_>) {
        let is_in_period = self.period.contains(&record.received_ms);
        self.has_records |= record.is_delivered && is_in_period;
        match self.counts.get_mut(&record.fingerprint) {
            Some(counts) if is_in_period || !record.is_delivered => counts.within += 1,
            Some(counts) => counts.outside += 1,
            None => {}
        }
    }

    /// Returns whether no record equals a message of the archive, although the stream was read for `read_ms` of the period,
    /// in which several of them should have arrived. They then probably differ from the feed's, and are written twice.
    pub(super) fn has_nothing_in_common(&self, read_ms: u64) -> bool {
        let period_ms = (self.period.end() - self.period.start()).max(1);
        let expected = (self.messages.len() as u64).saturating_mul(read_ms) / period_ms;
        self.has_records
            && expected >= EXPECTED_COPIES_MIN
            && self.counts.values().all(|it| it.within + it.outside == 0)
    }

    /// Returns the missing messages, in the archive's order.
    pub(super) fn into_missing(mut self) -> Vec<Frame> {
        let mut missing = Vec::new();
        for counts in self.counts.values_mut() {
            // An archive may answer beyond the period. But if the topic has more copies than the archive, the feed sends
            // this message at other times too, and those copies prove nothing.
            if self.is_distinct || counts.within + counts.outside <= counts.fetched {
                counts.within += counts.outside;
            }
        }
        for (fingerprint, frame) in self.messages {
            let Some(counts) = self.counts.get_mut(&fingerprint) else { continue };
            if counts.within == 0 {
                missing.push(frame);
                counts.within = u64::from(self.is_distinct);
            } else if !self.is_distinct {
                counts.within -= 1;
            }
        }
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `topic` has each message with its receive time, which is 0 for a backfilled one. The period is from 10 to 20.
    fn compare(archive: &str, topic: &[(&str, u64)], distinct: Distinct) -> (String, bool) {
        let frame = |text: &str| Frame {
            kind: twinfeed_model::frame::FrameKind::Text,
            payload: text.to_owned().into(),
            received_at_ns: 0,
        };
        let identity = MessageIdentity::Content;
        let mut comparison = Comparison::new(archive.split(' ').map(frame).collect(), &identity, distinct, 10..=20);
        for (text, received_ms) in topic {
            comparison.note(ScannedRecord {
                fingerprint: identity.of(FrameKind::Text, text.as_bytes()).as_u128(),
                is_delivered: *received_ms > 0,
                received_ms: *received_ms,
                may_follow_gap: false,
                cursor: None,
                value: b"",
            });
        }
        let has_nothing_in_common = comparison.has_nothing_in_common(10);
        let missing =
            comparison.into_missing().into_iter().map(|frame| String::from_utf8(frame.payload.into()).unwrap());
        (missing.collect::<Vec<_>>().join(" "), has_nothing_in_common)
    }

    #[test]
    fn only_what_the_topic_lacks_is_written() {
        for (archive, topic, expected, case) in [
            ("a b c d", &[("a", 11), ("d", 19)][..], "b c", "both ends are in the topic"),
            ("a b c d", &[("a", 2), ("d", 30)], "b c", "the archive answers beyond the period"),
            ("a b c d", &[("a", 11), ("d", 19), ("b", 0)], "c", "an earlier owner has written a part"),
            ("a b b b c", &[("a", 11), ("b", 11)], "b b c", "real repeats"),
            ("a x c", &[("x", 2), ("a", 11), ("x", 30)], "x c", "a message that the feed sends at other times too"),
        ] {
            assert_eq!(compare(archive, topic, Distinct::None), (expected.to_owned(), false), "{case}");
        }
        assert_eq!(compare("a b b x", &[("x", 2), ("x", 30)], Distinct::All).0, "a b");
    }

    #[test]
    fn an_archive_whose_messages_differ_from_the_feeds_is_noticed() {
        assert!(compare("A B C D E", &[("a", 11)], Distinct::None).1);
        assert!(!compare("A B C D E", &[("a", 2)], Distinct::None).1, "the topic has nothing from that time");
        assert!(!compare("A B", &[("a", 11)], Distinct::None).1, "so few may all have fallen into the gap");
    }
}
