//! The cheap handle of a running writer, and how one is made.

use std::future::Future;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    Role,
    actor::Actor,
    options::{Options, StreamOptions},
};
use crate::{kafka, model::ids::StreamId, relay_session::Offer};

/// Commands and relay sessions waiting for the actor.
const COMMANDS_MAX: usize = 64;

/// What a writer is told, in order.
pub(super) enum Command {
    Assume(Role),
    Join(Box<StreamOptions>),
    Resumes { stream: StreamId, since_ms: u64 },
    Resubscribes(StreamId),
    Configure(Box<StreamOptions>),
    Convert(Box<StreamOptions>),
    Leave(StreamId),
    Reach(Box<kafka::Options>),
}

/// The cheap handle of a running writer. One that has ended ignores everything; the worker sees the end by itself.
#[derive(Clone)]
pub struct WriterHandle {
    commands: mpsc::Sender<Command>,
    offers: mpsc::Sender<Offer>,
    cancel: CancellationToken,
}

impl WriterHandle {
    /// Gives the writer another role.
    pub async fn assume(&self, role: Role) {
        self.tell(Command::Assume(role)).await;
    }

    /// A stream belongs to the writer from here on. One of the same id that is leaving is waited for.
    pub async fn join(&self, stream: StreamOptions) {
        self.tell(Command::Join(Box::new(stream))).await;
    }

    /// The stream that joined last under this id may have been read before, from `since_ms` (milliseconds since 1970) on.
    pub async fn resumes(&self, stream: StreamId, since_ms: u64) {
        self.tell(Command::Resumes { stream, since_ms }).await;
    }

    /// The stream's standby changes its subscription messages, and this owner will follow.
    pub async fn resubscribes(&self, stream: StreamId) {
        self.tell(Command::Resubscribes(stream)).await;
    }

    /// A stream goes on under these, with a new connection.
    pub async fn configure(&self, stream: StreamOptions) {
        self.tell(Command::Configure(Box::new(stream))).await;
    }

    /// The same where only its recipe or its topic changes: the connection stays.
    pub async fn convert(&self, stream: StreamOptions) {
        self.tell(Command::Convert(Box::new(stream))).await;
    }

    /// A stream belongs to the writer no more; an owner commits what it has of it.
    pub async fn leave(&self, stream: StreamId) {
        self.tell(Command::Leave(stream)).await;
    }

    /// Kafka is reached in another way from here on; what is under way is finished first.
    pub async fn reach(&self, kafka: kafka::Options) {
        self.tell(Command::Reach(Box::new(kafka))).await;
    }

    async fn tell(&self, command: Command) {
        let _ = self.commands.send(command).await;
    }

    /// Where relay sessions are offered.
    pub fn offers(&self) -> mpsc::Sender<Offer> {
        self.offers.clone()
    }

    /// Asks the writer to drain and end; its task ends within seconds.
    pub fn stop(&self) {
        self.cancel.cancel();
    }
}

/// Makes a writer; the returned future is its life and belongs into a supervised task. Role and first streams come together: a writer
/// without a role keeps nothing of what its feeds bring, and a feed may speak before the next command has come.
pub fn start(
    options: Options,
    role: Role,
    streams: Vec<StreamOptions>,
) -> (WriterHandle, impl Future<Output = ()> + Send) {
    let (commands_in, commands) = mpsc::channel(COMMANDS_MAX);
    let (offers_in, offers) = mpsc::channel(COMMANDS_MAX);
    let cancel = CancellationToken::new();
    let actor = Actor::new(options, role, (commands, offers), cancel.clone());
    (WriterHandle { commands: commands_in, offers: offers_in, cancel }, actor.run(streams))
}
