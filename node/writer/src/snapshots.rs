//! Snapshots that do not come from the stream's subscriptions: order books from HTTP (`books`), and snapshots from a further
//! connection (`refresh`). `breaks` finds the updates that are missing from a book. `stream/holds.rs` applies all three.

pub(crate) mod books;
pub(crate) mod breaks;
mod places;
pub(crate) mod refresh;

use crate::reader::Reader;

/// How order books are fetched (docs/books.md).
#[derive(Debug, Clone)]
pub struct BookRules {
    /// Returns `None` for a message that is no update.
    pub update: Reader<Option<UpdateNumbers>>,
    pub requests_per_minute: u64,
    /// 0: only at the start and after a gap.
    pub interval_ms: u64,
    /// A hash of all settings of the books. If it changes, each book is fetched again.
    pub digest: u64,
}

/// The numbers of one update of a book.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateNumbers {
    pub symbol: String,
    /// `None` if the feed does not say.
    pub first: Option<u64>,
    pub last: u64,
}

/// How a feed's own snapshots are fetched again over a further connection.
#[derive(Debug, Clone)]
pub struct RefreshRules {
    pub is_snapshot: Reader<bool>,
    pub interval_ms: u64,
    /// How many symbols one message can subscribe to; 0 if the connection cannot subscribe to single symbols.
    pub symbols_per_message: usize,
}
