//! Decides whether a record is to blame for a refused row. It is only if another record could succeed in its place, and none can
//! if the database refuses a value of its own, such as that of an exhausted sequence. Pure.

use std::sync::Arc;

use super::{
    rows::{Row, Rows, Stored},
    table::{Column, Operation},
};

/// Returns the columns of a new row that get their default, and that no record of the batch has.
pub(super) fn defaulted<'a>(rows: &Rows, row: &'a Row) -> Vec<&'a Column> {
    let table = &row.layout.table;
    let has = |row: &Row, at: &usize| Arc::ptr_eq(&row.layout.table, table) && row.layout.columns.contains(at);
    let columns = table.columns.iter().enumerate().filter(|(_, column)| inserts(row) && column.has_own_default);
    columns.filter(|(at, _)| !rows.rows.iter().any(|row| has(row, at))).map(|(_, column)| column).collect()
}

/// Returns the columns of the row's table that a constraint's definition mentions.
pub(super) fn mentioned<'a>(row: &'a Row, definition: &str) -> Vec<&'a Column> {
    let text = definition.split(" REFERENCES ").next().unwrap_or_default().to_lowercase();
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let is_mentioned = |column: &&Column| {
        let is_whole = |(at, name): (usize, &str)| {
            !text[..at].ends_with(is_in_name) && !text[at + name.len()..].starts_with(is_in_name)
        };
        text.match_indices(&column.name.to_lowercase()).any(is_whole)
    };
    row.layout.table.columns.iter().filter(is_mentioned).collect()
}

/// Returns a new row with null for each value of its record. If that gets the same error, those values are not the cause.
pub(super) fn without_values(rows: &Rows, row: &Row) -> Option<Rows> {
    let values = vec![Stored::Null; row.layout.columns.len()];
    let blank = Row { record: row.record, layout: Arc::clone(&row.layout), first: 0 };
    (inserts(row) && rows.values_of(row) != values).then(|| Rows { rows: vec![blank], values, text: String::new() })
}

fn inserts(row: &Row) -> bool {
    matches!(row.layout.operation, Operation::Insert | Operation::Upsert)
}
