//! Reading and writing dates and times.

use std::fmt::Write as _;

use jiff::{
    Timestamp,
    tz::{AmbiguousOffset, Offset, TimeZone},
};

use crate::connection::{Calendar, CivilDate};

pub(super) const SECONDS_PER_DAY: i64 = 86_400;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// An instant, or the reading of a clock in a zone that is not stated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    /// Since 1970.
    seconds: i64,
    nanos: i64,
    is_local: bool,
    calendar: Calendar,
}

impl Moment {
    /// Creates the instant that is `count` units after 1970.
    pub(super) fn since_1970(count: i64, units_per_second: i64, calendar: Calendar) -> Self {
        let nanos = count.rem_euclid(units_per_second) * (NANOS_PER_SECOND / units_per_second);
        Self { seconds: count.div_euclid(units_per_second), nanos, is_local: false, calendar }
    }

    /// Creates the start of a day, in whatever zone.
    pub(super) fn day(days: i64, calendar: Calendar) -> Self {
        Self { seconds: days * SECONDS_PER_DAY, nanos: 0, is_local: true, calendar }
    }

    /// Parses RFC 3339. The offset, the seconds or the whole time may be left out.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut cursor = Cursor(text.as_bytes());
        let calendar = Calendar::Gregorian;
        let date = CivilDate { year: cursor.number(4)?, month: cursor.after(b"-")?, day: cursor.after(b"-")? };
        let days = calendar.days(date);
        if calendar.date(days) != date {
            return None;
        }
        let mut moment = Self::day(days, calendar);
        if cursor.0.is_empty() {
            return Some(moment);
        }
        let hour = cursor.after(b"Tt ")?;
        let minute = cursor.after(b":")?;
        let second = if cursor.0.starts_with(b":") { cursor.after(b":")? } else { 0 };
        // A leap second becomes the first second of the next minute, as in PostgreSQL.
        if hour > 23 || minute > 59 || second > 60 {
            return None;
        }
        moment.seconds += hour * 3600 + minute * 60 + second;
        if cursor.take(b".,").is_some() {
            moment.nanos = cursor.fraction()?;
        }
        if !cursor.0.is_empty() {
            moment.seconds -= cursor.offset()?;
            moment.is_local = false;
        }
        cursor.0.is_empty().then_some(moment)
    }

    /// Returns what a clock in the zone shows.
    pub(super) fn in_zone(self, zone: &TimeZone) -> Self {
        let offset = if self.is_local { 0 } else { zone.to_offset(self.nearest_timestamp()).seconds() };
        Self { seconds: self.seconds + i64::from(offset), is_local: true, ..self }
    }

    /// Returns the instant. A clock's reading is taken to be in `zone`, with the earlier offset if that changes.
    pub(super) fn in_utc(self, zone: &TimeZone) -> Self {
        if !self.is_local {
            return self;
        }
        let offset = match zone.to_ambiguous_timestamp(Offset::UTC.to_datetime(self.nearest_timestamp())).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        };
        Self { seconds: self.seconds - i64::from(offset.seconds()), is_local: false, ..self }
    }

    fn nearest_timestamp(self) -> Timestamp {
        Timestamp::from_second(self.seconds).unwrap_or(if self.seconds < 0 { Timestamp::MIN } else { Timestamp::MAX })
    }

    pub(super) fn date(self) -> CivilDate {
        self.calendar.date(self.seconds.div_euclid(SECONDS_PER_DAY))
    }

    /// Writes `HH:MM:SS`, and at most `digits_max` digits of the fraction in groups of three.
    pub(super) fn write_time(self, digits_max: u32, text: &mut String) {
        let second = self.seconds.rem_euclid(SECONDS_PER_DAY);
        write_groups([second / 3600, second / 60 % 60, second % 60], ':', text);
        let mut fraction = self.nanos / 10_i64.pow(9 - digits_max);
        let mut digits = digits_max as usize;
        while digits > 0 && fraction % 1000 == 0 {
            fraction /= 1000;
            digits -= 3;
        }
        if digits > 0 {
            let _ = write!(text, ".{fraction:0digits$}");
        }
    }
}

/// Returns the text of a date and time that is this many minutes later.
pub(super) fn shifted(text: &str, minutes: i64) -> Option<String> {
    let mut moment = Moment::parse(text)?;
    moment.seconds += minutes * 60;
    let mut text = String::new();
    write_date(moment.date(), &mut text);
    text.push(' ');
    moment.write_time(6, &mut text);
    Some(text)
}

/// Writes `YYYY-MM-DD`. A year before 1 is written as its number BC, without the era.
pub(super) fn write_date(date: CivilDate, text: &mut String) {
    let year = if date.year < 1 { 1 - date.year } else { date.year };
    let _ = write!(text, "{:02}", year / 100);
    write_groups([year % 100, date.month, date.day], '-', text);
}

fn write_groups(groups: [i64; 3], separator: char, text: &mut String) {
    for (at, group) in groups.into_iter().enumerate() {
        if at > 0 {
            text.push(separator);
        }
        text.push(char::from(b'0' + (group / 10) as u8));
        text.push(char::from(b'0' + (group % 10) as u8));
    }
}

/// The rest of a text that is being parsed.
struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn take(&mut self, any_of: &[u8]) -> Option<u8> {
        let (first, rest) = self.0.split_first().filter(|(first, _)| any_of.contains(first))?;
        self.0 = rest;
        Some(*first)
    }

    fn number(&mut self, digits: usize) -> Option<i64> {
        let (taken, rest) = self.0.split_at_checked(digits).filter(|(it, _)| it.iter().all(u8::is_ascii_digit))?;
        self.0 = rest;
        Some(taken.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')))
    }

    /// Reads a separator and two digits.
    fn after(&mut self, separators: &[u8]) -> Option<i64> {
        self.take(separators)?;
        self.number(2)
    }

    /// Reads the digits after a point as nanoseconds.
    fn fraction(&mut self) -> Option<i64> {
        let digits = self.0.iter().take_while(|it| it.is_ascii_digit()).count();
        let kept = digits.clamp(1, 9);
        let nanos = self.number(kept)? * 10_i64.pow(9 - kept as u32);
        self.0 = &self.0[digits - kept..];
        Some(nanos)
    }

    /// Reads `Z`, `+HH`, `+HHMM` or `+HH:MM` as seconds.
    fn offset(&mut self) -> Option<i64> {
        let sign = match self.take(b"Zz+-")? {
            b'+' => 1,
            b'-' => -1,
            _ => return Some(0),
        };
        let hours = self.number(2)?;
        let minutes = if self.take(b":").is_some() || !self.0.is_empty() { self.number(2)? } else { 0 };
        (hours < 24 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
    }
}
