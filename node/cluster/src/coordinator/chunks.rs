//! Chunking of presence messages, so that a report is never too large to send, however many writers a node runs.

use bytes::{Bytes, BytesMut};
use tonic::Status;

/// Maximum chunk size. Well below the smallest configurable message limit, which is 1 MiB.
const CHUNK_BYTES_MAX: usize = 512 * 1024;
/// Maximum body size. Enough for ten thousand connectors on two nodes at 6 KiB per role, plus samples and events.
const BODY_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Splits a body into chunks, each with a flag that is set if more follow.
pub(super) fn split(body: Vec<u8>) -> impl Iterator<Item = (Bytes, bool)> {
    let mut rest = Some(Bytes::from(body));
    std::iter::from_fn(move || {
        let mut body = rest.take()?;
        let piece = body.split_to(body.len().min(CHUNK_BYTES_MAX));
        let more = !body.is_empty();
        rest = more.then_some(body);
        Some((piece, more))
    })
}

/// A partly received body.
#[derive(Debug, Default)]
pub(super) struct ChunkAssembler(BytesMut);

impl ChunkAssembler {
    /// Adds a chunk, and returns the body once it is complete.
    pub(super) fn add(&mut self, piece: &[u8], more: bool) -> Result<Option<Bytes>, Status> {
        if self.0.len() + piece.len() > BODY_BYTES_MAX {
            return Err(Status::resource_exhausted(format!("a presence message has more than {BODY_BYTES_MAX} bytes")));
        }
        self.0.extend_from_slice(piece);
        Ok((!more).then(|| self.0.split().freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_of_any_size_is_reassembled() {
        let mut assembler = ChunkAssembler::default();
        for bytes in [0, 1, CHUNK_BYTES_MAX, CHUNK_BYTES_MAX + 1, 5 * CHUNK_BYTES_MAX] {
            let body: Vec<u8> = (0..bytes).map(|i| i as u8).collect();
            let mut whole = Vec::new();
            for (piece, more) in split(body.clone()) {
                assert!(piece.len() <= CHUNK_BYTES_MAX);
                whole.extend(assembler.add(&piece, more).expect("it is small enough"));
            }
            assert_eq!(whole, [body]);
        }
    }

    #[test]
    fn an_endless_body_is_refused() {
        let mut assembler = ChunkAssembler::default();
        let piece = vec![0; CHUNK_BYTES_MAX];
        assert!((0..BODY_BYTES_MAX / CHUNK_BYTES_MAX + 1).any(|_| assembler.add(&piece, true).is_err()));
    }
}
