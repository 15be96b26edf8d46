//! Writing rows to MySQL and MariaDB: inserts and upserts of many rows, and single rows otherwise.

use mysql_async::{Value, prelude::Queryable};

use crate::{
    connection::{DbError, Dialect, ErrorKind, MySql},
    sink::{
        rows::{Cell, Layout, Row, Run},
        statements::Statements,
        table::{Column, ColumnType, Operation},
        time::shifted,
    },
};

/// Larger statements are no faster, and the server keeps several of them prepared.
const PARAMETERS_MAX: usize = 8192;
/// An upper bound on what a packet holds for one parameter besides its text.
const PARAMETER_BYTES: usize = 16;
/// The error of a subquery that has several rows where one value is expected.
const SEVERAL_ROWS: &str = "1242";

/// What a session requires of the rows that it is sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Encoding {
    pub(super) packet_bytes_max: usize,
    /// The session's offset from UTC, in which it reads a `TIMESTAMP`.
    pub(super) offset_minutes: i64,
}

pub(super) async fn write(connection: &mut MySql, run: &Run<'_>, encoding: Encoding) -> Result<(), DbError> {
    if run.rows.iter().any(|row| size(run, row) > encoding.packet_bytes_max) {
        return Err(DbError::new(ErrorKind::Record, "the row is larger than the server's max_allowed_packet"));
    }
    let sql = Statements { layout: &run.layout, dialect: Dialect::MySql };
    let insert = format!("INSERT INTO {} VALUES {}", sql.table_and_columns(), sql.placeholders());
    let (statement, otherwise) = match run.layout.operation {
        Operation::Insert => return insert_many(connection, run, "", encoding).await,
        Operation::Upsert if conflicts_only_by_key(&run.layout) => return upsert_many(connection, run, encoding).await,
        Operation::Upsert => (sql.update_one(), Some(insert)),
        Operation::Update => (sql.update_one(), None),
        Operation::Delete => (sql.delete_one(), None),
    };
    let MySql { conn, watchdog } = connection;
    for row in run.rows {
        watchdog.run(conn.exec_drop(&*statement, parameters(run, row, encoding))).await?;
        if let Some(insert) = otherwise.as_deref().filter(|_| conn.affected_rows() == 0) {
            watchdog.run(conn.exec_drop(insert, parameters(run, row, encoding))).await?;
        }
    }
    Ok(())
}

/// Returns whether a new row can only collide with the row that has its key. `ON DUPLICATE KEY UPDATE` fires on any unique
/// index, and would change another row.
fn conflicts_only_by_key(layout: &Layout) -> bool {
    let keys = &layout.columns[layout.value_count..];
    let is_key =
        |index: &Vec<Option<usize>>| index.len() == keys.len() && keys.iter().all(|it| index.contains(&Some(*it)));
    let is_new_number = |at: &usize| layout.table.columns[*at].is_counter && !layout.columns.contains(at);
    let indexes = &layout.table.unique_keys;
    indexes.iter().any(is_key) && indexes.iter().all(|index| is_key(index) || index.iter().flatten().any(is_new_number))
}

async fn upsert_many(connection: &mut MySql, run: &Run<'_>, encoding: Encoding) -> Result<(), DbError> {
    let sql = Statements { layout: &run.layout, dialect: Dialect::MySql };
    let mut changes = sql.join(sql.values(), ", ", |_, name, _| format!("{name} = VALUES({name})"));
    if changes.is_empty() {
        changes = sql.join(sql.keys(), ", ", |_, name, _| format!("{name} = {name}"));
    }
    let mut columns = run.layout.table.columns.iter().enumerate();
    let counter = columns.find(|(at, it)| it.is_counter && !run.layout.columns.contains(at));
    if counter.is_some() {
        // MySQL's exhausted counter repeats its last number, which would overwrite the row that has it. An expression cannot raise
        // an error, so a subquery fails the statement if the row has another key.
        changes += &sql.join(sql.keys(), "", |_, name, _| {
            format!(", {name} = IF(IF({name} = VALUES({name}), 1, (SELECT 1 UNION ALL SELECT 2)), {name}, {name})")
        });
    }
    match (insert_many(connection, run, &format!(" ON DUPLICATE KEY UPDATE {changes}"), encoding).await, counter) {
        (Err(error), Some((_, Column { name, .. }))) if error.code == SEVERAL_ROWS => {
            let table = &run.layout.table.sql_name;
            Err(DbError::new(
                ErrorKind::Blocked,
                format!("the AUTO_INCREMENT of {name} in {table} seems to be exhausted; widen that column ({error})"),
            ))
        }
        (outcome, _) => outcome,
    }
}

async fn insert_many(connection: &mut MySql, run: &Run<'_>, suffix: &str, encoding: Encoding) -> Result<(), DbError> {
    let sql = Statements { layout: &run.layout, dialect: Dialect::MySql };
    let target = sql.table_and_columns();
    let placeholders = sql.placeholders();
    let mut rest = run.rows;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take(PARAMETERS_MAX / run.layout.columns.len()).take_while(|row| {
            bytes += size(run, row);
            bytes <= encoding.packet_bytes_max
        });
        // Few different sizes keep the statements prepared.
        let count = 1 << fitting.count().max(1).ilog2();
        let statement = format!("INSERT INTO {target} VALUES {}{suffix}", vec![&*placeholders; count].join(", "));
        let values: Vec<_> = rest[..count].iter().flat_map(|row| parameters(run, row, encoding)).collect();
        connection.watchdog.run(connection.conn.exec_drop(statement, values)).await?;
        rest = &rest[count..];
    }
    Ok(())
}

fn size<'a>(run: &Run<'a>, row: &'a Row) -> usize {
    let length = |cell| match cell {
        Cell::Text(text) => text.len(),
        Cell::Bytes(bytes) => bytes.len(),
        _ => 0,
    };
    run.cells(row).map(|cell| length(cell) + PARAMETER_BYTES).sum::<usize>() + PARAMETER_BYTES
}

fn parameters<'a>(run: &Run<'a>, row: &'a Row, encoding: Encoding) -> Vec<Value> {
    let parameter = |(cell, column): (Cell<'_>, &Column)| match cell {
        Cell::Null => Value::NULL,
        Cell::Integer(number) => Value::Int(number),
        Cell::Float(number) => Value::Double(number),
        Cell::Text(text) if matches!(column.kind, ColumnType::Integer | ColumnType::Bits(_)) => {
            text.parse().map_or_else(|_| text.into(), Value::UInt)
        }
        Cell::Text(text)
            if encoding.offset_minutes != 0 && column.kind == (ColumnType::Timestamp { has_zone: true }) =>
        {
            shifted(text, encoding.offset_minutes).map_or_else(|| text.into(), Value::from)
        }
        Cell::Text(text) => text.into(),
        Cell::Bytes(bytes) => bytes.into(),
    };
    run.cells(row).zip(run.layout.columns()).map(parameter).collect()
}
