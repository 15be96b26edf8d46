//! The configuration keys of a feed's [`SymbolRules`](super::spec::SymbolRules).

use twinfeed_config::{Key, KeyKind, References, Secrecy};

use super::spec_keys::DAY_MS;

pub const SYMBOLS: &str = "twinfeed.symbols";
pub const SYMBOL_FIELD: &str = "twinfeed.symbol.field";
pub const SYMBOLS_SUBSCRIBE: &str = "twinfeed.symbols.subscribe";
pub const SYMBOLS_UNSUBSCRIBE: &str = "twinfeed.symbols.unsubscribe";
pub const SYMBOLS_ITEMS: &str = "twinfeed.symbols.items";
pub const SYMBOLS_PER_MESSAGE: &str = "twinfeed.symbols.per.message";
pub const SYMBOLS_SILENCE_MS: &str = "twinfeed.symbols.silence.ms";
pub(crate) const SYMBOL_KEY: &str = "twinfeed.symbol.key";
pub(crate) const SYMBOLS_UNANSWERED_MAX: &str = "twinfeed.symbols.unanswered.max";
pub(crate) const NUMBERS_PER_SYMBOL: &str = "twinfeed.gap.numbers.per.symbol";
/// The key in which a connector names its market.
#[doc(hidden)]
pub const MARKET: &str = "wsctl.market";
/// The key in which a definition of a market names the venue's list.
#[doc(hidden)]
pub const LIST_URL: &str = "twinfeed.market.symbols.url";

/// Maximum number of symbols of one connector. Venues allow far fewer on one connection.
pub const SYMBOLS_MAX: usize = 10_000;

/// The definitions of these keys.
pub(super) const SYMBOL_TABLE: &[Key] = &[
    Key::new(SYMBOLS, KeyKind::Text, "Comma-separated symbols that this connector records.").low(),
    Key::new(
        SYMBOL_FIELD,
        KeyKind::Text,
        "JSON pointer to the symbol in a message, such as /data/s. It is compared with twinfeed.symbols regardless of case.",
    )
    .low(),
    Key::new(
        NUMBERS_PER_SYMBOL,
        KeyKind::Flag,
        "Whether missing sequence numbers are a gap of their symbols only. Only those symbols' books are fetched again then, and records \
         list the gap in the header tf.gap.all but not in tf.gap. It needs twinfeed.dedup.sequence.by.",
    )
    .or("false")
    .low(),
    Key::new(
        SYMBOL_KEY,
        KeyKind::Flag,
        "Whether a record's key is its symbol, as text. The value stays unchanged. A message without a symbol has no key. It needs \
         twinfeed.symbol.field.",
    )
    .or("false")
    .low(),
    Key::new(
        SYMBOLS_SUBSCRIBE,
        KeyKind::Text,
        "Template of the messages that subscribe to twinfeed.symbols. They follow the other subscription messages. {symbols} is a JSON \
         array of the symbols' items, {symbols_csv} is the items joined by commas, {symbol} makes one message for each symbol, and {id} \
         numbers the messages. May contain references.",
    )
    .secrecy(Secrecy::Message)
    .references(References::Template)
    .low(),
    Key::new(
        SYMBOLS_ITEMS,
        KeyKind::Text,
        "JSON array of the strings or objects that stand for one symbol in {symbols}, such as [\"{symbol_lower}@trade\"]. If unset, \
         the item is the symbol itself.",
    )
    .low(),
    Key::new(
        SYMBOLS_PER_MESSAGE,
        KeyKind::Number { min: 1, max: SYMBOLS_MAX as i64 },
        "Maximum number of symbols in one subscription message. If unset, one message has all of them.",
    )
    .low(),
    Key::new(
        SYMBOLS_UNANSWERED_MAX,
        KeyKind::Number { min: 1, max: 1_000 },
        "Maximum number of messages for symbols that await their answers at one time. With more than 1, the server must answer each \
         message exactly once and in order, or name the symbol in each answer.",
    )
    .or("1")
    .low(),
    Key::new(
        SYMBOLS_UNSUBSCRIBE,
        KeyKind::Text,
        "Template of the message that unsubscribes from a silent symbol before it is subscribed again. It has the placeholders of \
         twinfeed.symbols.subscribe. May contain references.",
    )
    .secrecy(Secrecy::Message)
    .references(References::Template)
    .low(),
    Key::new(
        SYMBOLS_SILENCE_MS,
        KeyKind::Number { min: 0, max: 30 * DAY_MS },
        "Time in milliseconds after which a symbol without messages is named in the status and subscribed again; 0 disables it. It \
         needs twinfeed.symbol.field and twinfeed.symbols.subscribe.",
    )
    .or("0")
    .long()
    .low(),
];
