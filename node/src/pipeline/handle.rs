//! Starts a writer and provides its handle.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::relay_session::SessionOffer;
use twinfeed_kafka::kafka;
use twinfeed_model::{ids::StreamId, subscription_names::SubscriptionNames, version::LEDGER_VERSION};

use super::{
    Role,
    actor::WriterActor,
    options::{StreamDefinition, WriterOptions},
};

/// Commands and relay sessions waiting for the actor.
const COMMANDS_MAX: usize = 64;

/// A command for a writer. Commands are applied in order.
pub(super) enum WriterCommand {
    Assume(Role),
    Join(Box<StreamDefinition>),
    Resumes { stream: StreamId, since_ms: u64 },
    Resubscribes(StreamId),
    NextNames(StreamId, Arc<SubscriptionNames>),
    Configure(Box<StreamDefinition>),
    Convert(Box<StreamDefinition>),
    Leave(StreamId),
    Discard(StreamId),
    Hold { stream: StreamId, settled: Option<oneshot::Sender<()>> },
    SplitOff { stream: StreamId, new: Box<WriterActor>, reply: oneshot::Sender<Box<WriterActor>> },
    Absorb(Box<WriterActor>),
    Reach(Box<kafka::Options>),
}

/// The cluster version as this node knows it, shared by a writer's handle and its actor. It is 0 until it is set.
#[derive(Clone, Default)]
pub(super) struct ClusterVersion(Arc<AtomicU32>);

impl ClusterVersion {
    /// Returns whether records and the relay carry the ledger. Once this is true, it stays true.
    pub(super) fn has_ledger(&self) -> bool {
        // Relaxed is enough: the number guards no other data.
        self.0.load(Ordering::Relaxed) >= LEDGER_VERSION
    }
}

/// A cheap handle to a running writer. Calls are ignored once the writer has ended; the worker detects that separately.
#[derive(Clone)]
pub struct WriterHandle {
    commands: mpsc::Sender<WriterCommand>,
    offers: mpsc::Sender<SessionOffer>,
    cancel: CancellationToken,
    cluster_version: ClusterVersion,
}

impl WriterHandle {
    /// Tells the writer the cluster version, which takes effect at once and never decreases. Until then, the writer uses
    /// the formats of the lowest version.
    pub fn set_cluster_version(&self, version: u32) {
        self.cluster_version.0.fetch_max(version, Ordering::Relaxed);
    }

    /// Gives the writer another role.
    pub async fn assume(&self, role: Role) {
        self.send(WriterCommand::Assume(role)).await;
    }

    /// Adds a stream to the writer. If a stream with the same id is still leaving, the new one joins after it has left.
    pub async fn join(&self, stream: impl Into<StreamDefinition>) {
        self.send(WriterCommand::Join(Box::new(stream.into()))).await;
    }

    /// Notes that the stream that last joined under this id may have been read before, since `since_ms` (Unix time).
    pub async fn resumes(&self, stream: StreamId, since_ms: u64) {
        self.send(WriterCommand::Resumes { stream, since_ms }).await;
    }

    /// Notes that the stream's standby is changing its subscription messages, and that this owner will follow.
    pub async fn resubscribes(&self, stream: StreamId) {
        self.send(WriterCommand::Resubscribes(stream)).await;
    }

    /// Gives an owner the names in the configuration that its standby is changing to. If some are new, this implies
    /// [`Self::resubscribes`].
    pub(crate) async fn announce_names(&self, stream: StreamId, names: Arc<SubscriptionNames>) {
        self.send(WriterCommand::NextNames(stream, names)).await;
    }

    /// Applies new options to a stream and reconnects it.
    pub async fn configure(&self, stream: impl Into<StreamDefinition>) {
        self.send(WriterCommand::Configure(Box::new(stream.into()))).await;
    }

    /// Applies new options in which only the conversion or the topic differs. The connection stays open.
    pub async fn convert(&self, stream: impl Into<StreamDefinition>) {
        self.send(WriterCommand::Convert(Box::new(stream.into()))).await;
    }

    /// Removes a stream from the writer. An owner first commits the stream's pending messages.
    pub async fn leave(&self, stream: StreamId) {
        self.send(WriterCommand::Leave(stream)).await;
    }

    /// Removes a stream from the writer without writing its pending messages.
    pub(crate) async fn discard(&self, stream: StreamId) {
        self.send(WriterCommand::Discard(stream)).await;
    }

    /// Replaces the Kafka client options. Work in flight is finished first.
    pub async fn set_kafka_options(&self, kafka: kafka::Options) {
        self.send(WriterCommand::Reach(Box::new(kafka))).await;
    }

    /// Stops writing a stream. The receiver completes once nothing that was sent for it can still be committed.
    pub(crate) async fn hold(&self, stream: StreamId) -> oneshot::Receiver<()> {
        let (settled, receiver) = oneshot::channel();
        self.send(WriterCommand::Hold { stream, settled: Some(settled) }).await;
        receiver
    }

    /// Writes a held stream again.
    pub(crate) async fn release(&self, stream: StreamId) {
        self.send(WriterCommand::Hold { stream, settled: None }).await;
    }

    /// Takes a stream out of the writer, for a writer with these options and this role. `None` if this writer has ended.
    pub(crate) async fn split_off(&self, stream: StreamId, options: WriterOptions, role: Role) -> Option<SplitStream> {
        let (handle, new) = create(options, role);
        let (reply, moved) = oneshot::channel();
        handle.set_cluster_version(self.cluster_version.0.load(Ordering::Relaxed));
        self.send(WriterCommand::SplitOff { stream, new: Box::new(new), reply }).await;
        Some(SplitStream { handle, actor: moved.await.ok()? })
    }

    /// Adds a stream that has left another writer of this node, in which it had this writer's role.
    pub(crate) async fn absorb(&self, stream: SplitStream) {
        self.send(WriterCommand::Absorb(stream.actor)).await;
    }

    async fn send(&self, command: WriterCommand) {
        let _ = self.commands.send(command).await;
    }

    /// Returns the channel on which relay sessions are offered to the writer.
    pub fn offers(&self) -> mpsc::Sender<SessionOffer> {
        self.offers.clone()
    }

    /// Asks the writer to drain and end; its job ends within seconds.
    pub fn stop(&self) {
        self.cancel.cancel();
    }
}

/// A stream between two writers, with its state and its open connections.
pub(crate) struct SplitStream {
    handle: WriterHandle,
    actor: Box<WriterActor>,
}

impl SplitStream {
    /// Gives the stream a new writer, and returns that as [`start_writer`] does.
    pub(crate) fn start(self) -> (WriterHandle, impl Future<Output = ()> + Send) {
        (self.handle, self.actor.run(Vec::new()))
    }
}

/// Creates a writer. The returned future runs it and belongs in a supervised job. The role and the first streams are
/// passed together: a writer without a role discards frames, and a feed may deliver before the next command arrives.
pub(crate) fn start_writer(
    options: WriterOptions,
    role: Role,
    streams: Vec<StreamDefinition>,
) -> (WriterHandle, impl Future<Output = ()> + Send) {
    let (handle, actor) = create(options, role);
    (handle, actor.run(streams))
}

fn create(options: WriterOptions, role: Role) -> (WriterHandle, WriterActor) {
    let (commands_in, commands) = mpsc::channel(COMMANDS_MAX);
    let (offers_in, offers) = mpsc::channel(COMMANDS_MAX);
    let cancel = CancellationToken::new();
    let actor = WriterActor::new(options, role, commands, offers, cancel.clone());
    let cluster_version = actor.cluster_version.clone();
    (WriterHandle { commands: commands_in, offers: offers_in, cancel, cluster_version }, actor)
}
