//! A Markdown table with aligned columns, so that it is also readable in a terminal. Pure.

use std::fmt;

#[derive(Debug)]
pub(super) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table from its header row. The first column holds names, the others figures.
    pub(super) fn new(first: &str, columns: impl IntoIterator<Item = String>) -> Self {
        let mut table = Self { rows: Vec::new() };
        table.row(first, columns);
        table
    }

    pub(super) fn row(&mut self, name: &str, cells: impl IntoIterator<Item = String>) {
        self.rows.push(std::iter::once(name.to_owned()).chain(cells).collect());
    }

    fn width(&self, column: usize) -> usize {
        self.rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max().unwrap_or(0)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, row) in self.rows.iter().enumerate() {
            for (column, cell) in row.iter().enumerate() {
                let width = self.width(column);
                if column == 0 { write!(f, "| {cell:<width$} |")? } else { write!(f, " {cell:>width$} |")? }
            }
            writeln!(f)?;
            if n == 0 {
                let rule = |column| if column == 0 { "---|" } else { "---:|" };
                writeln!(f, "|{}", (0..row.len()).map(rule).collect::<String>())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new("", ["100 B", "2 KB"].map(str::to_owned));
        table.row("latency", ["7.1 ±3 %", "-"].map(str::to_owned));
        let wanted = "|         |    100 B | 2 KB |\n|---|---:|---:|\n| latency | 7.1 ±3 % |    - |\n";
        assert_eq!(table.to_string(), wanted);
    }
}
