//! The template of the messages that subscribe to symbols, and the filling in of its placeholders (docs/markets.md).

use serde_json::value::RawValue;

use super::with_symbol;
use crate::secret::Secret;

/// How a connector's symbols are subscribed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SymbolTemplate {
    pub subscribe: Secret,
    pub unsubscribe: Option<Secret>,
    pub(super) items: Vec<SymbolItem>,
    /// At least 1.
    #[doc(hidden)]
    pub symbols_per_message: usize,
    /// How many of its messages may await their answers at one time.
    #[doc(hidden)]
    pub unanswered_max: usize,
}

/// One of the entries that stand for a symbol in a list, with its placeholders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SymbolItem {
    json: String,
    /// The same as `json`, except that a string is unquoted.
    plain: String,
}

impl SymbolItem {
    pub(super) fn of(item: &RawValue) -> Self {
        let json = item.get().to_owned();
        Self { plain: serde_json::from_str(&json).unwrap_or_else(|_| json.clone()), json }
    }
}

impl SymbolTemplate {
    /// Returns whether a symbol has several items, so that a server may accept one and reject another.
    pub fn has_several_items(&self) -> bool {
        self.items.len() > 1
    }

    /// Fills in the placeholders of `text`, which is one of the templates or a part of one, for the message number `id`.
    pub fn fill(&self, text: &str, symbols: &[&str], id: usize) -> String {
        let mut filled = text.replace("{id}", &id.to_string());
        if filled.contains("{symbols}") {
            filled = filled.replace("{symbols}", &format!("[{}]", self.list(symbols, |item| &item.json)));
        }
        if filled.contains("{symbols_csv}") {
            filled = filled.replace("{symbols_csv}", &self.list(symbols, |item| &item.plain));
        }
        match symbols {
            [symbol] => with_symbol(&filled, symbol, str::to_owned),
            _ => filled,
        }
    }

    /// Joins the items of these symbols with commas.
    fn list(&self, symbols: &[&str], text_of: fn(&SymbolItem) -> &str) -> String {
        let mut list = Vec::new();
        for symbol in symbols {
            list.extend(self.items.iter().map(|item| with_symbol(text_of(item), symbol, str::to_owned)));
        }
        list.join(",")
    }

    /// Returns an upper bound on the size of all subscription messages, without building them.
    pub(super) fn expanded_bytes_max(&self, names: &[String]) -> usize {
        let places = |text: &str| text.matches("{symbol").count();
        let name_bytes: usize = names.iter().map(String::len).sum();
        let item_bytes = |item: &SymbolItem| item.json.len() * names.len() + places(&item.json) * name_bytes;
        let list_bytes: usize = self.items.iter().map(item_bytes).sum();
        let text = self.subscribe.expose();
        let messages = names.len().div_ceil(self.symbols_per_message);
        (messages * text.len()).saturating_add(list_bytes.saturating_mul(places(text)))
    }
}
