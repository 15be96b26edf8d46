//! Compilation of `SimpleDateFormat` patterns, and date formatting.

use std::fmt::{self, Write as _};

use super::calendar::{CalendarFields, days_of};

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(super) const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
/// Length of abbreviated names.
pub(super) const SHORT: usize = 3;
const LETTERS: &str = "GyMdkHmsSEDFwWahKzZYuXL";
/// Maximum number of digits that a number can be padded to.
const DIGITS_MAX: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Part {
    Literal(String),
    /// A pattern letter and its repeat count.
    Field(char, usize),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DateFormat {
    pub(super) parts: Vec<Part>,
    pub(crate) pattern: String,
}

/// An invalid date pattern. The message is Java's if Java also rejects it.
#[derive(Debug)]
pub(crate) enum DateFormatError {
    IllegalLetter(char),
    IsoZoneLength(usize),
    FieldTooLong(char),
    UnterminatedQuote,
}

impl fmt::Display for DateFormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::IllegalLetter(letter) => write!(f, "Illegal pattern character '{letter}'"),
            Self::IsoZoneLength(count) => write!(f, "invalid ISO 8601 format: length={count}"),
            Self::FieldTooLong(letter) => write!(f, "more than {DIGITS_MAX} letters {letter} in a row"),
            Self::UnterminatedQuote => f.write_str("Unterminated quote"),
        }
    }
}

impl std::error::Error for DateFormatError {}

impl DateFormat {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// Java's message for an invalid pattern.
    pub(crate) fn compile(pattern: &str) -> Result<Self, DateFormatError> {
        let mut parts: Vec<Part> = Vec::new();
        let mut letters = pattern.chars().peekable();
        let mut is_quoted = false;
        while let Some(letter) = letters.next() {
            if letter == '\'' {
                // Two quotes stand for one literal quote.
                if letters.next_if_eq(&'\'').is_some() {
                    push_literal(&mut parts, '\'');
                } else {
                    is_quoted = !is_quoted;
                }
            } else if is_quoted || !letter.is_ascii_alphabetic() {
                push_literal(&mut parts, letter);
            } else if !LETTERS.contains(letter) {
                return Err(DateFormatError::IllegalLetter(letter));
            } else {
                let mut count = 1;
                while letters.next_if_eq(&letter).is_some() {
                    count += 1;
                }
                if letter == 'X' && count > 3 {
                    return Err(DateFormatError::IsoZoneLength(count));
                }
                if count > DIGITS_MAX {
                    return Err(DateFormatError::FieldTooLong(letter));
                }
                parts.push(Part::Field(letter, count));
            }
        }
        if is_quoted {
            Err(DateFormatError::UnterminatedQuote)
        } else {
            Ok(Self { parts, pattern: pattern.to_owned() })
        }
    }

    pub(crate) fn print(&self, ms: i64) -> String {
        let moment = CalendarFields::of(ms);
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Literal(literal) => text.push_str(literal),
                Part::Field(letter, count) => print_field(&mut text, &moment, *letter, *count),
            }
        }
        text
    }
}

fn push_literal(parts: &mut Vec<Part>, letter: char) {
    match parts.last_mut() {
        Some(Part::Literal(literal)) => literal.push(letter),
        _ => parts.push(Part::Literal(letter.to_string())),
    }
}

fn name(name: &'static str, count: usize) -> &'static str {
    if count > SHORT { name } else { &name[..SHORT] }
}

fn print_field(text: &mut String, moment: &CalendarFields, letter: char, count: usize) {
    let hour = moment.ms_of_day / 3_600_000;
    let or = |hour: u32, zero: u32| if hour == 0 { zero } else { hour };
    let number = match letter {
        'y' | 'Y' => {
            let year = if letter == 'y' { moment.year } else { week_year(moment) };
            let of_era = if year > 0 { year } else { 1 - year };
            if count == 2 { of_era % 100 } else { of_era }
        }
        'M' | 'L' if count < SHORT => i64::from(moment.month),
        'd' => i64::from(moment.day),
        'D' => i64::from(moment.day_of_year),
        'F' => i64::from((moment.day - 1) / 7 + 1),
        'u' => i64::from(if moment.weekday == 0 { 7 } else { moment.weekday }),
        'w' => week_of_year(moment),
        'W' => week_of(i64::from(moment.day), moment.weekday),
        'H' => i64::from(hour),
        'k' => i64::from(or(hour, 24)),
        'K' => i64::from(hour % 12),
        'h' => i64::from(or(hour % 12, 12)),
        'm' => i64::from(moment.ms_of_day / 60_000 % 60),
        's' => i64::from(moment.ms_of_day / 1000 % 60),
        'S' => i64::from(moment.ms_of_day % 1000),
        _ => {
            text.push_str(match letter {
                'G' if moment.year > 0 => "AD",
                'G' => "BC",
                'M' | 'L' => name(MONTHS[usize::from(moment.month - 1)], count),
                'E' => name(WEEKDAYS[usize::from(moment.weekday)], count),
                'a' if hour < 12 => "AM",
                'a' => "PM",
                'z' if count > SHORT => "Coordinated Universal Time",
                'z' => "UTC",
                'Z' => "+0000",
                _ => "Z",
            });
            return;
        }
    };
    let _ = write!(text, "{number:0count$}");
}

/// Returns the week number. Weeks begin on Sunday, and week 1 is the one that contains day 1.
fn week_of(day: i64, weekday: u8) -> i64 {
    (day - 1 + 6 - i64::from(weekday)).div_euclid(7) + 1
}

/// Returns true for the last days of December if their week contains 1 January: they belong to week 1 of the next year.
fn is_in_next_year(moment: &CalendarFields) -> bool {
    let left = days_of(moment.year + 1, 1, 1) - days_of(moment.year, moment.month.into(), moment.day.into());
    left + i64::from(moment.weekday) <= 6
}

fn week_of_year(moment: &CalendarFields) -> i64 {
    if is_in_next_year(moment) { 1 } else { week_of(moment.day_of_year.into(), moment.weekday) }
}

fn week_year(moment: &CalendarFields) -> i64 {
    moment.year + i64::from(is_in_next_year(moment))
}
