//! The manifest of an export (docs/export.md). Programs read it, so never rename a field.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde::Serialize;
use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState};

use super::row::{Kind, Time};

#[derive(Serialize)]
pub(super) struct Manifest<'a> {
    pub(super) version: u32,
    pub(super) names: &'a [String],
    #[serde(flatten)]
    pub(super) period: Period,
    pub(super) exported: Time,
    pub(super) complete: bool,
    pub(super) problems: Vec<String>,
    pub(super) file: FileFacts,
    pub(super) rows: Counts,
    pub(super) connectors: Vec<Connector<'a>>,
    /// The rows without a symbol are under the empty name.
    pub(super) symbols: BTreeMap<String, Symbol>,
}

#[derive(Serialize)]
pub(super) struct Period {
    from: Time,
    to: Time,
}

impl From<Range<u64>> for Period {
    fn from(period: Range<u64>) -> Self {
        Self { from: Time::ms(period.start), to: Time::ms(period.end) }
    }
}

#[derive(Serialize)]
pub(super) struct FileFacts {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

#[derive(Default, Serialize)]
pub(super) struct Counts {
    pub(super) total: u64,
    live: u64,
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
    /// It was added to its connector or removed during the period.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) partly_recorded: bool,
    /// `None` if its connectors have no books.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) without_book: Option<Vec<Period>>,
}

#[derive(Serialize)]
pub(super) struct Connector<'a> {
    pub(super) name: &'a str,
    pub(super) cluster: &'a str,
    pub(super) topics: &'a BTreeSet<String>,
    pub(super) coverage: Vec<CoveredPeriod<'a>>,
}

#[derive(Serialize)]
pub(super) struct CoveredPeriod<'a> {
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
    pub(super) fn of(row: &'a CoverageRow, within: &Range<u64>) -> Self {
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
