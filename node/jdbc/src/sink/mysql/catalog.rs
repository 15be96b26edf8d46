//! The description of a MySQL or MariaDB table.

use std::collections::BTreeMap;

use mysql_async::{Conn, Error, prelude::Queryable};

use crate::{
    connection::{DbError, Dialect, ErrorKind, TableType},
    sink::table::{Column, ColumnType, Nullability, Table, TableName},
};

const TABLE: &str = "SELECT t.TABLE_SCHEMA, t.TABLE_NAME, t.TABLE_TYPE = 'VIEW', t.ENGINE, e.TRANSACTIONS <=> 'YES' \
    FROM information_schema.TABLES t LEFT JOIN information_schema.ENGINES e ON e.ENGINE = t.ENGINE \
    WHERE t.TABLE_SCHEMA = ? AND t.TABLE_NAME = ?";
const COLUMNS: &str = "SELECT COLUMN_NAME, DATA_TYPE, NUMERIC_SCALE, IS_NULLABLE = 'YES', COLUMN_DEFAULT, EXTRA, \
    COLUMN_TYPE, CHARACTER_MAXIMUM_LENGTH \
    FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION";
const UNIQUE_KEYS: &str = "SELECT INDEX_NAME, IF(SUB_PART IS NULL, COLUMN_NAME, NULL) FROM information_schema.STATISTICS \
    WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND NON_UNIQUE = 0";
/// MariaDB's JSON is a text with such a check.
const JSON_COLUMNS: &str = "SELECT CONSTRAINT_NAME FROM information_schema.CHECK_CONSTRAINTS \
    WHERE CONSTRAINT_SCHEMA = ? AND TABLE_NAME = ? AND CHECK_CLAUSE LIKE 'json_valid(%'";

type TableRow = (String, String, bool, Option<String>, bool);
type ColumnRow = (String, String, Option<u64>, bool, Option<Vec<u8>>, Option<String>, String, Option<usize>);

pub(super) async fn describe(conn: &mut Conn, name: &TableName, is_mariadb: bool) -> Result<Option<Table>, DbError> {
    let schema = match name.schema() {
        Some(schema) => Some(schema.to_owned()),
        None => conn.opts().db_name().map(str::to_owned),
    };
    let schema = schema.ok_or_else(|| DbError::new(ErrorKind::Blocked, "connection.url names no database"))?;
    let found: Option<TableRow> = conn.exec_first(TABLE, (schema, name.table())).await?;
    let Some((schema, name, is_view, engine, has_transactions)) = found else { return Ok(None) };
    let sql_name = format!("{}.{}", Dialect::MySql.quote(&schema), Dialect::MySql.quote(&name));
    if !is_view && !has_transactions {
        let engine = engine.unwrap_or_default();
        let text = format!(
            "its engine {engine} has no transactions, so a crash would repeat rows; run ALTER TABLE {sql_name} ENGINE=InnoDB"
        );
        return Err(DbError::new(ErrorKind::Blocked, text));
    }
    let mut table = Table::new(sql_name, if is_view { TableType::View } else { TableType::Table }, Vec::new());
    read_columns(conn, &mut table, (&schema, &name), is_mariadb).await?;
    let mut keys = BTreeMap::<String, Vec<_>>::new();
    for (index, column) in conn.exec::<(String, Option<String>), _, _>(UNIQUE_KEYS, (&schema, &name)).await? {
        keys.entry(index).or_default().push(column.and_then(|column| table.column_named(&column)));
    }
    table.unique_keys = keys.into_values().collect();
    Ok(Some(table))
}

/// Returns the part of `CREATE TABLE` that defines a constraint or an index. An error may put the table's name before its name.
pub(super) async fn definition(conn: &mut Conn, table: &Table, constraint: &str) -> Result<String, Error> {
    let row: Option<mysql_async::Row> = match conn.query_first(format!("SHOW CREATE TABLE {}", table.sql_name)).await {
        // The user may lack the permission, for example for a view.
        Err(Error::Server(error)) if error.state == "42000" => None,
        row => row?,
    };
    let statement: String = row.and_then(|row| row.get_opt(1)?.ok()).unwrap_or_default();
    let name = Dialect::MySql.quote(constraint.rsplit('.').next().unwrap_or_default());
    let starts = match name.as_str() {
        "`PRIMARY`" => vec!["PRIMARY KEY".to_owned()],
        _ => vec![format!("UNIQUE KEY {name}"), format!("CONSTRAINT {name} CHECK")],
    };
    let lines = || statement.lines().map(str::trim);
    // MariaDB names a column's own check after the column.
    let of_column = || lines().find_map(|line| Some(line.strip_prefix(&name)?.split_once(" CHECK ")?.1));
    let found = lines().find_map(|line| starts.iter().find_map(|start| line.strip_prefix(start))).or_else(of_column);
    Ok(found.unwrap_or_default().to_owned())
}

async fn read_columns(conn: &mut Conn, table: &mut Table, name: (&str, &str), is_mariadb: bool) -> Result<(), Error> {
    let rows: Vec<ColumnRow> = conn.exec(COLUMNS, name).await?;
    let may_have_json = is_mariadb && rows.iter().any(|(_, type_name, ..)| type_name == "longtext");
    let json_columns: Vec<String> = if may_have_json { conn.exec(JSON_COLUMNS, name).await? } else { Vec::new() };
    for (name, type_name, scale, is_nullable, default, extra, definition, length) in rows {
        let kind =
            if json_columns.contains(&name) { ColumnType::Json } else { column_type(&type_name, definition, length) };
        let extra = extra.unwrap_or_default();
        // An expression quotes the columns that it uses.
        let uses_columns = default.as_ref().is_some_and(|default| default.contains(&b'`'));
        let has_default = default.is_some_and(|default| !is_mariadb || default != b"NULL");
        table.columns.push(Column {
            name,
            // Compared with a string, a decimal would be rounded to a float.
            cast: (kind == ColumnType::Decimal).then(|| format!("DECIMAL(65,{})", scale.unwrap_or_default())),
            kind,
            is_null_by_default: table.is_stored() && is_nullable && !has_default && extra.is_empty(),
            nullability: Nullability::of(is_nullable, has_default || !extra.is_empty()),
            has_own_default: has_default && !uses_columns || extra.contains("auto_increment"),
            is_counter: extra.contains("auto_increment"),
        });
    }
    Ok(())
}

fn column_type(name: &str, definition: String, length: Option<usize>) -> ColumnType {
    match name {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => ColumnType::Integer,
        "bit" => ColumnType::Bits(None),
        "year" => ColumnType::Year,
        "varchar" | "tinytext" | "text" => length.map_or(ColumnType::Text, ColumnType::Varchar),
        "enum" | "set" => ColumnType::Labels(definition),
        "geometry" | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring" | "multipolygon"
        | "geometrycollection" | "geomcollection" => ColumnType::Geometry,
        "float" | "double" => ColumnType::Float,
        "decimal" => ColumnType::Decimal,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => ColumnType::Bytes,
        "json" => ColumnType::Json,
        "date" => ColumnType::Date,
        "time" => ColumnType::Time { has_zone: false },
        "datetime" => ColumnType::Timestamp { has_zone: false },
        "timestamp" => ColumnType::Timestamp { has_zone: true },
        _ => ColumnType::Text,
    }
}
