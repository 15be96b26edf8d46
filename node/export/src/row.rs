//! One exported message, and its form in JSON Lines.

use std::{fmt, io};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use twinfeed_writer::history::RecordOrder;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Live,
    Filled,
    Snapshot,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Filled => "filled",
            Self::Snapshot => "snapshot",
        }
    }
}

/// Times are counted from 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) kind: Kind,
    pub(super) order: RecordOrder,
    /// A part of the hash by which the stream matches copies.
    pub(super) fingerprint: u64,
    pub(super) received_us: u64,
    pub(super) event_us: Option<u64>,
    /// When the feed sent it, as far as that is known. It decides to which period the row belongs.
    pub(super) at_ms: u64,
    /// `None` for a record without a value.
    pub(super) payload: Option<Bytes>,
}

impl Row {
    /// Returns whether its own time decides to which period it belongs.
    pub(super) fn is_dated(&self) -> bool {
        self.event_us.is_some_and(|us| us / 1_000 == self.at_ms)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.payload.as_deref().unwrap_or_default()
    }
}

/// A row with all its columns.
pub(super) struct Line<'a> {
    /// Empty if the message has none.
    pub(super) symbol: &'a str,
    pub(super) connector: &'a str,
    pub(super) is_after_gap: bool,
    /// With `--books`: whether the row only leads up to the period.
    pub(super) is_before_period: Option<bool>,
    pub(super) row: &'a Row,
}

impl Line<'_> {
    /// Returns the payload as text, or else in Base64.
    pub(super) fn payload(&self) -> (Option<&str>, Option<String>) {
        match self.row.payload.as_deref().map(str::from_utf8).transpose() {
            Ok(text) => (text, None),
            Err(_) => (None, Some(BASE64_STANDARD.encode(self.row.bytes()))),
        }
    }

    pub(super) fn write_json(&self, out: &mut impl io::Write) -> io::Result<()> {
        #[derive(Serialize)]
        struct Json<'a> {
            symbol: Option<&'a str>,
            kind: &'a str,
            event_time: Option<Time>,
            receive_time: Time,
            after_gap: bool,
            connector: &'a str,
            epoch: u64,
            sequence: u64,
            payload: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            payload_base64: Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            before_period: Option<bool>,
        }
        let ((payload, payload_base64), (epoch, sequence)) = (self.payload(), self.row.order);
        let json = Json {
            symbol: Some(self.symbol).filter(|symbol| !symbol.is_empty()),
            kind: self.row.kind.name(),
            // A venue that counts milliseconds has the three decimals of release 0.3.0.
            event_time: self.row.event_us.map(|us| Time { us, digits: if us.is_multiple_of(1_000) { 3 } else { 6 } }),
            receive_time: Time { us: self.row.received_us, digits: 6 },
            after_gap: self.is_after_gap,
            connector: self.connector,
            epoch,
            sequence,
            payload,
            payload_base64,
            before_period: self.is_before_period,
        };
        serde_json::to_writer(&mut *out, &json)?;
        out.write_all(b"\n")
    }
}

/// A time that is written in RFC 3339.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Time {
    us: u64,
    digits: usize,
}

impl Time {
    pub(super) fn ms(at_ms: u64) -> Self {
        Self { us: at_ms.saturating_mul(1_000), digits: 3 }
    }

    pub(super) fn unix_ms(self) -> u64 {
        self.us / 1_000
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.us.try_into().ok().and_then(|us| Timestamp::from_microsecond(us).ok());
        write!(f, "{:.*}", self.digits, time.unwrap_or(Timestamp::MAX))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
