//! Says how an archive's messages differ from the feed's.

use super::positions::Samples;
use crate::comparison::leaves::Leaves;

const NAMED_MAX: usize = 4;
const QUOTED_BYTES_MAX: usize = 200;

/// Compares a message of the archive with the most similar one of the feed.
pub(super) struct Difference {
    only_in_archive: Vec<String>,
    only_in_feed: Vec<String>,
    /// The members that are `null` only in the archive's message.
    pub(super) null_in_archive: Vec<String>,
    examples: [String; 2],
}

impl Difference {
    pub(super) fn of(message: &[u8], samples: &Samples) -> Option<Self> {
        let archived = Leaves::of(message)?;
        let compared = samples.values().filter_map(|sample| {
            let feed = Leaves::of(sample)?;
            let quote =
                |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES_MAX)]).into_owned();
            Some(Self {
                only_in_archive: archived.members_not_in(&feed),
                only_in_feed: feed.members_not_in(&archived),
                null_in_archive: archived.null_unlike(&feed),
                examples: [quote(message), quote(sample)],
            })
        });
        compared.min_by_key(|it| (it.only_in_archive.len(), it.only_in_feed.len()))
    }

    /// Returns the text that follows "the archive's messages".
    pub(super) fn describe(&self) -> String {
        let named = |pointers: &[String]| pointers[..pointers.len().min(NAMED_MAX)].join(", ");
        let parts = [
            ("have null at", &self.null_in_archive),
            ("also have", &self.only_in_archive),
            ("lack", &self.only_in_feed),
        ];
        let parts = parts.iter().filter(|(_, pointers)| !pointers.is_empty());
        let parts: Vec<String> = parts.map(|(verb, pointers)| format!("{verb} {}", named(pointers))).collect();
        let [archived, feed] = &self.examples;
        if parts.is_empty() { format!("look like {archived}, and the feed's like {feed}") } else { parts.join(" and ") }
    }

    pub(super) fn has_other_members(&self) -> bool {
        !self.only_in_archive.is_empty() || !self.only_in_feed.is_empty() || !self.null_in_archive.is_empty()
    }
}
