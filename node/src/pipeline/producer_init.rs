//! Producer initialisation: the takeover sequence (docs/adr/0001), whose order is essential.
//!
//! 1. `init_transactions`: from here on every earlier producer of this `transactional.id` is fenced, and its open
//!    transaction is either committed or aborted with its markers written. (If Kafka has lost a marker, records stay
//!    open that the tail does not show; the first write aborts them before it commits: docs/adr/0007.)
//! 2. Only then the linearizable check that the assignment still holds. Kafka fences by "last init wins", not by
//!    "highest epoch wins". Suppose an old owner N1 (epoch 1) could commit after N2 (epoch 2 > 1) had: then N1's init
//!    came after N2's init, hence after epoch 2 was committed in Raft, and N1's check, which comes after N1's init, sees
//!    epoch 2 and fails. With the check before the init this argument breaks.
//! 3. Only then read the topic tails, `read_committed`: after step 1 no other producer can add to them, so they are
//!    complete.
//!
//! If a tail holds an epoch that this node has not begun yet, another node may have taken over since step 2, so step 2
//! is repeated. If the assignment still holds, the cluster has lost track of that epoch, and the stream reports it.
//!
//! A pause between step 2 and the first produce is harmless: any node that became the owner meanwhile ran its own step 1.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use twinfeed_kafka::kafka;
use twinfeed_model::ids::{Epoch, WriterId};
use twinfeed_runtime::{
    faults::{self, Bug, Point},
    supervise::JobKind,
};
use twinfeed_telemetry::traces::Span;
use twinfeed_writer::{InitPlan, KafkaNotice, ProducerInitError, StreamId, TopicEvidence, TopicLookups};

use super::{
    failure,
    options::WriterOptions,
    tails::{self, LookupRequest, LookupResult, SharedTailReader},
};

/// The assignment could not be confirmed. The text includes the cause and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfirmError(pub String);

/// A linearizable check that this node still owns the writer at the given epoch.
pub type Confirm =
    Arc<dyn Fn(WriterId, Epoch) -> Pin<Box<dyn Future<Output = Result<bool, ConfirmError>> + Send>> + Send + Sync>;

/// Timeout for the whole takeover sequence, after which it is retried from the start.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer that is ready to write, with the tail reader and what it found in the topics.
pub(super) struct ReadyProducer {
    pub(super) producer: kafka::FencedProducer,
    pub(super) tails: SharedTailReader,
    pub(super) lookups: TopicLookups,
    pub(super) evidence: Vec<(StreamId, TopicEvidence)>,
    pub(super) notices: Vec<KafkaNotice>,
}

/// The reason why the takeover sequence failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TakeoverError {
    #[error("the assignment has changed: this node is no longer the owner at epoch {0}")]
    NotOwner(Epoch),
    #[error("the assignment could not be confirmed: {0}")]
    Unconfirmed(#[source] ConfirmError),
    #[error(transparent)]
    Kafka(#[from] kafka::Error),
    #[error("producer initialisation timed out after {} s", TAKEOVER_TIMEOUT.as_secs())]
    TimedOut,
}

impl TakeoverError {
    /// Returns the error label for a trace span.
    fn span_label(&self) -> &'static str {
        match self {
            Self::NotOwner(_) => "not_owner",
            Self::Unconfirmed(_) => "unconfirmed",
            Self::Kafka(_) => "kafka",
            Self::TimedOut => "timeout",
        }
    }

    /// Converts to the writer's error type.
    pub(super) fn into_open_error(self) -> ProducerInitError {
        match self {
            Self::NotOwner(_) => ProducerInitError::NotOwner,
            Self::Kafka(error) => ProducerInitError::Kafka(failure::of(&error)),
            other @ (Self::Unconfirmed(_) | Self::TimedOut) => ProducerInitError::Unconfirmed(other.to_string()),
        }
    }
}

/// A standby's pre-connected Kafka clients. Transactions are not initialised, so no producer is fenced.
pub(super) struct TakeoverClients {
    pub(super) producer: kafka::WarmProducer,
    pub(super) tails: SharedTailReader,
}

impl TakeoverClients {
    /// Connects in the background. If Kafka is unreachable, the error surfaces when the producer is initialised.
    pub(super) fn connect(options: &WriterOptions, targets: Vec<kafka::Target>) -> Result<Self, kafka::Error> {
        let producer = kafka::FencedProducer::warm(&options.kafka, &options.transactional_id, &targets)?;
        Ok(Self { producer, tails: SharedTailReader::connect(&options.kafka, targets)? })
    }

    /// Updates the targets after streams have joined or left.
    pub(super) fn set_targets(&self, targets: Vec<kafka::Target>) {
        self.producer.set_targets(targets.clone());
        self.tails.set_targets(targets);
    }

    /// Returns whether the producer's last attempt to reach Kafka succeeded.
    pub(super) fn is_connected(&self) -> bool {
        self.producer.is_connected()
    }
}

/// Starts the takeover sequence; dropping the future cancels it. It runs as a separate job, because in the writer's
/// job each of its steps would queue behind all feeds of the node.
pub(super) fn start(
    options: WriterOptions,
    plan: InitPlan,
    streams: Vec<LookupRequest>,
    warm: Option<TakeoverClients>,
) -> impl Future<Output = Result<ReadyProducer, TakeoverError>> {
    let (mut sender, reported) = oneshot::channel();
    options.spawner.clone().spawn(JobKind::Opening, format!("opening of {}", options.id), |_| async move {
        tokio::select! {
            // Checked first, so that a cancelled sequence does not go on to fence another producer.
            biased;
            () = sender.closed() => {}
            opened = open(options, plan, streams, warm) => drop(sender.send(opened)),
        }
        Ok(())
    });
    async { reported.await.unwrap_or(Err(TakeoverError::Kafka(kafka::Error::Closed))) }
}

async fn open(
    options: WriterOptions,
    plan: InitPlan,
    streams: Vec<LookupRequest>,
    warm: Option<TakeoverClients>,
) -> Result<ReadyProducer, TakeoverError> {
    let span = Span::producer_init(&options.id, plan.epoch.0, streams.len(), plan.ask_first);
    let cause = match warm {
        None if options.kafka.connection().is_secured() => kafka::InitCause::Login,
        _ if plan.ask_first => kafka::InitCause::Reopening,
        _ => kafka::InitCause::Takeover,
    };
    // Not under the timeout, which would cancel a sequence that has just got its turn.
    let permit = options.openings.acquire(cause).await;
    let opened = tokio::time::timeout(TAKEOVER_TIMEOUT, sequence(&options, &plan, streams, warm, permit, &span));
    let opened = opened.await.unwrap_or(Err(TakeoverError::TimedOut));
    span.end(opened.as_ref().err().map(TakeoverError::span_label));
    opened
}

async fn sequence(
    options: &WriterOptions,
    plan: &InitPlan,
    streams: Vec<LookupRequest>,
    warm: Option<TakeoverClients>,
    permit: kafka::InitPermit,
    span: &Span,
) -> Result<ReadyProducer, TakeoverError> {
    let confirm = || (options.confirm)(options.id.clone(), plan.epoch);
    let checked_before = faults::bug(Bug::CheckBeforeInit);
    if plan.ask_first || checked_before {
        require_owner(confirm().await, plan.epoch)?;
    }
    let prepared = tails::create(&options.kafka, streams).await;
    let targets: Vec<_> = prepared.requests.iter().map(|stream| stream.target.clone()).collect();
    let TakeoverClients { producer, tails } = match warm {
        Some(warm) => warm,
        None => TakeoverClients::connect(options, targets.clone())?,
    };
    faults::pass(Point::OpeningBeforeInit).await;
    let began = Instant::now();
    let step = span.step("fence");
    let producer = producer.open(targets).await.map_err(|error| tails::explain_failed_open(&prepared, error))?;
    step.end(None);
    let fenced = Instant::now();
    // Release the permit before reading tails: that may wait for transactions which only another initialisation ends.
    drop(permit);
    faults::pass(Point::OpeningAfterInit).await;
    let step = span.step("confirm");
    if !checked_before {
        require_owner(confirm().await, plan.epoch)?;
    }
    step.end(None);
    faults::pass(Point::OpeningAfterCheck).await;
    let confirmed = Instant::now();
    let step = span.step("tails");
    let LookupResult { lookups, is_outrun, evidence, notices } = tails.look_up(prepared).await;
    step.end(lookups.streams.iter().any(|(_, found)| found.is_err()).then_some("kafka"));
    if is_outrun {
        require_owner(confirm().await, plan.epoch)?;
    }
    faults::pass(Point::OpeningAfterTail).await;
    tracing::info!(
        writer = %options.id, epoch = %plan.epoch, streams = lookups.streams.len(), fence = ?fenced - began,
        confirm = ?confirmed - fenced, tails = ?confirmed.elapsed(), "writer.opened"
    );
    Ok(ReadyProducer { producer, tails, lookups, evidence, notices })
}

/// Fails unless the assignment was confirmed. On an error the caller drops its producer.
fn require_owner(confirmed: Result<bool, ConfirmError>, epoch: Epoch) -> Result<(), TakeoverError> {
    match confirmed {
        Ok(true) => Ok(()),
        Ok(false) => Err(TakeoverError::NotOwner(epoch)),
        Err(error) => Err(TakeoverError::Unconfirmed(error)),
    }
}
