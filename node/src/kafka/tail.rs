//! The tail of a topic: what a writer's predecessor committed after the last acknowledgement that the new owner knows, for all
//! streams of the writer at once. `pipeline` keeps a `TailReader` warm and reads once per takeover, after its own producer is
//! open. It interprets nothing: records come back as they were stamped. `reading` does the reading, on a thread of its own.

use std::{
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use super::{
    aim::Aim,
    error::{Error, rejected},
    options::{Options, Target, partitions_of},
    reading::Reader,
};

const CONNECT_MS_MAX: u64 = 1_000;

/// A committed record of a stream that was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailRecord {
    pub epoch: u64,
    pub sequence: u64,
    pub fingerprint: u128,
    pub subscription: u64,
    pub index: u64,
    pub partition: i32,
    pub offset: i64,
}

/// What was read of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tail {
    /// In offset order, or where there are several partitions in that of epochs and sequences.
    pub records: Vec<TailRecord>,
    /// Per partition, where the next read continues.
    pub next_offsets: Vec<(i32, i64)>,
    /// Records without a header of Twinfeed, skipped.
    pub foreign: usize,
    /// Records of another cluster, skipped: two clusters write to one topic, which no fencing can see.
    pub other_cluster: usize,
    /// Records of other streams of this cluster, skipped: other connectors write to the topic too, which is as it should be.
    pub other_stream: usize,
    /// Highest epoch among `records`.
    pub epoch_max: u64,
    /// When the newest of the stream's records was read off the wire, by its writer's clock; 0 without any.
    pub received_at_ns_max: u64,
    /// The topic no longer holds all that was asked for (retention, or it was made anew): records may be missing here
    /// that were written, so that writing them again would duplicate them.
    pub truncated: bool,
}

/// One answer for each stream, in the order of the question.
type Reply<T> = oneshot::Sender<Vec<Result<T, Error>>>;

enum Command {
    Aim(Vec<Target>),
    Read(Vec<(Target, Vec<(i32, i64)>)>, Reply<Tail>),
    ReadLast(Vec<Target>, usize, Reply<Tail>),
    EndOffsets(Vec<Target>, Reply<Vec<(i32, i64)>>),
    Ask(oneshot::Sender<bool>),
}

/// A connected consumer that belongs to no group. Dropping it closes the consumer on its own thread.
///
/// Every stream has a result of its own: one whose topic is gone, or hidden by somebody's transaction, costs the others a
/// moment and no more.
#[derive(Debug)]
pub struct TailReader {
    commands: Sender<Command>,
}

impl TailReader {
    /// Makes the consumer and connects it in the background. Fails on bad options only.
    pub fn warm(options: &Options, targets: &[Target]) -> Result<Self, Error> {
        options.check()?;
        let reader = Reader::create(options)?;
        let (commands, inbox) = mpsc::channel();
        let targets = targets.to_vec();
        thread::Builder::new()
            .name("kafka-tail".to_owned())
            .spawn(move || run(reader, targets, &inbox))
            .map_err(|e| rejected("to start a reader thread", e.to_string()))?;
        Ok(Self { commands })
    }

    /// Streams have come or gone: connects to where these write from now on.
    pub fn aim(&self, targets: Vec<Target>) {
        // A thread that has ended shows with the next question.
        let _ = self.commands.send(Command::Aim(targets));
    }

    /// Reads everything of these streams that is committed, each from its own offsets (partition, offset) to the end that the
    /// partitions have at this call; bounded by `read_ms_max` and, for each stream, by `tail_records_max`. What other streams
    /// wrote is skipped. Each partition is read once, however many of the streams it holds.
    ///
    /// Complete for a predecessor's records only once a producer of the same transactional id has been opened: Kafka
    /// answers a commit before its markers are written, and until then the end lies before its records. What a forgotten
    /// marker leaves open is never read, and undone by the new producer's first write (`markers`).
    ///
    /// Nothing can be read behind an open transaction, whoever's it is: the predecessor's records may be there, committed.
    /// So it waits for those of other streams; one that does not end makes the streams behind it fail.
    pub async fn read(&self, from: Vec<(Target, Vec<(i32, i64)>)>) -> Vec<Result<Tail, Error>> {
        let streams = from.len();
        self.ask_for(streams, |reply| Command::Read(from, reply)).await
    }

    /// Reads the last `records` records of each stream, or all there are: backwards from the end, as far as the records of
    /// other streams in between make it necessary, but by no more than 1,000,000 offsets and a few seconds. Otherwise like
    /// `read`.
    pub async fn read_last(&self, of: Vec<Target>, records: usize) -> Vec<Result<Tail, Error>> {
        let streams = of.len();
        self.ask_for(streams, |reply| Command::ReadLast(of, records, reply)).await
    }

    /// Returns the end of each stream's partition, the offset after the last record and its marker, once every transaction
    /// open there now has ended, as for `read`.
    pub async fn end_offsets(&self, of: Vec<Target>) -> Vec<Result<Vec<(i32, i64)>, Error>> {
        let streams = of.len();
        self.ask_for(streams, |reply| Command::EndOffsets(of, reply)).await
    }

    /// Asks whether Kafka answers for the targets that this reader is aimed at, for one of them at least: what is gone or has
    /// no leader is nobody's connection. Does not wait for the answer, nor for open transactions; a reader that ends drops the
    /// reply.
    pub fn ask(&self) -> Result<oneshot::Receiver<bool>, Error> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Command::Ask(reply)).map_err(|_| Error::Closed)?;
        Ok(answer)
    }

    async fn ask_for<T>(&self, streams: usize, command: impl FnOnce(Reply<T>) -> Command) -> Vec<Result<T, Error>> {
        let (reply, answer) = oneshot::channel();
        let sent = self.commands.send(command(reply));
        let answers = if sent.is_ok() { answer.await.ok() } else { None };
        answers.unwrap_or_else(|| (0..streams).map(|_| Err(Error::Closed)).collect())
    }
}

/// The life of a reader: it answers, and stays connected in between.
fn run(reader: Reader, mut targets: Vec<Target>, inbox: &Receiver<Command>) {
    let mut aim = Aim::new(&targets, Instant::now());
    let mut landmarks = Vec::new();
    loop {
        match inbox.recv_timeout(aim.wait(Instant::now())) {
            Ok(Command::Aim(aimed)) => {
                aim.turn(&aimed, Instant::now());
                targets = aimed;
            }
            Ok(Command::Read(from, reply)) => drop(reply.send(reader.read(&from))),
            Ok(Command::ReadLast(of, records, reply)) => drop(reply.send(reader.read_last(&of, records))),
            Ok(Command::EndOffsets(of, reply)) => drop(reply.send(reader.end_offsets(&of))),
            Ok(Command::Ask(reply)) => {
                // Asked while Kafka is slow: a question about each partition would make it slower.
                let deadline = Instant::now() + Duration::from_millis(CONNECT_MS_MAX);
                if landmarks.is_empty() || !reader.reaches(&landmarks, deadline) {
                    landmarks = reader.connect(&partitions_of(&targets), deadline).unwrap_or_default();
                }
                let _ = reply.send(!landmarks.is_empty());
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                let (partitions, _) = aim.next(Instant::now());
                let met = reader.connect(&partitions, Instant::now() + Duration::from_millis(CONNECT_MS_MAX));
                let is_connected = partitions.is_empty() || met.as_ref().is_ok_and(|met| !met.is_empty());
                if landmarks.is_empty() {
                    landmarks = met.unwrap_or_default();
                }
                aim.looked(partitions, is_connected, Instant::now());
            }
        }
    }
}
