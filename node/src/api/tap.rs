//! `TapConnector`: streams the messages that this node reads from a feed, for as long as it reads that feed.

use std::sync::Arc;

use prost::Message as _;
use prost_types::Timestamp;
use tokio::sync::watch;
use tokio_stream::Stream;
use tonic::Status;
use twinfeed_proto::admin::{TapConnectorResponse, TappedMessage};

use super::{
    condition::ClusterSnapshot,
    status::{self, Subject},
};
use crate::{
    control::State,
    model::{
        connector::{Redundancy, TargetState},
        frame::{Frame, FrameKind},
        ids::NodeId,
    },
    taps::Tap,
};

/// Payloads are truncated to this size. The topic has the full message.
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of one response: half of the minimum of `limits.admin_message_bytes_max`.
const ANSWER_BYTES_MAX: usize = 512 * 1024;

/// A connector that this node reads.
pub(super) struct TappedConnector {
    name: String,
    node: NodeId,
}

/// Checks that this node reads the connector's feed.
///
/// # Errors
/// NOT_FOUND, or FAILED_PRECONDITION naming the nodes that read it or the command that starts it.
pub(super) fn reads_here(snapshot: &ClusterSnapshot, name: &str) -> Result<TappedConnector, Status> {
    let connector = snapshot.state.connectors().get(name).ok_or_else(|| status::not_found(Subject::connector(name)))?;
    if connector.target != TargetState::Running {
        let text =
            format!("{name} is not running, so there is nothing to tap; start it with: wsctl connector resume {name}");
        return Err(status::precondition("NOT_RUNNING", text));
    }
    let (node, readers) = (snapshot.raft.node_id, readers(&snapshot.state, name));
    if readers.contains(&node) {
        return Ok(TappedConnector { name: name.to_owned(), node });
    }
    let names: Vec<String> = readers.into_iter().map(|id| snapshot.node_name(id)).collect();
    let text = match names.as_slice() {
        [] => format!("no node is reading {name}"),
        names => format!("{} does not read {name}; it is read by {}", snapshot.node_name(node), names.join(" and ")),
    };
    Err(status::precondition("READ_ELSEWHERE", text))
}

/// Completes when this node no longer reads the feed.
pub(super) async fn until_unassigned(mut state: watch::Receiver<Arc<State>>, reads: TappedConnector) {
    let is_over = |state: &Arc<State>| {
        let runs = state.connectors().get(&reads.name).is_some_and(|now| now.target == TargetState::Running);
        !runs || !readers(state, &reads.name).contains(&reads.node)
    };
    // An error means that the node is stopping.
    let _ = state.wait_for(is_over).await;
}

fn readers(state: &State, name: &str) -> Vec<NodeId> {
    let found = state.connectors().get(name).and_then(|connector| {
        let writer = state.writers().get(&connector.writer)?;
        Some((connector, writer, writer.assignment.as_ref()?))
    });
    let Some((connector, writer, now)) = found else { return Vec::new() };
    let standby = now.standby.filter(|_| state.is_read_at_standby(writer, connector));
    let reserve = now.reserve.filter(|_| connector.config.redundancy() == Redundancy::Triple);
    [Some(now.owner), standby, reserve].into_iter().flatten().collect()
}

/// Streams the tapped messages, in responses small enough for every client.
pub(super) fn messages(mut tap: Tap) -> impl Stream<Item = Result<TapConnectorResponse, Status>> {
    async_stream::stream! {
        loop {
            let (read, mut missed) = tap.next().await;
            let mut messages = Vec::new();
            let mut bytes = 0;
            for frame in &read.frames {
                let message = shown(frame, read.is_stand_in);
                // Count the encoded size: for short messages it is mostly overhead.
                let length = message.encoded_len();
                if bytes + length > ANSWER_BYTES_MAX {
                    bytes = 0;
                    yield Ok(TapConnectorResponse { messages: std::mem::take(&mut messages), missed: std::mem::take(&mut missed) });
                }
                bytes += length;
                messages.push(message);
            }
            yield Ok(TapConnectorResponse { messages, missed });
        }
    }
}

fn shown(frame: &Frame, stand_in: bool) -> TappedMessage {
    let nanos_per_second = 1_000_000_000;
    TappedMessage {
        receive_time: Some(Timestamp {
            seconds: (frame.received_at_ns / nanos_per_second) as i64,
            nanos: (frame.received_at_ns % nanos_per_second) as i32,
        }),
        payload: frame.payload[..frame.payload.len().min(PAYLOAD_BYTES_MAX)].to_vec(),
        binary: frame.kind == FrameKind::Binary,
        bytes: frame.payload.len() as u64,
        stand_in,
    }
}
