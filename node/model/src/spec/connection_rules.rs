//! The rules for a feed's connections that [`FeedRules`](super::FeedRules) does not hold.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::ConfigReader;
use crate::{
    connection_keys as keys,
    feed_keys::{ACK_COUNT, ACK_MATCH, REJECT_MATCH},
    rule_keys::{CURSOR_FIELD, RENEW_MATCH, RENEW_RESUBSCRIBE},
};

/// Real delimiters have one to four bytes. The limit bounds the cost of the search.
const DELIMITER_BYTES_MAX: usize = 16;
/// The codes that a close frame can have (RFC 6455, section 7.4.2).
const CLOSE_CODES: RangeInclusive<u16> = 1_000..=4_999;
/// From this commit interval on, frames are collected for [`COLLECT_MS`] (docs/adr/0042).
#[doc(hidden)]
pub const LONG_COMMIT_INTERVAL_MS: u64 = 100;
const COLLECT_MS: u64 = 25;

/// Further rules for a feed's connections. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ConnectionRules {
    /// A rejected subscription is skipped, and the connection stays open.
    pub skips_rejected: bool,
    /// The bytes that end each message. Never empty.
    pub delimiter: Option<Vec<u8>>,
    /// The close codes after which a session gives up.
    pub fatal_close_codes: Vec<RangeInclusive<u16>>,
    /// A connection whose end was announced is closed before its successor is opened.
    pub closes_before_renewal: bool,
    pub cursor_override: Option<CursorOverride>,
    /// The time between two reads of a busy connection; 0 for the shortest.
    #[doc(hidden)]
    pub read_interval_ms: u64,
    /// The time for which frames that have been read may be collected before the writer gets them.
    #[doc(hidden)]
    pub collect_ms: u64,
    /// How many attempts to connect the host allows, and within how many milliseconds.
    #[doc(hidden)]
    pub dial_limit: Option<(u32, u64)>,
}

/// A cursor that an operator has set. It expires by itself, because the next record has another cursor than `last`.
///
/// Persisted in a connector's configuration: never rename a field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CursorOverride {
    /// The cursor of the last record when the override was set; `None` if no record had one.
    pub last: Option<String>,
    /// The cursor to send; `None` to read the feed from now on.
    #[serde(rename = "use")]
    pub replacement: Option<String>,
}

impl CursorOverride {
    pub fn new(last: Option<String>, replacement: Option<String>) -> Self {
        Self { last, replacement }
    }
}

impl ConnectionRules {
    /// Returns the time for which frames are held back on purpose before the writer gets them.
    #[doc(hidden)]
    pub fn read_delay_ms(&self) -> u64 {
        self.read_interval_ms + self.collect_ms
    }

    /// Returns whether a connection under `next` turns the feed's frames into the same messages.
    pub(super) fn yields_same_messages(&self, next: &Self) -> bool {
        self.delimiter == next.delimiter
    }
}

impl ConfigReader<'_> {
    pub(super) fn connection_rules(&mut self) -> ConnectionRules {
        self.needs(RENEW_MATCH, &[keys::RENEW_OVERLAP]);
        self.needs(keys::HOST_CONNECTIONS_MAX, &[keys::HOST_CONNECTIONS_WINDOW_MS]);
        // The connector's own reader reports an invalid value.
        let commit_interval_ms = self.text(crate::spec_keys::COMMIT_INTERVAL_MS).and_then(|text| text.parse().ok());
        let rules = ConnectionRules {
            read_interval_ms: if self.is_given(keys::READ_INTERVAL_MS) {
                self.unsigned(keys::READ_INTERVAL_MS)
            } else {
                0
            },
            collect_ms: if commit_interval_ms >= Some(LONG_COMMIT_INTERVAL_MS) { COLLECT_MS } else { 0 },
            dial_limit: self.is_given(keys::HOST_CONNECTIONS_MAX).then(|| {
                (self.unsigned(keys::HOST_CONNECTIONS_MAX) as u32, self.unsigned(keys::HOST_CONNECTIONS_WINDOW_MS))
            }),
            skips_rejected: self.skips_rejected(),
            delimiter: self.delimiter(),
            fatal_close_codes: self.fatal_close_codes(),
            closes_before_renewal: !self.flag(keys::RENEW_OVERLAP),
            cursor_override: self.cursor_override(),
        };
        if self.has_value(RENEW_RESUBSCRIBE, "false") {
            for (key, conflicts, why) in [
                (
                    keys::RENEW_OVERLAP,
                    rules.closes_before_renewal,
                    "a closed connection has no subscriptions to carry over",
                ),
                (keys::REJECT_ACTION, rules.skips_rejected, "the new connection would not know what was skipped"),
            ] {
                if conflicts {
                    self.error(
                        key,
                        format!("{key} cannot have this value with {RENEW_RESUBSCRIBE}=false: {why}"),
                        "remove it",
                    );
                }
            }
        }
        rules
    }

    fn skips_rejected(&mut self) -> bool {
        let key = keys::REJECT_ACTION;
        if !self.text(key).is_some_and(|action| action.eq_ignore_ascii_case("skip")) {
            return false;
        }
        self.needs(REJECT_MATCH, &[key]);
        if !self.is_given(ACK_MATCH) || self.is_given(ACK_COUNT) {
            let message =
                format!("{key}=skip needs an answer to each subscription message, to know which one was rejected");
            self.error(key, message, format!("set {ACK_MATCH}, and leave out {ACK_COUNT}"));
        }
        self.refuse_repeated_cursor(key);
        true
    }

    fn delimiter(&mut self) -> Option<Vec<u8>> {
        // The value is not trimmed: a .properties or JSON file turns the escape `\n` into the character itself.
        let text = self.config.get(keys::SPLIT_DELIMITER).filter(|text| !text.is_empty())?;
        if text.starts_with('x') && text.len() == 3 && unescape(&format!("\\{text}")).is_some() {
            let why = "It looks like an escape that has lost its backslash";
            self.invalid(keys::SPLIT_DELIMITER, text, why, "double the backslash in a .properties file");
        }
        let delimiter = unescape(text).filter(|bytes| bytes.len() <= DELIMITER_BYTES_MAX);
        if delimiter.is_none() {
            let why = format!(
                r"It must have at most {DELIMITER_BYTES_MAX} bytes, and no escapes but \r, \n, \t, \\ and \xNN"
            );
            self.invalid(keys::SPLIT_DELIMITER, &text.escape_debug().to_string(), &why, r"for example \r\n or \x1e");
        }
        delimiter
    }

    fn fatal_close_codes(&mut self) -> Vec<RangeInclusive<u16>> {
        let Some(text) = self.text(keys::FATAL_CLOSE_CODES) else { return Vec::new() };
        let code = |text: &str| text.trim().parse().ok().filter(|code| CLOSE_CODES.contains(code));
        let range = |entry: &str| {
            let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
            Some(code(first)?..=code(last)?).filter(|range| !range.is_empty())
        };
        text.split(',').map(range).collect::<Option<_>>().unwrap_or_else(|| {
            let why = "It must be a list of codes from 1000 to 4999, or of ranges of them";
            self.invalid(keys::FATAL_CLOSE_CODES, &text, why, "for example 4004,4010-4014");
            Vec::new()
        })
    }

    fn cursor_override(&mut self) -> Option<CursorOverride> {
        self.needs(CURSOR_FIELD, &[keys::CURSOR_OVERRIDE]);
        let text = self.text(keys::CURSOR_OVERRIDE)?;
        let parsed = serde_json::from_str(&text).ok();
        if parsed.is_none() {
            let why = r#"Not a JSON object with the strings "last" and "use""#;
            self.invalid(keys::CURSOR_OVERRIDE, &text, why, "set it with wsctl connector offsets");
        }
        parsed
    }
}

/// Returns the bytes of a text with escapes, or `None` if one of them is invalid.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        bytes.push(match rest.next()? {
            b'r' => b'\r',
            b'n' => b'\n',
            b't' => b'\t',
            b'\\' => b'\\',
            b'x' => {
                let high = char::from(rest.next()?).to_digit(16)?;
                let low = char::from(rest.next()?).to_digit(16)?;
                (high * 16 + low) as u8
            }
            _ => return None,
        });
    }
    Some(bytes)
}
