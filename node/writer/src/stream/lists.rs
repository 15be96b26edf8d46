//! Notes which symbols an owner's connections have, reports the new symbols that were subscribed late, and notices the silence
//! that a delisting leaves.

use std::collections::{BTreeMap, BTreeSet};

use super::{WriterStream, phase::StreamPhase};
use crate::{
    completeness::GapCause,
    history::{GapRecord, LISTING_MS_MAX, Symbol, SymbolList},
    io::Now,
};

/// A connector learns of a listing a moment after its market, and the clocks of the two may differ.
const LATE_MS_MIN: u64 = LISTING_MS_MAX - 5_000;

/// Two conversions of one moment to wall-clock time differ by at most this much.
const CONVERSION_MS: u64 = 100;

impl WriterStream {
    /// Notes a mark of a connection, before the merge gets that mark. `subscribed_ms` is on the writer's clock.
    pub(super) fn note_list(&mut self, list: &SymbolList, subscribed_ms: Option<u64>, now: Now) {
        let is_replayed = self.is_replayed();
        let (StreamPhase::Owner(owner), Some(subscribed_ms)) = (&mut self.phase, subscribed_ms) else { return };
        let through_ms = owner.complete_through_ms(now).unwrap_or(0);
        let from_ms = if is_replayed { through_ms } else { through_ms.max(now.wall_ms_at(subscribed_ms)) };
        let (from_ms, to_ms) = self.reporter.clock.widen(from_ms, now.wall_ms());
        owner.recorder.lists.note(list, from_ms..to_ms);
    }

    /// Returns until when a feed with an idle timeout has answered pings, if it has sent no data since the stream is complete.
    pub(super) fn silent_until_ms(&self, now: Now) -> Option<u64> {
        let through_ms = self.as_owner().filter(|owner| owner.has_written_all())?.complete_through_ms(now)?;
        let (alive_ms, (since_ms, delivering_ms)) = self.marks.alive_ms.zip(self.marks.delivering)?;
        let has_proven = since_ms < u64::MAX && now.wall_ms_at(delivering_ms) <= through_ms + CONVERSION_MS;
        let alive_ms = self.reporter.clock.earliest(now.wall_ms_at(alive_ms), now);
        (has_proven && alive_ms > through_ms + CONVERSION_MS).then_some(alive_ms)
    }

    /// Takes the symbols of new settings.
    pub(super) fn replace_list(&mut self) {
        let former = std::mem::replace(&mut self.list, SymbolList::of(&self.settings.symbols));
        let former: BTreeSet<String> = former.symbols().map(str::to_lowercase).collect();
        self.awaited.retain(|symbol, _| self.settings.symbols.contains(symbol));
        self.await_symbols(|symbol| !former.contains(&symbol.to_lowercase()));
    }

    fn await_symbols(&mut self, is_new: impl Fn(&str) -> bool) {
        let Some(description) = &self.settings.description else { return };
        for symbol in self.settings.symbols.iter().filter(|symbol| is_new(symbol)) {
            let due_ms = description.due_ms.get(&**symbol).copied().unwrap_or(description.since_ms);
            self.awaited.entry(symbol.clone()).or_insert(due_ms);
        }
    }

    /// Has a checkpoint show a list as soon as it has replaced another, or the stream has begun with it.
    pub(super) fn review_lists(&mut self, through_ms: u64, has_begun: bool, now: Now) {
        let is_start = has_begun && !std::mem::replace(&mut self.history.has_reviewed_start, true);
        // Nothing is expected of a connector outside a market before it has begun.
        let is_member = self.settings.description.as_ref().is_some_and(|it| it.due_since_ms.is_some());
        if is_start {
            self.awaited.clear();
            self.await_symbols(|_| is_member);
        }
        let StreamPhase::Owner(owner) = &mut self.phase else { return };
        let recorder = &mut owner.recorder;
        if recorder.lists.take_change(through_ms) || has_begun {
            recorder.hurry();
        }
        // Until then, another connection may go on without the new symbols.
        let has_replaced = recorder.lists.has_only(&self.list) && !self.local_secondary.is_outdated();
        if self.awaited.is_empty() || !is_start && !has_replaced {
            return;
        }
        let lacked = recorder.lists.lacked(&self.list);
        let began_ms = recorder.part.began_ms.filter(|_| is_start);
        let mut late: BTreeMap<(u64, u64), BTreeSet<Symbol>> = BTreeMap::new();
        for (symbol, due_ms) in std::mem::take(&mut self.awaited) {
            if let Some(to_ms) = lacked.get(&symbol).copied().max(began_ms).filter(|ms| *ms > due_ms + LATE_MS_MIN) {
                late.entry((due_ms, to_ms)).or_default().insert(symbol);
            }
        }
        for ((from_ms, to_ms), symbols) in late {
            self.reporter
                .symbol_gap(GapRecord { symbols, ..GapRecord::new(from_ms, to_ms, GapCause::SymbolLate) }, now);
        }
    }
}
