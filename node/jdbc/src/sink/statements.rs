//! The parts of statements that the three databases share. Every name in them is quoted, and every value is a parameter.

use std::ops::Range;

use super::{
    rows::Layout,
    table::{Column, Operation},
};
use crate::connection::Dialect;

/// Builds the statements for the rows of one layout.
pub(super) struct Statements<'a> {
    pub(super) layout: &'a Layout,
    pub(super) dialect: Dialect,
}

impl Statements<'_> {
    pub(super) fn all(&self) -> Range<usize> {
        0..self.layout.columns.len()
    }

    pub(super) fn values(&self) -> Range<usize> {
        0..self.layout.value_count
    }

    pub(super) fn keys(&self) -> Range<usize> {
        self.layout.value_count..self.layout.columns.len()
    }

    /// Joins a text for each of a range of the layout's columns. `item` gets its position, its quoted name and itself.
    pub(super) fn join(
        &self,
        range: Range<usize>,
        separator: &str,
        item: impl Fn(usize, &str, &Column) -> String,
    ) -> String {
        let columns = self.layout.columns().enumerate().take(range.end).skip(range.start);
        let items: Vec<_> = columns.map(|(at, column)| item(at, &self.dialect.quote(&column.name), column)).collect();
        items.join(separator)
    }

    /// Returns the table, followed by all columns in parentheses.
    pub(super) fn table_and_columns(&self) -> String {
        format!("{} ({})", self.layout.table.sql_name, self.join(self.all(), ", ", |_, name, _| name.to_owned()))
    }

    /// Returns the clause by which an insert of PostgreSQL or SQLite becomes an upsert, if the layout is for one.
    pub(super) fn on_conflict(&self) -> String {
        let keys = self.join(self.keys(), ", ", |_, name, _| name.to_owned());
        let changes = self.join(self.values(), ", ", |_, name, _| format!("{name} = excluded.{name}"));
        match self.layout.operation {
            Operation::Upsert if changes.is_empty() => format!(" ON CONFLICT ({keys}) DO NOTHING"),
            Operation::Upsert => format!(" ON CONFLICT ({keys}) DO UPDATE SET {changes}"),
            _ => String::new(),
        }
    }

    /// Returns the placeholders of one row of MySQL or SQLite, in parentheses.
    pub(super) fn placeholders(&self) -> String {
        format!("({})", vec!["?"; self.layout.columns.len()].join(", "))
    }

    /// Returns the condition of MySQL or SQLite that finds one row by its key.
    pub(super) fn condition(&self) -> String {
        self.join(self.keys(), " AND ", |_, name, column| match &column.cast {
            Some(cast) => format!("{name} = CAST(? AS {cast})"),
            None => format!("{name} = ?"),
        })
    }

    /// Returns the statement of MySQL or SQLite that updates one row.
    pub(super) fn update_one(&self) -> String {
        let mut changes = self.join(self.values(), ", ", |_, name, _| format!("{name} = ?"));
        if changes.is_empty() {
            changes = self.join(self.keys(), ", ", |_, name, _| format!("{name} = {name}"));
        }
        format!("UPDATE {} SET {changes} WHERE {}", self.layout.table.sql_name, self.condition())
    }

    /// Returns the statement of MySQL or SQLite that deletes one row.
    pub(super) fn delete_one(&self) -> String {
        format!("DELETE FROM {} WHERE {}", self.layout.table.sql_name, self.condition())
    }
}
