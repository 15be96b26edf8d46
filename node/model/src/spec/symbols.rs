//! The symbols of a connector, and where a message names its symbol.

use super::ConfigReader;
use crate::{message_match::Pointer, symbol_keys as keys};

/// The settings that concern single symbols. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SymbolRules {
    /// The symbols, in the configured order and spelling.
    pub names: Vec<String>,
    /// Where a message names its symbol.
    pub field: Option<Pointer>,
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

impl ConfigReader<'_> {
    pub(super) fn symbol_rules(&mut self) -> SymbolRules {
        let list = self.text(keys::SYMBOLS).unwrap_or_default();
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        SymbolRules { names, field: self.pointer(keys::SYMBOL_FIELD) }
    }
}
