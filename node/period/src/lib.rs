//! Parsers for the arguments that name a time, a length of time or a day. `wsctl` and `twinfeed export` take the same forms.

#![doc(hidden)]
#![forbid(unsafe_code)]

use std::time::{Duration, SystemTime};

use jiff::{Timestamp, civil::Date, tz::TimeZone};

pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Parses a time with its zone, a day for its start in UTC, or a duration before now.
pub fn time(text: &str) -> Result<SystemTime, String> {
    match (text.parse::<Timestamp>(), humantime::parse_duration(text)) {
        (Ok(timestamp), _) => since_1970(timestamp.try_into().ok()),
        (_, Ok(ago)) => since_1970(SystemTime::now().checked_sub(ago)),
        _ if text == "now" => Ok(SystemTime::now()),
        _ => day(text).map_err(|_| {
            "expected a time with its zone, such as 2026-01-05T14:00:00Z, a date, yesterday, or a duration, such as 90m".into()
        }),
    }
}

/// Parses a duration of at least a second.
pub fn length(text: &str) -> Result<Duration, String> {
    let length = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if length < Duration::from_secs(1) { Err("the period must be at least 1s".to_owned()) } else { Ok(length) }
}

/// Parses a date, `today` or `yesterday`, and returns the start of that day in UTC.
pub fn day(text: &str) -> Result<SystemTime, String> {
    let today = Timestamp::now().to_zoned_datetime(TimeZone::UTC).date();
    let date = match text {
        "today" => Ok(today),
        "yesterday" => today.yesterday(),
        _ => Date::strptime("%Y-%m-%d", text),
    };
    let start = date.and_then(|date| date.to_zoned_datetime(TimeZone::UTC));
    let start = start.map_err(|_| "expected a date such as 2026-01-05, yesterday or today")?;
    since_1970(start.timestamp().try_into().ok())
}

fn since_1970(time: Option<SystemTime>) -> Result<SystemTime, String> {
    time.filter(|time| *time >= SystemTime::UNIX_EPOCH).ok_or_else(|| "the time must not be before 1970".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_may_be_a_day_but_needs_its_zone_otherwise() {
        assert_eq!(time("2026-01-05"), time("2026-01-05T01:00:00+01:00"));
        assert_eq!(day("2026-01-05"), time("2026-01-05"));
        let age = time("yesterday").unwrap().elapsed().unwrap();
        assert!(DAY <= age && age <= 2 * DAY + Duration::from_secs(60), "{age:?}");
        for refused in ["2026-01-05T14:00:00", "2026-02-30", "1969-12-31", "tomorrow", ""] {
            assert!(time(refused).is_err() && day(refused).is_err(), "{refused}");
        }
    }
}
