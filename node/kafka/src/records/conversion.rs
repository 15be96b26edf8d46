//! Applies a connector's transforms and converters to its records. The producer's thread calls it before beginning a
//! transaction, so a record that fails to convert costs its own stream one write and does not affect the others.
//!
//! It runs after the merge, so duplicates are recognised by what the feed sent. A chain uses no clock and no
//! randomness, so a message rewritten after a takeover becomes the same record on another node. There is no I/O here.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use twinfeed_dedup::SubscriptionId;
use twinfeed_model::{
    message_match::Pointer,
    spec::{PartitionChoice, TopicSpec, TopicsByValue},
};
use twinfeed_transform::{Cause, Chain, Failure, Fate, Message};
use twinfeed_writer::{
    SkippedMessages,
    record::{Converted, OutRecord},
};

use super::{
    event_time, fault::Fault, key_and_headers::KeyAndHeaderRules, partitioner::partition_of,
    sequence_coverage::SequenceCoverage, target::Target,
};

/// The configuration for turning a stream's messages into records.
#[derive(Debug, Clone)]
pub struct ConversionConfig {
    pub chain: Chain,
    pub connector: Arc<str>,
    /// The topic that transforms see as their input, unless the message selects another.
    pub topic: Arc<str>,
    pub chosen: Option<TopicsByValue>,
    /// The field that holds a message's event time.
    pub timestamp: Option<Pointer>,
    /// The topic for gap notices, which are not messages of the feed.
    pub gap_topic: Option<Arc<str>>,
    /// Settings for creating topics on first use.
    pub topics: TopicSpec,
    /// The largest message, which a newly created topic must accept.
    pub message_bytes_max: usize,
    /// The destination of messages that fail to convert, if failures are tolerated.
    pub dead_letters: Option<DeadLetters>,
    /// Messages that fail to convert are skipped (`errors.tolerance=all`) instead of blocking the stream.
    pub tolerates_failures: bool,
    /// Error texts may quote the message (`errors.log.include.messages`).
    pub quotes_messages: bool,
}

/// A dead letter queue, as Kafka Connect has it for sinks.
#[derive(Debug, Clone)]
pub struct DeadLetters {
    pub topic: Arc<str>,
    /// Add headers that describe the failure.
    pub has_context: bool,
}

/// A [`ConversionConfig`] with the state of its stream. Clones share that state.
#[derive(Debug, Clone)]
pub struct Conversion {
    config: Arc<ConversionConfig>,
    coverage: SequenceCoverage,
    partition: Option<PartitionChoice>,
    key_and_headers: Option<Arc<KeyAndHeaderRules>>,
}

/// A message that cannot become a record and may not be skipped.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub(crate) struct Unconvertible {
    pub(crate) what: String,
    /// The cause and the remedy.
    pub(crate) why: String,
    /// No operator is needed: the cause is expected to pass.
    pub(crate) is_temporary: bool,
}

/// The reason why a topic does not accept a record.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum Refusal {
    /// With the limit in bytes, if it is known.
    #[error(
        "the record is larger than {}; raise the topic's max.message.bytes, and message.max.bytes if it is set",
        .0.map_or("the topic allows".to_owned(), |bytes| format!("the limit of {bytes} bytes"))
    )]
    TooLarge(Option<usize>),
    /// With the explanation.
    #[error("{0}")]
    NoKey(&'static str),
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        let exception = match refusal {
            Refusal::TooLarge(_) => "org.apache.kafka.common.errors.RecordTooLargeException",
            Refusal::NoKey(_) => "org.apache.kafka.common.InvalidRecordException",
        };
        Self { exception, ..Self::of_producer(refusal.to_string()) }
    }
}

/// The topics that a write needs. A missing topic that has a configuration is created as that says.
pub(crate) type WantedTopics<'a> = BTreeMap<&'a str, Option<&'a ConversionConfig>>;

/// Returns the partition count of each topic, in the order of their names.
pub(crate) type PartitionCounts<'a, E> = dyn FnMut(&WantedTopics<'_>) -> Result<Vec<i32>, E> + 'a;

/// A converted message whose partition is not chosen yet.
struct Unplaced<'a> {
    record: &'a OutRecord,
    topic: Arc<str>,
    payload: Bytes,
    converted: Converted,
    choice: Option<PartitionChoice>,
    /// It goes to the stream's own partition, so its topic's partition count is not needed.
    has_own_partition: bool,
}

/// Converted records, keyed by the partition's number in acks.
type RecordsByPartition = BTreeMap<i32, (Target, Vec<OutRecord>)>;

impl Conversion {
    pub fn new(config: Arc<ConversionConfig>, coverage: SequenceCoverage) -> Self {
        Self { config, coverage, partition: None, key_and_headers: None }
    }

    pub(crate) fn connector(&self) -> &str {
        &self.config.connector
    }

    #[doc(hidden)]
    pub fn with_key_and_headers(self, key_and_headers: Option<Arc<KeyAndHeaderRules>>) -> Self {
        Self { key_and_headers, ..self }
    }

    /// Sets where records without a key go, instead of the stream's partition.
    pub fn with_partition(self, partition: Option<PartitionChoice>) -> Self {
        Self { partition, ..self }
    }

    /// Returns whether a record that `topic` refuses is handled like a message that cannot be converted. An oversize one
    /// that cannot become a dead letter is left to the writer, which counts it as such.
    pub(crate) fn tolerates(&self, refusal: &Refusal, topic: &str) -> bool {
        let letters = self.config.dead_letters.as_ref();
        self.config.tolerates_failures
            && letters.map_or(matches!(refusal, Refusal::NoKey(_)), |letters| *letters.topic != *topic)
    }

    /// Converts the records of one write. Those that are `refused`, by sequence, count as failed.
    pub(crate) fn convert<E: From<Unconvertible>>(
        &self,
        records: &[OutRecord],
        own: &Target,
        refused: &BTreeMap<u64, Refusal>,
        partitions: &mut PartitionCounts<'_, E>,
    ) -> Result<(RecordsByPartition, SkippedMessages), E> {
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(Default::default()) };
        let config = &*self.config;
        let (unplaced, unwritten) = self.convert_messages(records, own, refused)?;
        let mut state = self.coverage.lock();

        // All topics are looked up at once, because a write can go to a thousand topics.
        let mut first_numbers = BTreeMap::new();
        for Unplaced { topic, .. } in unplaced.iter().filter(|it| !it.has_own_partition) {
            if !first_numbers.contains_key(topic) {
                first_numbers.insert(Arc::clone(topic), own.number_of(topic, 0));
            }
        }
        // The stream's own topic is created before its first write.
        let may_create = |topic: &str, number| topic != own.topic && !state.existing.contains(number);
        let wanted =
            first_numbers.iter().map(|(topic, number)| (&**topic, may_create(topic, number).then_some(config)));
        let counts = partitions(&wanted.collect())?;
        state.existing.extend(first_numbers.values());
        let topics: BTreeMap<_, _> =
            first_numbers.into_iter().zip(counts).map(|((topic, number), count)| (topic, (number, count))).collect();

        let before = state.before(first);
        let mut after = before.clone();
        let mut made = RecordsByPartition::new();
        for Unplaced { record, topic, payload, converted, choice, has_own_partition } in unplaced {
            let (first_number, partition) = if has_own_partition {
                (0, own.partition)
            } else {
                let (first_number, count) = topics[&topic];
                match &converted.key {
                    Some(key) => (first_number, partition_of(key, count)),
                    None => (first_number, config.keyless_partition(choice, record, &topic, count)?),
                }
            };
            let number = first_number + partition;
            let through = after.insert(number, record.sequence).unwrap_or(0);
            let converted = Some(Box::new(Converted { accounts_from: through + 1, ..converted }));
            let (_, records) = made.entry(number).or_insert_with(|| (own.at(&topic, partition), Vec::new()));
            let timestamp_ms = config.timestamp_ms(record);
            records.push(OutRecord { payload, converted, timestamp_ms, ..record.clone() });
        }
        state.note_write(last, before, after);
        Ok((made, unwritten))
    }

    /// Applies the transforms and converters. Returns the messages that become records, and counts the others.
    fn convert_messages<'a>(
        &self,
        records: &'a [OutRecord],
        own: &Target,
        refused: &BTreeMap<u64, Refusal>,
    ) -> Result<(Vec<Unplaced<'a>>, SkippedMessages), Unconvertible> {
        let config = &*self.config;
        let mut unplaced = Vec::with_capacity(records.len());
        let mut unwritten = SkippedMessages::default();
        for record in records {
            let outcome = match (refused.get(&record.sequence), config.convert_message(record)) {
                (Some(refusal), _) => Err(Fault::from(*refusal)),
                (None, Err(failure)) if failure.cause() != Cause::Record => return Err(without_schema(failure)),
                (None, outcome) => outcome.map_err(Fault::from),
            };
            let is_message = outcome.is_ok() && !record.is_notice;
            let choice = self.partition.filter(|_| is_message);
            let (topic, payload, mut converted) = match outcome {
                Ok(Some(made)) => made,
                Ok(None) => {
                    unwritten.filtered += 1;
                    continue;
                }
                // Backfilled messages may lack fields that transforms need, and must not block the feed.
                Err(fault) if config.tolerates_failures || record.subscription == SubscriptionId::NONE.0 => {
                    config.note(record, &fault, &mut unwritten);
                    let Some(letters) = &config.dead_letters else { continue };
                    (Arc::clone(&letters.topic), record.payload.clone(), config.dead_letter(letters, &fault))
                }
                Err(fault) => return Err(unconvertible(record, &config.describe(&fault))),
            };
            let rules = self.key_and_headers.as_ref();
            converted
                .headers
                .extend(rules.iter().filter(|_| !record.is_notice).flat_map(|rules| rules.headers(record)));
            converted.key = converted.key.or_else(|| rules.filter(|_| is_message)?.key(record));
            let has_own_partition = *topic == *own.topic && converted.key.is_none() && choice.is_none();
            unplaced.push(Unplaced { record, topic, payload, converted, choice, has_own_partition });
        }
        Ok((unplaced, unwritten))
    }
}

fn unconvertible(record: &OutRecord, why: &str) -> Unconvertible {
    let sequence = record.sequence;
    let epoch = record.epoch;
    let hint = "fix the configuration, or skip such messages with errors.tolerance=all";
    let what = format!("cannot convert a message of the feed to a record (epoch={epoch} sequence={sequence})");
    Unconvertible { what, why: format!("{why}; {hint}"), is_temporary: false }
}

fn without_schema(failure: Failure) -> Unconvertible {
    let is_temporary = failure.cause() == Cause::RegistryUnavailable;
    Unconvertible { what: "no schema yet".to_owned(), why: failure.message, is_temporary }
}

impl ConversionConfig {
    /// Returns the topic, the value, and the key and headers for a message, or `None` if it is filtered out.
    fn convert_message(&self, record: &OutRecord) -> Result<Option<(Arc<str>, Bytes, Converted)>, Failure> {
        let as_it_is = |topic: &Arc<str>| (Arc::clone(topic), record.payload.clone(), Converted::default());
        if record.is_notice {
            return Ok(self.gap_topic.as_ref().map(as_it_is));
        }
        let chosen = self.chosen.as_ref().and_then(|by| by.topics.get(&*by.field.text(&record.payload)?));
        let topic = chosen.unwrap_or(&self.topic);
        if self.chain.is_verbatim() {
            return Ok(Some(as_it_is(topic)));
        }
        let message = Message {
            topic,
            partition: None,
            // Not the record's timestamp, which may have been adjusted to Kafka's clock: a takeover must get the same
            // result.
            timestamp_ms: (record.received_at_ns / 1_000_000) as i64,
            is_text: record.is_text,
            payload: &record.payload,
        };
        let Fate::Written(made) = self.chain.apply(&message)? else { return Ok(None) };
        let is_tombstone = made.value.is_none();
        let converted = Converted { key: made.key, is_tombstone, headers: made.headers, accounts_from: 0 };
        Ok(Some((made.topic, made.value.unwrap_or_default(), converted)))
    }

    /// Returns the partition of a record without a key, in a topic with `count` partitions.
    fn keyless_partition(
        &self,
        choice: Option<PartitionChoice>,
        record: &OutRecord,
        topic: &str,
        count: i32,
    ) -> Result<i32, Unconvertible> {
        match choice {
            None => Ok(0),
            Some(PartitionChoice::Fixed(partition)) if partition < count => Ok(partition),
            Some(PartitionChoice::Fixed(partition)) => Err(Unconvertible {
                what: format!("topic {topic} has no partition {partition}, only {count}"),
                why: "add partitions, or change twinfeed.partition".to_owned(),
                is_temporary: false,
            }),
            Some(PartitionChoice::Stream) => Ok(partition_of(self.connector.as_bytes(), count)),
            Some(PartitionChoice::Spread) => Ok((record.sequence % count.max(1) as u64) as i32),
            Some(other) => unreachable!("{other:?} has no rule for its partitions"),
        }
    }

    /// Returns the event time, or else the receive time. Capped at the receive time, as Kafka rejects future
    /// timestamps.
    fn timestamp_ms(&self, record: &OutRecord) -> i64 {
        let read_ms = (record.received_at_ns / 1_000_000) as i64;
        // The timestamp was adjusted because Kafka rejected the earlier one, so keep it.
        if record.timestamp_ms != read_ms {
            return record.timestamp_ms;
        }
        let event_time_ms = self.timestamp.as_ref().and_then(|field| event_time::of_message(field, &record.payload));
        event_time_ms.map_or(read_ms, |event_ms| event_ms.min(read_ms))
    }

    /// Returns the key and the headers of a dead letter.
    fn dead_letter(&self, letters: &DeadLetters, fault: &Fault) -> Converted {
        let headers = if letters.has_context { fault.headers(&self.connector, 0, None) } else { Vec::new() };
        Converted { key: None, is_tombstone: false, headers, accounts_from: 0 }
    }

    fn note(&self, record: &OutRecord, fault: &Fault, unwritten: &mut SkippedMessages) {
        let at_ms = record.received_at_ns / 1_000_000;
        if unwritten.failed == 0 {
            let fate = match &self.dead_letters {
                Some(letters) => format!("are in the topic {}", letters.topic),
                None => "were left out".to_owned(),
            };
            unwritten.read_ms = (at_ms, at_ms);
            unwritten.why = format!("{fate}; first error: {}", self.describe(fault));
        }
        unwritten.set_aside |= self.dead_letters.is_some();
        unwritten.failed += 1;
        unwritten.read_ms = (unwritten.read_ms.0.min(at_ms), unwritten.read_ms.1.max(at_ms));
    }

    /// Describes a fault for the status and for events, which quote the message only if that is allowed.
    fn describe(&self, fault: &Fault) -> String {
        let Fault { stage, class, exception, message, .. } = fault;
        if *stage == Fault::PRODUCER_STAGE {
            message.clone()
        } else if self.quotes_messages || !fault.may_quote_record {
            format!("error in stage {stage} in {class}: {exception}: {message}")
        } else {
            let hint = "errors.log.include.messages=true adds details, which may quote the message";
            format!("{exception} in stage {stage} in {class} ({hint})")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts the records and returns those of all partitions, sorted by sequence.
    fn convert(
        conversion: &Conversion,
        records: &[OutRecord],
    ) -> Result<(Vec<(Target, OutRecord)>, SkippedMessages), Unconvertible> {
        let own = Target { by_key: true, others: ["dead".to_owned()].into(), ..Target::new("t", 7) };
        let (made, unwritten) = conversion
            .convert(records, &own, &BTreeMap::new(), &mut |topics| Ok::<_, Unconvertible>(vec![4; topics.len()]))?;
        let made = made.into_values().flat_map(|(at, records)| records.into_iter().map(move |r| (at.clone(), r)));
        let mut made: Vec<_> = made.collect();
        made.sort_by_key(|(_, record)| record.sequence);
        Ok((made, unwritten))
    }

    fn accounts((at, record): &(Target, OutRecord)) -> (i32, u64, u64) {
        (at.partition, record.sequence, record.converted.as_ref().map_or(0, |converted| converted.accounts_from))
    }

    fn conversion(more: &[(&str, &str)], tolerates_failures: bool) -> Conversion {
        let filter = [
            ("twinfeed.value.format", "json"),
            ("transforms", "price"),
            ("transforms.price.type", "org.apache.kafka.connect.transforms.ExtractField$Value"),
            ("transforms.price.field", "p"),
        ];
        let config: BTreeMap<String, String> =
            filter.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let chain = Chain::compile(&config).expect("valid");
        let topic = "t".into();
        let connector = "c".into();
        let quotes_messages = false;
        let dead_letters = more.is_empty().then(|| DeadLetters { topic: "dead".into(), has_context: true });
        let topics = TopicSpec::new("t");
        let message_bytes_max = 0;
        let chosen = None;
        let timestamp = None;
        let gap_topic = None;
        let config = ConversionConfig {
            connector,
            chain,
            topic,
            chosen,
            timestamp,
            gap_topic,
            topics,
            message_bytes_max,
            dead_letters,
            tolerates_failures,
            quotes_messages,
        };
        Conversion::new(Arc::new(config), SequenceCoverage::default())
    }

    fn records(epoch: u64, first: u64, payloads: &[&'static str]) -> Vec<OutRecord> {
        let record = |(sequence, payload): (u64, &&'static str)| OutRecord {
            stream: 7,
            sub_index: 0,
            epoch,
            sequence,
            fingerprint: 0,
            mode: 0,
            subscription: 1,
            index: sequence,
            received_at_ns: sequence * 1_000_000,
            timestamp_ms: 5,
            is_text: true,
            is_notice: false,
            payload: Bytes::from_static(payload.as_bytes()),
            converted: None,
        };
        (first..).zip(payloads).map(record).collect()
    }

    #[test]
    #[allow(deprecated, reason = "it tests the released adapter")]
    fn the_released_marks_give_a_record_its_cursor() {
        use twinfeed_model::spec::{CursorSpec, FeedOptions, FeedRules};

        use crate::records::marks::RecordMarks;

        assert!(RecordMarks::of(&FeedRules::default(), &FeedOptions::default()).is_none());
        let field = Pointer::parse("/c").expect("a pointer");
        let cursor = Some(CursorSpec { field, parameter: None, initial: None, rewind: 0 });
        let marks = RecordMarks::of(&FeedRules { cursor, ..FeedRules::default() }, &FeedOptions::default());
        let conversion = conversion(&[], false).with_marks(marks.map(Arc::new));
        let (made, _) = convert(&conversion, &records(1, 1, &[r#"{"p":1,"c":"x"}"#])).expect("it converts");
        let headers = &made[0].1.converted.as_ref().expect("converted").headers;
        assert_eq!(headers[..], [("tf.cursor".into(), Some(Bytes::from_static(b"x")))]);
    }

    #[test]
    fn a_message_selects_its_topic_and_timestamp_and_notices_go_to_the_gap_topic() {
        let config = BTreeMap::from([("twinfeed.value.format".to_owned(), "text".to_owned())]);
        let pointer = |text| Some(Pointer::parse(text).expect("a pointer"));
        let topics = BTreeMap::from([("eth".to_owned(), "dead".into())]);
        let config = ConversionConfig {
            chain: Chain::compile(&config).expect("valid"),
            chosen: pointer("/s").map(|field| TopicsByValue { field, topics }),
            timestamp: pointer("/at"),
            gap_topic: Some("t-gaps".into()),
            ..ConversionConfig::clone(&conversion(&[], false).config)
        };
        let conversion = Conversion::new(Arc::new(config), SequenceCoverage::default());
        let payloads =
            [r#"{"s":"btc"}"#, r#"{"s":"eth","at":"1"}"#, r#"{"s":"eth","at":2000000000000}"#, "no JSON", "a notice"];
        let mut records = records(1, 1, &payloads);
        for record in &mut records {
            record.received_at_ns = 1_700_000_000_000_000_000;
            record.timestamp_ms = 1_700_000_000_000;
        }
        records[4].is_notice = true;
        // A record whose receive time Kafka has rejected.
        let refused = OutRecord { timestamp_ms: -1, sequence: 6, ..records[1].clone() };
        records.push(refused);
        let (made, _) = convert(&conversion, &records).expect("all records convert");
        let made = made.iter().map(|(at, record)| (at.topic.as_str(), record.timestamp_ms, &record.payload[..]));
        let read_ms = 1_700_000_000_000;
        let expected = [
            ("t", read_ms),
            ("dead", 1_000),
            // The event time is capped at the receive time.
            ("dead", read_ms),
            ("t", read_ms),
            ("t-gaps", read_ms),
            ("dead", -1),
        ];
        let payloads = payloads.iter().chain([&payloads[1]]).map(|payload| payload.as_bytes());
        let expected = expected.into_iter().zip(payloads).map(|((topic, at_ms), payload)| (topic, at_ms, payload));
        assert_eq!(made.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }

    const DROP_TOMBSTONES: &[(&str, &str)] = &[
        ("transforms", "price,drop"),
        ("transforms.drop.type", "org.apache.kafka.connect.transforms.Filter"),
        ("transforms.drop.predicate", "empty"),
        ("predicates", "empty"),
        ("predicates.empty.type", "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"),
    ];
    const GONE: &str = r#"{"p":null}"#;

    #[test]
    fn filtered_messages_are_accounted_for_by_the_next_record_even_in_a_later_write() {
        let conversion = conversion(DROP_TOMBSTONES, false);
        let write = |epoch, first, payloads: &[&'static str]| {
            let (made, unwritten) =
                convert(&conversion, &records(epoch, first, payloads)).expect("all records convert");
            let made = made.iter().map(accounts).map(|(_, sequence, from)| (sequence, from)).collect::<Vec<_>>();
            (made, unwritten.filtered)
        };
        let second = || write(3, 4, &[GONE, r#"{"p":2}"#]);
        assert_eq!(write(3, 1, &[GONE, r#"{"p":1}"#, GONE]), (vec![(2, 1)], 2));
        assert_eq!(second(), (vec![(5, 3)], 1));
        assert_eq!(second(), (vec![(5, 3)], 1), "a repeated write gives the same result");
        assert_eq!(write(3, 5, &[r#"{"p":2}"#]), (vec![(5, 3)], 0), "also without its first record");
        assert_eq!(write(3, 6, &[GONE]), (vec![], 1));
        assert_eq!(write(3, 7, &[r#"{"p":3}"#]), (vec![(7, 6)], 0));
        assert_eq!(write(4, 1, &[r#"{"p":4}"#]), (vec![(1, 1)], 0));
    }

    #[test]
    fn the_rest_of_a_partly_committed_write_continues_where_each_partition_ends() {
        let conversion = conversion(DROP_TOMBSTONES, false);
        let batch = records(3, 1, &[r#"{"p":1}"#, r#"{"p":2}"#, GONE, r#"{"p":4}"#]);
        convert(&conversion, &batch).expect("all records convert");
        conversion.coverage.are_committed([(0, 2, 9), (0, 3, 1), (0, 3, 2)].into_iter());
        let (made, _) = convert(&conversion, &batch[2..]).expect("all records convert");
        assert_eq!(made.iter().map(accounts).collect::<Vec<_>>(), [(0, 4, 3)]);
    }

    #[test]
    fn keyed_records_spread_over_partitions_which_are_accounted_separately() {
        let key = [
            ("transforms", "key,plain"),
            ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
            ("transforms.key.fields", "s"),
            ("transforms.plain.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
            ("transforms.plain.field", "s"),
        ];
        let conversion = conversion(&key, false);
        let payloads = [r#"{"s":"21"}"#, r#"{"s":"foobar"}"#, r#"{"s":"21"}"#, r#"{"s":null}"#];
        let (made, _) = convert(&conversion, &records(1, 1, &payloads)).expect("all records convert");
        let expected = [(0, 1, 1), (2, 2, 1), (0, 3, 2), (0, 4, 4)];
        let made: Vec<_> = made.iter().map(accounts).collect();
        assert_eq!(
            made, expected,
            "the keys hash to 0 and 2, and a record without a key stays in the stream's partition"
        );
    }

    #[test]
    fn a_message_that_cannot_be_converted_stops_its_stream_or_is_left_out_and_is_never_quoted() {
        let payloads = [r#"{"p":1}"#, "secret, no JSON", r#"{"p":2}"#, "no JSON either"];
        let records = records(1, 1, &payloads);
        let refused = convert(&conversion(&[], false), &records).expect_err("not JSON");

        assert!(refused.to_string().contains("epoch=1 sequence=2") && !refused.to_string().contains("secret"));
        let same = [("transforms", "price")];
        let (made, unwritten) = convert(&conversion(&same, true), &records).expect("it is tolerated");
        assert_eq!(made.iter().map(|(_, record)| &record.payload[..]).collect::<Vec<_>>(), [b"1", b"2"]);
        assert_eq!((unwritten.failed, unwritten.read_ms, unwritten.set_aside), (2, (2, 4), false));
        assert!(unwritten.why.contains("VALUE_CONVERTER") && !unwritten.why.contains("secret"), "{}", unwritten.why);
    }

    #[test]
    fn a_dead_letter_is_the_message_as_it_came_with_what_was_wrong() {
        let records = records(1, 1, &[r#"{"p":1}"#, "no JSON"]);
        let (made, unwritten) = convert(&conversion(&[], true), &records).expect("it is tolerated");
        let (at, letter) = &made[1];
        assert_eq!((at.topic.as_str(), at.partition, &letter.payload[..]), ("dead", 0, &b"no JSON"[..]));
        let headers = letter.converted.as_ref().expect("it has headers").headers.iter();
        let headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (&**name, value.clone().unwrap_or_default())).collect();
        assert_eq!(&headers["__connect.errors.stage"][..], b"VALUE_CONVERTER");
        assert_eq!(&headers["__connect.errors.connector.name"][..], b"c");
        assert!(headers["__connect.errors.exception.stacktrace"].starts_with(b"org.apache.kafka."));
        assert!(unwritten.set_aside && unwritten.why.contains("in the topic dead"), "{}", unwritten.why);
    }
}
