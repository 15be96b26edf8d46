//! Becoming the writer of some topics: the takeover sequence (docs/adr/0001), in its exact order.
//!
//! 1. `init_transactions`: from here on every earlier producer of this `transactional.id` is fenced, and its open
//!    transaction is either committed or aborted with its markers written. (A marker that Kafka has forgotten leaves records
//!    open that the tail does not show; the first write undoes them before it commits: `kafka::markers`.)
//! 2. Only then the linearizable check that the assignment still holds. Kafka fences by "last init wins", not by
//!    "highest epoch wins". Suppose an old owner N1 (epoch 1) could commit after N2 (epoch 2 > 1) had: then N1's init
//!    came after N2's init, hence after epoch 2 was committed in Raft, and N1's check, which comes after N1's init, sees
//!    epoch 2 and fails. With the check before the init this argument breaks.
//! 3. Only then the tails of the topics, `read_committed`: after step 1 nobody else can add to them, so they are complete.
//!
//! Should they hold an epoch that has not begun yet, somebody has done all this since step 2, which is then asked again. If it still holds,
//! the cluster has forgotten that epoch, and the stream says so.
//!
//! A pause between 2 and the first produce is harmless: whoever became the owner meanwhile did its own step 1.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use twinfeed_writer::{OpenError, Opened as Facts, Plan};

use super::{
    failure,
    options::Options,
    tails::{self, Asked, Looked, Tails},
};
use crate::{
    faults::{self, Bug, Point},
    kafka,
    model::ids::{Epoch, WriterId},
    supervise::TaskKind,
    telemetry::traces::Span,
};

/// Why the assignment could not be confirmed; the text says what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfirmError(pub String);

/// Linearizable: is this node still the owner of this writer at this epoch?
pub type Confirm =
    Arc<dyn Fn(WriterId, Epoch) -> Pin<Box<dyn Future<Output = Result<bool, ConfirmError>> + Send>> + Send + Sync>;

/// Bounds a whole opening; what hangs longer is tried again from the start.
const OPENING_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer that may write, and what the writer has to know of it.
pub(super) struct Opened {
    pub(super) producer: kafka::FencedProducer,
    pub(super) tails: Tails,
    pub(super) facts: Facts,
}

/// Why the writer may not write now.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the assignment has moved on: epoch {0} is not this node's any more")]
    NotOwner(Epoch),
    #[error("the assignment could not be confirmed: {0}")]
    Unconfirmed(#[source] ConfirmError),
    #[error(transparent)]
    Kafka(#[from] kafka::Error),
    #[error("opening the producer took longer than {} s; it is tried again", OPENING_TIMEOUT.as_secs())]
    TimedOut,
}

impl Error {
    /// As a span says it.
    fn word(&self) -> &'static str {
        match self {
            Self::NotOwner(_) => "not_owner",
            Self::Unconfirmed(_) => "unconfirmed",
            Self::Kafka(_) => "kafka",
            Self::TimedOut => "timeout",
        }
    }

    /// As the writer understands it.
    pub(super) fn into_writers(self) -> OpenError {
        match self {
            Self::NotOwner(_) => OpenError::NotOwner,
            Self::Kafka(error) => OpenError::Kafka(failure::of(&error)),
            other @ (Self::Unconfirmed(_) | Self::TimedOut) => OpenError::Unconfirmed(other.to_string()),
        }
    }
}

/// Pre-connected clients of a standby: nothing initialised, nobody fenced.
pub(super) struct Warm {
    pub(super) producer: kafka::Warm,
    pub(super) tails: Tails,
}

impl Warm {
    /// Connects in the background; an unreachable Kafka shows when the producer is opened.
    pub(super) fn connect(options: &Options, targets: Vec<kafka::Target>) -> Result<Self, kafka::Error> {
        let producer = kafka::FencedProducer::warm(&options.kafka, &options.transactional_id, &targets)?;
        Ok(Self { producer, tails: Tails::connect(&options.kafka, targets)? })
    }

    /// Streams have come or gone.
    pub(super) fn aim(&self, targets: Vec<kafka::Target>) {
        self.producer.aim(targets.clone());
        self.tails.aim(targets);
    }

    /// Whether the producer reached Kafka when it was last tried.
    pub(super) fn is_connected(&self) -> bool {
        self.producer.is_connected()
    }
}

/// Starts the takeover sequence; it ends when the future is dropped. It is a task of its own: as a part of the writer's it would wait behind
/// all feeds of the node with each of its steps.
pub(super) fn start(
    options: Options,
    plan: Plan,
    streams: Vec<Asked>,
    warm: Option<Warm>,
) -> impl Future<Output = Result<Opened, Error>> {
    let (mut tell, told) = oneshot::channel();
    options.spawner.clone().spawn(TaskKind::Opening, format!("opening of {}", options.id), |_| async move {
        tokio::select! {
            // First, so that whoever has been let go of fences nobody any more.
            biased;
            () = tell.closed() => {}
            opened = open(options, plan, streams, warm) => drop(tell.send(opened)),
        }
        Ok(())
    });
    async { told.await.unwrap_or(Err(Error::Kafka(kafka::Error::Closed))) }
}

async fn open(options: Options, plan: Plan, streams: Vec<Asked>, warm: Option<Warm>) -> Result<Opened, Error> {
    let span = Span::opening(&options.id, plan.epoch.0, streams.len(), plan.ask_first);
    let opened = tokio::time::timeout(OPENING_TIMEOUT, sequence(&options, &plan, streams, warm, &span));
    let opened = opened.await.unwrap_or(Err(Error::TimedOut));
    span.end(opened.as_ref().err().map(Error::word));
    opened
}

async fn sequence(
    options: &Options,
    plan: &Plan,
    streams: Vec<Asked>,
    warm: Option<Warm>,
    span: &Span,
) -> Result<Opened, Error> {
    let confirm = || (options.confirm)(options.id.clone(), plan.epoch);
    let checked_before = faults::bug(Bug::CheckBeforeInit);
    if plan.ask_first || checked_before {
        holds(confirm().await, plan.epoch)?;
    }
    let place =
        options.openings.acquire(if plan.ask_first { kafka::Cause::Reopening } else { kafka::Cause::Takeover }).await;
    let streams = tails::create(&options.kafka, streams).await;
    let targets: Vec<_> = streams.0.iter().map(|stream| stream.target.clone()).collect();
    let Warm { producer, tails } = match warm {
        Some(warm) => warm,
        None => Warm::connect(options, targets.clone())?,
    };
    faults::pass(Point::OpeningBeforeInit).await;
    let began = Instant::now();
    let step = span.step("fence");
    let producer = producer.open(targets).await?;
    step.end(None);
    let fenced = Instant::now();
    // Not while the tails are read: that may wait for transactions which only another opening ends.
    drop(place);
    faults::pass(Point::OpeningAfterInit).await;
    let step = span.step("confirm");
    if !checked_before {
        holds(confirm().await, plan.epoch)?;
    }
    step.end(None);
    faults::pass(Point::OpeningAfterCheck).await;
    let confirmed = Instant::now();
    let step = span.step("tails");
    let Looked { facts, is_outrun } = tails.look(&options.kafka, streams).await;
    step.end(facts.streams.iter().any(|(_, found)| found.is_err()).then_some("kafka"));
    if is_outrun {
        holds(confirm().await, plan.epoch)?;
    }
    faults::pass(Point::OpeningAfterTail).await;
    tracing::info!(
        writer = %options.id, epoch = %plan.epoch, streams = facts.streams.len(), fence = ?fenced - began,
        confirm = ?confirmed - fenced, tails = ?confirmed.elapsed(), "writer.opened"
    );
    Ok(Opened { producer, tails, facts })
}

/// Whoever gets the error drops its producer.
fn holds(confirmed: Result<bool, ConfirmError>, epoch: Epoch) -> Result<(), Error> {
    match confirmed {
        Ok(true) => Ok(()),
        Ok(false) => Err(Error::NotOwner(epoch)),
        Err(error) => Err(Error::Unconfirmed(error)),
    }
}
