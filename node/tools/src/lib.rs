//! Tools that need no cluster: a deterministic test feed, a verifier that checks a topic, and certificate management.
//! Used from the command line, by the demo and by the chaos tests. Node code does not import them.

pub mod book;
pub mod compare;
pub mod demo;
mod deprecated;
pub mod feed;
pub mod own_message;
pub mod pattern;
pub mod shell;
pub mod tls;
pub mod verify;
