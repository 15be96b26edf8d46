//! Parsers for the arguments that name a time, a length of time or a day.

use std::{
    ops::Range,
    time::{Duration, SystemTime},
};

use jiff::{civil::Date, tz::TimeZone};

use crate::error::Error;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Parses a time with its zone, or a duration before now.
pub(crate) fn time(text: &str) -> Result<SystemTime, String> {
    match (text.parse::<jiff::Timestamp>(), humantime::parse_duration(text)) {
        (Ok(timestamp), _) => since_1970(Some(timestamp.into())),
        (_, Ok(ago)) => since_1970(SystemTime::now().checked_sub(ago)),
        _ => Err("expected a time with its zone, such as 2026-01-05T14:00:00Z, or a duration, such as 90m".into()),
    }
}

/// Parses a duration of at least a second.
pub(crate) fn length(text: &str) -> Result<Duration, String> {
    let length = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if length < Duration::from_secs(1) { Err("the period must be at least 1s".to_owned()) } else { Ok(length) }
}

/// Parses a date, and returns the start of that day in UTC.
pub(crate) fn day(text: &str) -> Result<SystemTime, String> {
    let start = Date::strptime("%Y-%m-%d", text).and_then(|date| date.to_zoned(TimeZone::UTC));
    let start = start.map_err(|_| "expected a date such as 2026-01-05")?;
    since_1970(Some(start.timestamp().into()))
}

fn since_1970(time: Option<SystemTime>) -> Result<SystemTime, String> {
    time.filter(|time| *time >= SystemTime::UNIX_EPOCH).ok_or_else(|| "the time must not be before 1970".to_owned())
}

/// Returns the period of `--from` and `--to`, which ends now by default.
///
/// # Errors
/// [`Error::Usage`] if it does not begin before its end.
pub(crate) fn between(from: SystemTime, to: Option<SystemTime>) -> Result<Range<SystemTime>, Error> {
    let to = to.unwrap_or_else(SystemTime::now);
    if from >= to {
        return Err(Error::usage(
            "the period does not begin before its end",
            "make --from earlier than --to, or than now",
        ));
    }
    Ok(from..to)
}
