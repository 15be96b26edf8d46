//! The manifest of an export (docs/export.md). Programs read it, so never rename a field.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState, verdict::StreamEvidence};
use twinfeed_writer::history::Intervals;

use super::row::{Kind, Time};

#[derive(Serialize)]
pub(super) struct Manifest<'a> {
    pub(super) version: u32,
    pub(super) names: &'a [String],
    #[serde(flatten)]
    pub(super) period: Period,
    pub(super) exported: Time,
    #[serde(flatten)]
    pub(super) overall: Completeness,
    pub(super) kinds: BTreeMap<&'static str, Completeness>,
    /// Only in a dataset: a hash that changes when the evidence about the period does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) evidence: Option<String>,
    pub(super) file: FileFacts,
    pub(super) rows: Counts,
    pub(super) connectors: Vec<Connector<'a>>,
    /// The rows without a symbol are under the empty name.
    pub(super) symbols: BTreeMap<String, Symbol>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Completeness {
    pub(super) complete: bool,
    /// A fill or further evidence may still solve a problem.
    pub(super) can_improve: bool,
    pub(super) problems: Vec<String>,
}

impl Manifest<'_> {
    pub(super) fn text(&self) -> serde_json::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }
}

/// What is needed of the manifest of an existing file.
#[derive(Deserialize)]
pub(super) struct FormerManifest {
    pub(super) names: Vec<String>,
    from: String,
    to: String,
    pub(super) complete: bool,
    #[serde(default)]
    can_improve: bool,
    #[serde(default)]
    problems: Vec<String>,
    #[serde(default)]
    pub(super) kinds: BTreeMap<String, Completeness>,
    pub(super) evidence: Option<String>,
    #[serde(default)]
    pub(super) file: FileFacts,
    pub(super) rows: Counts,
    pub(super) symbols: BTreeMap<String, FormerSymbol>,
}

#[derive(Deserialize)]
pub(super) struct FormerSymbol {
    pub(super) rows: Counts,
}

impl FormerManifest {
    pub(super) fn overall(&self) -> Completeness {
        Completeness { complete: self.complete, can_improve: self.can_improve, problems: self.problems.clone() }
    }

    pub(super) fn bounds_ms(&self) -> Range<u64> {
        let unix_ms = |text: &str| text.parse::<Timestamp>().ok()?.as_millisecond().try_into().ok();
        unix_ms(&self.from).unwrap_or(0)..unix_ms(&self.to).unwrap_or(u64::MAX)
    }
}

#[derive(Serialize)]
pub(super) struct Period {
    from: Time,
    to: Time,
}

impl Period {
    pub(super) fn bounds_ms(&self) -> Range<u64> {
        self.from.unix_ms()..self.to.unix_ms()
    }
}

impl From<Range<u64>> for Period {
    fn from(period: Range<u64>) -> Self {
        Self { from: Time::ms(period.start), to: Time::ms(period.end) }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileFacts {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) total: u64,
    pub(super) live: u64,
    pub(super) filled: u64,
    snapshot: u64,
}

impl Counts {
    pub(super) fn add(&mut self, kind: Kind) {
        self.total += 1;
        match kind {
            Kind::Live => self.live += 1,
            Kind::Filled => self.filled += 1,
            Kind::Snapshot => self.snapshot += 1,
        }
    }
}

#[derive(Default, Serialize)]
pub(super) struct Symbol {
    pub(super) rows: Counts,
    /// It was added to its list or removed during the period, and counts only for the periods `recorded`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) partly_recorded: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    recorded: Option<Vec<Period>>,
    /// `None` if its connectors have no books.
    #[serde(skip_serializing_if = "Option::is_none")]
    without_book: Option<Vec<Period>>,
    /// It lacks a book for another reason than that its rows begin before their first snapshot.
    #[serde(skip)]
    pub(super) has_lost_book: bool,
}

impl Symbol {
    /// With `leads_in`, a symbol that was recorded before the period should have a book from its start.
    pub(super) fn describe(
        &mut self,
        period: &Range<u64>,
        recorded: &Intervals,
        without_book: Option<Intervals>,
        leads_in: bool,
    ) {
        let periods = |all: &Intervals| all.iter().map(Period::from).collect();
        self.partly_recorded = !recorded.covers(period.clone());
        self.recorded = self.partly_recorded.then(|| periods(recorded));
        self.without_book = without_book.as_ref().map(periods);
        self.has_lost_book = recorded.iter().any(|own| {
            let mut lacking = without_book.iter().flat_map(|it| it.within(own.clone()));
            lacking.any(|it| it.start > own.start || leads_in && it.start == period.start)
        });
    }
}

#[derive(Serialize)]
pub(super) struct Connector<'a> {
    name: &'a str,
    cluster: &'a str,
    topics: &'a BTreeSet<String>,
    coverage: Vec<CoveredPeriod<'a>>,
}

impl<'a> Connector<'a> {
    pub(super) fn of(StreamEvidence { stream, topics, coverage }: &'a StreamEvidence, period: &Range<u64>) -> Self {
        let within = coverage.rows.iter().filter(|row| row.from_ms < period.end && period.start < row.to_ms);
        let coverage = within.map(|row| CoveredPeriod::of(row, period)).collect();
        Self { name: &stream.latest.connector, cluster: &stream.latest.cluster, topics, coverage }
    }
}

#[derive(Serialize)]
struct CoveredPeriod<'a> {
    #[serde(flatten)]
    period: Period,
    state: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    cause: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    symbols: &'a BTreeSet<String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    covers: &'a str,
}

impl<'a> CoveredPeriod<'a> {
    fn of(row: &'a CoverageRow, within: &Range<u64>) -> Self {
        let state = match row.state {
            PeriodState::Complete if row.is_expired => "expired",
            PeriodState::Complete => "complete",
            PeriodState::Gap { is_filled: false, .. } => "gap",
            PeriodState::Gap { is_filled: true, .. } => "filled",
            PeriodState::Unknown => "unknown",
        };
        Self {
            period: (row.from_ms.max(within.start)..row.to_ms.min(within.end)).into(),
            state,
            cause: row.unknown.map_or_else(|| row.state.cause_name(), |reason| reason.name().to_owned()),
            symbols: &row.symbols,
            covers: &row.covers,
        }
    }
}
