//! Finds the texts that a database would change without an error. Pure.

use super::table::ColumnType;

/// The digits that survive SQLite's conversion of a decimal to a float.
pub(super) const SQLITE_DIGITS_MAX: usize = 15;

/// Returns how a column would change a text, as a predicate of the value.
pub(super) fn silent_change(text: &str, column: &ColumnType) -> Option<&'static str> {
    match column {
        // The database refuses other excess characters itself.
        ColumnType::Varchar(length) if text.len() > *length && has_only_spaces_after(text, *length) => {
            Some("is longer than the column, and the database would cut its trailing spaces")
        }
        ColumnType::Labels(definition) if is_index(text) && !definition.contains(&format!("'{text}'")) => {
            Some("is not a label of the column, and MySQL would take it as a label's position")
        }
        ColumnType::NumericAffinity(_) if is_number(text) && !is_canonical_number(text) => {
            Some("is a text that SQLite would turn into a number with other digits; use a TEXT column")
        }
        _ => None,
    }
}

fn has_only_spaces_after(text: &str, length: usize) -> bool {
    text.char_indices().nth(length).is_some_and(|(at, _)| text[at..].trim_ascii().is_empty())
}

fn is_index(text: &str) -> bool {
    text.trim_ascii().parse::<u64>().is_ok()
}

/// Rust also parses `inf` and `NaN`, which SQLite does not.
fn is_number(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_digit()) && text.trim_ascii().parse::<f64>().is_ok()
}

/// Returns whether SQLite shows the number as this text again.
fn is_canonical_number(text: &str) -> bool {
    if let Ok(whole) = text.parse::<i64>() {
        return whole.to_string() == text;
    }
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let has_fraction = |number: f64| number.fract() != 0.0 && format!("{number:?}") == text;
    digits <= SQLITE_DIGITS_MAX && !text.contains('e') && text.parse().is_ok_and(has_fraction)
}
