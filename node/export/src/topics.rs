//! Reads ranges of offsets. Whatever could skip a record is an error. Everything here blocks.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, ResourceSpecifier},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode},
    message::BorrowedMessage,
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use twinfeed_kafka::kafka::{
    Options, last_header,
    record::{HEADER_KEY, Stamp, complete_through_ms},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Longer than a broker needs to abort an abandoned transaction, or to elect a leader.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
/// This many offsets are read to see when the records at some place were received.
const SAMPLE_OFFSETS: i64 = 64;
/// A node whose clock is ahead notices that within this time, so a longer run of records has true times.
const RUN_MS: u64 = 60_000;

/// Offsets by topic and partition.
pub(super) type Offsets = BTreeMap<(String, i32), i64>;

pub(super) struct Topics {
    pub(super) options: Options,
    pub(super) stop: CancellationToken,
    consumer: BaseConsumer,
}

impl Topics {
    pub(super) fn open(options: Options, stop: CancellationToken) -> Result<Self> {
        Ok(Self { consumer: consumer(&options, &[])?, options, stop })
    }

    /// Returns a further reader, which mostly waits at the ends of its partitions.
    pub(super) fn for_following(&self) -> Result<Self> {
        let consumer = consumer(&self.options, &[("fetch.wait.max.ms", "100"), ("enable.partition.eof", "false")])?;
        Ok(Self { consumer, options: self.options.clone(), stop: self.stop.clone() })
    }

    pub(super) fn check_stop(&self) -> Result<()> {
        ensure!(!self.stop.is_cancelled(), "the export was interrupted");
        Ok(())
    }

    pub(super) fn sleep(&self, length: Duration) -> Result<()> {
        std::thread::sleep(length);
        self.check_stop()
    }

    /// Returns the first offsets of all partitions of the wanted topics.
    pub(super) fn starts(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Offsets> {
        let metadata = self.consumer.fetch_metadata(None, REQUEST_TIMEOUT);
        let metadata = metadata.with_context(|| {
            format!("Kafka at {} does not answer; check --bootstrap and the login", self.options.bootstrap)
        })?;
        let mut partitions = Offsets::new();
        for topic in metadata.topics().iter().filter(|topic| is_wanted(topic.name())) {
            partitions.extend(topic.partitions().iter().map(|it| ((topic.name().to_owned(), it.id()), 0)));
        }
        self.look_up(&self.consumer, &partitions, Offset::Beginning)
    }

    /// Returns the offsets up to which these partitions can be read now.
    pub(super) fn ends(&self, partitions: &Offsets) -> Result<Offsets> {
        self.look_up(&self.consumer, partitions, Offset::End)
    }

    /// Returns offsets beyond all that is committed now. Another producer's open transaction may hide such records for a while.
    pub(super) fn settled_ends(&self, partitions: &Offsets) -> Result<Offsets> {
        let uncommitted = consumer(&self.options, &[("isolation.level", "read_uncommitted")])?;
        let ends = self.look_up(&uncommitted, partitions, Offset::End)?;
        let began = Instant::now();
        while self.ends(partitions)?.iter().any(|(partition, stable)| Some(stable) < ends.get(partition)) {
            let hint = "identify it with kafka-transactions.sh find-hanging";
            ensure!(began.elapsed() < SILENCE_MAX, "an open transaction hides the end of a partition; {hint}");
            self.sleep(POLL)?;
        }
        Ok(ends)
    }

    /// Returns offsets before which all records were received before this time.
    pub(super) fn received_since(&self, starts: &Offsets, at_ms: u64) -> Result<Offsets> {
        let mut offsets = self.ends(starts)?;
        offsets.extend(self.look_up(&self.consumer, starts, Offset::Offset(at_ms.cast_signed()))?);
        // A record's timestamp may be an event time from long before it was received.
        let mut doubtful = offsets.clone();
        let mut step = SAMPLE_OFFSETS;
        let back = |offsets: &Offsets, by: i64| -> Offsets {
            offsets.iter().map(|(it, offset)| (it.clone(), (offset - by).max(starts[it]))).collect()
        };
        while !doubtful.is_empty() {
            let mut last_ms = BTreeMap::new();
            self.read(&back(&doubtful, SAMPLE_OFFSETS), &doubtful, |message| {
                let partition = (message.topic().to_owned(), message.partition());
                last_ms.extend(stamp_of(message).map(|(stamp, _)| (partition, stamp.received_at_ns / 1_000_000)));
                Ok(())
            })?;
            doubtful.retain(|it, offset| *offset > starts[it] && last_ms.get(it).is_none_or(|ms| *ms >= at_ms));
            doubtful = back(&doubtful, step);
            offsets.extend(doubtful.clone());
            step *= 2;
        }
        Ok(offsets)
    }

    /// Returns offsets, at most `ends`, from which all records were written after this time.
    pub(super) fn written_after(&self, ends: &Offsets, at_ms: u64, now_ms: u64) -> Result<Offsets> {
        let mut offsets = ends.clone();
        if at_ms.saturating_add(RUN_MS) > now_ms {
            return Ok(offsets);
        }
        // The time and the offset of the first record of each partition's present run.
        let mut runs = BTreeMap::new();
        self.read_while(&self.look_up(&self.consumer, ends, Offset::Offset(at_ms.cast_signed()))?, ends, |message| {
            let written_ms = match stamp_of(message) {
                Some((stamp, _)) if stamp.subscription == 0 => return Ok(true),
                Some((stamp, header)) => complete_through_ms(header).unwrap_or(stamp.received_at_ns / 1_000_000),
                None => message.timestamp().to_millis().map_or(0, |ms| ms.max(0).unsigned_abs()),
            };
            let partition = (message.topic().to_owned(), message.partition());
            if written_ms < at_ms {
                runs.remove(&partition);
                return Ok(true);
            }
            let (first_ms, first) = *runs.entry(partition.clone()).or_insert((written_ms, message.offset()));
            let is_proven = written_ms >= first_ms + RUN_MS;
            offsets.extend(is_proven.then_some((partition, first)));
            Ok(!is_proven)
        })?;
        Ok(offsets)
    }

    /// Returns when the oldest record of these partitions was received, if Kafka has removed earlier records.
    pub(super) fn oldest_ms(&self, starts: &Offsets, now_ms: u64) -> Result<Option<u64>> {
        if starts.values().all(|start| *start == 0) {
            return Ok(None);
        }
        let mut oldest_ms = now_ms;
        self.read_while(starts, &self.ends(starts)?, |message| {
            let live = stamp_of(message).filter(|(stamp, _)| stamp.subscription != 0);
            oldest_ms = live.map_or(oldest_ms, |(stamp, _)| oldest_ms.min(stamp.received_at_ns / 1_000_000));
            Ok(live.is_none())
        })?;
        Ok(Some(oldest_ms))
    }

    /// Returns some numeric settings of each topic that this client may describe.
    pub(super) fn settings<const N: usize>(&self, topics: &[&str], keys: [&str; N]) -> Vec<[Option<i64>; N]> {
        let Ok(admin) = self.options.for_reader().create::<AdminClient<DefaultClientContext>>() else {
            return Vec::new();
        };
        let resources = Vec::from_iter(topics.iter().map(|topic| ResourceSpecifier::Topic(topic)));
        let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT));
        let described = Handle::current().block_on(admin.describe_configs(&resources, &options)).unwrap_or_default();
        described.into_iter().flatten().map(|it| keys.map(|key| it.get(key)?.value.as_ref()?.parse().ok())).collect()
    }

    /// A partition without a record at or after a time is left out.
    fn look_up(&self, consumer: &BaseConsumer, partitions: &Offsets, wanted: Offset) -> Result<Offsets> {
        let attempt = || {
            let mut offsets = Offsets::new();
            for found in consumer.offsets_for_times(list(partitions, |_| wanted)?, REQUEST_TIMEOUT)?.elements() {
                found.error()?;
                match (found.offset(), wanted) {
                    (Offset::Offset(offset), _) => {
                        offsets.insert((found.topic().to_owned(), found.partition()), offset);
                    }
                    (Offset::End, Offset::Offset(_)) => {}
                    _ => bail!("topic {} has no leader", found.topic()),
                }
            }
            Ok(offsets)
        };
        let began = Instant::now();
        while !partitions.is_empty() {
            match attempt() {
                Err(_) if began.elapsed() < REQUEST_TIMEOUT => self.sleep(POLL)?,
                result => return result.context("Kafka does not say where the partitions begin and end"),
            }
        }
        Ok(Offsets::new())
    }

    /// Passes the committed records between these offsets to `visit`. Each partition keeps its order.
    pub(super) fn read(
        &self,
        starts: &Offsets,
        ends: &Offsets,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<()>,
    ) -> Result<()> {
        self.read_while(starts, ends, |message| visit(message).map(|()| true))
    }

    /// Like [`Self::read`], but leaves a partition when `visit` returns false.
    fn read_while(
        &self,
        starts: &Offsets,
        ends: &Offsets,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<bool>,
    ) -> Result<()> {
        let ranges: Vec<_> = starts.iter().filter(|(partition, start)| ends.get(*partition) > Some(*start)).collect();
        // A read that has failed has left its partitions assigned.
        self.consumer.incremental_unassign(&self.consumer.assignment()?)?;
        // The event for the end of a partition does not name its topic.
        for ranges in ranges.chunk_by(|(one, _), (other, _)| one.0 == other.0) {
            let topic = &ranges[0].0.0;
            let mut unread: BTreeMap<i32, i64> = ranges.iter().map(|(it, _)| (it.1, ends[*it])).collect();
            self.assign(&ranges.iter().map(|(it, start)| ((*it).clone(), **start)).collect())?;
            let mut silent_since = None;
            while !unread.is_empty() {
                let (partition, next) = match self.poll(POLL).with_context(|| format!("cannot read topic {topic}"))? {
                    Polled::Record(message) if unread.get(&message.partition()) > Some(&message.offset()) => {
                        (message.partition(), if visit(&message)? { message.offset() + 1 } else { i64::MAX })
                    }
                    Polled::Record(message) => (message.partition(), i64::MAX),
                    Polled::End(partition) => (partition, i64::MAX),
                    Polled::Nothing => {
                        let silence = silent_since.get_or_insert_with(Instant::now).elapsed();
                        ensure!(silence < SILENCE_MAX, "Kafka has stopped returning the records of topic {topic}");
                        continue;
                    }
                };
                silent_since = None;
                if unread.get(&partition).is_some_and(|end| next >= *end) {
                    unread.remove(&partition);
                    self.consumer
                        .incremental_unassign(&list(&[((topic.clone(), partition), 0)].into(), Offset::Offset)?)?;
                }
            }
        }
        Ok(())
    }

    /// Begins to read these partitions too.
    pub(super) fn assign(&self, starts: &Offsets) -> Result<()> {
        Ok(self.consumer.incremental_assign(&list(starts, Offset::Offset)?)?)
    }

    pub(super) fn poll(&self, wait: Duration) -> Result<Polled<'_>> {
        use RDKafkaErrorCode as Code;
        self.check_stop()?;
        match self.consumer.poll(wait) {
            None => Ok(Polled::Nothing),
            Some(Ok(message)) => Ok(Polled::Record(message)),
            Some(Err(KafkaError::PartitionEOF(partition))) => Ok(Polled::End(partition)),
            Some(Err(error)) => match error.rdkafka_error_code() {
                // librdkafka tries again after these, and no group is joined.
                Some(
                    Code::BrokerTransportFailure
                    | Code::AllBrokersDown
                    | Code::Resolve
                    | Code::OperationTimedOut
                    | Code::NotLeaderForPartition
                    | Code::LeaderNotAvailable
                    | Code::GroupAuthorizationFailed,
                ) => Ok(Polled::Nothing),
                Some(Code::AutoOffsetReset) => bail!(Removed),
                _ => Err(error.into()),
            },
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("Kafka has removed records before they could be read")]
pub(super) struct Removed;

pub(super) enum Polled<'a> {
    Record(BorrowedMessage<'a>),
    End(i32),
    Nothing,
}

/// Returns a record's header `tf`, decoded and as bytes.
pub(super) fn stamp_of<'a>(message: &'a BorrowedMessage<'_>) -> Option<(Stamp, &'a [u8])> {
    let header = last_header(message, HEADER_KEY)?;
    Some((Stamp::decode(header)?, header))
}

fn consumer(options: &Options, settings: &[(&str, &str)]) -> Result<BaseConsumer> {
    let mut config = options.for_reader();
    let own = [
        ("group.id", "twinfeed.export"),
        ("auto.offset.reset", "error"),
        ("fetch.message.max.bytes", "1048576"),
        // This counts compressed bytes.
        ("fetch.max.bytes", "4194304"),
        ("message.max.bytes", "4194304"),
        ("queued.max.messages.kbytes", "8192"),
    ];
    config.extend(own.iter().chain(settings).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    config.create().map_err(|error| match error {
        // Its text repeats the value, which may be a password.
        KafkaError::ClientConfig(_, _, key, _) => anyhow!("the setting {key} has an invalid value"),
        error => error.into(),
    })
}

fn list(offsets: &Offsets, offset_of: impl Fn(i64) -> Offset) -> Result<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for ((topic, partition), offset) in offsets {
        list.add_partition_offset(topic, *partition, offset_of(*offset))?;
    }
    Ok(list)
}
