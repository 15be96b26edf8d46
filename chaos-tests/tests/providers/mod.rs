//! Gaps are filled from a provider's archive, and order books are fetched from it, on a cluster of three nodes.

mod archives;
mod captured_books;
mod provider;
mod stream;
