//! The configuration keys of a feed's [`SymbolRules`](super::spec::SymbolRules).

use twinfeed_config::{Key, KeyKind};

pub const SYMBOLS: &str = "twinfeed.symbols";
pub const SYMBOL_FIELD: &str = "twinfeed.symbol.field";

/// The definitions of these keys.
pub(super) const SYMBOL_TABLE: &[Key] = &[
    Key::new(SYMBOLS, KeyKind::Text, "Comma-separated symbols that this connector records.").low(),
    Key::new(
        SYMBOL_FIELD,
        KeyKind::Text,
        "JSON pointer to the symbol in a message, such as /data/s. It is compared with twinfeed.symbols regardless of case.",
    )
    .low(),
];
