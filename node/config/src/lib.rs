//! The configuration keys of connectors. Every connector class defines its keys as [`Key`]s in [`KeyTable`]s, and reads
//! them with a [`KeyReader`]. Validation, redaction, the plugin API and the generated reference all use these definitions.
//!
//! | subject | files |
//! |---|---|
//! | defining a key; reading it | `key.rs`; `reader.rs` |
//! | errors and warnings of validation | `findings.rs`; of a misspelt key in `spelling.rs` |
#![forbid(unsafe_code)]

mod findings;
mod key;
mod reader;
mod spelling;

pub use findings::{KeyError, Warning};
pub use key::{Importance, Key, KeyKind, KeyTable, References, Secrecy};
pub use reader::KeyReader;
#[doc(hidden)]
pub use spelling::nearest;
