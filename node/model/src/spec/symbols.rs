//! The symbols of a connector, where a message names its symbol, and how the symbols are subscribed.

use std::{collections::BTreeSet, ops::Range};

use serde_json::value::RawValue;

use super::{ConfigReader, SymbolItem, SymbolTemplate, message_syntax::json_error};
use crate::{
    feed_keys::SUBSCRIPTION_MESSAGES_MAX,
    message_match::Pointer,
    secret::Secret,
    spec_keys::{DEDUP_SPAN_MS, REDUNDANCY},
    symbol_keys::{self as keys, SYMBOLS_MAX},
};

/// The longest names of real instruments, those of options and prediction markets, have about 80 bytes.
const SYMBOL_BYTES_MAX: usize = 128;
/// Each item is a channel of the symbol, and no venue has this many.
const ITEMS_MAX: usize = 32;
/// Maximum size of all messages that a template expands to. Each connection keeps a copy of them.
const EXPANDED_BYTES_MAX: usize = 2 * 1024 * 1024;
/// A shorter silence cannot be measured, because a connection checks its timers about once a second.
const SILENCE_MS_MIN: u64 = 1_000;

/// The settings that concern single symbols. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SymbolRules {
    /// The symbols, in the configured order and spelling.
    pub names: Vec<String>,
    /// Where a message names its symbol.
    pub field: Option<Pointer>,
    /// `None` if the symbols are subscribed by the URL or by hand-written messages.
    pub template: Option<SymbolTemplate>,
    /// The time after which a symbol without messages is subscribed again; 0: never.
    pub silence_ms: u64,
    /// The shortest time between two subscriptions to a silent symbol on one connection.
    pub resubscription_ms_min: u64,
}

impl SymbolRules {
    /// Returns the symbols of each message that the template expands to, as positions in `names`.
    pub fn batches(&self) -> impl ExactSizeIterator<Item = Range<usize>> + use<> {
        let (symbols, size) = self.template.as_ref().map_or((0, 1), |it| (self.names.len(), it.symbols_per_message));
        (0..symbols).step_by(size).map(move |first| first..symbols.min(first + size))
    }

    /// Returns the messages that subscribe to all symbols.
    pub(super) fn subscription_messages(&self) -> Vec<Secret> {
        let Some(template) = &self.template else { return Vec::new() };
        let message = |(id, batch): (usize, Range<usize>)| {
            let symbols: Vec<&str> = self.names[batch].iter().map(String::as_str).collect();
            Secret::new(template.fill(template.subscribe.expose(), &symbols, id))
        };
        (1..).zip(self.batches()).map(message).collect()
    }
}

/// Replaces `{symbol}`, `{symbol_lower}` and `{symbol_upper}` in `text`. `escape` encodes the symbol for its place.
pub fn with_symbol(text: &str, symbol: &str, escape: impl Fn(&str) -> String) -> String {
    text.replace("{symbol_lower}", &escape(&symbol.to_lowercase()))
        .replace("{symbol_upper}", &escape(&symbol.to_uppercase()))
        .replace("{symbol}", &escape(symbol))
}

/// Returns whether `text` has a placeholder that [`with_symbol`] replaces.
pub fn names_a_symbol(text: &str) -> bool {
    ["{symbol}", "{symbol_lower}", "{symbol_upper}"].iter().any(|placeholder| text.contains(placeholder))
}

fn lists_items(text: &str) -> bool {
    text.contains("{symbols}") || text.contains("{symbols_csv}")
}

impl ConfigReader<'_> {
    pub(super) fn symbol_rules(&mut self) -> SymbolRules {
        let names = self.symbol_names();
        let template = self.symbol_template(&names);
        let silence_ms = self.silence_ms();
        // Each subscription may yield the same snapshot. Within the span, the merge would take that for a stuck connection.
        // Another reader is used, because the errors in that key are reported elsewhere.
        let span_ms = if silence_ms > 0 { ConfigReader::new(self.config).unsigned(DEDUP_SPAN_MS) } else { 0 };
        let field = self.pointer(keys::SYMBOL_FIELD);
        SymbolRules { names, field, template, silence_ms, resubscription_ms_min: 2 * span_ms }
    }

    /// Returns the messages that subscribe to the symbols, which follow `earlier` other subscription messages.
    pub(super) fn symbol_messages(&mut self, earlier: usize) -> Vec<Secret> {
        // `feed_options` reports the errors in these keys, so another reader is used here.
        let rules = ConfigReader::new(self.config).symbol_rules();
        let total = earlier + rules.batches().len();
        if rules.template.is_some() && total > SUBSCRIPTION_MESSAGES_MAX {
            let message =
                format!("The symbols need {total} subscription messages, and the limit is {SUBSCRIPTION_MESSAGES_MAX}");
            let hint = format!("raise {}, or spread the symbols over more connectors", keys::SYMBOLS_PER_MESSAGE);
            self.error(keys::SYMBOLS_SUBSCRIBE, message, hint);
        }
        let messages = rules.subscription_messages();
        if let Some(why) = messages.first().and_then(|message| json_error(message.expose())) {
            self.warn(keys::SYMBOLS_SUBSCRIBE, format!("the expanded message looks like JSON but is not: {why}"));
        }
        messages
    }

    fn symbol_names(&mut self) -> Vec<String> {
        let list = self.text(keys::SYMBOLS).unwrap_or_default();
        let names: Vec<&str> = list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        if names.len() > SYMBOLS_MAX {
            let message = format!("{} has {} symbols, and the limit is {SYMBOLS_MAX}", keys::SYMBOLS, names.len());
            self.error(keys::SYMBOLS, message, "spread the symbols over more connectors");
            return Vec::new();
        }
        // Without these characters a symbol needs no escape in JSON, and cannot form a placeholder or a reference.
        let is_reserved = |letter: char| letter.is_control() || matches!(letter, '"' | '\\' | '{' | '}');
        if let Some(position) = names.iter().position(|it| it.len() > SYMBOL_BYTES_MAX || it.contains(is_reserved)) {
            let message = format!(
                "Symbol {} of {} has more than {SYMBOL_BYTES_MAX} bytes, or contains a quotation mark, a backslash, a \
                 brace or a control character",
                position + 1,
                keys::SYMBOLS
            );
            self.error(keys::SYMBOLS, message, "separate the symbols with commas, as in BTCUSDT,ETHUSDT");
        }
        let mut seen = BTreeSet::new();
        if let Some(repeated) = names.iter().find(|name| !seen.insert(name.to_lowercase())) {
            let message = format!("{} has the symbol {repeated} twice", keys::SYMBOLS);
            self.error(keys::SYMBOLS, message, "remove one; symbols are compared regardless of case");
        }
        names.into_iter().map(str::to_owned).collect()
    }

    fn symbol_template(&mut self, names: &[String]) -> Option<SymbolTemplate> {
        let dependent =
            [keys::SYMBOLS_ITEMS, keys::SYMBOLS_PER_MESSAGE, keys::SYMBOLS_UNSUBSCRIBE, keys::SYMBOLS_UNANSWERED_MAX];
        self.needs(keys::SYMBOLS_SUBSCRIBE, &dependent);
        let unsubscribe = self.text_with_symbols(keys::SYMBOLS_UNSUBSCRIBE).map(Secret::new);
        let subscribe = self.text_with_symbols(keys::SYMBOLS_SUBSCRIBE)?;
        if self.config.get(keys::SYMBOLS).is_none_or(|list| list.split(',').all(|name| name.trim().is_empty())) {
            self.lacks(keys::SYMBOLS_SUBSCRIBE, keys::SYMBOLS);
        }
        if self.is_given(keys::SYMBOLS_ITEMS) && !lists_items(&subscribe) {
            self.lacks(keys::SYMBOLS_ITEMS, &format!("{{symbols}} or {{symbols_csv}} in {}", keys::SYMBOLS_SUBSCRIBE));
        }
        let limit = self.is_given(keys::SYMBOLS_PER_MESSAGE).then(|| self.unsigned(keys::SYMBOLS_PER_MESSAGE) as usize);
        let is_single = names_a_symbol(&subscribe);
        if let Some(limit) = limit.filter(|limit| is_single && *limit > 1) {
            let why = "a template with {symbol} makes one message for each symbol";
            self.invalid(keys::SYMBOLS_PER_MESSAGE, &limit.to_string(), why, "remove it, or use {symbols}");
        }
        let template = SymbolTemplate {
            subscribe: Secret::new(subscribe),
            unsubscribe,
            items: self.symbol_items()?,
            unanswered_max: self.unsigned(keys::SYMBOLS_UNANSWERED_MAX) as usize,
            symbols_per_message: if is_single { 1 } else { limit.unwrap_or(SYMBOLS_MAX).max(1) },
        };
        if template.expanded_bytes_max(names) > EXPANDED_BYTES_MAX {
            let message = format!("The subscription messages would have more than {EXPANDED_BYTES_MAX} bytes in all");
            self.error(keys::SYMBOLS_SUBSCRIBE, message, "spread the symbols over more connectors");
            return None;
        }
        Some(template)
    }

    /// Returns the text of a template, which must say where its symbols go.
    fn text_with_symbols(&mut self, key: &str) -> Option<String> {
        let text = self.text(key)?;
        if !names_a_symbol(&text) && !lists_items(&text) {
            let message = format!("Invalid value for configuration {key}: it has no place for the symbols");
            self.error(key, message, "write {symbols}, {symbols_csv} or {symbol} where the feed expects them");
            return None;
        }
        Some(text)
    }

    fn symbol_items(&mut self) -> Option<Vec<SymbolItem>> {
        let text = self.text(keys::SYMBOLS_ITEMS).unwrap_or_else(|| r#"["{symbol}"]"#.to_owned());
        let why = match serde_json::from_str::<Vec<&RawValue>>(&text) {
            Err(_) => "Not a JSON array".to_owned(),
            Ok(items) if !(1..=ITEMS_MAX).contains(&items.len()) => format!("It must have 1 to {ITEMS_MAX} items"),
            Ok(items) if !items.iter().all(|item| names_a_symbol(item.get())) => {
                "Each item must contain {symbol}, {symbol_lower} or {symbol_upper}".to_owned()
            }
            Ok(items) => return Some(items.into_iter().map(SymbolItem::of).collect()),
        };
        self.invalid(keys::SYMBOLS_ITEMS, &text, &why, r#"for example ["{symbol_lower}@trade"]"#);
        None
    }

    fn silence_ms(&mut self) -> u64 {
        let key = keys::SYMBOLS_SILENCE_MS;
        let silence_ms = self.unsigned(key);
        if silence_ms == 0 {
            return 0;
        }
        if silence_ms < SILENCE_MS_MIN {
            let why = format!("Value must be 0, or at least {SILENCE_MS_MIN}");
            self.invalid(key, &silence_ms.to_string(), &why, "for example 300000");
        }
        self.needs(keys::SYMBOLS_SUBSCRIBE, &[key]);
        self.needs(keys::SYMBOL_FIELD, &[key]);
        if self.is_given(keys::SYMBOLS_UNSUBSCRIBE) && self.has_value(REDUNDANCY, "single") {
            let message = "With one subscription, a symbol's messages would be missed while it is unsubscribed";
            self.error(keys::SYMBOLS_UNSUBSCRIBE, message, "remove it, or set twinfeed.redundancy=dual");
        }
        self.refuse_repeated_cursor(key);
        silence_ms
    }

    /// Refuses `key`, which repeats a symbol's subscription on an open connection, if that would send an outdated cursor.
    pub(super) fn refuse_repeated_cursor(&mut self, key: &str) {
        if self.config.get(keys::SYMBOLS_SUBSCRIBE).is_some_and(|text| text.contains("${cursor:value}")) {
            let message = format!(
                "{key} cannot be combined with ${{cursor:value}} in {}: a repeated subscription would replay old messages",
                keys::SYMBOLS_SUBSCRIBE
            );
            self.error(key, message, "remove it");
        }
    }
}

#[cfg(test)]
#[path = "symbols_test.rs"]
mod tests;
