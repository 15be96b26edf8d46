//! A valid configuration of the source.

use std::time::Duration;

use twinfeed_config::{Key, KeyReader};
use twinfeed_transform::JavaRegex;

use super::{
    column::{Formats, Granularity, NumericMapping, TimeForm},
    keys, query,
    selection::{Selection, Table},
    time::Zone,
};
use crate::connection::{Dialect, Settings};

/// Kafka's limit.
const TOPIC_BYTES_MAX: usize = 249;
/// Keeps an interval of zero from becoming a busy loop.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The columns by which new rows are found. Bulk mode has neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mode {
    pub(super) has_time: bool,
    pub(super) has_id: bool,
}

impl Mode {
    pub(super) fn read(reader: &mut KeyReader<'_>) -> Self {
        let name = reader.text(&keys::MODE).unwrap_or("bulk");
        Self { has_time: name.starts_with("timestamp"), has_id: name.ends_with("incrementing") }
    }

    pub(super) fn is_bulk(self) -> bool {
        !self.has_time && !self.has_id
    }
}

pub(super) struct Query {
    pub(super) text: String,
    pub(super) is_secret: bool,
}

/// Where a table without an offset starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InitialTime {
    Now,
    Millis(i64),
}

/// The names of key columns: the same for all tables, or by table.
pub(super) struct ColumnNames {
    common: Vec<String>,
    by_table: Vec<(JavaRegex, Vec<String>)>,
    mapping_key: &'static str,
}

/// A table does not match exactly one entry of a mapping from tables to columns.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("it matches {matches} entries of {key}; make it match exactly one")]
pub(super) struct MappingError {
    matches: usize,
    key: &'static str,
}

impl ColumnNames {
    /// Returns the names for a table, or for the query.
    pub(super) fn of(&self, table: Option<&Table>) -> Result<&[String], MappingError> {
        let Some(table) = table.filter(|_| !self.by_table.is_empty()) else { return Ok(&self.common) };
        let matching: Vec<_> = self.by_table.iter().filter(|(regex, _)| table.matches(regex)).collect();
        match matching[..] {
            [(_, names)] => Ok(names),
            _ => Err(MappingError { matches: matching.len(), key: self.mapping_key }),
        }
    }
}

pub(super) struct Config {
    pub(super) settings: Settings,
    pub(super) mode: Mode,
    pub(super) topic_prefix: String,
    pub(super) selection: Selection,
    pub(super) query: Option<Query>,
    /// Only in bulk mode.
    pub(super) suffix: Option<String>,
    /// The `LIMIT` in the suffix of an incremental mode.
    pub(super) page_rows: Option<u64>,
    pub(super) id_column: ColumnNames,
    pub(super) time_columns: ColumnNames,
    pub(super) validates_non_null: bool,
    pub(super) initial_time: Option<InitialTime>,
    pub(super) initial_id: Option<i64>,
    pub(super) delay_us: i64,
    pub(super) waits_for_transactions: bool,
    pub(super) poll_interval: Duration,
    pub(super) table_interval: Duration,
    pub(super) batch_rows: usize,
    pub(super) formats: Formats,
    /// The zone in which offsets hold the values of a column that has none.
    pub(super) offset_zone: Zone,
    /// As SQL spells it.
    pub(super) isolation: Option<String>,
}

impl Config {
    /// Validates the keys. Returns None only after recording an error.
    pub(super) fn read(reader: &mut KeyReader<'_>) -> Option<Self> {
        let errors = reader.errors.len();
        let settings = Settings::read(reader);
        let mode = Mode::read(reader);
        check_combinations(reader, mode);
        let dialect = settings.as_ref().map_or(Dialect::Postgres, |settings| settings.dialect);
        let (suffix, page_rows) = read_suffix(reader, mode, dialect);
        let query = read_query(reader, dialect);
        let topic_prefix = read_topic_prefix(reader, query.is_some());
        let selection = Selection::read(reader, settings.as_ref());
        let id_column = read_column_names(reader, &keys::ID_COLUMN, &keys::ID_MAPPING);
        let time_columns = read_column_names(reader, &keys::TIME_COLUMNS, &keys::TIME_MAPPING);
        let mut interval = |key| Duration::from_millis(reader.number(key).unwrap_or_default() as u64).max(INTERVAL_MIN);
        let poll_interval = interval(&keys::POLL_INTERVAL);
        let table_interval = interval(&keys::TABLE_INTERVAL);
        let config = Self {
            mode,
            topic_prefix,
            selection,
            query,
            suffix,
            page_rows,
            id_column,
            time_columns,
            validates_non_null: reader.flag(&keys::VALIDATE_NON_NULL),
            initial_time: read_initial_time(reader).filter(|_| mode.has_time),
            initial_id: reader.number(&keys::INITIAL_ID).filter(|_| mode.has_id),
            delay_us: reader.number(&keys::DELAY).unwrap_or_default() * 1000,
            waits_for_transactions: reader.flag(&keys::WAIT),
            poll_interval,
            table_interval,
            batch_rows: reader.number(&keys::BATCH_ROWS).unwrap_or_default() as usize,
            isolation: read_isolation(reader),
            formats: read_formats(reader, settings.as_ref()?),
            offset_zone: Zone::new(settings.as_ref()?.offset_zone()),
            settings: settings?,
        };
        (reader.errors.len() == errors).then_some(config)
    }
}

fn check_combinations(reader: &mut KeyReader<'_>, mode: Mode) {
    use keys::*;
    let by_table = [WHITELIST, BLACKLIST, INCLUDE, EXCLUDE, ID_MAPPING, TIME_MAPPING];
    let exclusive: [(&[Key], &[Key]); 7] = [
        (&[QUERY], &[MASKED_QUERY]),
        (&[QUERY, MASKED_QUERY], &by_table),
        (&[WHITELIST], &[BLACKLIST]),
        (&[WHITELIST, BLACKLIST], &[INCLUDE, EXCLUDE]),
        (&[ID_COLUMN], &[ID_MAPPING]),
        (&[TIME_COLUMNS], &[TIME_MAPPING]),
        (&[INITIAL_TIME], &[AIVEN_INITIAL_TIME]),
    ];
    for (these, those) in exclusive {
        let given = |keys: &[Key]| keys.iter().find(|key| reader.is_given(key)).map(|key| key.name);
        if let (Some(this), Some(that)) = (given(these), given(those)) {
            reader.error(that, format!("{that} cannot be combined with {this}"), "Remove one of the two keys.");
        }
    }
    if mode.has_time && !reader.is_given(&TIME_MAPPING) && reader.list(&TIME_COLUMNS).is_empty() {
        reader.error(TIME_COLUMNS.name, "this mode needs timestamp.column.name", TIME_COLUMNS.doc);
    }
    for key in WITHOUT_EFFECT {
        reader.number(key);
    }
    if reader.number(&RETRY_ATTEMPTS).is_some_and(|attempts| attempts >= 0) {
        reader.warn(RETRY_ATTEMPTS.name, RETRY_ATTEMPTS.doc);
    }
}

fn read_query(reader: &mut KeyReader<'_>, dialect: Dialect) -> Option<Query> {
    let key = [keys::QUERY, keys::MASKED_QUERY].into_iter().find(|key| reader.is_given(key))?;
    let text = read_sql(reader, &key, dialect)?;
    if !reader.is_unresolved(key.name) && !query::is_select(text, dialect) {
        let message = "the query must be a SELECT, because it is run as a subquery";
        reader.error(key.name, message, "Select from a view or a function instead of calling a procedure.");
    } else if query::changes_data(text, dialect) {
        let message =
            "the query must not change data, because the database would commit that before Kafka has the rows";
        reader.error(
            key.name,
            message,
            "Read the rows with mode=incrementing, and let another job change or delete them.",
        );
    }
    Some(Query { text: text.to_owned(), is_secret: key == keys::MASKED_QUERY })
}

/// Reads a key that holds SQL, without the semicolon at its end.
fn read_sql<'a>(reader: &mut KeyReader<'a>, key: &Key, dialect: Dialect) -> Option<&'a str> {
    let text = reader.text(key)?;
    let statement = query::only_statement(text, dialect);
    if statement.is_none() && !reader.is_unresolved(key.name) {
        reader.error(key.name, "only one statement is allowed", "Remove what follows the semicolon.");
    }
    statement.or(Some(text))
}

fn read_suffix(reader: &mut KeyReader<'_>, mode: Mode, dialect: Dialect) -> (Option<String>, Option<u64>) {
    let text = read_sql(reader, &keys::SUFFIX, dialect);
    let Some(text) = text.filter(|_| !reader.is_unresolved(keys::SUFFIX.name)) else { return (None, None) };
    if mode.is_bulk() {
        return (Some(text.to_owned()), None);
    }
    let lower = text.to_ascii_lowercase();
    let rows = match lower.split_whitespace().collect::<Vec<_>>()[..] {
        ["limit", rows] | ["fetch", "first" | "next", rows, "row" | "rows", "only"] => rows.parse::<u32>().ok(),
        _ => None,
    };
    let rows = rows.filter(|rows| *rows > 0).map(u64::from);
    if rows.is_none() {
        let why = "In this mode only LIMIT n is supported, because other text could change the order or skip rows";
        reader.invalid(&keys::SUFFIX, text, why);
    }
    (None, rows)
}

fn read_topic_prefix(reader: &mut KeyReader<'_>, has_query: bool) -> String {
    let key = &keys::TOPIC_PREFIX;
    let prefix = reader.text(key).unwrap_or_default();
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if has_query && prefix.is_empty() {
        reader.error(key.name, "a query needs topic.prefix, which names its topic", key.doc);
    } else if !reader.is_unresolved(key.name) && (prefix.len() > TOPIC_BYTES_MAX || !prefix.bytes().all(is_legal)) {
        reader.invalid(key, prefix, "Must be at most 249 characters from a-z A-Z 0-9 . _ -");
    }
    prefix.to_owned()
}

fn read_column_names(reader: &mut KeyReader<'_>, common: &Key, mapping: &'static Key) -> ColumnNames {
    let is_list = *common == keys::TIME_COLUMNS;
    let common = if is_list { reader.list(common) } else { reader.text(common).into_iter().collect() };
    let mut by_table = Vec::new();
    for entry in if reader.is_unresolved(mapping.name) { Vec::new() } else { reader.list(mapping) } {
        let (pattern, names) = entry.rsplit_once(':').unwrap_or((entry, ""));
        let names = names.trim();
        let names = names.strip_prefix('[').and_then(|names| names.strip_suffix(']')).unwrap_or(names);
        let names: Vec<String> = names.split('|').map(|name| name.trim().to_owned()).collect();
        match JavaRegex::compile(pattern.trim()) {
            _ if names.iter().any(String::is_empty) => reader.invalid(mapping, entry, "A column name is missing"),
            _ if names.len() > 1 && !is_list => reader.invalid(mapping, entry, "Only one column can be named"),
            Ok(regex) => by_table.push((regex, names)),
            Err(why) => reader.invalid(mapping, entry, &why),
        }
    }
    ColumnNames { common: common.into_iter().map(str::to_owned).collect(), by_table, mapping_key: mapping.name }
}

fn read_initial_time(reader: &mut KeyReader<'_>) -> Option<InitialTime> {
    match (reader.number(&keys::INITIAL_TIME), reader.number(&keys::AIVEN_INITIAL_TIME)) {
        (Some(-1), _) => Some(InitialTime::Now),
        (time, aiven_time) => time.or(aiven_time).map(InitialTime::Millis),
    }
}

fn read_isolation(reader: &mut KeyReader<'_>) -> Option<String> {
    let level = reader.text(&keys::ISOLATION).filter(|level| *level != "DEFAULT")?;
    if level == "SQL_SERVER_SNAPSHOT" {
        reader.invalid(&keys::ISOLATION, level, "Only SQL Server has this level, and it is not supported");
    }
    Some(level.replace('_', " "))
}

fn read_formats(reader: &mut KeyReader<'_>, settings: &Settings) -> Formats {
    if reader.is_given(&keys::PRECISION_MAPPING) {
        let text = format!("works, but is deprecated in favour of its successor {}", keys::NUMERIC_MAPPING.name);
        reader.warn(keys::PRECISION_MAPPING.name, text);
    }
    let numeric = match (reader.text(&keys::NUMERIC_MAPPING), reader.flag(&keys::PRECISION_MAPPING)) {
        (Some("best_fit"), _) => NumericMapping::BestFit,
        (Some("best_fit_eager_double"), _) => NumericMapping::EagerDouble,
        (Some("precision_only"), _) | (None, true) => NumericMapping::PrecisionOnly,
        _ => NumericMapping::None,
    };
    let is_mysql = settings.dialect == Dialect::MySql;
    if is_mysql && numeric != NumericMapping::None {
        let text = "No effect on MySQL's DECIMAL; value.converter.decimal.format=NUMERIC writes it as a JSON number.";
        reader.warn(keys::NUMERIC_MAPPING.name, text);
    }
    let (unit, form) = reader.text(&keys::GRANULARITY).and_then(|name| name.split_once('_')).unwrap_or_default();
    let form = match form {
        "long" => TimeForm::Number,
        "string" => TimeForm::Digits,
        "iso_datetime_string" => TimeForm::Iso,
        _ => TimeForm::Logical,
    };
    Formats {
        numeric: if is_mysql { NumericMapping::None } else { numeric },
        granularity: Granularity { form, is_nanos: unit == "nanos" },
        zone: Zone::new(settings.zone.clone()),
        calendar: settings.calendar,
    }
}
