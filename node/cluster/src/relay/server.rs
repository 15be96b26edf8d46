//! The owner's end: accepts sessions and hands them to the writer that they name.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};
use twinfeed_model::{
    ids::{Epoch, NodeId, WriterId},
    relay::StandbyMessage,
};
use twinfeed_proto::internal::{
    self as wire, Envelope, StandbyOpening, relay_service_server::RelayService, standby_message::Kind,
};
use twinfeed_runtime::{
    queue,
    supervise::{JobKind, Spawner},
};
use twinfeed_telemetry::cause;
use twinfeed_wire::ConnectionPeer;

use super::convert;
use crate::relay_session::{RelaySession, SessionOffer, StreamMessage, Weigh, direction};

/// Timeout for a session's opening message.
const OPENING_TIMEOUT: Duration = Duration::from_secs(2);

/// The writers that this node owns, and how to reach them. Maintained by the worker.
#[derive(Debug, Clone, Default)]
pub struct OwnerRegistry {
    owners: Arc<Mutex<Owners>>,
}

type Owners = HashMap<WriterId, OwnedWriter>;

/// A writer that this node owns.
#[derive(Debug, Clone)]
pub struct OwnedWriter {
    pub epoch: Epoch,
    /// The assigned standby. A change of standby does not change the epoch, so a former standby that is unaware of its
    /// removal must be recognised by its id: otherwise the two would displace each other for ever.
    pub standby: Option<NodeId>,
    /// The assigned second standby, checked in the same way.
    pub reserve: Option<NodeId>,
    pub offers: mpsc::Sender<SessionOffer>,
}

impl OwnerRegistry {
    /// Registers `writer`, so that its sessions are offered to it.
    pub fn put(&self, writer: WriterId, owned: OwnedWriter) {
        self.lock().insert(writer, owned);
    }

    /// Unregisters a writer that this node no longer owns.
    pub fn remove(&self, writer: &WriterId) {
        self.lock().remove(writer);
    }

    fn find(
        &self,
        writer: &WriterId,
        epoch: Epoch,
        node: NodeId,
        is_reserve: bool,
    ) -> Option<mpsc::Sender<SessionOffer>> {
        let owners = self.lock();
        let expected_node = |owned: &OwnedWriter| if is_reserve { owned.reserve } else { owned.standby };
        let owned = owners.get(writer).filter(|owned| owned.epoch == epoch && expected_node(owned) == Some(node))?;
        Some(owned.offers.clone())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Owners> {
        self.owners.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Checks that an envelope is addressed to this node and comes from the node that it names.
pub type EnvelopeCheck = Arc<dyn Fn(Option<&ConnectionPeer>, &Envelope) -> Result<(), Status> + Send + Sync>;

/// The gRPC service.
#[derive(Clone)]
pub struct RelayServer {
    /// Checks that a session is meant for this node of this cluster.
    pub accepts: EnvelopeCheck,
    pub registry: OwnerRegistry,
    pub spawner: Spawner,
}

type OwnerStream = std::pin::Pin<Box<dyn Stream<Item = Result<wire::OwnerMessage, Status>> + Send>>;

#[tonic::async_trait]
impl RelayService for RelayServer {
    type RelayStream = OwnerStream;

    async fn relay(
        &self,
        request: Request<Streaming<wire::StandbyMessage>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        let peer = request.extensions().get::<ConnectionPeer>().cloned();
        let mut inbound = request.into_inner();
        let opening = opening(&mut inbound).await?;
        let node = self.check(peer.as_ref(), opening.envelope.as_ref())?;
        let writer = WriterId(opening.writer);
        let epoch = Epoch(opening.epoch);
        let is_reserve = opening.reserve;
        let offers = self.registry.find(&writer, epoch, node, is_reserve).ok_or_else(|| {
            Status::unavailable(format!(
                "this node does not own writer `{writer}` at epoch {epoch} with node {node} in that standby role; try again"
            ))
        })?;
        let (to_writer, incoming) = direction();
        let (outgoing, from_writer) = direction();
        let session = RelaySession { incoming, outgoing };
        offers
            .send(SessionOffer::Standby { session, epoch, node, is_reserve })
            .await
            .map_err(|_| Status::unavailable(format!("writer `{writer}` is stopping")))?;
        let name = format!("relay from standby of {writer}");
        let (refuse, refusal) = mpsc::channel(1);
        self.spawner.spawn(JobKind::Relay, name, |stop| async move {
            tokio::select! {
                () = stop.cancelled() => {}
                ended = pump(inbound, to_writer) => {
                    let reason = match ended {
                        Ok(reason) => reason.to_owned(),
                        Err(status) => {
                            let reason = cause::describe(&status);
                            // The send fails only if the standby has disconnected.
                            let _ = refuse.send(Err(status)).await;
                            reason
                        }
                    };
                    tracing::warn!(%writer, %epoch, standby = node, reason, "relay.ended");
                }
            }
            Ok(())
        });
        let outbound = from_writer.with_notes().map(|message| Ok(convert::owner_to_wire(message)));
        // The writer drops a session whose incoming side has ended; the error is then sent to the standby.
        Ok(Response::new(Box::pin(outbound.chain(ReceiverStream::new(refusal)))))
    }
}

impl RelayServer {
    fn check(&self, peer: Option<&ConnectionPeer>, envelope: Option<&Envelope>) -> Result<NodeId, Status> {
        let envelope = envelope.ok_or_else(|| {
            Status::invalid_argument("a relay session must begin with an opening message that names its cluster")
        })?;
        (self.accepts)(peer, envelope)?;
        Ok(envelope.from_node)
    }
}

async fn opening(inbound: &mut Streaming<wire::StandbyMessage>) -> Result<StandbyOpening, Status> {
    let first = tokio::time::timeout(OPENING_TIMEOUT, inbound.message())
        .await
        .map_err(|_| Status::deadline_exceeded("no opening message within 2 s"))??;
    match first.and_then(|message| message.kind) {
        Some(Kind::Opening(opening)) => Ok(opening),
        _ => Err(Status::invalid_argument("a relay session must begin with an opening message")),
    }
}

/// Forwards messages to the writer until either side closes; dropping the sender notifies the writer. Returns why the
/// session ended. An error is also sent to the standby.
async fn pump(
    mut inbound: Streaming<wire::StandbyMessage>,
    to_writer: queue::Sender<StreamMessage<StandbyMessage>>,
) -> Result<&'static str, Status> {
    loop {
        let message = tokio::select! {
            message = inbound.message() => message?,
            () = to_writer.closed() => return Ok("closed by this node's writer"),
        };
        let Some(message) = message else { return Ok("closed by the standby") };
        let message = convert::standby_from_wire(message)
            .ok_or_else(|| Status::unimplemented(format!("a message from the standby is {}", super::UNKNOWN_KIND)))?;
        let weight = message.weight();
        if to_writer.send_any(message, weight).await.is_err() {
            return Ok("closed by this node's writer");
        }
    }
}
