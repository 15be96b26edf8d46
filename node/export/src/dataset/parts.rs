//! Decides whether a part of a dataset is exported again, and whether the result may replace it. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use twinfeed_kafka::{
    checkpoints::UnknownReason,
    verdict::{Finding, Lack, StreamEvidence, Verdict},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::manifest::{Completeness, Counts, FormerManifest};

/// A gap that ends this long before a part can still concern it, if the venue's clock is ahead.
const AHEAD_MS_MAX: u64 = 60_000;

/// The parts of one market, by their starts.
pub(super) type Parts = BTreeMap<u64, Part>;

/// What is kept in memory of a part on the disk.
#[derive(Debug, Clone, Default)]
pub(super) struct Part {
    /// The verdict on each kind of message, with at most one problem.
    pub(super) kinds: Vec<(String, Completeness)>,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) evidence: String,
    /// What is wrong with its files.
    pub(super) damage: Option<&'static str>,
}

impl Part {
    pub(super) fn of(manifest: &FormerManifest) -> Self {
        let mut kinds = Vec::from_iter(manifest.kinds.clone());
        // A problem that no kind has, such as the lack of any evidence, concerns all.
        if kinds.iter().all(|(_, it)| it.complete) && !manifest.complete {
            kinds.iter_mut().for_each(|(_, it)| *it = manifest.overall());
        }
        kinds.extend(kinds.is_empty().then(|| ("messages".to_owned(), manifest.overall())));
        kinds.iter_mut().for_each(|(_, it)| it.problems = Vec::from_iter(it.problems.first().cloned()));
        let evidence = manifest.evidence.clone().unwrap_or_default();
        Self { kinds, rows: manifest.rows.total, bytes: manifest.file.bytes, evidence, damage: None }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.damage.is_none() && self.kinds.iter().all(|(_, it)| it.complete)
    }

    pub(super) fn can_improve(&self) -> bool {
        self.kinds.iter().any(|(_, it)| it.can_improve)
    }

    /// Notes that Kafka no longer has all of its records.
    pub(super) fn expire(&mut self) {
        self.kinds.iter_mut().for_each(|(_, it)| it.can_improve = false);
    }

    /// Returns whether a new export can differ. Evidence that is lost takes nothing from a complete part.
    pub(super) fn is_stale(&self, outlook: &Outlook) -> bool {
        self.damage.is_some() || self.evidence != outlook.evidence && (!self.is_complete() || !outlook.gaps.is_empty())
    }
}

/// What the present evidence says about a part.
#[derive(Debug, Default)]
pub(super) struct Outlook {
    /// A hash of that evidence.
    pub(super) evidence: String,
    /// The kinds of message that are known to lack something.
    pub(super) gaps: BTreeSet<&'static str>,
    pub(super) has_expired: bool,
    /// Some connector had not started, although it was due.
    pub(super) lacks_start: bool,
}

impl Outlook {
    /// `verdict` is that on a longer period.
    pub(super) fn of(verdict: &Verdict, evidence: &[StreamEvidence], period: &Range<u64>) -> Self {
        let near = period.start.saturating_sub(AHEAD_MS_MAX)..period.end;
        let overlap = |one: &Range<u64>, other: &Range<u64>| one.start.max(other.start)..one.end.min(other.end);
        let (mut outlook, mut facts) = (Self::default(), BTreeSet::new());
        for (kind, own) in &verdict.kinds {
            for Finding { period: whole, lack, sources, symbols, can_improve } in &own.findings {
                let (is_within, near) = (!overlap(whole, period).is_empty(), overlap(whole, &near));
                outlook.has_expired |= is_within && *lack == Lack::Expired;
                outlook.lacks_start |= is_within && *lack == Lack::Unknown(UnknownReason::NotStarted);
                outlook.gaps.extend((is_within && matches!(lack, Lack::Gap(_))).then(|| kind.name()));
                let fact =
                    || format!("{} {near:?} {:?} {can_improve} {sources:?} {symbols:?}", kind.name(), lack.names());
                facts.extend((!near.is_empty() && *lack != Lack::Expired).then(fact));
            }
        }
        let rows = evidence.iter().flat_map(|it| it.coverage.rows.iter().map(|row| (it.stream.id, row)));
        let filled = rows.filter(|(_, row)| row.written > 0 && !overlap(&(row.from_ms..row.to_ms), period).is_empty());
        facts.extend(filled.map(|(stream, row)| format!("{stream} {} {}", row.from_ms, row.written)));
        outlook.evidence = format!("{:016x}", xxh3_64(Vec::from_iter(facts).join("\n").as_bytes()));
        outlook
    }
}

/// Returns why a new export of a part must not replace the former one. A verdict may get worse only through a gap that is known now.
pub(super) fn loss(former: &FormerManifest, new: &FormerManifest, outlook: &Outlook) -> Option<String> {
    // A snapshot at a bound belongs to the part of its next update, which the former export may not have had.
    let messages = |rows: &Counts| rows.live.saturating_add(rows.filled);
    let fewer = former.symbols.iter().find_map(|(symbol, it)| {
        let (had, has) = (messages(&it.rows), new.symbols.get(symbol).map_or(0, |it| messages(&it.rows)));
        (has < had).then(|| format!("Kafka has only {has} of its {had} messages of {symbol:?}"))
    });
    let mut complete = former.kinds.iter().filter(|(kind, it)| it.complete && !outlook.gaps.contains(kind.as_str()));
    fewer.or_else(|| complete.find_map(|(kind, _)| new.kinds.get(kind)?.problems.first().cloned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn manifest([live, snapshot]: [u64; 2], problems: &[&str]) -> FormerManifest {
        let rows = json!({"total": live + snapshot, "live": live, "filled": 0, "snapshot": snapshot});
        let trades = json!({"complete": problems.is_empty(), "problems": problems});
        let manifest = json!({"names": [], "from": "", "to": "", "complete": problems.is_empty(), "kinds": {"trades": trades},
            "evidence": "a", "rows": rows, "symbols": {"A": {"rows": rows}}});
        serde_json::from_value(manifest).unwrap()
    }

    #[test]
    fn a_part_is_replaced_only_by_one_with_all_its_messages_and_a_verdict_that_is_as_good_or_truer() {
        let (former, unknown, gap) =
            (manifest([5, 1], &[]), Outlook::default(), Outlook { gaps: ["trades"].into(), ..Outlook::default() });
        assert_eq!(loss(&former, &manifest([5, 0], &[]), &unknown), None);
        assert_eq!(loss(&former, &manifest([4, 9], &[]), &gap).unwrap(), "Kafka has only 4 of its 5 messages of \"A\"");
        assert_eq!(loss(&former, &manifest([6, 1], &["no evidence"]), &unknown).unwrap(), "no evidence");
        assert_eq!(loss(&former, &manifest([6, 1], &["a gap"]), &gap), None);
        let [complete, incomplete] = [former, manifest([5, 1], &["a gap"])].map(|it| Part::of(&it));
        assert_eq!(
            [complete.is_stale(&unknown), complete.is_stale(&gap), incomplete.is_stale(&unknown)],
            [false, true, true]
        );
        assert!(!incomplete.is_stale(&Outlook { evidence: "a".to_owned(), ..gap }));
    }
}
