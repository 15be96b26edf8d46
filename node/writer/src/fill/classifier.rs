//! Finds the symbol and the kind of a message, so that a fill knows which records an answer must join.
//!
//! Messages are of one kind if they have the same member names, as trades have and book updates do not.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use twinfeed_dedup::{MessageIdentity, SequenceFields, SequenceRange};
use xxhash_rust::xxh3::xxh3_64;

use super::{Addressing, ArchiveRules};
use crate::{
    gaps::sequence::channel_name,
    history::{Hex, Intervals, Symbol},
    reader::{Reader, TextReader},
    settings::StreamConfig,
};

/// More symbols than this suggest a field that differs in every message.
pub(super) const SYMBOLS_MAX: usize = 65_536;
/// A longer text is not looked up as a symbol.
const SYMBOL_BYTES_MAX: usize = 64;

#[derive(Debug, Clone)]
pub(crate) struct Classifier {
    pub(super) identity: MessageIdentity,
    pub(super) is_by_number: bool,
    is_per_symbol: bool,
    symbol: Option<TextReader>,
    is_archived: Option<Reader<bool>>,
    pub(super) cursor: Option<TextReader>,
    /// The configured symbols by their plain forms.
    listed: Arc<HashMap<String, Symbol>>,
    /// The configured symbol, if any, for each text that has been looked up.
    resolved: HashMap<Vec<u8>, Option<Symbol>>,
    channels: HashMap<u128, Symbol>,
    whole_feed: Symbol,
    /// The periods in which the topic may have got a connection's preamble. A message of a preamble can be of any age, so its
    /// record is *undated*: a request for its receive time need not return it.
    pub(super) preambles: Intervals,
}

/// What a message is.
#[derive(Debug)]
pub(super) struct Class {
    pub(super) symbol: Symbol,
    pub(super) kind: Hex,
    /// Its channel and sequence numbers, if it has any.
    pub(super) numbers: Option<(Symbol, SequenceRange)>,
}

/// Returns a symbol's letters and digits in lower case. Feeds and archives often differ in the rest.
pub(crate) fn plain(symbol: &str) -> String {
    symbol.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns a text, and then its words.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    std::iter::once(text).chain(text.split(['@', '.', ':', ' ']))
}

impl Classifier {
    pub(super) fn new(config: &StreamConfig, rules: &ArchiveRules) -> Self {
        Self {
            identity: config.identity.clone(),
            is_by_number: rules.addressing == Addressing::Numbers,
            is_per_symbol: rules.is_per_symbol,
            symbol: config.symbol.clone(),
            is_archived: rules.is_archived.clone(),
            cursor: rules.cursor.clone().filter(|_| rules.addressing == Addressing::Cursor),
            listed: Arc::new(config.symbols.iter().map(|name| (plain(name), Arc::clone(name))).collect()),
            resolved: HashMap::new(),
            channels: HashMap::new(),
            whole_feed: Symbol::default(),
            preambles: Intervals::default(),
        }
    }

    pub(super) fn is_undated(&self, received_ms: u64) -> bool {
        self.preambles.covers(received_ms..received_ms.saturating_add(1))
    }

    pub(super) fn fields(&self) -> Option<&SequenceFields> {
        if let MessageIdentity::Numbered(fields) = &self.identity { Some(fields) } else { None }
    }

    /// Returns whether the configuration says which messages the archive has.
    pub(super) fn knows_archived(&self) -> bool {
        self.is_by_number || self.is_archived.is_some()
    }

    /// Returns `None` for a message that the archive does not have.
    pub(super) fn classify(&mut self, message: &[u8]) -> Option<Class> {
        if self.is_archived.as_ref().is_some_and(|is_archived| !is_archived.read(message)) {
            return None;
        }
        let numbers = self.numbers(message);
        if self.is_by_number {
            return Some(Class { symbol: Arc::clone(&numbers.as_ref()?.0), kind: Hex(0), numbers });
        }
        let mut symbol = None;
        let kind = if !self.is_per_symbol {
            kind_of(message, |_| {})
        } else if let Some(reader) = &self.symbol {
            let text = reader.read(message);
            symbol = text.and_then(|text| self.listed_symbol(text.as_bytes()));
            kind_of(message, |_| {})
        } else {
            kind_of(message, |value| symbol = symbol.take().or_else(|| self.listed_symbol(value)))
        };
        Some(Class { symbol: symbol.unwrap_or_else(|| Arc::clone(&self.whole_feed)), kind, numbers })
    }

    pub(super) fn numbers(&mut self, message: &[u8]) -> Option<(Symbol, SequenceRange)> {
        let MessageIdentity::Numbered(fields) = &self.identity else { return None };
        let range = fields.range(message)?;
        if self.channels.len() >= SYMBOLS_MAX && !self.channels.contains_key(&range.channel) {
            return None;
        }
        let name = self.channels.entry(range.channel).or_insert_with(|| channel_name(fields, message));
        Some((Arc::clone(name), range))
    }

    /// Returns the configured symbol that a text is, or has as one of its words, as `btcusdt@trade` has.
    pub(super) fn listed(&self, text: &str) -> Option<Symbol> {
        words(text).find_map(|word| self.listed.get(&plain(word))).cloned()
    }

    /// Also recognises these symbols, which the stream had during a gap.
    pub(super) fn learn(&mut self, symbols: &BTreeSet<Symbol>) {
        for symbol in symbols {
            if !self.listed.contains_key(&plain(symbol)) {
                Arc::make_mut(&mut self.listed).insert(plain(symbol), Arc::clone(symbol));
                self.resolved.clear();
            }
        }
    }

    /// Like [`Self::listed`], and remembers the result.
    fn listed_symbol(&mut self, text: &[u8]) -> Option<Symbol> {
        if let Some(known) = self.resolved.get(text) {
            return known.clone();
        }
        let is_number = || text.iter().all(|byte| byte.is_ascii_digit() || *byte == b'.');
        if text.len() > SYMBOL_BYTES_MAX || self.symbol.is_none() && is_number() {
            return None;
        }
        let found = self.listed(std::str::from_utf8(text).ok()?);
        if self.resolved.len() >= SYMBOLS_MAX {
            self.resolved.clear();
        }
        self.resolved.insert(text.to_vec(), found.clone());
        found
    }
}

/// Returns a hash of a message's member names that ignores their order and repeats, and passes its other texts to `value`.
pub(super) fn kind_of(message: &[u8], mut value: impl FnMut(&[u8])) -> Hex {
    let mut kind = 0_u128;
    let mut at = 0;
    while let Some(quote) = message.get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'"')) {
        let start = at + quote + 1;
        let mut end = start;
        while let Some(byte) = message.get(end).filter(|byte| **byte != b'"') {
            end += if *byte == b'\\' { 2 } else { 1 };
        }
        let Some(text) = message.get(start..end) else { break };
        at = end + 1;
        if message.get(at..).and_then(|rest| rest.trim_ascii_start().first()) == Some(&b':') {
            let hash = xxh3_64(text);
            kind |= 1 << (hash & 127) | 1 << (hash >> 7 & 127);
        } else {
            value(text);
        }
    }
    Hex(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_depends_only_on_the_member_names() {
        let kind = |text: &str| kind_of(text.as_bytes(), |_| {});
        assert_eq!(kind(r#"{"s":"A","data":[{"p":"1"}]}"#), kind(r#"{"data" : [{"p":2},{"p":"\":"}],"s":"B"}"#));
        assert_ne!(kind(r#"{"s":"A","p":1}"#), kind(r#"{"s":"A","u":1}"#));
        assert_eq!(kind(r#"["unfinished\"#), Hex(0));
    }
}
