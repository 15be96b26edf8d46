//! Events about periods without a subscription, and the bookkeeping that all gaps share.

use std::collections::BTreeSet;

use super::{StreamReporter, bounds};
use crate::{
    completeness::{GapCause, ReportedGap},
    event::Event,
    history::{GapRecord, Symbol, gap_list::GapList},
    io::Now,
    owner::ledger::Gap,
    report::HistoryStatus,
    reporting::texts::{between, rfc3339},
};

/// The number of gaps that wait for the recorder. Further ones widen the last.
const NEW_GAPS_MAX: usize = 1_024;
const NAMED_SYMBOLS_MAX: usize = 20;

impl StreamReporter {
    pub(crate) fn gap(&mut self, gap: Gap, now: Now) {
        let Gap { from_ms, to_ms, after_sequence, resumed_sequence, duplicates_max, subscription } = gap;
        self.count_gap(now);
        let after_record = Some((self.report.epoch.0, after_sequence));
        let resumed_after_record =
            (resumed_sequence < after_sequence).then_some((self.report.epoch.0, resumed_sequence));
        let record = GapRecord { from_ms, to_ms, cause: GapCause::NotSubscribed, ..GapRecord::default() };
        self.log(GapRecord { after_record, resumed_after_record, ..record }, after_sequence);
        let mut text = format!(
            "no subscription is known to have covered the feed {}: messages may be missing",
            between(from_ms, to_ms)
        );
        let mut attributes = Vec::from(bounds(from_ms, to_ms));
        attributes.extend(subscription.map(|id| ("subscription", format!("{:016x}", id.0))));
        if duplicates_max > 0 {
            text += &format!(
                "; the subscriptions could not be aligned, so at most {duplicates_max} messages are duplicated if their skew is within \
                 500 ms; if copies differ in some fields, set twinfeed.dedup.mode=fields"
            );
            attributes.push(("duplicates_max", duplicates_max.to_string()));
        }
        self.event("gap", text, &attributes, now);
    }

    pub(super) fn count_gap(&mut self, now: Now) {
        self.report.tally.gap_events += 1;
        self.report.tally.last_gap_at_ms = now.wall_ms();
    }

    /// Reports that a period has been filled from the archive.
    pub(crate) fn backfilled(&mut self, period_ms: (u64, u64), written: u64, message: String, now: Now) {
        let (from_ms, to_ms) = period_ms;
        let [from, to] = bounds(from_ms, to_ms);
        let text = format!("the period {} is filled from the archive: {message}", between(from_ms, to_ms));
        self.event("gap.filled", text, &[("count", written.to_string()), from, to], now);
    }

    /// Reports that a period could not be filled.
    pub(crate) fn not_backfilled(&mut self, (from_ms, to_ms): (u64, u64), why: &str, now: Now) {
        let text = format!("could not fetch missing messages from twinfeed.backfill.url: {why}");
        self.event("backfill.failed", text, &bounds(from_ms, to_ms), now);
    }

    /// Reports a gap that concerns only some symbols.
    pub(crate) fn symbol_gap(&mut self, gap: GapRecord, now: Now) {
        self.count_gap(now);
        let named: Vec<&str> = gap.symbols.iter().take(NAMED_SYMBOLS_MAX).map(|symbol| &**symbol).collect();
        let symbols = match gap.symbols.len() - named.len() {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        };
        let when = between(gap.from_ms, gap.to_ms);
        let text = match gap.cause {
            GapCause::MissingUpdates => {
                format!("no subscription has delivered some book updates of {symbols} that were sent {when}")
            }
            GapCause::SymbolFrozen => {
                format!("{symbols} had stopped until it was subscribed again: messages may be missing {when}")
            }
            GapCause::SymbolLate => {
                format!("{symbols} had been listed but not subscribed {when}: messages may be missing")
            }
            GapCause::IncompleteSubscription => {
                format!(
                    "a subscription had lost some symbols while no other was known to have them: messages may be missing {when}"
                )
            }
            _ => format!("the server had refused {symbols} on every connection {when}: messages may be missing"),
        };
        let [from, to] = bounds(gap.from_ms, gap.to_ms);
        self.event("gap", text, &[("symbols", symbols), from, to], now);
        self.log(gap, 0);
    }

    /// Reports that a filled gap has failed its check at a symbol's next record.
    pub(crate) fn gap_reopened(&mut self, gap: &GapRecord, now: Now) {
        self.count_gap(now);
        self.gaps.add(ReportedGap::new(gap.from_ms, gap.to_ms, gap.cause), 0);
        let text = format!(
            "the gap {} is open again, because the archive's answer does not join a later record",
            between(gap.from_ms, gap.to_ms)
        );
        self.event("gap", text, &bounds(gap.from_ms, gap.to_ms), now);
    }

    /// Has the next record carry a gap.
    pub(super) fn log_gap(&mut self, cause: GapCause, from_ms: u64, to_ms: u64) {
        self.log(GapRecord { from_ms, to_ms, cause, ..GapRecord::default() }, 0);
    }

    /// Has the next record carry a gap for messages that were received in this period, and were not written.
    pub(super) fn log_rejected(&mut self, (from_ms, to_ms): (u64, u64), symbols: BTreeSet<Symbol>) {
        self.log(GapRecord { from_ms, to_ms, cause: GapCause::RecordRejected, symbols, ..GapRecord::default() }, 0);
    }

    /// Passes a gap to the headers, from the record after this sequence on, and to the recorder.
    pub(super) fn log(&mut self, gap: GapRecord, after_sequence: u64) {
        let (from_ms, to_ms) = self.clock.widen(gap.from_ms, gap.to_ms);
        let entry = ReportedGap::new(from_ms, to_ms, gap.cause);
        self.gaps.add(entry, after_sequence);
        let GapRecord { from_ms, to_ms, .. } = entry.record();
        let gap = GapRecord { from_ms, to_ms, ..gap };
        let is_full = self.new_gaps.len() >= NEW_GAPS_MAX;
        match self.new_gaps.last_mut() {
            Some(last) if is_full => {
                *last = GapRecord::new(last.from_ms.min(from_ms), last.to_ms.max(to_ms), GapCause::Unknown)
            }
            Some(last) if last.cause == gap.cause => {
                let is_absorbed = last.absorb(&gap);
                self.new_gaps.extend((!is_absorbed).then_some(gap));
            }
            _ => self.new_gaps.push(gap),
        }
    }

    /// Reports a gap again if it is wider by Kafka's clock, which was not known when it was found.
    pub(crate) fn widen_gap(&mut self, gap: &GapRecord) {
        if self.clock.widen(gap.from_ms, gap.to_ms) != (gap.from_ms, gap.to_ms) {
            self.log(gap.clone(), 0);
        }
    }

    pub(crate) fn take_new_gaps(&mut self) -> Vec<GapRecord> {
        std::mem::take(&mut self.new_gaps)
    }

    /// Withdraws the entries of the headers that these gaps close, with the record after this sequence.
    pub(crate) fn withdraw_gaps(&mut self, gaps: &GapList, closed: &[u64], after_sequence: u64) {
        if closed.is_empty() {
            return;
        }
        for entry in self.gaps.open().into_iter().filter(|entry| gaps.is_closed_by(&entry.record(), closed)) {
            self.gaps.withdraw(entry, after_sequence);
        }
    }

    pub(crate) fn set_history(&mut self, status: HistoryStatus) {
        if self.report.tally.history() != &status {
            self.report.tally.history = (status != HistoryStatus::default()).then(|| status.into());
        }
    }

    /// Returns the notice of an idle stream. It goes only to the gap topic.
    pub(crate) fn completeness_notice(&self, through_ms: u64, now: Now) -> Event {
        Event {
            at_ms: now.wall_ms(),
            kind: "complete".to_owned(),
            node: self.node.clone(),
            connector: self.connector.clone(),
            epoch: self.report.epoch.0,
            message: format!("every message until {} is in the topic or in a reported gap", rfc3339(through_ms)),
            attributes: [("complete_through_ms".to_owned(), through_ms.to_string())].into(),
        }
    }
}
