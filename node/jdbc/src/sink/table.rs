//! A table as the database's catalog describes it, and its name.

use std::fmt;

use crate::connection::{Dialect, Settings, TableType};

/// What a record does to its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Upsert,
    Update,
    Delete,
}

/// The name of a table in a configuration: the table, after its schema and database if they are given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableName(Vec<String>);

/// Why the sink has no usable name for a table.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TableNameError {
    #[error("a part of the table name {name:?} {why}")]
    InvalidPart { name: String, why: &'static str },
    #[error("the table name {name:?} has too many dots")]
    TooManyDots { name: String },
    #[error("the table name {name:?} is in the schema {schema}, which cannot hold the sink's tables")]
    SystemSchema { name: String, schema: String },
    #[error("{key} does not list it")]
    Unlisted { key: &'static str },
}

impl TableName {
    /// Splits a name at its dots, or returns why the sink cannot write to it.
    pub(super) fn parse(text: &str, settings: &Settings) -> Result<Self, TableNameError> {
        let dialect = settings.dialect;
        let name = Self(text.split('.').map(|part| settings.fold(part).into_owned()).collect());
        for part in &name.0 {
            dialect.check_name(part).map_err(|why| TableNameError::InvalidPart { name: text.to_owned(), why })?;
        }
        if name.0.len() > if dialect == Dialect::Postgres { 3 } else { 2 } {
            return Err(TableNameError::TooManyDots { name: text.to_owned() });
        }
        match name.schema() {
            Some(schema) if !is_user_schema(dialect, schema) => {
                Err(TableNameError::SystemSchema { name: text.to_owned(), schema: schema.to_owned() })
            }
            _ => Ok(name),
        }
    }

    pub(super) fn schema(&self) -> Option<&str> {
        self.0.iter().rev().nth(1).map(String::as_str)
    }

    pub(super) fn table(&self) -> &str {
        self.0.last().map_or("", String::as_str)
    }

    pub(super) fn quoted(&self, dialect: Dialect) -> String {
        self.0.iter().map(|part| dialect.quote(part)).collect::<Vec<_>>().join(".")
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}

/// Returns false for the schemas of catalogs and of temporary tables, which a topic's name must not reach.
pub(super) fn is_user_schema(dialect: Dialect, schema: &str) -> bool {
    match dialect {
        Dialect::Postgres => !schema.starts_with("pg_") && schema != "information_schema",
        Dialect::MySql => !["mysql", "information_schema", "performance_schema", "sys"]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(schema)),
        Dialect::Sqlite => schema.eq_ignore_ascii_case("main"),
    }
}

/// The type of a column, as far as it decides how a value is converted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ColumnType {
    Boolean,
    Integer,
    Float,
    Decimal,
    /// Also every type that the database parses from text, such as a UUID or an enum.
    Text,
    /// A text of at most this many characters.
    Varchar(usize),
    /// MySQL's `ENUM` or `SET`, with its definition.
    Labels(String),
    Bytes,
    /// A string of bits, with its length if that is fixed and known.
    Bits(Option<usize>),
    /// The spatial types of MySQL and PostGIS.
    Geometry,
    /// PostgreSQL's `point`.
    Point,
    /// PostgreSQL's `interval`.
    Interval,
    /// MySQL's `YEAR`.
    Year,
    Json,
    Date,
    Time {
        has_zone: bool,
    },
    Timestamp {
        has_zone: bool,
    },
    Array(Box<ColumnType>),
    /// A column of SQLite without a type.
    Any,
    /// A column of SQLite that turns a text into a number if it looks like one.
    NumericAffinity(Box<ColumnType>),
}

/// What happens to a row without a value for a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nullability {
    Nullable,
    /// It refuses a null, and the database fills it in if a row leaves it out.
    Defaulted,
    Required,
}

impl Nullability {
    pub(super) fn of(is_nullable: bool, has_default: bool) -> Self {
        match (is_nullable, has_default) {
            (true, _) => Self::Nullable,
            (false, true) => Self::Defaulted,
            (false, false) => Self::Required,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: ColumnType,
    /// The type to which a statement casts a parameter, if it must. It comes from the catalog, and is quoted.
    pub(super) cast: Option<String>,
    /// Whether inserting null is the same as leaving the column out.
    pub(super) is_null_by_default: bool,
    pub(super) nullability: Nullability,
    /// Whether it has a default or a counter that does not depend on the other columns.
    pub(super) has_own_default: bool,
    /// Whether the database numbers the rows in it: `GENERATED ALWAYS AS IDENTITY` or `AUTO_INCREMENT`.
    pub(super) is_counter: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Table {
    /// The quoted name, as the catalog spells it.
    pub(super) sql_name: String,
    pub(super) kind: TableType,
    pub(super) columns: Vec<Column>,
    /// PostgreSQL: whether it has row security or rules, which `COPY` does not support.
    pub(super) is_rewritten: bool,
    /// MySQL: the columns of each unique index. None stands for an expression or the prefix of a column.
    pub(super) unique_keys: Vec<Vec<Option<usize>>>,
}

impl Table {
    pub(super) fn new(sql_name: String, kind: TableType, columns: Vec<Column>) -> Self {
        Self { sql_name, kind, columns, is_rewritten: false, unique_keys: Vec::new() }
    }

    /// Returns whether it stores its rows itself, unlike a view or a foreign table.
    pub(super) fn is_stored(&self) -> bool {
        matches!(self.kind, TableType::Table | TableType::Partitioned)
    }

    pub(super) fn column_named(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }
}

/// Returns whether two names differ at most in case.
pub(super) fn is_similar(one: &str, other: &str) -> bool {
    one.chars().flat_map(char::to_lowercase).eq(other.chars().flat_map(char::to_lowercase))
}
