//! Tools that need no cluster: a feed whose every message is known, a verifier that reads the topic and counts, and certificates.
//! Used by people, by the demo, and by the chaos tests. Nothing of a node imports them.

pub mod book;
pub mod demo;
pub mod feed;
pub mod own_message;
pub mod pattern;
pub mod tls;
pub mod verify;
