//! The keys of the sink, and their validation.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use twinfeed_config::{Key, KeyKind, KeyReader};

use super::table::{Operation, TableName, TableNameError};
use crate::connection::{Dialect, Settings};

const COUNT: KeyKind = KeyKind::Number { min: 0, max: i32::MAX as i64 };

const INSERT_MODE: Key = Key::new(
    "insert.mode",
    KeyKind::Choice(&["insert", "upsert", "update", "multi"]),
    "How a record is written. update ignores a missing row, and multi is the same as insert.",
)
.or("insert");
const PK_MODE: Key = Key::new(
    "pk.mode",
    KeyKind::Choice(&["none", "kafka", "record_key", "record_value"]),
    "Where the primary key of a row comes from.",
)
.or("none");
const PK_FIELDS: Key = Key::new(
    "pk.fields",
    KeyKind::List,
    "The names of the key's fields; all of them if empty. \
With pk.mode=kafka, three column names; by default __connect_topic, __connect_partition and __connect_offset.",
);
const DELETE: Key =
    Key::new("delete.enabled", KeyKind::Flag, "Whether a null value deletes its row. Needs pk.mode=record_key.")
        .or("false");
const TABLE_FORMAT: Key =
    Key::new("table.name.format", KeyKind::Text, "The table of a topic. A dot separates the schema from the table.")
        .or("${topic}");
const NORMALIZE: Key = Key::new(
    "table.name.normalize",
    KeyKind::Flag,
    "Whether characters of a table's name other than ASCII letters and digits become underscores.",
)
.or("false");
const MAPPING: Key = Key::new(
    "topics.to.tables.mapping",
    KeyKind::List,
    "Pairs of topic:table, instead of table.name.format. \
    A topic that is not listed fails the task.",
);
const AUTO_CREATE: Key = Key::new("auto.create", KeyKind::Flag, "Whether a missing table is created.").or("false");
const AUTO_EVOLVE: Key = Key::new("auto.evolve", KeyKind::Flag, "Whether a missing column is added.").or("false");
const WHITELIST: Key =
    Key::new("fields.whitelist", KeyKind::List, "The fields of the value to write, besides the key; all if empty.");
const BATCH_SIZE: Key = Key::new(
    "batch.size",
    COUNT,
    "The maximum number of records in a transaction. \
A batch does not wait to become full, and max.poll.records does not limit it.",
)
.or("3000");
const RETRIES: Key = Key::new(
    "max.retries",
    COUNT,
    "How often a batch that violates a foreign key is written again, before its record is bad.",
)
.or("10");
const BACKOFF: Key = Key::new("retry.backoff.ms", COUNT, "The delay before each of those attempts.").or("3000");
const USES_DEFAULTS: Key =
    Key::new("replace.null.with.default", KeyKind::Flag, "Whether a null becomes the default of its field's schema. With Debezium's ExtractNewRecordState, the default is false.")
        .or("true");
const DATE_ZONE: Key = Key::new(
    "date.timezone",
    KeyKind::Choice(&["DB_TIMEZONE", "UTC"]),
    "The zone in which a timestamp is cut to a date. A date is never shifted.",
)
.or("DB_TIMEZONE");
const TIMESTAMP_FIELDS: Key = Key::new(
    "timestamp.fields.list",
    KeyKind::List,
    "The fields whose numbers or strings are timestamps in the unit of timestamp.precision.mode.",
);
const TIMESTAMP_UNIT: Key = Key::new(
    "timestamp.precision.mode",
    KeyKind::Choice(&["microseconds", "nanoseconds"]),
    "The unit of the numbers in timestamp.fields.list.",
)
.or("microseconds");
const STRING_COLUMN: Key =
    Key::new("string.output.value.column.name", KeyKind::Text, "The column for a value that is one string.")
        .or("record_value");
const TRIM_LOG: Key =
    Key::new("trim.sensitive.log", KeyKind::Flag, "No effect: errors about a record never quote its values.")
        .or("false");
const HOLDLOCK: Key =
    Key::new("mssql.use.merge.holdlock", KeyKind::Flag, "No effect: SQL Server is not supported.").or("true");
const OFFSETS_TABLE: Key =
    Key::new("twinfeed.offsets.table", KeyKind::Text, "The table in which the sink stores its Kafka offsets.")
        .or(crate::OFFSETS_TABLE);

pub(super) const KEYS: &[Key] = &[
    INSERT_MODE,
    PK_MODE,
    PK_FIELDS,
    DELETE,
    TABLE_FORMAT,
    NORMALIZE,
    MAPPING,
    AUTO_CREATE,
    AUTO_EVOLVE,
    WHITELIST,
    BATCH_SIZE,
    RETRIES,
    BACKOFF,
    USES_DEFAULTS,
    DATE_ZONE,
    TIMESTAMP_FIELDS,
    TIMESTAMP_UNIT,
    STRING_COLUMN,
    TRIM_LOG,
    HOLDLOCK,
    OFFSETS_TABLE,
];

const KAFKA_KEY_NAMES: [&str; 3] = ["__connect_topic", "__connect_partition", "__connect_offset"];

/// The value of `pk.mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyMode {
    None,
    Kafka,
    RecordKey,
    RecordValue,
}

/// A valid configuration.
pub(super) struct Config {
    pub(super) settings: Settings,
    /// What a record with a value does.
    pub(super) operation: Operation,
    pub(super) key_mode: KeyMode,
    /// Three names with [`KeyMode::Kafka`].
    pub(super) key_names: Vec<Arc<str>>,
    pub(super) deletes: bool,
    pub(super) creates: bool,
    pub(super) evolves: bool,
    pub(super) whitelist: Vec<Arc<str>>,
    pub(super) batch_size: usize,
    pub(super) retries_max: i64,
    pub(super) retry_delay: Duration,
    pub(super) uses_defaults: bool,
    pub(super) has_utc_dates: bool,
    pub(super) timestamp_fields: Vec<Arc<str>>,
    /// The unit of the numbers in `timestamp_fields`.
    pub(super) timestamp_units_per_second: i64,
    pub(super) string_column: Arc<str>,
    offsets_table: String,
    table_format: String,
    normalizes: bool,
    tables: BTreeMap<String, String>,
}

impl Config {
    /// Returns None only after recording an error.
    pub(super) fn read(keys: &mut KeyReader<'_>) -> Option<Self> {
        let errors = keys.errors.len();
        let settings = Settings::read(keys);
        if settings.as_ref().is_some_and(Settings::is_read_only) {
            keys.error("connection.url", "a sink cannot write with readOnly=true", "Remove that parameter.");
        }
        keys.flag(&TRIM_LOG);
        keys.flag(&HOLDLOCK);
        let operation = match keys.text(&INSERT_MODE) {
            Some("upsert") => Operation::Upsert,
            Some("update") => Operation::Update,
            _ => Operation::Insert,
        };
        let deletes = keys.flag(&DELETE);
        let (key_mode, key_names) = read_key(keys, operation, deletes);
        let is_nanoseconds = keys.text(&TIMESTAMP_UNIT) == Some("nanoseconds");
        let config = Self {
            operation,
            key_mode,
            key_names,
            deletes,
            creates: keys.flag(&AUTO_CREATE),
            evolves: keys.flag(&AUTO_EVOLVE),
            whitelist: names(keys, &WHITELIST),
            batch_size: keys.number(&BATCH_SIZE).unwrap_or(1).max(1) as usize,
            retries_max: keys.number(&RETRIES).unwrap_or_default(),
            retry_delay: Duration::from_millis(keys.number(&BACKOFF).unwrap_or_default() as u64),
            uses_defaults: keys.flag(&USES_DEFAULTS)
                && (keys.is_given(&USES_DEFAULTS) || !twinfeed_transform::keeps_nulls(keys)),
            has_utc_dates: keys.text(&DATE_ZONE) == Some("UTC"),
            timestamp_fields: names(keys, &TIMESTAMP_FIELDS),
            timestamp_units_per_second: if is_nanoseconds { 1_000_000_000 } else { 1_000_000 },
            string_column: keys.text(&STRING_COLUMN).unwrap_or_default().into(),
            offsets_table: keys.text(&OFFSETS_TABLE).unwrap_or_default().to_owned(),
            table_format: keys.text(&TABLE_FORMAT).unwrap_or_default().to_owned(),
            normalizes: keys.flag(&NORMALIZE),
            tables: read_mapping(keys),
            settings: settings?,
        };
        config.check_tables(keys);
        (keys.errors.len() == errors).then_some(config)
    }

    pub(super) fn dialect(&self) -> Dialect {
        self.settings.dialect
    }

    /// Returns the name of the table for the offsets, or why it is invalid.
    pub(super) fn offsets_table(&self) -> Result<TableName, TableNameError> {
        TableName::parse(&self.offsets_table, &self.settings)
    }

    /// Returns the name of a topic's table, or why it has none.
    pub(super) fn table_of(&self, topic: &str) -> Result<TableName, TableNameError> {
        if self.tables.is_empty() {
            return TableName::parse(&self.format_table(topic), &self.settings);
        }
        let name = self.tables.get(topic).ok_or(TableNameError::Unlisted { key: MAPPING.name })?;
        TableName::parse(name, &self.settings)
    }

    fn format_table(&self, topic: &str) -> String {
        let name = self.table_format.replace("${topic}", topic);
        if self.normalizes { name.replace(|it: char| !it.is_ascii_alphanumeric(), "_") } else { name }
    }

    fn check_tables(&self, keys: &mut KeyReader<'_>) {
        let fixed = [(&TABLE_FORMAT, self.format_table("t")), (&OFFSETS_TABLE, self.offsets_table.clone())];
        for (key, name) in fixed.into_iter().chain(self.tables.values().map(|name| (&MAPPING, name.clone()))) {
            if !keys.is_unresolved(key.name)
                && let Err(why) = TableName::parse(&name, &self.settings)
            {
                keys.error(key.name, why.to_string(), key.doc);
            }
        }
    }
}

fn names(keys: &mut KeyReader<'_>, key: &Key) -> Vec<Arc<str>> {
    keys.list(key).into_iter().map(Arc::from).collect()
}

fn read_key(keys: &mut KeyReader<'_>, operation: Operation, deletes: bool) -> (KeyMode, Vec<Arc<str>>) {
    let mut names = names(keys, &PK_FIELDS);
    let mode = match keys.text(&PK_MODE) {
        Some("kafka") => KeyMode::Kafka,
        Some("record_key") => KeyMode::RecordKey,
        Some("record_value") => KeyMode::RecordValue,
        Some(_) => KeyMode::None,
        None => return (KeyMode::None, names),
    };
    if deletes && mode != KeyMode::RecordKey {
        keys.error(DELETE.name, "a null value has no key but the record's", "Set pk.mode=record_key.");
    }
    if operation != Operation::Insert && mode == KeyMode::None {
        keys.error(PK_MODE.name, "upsert and update need a key", "Set pk.mode to kafka, record_key or record_value.");
    }
    if names.iter().enumerate().any(|(at, name)| names[..at].contains(name)) {
        keys.error(PK_FIELDS.name, "a name is listed twice", PK_FIELDS.doc);
    }
    match (mode, names.len()) {
        (KeyMode::None, 1..) => {
            keys.warn(PK_FIELDS.name, "has no effect with pk.mode=none");
            names.clear();
        }
        (KeyMode::Kafka, 0) => names = KAFKA_KEY_NAMES.map(Arc::from).into(),
        (KeyMode::Kafka, count) if count != KAFKA_KEY_NAMES.len() && !keys.is_unresolved(PK_FIELDS.name) => {
            let hint = "Name the columns of the topic, the partition and the offset, or none.";
            keys.error(PK_FIELDS.name, "pk.mode=kafka needs three names", hint);
        }
        _ => {}
    }
    (mode, names)
}

fn read_mapping(keys: &mut KeyReader<'_>) -> BTreeMap<String, String> {
    let mut tables = BTreeMap::new();
    for pair in keys.list(&MAPPING) {
        let Some((topic, table)) = pair.split_once(':') else {
            keys.invalid(&MAPPING, pair, "Not a pair of topic:table");
            continue;
        };
        if tables.insert(topic.trim().to_owned(), table.trim().to_owned()).is_some() {
            keys.invalid(&MAPPING, pair, "The topic is listed twice");
        }
    }
    tables
}
