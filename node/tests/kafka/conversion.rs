//! Records produced by transforms and converters, as a consumer sees them.

use std::sync::Arc;

use bytes::Bytes;
use twinfeed_chaos::harness::kafka_proxy::Api;
use twinfeed_node::{
    kafka::{
        Batch, Conversion, ConversionConfig, DeadLetters, FencedProducer, OutRecord, SequenceCoverage, TailReader,
        Target, existing_topics,
    },
    model::spec::{ConnectorSpec, TopicSpec},
};
use twinfeed_transform::Chain;

use crate::kafka::{
    daemon::{read_last, read_tails, transact},
    recovery::proxied,
    support::{STREAM, creation, ensure_topic, options, read_committed, records, topic_with, unique},
};

const CHAIN: &[(&str, &str)] = &[
    ("twinfeed.value.format", "json"),
    ("transforms", "key,plain,from,price,drop"),
    ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.key.fields", "symbol"),
    ("transforms.plain.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.plain.field", "symbol"),
    ("transforms.from.type", "org.apache.kafka.connect.transforms.InsertHeader"),
    ("transforms.from.header", "venue"),
    ("transforms.from.value.literal", "test"),
    ("transforms.price.type", "org.apache.kafka.connect.transforms.ExtractField$Value"),
    ("transforms.price.field", "price"),
    ("transforms.drop.type", "org.apache.kafka.connect.transforms.Filter"),
    ("transforms.drop.predicate", "heartbeat"),
    ("predicates", "heartbeat"),
    ("predicates.heartbeat.type", "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"),
];

const DAILY: &[(&str, &str)] =
    &[("transforms", "d"), ("transforms.d.type", "org.apache.kafka.connect.transforms.TimestampRouter")];
const DAY_NS: u64 = 86_400_000_000_000;

/// Returns a topic spec in which dead letter topics have two partitions.
fn topics() -> TopicSpec {
    let config = [
        ("websocket.url", "ws://h"),
        ("kafka.topic", "t"),
        ("topic.creation.groups", "letters"),
        ("topic.creation.letters.include", "dead.*"),
        ("topic.creation.letters.partitions", "2"),
    ];
    let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    ConnectorSpec::parse("c", &config).expect("valid").0.topic
}

fn batch(target: &Target, payloads: &[&'static str], first: u64) -> Batch {
    batch_by(CHAIN, target, payloads, first)
}

fn batch_by(chain: &[(&str, &str)], target: &Target, payloads: &[&'static str], first: u64) -> Batch {
    let dead_letters =
        target.others.first().map(|topic| DeadLetters { topic: topic.as_str().into(), has_context: true });
    let config = chain.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let chain = Chain::compile(&config).expect("valid");
    let recipe = ConversionConfig {
        chain,
        connector: "c".into(),
        topic: target.topic.as_str().into(),
        chosen: None,
        timestamp: None,
        gap_topic: None,
        topics: topics(),
        message_bytes_max: 0,
        tolerates_failures: dead_letters.is_some(),
        dead_letters,
        quotes_messages: true,
    };
    let records = records(1, first, payloads.len() as u64).into_iter().zip(payloads);
    let records = records.map(|(record, text)| OutRecord { payload: Bytes::from_static(text.as_bytes()), ..record });
    let conversion = Some(Conversion::new(Arc::new(recipe), SequenceCoverage::default()));
    Batch { target: Arc::new(target.clone()), records: Arc::new(records.collect()), conversion }
}

#[tokio::test]
async fn a_consumer_sees_transformed_records_and_a_failed_message_begins_no_transaction() {
    let target = topic_with("converted", &[]).await.expect("a topic");
    let warm = FencedProducer::warm(&options(), &unique("writer"), std::slice::from_ref(&target)).expect("warm");
    let mut producer = warm.open(vec![target.clone()]).await.expect("open");
    let failed = transact(&mut producer, vec![batch(&target, &[r#"{"symbol":"A","price":1}"#, "no JSON"], 1)]).await;
    let failed = failed.expect_err("the second cannot be read");
    assert_eq!(failed.streams_at_fault().collect::<Vec<_>>(), [STREAM]);
    assert!(producer.is_usable(), "{failed}");

    let payloads = [r#"{"symbol":"A","price":1.5}"#, r#"{"symbol":"A","price":null}"#, r#"{"symbol":"ü","price":2}"#];
    let committed = transact(&mut producer, vec![batch(&target, &payloads, 1)]).await.expect("written");
    assert_eq!((committed.records, committed.unwritten[0].1.filtered), (2, 1));
    let seen = read_committed(&target.topic);
    let texts = seen.iter().map(|record| {
        let key = record.key.as_deref().map(String::from_utf8_lossy);
        (key.unwrap_or_default().into_owned(), String::from_utf8_lossy(&record.payload).into_owned())
    });
    assert_eq!(texts.collect::<Vec<_>>(), [("A".to_owned(), "1.5".to_owned()), ("ü".to_owned(), "2".to_owned())]);
    assert_eq!(seen[0].headers, [("venue".to_owned(), b"test".to_vec())]);
    let accounts = |at: usize| seen[at].stamp.map(|stamp| (stamp.sequence, stamp.accounts_from));
    assert_eq!((accounts(0), accounts(1)), (Some((1, 1)), Some((3, 2))), "the one between was filtered");
}

#[tokio::test]
async fn a_takeover_reads_dead_letters_with_the_rest() {
    let own = topic_with("letters", &[("max.message.bytes", "1000000")]).await.expect("a topic");
    let target = Target { others: [unique("dead")].into(), by_key: true, ..own };
    let warm = FencedProducer::warm(&options(), &unique("writer"), std::slice::from_ref(&target)).expect("warm");
    let mut producer = warm.open(vec![target.clone()]).await.expect("open");
    let payloads = [r#"{"symbol":"A","price":1}"#, "no JSON", r#"{"symbol":"B","price":2}"#];
    let committed = transact(&mut producer, vec![batch(&target, &payloads, 1)]).await.expect("written");
    assert_eq!((committed.unwritten[0].1.failed, committed.next_offsets[0].1.len()), (1, 2), "{committed:?}");
    let letters = read_committed(&target.others[0]);
    assert_eq!(letters.iter().map(|letter| &letter.payload[..]).collect::<Vec<_>>(), [b"no JSON"]);
    assert!(letters[0].headers.iter().any(|(name, value)| name.ends_with(".stage") && value == b"VALUE_CONVERTER"));

    let reader = TailReader::warm(&options(), std::slice::from_ref(&target)).expect("a reader");
    let ends = reader.end_offsets(vec![target.clone()]).await.remove(0).expect("ends");
    assert_eq!(ends.len(), 3, "one partition of its own, and those of the group: {ends:?}");
    let sequences = |tail: Result<twinfeed_node::kafka::Tail, _>| {
        let tail: Result<_, twinfeed_node::kafka::Error> = tail;
        tail.expect("a tail").records.iter().map(|record| record.sequence).collect::<Vec<_>>()
    };
    assert_eq!(sequences(read_last(&reader, vec![target.clone()], 10).await.remove(0)), [1, 2, 3]);
    assert_eq!(sequences(read_last(&reader, vec![target.clone()], 2).await.remove(0)), [2, 3], "the last ones");
    let from = ends.iter().map(|(named, _)| (*named, 0)).collect();
    assert_eq!(sequences(read_tails(&reader, vec![(target, from)]).await.remove(0)), [1, 2, 3]);
}

#[tokio::test]
async fn a_transaction_across_midnight_goes_to_two_topics_and_a_takeover_reads_both() {
    let target = Target { dated: Some(Arc::default()), ..topic_with("dated", &[]).await.expect("a topic") };
    let warm = FencedProducer::warm(&options(), &unique("writer"), std::slice::from_ref(&target)).expect("warm");
    let mut producer = warm.open(vec![target.clone()]).await.expect("open");
    let mut batch = batch_by(DAILY, &target, &["a", "b", "c"], 1);
    for (record, at_ns) in Arc::make_mut(&mut batch.records).iter_mut().zip([DAY_NS - 1, DAY_NS, DAY_NS - 1]) {
        record.received_at_ns = at_ns;
    }
    let acked = transact(&mut producer, vec![batch]).await.expect("written").next_offsets.remove(0).1;
    let days = [1, 2, 3].map(|day| format!("{}-1970010{day}", target.topic));
    assert_eq!([0, 1].map(|day| read_committed(&days[day]).len()), [2, 1]);
    assert_eq!(Vec::from_iter(existing_topics(&options(), days.clone().into()).await.expect("metadata")), days[..2]);

    let target = Target { dated: Some(Arc::new(days.into())), ..target };
    let reader = TailReader::warm(&options(), std::slice::from_ref(&target)).expect("a reader");
    let from = acked.iter().map(|(named, _)| (*named, 0)).collect();
    for mut tails in
        [read_last(&reader, vec![target.clone()], 10).await, read_tails(&reader, vec![(target, from)]).await]
    {
        assert!(tails.remove(0).expect("a tail").records.iter().map(|record| record.sequence).eq(1..=3));
    }
}

#[test]
fn the_new_topics_of_one_write_are_created_together() {
    const TOPICS: u64 = 60;
    let (proxy, _broker, options) = proxied();
    let target = Target { dated: Some(Arc::default()), ..Target::new("daily", STREAM) };
    let mut batch = batch_by(DAILY, &target, &["a"; TOPICS as usize], 1);
    for (record, day) in Arc::make_mut(&mut batch.records).iter_mut().zip(0..) {
        record.received_at_ns = day * DAY_NS;
    }
    let requests = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        ensure_topic(&options, &target.topic, &creation(true)).await.expect("a topic");
        let warm = FencedProducer::warm(&options, "writer", std::slice::from_ref(&target)).expect("warm");
        let mut producer = warm.open(vec![target.clone()]).await.expect("open");
        let before = proxy.seen(Api::Metadata);
        let committed = transact(&mut producer, vec![batch]).await.expect("written");
        assert_eq!(committed.next_offsets[0].1.len() as u64, TOPICS);
        proxy.seen(Api::Metadata) - before
    });
    // A topic that is created alone takes about six requests.
    assert!(requests < 2 * TOPICS, "{requests} metadata requests");
}
