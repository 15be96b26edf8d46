//! Finds the book updates that neither subscription has delivered.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    ops::Range,
};

use super::UpdateNumbers;
use crate::{
    history::{Intervals, Symbol},
    reporting::summary::EventSummary,
};

/// The other subscription has this long to deliver the updates. Its traffic may wait for a book for half of that.
const WAIT_MS: u64 = 10_000;
const SUSPECTED_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct Breaks {
    /// By symbol in lower case.
    symbols: HashMap<String, Updates>,
    suspected: VecDeque<Break>,
    /// The symbols of the breaks that are still to be reported, and their times.
    confirmed: BTreeSet<Symbol>,
    summary: EventSummary,
    /// A gap of the whole stream explains the breaks that begin before this Unix time.
    explained_until_ms: u64,
}

#[derive(Debug)]
struct Updates {
    numbers: Intervals,
    /// The receive time of the highest.
    received_ms: u64,
}

#[derive(Debug)]
struct Break {
    key: String,
    symbol: Symbol,
    numbers: Range<u64>,
    /// The receive times of the updates around it.
    received_ms: (u64, u64),
    due_ms: u64,
}

impl Breaks {
    /// Notes an update. Only the owner's connection begins a symbol's count, because the other may be behind it.
    /// Returns whether updates before it are missing so far.
    pub(crate) fn note(
        &mut self,
        key: &str,
        update: &UpdateNumbers,
        is_own: bool,
        received_ms: u64,
        now_ms: u64,
    ) -> bool {
        let Some(first) = update.first else { return false };
        let numbers = first..update.last.saturating_add(1);
        let Some(known) = self.symbols.get_mut(key) else {
            let updates = Updates { numbers: [numbers].into_iter().collect(), received_ms };
            self.symbols.extend(is_own.then(|| (key.to_owned(), updates)));
            return false;
        };
        let next = known.numbers.iter().next_back().map_or(first, |last| last.end);
        if first > next {
            let (key, symbol) = (key.to_owned(), update.symbol.as_str().into());
            let received_ms = (known.received_ms, received_ms);
            self.suspected.push_back(Break {
                key,
                symbol,
                numbers: next..first,
                received_ms,
                due_ms: now_ms + WAIT_MS,
            });
        }
        known.received_ms = if numbers.end > next { received_ms } else { known.received_ms };
        known.numbers.add(numbers);
        if self.suspected.len() > SUSPECTED_MAX {
            self.decide_oldest();
        }
        first > next
    }

    /// Forgets a symbol whose numbers have started again, or that is no longer subscribed.
    pub(crate) fn forget(&mut self, key: &str) {
        self.symbols.remove(key);
    }

    pub(crate) fn explain_until(&mut self, at_ms: u64) {
        self.explained_until_ms = self.explained_until_ms.max(at_ms);
    }

    fn decide_oldest(&mut self) {
        let Some(Break { key, symbol, numbers, received_ms: (from_ms, to_ms), .. }) = self.suspected.pop_front() else {
            return;
        };
        let Some(known) = self.symbols.get_mut(&key) else { return };
        if !known.numbers.covers(numbers.clone()) && from_ms > self.explained_until_ms {
            self.summary.add(1, from_ms, to_ms, "");
            self.confirmed.insert(symbol);
        }
        known.numbers.add(numbers);
    }

    /// Returns the symbols and the period of the breaks to report. `through_ms` is the Unix time of the stream's ledger.
    pub(crate) fn due(&mut self, through_ms: u64, now_ms: u64) -> Option<(BTreeSet<Symbol>, u64, u64)> {
        while self.suspected.front().is_some_and(|it| it.due_ms <= now_ms && it.received_ms.1 <= through_ms) {
            self.decide_oldest();
        }
        let (_, from_ms, to_ms) = self.summary.due(now_ms)?;
        Some((std::mem::take(&mut self.confirmed), from_ms, to_ms))
    }
}
