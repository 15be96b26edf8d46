//! The description of a PostgreSQL table.

use tokio_postgres::{Client, Error, Row, types::Type};

use crate::{
    connection::{DbError, Dialect, ErrorKind, TableType},
    sink::table::{Column, ColumnType, Nullability, Table, TableName, is_user_schema},
};

/// One row for each column. A value is cast to the base type of a domain, by its internal name: an explicit cast to a type
/// with a length, such as `character`, would cut the value silently. `attgenerated` exists only since PostgreSQL 12.
const COLUMNS: &str = "\
    SELECT n.nspname::text, c.relname::text, c.relkind::text, c.relrowsecurity OR c.relhasrules, a.attname::text, \
        NOT (a.atthasdef OR a.attidentity <> '' OR t.oid <> a.atttypid), a.attidentity = 'a', \
        pg_catalog.format('%s.\"%s\"', t.typnamespace::regnamespace, pg_catalog.replace(t.typname, '\"', '\"\"')), \
        t.oid, (SELECT COALESCE(NULLIF(e.typbasetype, 0), e.oid) FROM pg_catalog.pg_type e \
            WHERE e.oid = t.typelem AND t.typcategory = 'A'), \
        GREATEST(a.atttypmod, base.modifier, (SELECT typtypmod FROM pg_catalog.pg_type WHERE oid = t.typelem)), \
        NOT (a.attnotnull OR base.is_required), a.atthasdef OR a.attidentity <> '' OR base.has_default, \
        COALESCE(pg_catalog.to_jsonb(a) ->> 'attgenerated', '') = '' \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
    LEFT JOIN LATERAL ( \
        WITH RECURSIVE chain AS ( \
            SELECT * FROM pg_catalog.pg_type WHERE oid = a.atttypid UNION ALL \
            SELECT b.* FROM chain JOIN pg_catalog.pg_type b ON b.oid = chain.typbasetype) \
        SELECT max(oid) FILTER (WHERE typbasetype = 0) AS oid, max(typtypmod) AS modifier, \
            bool_or(typnotnull) AS is_required, bool_or(typdefault IS NOT NULL) AS has_default FROM chain) base ON true \
    LEFT JOIN pg_catalog.pg_type t ON t.oid = base.oid \
    WHERE c.oid = pg_catalog.to_regclass($1) ORDER BY a.attnum";

/// The columns that a constraint or an index depends on, in a table or its partitions.
pub(super) const CONSTRAINT_COLUMNS: &str = "\
    WITH RECURSIVE tables AS (SELECT pg_catalog.to_regclass($1)::oid AS id UNION \
        SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tables ON inhparent = id) \
    SELECT COALESCE(pg_catalog.string_agg(a.attname, ' '), '') FROM tables JOIN pg_catalog.pg_attribute a ON a.attrelid = id \
    WHERE EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conname = $2::name \
            AND (conrelid = id AND a.attnum = ANY(conkey) OR contypid = a.atttypid)) \
        OR EXISTS (SELECT FROM pg_catalog.pg_class i JOIN pg_catalog.pg_depend d ON d.objid = i.oid \
            WHERE i.relname = $2::name AND d.refobjid = id AND d.refobjsubid = a.attnum)";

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
    let modifier = usize::try_from(row.try_get::<_, i32>(10)?).ok();
    let cast: Option<String> = row.try_get(7)?;
    // The types of an extension have no fixed number. The name of an array's type begins with `_`.
    let type_name = cast.as_deref().and_then(|cast| cast.rsplit('"').nth(1)).unwrap_or_default();
    let is_spatial = matches!(type_name.trim_start_matches('_'), "geometry" | "geography");
    let scalar = |oid| if is_spatial { ColumnType::Geometry } else { column_type(oid, modifier) };
    let kind = match row.try_get(9)? {
        Some(element) => ColumnType::Array(Box::new(scalar(element))),
        None => scalar(row.try_get(8)?),
    };
    let is_null_by_default = has_own_defaults && row.try_get(5)?;
    let nullability = Nullability::of(row.try_get(11)?, row.try_get(12)?);
    let has_own_default = row.try_get(12)? && row.try_get(13)?;
    Ok(Some(Column { name, kind, cast, is_null_by_default, nullability, has_own_default, is_counter: row.try_get(6)? }))
}

/// The modifier of a `varchar` is its length plus 4.
fn column_type(oid: u32, modifier: Option<usize>) -> ColumnType {
    match Type::from_oid(oid).as_ref().map(Type::name).unwrap_or_default() {
        "bool" => ColumnType::Boolean,
        "int2" | "int4" | "int8" => ColumnType::Integer,
        "float4" | "float8" => ColumnType::Float,
        "numeric" => ColumnType::Decimal,
        "varchar" => modifier.map_or(ColumnType::Text, |modifier| ColumnType::Varchar(modifier.saturating_sub(4))),
        "bit" => ColumnType::Bits(modifier),
        "varbit" => ColumnType::Bits(None),
        "point" => ColumnType::Point,
        "interval" => ColumnType::Interval,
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
