//! The converted rows of a batch, and their division into runs that one statement can write.

use std::{
    collections::HashSet,
    fmt::Write as _,
    hash::{Hash, Hasher},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;

use super::table::{Column, Nullability, Operation, Table};

/// A converted value. The texts of a batch share one buffer.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Stored {
    Null,
    Integer(i64),
    Float(f64),
    Text(Range<usize>),
    Bytes(Arc<Bytes>),
}

impl Stored {
    /// Returns the value, given the buffer to which its text was appended.
    pub(super) fn cell<'a>(&'a self, buffer: &'a str) -> Cell<'a> {
        match self {
            Self::Null => Cell::Null,
            Self::Integer(number) => Cell::Integer(*number),
            Self::Float(number) => Cell::Float(*number),
            Self::Text(range) => Cell::Text(&buffer[range.clone()]),
            Self::Bytes(bytes) => Cell::Bytes(bytes),
        }
    }
}

/// A value as it is sent to the database.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Cell<'a> {
    Null,
    Integer(i64),
    Float(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

impl<'a> Cell<'a> {
    /// Returns the text that PostgreSQL parses to this value, or None for null. It may be built in `scratch`.
    pub(super) fn as_text(self, scratch: &'a mut String) -> Option<&'a str> {
        scratch.clear();
        let _ = match self {
            Self::Null => return None,
            Self::Text(text) => return Some(text),
            Self::Integer(number) => scratch.write_str(itoa::Buffer::new().format(number)),
            // In this range the faster library writes the same notation.
            Self::Float(number) if (1e-3..1e15).contains(&number.abs()) => {
                scratch.write_str(ryu::Buffer::new().format_finite(number))
            }
            Self::Float(number) => write!(scratch, "{number:?}"),
            Self::Bytes(bytes) => {
                scratch.push_str("\\x");
                write_hex(bytes, scratch);
                Ok(())
            }
        };
        Some(scratch)
    }
}

pub(super) fn write_hex(bytes: &[u8], text: &mut String) {
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    text.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
}

/// What a row does, and to which columns.
#[derive(Debug, Clone)]
pub(super) struct Layout {
    pub(super) table: Arc<Table>,
    pub(super) operation: Operation,
    /// Positions in the table: first those to set, then those that identify the row, each part ascending.
    pub(super) columns: Vec<usize>,
    /// The number of columns to set. An insert sets them all.
    pub(super) value_count: usize,
    /// Whether a schema determines the columns, so that all records with that schema have the same.
    pub(super) has_schema: bool,
}

impl Layout {
    pub(super) fn columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().map(|at| &self.table.columns[*at])
    }

    /// Returns the layout of a statement that writes both kinds of row, if there is one.
    fn merge(self: &Arc<Self>, other: &Self) -> Option<Arc<Self>> {
        if !Arc::ptr_eq(&self.table, &other.table) || self.operation != other.operation {
            return None;
        }
        if (&self.columns, self.value_count) == (&other.columns, other.value_count) {
            return Some(Arc::clone(self));
        }
        if self.operation != Operation::Insert {
            return None;
        }
        let is_optional = |at: usize| self.table.columns[at].is_null_by_default;
        if !self.only(other).chain(other.only(self)).all(is_optional) {
            return None;
        }
        if other.only(self).next().is_none() {
            return Some(Arc::clone(self));
        }
        let mut columns: Vec<_> = self.columns.iter().copied().chain(other.only(self)).collect();
        columns.sort_unstable();
        Some(Arc::new(Self { value_count: columns.len(), columns, ..Self::clone(self) }))
    }

    /// Returns the columns of an insert that another does not have.
    fn only<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = usize> + 'a {
        self.columns.iter().copied().filter(|at| other.columns.binary_search(at).is_err())
    }
}

#[derive(Debug)]
pub(super) struct Row {
    /// The position of its record in the batch.
    pub(super) record: usize,
    pub(super) layout: Arc<Layout>,
    /// The position of its first value. It has one for each column of its layout.
    pub(super) first: usize,
}

/// The rows of a batch, in the order of their records.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) rows: Vec<Row>,
    pub(super) values: Vec<Stored>,
    pub(super) text: String,
}

impl Rows {
    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.values.clear();
        self.text.clear();
    }

    /// Divides a range of rows into runs. Writing these one after another keeps the order of the records.
    pub(super) fn runs(&self, range: Range<usize>) -> Vec<Run<'_>> {
        let mut runs = Vec::new();
        let mut rest = &self.rows[range];
        while let Some(first) = rest.first() {
            let mut layout = Arc::clone(&first.layout);
            let mut count = 1;
            for pair in rest.windows(2) {
                if !Arc::ptr_eq(&pair[0].layout, &pair[1].layout) {
                    let Some(merged) = layout.merge(&pair[1].layout) else { break };
                    layout = merged;
                }
                count += 1;
            }
            runs.push(Run { layout, rows: &rest[..count], batch: self });
            rest = &rest[count..];
        }
        runs
    }

    /// Explains a violated not-null constraint: returns the required column that the row's schema lacks, unless a null in the
    /// row is to blame.
    pub(super) fn column_that_schema_lacks<'a>(&self, row: &'a Row) -> Option<&'a Column> {
        let layout = &*row.layout;
        let is_refused =
            |(column, value): (&Column, &Stored)| column.nullability != Nullability::Nullable && *value == Stored::Null;
        let inserts = matches!(layout.operation, Operation::Insert | Operation::Upsert);
        if !layout.has_schema || !inserts || layout.columns().zip(self.values_of(row)).any(is_refused) {
            return None;
        }
        let omitted = layout.table.columns.iter().enumerate().filter(|(at, _)| !layout.columns.contains(at));
        omitted.map(|(_, column)| column).find(|column| column.nullability == Nullability::Required)
    }

    pub(super) fn values_of(&self, row: &Row) -> &[Stored] {
        &self.values[row.first..][..row.layout.columns.len()]
    }
}

/// Consecutive rows that one statement can write.
pub(super) struct Run<'a> {
    pub(super) layout: Arc<Layout>,
    pub(super) rows: &'a [Row],
    batch: &'a Rows,
}

impl<'a> Run<'a> {
    /// Returns a row's value for each column of the run.
    pub(super) fn cells(&self, row: &'a Row) -> impl Iterator<Item = Cell<'a>> {
        let batch = self.batch;
        let mut own = row.layout.columns.iter().zip(batch.values_of(row)).peekable();
        self.layout.columns.iter().map(move |column| {
            own.next_if(|(at, _)| *at == column).map_or(Cell::Null, |(_, value)| value.cell(&batch.text))
        })
    }

    /// Returns the rows in order, without those whose key a later row spells the same way.
    pub(super) fn last_of_each_key(&self) -> Vec<&'a Row> {
        let mut seen = HashSet::with_capacity(self.rows.len());
        let key = |row| RowKey(&self.batch.values_of(row)[self.layout.value_count..], &self.batch.text);
        let mut rows: Vec<_> = self.rows.iter().rev().filter(|row| seen.insert(key(row))).collect();
        rows.reverse();
        rows
    }
}

/// The values that identify a row, and the buffer of their texts.
struct RowKey<'a>(&'a [Stored], &'a str);

impl RowKey<'_> {
    fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        self.0.iter().map(|value| value.cell(self.1))
    }
}

impl PartialEq for RowKey<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cells().eq(other.cells())
    }
}

impl Eq for RowKey<'_> {}

impl Hash for RowKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for cell in self.cells() {
            match cell {
                Cell::Null => {}
                Cell::Integer(number) => number.hash(state),
                // The two zeros are equal.
                Cell::Float(number) => number.abs().to_bits().hash(state),
                Cell::Text(text) => text.hash(state),
                Cell::Bytes(bytes) => bytes.hash(state),
            }
        }
    }
}
