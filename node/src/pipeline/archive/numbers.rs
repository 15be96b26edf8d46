//! Finds the sequence numbers of a period that the topic lacks, from the records around it. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use twinfeed_dedup::{SequenceFields, SequenceRange};
use twinfeed_kafka::kafka::ScannedRecord;
use twinfeed_model::message_match::Pointer;

use super::Period;

const CHANNELS_MAX: usize = 65_536;

/// The numbers that the records have, by channel.
pub(super) struct TopicNumbers {
    fields: Arc<SequenceFields>,
    period: Period,
    channels: HashMap<u128, Channel>,
    /// Why the records cannot be evaluated.
    problem: Option<&'static str>,
}

/// One sequence.
#[derive(Debug, Default)]
pub(super) struct Channel {
    pub(super) name: Arc<str>,
    /// The ranges of known numbers, as the last number by the first. They neither overlap nor touch.
    known: BTreeMap<u64, u64>,
    /// The receive time and number of the last message before the period, and of the first one after it.
    before: Option<(u64, u64)>,
    after: Option<(u64, u64)>,
    /// The lowest and the highest number that were received within the period.
    within: Option<(u64, u64)>,
}

impl TopicNumbers {
    pub(super) fn new(fields: Arc<SequenceFields>, period: Period) -> Self {
        Self { fields, period, channels: HashMap::new(), problem: None }
    }

    pub(super) fn note(&mut self, record: ScannedRecord<'_>) {
        let range = self.fields.range(record.value);
        let is_unchanged =
            |range: &SequenceRange| self.fields.fingerprint_of(range.channel, range.to).as_u128() == record.fingerprint;
        let Some(range) = range.filter(is_unchanged) else {
            if self.fields.is_of_numbered_message(record.fingerprint) && record.is_delivered {
                self.problem = Some(
                    "the records' values no longer have the sequence numbers; ask the archive for a period instead",
                );
            }
            return;
        };
        if self.channels.len() >= CHANNELS_MAX && !self.channels.contains_key(&range.channel) {
            self.problem = Some("the records have more than 65,536 sequences; check twinfeed.dedup.sequence.by");
            return;
        }
        let new = || Channel { name: name(&self.fields, record.value), ..Channel::default() };
        let channel = self.channels.entry(range.channel).or_insert_with(new);
        channel.add(range.from, range.to);
        if !record.is_delivered {
            return;
        }
        let position = (record.received_ms, range.to);
        if record.received_ms < *self.period.start() {
            channel.before = channel.before.max(Some(position));
        } else if record.received_ms > *self.period.end() {
            channel.after = Some(channel.after.map_or(position, |after| after.min(position)));
        } else {
            let (lowest, highest) = channel.within.unwrap_or((range.to, range.to));
            channel.within = Some((lowest.min(range.to), highest.max(range.to)));
        }
    }

    /// Returns the channels by their ids.
    pub(super) fn into_channels(self) -> Result<BTreeMap<u128, Channel>, &'static str> {
        self.problem.map_or_else(|| Ok(self.channels.into_iter().collect()), Err)
    }
}

impl Channel {
    /// Returns the numbers between which those of the period lie. The second is `None` if no message has followed yet.
    /// Returns `None` if the channel has begun after the period.
    pub(super) fn bounds(&self) -> Option<(u64, Option<u64>)> {
        let low = self.before.map(|(_, number)| number).or(self.within.map(|(lowest, _)| lowest))?;
        Some((low, self.after.map(|(_, number)| number)))
    }

    pub(super) fn highest(&self) -> u64 {
        self.known.last_key_value().map_or(0, |(_, last)| *last)
    }

    /// Returns the first range of missing numbers from `low` to `high`.
    pub(super) fn first_hole(&self, low: u64, high: u64) -> Option<(u64, u64)> {
        let covering = self.known.range(..=low).next_back().filter(|(_, last)| **last >= low);
        let from = covering.map_or(Some(low), |(_, last)| last.checked_add(1)).filter(|from| *from <= high)?;
        let next_known = self.known.range(from..).next().map(|(first, _)| *first);
        Some((from, next_known.map_or(high, |first| high.min(first - 1))))
    }

    pub(super) fn add(&mut self, mut from: u64, mut to: u64) {
        while let Some((first, last)) =
            self.known.range(..=to.saturating_add(1)).next_back().map(|(first, last)| (*first, *last))
            && last.saturating_add(1) >= from
        {
            self.known.remove(&first);
            from = from.min(first);
            to = to.max(last);
        }
        self.known.insert(from, to);
    }
}

/// Returns the value of `{channel}`, which needs exactly one pointer.
fn name(fields: &SequenceFields, message: &[u8]) -> Arc<str> {
    let pointer = fields.by().first().and_then(|pointer| Pointer::parse(pointer).ok());
    pointer.and_then(|pointer| pointer.text(message)).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use twinfeed_dedup::{FrameKind, MessageIdentity, Predecessor};

    use super::*;

    /// Takes the symbol, the number and the receive time of each record, which is 0 if it is backfilled.
    fn channels(records: &[(&str, u64, u64)], is_transformed: bool) -> Result<Vec<Channel>, &'static str> {
        let fields = Arc::new(SequenceFields::new("/n", Predecessor::Nothing, &["/s"]).unwrap());
        let mut numbers = TopicNumbers::new(Arc::clone(&fields), 100..=200);
        for (symbol, number, received_ms) in records {
            let message = format!(r#"{{"s":"{symbol}","n":{number}}}"#);
            let fingerprint = MessageIdentity::Numbered(Arc::clone(&fields)).of(FrameKind::Text, message.as_bytes());
            numbers.note(ScannedRecord {
                fingerprint: fingerprint.as_u128(),
                is_delivered: *received_ms > 0,
                received_ms: *received_ms,
                may_follow_gap: false,
                cursor: None,
                value: if is_transformed { b"{}" } else { message.as_bytes() },
            });
        }
        let mut channels: Vec<Channel> = numbers.into_channels()?.into_values().collect();
        channels.sort_by_key(|channel| Arc::clone(&channel.name));
        Ok(channels)
    }

    #[test]
    fn the_holes_of_a_period_lie_between_the_messages_around_it() {
        let busy =
            [("a", 1, 10), ("a", 5, 90), ("a", 12, 190), ("a", 15, 210), ("a", 20, 300), ("a", 7, 0), ("a", 6, 0)];
        let channels = channels(&[&busy[..], &[("quiet", 3, 50), ("recent", 9, 250)]].concat(), false).unwrap();
        let bounds: Vec<_> = channels.iter().map(|channel| (&*channel.name, channel.bounds())).collect();
        assert_eq!(bounds, [("a", Some((5, Some(15)))), ("quiet", Some((3, None))), ("recent", None)]);
        let holes = [5, 12, 15].map(|low| channels[0].first_hole(low, 15));
        assert_eq!(holes, [Some((8, 11)), Some((13, 14)), None]);
    }

    #[test]
    fn records_that_a_transform_has_changed_are_an_error_and_not_an_empty_result() {
        assert!(channels(&[("a", 1, 10)], true).is_err());
    }
}
