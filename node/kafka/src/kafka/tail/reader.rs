//! The handle of a tail reader, and the thread behind it.

use std::{
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use super::{
    found::{StreamTail, Tail},
    reading::{PartitionReader, SearchDepth},
};
use crate::{
    kafka::{
        error::{Error, rejected},
        lookup_schedule::LookupSchedule,
        metadata::MetadataClient,
        options::Options,
        partition::partitions_of,
    },
    records::Target,
};

const CONNECT_MS_MAX: u64 = 1_000;

/// One result per stream, in request order.
type Reply<T> = oneshot::Sender<Vec<Result<T, Error>>>;

enum Command {
    SetTargets(Vec<Target>),
    Read(Vec<(Target, Vec<(i32, i64)>)>, Reply<StreamTail>),
    ReadLast { of: Vec<Target>, records: usize, depth: SearchDepth, reply: Reply<StreamTail> },
    EndOffsets(Vec<Target>, Reply<Vec<(i32, i64)>>),
    Probe(oneshot::Sender<bool>),
}

/// A connected consumer that belongs to no group. Dropping it closes the consumer on its own thread. If connections need
/// a login, it uses the node's shared consumers instead.
///
/// Every stream gets its own result: one whose topic is missing, or hidden by another producer's transaction, delays
/// the others only briefly.
#[derive(Debug)]
pub struct TailReader {
    commands: Sender<Command>,
}

impl TailReader {
    /// Creates the consumer and connects it in the background. Fails only on bad options.
    pub fn warm(options: &Options, targets: &[Target]) -> Result<Self, Error> {
        options.check()?;
        let own = (!options.connection().is_secured()).then(|| options.reader()).transpose()?;
        let reader = ConsumerSource { options: options.clone(), own };
        let (commands, inbox) = mpsc::channel();
        let targets = targets.to_vec();
        thread::Builder::new()
            .name("kafka-tail".to_owned())
            .spawn(move || run(&reader, targets, &inbox))
            .map_err(|e| rejected("to start a reader thread", e.to_string()))?;
        Ok(Self { commands })
    }

    /// Updates the targets to stay connected to, after streams were added or removed.
    pub fn set_targets(&self, targets: Vec<Target>) {
        // If the thread has ended, the next request reports it.
        let _ = self.commands.send(Command::SetTargets(targets));
    }

    /// Reads all committed records of these streams, each from its own (partition, offset) pairs to the current end of
    /// the partitions; bounded by `read_ms_max` and, per stream, by `tail_records_max`. Records of other streams are
    /// skipped. Each partition is read once, however many of the streams it holds.
    ///
    /// The result includes all of a predecessor's records only after a producer with the same transactional id has been
    /// opened: Kafka acknowledges a commit before it writes the markers, and until then the end is before those
    /// records. Records left open by a skipped marker are never read, and the new producer's first write undoes them
    /// (`markers`).
    ///
    /// Nothing can be read past any open transaction, and committed records of the predecessor may lie beyond it. So
    /// the read waits for the transactions of other streams; one that does not end fails the streams that it hides.
    pub async fn read(&self, from: Vec<(Target, Vec<(i32, i64)>)>) -> Vec<Result<Tail, Error>> {
        without_headers(self.read_with_headers(from).await)
    }

    /// Like `read`, with the records' cursors and "complete through" time.
    #[doc(hidden)]
    pub async fn read_with_headers(&self, from: Vec<(Target, Vec<(i32, i64)>)>) -> Vec<Result<StreamTail, Error>> {
        let streams = from.len();
        self.request(streams, |reply| Command::Read(from, reply)).await
    }

    /// Reads the last `records` records of each stream, or as many as exist. Searches backwards from the end, past the
    /// records of other streams, for at most 1,000,000 offsets or about 256 MiB of each partition. A timeout is an error,
    /// never a shorter result. Otherwise like `read`.
    pub async fn read_last(&self, of: Vec<Target>, records: usize) -> Vec<Result<Tail, Error>> {
        without_headers(self.read_last_with_headers(of, records).await)
    }

    /// Like `read_last`, with the records' cursors and "complete through" time.
    #[doc(hidden)]
    pub async fn read_last_with_headers(&self, of: Vec<Target>, records: usize) -> Vec<Result<StreamTail, Error>> {
        let streams = of.len();
        self.request(streams, |reply| Command::ReadLast { of, records, depth: SearchDepth::Usual, reply }).await
    }

    /// Like `read_last_with_headers`, but searches all 1,000,000 offsets before it reports that a stream has no record.
    #[doc(hidden)]
    pub async fn search_last(&self, of: Target, records: usize) -> Result<StreamTail, Error> {
        let command = |reply| Command::ReadLast { of: vec![of], records, depth: SearchDepth::UntilFound, reply };
        self.request(1, command).await.pop().unwrap_or(Err(Error::Closed))
    }

    /// Like `read_last_with_headers` for one record, but searches only the very end of the partitions.
    #[doc(hidden)]
    pub async fn read_at_end(&self, of: Vec<Target>) -> Vec<Result<StreamTail, Error>> {
        let streams = of.len();
        self.request(streams, |reply| Command::ReadLast { of, records: 1, depth: SearchDepth::AtEnd, reply }).await
    }

    /// Returns the end of each stream's partition: the offset after the last record and its marker. Like `read`, it
    /// first waits for the transactions that are open there now.
    pub async fn end_offsets(&self, of: Vec<Target>) -> Vec<Result<Vec<(i32, i64)>, Error>> {
        let streams = of.len();
        self.request(streams, |reply| Command::EndOffsets(of, reply)).await
    }

    /// Checks whether Kafka answers for at least one of this reader's targets; a missing or leaderless partition says
    /// nothing about connectivity. Returns without waiting for the result, which does not wait for open transactions. A
    /// reader that ends drops the reply.
    pub fn probe(&self) -> Result<oneshot::Receiver<bool>, Error> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Command::Probe(reply)).map_err(|_| Error::Closed)?;
        Ok(answer)
    }

    async fn request<T>(&self, streams: usize, command: impl FnOnce(Reply<T>) -> Command) -> Vec<Result<T, Error>> {
        let (reply, answer) = oneshot::channel();
        let sent = self.commands.send(command(reply));
        let answers = if sent.is_ok() { answer.await.ok() } else { None };
        answers.unwrap_or_else(|| (0..streams).map(|_| Err(Error::Closed)).collect())
    }
}

fn without_headers(tails: Vec<Result<StreamTail, Error>>) -> Vec<Result<Tail, Error>> {
    tails.into_iter().map(|found| Ok(found?.tail)).collect()
}

/// The reader's own consumer, or else the node's pool.
struct ConsumerSource {
    options: Options,
    own: Option<MetadataClient>,
}

impl ConsumerSource {
    /// `None` if the work is not urgent and every shared consumer is busy.
    fn with<R>(&self, is_urgent: bool, work: impl FnOnce(PartitionReader<'_>) -> R) -> Option<Result<R, Error>> {
        let work = |client: &MetadataClient| work(PartitionReader::new(client, &self.options));
        match &self.own {
            Some(own) => Some(Ok(work(own))),
            None => self
                .options
                .lookup()
                .and_then(|it| it.readers.with(is_urgent, || self.options.reader(), work))
                .transpose(),
        }
    }

    fn answer<T>(
        &self,
        streams: usize,
        reply: Reply<T>,
        read: impl FnOnce(PartitionReader<'_>) -> Vec<Result<T, Error>>,
    ) {
        let failed = |error: Error| (0..streams).map(|_| Err(error.clone())).collect();
        drop(reply.send(self.with(true, read).unwrap_or(Err(Error::Closed)).unwrap_or_else(failed)));
    }
}

/// Runs the reader's thread: serves commands, and stays connected in between.
fn run(source: &ConsumerSource, mut targets: Vec<Target>, inbox: &Receiver<Command>) {
    let mut schedule = LookupSchedule::new(&targets, Instant::now());
    let mut broker_partitions = Vec::new();
    let deadline = || Instant::now() + Duration::from_millis(CONNECT_MS_MAX);
    loop {
        match inbox.recv_timeout(schedule.wait(Instant::now())) {
            Ok(Command::SetTargets(new_targets)) => {
                schedule.set_targets(&new_targets, Instant::now());
                targets = new_targets;
            }
            Ok(Command::Read(from, reply)) => source.answer(from.len(), reply, |reader| reader.read(&from)),
            Ok(Command::ReadLast { of, records, depth, reply }) => {
                source.answer(of.len(), reply, |reader| reader.read_last(&of, records, depth));
            }
            Ok(Command::EndOffsets(of, reply)) => source.answer(of.len(), reply, |reader| reader.end_offsets(&of)),
            Ok(Command::Probe(reply)) => {
                let probed = source.with(true, |reader| {
                    // This is called when Kafka is slow, so query one partition per broker instead of all of them.
                    let deadline = deadline();
                    if broker_partitions.is_empty() || !reader.reaches(&broker_partitions, deadline) {
                        broker_partitions = reader.connect(&partitions_of(&targets), deadline).unwrap_or_default();
                    }
                });
                let _ = reply.send(matches!(probed, Some(Ok(()))) && !broker_partitions.is_empty());
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                let (partitions, _) = schedule.next(Instant::now());
                let met = source.with(false, |reader| reader.connect(&partitions, deadline()));
                let met = met.unwrap_or(Err(Error::Closed)).flatten();
                let is_connected = partitions.is_empty() || met.as_ref().is_ok_and(|met| !met.is_empty());
                if broker_partitions.is_empty() {
                    broker_partitions = met.unwrap_or_default();
                }
                schedule.record_lookup(partitions, is_connected, Instant::now());
            }
        }
    }
}
