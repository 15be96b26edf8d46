//! The thread behind a producer's handle, which makes librdkafka's blocking calls.

use std::{
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError, TryRecvError},
    },
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use twinfeed_writer::KafkaNotice;

use super::{
    batch::Batch,
    client::ProducerClient,
    ledger::Ledgers,
    opening::{Leaders, ProducerFactory, WarmClient, open},
    outcome::{Committed, WriteOutcome, flagged, losses},
    preparation::prepare,
};
use crate::{
    kafka::{
        blocking::spawn,
        error::{Error, WriteError},
        lookup_schedule::LookupSchedule,
        options::Options,
        partition::{KafkaPartition, partitions_of},
    },
    records::Target,
};

const CONNECT_MS_MAX: u64 = 1_000;
/// Interval for polling a running topic lookup. Just after a node starts, a lookup takes hundreds of milliseconds, and
/// an `Open` command must not wait for it.
const LOOKUP_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) enum Command {
    SetTargets(Vec<Target>),
    Open(Vec<Target>, oneshot::Sender<Result<(), Error>>),
    Write(Vec<Batch>, Ledgers, oneshot::Sender<WriteOutcome>),
}

/// A running lookup of topic leaders and size limits.
struct PendingLookup {
    partitions: Vec<KafkaPartition>,
    answer: Receiver<Leaders>,
}

impl PendingLookup {
    fn at(partitions: Vec<KafkaPartition>, options: &Options, within: Duration) -> Self {
        let (sender, answer) = mpsc::channel();
        let options = options.clone();
        let asked = partitions.clone();
        // If the thread cannot start, the sender is dropped and `answer` returns `Closed`.
        spawn("kafka-look", move || {
            let _ = sender.send(options.topics.refresh(options.connection(), &asked, Instant::now() + within));
        });
        Self { partitions, answer }
    }

    fn answer(&self) -> Option<Leaders> {
        match self.answer.try_recv() {
            Ok(leaders) => Some(leaders),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(Error::Closed)),
        }
    }
}

/// Runs the producer's thread: warm, open, write. Ends when the handle is dropped or an outcome finishes the producer.
pub(super) fn run(
    mut factory: ProducerFactory,
    mut prepared: WarmClient,
    inbox: &Receiver<Command>,
    connected: &AtomicBool,
) {
    let Some(reply) = stay_warm(&mut factory, &mut prepared, inbox, connected) else { return };
    match open(&factory, prepared) {
        // If the caller has stopped waiting, drop the producer: nothing else would close it.
        Ok(mut client) if !reply.is_closed() => {
            client.poll_in_background();
            let cleared = client.clear(&factory.partitions()).map_err(|error| factory.explain(error));
            let is_open = cleared.is_ok();
            if reply.send(cleared).is_ok() && is_open {
                // This overlaps with the caller confirming the assignment and reading the tails.
                client.learn_leaders(&partitions_of(&factory.targets));
                serve(&factory.options, client, inbox);
            }
        }
        Ok(_) => {}
        Err(error) => drop(reply.send(Err(factory.explain(error)))),
    }
}

/// Keeps the client connected until an `Open` command arrives. Returns `None` if the handle is dropped.
fn stay_warm(
    factory: &mut ProducerFactory,
    prepared: &mut WarmClient,
    inbox: &Receiver<Command>,
    response: &AtomicBool,
) -> Option<oneshot::Sender<Result<(), Error>>> {
    let mut schedule = LookupSchedule::new(&factory.targets, Instant::now());
    let mut pending_lookup: Option<PendingLookup> = None;
    let within = Duration::from_millis(CONNECT_MS_MAX);
    loop {
        let wait = if pending_lookup.is_some() { LOOKUP_POLL_INTERVAL } else { schedule.wait(Instant::now()) };
        match inbox.recv_timeout(wait) {
            Ok(Command::Open(targets, reply)) => {
                factory.targets = targets;
                return Some(reply);
            }
            Ok(Command::SetTargets(targets)) => {
                schedule.set_targets(&targets, Instant::now());
                factory.targets = targets;
            }
            // No handle can write before it is open.
            Ok(Command::Write(_, _, reply)) => drop(reply.send(WriteOutcome::new(Err(Error::Closed.into()), false))),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {
                let Some(lookup) = pending_lookup.take() else {
                    let (partitions, all) = schedule.next(Instant::now());
                    if all {
                        prepared.forget_brokers();
                    }
                    pending_lookup = Some(PendingLookup::at(partitions, &factory.options, within));
                    continue;
                };
                let Some(leaders) = lookup.answer() else {
                    pending_lookup = Some(lookup);
                    continue;
                };
                let partitions = lookup.partitions;
                let connected = prepared.connect(factory, &partitions, leaders, within);
                let connected = connected.inspect_err(|error| tracing::debug!(%error, "producer is not warm yet"));
                response.store(connected.is_ok(), Ordering::Relaxed);
                if connected.is_err() {
                    // A failure discards `known_brokers`, and with it the known leaders of the other partitions.
                    schedule.forget();
                }
                schedule.record_lookup(partitions, connected.is_ok(), Instant::now());
            }
        }
    }
}

/// Serves writes until the handle is dropped or an outcome finishes the producer.
fn serve(options: &Options, mut client: ProducerClient, inbox: &Receiver<Command>) {
    let commit_within = Duration::from_millis(options.commit_ms_max);
    while let Ok(command) = inbox.recv() {
        // Opening consumes `WarmProducer`, so no other command can arrive.
        let Command::Write(batches, ledgers, reply) = command else { continue };
        let mut ready = match prepare(batches, &ledgers, options, &mut |topics| client.partitions(topics)) {
            Ok(ready) if !ready.batches.is_empty() => ready,
            // No transaction has begun, so the producer is still usable.
            nothing => {
                let result = nothing.map(|ready| Committed::without_records(ready.unwritten));
                drop(reply.send(WriteOutcome::new(result, true)));
                continue;
            }
        };
        let began = Instant::now();
        let written = client.write(&ready.batches, &ready.ledger_fields, commit_within);
        let mut notices = Vec::from_iter(client.take_throttled(began.elapsed()).then_some(KafkaNotice::Throttled));
        let flagged = written.as_ref().map(|written| flagged(&ready, &ledgers, written)).unwrap_or_default();
        let result = written.map(|written| {
            notices.extend(losses(&ready.batches, &written));
            notices.append(&mut ready.notices);
            let done = Committed::of(ready, written);
            Committed { recycle: done.recycle || client.is_outdated(), ..done }
        });
        let is_usable = matches!(&result, Ok(committed) if !committed.recycle);
        let unknown = |failed: &WriteError| {
            matches!(failed.error, Error::Fenced { .. } | Error::OutcomeUnknown { .. } | Error::Moved { .. })
        };
        let left_open = result.as_ref().is_err_and(|failed| !unknown(failed));
        // A caller that has stopped waiting learns the outcome from the tail, like the next owner.
        drop(reply.send(WriteOutcome { result, is_usable, notices, flagged }));
        if left_open {
            client.abandon();
        }
        if !is_usable {
            return;
        }
    }
}
