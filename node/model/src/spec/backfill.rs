//! The released settings of an archive that is asked by sequence number. `archive` has the complete ones.

use super::ConfigReader;
use crate::{feed_url::FeedUrl, message_match::Pointer, reply::ReplyTemplate, spec_keys as keys};

/// Placeholder for the value that identifies a sequence, such as a channel or symbol.
pub const CHANNEL: &str = "{channel}";

/// The feed provider's archive of past messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackfillSpec {
    /// The HTTP URL, held in WebSocket form, with placeholders for the missing sequence numbers.
    pub url: FeedUrl,
    /// The list of messages in a response; None: the response is the list.
    pub list: Option<Pointer>,
    /// The template applied to each list item; None: items are used unchanged.
    pub message: Option<ReplyTemplate>,
}

impl ConfigReader<'_> {
    /// Returns the released form of an archive that is asked by sequence number. `archive` reports the errors of its keys.
    pub(super) fn backfill(&mut self) -> Option<BackfillSpec> {
        let text = self.text(keys::BACKFILL_URL).filter(|_| !self.asks_archive_by_period())?;
        let by = self.text(keys::DEDUP_SEQUENCE_BY).unwrap_or_default();
        let has_numbers = self.has_value(keys::DEDUP_MODE, "sequence");
        if has_numbers && text.contains(CHANNEL) && (by.is_empty() || by.contains(',')) {
            let message = format!("{CHANNEL} needs exactly one JSON pointer in {}", keys::DEDUP_SEQUENCE_BY);
            self.error(keys::BACKFILL_URL, message, "set that key to one pointer, such as /s");
        }
        let mut unchecked = ConfigReader::new(self.config);
        let url = unchecked.http_url(keys::BACKFILL_URL, &text, "")?;
        Some(BackfillSpec {
            url,
            list: unchecked.pointer(keys::BACKFILL_LIST),
            message: unchecked.backfilled_message(),
        })
    }

    /// Reads a JSON pointer.
    pub(super) fn pointer(&mut self, key: &str) -> Option<Pointer> {
        let text = self.text(key)?;
        match Pointer::parse(&text) {
            Ok(pointer) => Some(pointer),
            Err(why) => {
                self.invalid(key, &text, &why, "for example /data/u");
                None
            }
        }
    }
}
