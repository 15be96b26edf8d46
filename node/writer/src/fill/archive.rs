//! What a fill knows about a provider's archive, what it asks, and what it gets.

use bytes::Bytes;

use crate::{
    history::Symbol,
    reader::{Reader, TextReader},
};

/// The rules of a stream's archive (docs/backfill.md).
#[derive(Debug, Clone)]
pub struct ArchiveRules {
    pub addressing: Addressing,
    /// A request names where its answer ends.
    pub has_end: bool,
    /// It can be asked for the newest messages of a channel.
    pub has_latest: bool,
    pub is_per_symbol: bool,
    pub paging: PageOrder,
    /// The unit of the times in a request.
    pub time_unit_ms: u64,
    pub requests_per_minute: u64,
    pub margin_ms: u64,
    pub period_ms_max: Option<u64>,
    /// The number of items on a full page, or 0 if that is not known.
    pub page_size: usize,
    pub age_ms_max: u64,
    pub bytes_max: usize,
    /// Each record has a key of its own, so compaction removes none.
    pub allows_compaction: bool,
    /// The caller cannot read the topic, so only the numbers that this owner has found missing are filled.
    pub fills_only_holes: bool,
    /// Says whether the archive has a message of the feed. Without it, that is learned from the answers.
    pub is_archived: Option<Reader<bool>>,
    /// Reads the time of an archived message, in Unix milliseconds.
    pub time: Option<Reader<Option<u64>>>,
    pub cursor: Option<TextReader>,
}

/// What a request names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addressing {
    Numbers,
    Period,
    Cursor,
}

/// Where the next page is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageOrder {
    None,
    Token,
    Numbered,
    LastItem,
}

impl ArchiveRules {
    /// Returns the rules of an archive that is asked for sequence numbers, without limits.
    pub fn by_numbers() -> Self {
        Self {
            addressing: Addressing::Numbers,
            has_end: false,
            has_latest: false,
            is_per_symbol: false,
            paging: PageOrder::None,
            time_unit_ms: 1,
            requests_per_minute: u64::MAX,
            margin_ms: 0,
            period_ms_max: None,
            page_size: 0,
            age_ms_max: u64::MAX,
            bytes_max: usize::MAX,
            allows_compaction: false,
            fills_only_holes: false,
            is_archived: None,
            time: None,
            cursor: None,
        }
    }
}

/// One HTTP request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveRequest {
    pub symbol: Symbol,
    pub range: ArchiveRange,
    /// The value of `{page}`, or `None` for the first page.
    pub page: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveRange {
    /// The first and the last sequence number.
    Numbers(u64, u64),
    /// The newest messages of a channel.
    Latest,
    Window(Window),
}

/// A period in Unix milliseconds, and the cursors at its ends if they are known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Window {
    pub from_ms: u64,
    pub to_ms: u64,
    pub cursor: Option<String>,
    pub to_cursor: Option<String>,
}

/// One response.
#[derive(Debug, Clone, Default)]
pub struct ArchivePage {
    pub items: Vec<ArchiveItem>,
    /// The value that `{page}` had in the request, and the token of the next page.
    pub page: String,
    pub next: Option<String>,
    /// A pointer of the message template that none of the items has.
    pub absent_pointer: Option<String>,
    /// The beginning of a response without items, which may explain that. It has no secret.
    pub excerpt: String,
}

#[derive(Debug, Clone)]
pub struct ArchiveItem {
    /// A hash of the item as the archive has sent it.
    pub digest: u64,
    /// The feed's message for it, or `None` if the connector filters that.
    pub message: Option<Bytes>,
    /// The value of `{page}` with which a request continues from it.
    pub page_value: Option<String>,
}

/// Why a request to a provider has failed. The text has no secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchError {
    pub reason: String,
    /// Any other request would fail too, for example because the provider is overloaded.
    pub concerns_all: bool,
    pub retry_after_ms: Option<u64>,
}

/// The numbers of messages of a finished fill.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FillCounts {
    pub fetched: u64,
    pub written: u64,
}

/// Why an operator's fill has not succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FillError {
    /// The stream has moved or been reconfigured, or this node does not write it.
    Interrupted,
    /// Too many requests are waiting.
    Busy,
    Failed(String),
}
