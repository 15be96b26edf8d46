//! Tracks frame boundaries in the server's byte stream, alongside tungstenite, to learn what tungstenite does not
//! expose: where the last complete message ended, and the raw close frame. Pure; `guard` feeds it. It validates
//! nothing: tungstenite rejects malformed frames. With permessage-deflate, it also marks compressed messages as binary.

use std::collections::VecDeque;

use twinfeed_model::frame::FrameKind;

/// Maximum payload of a control frame (RFC 6455, section 5.5).
const CONTROL_BYTES_MAX: u64 = 125;
/// Two fixed bytes, eight for the length, four for the mask.
const HEADER_BYTES_MAX: usize = 14;

const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
/// The bit RSV1, which marks the first frame of a compressed message.
const COMPRESSED: u8 = 0x40;

/// The position in a stream of frames.
#[derive(Debug, Default)]
pub(super) struct FrameScanner {
    header: [u8; HEADER_BYTES_MAX],
    header_bytes: usize,
    /// Payload bytes left in the current frame; 0 between frames.
    payload_left: u64,
    /// The current message, fragmented or not, has at least one byte of content.
    has_content: bool,
    /// The last data frame was not the final one of its message.
    is_fragmented: bool,
    /// Number of frames started since the last complete non-empty message.
    frames: u64,
    close: Option<Vec<u8>>,
    /// The current frame is the close frame to keep.
    is_kept: bool,
    /// With permessage-deflate: for each message that has begun and is not taken yet, its kind if it is compressed.
    deflated: Option<VecDeque<Option<FrameKind>>>,
}

impl FrameScanner {
    pub(super) fn new(allows_deflate: bool) -> Self {
        Self { deflated: allows_deflate.then(VecDeque::new), ..Self::default() }
    }

    /// Returns the original kind of the oldest message, if it is compressed. Must be called once for each message.
    pub(super) fn take_deflated(&mut self) -> Option<FrameKind> {
        self.deflated.as_mut()?.pop_front()?
    }

    /// Rewrites the first byte of a frame that begins a compressed message. RSV1 anywhere else stays an error.
    fn unmark(&mut self, first: &mut u8) {
        let opcode = *first & 0x0f;
        let is_compressed = *first & COMPRESSED != 0;
        let Some(deflated) = self.deflated.as_mut().filter(|_| matches!(opcode, TEXT | BINARY)) else { return };
        deflated.push_back(is_compressed.then_some(if opcode == TEXT { FrameKind::Text } else { FrameKind::Binary }));
        if is_compressed {
            *first = *first & !(COMPRESSED | opcode) | BINARY;
        }
    }

    /// Scans the next bytes. If a non-empty message ends in them, returns the number of bytes after the last such
    /// message. An empty message is a keep-alive and does not count as progress.
    pub(super) fn read(&mut self, bytes: &mut [u8]) -> Option<usize> {
        let mut at = 0;
        let mut complete_at = None;
        while at < bytes.len() {
            if self.payload_left == 0 {
                if self.header_bytes == 0 {
                    self.unmark(&mut bytes[at]);
                }
                at += self.header(&bytes[at..]);
            } else {
                let taken = self.payload_left.min((bytes.len() - at) as u64);
                // `taken` is at most the length of a slice, so the cast is lossless.
                let end = at + taken as usize;
                if let Some(close) = self.close.as_mut().filter(|_| self.is_kept) {
                    close.extend_from_slice(&bytes[at..end]);
                }
                self.payload_left -= taken;
                at = end;
            }
            if self.header_bytes == 0 || self.payload_left > 0 || self.header_bytes < self.header_length() {
                continue;
            }
            self.header_bytes = 0;
            let is_final = self.header[0] & 0x80 != 0;
            let opcode = self.header[0] & 0x0f;
            if opcode <= BINARY {
                self.is_fragmented = !is_final;
            }
            if is_final && opcode <= BINARY && std::mem::take(&mut self.has_content) {
                complete_at = Some(at);
                self.frames = 0;
            }
        }
        complete_at.map(|end| bytes.len() - end)
    }

    /// Returns the number of frames started since the last complete non-empty message.
    pub(super) fn frames(&self) -> u64 {
        self.frames
    }

    /// Returns whether no frame and no message is unfinished.
    pub(super) fn is_between_messages(&self) -> bool {
        self.header_bytes == 0 && !self.is_fragmented
    }

    /// Resets the frame count.
    pub(super) fn reset_frames(&mut self) {
        self.frames = 0;
    }

    /// Returns the code and reason of the first close frame, verbatim. `None` if there is none, or it has no code.
    pub(super) fn closed(&self) -> Option<(u16, String)> {
        match self.close.as_deref() {
            Some([high, low, reason @ ..]) => {
                Some((u16::from_be_bytes([*high, *low]), String::from_utf8_lossy(reason).into_owned()))
            }
            _ => None,
        }
    }

    /// Consumes the missing header bytes, and starts the frame once the header is complete. Returns the number
    /// consumed.
    fn header(&mut self, bytes: &[u8]) -> usize {
        let mut taken = 0;
        while self.header_bytes < self.header_length() && taken < bytes.len() {
            self.header[self.header_bytes] = bytes[taken];
            self.header_bytes += 1;
            taken += 1;
        }
        if self.header_bytes == self.header_length() {
            self.begin();
        }
        taken
    }

    /// Returns the length of the current header, as far as it is known.
    fn header_length(&self) -> usize {
        if self.header_bytes < 2 {
            return 2;
        }
        let length_bytes = match self.header[1] & 0x7f {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        2 + length_bytes + if self.header[1] & 0x80 == 0 { 0 } else { 4 }
    }

    fn begin(&mut self) {
        self.frames += 1;
        let be = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        self.payload_left = match self.header[1] & 0x7f {
            126 => be(&self.header[2..4]),
            127 => be(&self.header[2..10]),
            short => u64::from(short),
        };
        let opcode = self.header[0] & 0x0f;
        self.is_kept = opcode == CLOSE && self.close.is_none() && self.payload_left <= CONTROL_BYTES_MAX;
        match opcode {
            CONTINUATION => self.has_content |= self.payload_left > 0,
            opcode if opcode <= BINARY => self.has_content = self.payload_left > 0,
            _ if self.is_kept => self.close = Some(Vec::new()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans `bytes` in chunks of `size`, and returns the number of bytes after the last complete message.
    fn in_pieces(bytes: &[u8], size: usize) -> (FrameScanner, usize) {
        let mut scan = FrameScanner::default();
        let mut since = 0;
        for piece in bytes.to_vec().chunks_mut(size) {
            since = scan.read(piece).unwrap_or(since + piece.len());
        }
        (scan, since)
    }

    fn same_in_all_pieces(bytes: &[u8], since: usize) {
        for size in 1..=bytes.len() {
            assert_eq!(in_pieces(bytes, size).1, since, "in pieces of {size}");
        }
    }

    #[test]
    fn a_message_is_complete_with_its_last_frame() {
        same_in_all_pieces(b"\x81\x02ok\x82\x01x", 0);
        same_in_all_pieces(b"\x81\x02ok\x82\x03xy", 4);
        // In fragments, with a ping between.
        same_in_all_pieces(b"\x01\x01a\x89\x01p\x00\x01b", 9);
        same_in_all_pieces(b"\x01\x01a\x89\x01p\x80\x00", 0);
        same_in_all_pieces(b"\x81\x02ok\x89\x01p\x8a\x00", 5);
        let mut long = vec![0x82, 126, 1, 0];
        long.extend([7; 256]);
        long.extend([0x82, 127, 0, 0, 0, 0, 0, 0, 0, 2, 1, 1, 0x81]);
        same_in_all_pieces(&long, 1);
        // A masked frame: tungstenite rejects it, but the position stays correct.
        same_in_all_pieces(b"\x81\x81mask\x01\x81\x01y", 0);
    }

    #[test]
    fn empty_messages_are_no_progress() {
        same_in_all_pieces(b"\x81\x02ok\x81\x00\x82\x00\x01\x00\x00\x00\x80\x00", 10);
        same_in_all_pieces(b"\x81\x00\x01\x00\x80\x01x", 0);
    }

    #[test]
    fn a_close_frame_is_kept_verbatim() {
        for (bytes, expected) in [
            (&b"\x81\x01x\x88\x0f\x13\x89token expired"[..], Some((5001, "token expired"))),
            (b"\x88\x02\x03\xe7", Some((999, ""))),
            (b"\x88\x04\x03\xee\xff!", Some((1006, "\u{fffd}!"))),
            (b"\x88\x00", None),
            (b"\x88\x01\x03", None),
            (b"\x81\x01x", None),
            (b"\x88\x03\x03\xe8a\x88\x03\x03\xe9b", Some((1000, "a"))),
        ] {
            for size in 1..=bytes.len() {
                let closed = in_pieces(bytes, size).0.closed();
                let closed = closed.as_ref().map(|(code, reason)| (*code, reason.as_str()));
                assert_eq!(closed, expected, "in pieces of {size}");
            }
        }
    }
}
