//! The messages and the book of one symbol, as functions of its seed and the time. Pure.
//!
//! Messages are numbered from 0. Even ones are book updates, and odd ones are trades.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::pattern::mix;

/// Price levels on each side of a book.
const LEVELS_PER_SIDE: usize = 5;
/// The price between the two sides.
const MID_PRICE: usize = 100;
/// One in this many updates empties its level.
const REMOVAL_ONE_IN: u64 = 8;
/// Large enough that a stale quantity almost never equals the current one.
const QUANTITY_MAX: u64 = 1_000_000;
/// The average count of update numbers that one book update covers.
const NUMBERS_PER_UPDATE: u64 = 3;

/// The two streams of a symbol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    Depth,
    Trade,
}

impl Channel {
    pub(super) fn of(message: u64) -> Self {
        if message.is_multiple_of(2) { Self::Depth } else { Self::Trade }
    }
}

#[derive(Debug)]
pub(super) struct Symbol {
    /// Upper-case letters and digits.
    pub(super) name: String,
    pub(super) is_listed: bool,
    seed: u64,
    /// The Unix time of message 0.
    first_ms: u64,
    interval_ms: u64,
    /// The number of messages that it will ever have.
    end: u64,
}

impl Symbol {
    /// Lists a symbol whose first message comes within one interval after `now_ms`.
    pub(super) fn new(name: String, market_seed: u64, interval_ms: u64, now_ms: u64) -> Self {
        let seed = xxh3_64_with_seed(name.as_bytes(), market_seed);
        Self { name, is_listed: true, seed, first_ms: now_ms + 1 + seed % interval_ms, interval_ms, end: u64::MAX }
    }

    /// Ends trading after the messages that are due at `now_ms`.
    pub(super) fn end_trading(&mut self, now_ms: u64) {
        self.end = self.count_through(now_ms);
    }

    /// Returns the number of messages up to and including the time `at_ms`.
    pub(super) fn count_through(&self, at_ms: u64) -> u64 {
        at_ms.checked_sub(self.first_ms).map_or(0, |since_ms| since_ms / self.interval_ms + 1).min(self.end)
    }

    /// Returns the time of a message, or None if trading ends before it.
    pub(super) fn time_ms(&self, message: u64) -> Option<u64> {
        (message < self.end).then(|| self.first_ms + message * self.interval_ms)
    }

    /// Returns the ids of the trades from `from_ms` to `to_ms`, including both.
    pub(super) fn trade_ids(&self, from_ms: u64, to_ms: u64) -> Range<u64> {
        self.count_through(from_ms.saturating_sub(1)) / 2 + 1..self.count_through(to_ms) / 2 + 1
    }

    pub(super) fn trade(&self, id: u64) -> String {
        self.message(id * 2 - 1)
    }

    pub(super) fn message(&self, message: u64) -> String {
        let name = &self.name;
        let at_ms = self.first_ms + message * self.interval_ms;
        let (level, quantity) = self.level_and_quantity(message);
        let before = message / 2;
        match Channel::of(message) {
            Channel::Trade => {
                let (id, price, quantity) = (before + 1, price(level), quantity + 1);
                format!(r#"{{"e":"trade","s":"{name}","t":{id},"p":"{price}","q":"{quantity}","T":{at_ms}}}"#)
            }
            Channel::Depth => {
                let (first, last) = (self.number_after(before) + 1, self.number_after(before + 1));
                let (bids, asks) = sides([(level, quantity)].into_iter());
                format!(r#"{{"e":"depth","s":"{name}","U":{first},"u":{last},"b":[{bids}],"a":[{asks}],"T":{at_ms}}}"#)
            }
        }
    }

    /// Returns the book at `now_ms` as JSON.
    pub(super) fn snapshot(&self, now_ms: u64) -> String {
        let updates = self.count_through(now_ms).div_ceil(2);
        let mut levels = [None; 2 * LEVELS_PER_SIDE];
        // Backwards, so that the cost depends on the size of the book and not on its age.
        for update in (0..updates).rev() {
            let (level, quantity) = self.level_and_quantity(update * 2);
            levels[level].get_or_insert(quantity);
            if levels.iter().all(Option::is_some) {
                break;
            }
        }
        let quantities = levels.into_iter().map(Option::unwrap_or_default);
        let (bids, asks) = sides(quantities.enumerate().filter(|(_, quantity)| *quantity > 0));
        format!(r#"{{"lastUpdateId":{},"bids":[{bids}],"asks":[{asks}]}}"#, self.number_after(updates))
    }

    fn level_and_quantity(&self, message: u64) -> (usize, u64) {
        let draw = mix(mix(message) ^ self.seed);
        let quantity = if mix(draw).is_multiple_of(REMOVAL_ONE_IN) { 0 } else { 1 + (draw >> 32) % QUANTITY_MAX };
        (draw as usize % (2 * LEVELS_PER_SIDE), quantity)
    }

    /// Returns the last update number after this many book updates.
    fn number_after(&self, updates: u64) -> u64 {
        updates * NUMBERS_PER_UPDATE + mix(mix(updates) ^ !self.seed) % NUMBERS_PER_UPDATE
    }
}

/// The first levels are bids and the others are asks, each from the best price.
fn price(level: usize) -> usize {
    if level < LEVELS_PER_SIDE { MID_PRICE - 1 - level } else { MID_PRICE + 1 + level - LEVELS_PER_SIDE }
}

/// Formats pairs of a level and a quantity as the items of two JSON lists, bids and asks.
fn sides(levels: impl Iterator<Item = (usize, u64)>) -> (String, String) {
    let (mut bids, mut asks) = (Vec::new(), Vec::new());
    for (level, quantity) in levels {
        let side = if level < LEVELS_PER_SIDE { &mut bids } else { &mut asks };
        side.push(format!(r#"["{}","{quantity}"]"#, price(level)));
    }
    (bids.join(","), asks.join(","))
}
