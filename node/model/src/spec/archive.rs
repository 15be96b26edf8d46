//! How the provider's archive is asked for the messages of a gap (docs/backfill.md).

use twinfeed_writer::{
    fill::{Addressing, ArchiveRules, PageOrder},
    reader::Reader,
};

use super::{
    BackfillSpec, CHANNEL, ConfigReader, CursorSpec, SymbolRules, names_a_symbol,
    request::{RequestKeys, RequestSpec},
};
use crate::{
    archive_keys as keys,
    feed_url::public_url,
    message_match::{MessageMatch, Pointer},
    reply::ReplyTemplate,
    rule_keys::CURSOR_FIELD,
    secret::Secret,
    spec_keys::{BACKFILL_LIST, BACKFILL_MESSAGE, BACKFILL_URL, DEDUP_MODE},
    symbol_keys::SYMBOLS,
};

const NUMBERS: [&str; 5] = ["{from}", "{to}", "{to_exclusive}", "{count}", CHANNEL];
const STARTS: [&str; 4] = ["{from_ms}", "{from_s}", "{from_iso}", CURSOR];
const ENDS: [&str; 4] = ["{to_ms}", "{to_s}", "{to_iso}", TO_CURSOR];
const IN_SECONDS: [&str; 2] = ["{from_s}", "{to_s}"];
const CURSOR: &str = "{cursor}";
const TO_CURSOR: &str = "{to_cursor}";
const PAGE: &str = "{page}";
pub(super) const SYMBOL_PLACEHOLDERS: [&str; 3] = ["{symbol}", "{symbol_lower}", "{symbol_upper}"];

const REQUEST_KEYS: RequestKeys = RequestKeys {
    url: BACKFILL_URL,
    method: keys::BACKFILL_METHOD,
    headers: keys::BACKFILL_HEADERS,
    body: keys::BACKFILL_BODY,
};

/// Returns all placeholders of the requests for books and to the archive.
pub(crate) fn request_placeholders() -> Vec<&'static str> {
    [&NUMBERS[..], &STARTS, &ENDS, &SYMBOL_PLACEHOLDERS, &[PAGE]].concat()
}

/// A provider's archive of past messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveSpec {
    pub request: RequestSpec,
    /// The list of messages in a response; `None`: the response is the list.
    pub list: Option<Pointer>,
    /// The template that turns an item of the list into a message; `None`: the item is the message.
    pub message: Option<ReplyTemplate>,
    /// The request names sequence numbers. Otherwise it names a period or a cursor.
    pub is_by_number: bool,
    /// The request names the cursor of the last record before the gap.
    pub uses_cursor: bool,
    /// The request names the end of the period, or the cursor there.
    pub has_end: bool,
    /// Each symbol needs its own requests.
    pub is_per_symbol: bool,
    pub paging: Option<Paging>,
    /// The cursor to store in records, if the feed itself has none.
    pub cursor: Option<CursorSpec>,
    pub requests_per_minute: u64,
    pub margin_ms: u64,
    /// The longest period of one request.
    pub period_ms_max: Option<u64>,
    /// The number of items on a full page, or 0 if that is not known.
    page_size: usize,
    pub age_ms_max: u64,
    pub bytes_max: usize,
    /// The value of `{to_cursor}` if no cursor after the gap is known.
    #[doc(hidden)]
    pub cursor_end: String,
    /// The messages of the feed that the archive has.
    #[doc(hidden)]
    pub archived: Option<MessageMatch>,
    /// What a successful response looks like, besides its status.
    #[doc(hidden)]
    pub success: Option<MessageMatch>,
    /// Where a message has its time, unless that is the field of the record's timestamp.
    #[doc(hidden)]
    pub time: Option<Pointer>,
    /// The request for the newest messages of a channel.
    #[doc(hidden)]
    pub latest: Option<RequestSpec>,
    allows_compaction: bool,
    time_unit_ms: u64,
}

impl ArchiveSpec {
    /// Returns what the writer needs to know about the archive. `time` reads the time of a message.
    #[doc(hidden)]
    pub fn rules(&self, feed_cursor: Option<&CursorSpec>, time: Option<Reader<Option<u64>>>) -> ArchiveRules {
        ArchiveRules {
            addressing: match (self.is_by_number, self.uses_cursor) {
                (true, _) => Addressing::Numbers,
                (false, true) => Addressing::Cursor,
                (false, false) => Addressing::Period,
            },
            has_end: self.has_end,
            has_latest: self.latest.is_some(),
            is_per_symbol: self.is_per_symbol,
            paging: match &self.paging {
                None => PageOrder::None,
                Some(Paging { in_last_item: Some(_), .. }) => PageOrder::LastItem,
                Some(Paging { in_response: Some(_), .. }) => PageOrder::Token,
                Some(_) => PageOrder::Numbered,
            },
            time_unit_ms: self.time_unit_ms,
            requests_per_minute: self.requests_per_minute,
            margin_ms: self.margin_ms,
            period_ms_max: self.period_ms_max,
            page_size: self.page_size,
            age_ms_max: self.age_ms_max,
            bytes_max: self.bytes_max,
            allows_compaction: self.allows_compaction,
            fills_only_holes: false,
            is_archived: self.archived.clone().map(MessageMatch::into_reader),
            time,
            cursor: feed_cursor.or(self.cursor.as_ref()).cloned().map(CursorSpec::into_reader),
        }
    }
}

/// The values of `{page}`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paging {
    /// The first value, which may contain other placeholders.
    pub first: String,
    /// Where a response has the next value.
    pub in_response: Option<Pointer>,
    /// Where the last item of a response has it. Without either pointer, the pages are numbered.
    pub in_last_item: Option<Pointer>,
}

impl From<&BackfillSpec> for ArchiveSpec {
    /// Returns the archive that the released settings describe: a GET by sequence number, without a limit on requests.
    fn from(spec: &BackfillSpec) -> Self {
        let url = spec.url.text.expose().replacen("ws", "http", 1);
        Self {
            request: RequestSpec::get(&url, spec.url.public.clone()),
            list: spec.list.clone(),
            message: spec.message.clone(),
            is_by_number: true,
            uses_cursor: false,
            has_end: false,
            is_per_symbol: false,
            paging: None,
            cursor: None,
            requests_per_minute: u64::MAX,
            margin_ms: 0,
            period_ms_max: None,
            page_size: 0,
            age_ms_max: 0,
            bytes_max: usize::MAX,
            cursor_end: String::new(),
            archived: None,
            success: None,
            time: None,
            latest: None,
            allows_compaction: false,
            time_unit_ms: 1,
        }
    }
}

impl ConfigReader<'_> {
    /// Returns whether the archive is asked for a period or from a cursor, and not for sequence numbers.
    pub(super) fn asks_archive_by_period(&self) -> bool {
        STARTS.iter().chain(&ENDS).any(|placeholder| self.archive_request_uses(placeholder))
    }

    fn archive_request_uses(&self, placeholder: &str) -> bool {
        let texts = [BACKFILL_URL, keys::BACKFILL_HEADERS, keys::BACKFILL_BODY, keys::BACKFILL_PAGE_FIRST];
        texts.iter().filter_map(|key| self.config.get(*key)).any(|text| text.contains(placeholder))
    }

    pub(super) fn archive(&mut self, symbols: &SymbolRules) -> Option<ArchiveSpec> {
        if !self.is_given(BACKFILL_URL) {
            let names = keys::ARCHIVE_TABLE.iter().map(|key| key.name);
            let others = names.filter(|name| name.starts_with("twinfeed.backfill."));
            for key in others.chain([BACKFILL_LIST, BACKFILL_MESSAGE]) {
                if self.is_given(key) {
                    self.lacks(key, BACKFILL_URL);
                }
            }
            return None;
        }
        let placeholders = request_placeholders();
        self.check_placeholders(keys::BACKFILL_PAGE_FIRST, &placeholders);
        let request = self.request(&REQUEST_KEYS, &placeholders)?;
        let is_per_symbol = request.texts().any(names_a_symbol);
        let spec = ArchiveSpec {
            list: self.pointer(BACKFILL_LIST),
            message: self.backfilled_message(),
            is_by_number: !self.asks_archive_by_period(),
            uses_cursor: self.archive_request_uses(CURSOR),
            has_end: ENDS.iter().any(|placeholder| request.uses(placeholder)),
            is_per_symbol,
            paging: self.paging(&request),
            cursor: self.pointer(keys::BACKFILL_CURSOR_FIELD).map(|field| CursorSpec {
                field,
                parameter: None,
                initial: None,
                rewind: 0,
            }),
            requests_per_minute: self.requests_per_minute(keys::BACKFILL_RATE),
            margin_ms: self.unsigned(keys::BACKFILL_MARGIN_MS),
            period_ms_max: Some(self.unsigned(keys::BACKFILL_PERIOD_MAX_MS)).filter(|ms| *ms > 0),
            page_size: self.unsigned(keys::BACKFILL_PAGE_SIZE) as usize,
            age_ms_max: self.unsigned(keys::BACKFILL_AGE_MAX_MS),
            bytes_max: usize::try_from(self.unsigned(keys::BACKFILL_BYTES_MAX)).unwrap_or(usize::MAX),
            cursor_end: self.text(keys::BACKFILL_CURSOR_END).unwrap_or_default(),
            archived: self.message_match(keys::BACKFILL_MATCH),
            success: self.message_match(keys::BACKFILL_SUCCESS_MATCH),
            time: self.pointer(keys::BACKFILL_TIME_FIELD),
            latest: self.latest_request(&request),
            allows_compaction: self.flag(keys::BACKFILL_COMPACTED),
            time_unit_ms: if IN_SECONDS.iter().any(|it| self.archive_request_uses(it)) { 1_000 } else { 1 },
            request,
        };
        if self.is_given(keys::BACKFILL_CURSOR_END) && !self.archive_request_uses(TO_CURSOR) {
            self.lacks(keys::BACKFILL_CURSOR_END, "{to_cursor} in the request");
        }
        if let Some((message, hint)) = self.archive_conflict(&spec, symbols) {
            self.error(BACKFILL_URL, message, hint);
        }
        Some(spec)
    }

    /// Returns `request` with the URL for the newest messages, if there is one.
    fn latest_request(&mut self, request: &RequestSpec) -> Option<RequestSpec> {
        let key = keys::BACKFILL_LATEST_URL;
        let url = self.text(key)?;
        self.check_placeholders(key, &[CHANNEL]);
        let latest = RequestSpec { public_url: public_url(&url), url: Secret::new(url), ..request.clone() };
        if self.asks_archive_by_period() {
            self.lacks(key, "a request by sequence number");
        } else if latest.host() != request.host() {
            // Its answers would say nothing about the archive, and it would get the archive's headers.
            self.warn(key, format!("it is not used, because it is not on the host of {BACKFILL_URL}"));
            return None;
        }
        Some(latest)
    }

    /// Returns the first reason why the request cannot be filled in, and what to do.
    fn archive_conflict(&self, spec: &ArchiveSpec, symbols: &SymbolRules) -> Option<(String, String)> {
        let number = NUMBERS.iter().find(|placeholder| self.archive_request_uses(placeholder));
        let has_feed_cursor = self.is_given(CURSOR_FIELD);
        let message_names_symbol = self.config.get(BACKFILL_MESSAGE).is_some_and(|text| names_a_symbol(text));
        Some(match number {
            _ if spec.is_by_number && !self.has_value(DEDUP_MODE, "sequence") => (
                format!(
                    "Configuration {BACKFILL_URL} names no period or cursor, so it has no effect without sequence numbers"
                ),
                format!("use {{from_ms}} and {{to_ms}}, or {CURSOR}, or set {DEDUP_MODE}=sequence"),
            ),
            _ if spec.is_by_number && (spec.is_per_symbol || spec.paging.is_some()) => (
                "A request by sequence number has no {symbol} and no {page}".to_owned(),
                format!("use {CHANNEL}; the rest of a partial answer is requested without paging"),
            ),
            Some(number) if !spec.is_by_number => (
                format!("{number} belongs to a request by sequence number, but this one names a period or a cursor"),
                "remove one of the two kinds of placeholder".to_owned(),
            ),
            _ if self.archive_request_uses(TO_CURSOR) && !spec.uses_cursor => (
                format!("{TO_CURSOR} ends a range of cursors, but the request has no {CURSOR} to begin it"),
                format!("add {CURSOR}, or end a period with {{to_ms}}"),
            ),
            _ if !spec.is_by_number && !STARTS.iter().any(|start| self.archive_request_uses(start)) => (
                "The request names the end of the gap, but not its start".to_owned(),
                format!("add one of {}", STARTS.join(", ")),
            ),
            _ if spec.period_ms_max.is_some() && (!spec.has_end || spec.uses_cursor) => (
                format!(
                    "{} needs a request that names a period by its start and its end",
                    keys::BACKFILL_PERIOD_MAX_MS
                ),
                format!("remove {}", keys::BACKFILL_PERIOD_MAX_MS),
            ),
            _ if self.has_value(DEDUP_MODE, "none") => (
                format!("An archive cannot be combined with {DEDUP_MODE}=none, because gaps are not reliably found"),
                format!("remove {BACKFILL_URL}"),
            ),
            _ if spec.is_per_symbol && symbols.names.is_empty() => {
                (format!("{{symbol}} needs the list {SYMBOLS}"), format!("set {SYMBOLS}"))
            }
            _ if message_names_symbol && !spec.is_per_symbol => (
                format!("{BACKFILL_MESSAGE} contains {{symbol}}, but the request is not for one symbol"),
                "copy the symbol from the item, as in {{/symbol}}".to_owned(),
            ),
            _ if spec.is_per_symbol && spec.uses_cursor => (
                format!("{CURSOR} is the position of the whole stream, so it cannot be combined with {{symbol}}"),
                "ask for a period instead, with {from_ms} and {to_ms}".to_owned(),
            ),
            _ if spec.uses_cursor && spec.cursor.is_none() && !has_feed_cursor => {
                (format!("{CURSOR} needs a cursor in the records"), format!("set {}", keys::BACKFILL_CURSOR_FIELD))
            }
            _ if spec.cursor.is_some() && (has_feed_cursor || !spec.uses_cursor) => (
                format!("{} is used only for {CURSOR}, and only without {CURSOR_FIELD}", keys::BACKFILL_CURSOR_FIELD),
                format!("remove {}", keys::BACKFILL_CURSOR_FIELD),
            ),
            _ => return None,
        })
    }

    fn paging(&mut self, request: &RequestSpec) -> Option<Paging> {
        let in_response = self.pointer(keys::BACKFILL_PAGE_FIELD);
        let in_last_item = self.pointer(keys::BACKFILL_PAGE_MESSAGE_FIELD);
        let first = self.text(keys::BACKFILL_PAGE_FIRST);
        if !request.uses(PAGE) {
            for key in [
                keys::BACKFILL_PAGE_FIRST,
                keys::BACKFILL_PAGE_FIELD,
                keys::BACKFILL_PAGE_MESSAGE_FIELD,
                keys::BACKFILL_PAGE_SIZE,
            ] {
                if self.is_given(key) {
                    self.lacks(key, "{page} in the request");
                }
            }
            return None;
        }
        if in_response.is_some() && in_last_item.is_some() {
            let hint = format!("remove it, or {}", keys::BACKFILL_PAGE_FIELD);
            self.error(keys::BACKFILL_PAGE_MESSAGE_FIELD, "The next page can be named in only one place", hint);
        }
        let is_numbered = in_response.is_none() && in_last_item.is_none();
        let first = first.unwrap_or_else(|| if is_numbered { "1" } else { "" }.to_owned());
        if is_numbered && first.parse::<u32>().is_err() {
            let hint = format!("set {} or {}", keys::BACKFILL_PAGE_FIELD, keys::BACKFILL_PAGE_MESSAGE_FIELD);
            self.invalid(keys::BACKFILL_PAGE_FIRST, &first, "Not the number of a page", &hint);
        }
        Some(Paging { first, in_response, in_last_item })
    }

    pub(super) fn backfilled_message(&mut self) -> Option<ReplyTemplate> {
        match ReplyTemplate::parse_converting(&self.text(BACKFILL_MESSAGE)?) {
            Ok(message) => Some(message),
            Err(why) => {
                let message = format!("Invalid value for configuration {BACKFILL_MESSAGE}: {why}");
                self.error(BACKFILL_MESSAGE, message, r#"for example {"t":{{/id}},"p":{{/price}}}"#);
                None
            }
        }
    }
}
