//! Source partitions and offsets, in the original's format.

use serde_json::Value;
use twinfeed_connectors::JsonObject;

use super::{
    bulk,
    config::Config,
    selection::{PartitionNameError, Table},
    time::SECOND,
};

const ID: &str = "incrementing";
const MILLIS: &str = "timestamp";
const NANOS: &str = "timestamp_nanos";
const GAP: &str = "timestamp_gap_seconds";
const TIE: [&str; 3] = ["tie_order", "tie", "tie_rows"];

/// How far a table has been read. Without a tie, all rows with this time and id have been read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Offset {
    /// An instant, in microseconds.
    pub(super) time: Option<i64>,
    /// How far the column's local time is behind that of `time`. Not zero only for a time that the zone skips.
    pub(super) gap_seconds: i32,
    pub(super) id: Option<i64>,
    pub(super) tie: Option<Tie>,
}

/// A place among rows that have the same time and id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tie {
    /// Identifies the expression that orders them.
    pub(super) order: i64,
    /// That expression's value for the last row that was read.
    pub(super) value: i64,
    /// How many rows with that value were read.
    pub(super) rows: i64,
}

/// Why a JSON object is not an offset.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum OffsetError {
    #[error("{0} must be a whole number within 64 bits")]
    NotWholeNumber(&'static str),
    #[error("{0} is out of range")]
    OutOfRange(&'static str),
    #[error("{NANOS} needs {MILLIS}")]
    NanosWithoutMillis,
    #[error("{NANOS} must be in 0..=999999999")]
    InvalidNanos,
    #[error("{} must be kept as they were, or all be removed", TIE.join(", "))]
    IncompleteTie,
}

impl Offset {
    pub(super) fn parse(json: &JsonObject) -> Result<Self, OffsetError> {
        let number = |name: &'static str| match json.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => value.as_i64().map(Some).ok_or(OffsetError::NotWholeNumber(name)),
        };
        let time = match (number(MILLIS)?, number(NANOS)?) {
            (None, None) => None,
            (None, Some(_)) => return Err(OffsetError::NanosWithoutMillis),
            (Some(_), Some(..0 | 1_000_000_000..)) => return Err(OffsetError::InvalidNanos),
            (Some(millis), nanos) => {
                let fraction = nanos.map_or(millis.rem_euclid(1000) * 1000, |nanos| nanos / 1000);
                let time = i128::from(millis.div_euclid(1000)) * i128::from(SECOND) + i128::from(fraction);
                Some(time.try_into().or(Err(OffsetError::OutOfRange(MILLIS)))?)
            }
        };
        let tie = match (number(TIE[0])?, number(TIE[1])?, number(TIE[2])?) {
            (None, None, None) => None,
            (Some(order), Some(value), Some(rows @ 0..0x1_0000_0000_0000)) => Some(Tie { order, value, rows }),
            _ => return Err(OffsetError::IncompleteTie),
        };
        let gap_seconds = number(GAP)?.unwrap_or_default().try_into().or(Err(OffsetError::OutOfRange(GAP)))?;
        Ok(Self { time, gap_seconds, id: number(ID)?, tie })
    }

    pub(super) fn to_json(self) -> JsonObject {
        let members = [
            (ID, self.id),
            (MILLIS, self.time.map(|time| time.div_euclid(1000))),
            (NANOS, self.time.map(|time| time.rem_euclid(SECOND) * 1000)),
            (GAP, Some(self.gap_seconds.into()).filter(|gap| *gap != 0)),
            (TIE[0], self.tie.map(|tie| tie.order)),
            (TIE[1], self.tie.map(|tie| tie.value)),
            (TIE[2], self.tie.map(|tie| tie.rows)),
        ];
        members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.into()))).collect()
    }
}

/// Returns the partition of a table or the query, followed by the older forms under which its offset may be stored.
pub(super) fn partitions(config: &Config, table: Option<&Table>) -> Vec<JsonObject> {
    let Some(table) = table else { return vec![object(&[("query", "query")])] };
    let current = |name: &str| object(&[("protocol", "1"), ("table", name)]);
    vec![current(&config.selection.partition_name(table)), current(&table.full()), object(&[("table", &table.name)])]
}

fn object(members: &[(&str, &str)]) -> JsonObject {
    members.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect()
}

/// Why an operator may not set an offset.
#[derive(Debug, thiserror::Error)]
pub(super) enum RefusedOffset {
    #[error(r#"the partition must be {{"query":"query"}}"#)]
    NotQueryPartition,
    #[error(r#"the partition must have the form {{"protocol":"1","table":"schema.name"}}"#)]
    NotTablePartition,
    #[error(transparent)]
    TableName(#[from] PartitionNameError),
    #[error("bulk mode keeps no position within a table, only the schedule of its polls")]
    BulkMode,
    #[error("{0} is not a member of an offset; use {ID}, {MILLIS} and {NANOS}")]
    UnknownMember(String),
    #[error("an offset in this mode needs {0}")]
    MissingMember(&'static str),
    #[error(transparent)]
    Invalid(#[from] OffsetError),
}

/// Checks an offset that an operator wants to set.
pub(super) fn check(config: &Config, partition: &JsonObject, json: &JsonObject) -> Result<(), RefusedOffset> {
    if config.mode.is_bulk() && bulk::is_partition(partition) {
        return Ok(());
    }
    let name = partition.get("table").and_then(Value::as_str).unwrap_or_default();
    let forms = [object(&[("protocol", "1"), ("table", name)]), object(&[("table", name)])];
    if config.query.is_some() {
        if !partitions(config, None).contains(partition) {
            return Err(RefusedOffset::NotQueryPartition);
        }
    } else if name.is_empty() || !forms.contains(partition) {
        return Err(RefusedOffset::NotTablePartition);
    } else {
        config.selection.check_partition_name(name, *partition == forms[0], config.settings.dialect)?;
    }
    if config.mode.is_bulk() {
        return Err(RefusedOffset::BulkMode);
    }
    let is_known = |name: &str| [ID, MILLIS, NANOS, GAP].contains(&name) || TIE.contains(&name);
    if let Some(unknown) = json.keys().find(|name| !is_known(name)) {
        return Err(RefusedOffset::UnknownMember(unknown.clone()));
    }
    let offset = Offset::parse(json)?;
    let (needed, value) = if config.mode.has_time { (MILLIS, offset.time) } else { (ID, offset.id) };
    value.map(drop).ok_or(RefusedOffset::MissingMember(needed))
}
