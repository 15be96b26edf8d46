//! Fingerprints: the hashes that identify a frame on every connection and in the topic.
//!
//! The feed reader computes one per frame, the window is indexed by it, and record headers carry it. The hash is not
//! keyed, so a hostile feed could forge collisions. Accidental ones are negligible (about 10^-19 for 10^10 payloads).

use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};

use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Seeds that give a text frame and a binary frame with the same bytes different fingerprints.
const TEXT_SEED: u64 = 0;
const BINARY_SEED: u64 = 0x7477_696e_6665_6564;

/// The WebSocket opcode of a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FrameKind {
    /// Opcode 1, UTF-8.
    Text,
    /// Opcode 2, any bytes.
    Binary,
}

/// The xxh3-128 of a frame's kind and payload, or of the parts that its [`MessageIdentity`](crate::Identity) selects.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
// The 16-byte alignment of a u128 would add a quarter of padding to every struct that is kept per message.
#[repr(Rust, packed(8))]
pub struct Fingerprint(u128);

impl Fingerprint {
    /// Computes the fingerprint of a payload; equal bytes of different kinds differ.
    pub fn of(kind: FrameKind, payload: &[u8]) -> Self {
        Self::seeded(kind, payload, 0)
    }

    /// Like [`Self::of`], with the seed of a field selection, so that different selections never match.
    pub(crate) fn seeded(kind: FrameKind, payload: &[u8], seed: u64) -> Self {
        let kind_seed = match kind {
            FrameKind::Text => TEXT_SEED,
            FrameKind::Binary => BINARY_SEED,
        };
        Self(xxh3_128_with_seed(payload, kind_seed ^ seed))
    }

    /// Sets the lowest bit to whether the message has a sequence number. Other identities use it as an ordinary hash bit.
    pub(crate) fn marked(self, is_numbered: bool) -> Self {
        Self(self.0 & !1 | u128::from(is_numbered))
    }

    pub(crate) fn is_marked(self) -> bool {
        self.0 & 1 == 1
    }

    /// Restores a fingerprint from a record header or a message between nodes.
    pub const fn from_u128(value: u128) -> Self {
        Self(value)
    }

    /// Returns the 128 bits, as stored in record headers and snapshots.
    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.as_u128())
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

/// A hasher that only folds a fingerprint to 64 bits, because it is already a hash.
#[derive(Default)]
pub(crate) struct FoldingHasher(u64);

/// The hasher of every map keyed by [`Fingerprint`].
pub(crate) type BuildFoldingHasher = BuildHasherDefault<FoldingHasher>;

impl Hasher for FoldingHasher {
    fn write_u128(&mut self, value: u128) {
        // The multiplication spreads fingerprints that a caller built from small numbers.
        self.0 = ((value >> 64) as u64 ^ value as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 ^= self.0 >> 32;
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_with_equal_bytes_differ() {
        assert_ne!(Fingerprint::of(FrameKind::Text, b"{}"), Fingerprint::of(FrameKind::Binary, b"{}"));
    }

    /// Record headers outlive a release: the value must never change.
    #[test]
    fn text_is_plain_xxh3_128() {
        let published = 0x99aa_06d3_0147_98d8_6001_c324_468d_497f;
        assert_eq!(Fingerprint::of(FrameKind::Text, b"").as_u128(), published);
    }
}
