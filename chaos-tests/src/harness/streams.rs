//! A record's stream id and receive time, read from its header.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::{
    Message as _,
    message::{BorrowedMessage, Headers as _},
};

use super::contents::StoredRecord;

/// Header of every record, see docs/records.md.
const HEADER_KEY: &str = "tf";
/// The first header version with a stream id, and the offsets of the fields.
const STREAM_SINCE_VERSION: u8 = 2;
const STREAM_AT: std::ops::Range<usize> = 61..69;
const RECEIVED_AT: std::ops::Range<usize> = 49..57;

/// A connector's identity in its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

impl StreamId {
    /// Reads the id from a header; `None` if the header has none.
    fn of_stamp(stamp: &[u8]) -> Option<Self> {
        let named = stamp.first().is_some_and(|version| *version >= STREAM_SINCE_VERSION).then_some(stamp)?;
        Some(Self(u64::from_be_bytes(named.get(STREAM_AT)?.try_into().ok()?)))
    }

    pub(super) fn of(message: &BorrowedMessage<'_>) -> Option<Self> {
        Self::of_stamp(stamp(message)?)
    }

    pub(super) fn of_stored(record: &StoredRecord) -> Option<Self> {
        Self::of_stamp(&record.headers.iter().find(|(key, _)| key == HEADER_KEY)?.1)
    }

    /// Formats the id for `twinfeed verify --stream`.
    pub fn argument(self) -> String {
        format!("{:016x}", self.0)
    }
}

pub(super) fn received_at(message: &BorrowedMessage<'_>) -> Option<SystemTime> {
    let ns = u64::from_be_bytes(stamp(message)?.get(RECEIVED_AT)?.try_into().ok()?);
    Some(UNIX_EPOCH + Duration::from_nanos(ns))
}

fn stamp<'a>(message: &'a BorrowedMessage<'_>) -> Option<&'a [u8]> {
    message.headers()?.iter().find(|header| header.key == HEADER_KEY)?.value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_id_is_read_from_versions_that_have_one() {
        let mut stamp = vec![0; 82];
        stamp[61..69].copy_from_slice(&0x0102_0304_0506_0708_u64.to_be_bytes());
        stamp[0] = 1;
        assert_eq!(StreamId::of_stamp(&stamp[..61]), None);
        assert_eq!(StreamId::of_stamp(&stamp), None);
        stamp[0] = 2;
        assert_eq!(StreamId::of_stamp(&stamp).map(StreamId::argument).as_deref(), Some("0102030405060708"));
        assert_eq!(StreamId::of_stamp(&stamp[..65]), None);
    }
}
