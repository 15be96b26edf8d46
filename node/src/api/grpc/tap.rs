//! `TapConnector`: streams the messages that this node reads from a feed, for as long as it reads that feed.

use prost::Message as _;
use prost_types::Timestamp;
use tokio_stream::Stream;
use tonic::Status;
use twinfeed_model::frame::{Frame, FrameKind};
use twinfeed_proto::admin::{TapConnectorResponse, TappedMessage};

use crate::taps::Tap;

/// Payloads are truncated to this size. The topic has the full message.
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of one response: half of the minimum of `limits.admin_message_bytes_max`.
const ANSWER_BYTES_MAX: usize = 512 * 1024;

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
