//! Decompresses payloads that a server compresses inside binary frames. This is not permessage-deflate, which is never
//! offered. Output is bounded, as a few kilobytes can expand to gigabytes. `connection` calls it for every binary
//! message if the connector enables it.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};

use super::error::Error;
use crate::model::{
    frame::{EndKind, Frame, FrameKind},
    spec::Compression,
};

/// Decompresses a frame. The result is a text frame if it is valid UTF-8, as the uncompressed message would have been.
pub(super) fn inflated(frame: Frame, how: Compression, message_bytes_max: usize) -> Result<Frame, Error> {
    let compressed: &[u8] = &frame.payload;
    let opened = match how {
        Compression::Gzip => read(GzDecoder::new(compressed), message_bytes_max),
        Compression::Zlib => read(ZlibDecoder::new(compressed), message_bytes_max),
        Compression::Deflate => read(DeflateDecoder::new(compressed), message_bytes_max),
    };
    let opened = opened.map_err(|error| {
        let why = format!("a binary message is not valid {how}: {error} (twinfeed.websocket.payload.compression)");
        Error::ended(EndKind::Protocol, why)
    })?;
    if opened.len() > message_bytes_max {
        let why = format!("a decompressed message exceeds twinfeed.websocket.message.bytes.max ({message_bytes_max})");
        return Err(Error::ended(EndKind::Oversize, why));
    }
    let kind = if std::str::from_utf8(&opened).is_ok() { FrameKind::Text } else { FrameKind::Binary };
    Ok(Frame { kind, payload: Bytes::from(opened), received_at_ns: frame.received_at_ns })
}

/// Reads at most `bytes_max + 1` bytes, so that the caller can detect an oversized message.
fn read(decoder: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut opened = Vec::new();
    decoder.take(bytes_max as u64 + 1).read_to_end(&mut opened)?;
    Ok(opened)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression as Level, write};

    use super::*;

    fn opened(how: Compression, compressed: Vec<u8>) -> Result<(FrameKind, Bytes), String> {
        let frame = Frame { kind: FrameKind::Binary, payload: compressed.into(), received_at_ns: 7 };
        let frame = inflated(frame, how, 1000).map_err(|error| error.reason())?;
        assert_eq!(frame.received_at_ns, 7);
        Ok((frame.kind, frame.payload))
    }

    fn compressed(how: Compression, content: &[u8]) -> Vec<u8> {
        match how {
            Compression::Gzip => {
                let mut encoder = write::GzEncoder::new(Vec::new(), Level::fast());
                encoder.write_all(content).and_then(|()| encoder.finish())
            }
            Compression::Zlib => {
                let mut encoder = write::ZlibEncoder::new(Vec::new(), Level::fast());
                encoder.write_all(content).and_then(|()| encoder.finish())
            }
            Compression::Deflate => {
                let mut encoder = write::DeflateEncoder::new(Vec::new(), Level::fast());
                encoder.write_all(content).and_then(|()| encoder.finish())
            }
        }
        .expect("writing to memory cannot fail")
    }

    #[test]
    fn a_message_is_what_it_would_be_uncompressed_and_a_bomb_is_none() {
        for how in [Compression::Gzip, Compression::Zlib, Compression::Deflate] {
            let open = |content: &[u8]| opened(how, compressed(how, content));
            assert_eq!(open(b"{\"a\":1}"), Ok((FrameKind::Text, Bytes::from_static(b"{\"a\":1}"))));
            assert_eq!(open(b"\xff\0"), Ok((FrameKind::Binary, Bytes::from_static(b"\xff\0"))));
            assert_eq!(open(b""), Ok((FrameKind::Text, Bytes::new())));
            assert_eq!(open(&[b'x'; 1000]).map(|(_, content)| content.len()), Ok(1000));
            for size in [1001, 64 << 20] {
                let refusal = open(&vec![0; size]).expect_err("too large");
                assert!(refusal.contains("exceeds twinfeed.websocket.message.bytes.max (1000)"), "{refusal}");
            }
            let refusal = opened(how, b"\xff plain".to_vec()).expect_err("not compressed");
            assert!(refusal.starts_with(&format!("a binary message is not valid {how}")), "{refusal}");
            let mut cut = compressed(how, b"a message that ends too early");
            cut.truncate(cut.len() / 2);
            assert!(opened(how, cut).is_err(), "truncated {how}");
        }
    }
}
