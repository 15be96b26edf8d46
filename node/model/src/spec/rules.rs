//! The optional rules for feeds that need more than a URL and a subscription: computed values, cursors, announced
//! disconnects, lists, channel numbers, snapshots and framing.

use std::borrow::Cow;

use twinfeed_dedup::{Delivery, Fields, MessageIdentity};
use twinfeed_writer::{reader::TextReader, snapshots::RefreshRules};

use super::{ConfigReader, FeedSpec, NamedVariable, SymbolRules, templates::is_template, variables::INPUT_ENCODINGS};
use crate::{
    encoding::Encoding,
    feed_keys::{ACK_MATCH, PAYLOAD_COMPRESSION, REPLY_MATCH},
    message_match::{MessageMatch, Pointer},
    rule_keys as keys,
    spec_keys::{BUFFER_FULL, DEDUP_MODE, REDUNDANCY},
};

const CURSOR_BYTES_MAX: usize = 1_024;
/// The shortest interval between fresh snapshots. Each costs a connection, and delays updates.
const SNAPSHOT_INTERVAL_MS_MIN: u64 = 1_000;

/// The optional rules of a feed. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FeedRules {
    /// Each after those that it uses.
    pub variables: Vec<NamedVariable>,
    pub cursor: Option<CursorSpec>,
    pub renewal: Option<RenewalSpec>,
    pub messages: MessageRules,
    pub snapshot: Option<SnapshotSpec>,
    /// The encoding of subscription and ping messages; anything but `Raw` is sent as binary.
    pub outgoing: Encoding,
    pub offers_deflate: bool,
}

impl FeedRules {
    /// Returns what the merge may assume about the feed's connections.
    pub fn delivery(&self) -> Delivery {
        match self.cursor.as_ref().and_then(|cursor| Fields::only(&[&cursor.field.to_string()]).ok()) {
            Some(cursor) => Delivery::Replayed(cursor.into()),
            None if self.messages.is_distributed => Delivery::Distributed,
            None => Delivery::Live,
        }
    }

    /// Returns how the feed's own snapshots are fetched again, if they are.
    #[doc(hidden)]
    pub fn refresh(&self, symbols: &SymbolRules) -> Option<RefreshRules> {
        let SnapshotSpec { is_snapshot, interval_ms } = self.snapshot.clone().filter(|it| it.interval_ms > 0)?;
        let symbols_per_message = symbols.template.as_ref().map_or(0, |template| template.symbols_per_message);
        Some(RefreshRules { is_snapshot: is_snapshot.into_reader(), interval_ms, symbols_per_message })
    }
}

/// The rules that decide which messages reach the merge, and with which bytes. Both subscriptions must have the same.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MessageRules {
    pub zstd: Option<ZstdSpec>,
    pub split: Option<SplitSpec>,
    pub channels: Option<ChannelSpec>,
    pub filter: Option<MessageMatch>,
    /// Messages that are answered are data too.
    pub keeps_answered: bool,
    /// The server sends each message to only one of the connections.
    pub is_distributed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CursorSpec {
    pub field: Pointer,
    pub parameter: Option<String>,
    pub initial: Option<String>,
    pub rewind: u64,
}

impl CursorSpec {
    /// Returns the cursor of a message: a number or a short string.
    pub fn of<'a>(&self, message: &'a [u8]) -> Option<Cow<'a, str>> {
        let is_usable = |text: &str| {
            (1..=CURSOR_BYTES_MAX).contains(&text.len()) && text != "null" && !text.starts_with(['{', '['])
        };
        self.field.text(message).filter(|text| is_usable(text))
    }

    /// Returns [`Self::of`] as a function for the writer.
    #[doc(hidden)]
    pub fn into_reader(self) -> TextReader {
        TextReader::new(move |message| self.of(message))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenewalSpec {
    pub announcement: MessageMatch,
    pub url: Option<Pointer>,
    /// A connection to the announced URL has to subscribe.
    pub resubscribes: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZstdSpec {
    pub dictionary_file: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitSpec {
    /// `None`: the message is the list.
    pub field: Option<Pointer>,
    pub elements_max: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelSpec {
    pub field: Pointer,
    pub ack_id: Pointer,
    pub ack_names: Vec<Pointer>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotSpec {
    pub is_snapshot: MessageMatch,
    /// 0: never.
    pub interval_ms: u64,
}

impl ConfigReader<'_> {
    pub(super) fn rules(&mut self) -> FeedRules {
        let outgoing = self.text(keys::OUTGOING_ENCODING).unwrap_or_default();
        let rules = FeedRules {
            // They are converted from those of the options.
            variables: Vec::new(),
            cursor: self.cursor(),
            renewal: self.renewal(),
            messages: self.message_rules(),
            snapshot: self.snapshot(),
            outgoing: INPUT_ENCODINGS.iter().find(|(name, _)| *name == outgoing).map_or(Encoding::Raw, |it| it.1),
            offers_deflate: self.flag(keys::PERMESSAGE_DEFLATE),
        };
        if rules.messages.is_distributed {
            self.check_distributed(&rules);
        }
        rules
    }

    pub(super) fn check_cursor_is_compared(&mut self, rules: &FeedRules, identity: &MessageIdentity) {
        if rules.cursor.as_ref().is_some_and(|cursor| !identity.compares_field(&cursor.field.to_string())) {
            let text = "the cursor is not among the compared fields, so those must identify a message: one that equals an earlier one \
                        is taken for its replay";
            self.warn(keys::CURSOR_FIELD, text);
        }
    }

    /// Checks that the messages to send have the configured encoding, unless they have references.
    pub(super) fn check_outgoing(&mut self, feed: &FeedSpec) {
        let mut messages = feed.subscription_messages.iter().chain(&feed.keep_alive.ping);
        if messages.any(|text| !text.has_reference() && feed.rules.outgoing.decode(text.expose().as_bytes()).is_none())
        {
            self.error(keys::OUTGOING_ENCODING, "A subscription or ping message does not have this encoding", "");
        }
    }

    /// Adds an error for each of `dependent` that is given without `key`.
    pub(super) fn needs(&mut self, key: &str, dependent: &[&str]) {
        for other in dependent {
            if self.is_given(other) && !self.is_given(key) {
                self.lacks(other, key);
            }
        }
    }

    fn cursor(&mut self) -> Option<CursorSpec> {
        self.needs(keys::CURSOR_FIELD, &[keys::CURSOR_PARAMETER, keys::CURSOR_INITIAL, keys::CURSOR_REWIND]);
        let field = self.pointer(keys::CURSOR_FIELD)?;
        let parameter = self.text(keys::CURSOR_PARAMETER);
        let is_placed = self.config.iter().any(|(key, value)| is_template(key) && value.contains("${cursor:value}"));
        if parameter.is_none() && !is_placed {
            let hint = format!("set {}, or write ${{cursor:value}} where the feed expects it", keys::CURSOR_PARAMETER);
            self.error(keys::CURSOR_FIELD, "The cursor would not be sent to the feed", hint);
        }
        let initial = self.text(keys::CURSOR_INITIAL);
        let rewind = self.unsigned(keys::CURSOR_REWIND);
        for (key, value, why) in [
            (
                DEDUP_MODE,
                "sequence",
                "numbers that start again would be taken for a replay; remove it, or use distinct",
            ),
            (BUFFER_FULL, "spill", "the feed would replay what is on disk; use block, which loses nothing either"),
        ] {
            if self.has_value(key, value) {
                self.invalid(key, value, &format!("It cannot be combined with {}", keys::CURSOR_FIELD), why);
            }
        }
        Some(CursorSpec { field, parameter, initial, rewind })
    }

    fn renewal(&mut self) -> Option<RenewalSpec> {
        self.needs(keys::RENEW_MATCH, &[keys::RENEW_URL_FIELD]);
        self.needs(keys::RENEW_URL_FIELD, &[keys::RENEW_RESUBSCRIBE]);
        let url = self.pointer(keys::RENEW_URL_FIELD);
        let resubscribes = self.flag(keys::RENEW_RESUBSCRIBE);
        Some(RenewalSpec { announcement: self.message_match(keys::RENEW_MATCH)?, url, resubscribes })
    }

    fn message_rules(&mut self) -> MessageRules {
        let is_zstd = self.has_value(PAYLOAD_COMPRESSION, "zstd");
        let dictionary_file = self.text(keys::PAYLOAD_DICTIONARY);
        if dictionary_file.is_some() && !is_zstd {
            self.lacks(keys::PAYLOAD_DICTIONARY, &format!("{PAYLOAD_COMPRESSION}=zstd"));
        }
        let keeps_answered = self.flag(keys::REPLY_KEEP);
        if keeps_answered {
            self.needs(REPLY_MATCH, &[keys::REPLY_KEEP]);
        }
        if self.is_given(keys::FILTER_MATCH) && self.has_value(DEDUP_MODE, "sequence") {
            self.warn(keys::FILTER_MATCH, "the sequence numbers of messages that it drops are reported as gaps");
        }
        MessageRules {
            zstd: is_zstd.then_some(ZstdSpec { dictionary_file }),
            split: self.split(),
            channels: self.channels(),
            filter: self.message_match(keys::FILTER_MATCH),
            keeps_answered,
            is_distributed: self.has_value(DEDUP_MODE, "none"),
        }
    }

    /// A field implies `twinfeed.split`.
    fn split(&mut self) -> Option<SplitSpec> {
        let field = self.pointer(keys::SPLIT_FIELD);
        let elements_max = self.unsigned(keys::SPLIT_ELEMENTS_MAX) as usize;
        if self.flag(keys::SPLIT) || field.is_some() && !self.is_given(keys::SPLIT) {
            return Some(SplitSpec { field, elements_max });
        }
        for key in [keys::SPLIT_FIELD, keys::SPLIT_ELEMENTS_MAX] {
            if self.is_given(key) {
                self.lacks(key, &format!("{}=true", keys::SPLIT));
            }
        }
        None
    }

    fn channels(&mut self) -> Option<ChannelSpec> {
        self.needs(keys::CHANNEL_FIELD, &[keys::CHANNEL_ACK_ID, keys::CHANNEL_ACK_NAMES]);
        for key in [ACK_MATCH, keys::CHANNEL_ACK_ID, keys::CHANNEL_ACK_NAMES] {
            self.needs(key, &[keys::CHANNEL_FIELD]);
        }
        let field = self.pointer(keys::CHANNEL_FIELD);
        let ack_id = self.pointer(keys::CHANNEL_ACK_ID);
        let names = self.text(keys::CHANNEL_ACK_NAMES)?;
        match names.split(',').map(|name| Pointer::parse(name.trim())).collect() {
            Ok(ack_names) => Some(ChannelSpec { field: field?, ack_id: ack_id?, ack_names }),
            Err(why) => {
                self.invalid(keys::CHANNEL_ACK_NAMES, &names, &why, "for example /channel,/symbol");
                None
            }
        }
    }

    fn snapshot(&mut self) -> Option<SnapshotSpec> {
        if !self.is_given(crate::archive_keys::SNAPSHOT_URL) {
            self.needs(keys::SNAPSHOT_MATCH, &[keys::SNAPSHOT_INTERVAL_MS]);
        }
        let interval_ms = self.unsigned(keys::SNAPSHOT_INTERVAL_MS);
        if (1..SNAPSHOT_INTERVAL_MS_MIN).contains(&interval_ms) {
            let why = format!("Value must be 0, or at least {SNAPSHOT_INTERVAL_MS_MIN}");
            self.invalid(keys::SNAPSHOT_INTERVAL_MS, &interval_ms.to_string(), &why, "for example 60000");
        }
        if interval_ms > 0 && self.is_given(keys::CURSOR_FIELD) {
            let why = format!("a connection that resumes from {} gets no snapshot", keys::CURSOR_FIELD);
            self.invalid(keys::SNAPSHOT_INTERVAL_MS, &interval_ms.to_string(), &why, "remove one of the two keys");
        }
        Some(SnapshotSpec { is_snapshot: self.message_match(keys::SNAPSHOT_MATCH)?, interval_ms })
    }

    /// Refuses the settings that assume equal connections, or that open a connection whose messages are not written.
    fn check_distributed(&mut self, rules: &FeedRules) {
        let fetches_snapshots = rules.snapshot.as_ref().is_some_and(|snapshot| snapshot.interval_ms > 0);
        for (key, conflicts, why) in [
            (REDUNDANCY, self.has_value(REDUNDANCY, "triple"), "the messages of the third subscription would be lost"),
            (keys::SNAPSHOT_INTERVAL_MS, fetches_snapshots, "the messages of its connection would be lost"),
            (keys::CURSOR_FIELD, rules.cursor.is_some(), "the connections have no common position"),
        ] {
            if conflicts {
                self.error(key, format!("{key} cannot have this value with {DEDUP_MODE}=none: {why}"), "remove it");
            }
        }
        if !self.has_value(REDUNDANCY, "single") && !rules.messages.keeps_answered {
            let text = "both subscriptions are written, so a feed that sends each message to every connection is written twice; and a \
                        node that fails loses its uncommitted messages without a gap event";
            self.warn(DEDUP_MODE, text);
        }
    }
}

#[cfg(test)]
#[path = "rules_test.rs"]
mod tests;
