//! The configuration keys for a feed's HTTP archive (docs/backfill.md) and its HTTP snapshots (docs/books.md).
//! `twinfeed.backfill.url`, `.list` and `.message` are in `spec_keys`, where they were released.

use twinfeed_config::{Key, KeyKind, References, Secrecy};

use super::spec_keys::DAY_MS;

pub const BACKFILL_METHOD: &str = "twinfeed.backfill.method";
pub const BACKFILL_HEADERS: &str = "twinfeed.backfill.headers";
pub const BACKFILL_BODY: &str = "twinfeed.backfill.body";
pub const BACKFILL_PAGE_FIRST: &str = "twinfeed.backfill.page.first";
pub const BACKFILL_PAGE_FIELD: &str = "twinfeed.backfill.page.field";
pub const BACKFILL_PAGE_MESSAGE_FIELD: &str = "twinfeed.backfill.page.message.field";
pub(crate) const BACKFILL_PAGE_SIZE: &str = "twinfeed.backfill.page.size";
pub const BACKFILL_CURSOR_FIELD: &str = "twinfeed.backfill.cursor.field";
#[doc(hidden)]
pub const BACKFILL_CURSOR_END: &str = "twinfeed.backfill.cursor.end";
#[doc(hidden)]
pub const BACKFILL_MATCH: &str = "twinfeed.backfill.match";
#[doc(hidden)]
pub const BACKFILL_SUCCESS_MATCH: &str = "twinfeed.backfill.success.match";
#[doc(hidden)]
pub const BACKFILL_TIME_FIELD: &str = "twinfeed.backfill.time.field";
#[doc(hidden)]
pub const BACKFILL_COMPACTED: &str = "twinfeed.backfill.compacted";
pub const BACKFILL_RATE: &str = "twinfeed.backfill.requests.per.minute";
pub const BACKFILL_MARGIN_MS: &str = "twinfeed.backfill.margin.ms";
pub const BACKFILL_PERIOD_MAX_MS: &str = "twinfeed.backfill.period.max.ms";
pub const BACKFILL_AGE_MAX_MS: &str = "twinfeed.backfill.age.max.ms";
pub const BACKFILL_BYTES_MAX: &str = "twinfeed.backfill.bytes.max";

pub const SNAPSHOT_URL: &str = "twinfeed.snapshot.url";
pub const SNAPSHOT_METHOD: &str = "twinfeed.snapshot.method";
pub const SNAPSHOT_HEADERS: &str = "twinfeed.snapshot.headers";
pub const SNAPSHOT_BODY: &str = "twinfeed.snapshot.body";
pub const SNAPSHOT_RATE: &str = "twinfeed.snapshot.requests.per.minute";
pub const SNAPSHOT_MESSAGE: &str = "twinfeed.snapshot.message";
pub const SNAPSHOT_SEQUENCE_FIELD: &str = "twinfeed.snapshot.sequence.field";
pub const UPDATE_SEQUENCE_FIELD: &str = "twinfeed.snapshot.update.sequence.field";
pub const UPDATE_FIRST_FIELD: &str = "twinfeed.snapshot.update.first.field";
pub const UPDATE_PREVIOUS_FIELD: &str = "twinfeed.snapshot.update.previous.field";
pub const UPDATE_MATCH: &str = "twinfeed.snapshot.update.match";

pub(crate) const BACKFILL_LATEST_URL: &str = "twinfeed.backfill.latest.url";
pub(crate) const BACKFILL_WEIGHT: &str = "twinfeed.backfill.weight";
pub(crate) const SNAPSHOT_WEIGHT: &str = "twinfeed.snapshot.weight";
pub(crate) const HOST_WEIGHT_PER_MINUTE: &str = "twinfeed.host.weight.per.minute";
pub(crate) const RATE_MAX: u64 = 60_000;

const WEIGHTS: KeyKind = KeyKind::Number { min: 1, max: 1_000_000_000 };
const METHODS: KeyKind = KeyKind::Choice(&["GET", "POST"]);
const RATES: KeyKind = KeyKind::Number { min: 1, max: RATE_MAX as i64 };

/// The definitions of these keys.
pub(super) const ARCHIVE_TABLE: &[Key] = &[
    Key::new(
        HOST_WEIGHT_PER_MINUTE,
        WEIGHTS,
        "The provider's limit on the weight of all requests from one address in a minute. The books and fills of all connectors on all \
         nodes use at most 90 % of it on each host. With it, the two keys that end in requests.per.minute have no default.",
    )
    .low(),
    Key::new(BACKFILL_WEIGHT, WEIGHTS, "Weight that the provider counts for one request to the archive.").or("1").low(),
    Key::new(SNAPSHOT_WEIGHT, WEIGHTS, "Weight that the provider counts for one request for a book.").or("1").low(),
    Key::new(
        BACKFILL_LATEST_URL,
        KeyKind::Text,
        "For an archive that is asked by sequence number: the URL of a channel's newest messages, on the same host. It saves a search \
         of about 20 requests for each channel that has no record yet. May contain {channel} and references.",
    )
    .low()
    .secrecy(Secrecy::Url)
    .references(References::UpgradeTemplate),
    Key::new(BACKFILL_METHOD, METHODS, "Method of a request to the archive. If unset, it is POST with a body, and otherwise GET.")
        .low(),
    Key::new(
        BACKFILL_HEADERS,
        KeyKind::Text,
        "Headers of a request to the archive, as a JSON object. May contain placeholders and references.",
    )
    .low()
    .secrecy(Secrecy::HeaderObject)
    .references(References::UpgradeTemplate),
    Key::new(BACKFILL_BODY, KeyKind::Text, "Body of a request to the archive. May contain placeholders and references.")
        .low()
        .secrecy(Secrecy::Fields)
        .references(References::UpgradeTemplate),
    Key::new(
        BACKFILL_PAGE_FIRST,
        KeyKind::Text,
        "Value of {page} in the first request, such as 0 or {from_ms}. If unset, it is 1 for numbered pages, and otherwise empty.",
    )
    .low(),
    Key::new(
        BACKFILL_PAGE_FIELD,
        KeyKind::Text,
        "JSON pointer to the next value of {page} in a response. Paging ends when it is missing, null or empty.",
    )
    .low(),
    Key::new(
        BACKFILL_PAGE_MESSAGE_FIELD,
        KeyKind::Text,
        "JSON pointer to the next value of {page} in the last item of a response, such as its time. Paging ends when a page has no new item.",
    )
    .low(),
    Key::new(
        BACKFILL_PAGE_SIZE,
        KeyKind::Number { min: 1, max: 1_000_000 },
        "Number of items on a full page of the archive. A shorter page then ends the paging. If unset, a run of messages with one time \
         can look like a full page that hides more.",
    )
    .low(),
    Key::new(
        BACKFILL_CURSOR_FIELD,
        KeyKind::Text,
        "JSON pointer to the value of {cursor} in a message of the feed, for a feed without twinfeed.cursor.field. It is stored in the header \
         tf.cursor.",
    )
    .low(),
    Key::new(
        BACKFILL_CURSOR_END,
        KeyKind::Text,
        "Value of {to_cursor} when no cursor after the gap is known, such as latest. If unset, it is empty.",
    )
    .low(),
    Key::new(
        BACKFILL_MATCH,
        KeyKind::Text,
        "Match for the messages of the feed that the archive has, such as /e=trade. If unset, they are recognised from the archive's answers.",
    )
    .low(),
    Key::new(
        BACKFILL_SUCCESS_MATCH,
        KeyKind::Text,
        "Match for a successful response of the archive, such as /code=0. Any other response is an error, even with the status 200.",
    )
    .low(),
    Key::new(
        BACKFILL_TIME_FIELD,
        KeyKind::Text,
        "JSON pointer to the time of a backfilled message, such as /T. A fill by sequence number needs it for a channel that has no record \
         before the gap. If unset, twinfeed.timestamp.field is used.",
    )
    .low(),
    Key::new(
        BACKFILL_COMPACTED,
        KeyKind::Flag,
        "Whether gaps are also filled in a compacted topic. Set it only if every record has a key of its own, so that compaction removes none.",
    )
    .or("false")
    .low(),
    Key::new(BACKFILL_RATE, RATES, "Maximum number of requests that this connector sends to the archive in a minute.")
        .or("300")
        .low(),
    Key::new(
        BACKFILL_MARGIN_MS,
        KeyKind::Number { min: 0, max: 3_600_000 },
        "Time in milliseconds by which a gap is widened on both sides before the archive is asked. It must exceed the difference between the \
         clocks of the nodes and the archive, and the time that a message takes to appear in the archive.",
    )
    .or("2000")
    .long()
    .low(),
    Key::new(
        BACKFILL_PERIOD_MAX_MS,
        KeyKind::Number { min: 1_000, max: 366 * DAY_MS },
        "Longest period in milliseconds that one request may name. A longer gap is requested in parts. If unset, there is no limit.",
    )
    .long()
    .low(),
    Key::new(
        BACKFILL_AGE_MAX_MS,
        KeyKind::Number { min: 1_000, max: 366 * DAY_MS },
        "Age in milliseconds beyond which a gap is filled only on request.",
    )
    .or("604800000")
    .long()
    .low(),
    Key::new(
        BACKFILL_BYTES_MAX,
        KeyKind::Number { min: 1_024, max: 1 << 36 },
        "Maximum size of the messages that are fetched for one gap. They are held in memory until they are written.",
    )
    .or("268435456")
    .long()
    .low(),
    Key::new(
        SNAPSHOT_URL,
        KeyKind::Text,
        "URL of a symbol's order book: https://api.example.org/depth?symbol={symbol}. The book is fetched at the start, after a gap and every \
         twinfeed.snapshot.interval.ms, and written at its place among the updates. May contain references.",
    )
    .low()
    .secrecy(Secrecy::Url)
    .references(References::UpgradeTemplate),
    Key::new(SNAPSHOT_METHOD, METHODS, "Method of a request for a book. If unset, it is POST with a body, and otherwise GET.")
        .low(),
    Key::new(
        SNAPSHOT_HEADERS,
        KeyKind::Text,
        "Headers of a request for a book, as a JSON object. May contain {symbol} and references.",
    )
    .low()
    .secrecy(Secrecy::HeaderObject)
    .references(References::UpgradeTemplate),
    Key::new(SNAPSHOT_BODY, KeyKind::Text, "Body of a request for a book. May contain {symbol} and references.")
        .low()
        .secrecy(Secrecy::Fields)
        .references(References::UpgradeTemplate),
    Key::new(SNAPSHOT_RATE, RATES, "Maximum number of books that this connector requests in a minute.").or("60").low(),
    Key::new(
        SNAPSHOT_MESSAGE,
        KeyKind::Text,
        "JSON template of the message that is written for a book, with {symbol} and {response}.",
    )
    .or(r#"{"symbol":"{symbol}","snapshot":{response}}"#)
    .low(),
    Key::new(
        SNAPSHOT_SEQUENCE_FIELD,
        KeyKind::Text,
        "JSON pointer to the number of the last update that a book contains, in the response, such as /lastUpdateId.",
    )
    .low(),
    Key::new(
        UPDATE_SEQUENCE_FIELD,
        KeyKind::Text,
        "JSON pointer to the last number of a book update, such as /data/u. A message without it is not an update.",
    )
    .low(),
    Key::new(
        UPDATE_FIRST_FIELD,
        KeyKind::Text,
        "JSON pointer to the first number of a book update. A break in the numbers then fetches the book again.",
    )
    .low(),
    Key::new(
        UPDATE_PREVIOUS_FIELD,
        KeyKind::Text,
        "JSON pointer to the last number of the previous update, for a feed that names that instead of the first number.",
    )
    .low(),
    Key::new(UPDATE_MATCH, KeyKind::Text, "Match for the book updates, if other messages have a number at the same place.")
        .low(),
];
