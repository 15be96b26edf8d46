//! Puts a symbol's filled rows at their places among its other rows, which keep the stream's order.
//!
//! Sequence numbers decide, then event times, and then the last record before the gap.

use std::{collections::HashMap, io};

use twinfeed_kafka::checkpoints::CoverageRow;

use super::{
    gaps::{concerns, follows},
    row::{Kind, Row},
    spool::Rows,
    stream::{Number, Stream},
};

/// Event times that are further apart than this overrule the numbers, which may have started again.
const NEAR_MS: u64 = 10_000;

/// The rows of one symbol of one stream.
pub(super) struct Series<'a> {
    stream: &'a Stream,
    gaps: Vec<&'a CoverageRow>,
    live: Rows<'a>,
    filled: Rows<'a>,
    next_live: Option<Row>,
    next_filled: Option<(Row, Option<Number>)>,
    /// The last number of each sequence, as far as a filled row was near.
    last_numbers: HashMap<u64, u64>,
}

impl<'a> Series<'a> {
    pub(super) fn new(
        stream: &'a Stream,
        gaps: &'a [CoverageRow],
        symbol: &str,
        mut live: Rows<'a>,
        filled: Rows<'a>,
    ) -> io::Result<Self> {
        let gaps = gaps.iter().filter(|gap| concerns(gap, symbol)).collect();
        let mut series = Self {
            stream,
            gaps,
            next_live: live.next()?,
            next_filled: None,
            live,
            filled,
            last_numbers: HashMap::new(),
        };
        series.take_filled()?;
        Ok(series)
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Row>> {
        let is_filled_first = match (&self.next_filled, &self.next_live) {
            (None, _) => false,
            (_, None) => true,
            (Some((filled, _)), Some(live))
                if filled.is_dated() && live.is_dated() && filled.at_ms.abs_diff(live.at_ms) > NEAR_MS =>
            {
                self.last_numbers.clear();
                filled.at_ms < live.at_ms
            }
            (Some((filled, number)), Some(live)) => {
                let live_number = number.filter(|_| live.kind == Kind::Live).and_then(|_| self.stream.number(live));
                let is_first = self.precedes((filled, *number), (live, live_number));
                self.last_numbers.extend(if is_first { *number } else { live_number });
                is_first
            }
        };
        if is_filled_first { self.take_filled() } else { Ok(std::mem::replace(&mut self.next_live, self.live.next()?)) }
    }

    fn take_filled(&mut self) -> io::Result<Option<Row>> {
        let next = self.filled.next()?;
        let number = next.as_ref().and_then(|row| self.stream.number(row));
        Ok(std::mem::replace(&mut self.next_filled, next.map(|row| (row, number))).map(|(row, _)| row))
    }

    fn precedes(&self, (filled, number): (&Row, Option<Number>), (live, live_number): (&Row, Option<Number>)) -> bool {
        // An outage and the hole that it has left in the numbers are two gaps.
        let gaps = self.gaps.iter().filter(|gap| (gap.from_ms..=gap.to_ms).contains(&filled.at_ms));
        let follows_gap = gaps.map(|gap| follows(live, gap)).max();
        if let Some((channel, number)) = number {
            if let Some((_, live_number)) = live_number.filter(|(live_channel, _)| *live_channel == channel) {
                return number < live_number;
            }
            // The feed dates a message later than the archive does, so its predecessor may still follow.
            match self.last_numbers.get(&channel) {
                Some(last) if last.saturating_add(1) < number => return false,
                None if follows_gap != Some(true) => return false,
                _ => {}
            }
        }
        if filled.is_dated() && live.is_dated() && filled.at_ms != live.at_ms {
            return filled.at_ms < live.at_ms;
        }
        follows_gap.unwrap_or(filled.at_ms + NEAR_MS < live.at_ms)
    }
}

#[cfg(test)]
#[path = "order_test.rs"]
mod tests;
