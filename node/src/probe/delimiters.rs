//! Finds the delimiter of a feed that can put several messages into one frame. Pure.
//!
//! Such a server packs its frames by timing, so two connections may agree during a probe and still differ under load. The
//! delimiter is therefore recognised by the form of the frames, and not by a difference between the connections.

use serde::de::IgnoredAny;
use twinfeed_model::frame::Frame;

use super::observation::Observation;

/// A server that cuts its stream into frames does so when a buffer is full, so a smaller frame is a whole message.
const CUT_FRAME_BYTES_MIN: usize = 1_024;

/// A sequence of bytes that separates messages.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Delimiter {
    bytes: &'static [u8],
    /// The value for `twinfeed.split.delimiter`.
    pub(super) escaped: &'static str,
    evidence: Evidence,
}

/// What the frames must show before a delimiter is advised.
#[derive(Debug, PartialEq, Eq)]
enum Evidence {
    /// Every frame ends with it. Only protocols that were made for byte streams end their messages in this way.
    Terminated,
    /// Every frame ends with it, and some frame has several parts. STOMP has a terminator, but rarely packs its frames.
    TerminatedAndPacked,
    /// Some frame has several parts, and all parts of such frames are JSON. A line feed also occurs within messages.
    PackedJson,
}

/// A delimiter precedes those that it contains.
static DELIMITERS: [Delimiter; 7] = [
    Delimiter { bytes: b"\x1e", escaped: r"\x1e", evidence: Evidence::Terminated },
    Delimiter { bytes: b"\x1e", escaped: r"\x1e", evidence: Evidence::PackedJson },
    Delimiter { bytes: b"\r\n", escaped: r"\r\n", evidence: Evidence::Terminated },
    Delimiter { bytes: b"\r\n", escaped: r"\r\n", evidence: Evidence::PackedJson },
    Delimiter { bytes: b"\0\n", escaped: r"\x00\n", evidence: Evidence::TerminatedAndPacked },
    Delimiter { bytes: b"\0", escaped: r"\x00", evidence: Evidence::TerminatedAndPacked },
    Delimiter { bytes: b"\n", escaped: r"\n", evidence: Evidence::PackedJson },
];

/// Returns the delimiter of the feed's messages, if it has one.
pub(super) fn find(observed: &[Observation; 2]) -> Option<&'static Delimiter> {
    DELIMITERS.iter().find(|delimiter| {
        let frames: Vec<Frame> = observed.iter().flat_map(|seen| delimiter.rejoin(&seen.last)).collect();
        delimiter.separates(&frames.iter().map(|frame| &*frame.payload).collect::<Vec<_>>())
    })
}

impl Delimiter {
    /// Returns the messages in consecutive frames.
    pub(super) fn messages<'a>(&self, frames: impl IntoIterator<Item = &'a Frame>) -> impl Iterator<Item = Frame> {
        self.rejoin(frames).into_iter().flat_map(|frame| {
            let message = |part| Frame { payload: frame.payload.slice_ref(part), ..frame };
            self.parts(&frame.payload).map(message).collect::<Vec<_>>()
        })
    }

    /// Joins each frame that was cut within a message to the next one. A cut frame at the end is left out.
    fn rejoin<'a>(&self, frames: impl IntoIterator<Item = &'a Frame>) -> Vec<Frame> {
        let mut whole = Vec::new();
        let mut start = Vec::new();
        for frame in frames {
            let may_be_cut = self.evidence == Evidence::Terminated && frame.payload.len() >= CUT_FRAME_BYTES_MIN;
            if may_be_cut && !frame.payload.ends_with(self.bytes) && !is_json(&frame.payload) {
                start.extend_from_slice(&frame.payload);
            } else if start.is_empty() {
                whole.push(frame.clone());
            } else {
                start.extend_from_slice(&frame.payload);
                whole.push(Frame { payload: std::mem::take(&mut start).into(), ..*frame });
            }
        }
        whole
    }

    /// Returns the parts of a frame that are not empty.
    fn parts<'a>(&self, frame: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = Some(frame);
        let parts = std::iter::from_fn(move || {
            let bytes = rest?;
            let end = bytes.windows(self.bytes.len()).position(|window| window == self.bytes);
            rest = end.map(|end| &bytes[end + self.bytes.len()..]);
            Some(&bytes[..end.unwrap_or(bytes.len())])
        });
        parts.filter(|part| !part.is_empty())
    }

    fn separates(&self, frames: &[&[u8]]) -> bool {
        // A binary format can contain any delimiter by chance.
        if frames.is_empty() || frames.iter().any(|frame| std::str::from_utf8(frame).is_err()) {
            return false;
        }
        let packed: Vec<&[u8]> = frames.iter().copied().filter(|frame| self.parts(frame).nth(1).is_some()).collect();
        // Indented JSON has line breaks, but is one message.
        if packed.iter().any(|frame| is_json(frame)) {
            return false;
        }
        let is_terminated = frames.iter().all(|frame| frame.ends_with(self.bytes));
        match self.evidence {
            Evidence::Terminated => is_terminated,
            Evidence::TerminatedAndPacked => is_terminated && !packed.is_empty(),
            Evidence::PackedJson => !packed.is_empty() && packed.iter().all(|frame| self.parts(frame).all(is_json)),
        }
    }
}

fn is_json(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'[')) && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}
