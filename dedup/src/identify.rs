//! Message identity: two frames are copies of one message if all their bytes, or selected JSON fields, are equal.
//!
//! The feed reader computes a [`Fingerprint`] once per frame. Both nodes get the same result, because the [`MessageIdentity`]
//! comes from the connector's configuration. This module is stateless, and allocates only for long strings with escapes.
//!
//! Fields are compared by value:
//! - the order of object members and white space are ignored, but the order of array elements matters;
//! - strings are compared by their characters, however these are escaped;
//! - numbers are compared by their exact decimal value: `1.0`, `1` and `10e-1` are equal, `9007199254740993` and
//!   `9007199254740992` are not. Numbers with an exponent beyond 400 are compared as written;
//! - a duplicate key counts twice;
//! - ignoring an array element does not shift the indices of the others.
//!
//! A payload is compared byte for byte if it is not one JSON document of at most 64 levels, or has no field to compare.

mod digest;
mod fields;
mod number;
mod numbered;
mod pointer;
mod text;

use std::sync::Arc;

pub use fields::Fields;
pub use numbered::{Predecessor, SequenceFields, SequenceRange};
pub use pointer::{PointerError, pointer_names};

use crate::{Fingerprint, FrameKind};

/// The way in which frames are identified. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum MessageIdentity {
    /// By their kind and all their bytes.
    #[default]
    Content,
    /// By selected JSON fields.
    Fields(Arc<Fields>),
    /// By the feed's sequence number.
    Numbered(Arc<SequenceFields>),
}

impl MessageIdentity {
    /// Computes the fingerprint of a frame. Different identities yield different fingerprints, so a record written under
    /// one identity never matches a frame under another.
    pub fn of(&self, kind: FrameKind, payload: &[u8]) -> Fingerprint {
        match self {
            Self::Content => Fingerprint::of(kind, payload),
            Self::Fields(fields) => fields.fingerprint(kind, payload),
            Self::Numbered(numbered) => numbered.fingerprint(kind, payload),
        }
    }

    /// Returns the code by which a record states how its fingerprint was computed. Persisted.
    pub fn mode(&self) -> u8 {
        match self {
            Self::Content => 0,
            Self::Fields(_) => 1,
            Self::Numbered(_) => 2,
        }
    }

    /// Returns whether a difference at this JSON pointer makes two messages distinct.
    pub fn compares_field(&self, pointer: &str) -> bool {
        match self {
            Self::Content => true,
            Self::Fields(fields) => fields.compares_field(pointer),
            Self::Numbered(numbered) => numbered.compares_field(pointer),
        }
    }
}

#[cfg(test)]
#[path = "identify/identify_test.rs"]
mod tests;
