//! Finds the configured symbols that a text names. Pure.

use std::collections::HashMap;

/// The positions of a connector's symbols, by their names in lower case.
#[derive(Default)]
pub(super) struct SymbolIndex {
    positions: HashMap<String, usize>,
    name_bytes_max: usize,
}

impl SymbolIndex {
    pub(super) fn new(names: &[String]) -> Self {
        let positions: HashMap<String, usize> = names.iter().map(|name| name.to_lowercase()).zip(0..).collect();
        Self { name_bytes_max: positions.keys().map(String::len).max().unwrap_or(0), positions }
    }

    /// Returns the symbols that are whole words of `text`, in ascending order. The longest match counts, so
    /// `BTC-USD-SWAP` does not also name `BTC-USD`. The keys of a JSON object do not count.
    pub(super) fn named_in(&self, text: &[u8]) -> Vec<usize> {
        if self.positions.is_empty() {
            return Vec::new();
        }
        let text = String::from_utf8_lossy(text).to_lowercase().replace("\\/", "/");
        let is_in_word = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_alphanumeric);
        let mut named = Vec::new();
        let mut start = 0;
        while start < text.len() {
            let symbol_until = |end: usize| {
                let position = self.positions.get(text.get(start..end).filter(|_| !is_in_word(end))?)?;
                (!text[end..].starts_with("\":")).then_some((*position, end))
            };
            let begins_word = start == 0 || !is_in_word(start - 1);
            let ends = start + 1..=text.len().min(start + self.name_bytes_max);
            match begins_word.then(|| ends.rev().find_map(symbol_until)).flatten() {
                Some((position, end)) => {
                    named.push(position);
                    start = end;
                }
                None => start += 1,
            }
        }
        named.sort_unstable();
        named.dedup();
        named
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_name_a_symbol_and_the_longest_wins() {
        let index = SymbolIndex::new(&["BTC-USD", "BTC-USD-SWAP", "ETH/USD", "T", "币安"].map(str::to_owned));
        for (text, expected) in [
            ("no btc-usd@trade", &[0][..]),
            ("instId:BTC-USD-SWAP is unknown", &[1]),
            (r#"{"T":"error","pair":"ETH\/USD"}"#, &[2]),
            ("WBTC-USD BTC-USDT", &[]),
            ("é币安,T", &[3, 4]),
        ] {
            assert_eq!(index.named_in(text.as_bytes()), expected, "{text}");
        }
    }
}
