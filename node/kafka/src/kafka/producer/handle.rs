//! The fenced producer of one writer and all its streams: `WarmProducer` at the standby, and `FencedProducer` at the owner.
//! `pipeline` opens it after the assignment has been applied, checks the assignment again once it
//! is open (fencing is "the last init wins", not "the highest epoch wins"), and only then writes.
//!
//! It never reopens itself: an error that ends a producer is returned, and every later call returns `Closed`. It never
//! blocks the async runtime either: librdkafka's calls block, so they run on the thread of `serving`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Sender},
    },
    thread,
};

use tokio::sync::oneshot;
use twinfeed_writer::KafkaNotice;

use super::{
    batch::Batch,
    client::ProducerClient,
    ledger::Ledgers,
    opening::{ProducerFactory, WarmClient},
    outcome::{Committed, WriteOutcome},
    serving::{Command, run},
};
use crate::{
    kafka::{
        error::{Error, rejected},
        options::{Options, RECORDS_MAX},
    },
    records::Target,
};

/// A connected producer that has not fenced anything yet, as held by a standby. Dropping it closes its connections.
#[derive(Debug)]
pub struct WarmProducer {
    commands: Sender<Command>,
    /// Relaxed is enough: it guards no other data.
    connected: Arc<AtomicBool>,
}

/// The open producer of a writer. Dropping it is the same as `close`.
#[derive(Debug)]
pub struct FencedProducer {
    commands: Sender<Command>,
    /// False once an error or a recycle has ended the producer, and while a write is in flight: a caller that drops the
    /// future of a write can only learn its outcome from the tail.
    usable: bool,
    /// Only the released `take_notices` needs them here.
    pub(crate) notices: Vec<KafkaNotice>,
}

impl FencedProducer {
    /// Creates the producer and connects it in the background. Fails only on bad options; an unreachable or
    /// incomplete Kafka is reported when the producer is opened.
    pub fn warm(options: &Options, transactional_id: &str, targets: &[Target]) -> Result<WarmProducer, Error> {
        options.check()?;
        let client = ProducerClient::create(options, transactional_id, targets)?;
        let (commands, inbox) = mpsc::channel();
        let connected = Arc::new(AtomicBool::new(false));
        let thread_connected = Arc::clone(&connected);
        let transactional_id = transactional_id.to_owned();
        let targets = targets.to_vec();
        let factory = ProducerFactory { options: options.clone(), transactional_id, targets };
        let prepared = WarmClient::new(client);
        thread::Builder::new()
            .name("kafka-writer".to_owned())
            .spawn(move || run(factory, prepared, &inbox, &thread_connected))
            .map_err(|e| rejected("to start a producer thread", e.to_string()))?;
        Ok(WarmProducer { commands, connected })
    }

    /// Writes all batches in one transaction, and returns once it is committed and closed, so that nothing can undo it.
    /// At most 500,000 records, and one write at a time. An error names the streams at fault. It also ends the
    /// producer, unless the cause is a record that failed to convert or is known to be refused (docs/adr/0012).
    /// The records of the streams that have a ledger carry it in their headers.
    #[doc(hidden)]
    pub async fn transact(&mut self, mut batches: Vec<Batch>, ledgers: Ledgers) -> WriteOutcome {
        let ended = |error: Error| WriteOutcome::new(Err(error.into()), false);
        if !self.usable {
            return ended(Error::Closed);
        }
        batches.retain(|batch| !batch.records.is_empty());
        if batches.is_empty() {
            return WriteOutcome::new(Ok(Committed::without_records(Vec::new())), true);
        }
        let records: usize = batches.iter().map(|batch| batch.records.len()).sum();
        if records > RECORDS_MAX {
            let why = format!("{records} records in one write exceed the limit of {RECORDS_MAX}");
            return WriteOutcome::new(Err(rejected("a write", why).into()), true);
        }
        self.usable = false;
        let (reply, outcome) = oneshot::channel();
        if self.commands.send(Command::Write(batches, ledgers, reply)).is_err() {
            return ended(Error::Closed);
        }
        let outcome = outcome.await.unwrap_or_else(|_| {
            ended(Error::OutcomeUnknown { why: "the producer's thread ended during the write".to_owned() })
        });
        self.usable = outcome.is_usable;
        outcome
    }

    /// Returns whether the producer can write. It cannot after any Kafka error, a `recycle`, or a write whose future
    /// was dropped.
    pub fn is_usable(&self) -> bool {
        self.usable
    }

    /// Ends the producer immediately, without draining: the next owner resolves whatever was not committed. An open
    /// transaction is left to the next `init` or to the coordinator's timeout.
    pub fn close(self) {}
}

impl WarmProducer {
    /// Updates the targets to stay connected to, after streams were added or removed.
    pub fn set_targets(&self, targets: Vec<Target>) {
        // If the thread has ended, `open` reports it.
        let _ = self.commands.send(Command::SetTargets(targets));
    }

    /// Returns whether the last attempt to connect the producer succeeded.
    pub fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Relaxed)
    }

    /// Fences every earlier producer of the transactional id and ends its open transaction; bounded by `open_ms_max`.
    /// When it returns, everything the predecessor committed is visible to `read_committed`. A missing or leaderless
    /// topic fails the call only if there is no other topic; otherwise its stream gets the error from the tail or the
    /// first write.
    pub async fn open(self, targets: Vec<Target>) -> Result<FencedProducer, Error> {
        let (reply, opened) = oneshot::channel();
        self.commands.send(Command::Open(targets, reply)).map_err(|_| Error::Closed)?;
        opened.await.unwrap_or(Err(Error::Closed))?;
        Ok(FencedProducer { commands: self.commands, usable: true, notices: Vec::new() })
    }
}
