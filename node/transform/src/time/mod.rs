//! Dates as `java.text.SimpleDateFormat` writes and reads them, in English and in UTC.

mod calendar;
mod mistakes;
mod parse;
mod pattern;

pub use calendar::{Calendar, CivilDate};
pub(crate) use pattern::DateFormat;

use crate::exception::{Exception, data};

pub(crate) const DAY_MS: i64 = 86_400_000;

/// `java.util.Date.toString`.
pub(crate) fn print_date(ms: i64) -> String {
    let format = DateFormat::compile("EEE MMM dd HH:mm:ss zzz yyyy");
    format.map_or_else(|_| String::new(), |format| format.print(ms))
}

/// Formats a date as Connect does: only the time if it is before 2 January 1970, and only the date at midnight.
pub(crate) fn print_iso(ms: i64) -> String {
    let pattern = match ms {
        ..DAY_MS => "HH:mm:ss.SSS'Z'",
        _ if ms % DAY_MS == 0 => "yyyy-MM-dd",
        _ => "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'",
    };
    DateFormat::compile(pattern).map_or_else(|_| String::new(), |format| format.print(ms))
}

/// Encodes Connect's Date as days since 1970.
pub(crate) fn date_as_int(ms: i64) -> Result<i32, Exception> {
    if ms.rem_euclid(DAY_MS) != 0 {
        return Err(data("Kafka Connect Date type should not have any time fields set to non-zero values."));
    }
    Ok((ms / DAY_MS) as i32)
}

/// Encodes Connect's Time as milliseconds since midnight.
pub(crate) fn time_as_int(ms: i64) -> Result<i32, Exception> {
    if !(0..=DAY_MS).contains(&ms) {
        return Err(data("Kafka Connect Time type should not have any date fields set to non-zero values."));
    }
    Ok(ms as i32)
}
