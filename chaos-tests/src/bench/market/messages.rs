//! Makes the messages of a large market in Binance's format from those of a few captured symbols. Pure.

use anyhow::{Result, ensure};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use serde_json::{Value, json};

pub(super) const SYMBOLS: usize = 1_000;
const BOOK_LEVELS: usize = 1_000;

#[derive(Clone)]
pub(super) struct Market {
    /// The captured prices and quantities of trades, and the levels of book updates, as JSON fields.
    trades: Vec<String>,
    updates: Vec<String>,
    symbols: Vec<Symbol>,
}

#[derive(Clone)]
struct Symbol {
    /// Replaces the captured digits, so that no two symbols have the same prices. A zero stays, because it removes a level.
    digits: [u8; 10],
    trade_id: u64,
    update_id: u64,
}

/// One message, and the index of its channel.
pub(super) struct Event {
    pub(super) channel: usize,
    pub(super) text: String,
}

pub(super) fn symbol_name(index: usize) -> String {
    format!("C{index:04}USDT")
}

pub(super) fn symbol_index(name: &str) -> Option<usize> {
    name.get(1..5)?.parse().ok().filter(|index| *index < SYMBOLS)
}

/// Returns the index of a channel such as `c0001usdt@depth@100ms`.
pub(super) fn channel_index(name: &str) -> Option<usize> {
    Some(2 * symbol_index(name)? + usize::from(name.contains("@depth")))
}

impl Market {
    pub(super) fn new(captured: &[String]) -> Result<Self> {
        let parsed: Vec<Value> = captured.iter().filter_map(|text| serde_json::from_str(text).ok()).collect();
        let fields = |kinds: &[&str], [first, second]: [&str; 2]| -> Vec<String> {
            let all = parsed.iter().map(|it| it.get("data").unwrap_or(it));
            let wanted = all.filter(|it| kinds.iter().any(|kind| it["e"] == *kind));
            wanted.map(|it| format!(r#""{first}":{},"{second}":{}"#, it[first], it[second])).collect()
        };
        let trades = fields(&["trade", "aggTrade"], ["p", "q"]);
        let updates = fields(&["depthUpdate"], ["b", "a"]);
        ensure!(!trades.is_empty() && !updates.is_empty(), "the captures need trades and book updates of Binance");
        let mut random = StdRng::seed_from_u64(1);
        let symbol = |_| {
            let mut digits = *b"0123456789";
            digits[1..].shuffle(&mut random);
            Symbol { digits, trade_id: random.random_range(1..1 << 30), update_id: random.random_range(1..1 << 35) }
        };
        Ok(Self { trades, updates, symbols: (0..SYMBOLS).map(symbol).collect() })
    }

    /// Returns a trade or a book update of any symbol. All are equally likely.
    pub(super) fn next(&mut self, random: &mut StdRng, now_ms: u128) -> Event {
        let channel = random.random_range(0..2 * SYMBOLS);
        let name = symbol_name(channel / 2);
        let Symbol { digits, trade_id, update_id } = &mut self.symbols[channel / 2];
        let is_trade = channel % 2 == 0;
        let captured = if is_trade { &self.trades } else { &self.updates };
        let own = |it: char| it.to_digit(10).map_or(it, |digit| digits[digit as usize].into());
        let fields: String = captured[random.random_range(0..captured.len())].chars().map(own).collect();
        let text = if is_trade {
            *trade_id += 1;
            let sold: bool = random.random();
            format!(
                r#"{{"e":"trade","E":{now_ms},"s":"{name}","t":{trade_id},{fields},"T":{now_ms},"m":{sold},"M":true}}"#
            )
        } else {
            let first = *update_id + 1;
            *update_id += random.random_range(1..30);
            format!(r#"{{"e":"depthUpdate","E":{now_ms},"s":"{name}","U":{first},"u":{update_id},{fields}}}"#)
        };
        Event { channel, text }
    }

    /// Returns a book that the next update continues. Its levels are made up.
    pub(super) fn book(&self, symbol: usize) -> String {
        let side =
            |first| Vec::from_iter((first..first + BOOK_LEVELS).map(|price| format!(r#"["7.{price:04}","25"]"#)));
        let [bids, asks] = [0, BOOK_LEVELS].map(|first| side(first).join(","));
        format!(r#"{{"lastUpdateId":{},"bids":[{bids}],"asks":[{asks}]}}"#, self.symbols[symbol].update_id)
    }
}

pub(super) fn symbol_list() -> String {
    let entry = |name: String| json!({"symbol": name, "status": "TRADING", "baseAsset": name[..5], "quoteAsset": "USDT", "filters": [{"tickSize": "0.0001"}]});
    json!({"symbols": Vec::from_iter((0..SYMBOLS).map(symbol_name).map(entry))}).to_string()
}

/// Returns a message as a combined stream has it, which is what cryptofeed reads. It takes aggregated trades.
pub(super) fn combined(Event { channel, text }: &Event) -> String {
    let name = symbol_name(channel / 2).to_lowercase();
    let text = text.replacen(r#""trade""#, r#""aggTrade""#, 1).replacen(r#""t":"#, r#""a":"#, 1);
    format!(r#"{{"stream":"{name}@{}","data":{text}}}"#, ["aggTrade", "depth@100ms"][channel % 2])
}
