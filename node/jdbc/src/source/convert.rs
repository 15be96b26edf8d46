//! The conversion of a database's values to Connect's. A value that would change is refused.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use twinfeed_transform::data::{Decimal, Type, Value};

use super::{
    column::{Formats, Kind, TimeForm},
    time::{self, DAY, INFINITE},
};
use crate::connection::Calendar;

/// How much of a value a dead letter shows.
const SHOWN_BYTES_MAX: usize = 16 << 10;
/// Roughly what a value occupies besides its content.
const VALUE_BYTES: usize = 32;
const WRONG_TYPE: &str = "does not have the column's type";
const OUT_OF_RANGE: &str = "is out of range for its field";

/// A value as a driver has read it. Dates are Gregorian, and times are microseconds.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Cell<'a> {
    Null,
    Integer(i64),
    Float(f64),
    /// Text, binary data, or the digits of a decimal.
    Bytes(&'a [u8]),
    /// Days since 1970.
    Date(i64),
    Time {
        time: i64,
        is_local: bool,
    },
    Timestamp {
        time: i64,
        is_local: bool,
    },
    Array(Vec<Cell<'a>>),
    /// What is wrong with the value, as a predicate, and the value for a dead letter.
    Invalid(&'static str, String),
}

impl Cell<'_> {
    /// Estimates the memory that the converted value needs.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Bytes(bytes) => VALUE_BYTES + bytes.len(),
            Self::Array(cells) => cells.iter().map(Self::size).sum::<usize>() + VALUE_BYTES,
            _ => VALUE_BYTES,
        }
    }

    /// Returns the value for a dead letter. What is not UTF-8 becomes Base64.
    pub(super) fn show(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Integer(number) => (*number).into(),
            Self::Float(number) if number.is_finite() => (*number).into(),
            Self::Float(number) => number.to_string().into(),
            Self::Bytes(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => text[..text.floor_char_boundary(SHOWN_BYTES_MAX)].into(),
                Err(_) => BASE64_STANDARD.encode(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into(),
            },
            Self::Date(days) => time::print_date(time::date(days.saturating_mul(DAY))).into(),
            Self::Time { time, .. } => time::print_clock(*time).into(),
            Self::Timestamp { time: i64::MIN, .. } => "-infinity".into(),
            Self::Timestamp { time: i64::MAX, .. } => "infinity".into(),
            Self::Timestamp { time, .. } => time::print(*time).into(),
            Self::Array(cells) => cells.iter().take(SHOWN_BYTES_MAX / VALUE_BYTES).map(Self::show).collect(),
            Self::Invalid(_, shown) => shown[..shown.floor_char_boundary(SHOWN_BYTES_MAX)].into(),
        }
    }
}

/// Converts a cell to a kind that [`Formats::map`] returned. The error is a predicate of the value.
pub(super) fn convert(cell: &Cell<'_>, kind: &Kind, formats: &Formats) -> Result<Value, &'static str> {
    Ok(match (kind, cell) {
        (_, Cell::Null) => Value::Null,
        (_, Cell::Invalid(why, _)) => return Err(why),
        (Kind::Text, Cell::Bytes(bytes)) => Value::string(text(bytes)?),
        (Kind::Text, Cell::Integer(number)) => Value::string(number.to_string()),
        (Kind::Text, Cell::Float(number)) => Value::string(format!("{number:?}")),
        (Kind::Integer(width), Cell::Integer(number)) => integer(*number, *width)?,
        (Kind::Integer(width), Cell::Bytes(digits)) => integer(text(digits)?.parse().or(Err(WRONG_TYPE))?, *width)?,
        (Kind::Boolean, Cell::Integer(number @ (0 | 1))) => Value::Boolean(*number == 1),
        (Kind::Boolean, Cell::Integer(_)) => {
            return Err("is neither 0 nor 1; for a TINYINT(1), add tinyInt1isBit=false to the URL");
        }
        (Kind::Float32, Cell::Float(number)) => Value::Float32(*number as f32),
        (Kind::Float64, Cell::Float(number)) => Value::Float64(*number),
        (Kind::Float64, Cell::Integer(number)) => Value::Float64(*number as f64),
        (Kind::Float64, Cell::Bytes(digits)) => {
            let number = text(digits)?.parse().ok().filter(|number: &f64| number.is_finite());
            Value::Float64(number.ok_or("is not a finite number")?)
        }
        (Kind::Money, Cell::Bytes(digits)) => money(text(digits)?)?,
        (Kind::Bytes, Cell::Bytes(bytes)) => Value::Bytes(Arc::new(Bytes::copy_from_slice(bytes))),
        (Kind::Decimal { scale, .. }, Cell::Bytes(digits)) => decimal(text(digits)?, *scale)?,
        (Kind::Decimal { scale, .. }, Cell::Integer(number)) => decimal(&number.to_string(), *scale)?,
        (Kind::Decimal { scale, .. }, Cell::Float(number)) => decimal(&number.to_string(), *scale)?,
        (Kind::Date, Cell::Date(days)) => Value::Date(in_calendar(*days, formats)? * (DAY / 1000)),
        (Kind::Time, Cell::Time { time, is_local }) => time_of_day(*time, *is_local, formats)?,
        (Kind::Timestamp { .. }, Cell::Timestamp { time, is_local }) => timestamp(*time, *is_local, formats)?,
        (Kind::Array(element), Cell::Array(cells)) => {
            let values: Result<_, _> = cells.iter().map(|cell| convert(cell, element, formats)).collect();
            Value::Array(Arc::new(values?))
        }
        _ => return Err(WRONG_TYPE),
    })
}

fn text(bytes: &[u8]) -> Result<&str, &'static str> {
    std::str::from_utf8(bytes).or(Err("is not valid UTF-8"))
}

fn integer(number: i64, width: Type) -> Result<Value, &'static str> {
    match width {
        Type::Int8 => number.try_into().map(Value::Int8),
        Type::Int16 => number.try_into().map(Value::Int16),
        Type::Int32 => number.try_into().map(Value::Int32),
        _ => Ok(Value::Int64(number)),
    }
    .or(Err(OUT_OF_RANGE))
}

/// Gives a number without an exponent the schema's scale, by adding or removing zeros.
fn decimal(text: &str, scale: i32) -> Result<Value, &'static str> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole.strip_prefix('-').unwrap_or(whole)) || !is_digits(fraction) || text.is_empty() {
        return Err("is not a finite number");
    }
    let mut digits = [whole, fraction].concat();
    let missing = i64::from(scale) - fraction.len() as i64;
    digits.extend(std::iter::repeat_n('0', missing.max(0) as usize));
    for _ in missing..0 {
        if digits != "0" && digits.pop() != Some('0') {
            return Err("has more digits after the point than its field's scale");
        }
    }
    let mut decimal = Decimal::parse(&digits).or(Err(WRONG_TYPE))?;
    decimal.scale = scale;
    Ok(Value::Decimal(Arc::new(decimal)))
}

fn money(digits: &str) -> Result<Value, &'static str> {
    let number: f64 = digits.parse().or(Err(WRONG_TYPE))?;
    let scale = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len()) as i32;
    if decimal(&number.to_string(), scale) != decimal(digits, scale) {
        return Err("has more digits than a float64; cast it to numeric in a query");
    }
    Ok(Value::Float64(number))
}

/// The end of the day, 24:00:00, differs from its start only in UTC.
fn time_of_day(time: i64, is_local: bool, formats: &Formats) -> Result<Value, &'static str> {
    let in_utc = if is_local { formats.zone.instant(time) } else { time };
    match (is_local && time == DAY, in_utc) {
        (true, DAY) => Ok(Value::Date(DAY / 1000)),
        (true, _) => Err("is 24:00:00, which has no equal in UTC; cast it to text in a query"),
        (false, _) => Ok(Value::Date(in_utc.rem_euclid(DAY) / 1000)),
    }
}

/// Returns the day that has the same date in `date.calendar.system`.
fn in_calendar(days: i64, formats: &Formats) -> Result<i64, &'static str> {
    if days >= 0 {
        return Ok(days);
    }
    let date = Calendar::Gregorian.date(days);
    let same = Some(formats.calendar.days(date)).filter(|days| formats.calendar.date(*days) == date);
    same.ok_or("is one of the days in 1582 that Java's calendar lacks; set date.calendar.system=PROLEPTIC_GREGORIAN")
}

fn timestamp(time: i64, is_local: bool, formats: &Formats) -> Result<Value, &'static str> {
    if INFINITE.contains(&time) {
        return Err("is infinite, or too far in the future");
    }
    let is_nanos = formats.granularity.is_nanos;
    let instant = || -> Result<i64, &'static str> {
        let days = time.div_euclid(DAY);
        let time = time + (in_calendar(days, formats)? - days) * DAY;
        Ok(if is_local { formats.zone.instant(time) } else { time })
    };
    let units = |micros: i64| i128::from(micros) * if is_nanos { 1000 } else { 1 };
    Ok(match formats.granularity.form {
        TimeForm::Logical => Value::Date(instant()?.div_euclid(1000)),
        TimeForm::Number => Value::Int64(units(instant()?).try_into().or(Err(OUT_OF_RANGE))?),
        TimeForm::Digits => Value::string(units(instant()?).to_string()),
        TimeForm::Iso => {
            let local = if is_local { time } else { formats.zone.local(time) };
            Value::string(time::print(local) + if is_nanos { "000" } else { "" })
        }
    })
}
