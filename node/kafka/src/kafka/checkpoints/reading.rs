//! The thread that reads the checkpoint topic for all streams of a node, and the consumers that it shares with searches.
//! Everything here blocks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::ControlFlow,
    sync::{
        Mutex,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset, consumer::Consumer as _, message::BorrowedMessage};
use tokio::sync::oneshot;
use twinfeed_writer::history::{History, HistoryRecord};

use super::topic::{self, topic_name};
use crate::kafka::{
    blocking::{lock, spawn},
    error::{Error, RequestTimer, reason, rejected},
    metadata::MetadataClient,
    options::Options,
    partition::KafkaPartition,
    range::{ReadEvent, read_ranges},
    tail::read_failure,
};

/// A consumer is closed after this time without use, or at most twice as late.
const IDLE_MAX: Duration = Duration::from_secs(10);

pub(super) struct ReadRequest {
    pub(super) options: Options,
    pub(super) stream: u64,
    pub(super) reply: oneshot::Sender<Result<History, Error>>,
}

/// The consumers that are not in use, each with when it last was. A node that restarts would otherwise log in once for
/// each of its streams.
#[derive(Default)]
pub(super) struct Consumers(Mutex<Vec<(MetadataClient, Instant)>>);

impl Consumers {
    /// Calls `work` with a consumer, which is not used again after an error.
    pub(super) fn with<T>(
        &self,
        options: &Options,
        work: impl FnOnce(&MetadataClient) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let is_shared = !options.has_large_records();
        let idle = is_shared.then(|| lock(&self.0).pop()).flatten();
        let client = idle.map_or_else(|| options.reader(), |(client, _)| Ok(client))?;
        let result = work(&client);
        if is_shared && result.is_ok() {
            lock(&self.0).push((client, Instant::now()));
        } else {
            spawn("kafka-drop", move || drop(client));
        }
        result
    }

    fn close_idle(&self) {
        let idle: Vec<_> = lock(&self.0).extract_if(.., |(_, used)| used.elapsed() >= IDLE_MAX).collect();
        if !idle.is_empty() {
            spawn("kafka-drop", move || drop(idle));
        }
    }
}

/// The latest value of each key, by stream.
type Values = HashMap<u64, BTreeMap<String, Vec<u8>>>;

/// Answers requests until there can be no more. Those that have waited share one read of their partitions.
pub(super) fn run(inbox: &Receiver<ReadRequest>, consumers: &Consumers) {
    loop {
        consumers.close_idle();
        let mut requests: Vec<ReadRequest> = match inbox.recv_timeout(IDLE_MAX) {
            Ok(first) => [first].into_iter().chain(inbox.try_iter()).collect(),
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        requests.retain(|request| !request.reply.is_closed());
        let Some(first) = requests.first() else { continue };
        let results = match read(&first.options, consumers, &requests) {
            Ok(results) => results,
            Err(Error::TopicMissing { .. }) => vec![Ok(History::default()); requests.len()],
            Err(error) => vec![Err(error); requests.len()],
        };
        requests.into_iter().zip(results).for_each(|(request, result)| drop(request.reply.send(result)));
    }
}

/// Returns a result for each request. A partition without a leader fails only its own streams.
fn read(
    options: &Options,
    consumers: &Consumers,
    requests: &[ReadRequest],
) -> Result<Vec<Result<History, Error>>, Error> {
    let topic = topic_name(&options.cluster);
    let patience = Duration::from_millis(options.read_ms_max);
    let deadline = Instant::now() + patience;
    let Some(count) = topic::find(options, &topic, deadline)? else {
        return Ok(vec![Ok(History::default()); requests.len()]);
    };
    let numbers: BTreeSet<i32> = requests.iter().map(|request| topic::partition(request.stream, count)).collect();
    let partitions: Vec<_> =
        numbers.iter().map(|number| KafkaPartition { topic: topic.clone(), number: *number }).collect();
    let mut values: Values = requests.iter().map(|request| (request.stream, BTreeMap::new())).collect();
    let ends = consumers.with(options, |client| {
        // A new client would wait half a second for the leaders if it asked for offsets first.
        client.metadata(Some(&topic), deadline)?;
        let ends: BTreeMap<i32, _> =
            numbers.iter().copied().zip(client.offsets(&partitions, Offset::End, deadline)).collect();
        let ranges = ends.iter().filter_map(|(number, end)| Some((*number, 0..*end.as_ref().ok()?))).collect();
        let consumer = client.consumer();
        let mut waited = RequestTimer::now(&client.bootstrap);
        let failure = read_ranges(&consumer, &topic, ranges, |event| {
            match event {
                ReadEvent::Record(message) => {
                    keep(&mut values, message);
                    waited.since = Instant::now();
                    return ControlFlow::Continue(());
                }
                ReadEvent::Failed(error) => {
                    read_failure(&topic, &error).map_or(ControlFlow::Continue(()), ControlFlow::Break)?
                }
                ReadEvent::Waiting => {}
            }
            if waited.since.elapsed() < patience && !requests.iter().all(|request| request.reply.is_closed()) {
                return ControlFlow::Continue(());
            }
            ControlFlow::Break(
                waited.timeout_error(format!("topic {topic} cannot be read"), consumer.context().take_last_error()),
            )
        });
        failure.map_err(|error| rejected(format!("to read topic {topic}"), reason(&error)))?.map_or(Ok(ends), Err)
    })?;
    let result = |request: &ReadRequest| {
        ends[&topic::partition(request.stream, count)].clone().map(|_| history(&values[&request.stream]))
    };
    Ok(requests.iter().map(result).collect())
}

fn keep(values: &mut Values, message: &BorrowedMessage<'_>) {
    let Some((stream, key)) = message.key().and_then(topic::parse_key) else { return };
    let Some(values) = values.get_mut(&stream) else { return };
    match message.payload() {
        Some(value) => drop(values.insert(key.to_owned(), value.to_vec())),
        None => drop(values.remove(key)),
    }
}

/// Leaves out the records that it cannot parse. Like any lost record, they only make an answer less certain.
fn history(values: &BTreeMap<String, Vec<u8>>) -> History {
    let mut history = History::default();
    for (key, value) in values {
        match HistoryRecord::parse(key, value) {
            Some(Ok(record)) => history.insert(key, record),
            Some(Err(error)) => tracing::debug!(key, %error, "ignoring a record of the checkpoint topic"),
            None => {}
        }
    }
    history
}
