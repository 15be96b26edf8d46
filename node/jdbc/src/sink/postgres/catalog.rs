//! The description of a PostgreSQL table.

use tokio_postgres::{Client, Error, Row, types::Type};

use crate::{
    connection::{DbError, Dialect, ErrorKind, TableType},
    sink::table::{Column, ColumnType, Table, TableName, is_user_schema},
};

/// One row for each column. A value is cast to the base type of a domain, by its internal name: an explicit cast to a type
/// with a length, such as `character`, would cut the value silently.
const COLUMNS: &str = "\
    SELECT n.nspname::text, c.relname::text, c.relkind::text, c.relrowsecurity OR c.relhasrules, a.attname::text, \
        NOT (a.atthasdef OR a.attidentity <> '' OR t.oid <> a.atttypid), a.attidentity = 'a', \
        pg_catalog.format('%s.\"%s\"', t.typnamespace::regnamespace, pg_catalog.replace(t.typname, '\"', '\"\"')), \
        t.oid, (SELECT COALESCE(NULLIF(e.typbasetype, 0), e.oid) FROM pg_catalog.pg_type e \
            WHERE e.oid = t.typelem AND t.typcategory = 'A') \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
    LEFT JOIN pg_catalog.pg_type t ON t.oid = ( \
        WITH RECURSIVE chain (oid, base) AS ( \
            SELECT oid, typbasetype FROM pg_catalog.pg_type WHERE oid = a.atttypid UNION ALL \
            SELECT base, (SELECT typbasetype FROM pg_catalog.pg_type WHERE oid = base) FROM chain WHERE base <> 0) \
        SELECT oid FROM chain WHERE base = 0) \
    WHERE c.oid = pg_catalog.to_regclass($1) ORDER BY a.attnum";

pub(super) async fn describe(client: &Client, name: &TableName) -> Result<Option<Table>, DbError> {
    let dialect = Dialect::Postgres;
    let rows = client.query_typed(COLUMNS, &[(&name.quoted(dialect), Type::TEXT)]).await?;
    let Some(first) = rows.first() else { return Ok(None) };
    let refuse = |why: &str| Err(DbError::new(ErrorKind::Blocked, format!("{why}; use another name")));
    let schema: &str = first.try_get(0)?;
    if !is_user_schema(dialect, schema) {
        return refuse("it belongs to the system's catalog");
    }
    let kind = match first.try_get(2)? {
        "r" => TableType::Table,
        "p" => TableType::Partitioned,
        "v" => TableType::View,
        "m" => TableType::MaterializedView,
        "f" => TableType::Foreign,
        _ => return refuse("an index, a sequence or a type has that name"),
    };
    let sql_name = format!("{}.{}", dialect.quote(schema), dialect.quote(first.try_get(1)?));
    let mut table = Table { is_rewritten: first.try_get(3)?, ..Table::new(sql_name, kind, Vec::new()) };
    for row in &rows {
        // The defaults of a view are those of its tables.
        let column = column(row, table.is_stored() && !table.is_rewritten)?;
        table.columns.extend(column);
    }
    Ok(Some(table))
}

/// Returns None for the row of a table without columns.
fn column(row: &Row, has_own_defaults: bool) -> Result<Option<Column>, Error> {
    let Some(name) = row.try_get(4)? else { return Ok(None) };
    let kind = match row.try_get(9)? {
        Some(element) => ColumnType::Array(Box::new(column_type(element))),
        None => column_type(row.try_get(8)?),
    };
    let is_null_by_default = has_own_defaults && row.try_get(5)?;
    Ok(Some(Column { name, kind, cast: row.try_get(7)?, is_null_by_default, is_counter: row.try_get(6)? }))
}

fn column_type(oid: u32) -> ColumnType {
    match Type::from_oid(oid).as_ref().map(Type::name).unwrap_or_default() {
        "bool" => ColumnType::Boolean,
        "int2" | "int4" | "int8" => ColumnType::Integer,
        "float4" | "float8" => ColumnType::Float,
        "numeric" => ColumnType::Decimal,
        "bytea" => ColumnType::Bytes,
        "json" | "jsonb" => ColumnType::Json,
        "date" => ColumnType::Date,
        "time" => ColumnType::Time { has_zone: false },
        "timetz" => ColumnType::Time { has_zone: true },
        "timestamp" => ColumnType::Timestamp { has_zone: false },
        "timestamptz" => ColumnType::Timestamp { has_zone: true },
        _ => ColumnType::Text,
    }
}
