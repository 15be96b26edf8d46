//! Gaps are filled from a provider's archive, and order books are fetched from it, on a cluster of three nodes.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod archives;
mod captured_books;
mod provider;
mod stream;
