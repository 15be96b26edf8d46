//! The outgoing record type, used from the creation of a batch to the producer.

use std::sync::Arc;

use bytes::Bytes;

/// Maximum framing overhead of a header: two varint lengths.
const HEADER_FRAMING_BYTES: usize = 10;

/// A record to be written: the payload as received, and its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutRecord {
    /// The id of its stream.
    pub stream: u64,
    /// Position among the records produced from one message, from 0.
    pub sub_index: u32,
    /// Epoch of the assignment under which it is written.
    pub epoch: u64,
    /// Dense per epoch, from 1.
    pub sequence: u64,
    pub fingerprint: u128,
    /// How the fingerprint was computed: [`twinfeed_dedup::MessageIdentity::mode`].
    pub mode: u8,
    /// The subscription that delivered the frame first; 0 for none.
    pub subscription: u64,
    /// Index of the frame in that subscription, dense from 1.
    pub index: u64,
    /// Wall clock when the frame was read, nanoseconds since 1970.
    pub received_at_ns: u64,
    /// The record's timestamp in Kafka, in Unix ms: the receive time, unless Kafka rejects that; -1 for none.
    pub timestamp_ms: i64,
    /// Whether it arrived as a text frame.
    pub is_text: bool,
    /// A gap notice rather than a message of the feed ([`crate::StreamConfig::tells_gaps`]).
    pub is_notice: bool,
    pub payload: Bytes,
    /// The output of transforms and converters other than the payload. `None`: the message is unchanged.
    pub converted: Option<Box<Converted>>,
}

impl OutRecord {
    /// Returns its size in Kafka, without Twinfeed's own header and Kafka's framing.
    pub fn bytes(&self) -> usize {
        let more = self.converted.as_ref().map_or(0, |converted| {
            let value = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
            let headers =
                converted.headers.iter().map(|(name, content)| HEADER_FRAMING_BYTES + name.len() + value(content));
            value(&converted.key) + headers.sum::<usize>()
        });
        self.payload.len() + more
    }
}

/// The parts of a record other than its value, as set by its connector's transforms and converters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Converted {
    pub key: Option<Bytes>,
    /// The value is null, not empty.
    pub is_tombstone: bool,
    /// The headers in order, without Twinfeed's own.
    pub headers: Vec<(Arc<str>, Option<Bytes>)>,
    /// The first sequence that this record accounts for. Those from there up to its own were filtered.
    pub accounts_from: u64,
}
