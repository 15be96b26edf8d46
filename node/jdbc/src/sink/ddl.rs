//! The statements of `auto.create` and `auto.evolve`.

use twinfeed_transform::data::{Logical, Schema, Type, Value};

use super::{
    coercion::SQLITE_DIGITS_MAX,
    config::Config,
    convert::Converter,
    fields::{Field, Input},
    rows::{Cell, write_hex},
    table::{ColumnType, Table, TableName, is_similar},
};
use crate::connection::Dialect;

/// Below the limit of every database, so that one record cannot demand a table that cannot exist.
const COLUMNS_MAX: usize = 1000;
const MYSQL_SCALE_MAX: i32 = 30;
/// The engine must have transactions, whatever the server's default is.
pub(super) const MYSQL_TABLE_OPTIONS: &str = " ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";

const RENAME_REMEDY: &str = "rename or exclude it with the ReplaceField transform";

/// Why a record's fields cannot become columns.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DdlError {
    #[error("the table would have more than {COLUMNS_MAX} columns; set fields.whitelist")]
    TooManyColumns,
    #[error("the name of a field {why}; {RENAME_REMEDY}")]
    InvalidName { why: &'static str },
    #[error("the field {name} is named like a system column; {RENAME_REMEDY}")]
    SystemColumn { name: String },
    #[error("the name of a field differs from another only in case; {RENAME_REMEDY}")]
    SimilarName,
    #[error("the default of the field {field} {why}")]
    InvalidDefault { field: String, why: &'static str },
}

/// Returns the statement that creates a table for a record, or why the record is bad.
pub(super) fn create(
    name: &TableName,
    fields: &[&Field],
    inputs: &[Input<'_>],
    config: &Config,
) -> Result<String, DdlError> {
    let dialect = config.dialect();
    let mut parts = definitions(Vec::new(), fields, inputs, config)?;
    let mut keys: Vec<_> = fields.iter().filter(|field| field.is_key).collect();
    keys.sort_by_key(|key| (config.key_names.iter().position(|name| *name == key.name), key.input));
    if !keys.is_empty() {
        let names: Vec<_> = keys.iter().map(|key| dialect.quote(&config.settings.fold(&key.name))).collect();
        parts.push(format!("PRIMARY KEY ({})", names.join(", ")));
    }
    let options = if dialect == Dialect::MySql { MYSQL_TABLE_OPTIONS } else { "" };
    Ok(format!("CREATE TABLE {} ({}){options}", name.quoted(dialect), parts.join(", ")))
}

/// Returns the statements that add a column for each field, or why the record is bad.
pub(super) fn add(
    table: &Table,
    fields: &[&Field],
    inputs: &[Input<'_>],
    config: &Config,
) -> Result<Vec<String>, DdlError> {
    let existing = table.columns.iter().map(|column| column.name.clone()).collect();
    let additions = definitions(existing, fields, inputs, config)?.into_iter().map(|it| format!("ADD COLUMN {it}"));
    let mut additions: Vec<_> = additions.collect();
    if config.dialect() != Dialect::Sqlite {
        additions = vec![additions.join(", ")];
    }
    Ok(additions.iter().map(|addition| format!("ALTER TABLE {} {addition}", table.sql_name)).collect())
}

/// Returns whether existing rows could not do without a value for the field.
pub(super) fn is_required(field: &Field, input: &Input<'_>) -> bool {
    field.is_declared && input.schema.is_some_and(|schema| !schema.is_optional && schema.default.is_none())
}

/// Returns the definitions of new columns, in a table that has the columns `names`.
fn definitions(
    mut names: Vec<String>,
    fields: &[&Field],
    inputs: &[Input<'_>],
    config: &Config,
) -> Result<Vec<String>, DdlError> {
    let dialect = config.dialect();
    if names.len() + fields.len() > COLUMNS_MAX {
        return Err(DdlError::TooManyColumns);
    }
    let define = |field: &&Field| {
        let name = config.settings.fold(&field.name).into_owned();
        dialect.check_name(&name).map_err(|why| DdlError::InvalidName { why })?;
        let is_postgres = dialect == Dialect::Postgres;
        if is_postgres && ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"].contains(&&*name) {
            return Err(DdlError::SystemColumn { name });
        }
        if names.iter().any(|other| *other == name || !is_postgres && is_similar(other, &name)) {
            return Err(DdlError::SimilarName);
        }
        let definition = format!("{} {}", dialect.quote(&name), column(field, &inputs[field.input], config)?);
        names.push(name);
        Ok(definition)
    };
    fields.iter().map(define).collect()
}

/// Returns the type of a new column, and its default or constraint.
fn column(field: &Field, input: &Input<'_>, config: &Config) -> Result<String, DdlError> {
    let inferred;
    let schema = match input.schema {
        Some(schema) => schema,
        None => {
            inferred = infer(&input.value, field.is_key);
            &inferred
        }
    };
    let (kind, name) = column_type(schema, field, config.dialect());
    let Some(default) = schema.default.as_ref().filter(|_| !field.is_key) else {
        return Ok(format!("{name} {}", if field.is_key || is_required(field, input) { "NOT NULL" } else { "NULL" }));
    };
    let unfit = |why| DdlError::InvalidDefault { field: field.name.to_string(), why };
    let mut text = String::new();
    let mut converter = Converter { config, is_timestamp: field.is_timestamp, text: &mut text };
    let stored = converter.convert(default, Some(schema), &kind).map_err(unfit)?;
    let literal = literal(stored.cell(&text), config.dialect());
    if literal.contains('\0') {
        return Err(unfit("contains a NUL character"));
    }
    // MySQL accepts a default for these types only as an expression.
    if config.dialect() != Dialect::MySql || !matches!(kind, ColumnType::Text | ColumnType::Json) {
        return Ok(format!("{name} DEFAULT {literal}"));
    }
    // It stores that with backslashes, and then cannot open the table in a session with NO_BACKSLASH_ESCAPES.
    if text.contains(|letter: char| letter.is_control() || matches!(letter, '\'' | '\\')) {
        let mut digits = String::new();
        write_hex(text.as_bytes(), &mut digits);
        return Ok(format!("{name} DEFAULT (CONVERT(UNHEX('{digits}') USING utf8mb4))"));
    }
    Ok(format!("{name} DEFAULT ({literal})"))
}

/// Returns a schema that suits a value, and the values that may follow it in the same field.
fn infer(value: &Value, is_key: bool) -> Schema {
    match value {
        _ if is_key && value.as_integer().is_some() => Schema::new(Type::Int64),
        // JSON has one type for numbers: 100 may be followed by 100.5.
        Value::Int64(_) | Value::Float64(_) | Value::Decimal(_) => Schema::logical(Logical::Decimal),
        Value::Date(_) => Schema::logical(Logical::Timestamp),
        _ => Schema::new(value.kind().unwrap_or(Type::String)),
    }
}

fn column_type(schema: &Schema, field: &Field, dialect: Dialect) -> (ColumnType, String) {
    const TIMESTAMP: ColumnType = ColumnType::Timestamp { has_zone: false };
    let (kind, [postgres, mysql, sqlite]) = match (schema.as_logical(), schema.kind) {
        (Some(Logical::Date), _) => (ColumnType::Date, ["DATE", "DATE", "NUMERIC"]),
        (Some(Logical::Time), _) => (ColumnType::Time { has_zone: false }, ["TIME", "TIME(3)", "NUMERIC"]),
        (Some(Logical::Timestamp), _) => (TIMESTAMP, ["TIMESTAMP", "DATETIME(3)", "NUMERIC"]),
        _ if field.is_timestamp && schema.kind != Type::Array => (TIMESTAMP, ["TIMESTAMP", "DATETIME(6)", "TIMESTAMP"]),
        (Some(Logical::Decimal), _) => return decimal_type(schema, dialect),
        (None, Type::Int8) => (ColumnType::Integer, ["SMALLINT", "TINYINT", "INTEGER"]),
        (None, Type::Int16) => (ColumnType::Integer, ["SMALLINT", "SMALLINT", "INTEGER"]),
        (None, Type::Int32) => (ColumnType::Integer, ["INT", "INT", "INTEGER"]),
        (None, Type::Int64) => (ColumnType::Integer, ["BIGINT", "BIGINT", "INTEGER"]),
        (None, Type::Float32) => (ColumnType::Float, ["REAL", "FLOAT", "REAL"]),
        (None, Type::Float64) => (ColumnType::Float, ["DOUBLE PRECISION", "DOUBLE", "REAL"]),
        (None, Type::Boolean) => (ColumnType::Boolean, ["BOOLEAN", "TINYINT", "INTEGER"]),
        // MySQL cannot index TEXT, and its default collation would merge keys that differ in case or trailing spaces. MariaDB
        // and MySQL each skip the other's comment.
        (None, Type::String) if field.is_key => (
            ColumnType::Text,
            ["TEXT", "VARCHAR(256) COLLATE /*M! utf8mb4_nopad_bin */ /*!80017 utf8mb4_0900_bin */", "TEXT"],
        ),
        (None, Type::String) => (ColumnType::Text, ["TEXT"; 3]),
        (None, Type::Bytes) => (ColumnType::Bytes, ["BYTEA", "VARBINARY(1024)", "BLOB"]),
        (None, Type::Array | Type::Map | Type::Struct) => {
            let is_primitive = |element: &&Schema| !matches!(element.kind, Type::Array | Type::Map | Type::Struct);
            if let Some(element) = schema.values.as_deref().filter(is_primitive)
                && (schema.kind, dialect) == (Type::Array, Dialect::Postgres)
            {
                let (kind, name) = column_type(element, field, dialect);
                return (ColumnType::Array(Box::new(kind)), name + "[]");
            }
            (ColumnType::Json, ["JSONB", "JSON", "TEXT"])
        }
    };
    let name = match dialect {
        Dialect::Postgres => postgres,
        Dialect::MySql => mysql,
        Dialect::Sqlite => sqlite,
    };
    (kind, name.to_owned())
}

fn decimal_type(schema: &Schema, dialect: Dialect) -> (ColumnType, String) {
    let precision = schema.parameters.iter().find(|(name, _)| &**name == "connect.decimal.precision");
    let is_long = precision.and_then(|(_, digits)| digits.parse::<usize>().ok()) > Some(SQLITE_DIGITS_MAX);
    let scale = schema.scale.unwrap_or(MYSQL_SCALE_MAX).clamp(0, MYSQL_SCALE_MAX);
    match dialect {
        Dialect::Postgres => (ColumnType::Decimal, "DECIMAL".to_owned()),
        Dialect::MySql => (ColumnType::Decimal, format!("DECIMAL(65,{scale})")),
        Dialect::Sqlite if is_long => (ColumnType::Text, "TEXT".to_owned()),
        Dialect::Sqlite => (ColumnType::Decimal, "NUMERIC".to_owned()),
    }
}

/// Quotes a value, since a definition cannot have parameters.
fn literal(cell: Cell<'_>, dialect: Dialect) -> String {
    let mut scratch = String::new();
    match (cell, dialect) {
        (Cell::Bytes(bytes), Dialect::MySql | Dialect::Sqlite) => {
            write_hex(bytes, &mut scratch);
            format!("X'{scratch}'")
        }
        _ => cell.as_text(&mut scratch).map_or_else(|| "NULL".to_owned(), |text| dialect.literal(text)),
    }
}
