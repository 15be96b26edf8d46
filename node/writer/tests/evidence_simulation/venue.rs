//! The venue's messages: trades, which the archive has, and book updates, which it does not.

use std::collections::HashMap;

use bytes::Bytes;

use crate::{cluster::START_MS, plan::Plan};

pub(crate) const NAMES: [&str; 20] = [
    "AAA", "BBB", "CCC", "DDD", "EEE", "FFF", "GGG", "HHH", "III", "JJJ", "KKK", "LLL", "MMM", "NNN", "OOO", "PPP",
    "QQQ", "RRR", "SSS", "TTT",
];
const BLOCK_MS: u64 = 2_000;
const DAY_MS: u64 = 24 * 60 * 60_000;

#[derive(Debug, Clone)]
pub(crate) struct Message {
    /// The true Unix time.
    pub(crate) sent_ms: u64,
    pub(crate) symbol: usize,
    pub(crate) is_trade: bool,
    /// Trades and updates are counted apart, for each symbol.
    pub(crate) number: u64,
    pub(crate) payload: Bytes,
    /// No connection was sent it, which breaks the contract. Only its number can show that.
    pub(crate) is_omitted: bool,
}

impl Message {
    pub(crate) fn block(&self) -> u64 {
        self.sent_ms / BLOCK_MS
    }
}

#[derive(Debug, Default)]
pub(crate) struct Venue {
    /// Oldest first.
    pub(crate) messages: Vec<Message>,
    pub(crate) by_payload: HashMap<Bytes, usize>,
    counts: [[u64; 2]; NAMES.len()],
    /// New subscriptions lack this symbol until this time of the simulation.
    pub(crate) refused: Option<(usize, u64)>,
    pub(crate) omits_next_trade: bool,
}

impl Venue {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut venue = Self::default();
        let mut sent_ms = START_MS - 3 * DAY_MS;
        for (symbol, plan) in plan.symbols.iter().enumerate().filter(|(_, plan)| plan.listed_ms == 0) {
            for _ in 0..plan.old_trades {
                sent_ms += 1_000;
                venue.publish(symbol, true, sent_ms);
            }
        }
        venue
    }

    pub(crate) fn publish(&mut self, symbol: usize, is_trade: bool, sent_ms: u64) -> Message {
        let count = &mut self.counts[symbol][usize::from(is_trade)];
        *count += 1;
        let (name, number, block) = (NAMES[symbol], *count, sent_ms / BLOCK_MS);
        let payload = Bytes::from(match is_trade {
            true => format!(r#"{{"s":"{name}","n":{number},"time":{sent_ms},"block":{block}}}"#),
            false => format!(r#"{{"s":"{name}","first":{number},"last":{number}}}"#),
        });
        let is_omitted = is_trade && std::mem::take(&mut self.omits_next_trade);
        self.by_payload.insert(payload.clone(), self.messages.len());
        let message = Message { sent_ms, symbol, is_trade, number, payload, is_omitted };
        self.messages.push(message.clone());
        message
    }

    /// Returns a symbol's book as it was at this time, with the number of its last update.
    pub(crate) fn book(&self, symbol: usize, at_ms: u64) -> (u64, Bytes) {
        let last = self.messages.iter().rfind(|it| it.symbol == symbol && !it.is_trade && it.sent_ms <= at_ms);
        let number = last.map_or(0, |last| last.number);
        (number, format!(r#"{{"s":"{}","book":{number}}}"#, NAMES[symbol]).into())
    }
}

pub(crate) fn symbol_named(name: &str) -> Option<usize> {
    NAMES.iter().position(|known| *known == name)
}

/// Returns the value of a member of one of the venue's messages.
pub(crate) fn member<'a>(message: &'a [u8], name: &str) -> Option<&'a str> {
    let mut members = message.split(|byte| b"{,}".contains(byte));
    let value = members.find_map(|it| it.strip_prefix(b"\"")?.strip_prefix(name.as_bytes())?.strip_prefix(b"\":"))?;
    Some(std::str::from_utf8(value).ok()?.trim_matches('"'))
}

pub(crate) fn number(message: &[u8], name: &str) -> Option<u64> {
    member(message, name)?.parse().ok()
}
