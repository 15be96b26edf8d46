//! The conversion of a value for a column. The column's type decides how a value is read.

use std::{fmt, fmt::Write as _, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::tz::TimeZone;
use serde_json::value::RawValue;
use twinfeed_transform::data::{Decimal, Logical, Schema, Value};

use super::{
    coercion::{SQLITE_DIGITS_MAX, silent_change},
    config::Config,
    logical,
    rows::Stored,
    table::ColumnType,
    time::{Moment, SECONDS_PER_DAY, write_date},
};
use crate::connection::Dialect;

/// A smaller number in a date column counts days, as JsonConverter writes a date. It covers the year 9999.
const DAYS_MAX: u64 = 3_000_000;
const MILLIS_PER_DAY: i64 = SECONDS_PER_DAY * 1000;
const END_OF_DAY: &str = "24:00:00";
const YYYYMMDD: std::ops::Range<i64> = 10_000_000..100_000_000;
/// Up to here, a float represents every whole number.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;

/// Why a column cannot take a value, as a predicate of the value.
pub(super) type Unfit = &'static str;

const NOT_WHOLE: Unfit = "is not a whole number of 64 bits";
const NOT_A_NUMBER: Unfit = "is not a number; write decimals without a schema with decimal.format=NUMERIC";
const NOT_FINITE: Unfit = "is not a finite number";
const NOT_A_TIME: Unfit = "is neither a time in RFC 3339 nor a number since 1970";
const FAR_TIME: Unfit = "is not within the years 1 to 9999; list a field of microseconds in timestamp.fields.list";
const ROUNDED: Unfit = "has more than 15 digits, which SQLite would round; use a TEXT column";

/// Converts the values of one field.
pub(super) struct Converter<'a> {
    pub(super) config: &'a Config,
    /// Whether the field is in `timestamp.fields.list`.
    pub(super) is_timestamp: bool,
    /// The buffer to which texts are appended.
    pub(super) text: &'a mut String,
}

impl Converter<'_> {
    pub(super) fn convert(&mut self, value: &Value, schema: Option<&Schema>, to: &ColumnType) -> Result<Stored, Unfit> {
        let rewritten = match schema {
            Some(schema) if *value != Value::Null => logical::rewrite(value, schema, to, self.config.dialect())?,
            _ => None,
        };
        let stored = self.convert_plain(rewritten.as_ref().unwrap_or(value), schema, to)?;
        match &stored {
            Stored::Text(range) => silent_change(&self.text[range.clone()], to).map_or(Ok(stored), Err),
            _ => Ok(stored),
        }
    }

    fn convert_plain(&mut self, value: &Value, schema: Option<&Schema>, to: &ColumnType) -> Result<Stored, Unfit> {
        match (to, value) {
            (_, Value::Null) => Ok(Stored::Null),
            (ColumnType::NumericAffinity(inner), _) => self.convert_plain(value, schema, inner),
            (ColumnType::Bits(_), _) => self.bits(value, schema),
            (ColumnType::Year, _) => self.year(value, schema),
            (ColumnType::Geometry, _) if self.is(Dialect::Postgres) => self.text_of(value, schema),
            (ColumnType::Geometry, _) => self.bytes(value, schema),
            (
                ColumnType::Text
                | ColumnType::Varchar(_)
                | ColumnType::Labels(_)
                | ColumnType::Point
                | ColumnType::Interval,
                _,
            ) => self.text_of(value, schema),
            (ColumnType::Json, _) => self.json(value, schema),
            // SQLite has no type for times. The original connector writes them as milliseconds.
            (_, Value::Date(millis)) if self.is(Dialect::Sqlite) => Ok(Stored::Integer(*millis)),
            (ColumnType::Integer, _) => self.integer(value),
            (ColumnType::Decimal, _) => self.decimal(value),
            (ColumnType::Float, _) => self.float(value),
            (ColumnType::Boolean, _) => boolean(value),
            (ColumnType::Bytes, _) => self.bytes(value, schema),
            (ColumnType::Date | ColumnType::Time { .. } | ColumnType::Timestamp { .. }, _) => {
                self.time(value, schema, to)
            }
            (ColumnType::Array(element), Value::Array(items)) => {
                let start = self.text.len();
                self.array(items, schema, element)?;
                Ok(self.since(start))
            }
            (ColumnType::Array(_), Value::String(literal)) => Ok(self.push(literal)),
            (ColumnType::Array(_), _) => Err("is not an array"),
            (ColumnType::Any, Value::Float32(_) | Value::Float64(_)) => self.float(value),
            (ColumnType::Any, Value::Bytes(_)) => self.bytes(value, schema),
            (ColumnType::Any, Value::Boolean(_)) => boolean(value),
            (ColumnType::Any, _) => {
                value.as_integer().map_or_else(|| self.text_of(value, schema), |it| Ok(Stored::Integer(it)))
            }
        }
    }

    fn is(&self, dialect: Dialect) -> bool {
        self.config.dialect() == dialect
    }

    fn since(&self, start: usize) -> Stored {
        Stored::Text(start..self.text.len())
    }

    fn push(&mut self, text: &str) -> Stored {
        self.text.push_str(text);
        self.since(self.text.len() - text.len())
    }

    fn print(&mut self, value: impl fmt::Display) -> Stored {
        let start = self.text.len();
        let _ = write!(self.text, "{value}");
        self.since(start)
    }

    fn text_of(&mut self, value: &Value, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        Ok(match value {
            Value::String(text) => self.push(text),
            Value::Boolean(flag) => self.print(flag),
            Value::Float32(number) => self.print(number),
            Value::Float64(number) => self.print(number),
            Value::Decimal(number) => self.print(number),
            Value::Bytes(bytes) => self.push(std::str::from_utf8(bytes).map_err(|_| "is not text in UTF-8")?),
            Value::Date(millis) => self.iso_time(*millis, schema)?,
            _ => match value.as_integer() {
                Some(number) => self.print(number),
                None => self.json(value, schema)?,
            },
        })
    }

    fn json(&mut self, value: &Value, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        // A source reads a json column as a string that holds a document. Without a schema, only an object or an array can
        // be distinguished from a plain string.
        if let Value::String(text) = value
            && (schema.is_some() || text.trim_start().starts_with(['{', '[']))
            && serde_json::from_str::<&RawValue>(text).is_ok()
        {
            return Ok(self.push(text));
        }
        if matches!(value, Value::String(_)) && schema.is_some() {
            return Err("is not valid JSON");
        }
        Ok(self.push(&value.to_json(schema).map_err(|_| "does not match its schema")?))
    }

    fn integer(&mut self, value: &Value) -> Result<Stored, Unfit> {
        let parsed;
        let decimal = match value {
            Value::Boolean(flag) => return Ok(Stored::Integer(i64::from(*flag))),
            Value::Date(millis) => return Ok(Stored::Integer(*millis)),
            Value::Float32(number) => return self.integer(&Value::Float64(f64::from(*number))),
            Value::Float64(number) if number.fract() == 0.0 && number.abs() <= EXACT_FLOAT_MAX => {
                return Ok(Stored::Integer(*number as i64));
            }
            Value::Float64(number) => {
                parsed = Decimal::parse(&number.to_string()).map_err(|_| NOT_WHOLE)?;
                &parsed
            }
            Value::Decimal(decimal) => decimal,
            Value::String(text) => {
                if let Ok(number) = text.parse() {
                    return Ok(Stored::Integer(number));
                }
                parsed = Decimal::parse(text).map_err(|_| NOT_WHOLE)?;
                &parsed
            }
            _ => return value.as_integer().map(Stored::Integer).ok_or(NOT_WHOLE),
        };
        if let Some(number) = decimal.as_exact_long() {
            return Ok(Stored::Integer(number));
        }
        let unsigned = decimal.to_string().parse::<u64>().ok().filter(|_| self.is(Dialect::MySql));
        unsigned.map(|number| self.print(number)).ok_or(NOT_WHOLE)
    }

    fn bits(&mut self, value: &Value, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        match value {
            Value::Boolean(_) => boolean(value),
            _ if self.is(Dialect::Postgres) => self.text_of(value, schema),
            // The source reads a BIT(n) as bytes, the most significant first.
            Value::Bytes(bytes) => {
                let number =
                    bytes.iter().try_fold(0_u64, |number, byte| Some(number.checked_mul(256)? + u64::from(*byte)));
                Ok(self.print(number.ok_or("has more than 64 bits")?))
            }
            _ => self.integer(value),
        }
    }

    /// MySQL would take a number below 100 for a year of this century or the last.
    fn year(&mut self, value: &Value, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        let year = match (value, schema.and_then(Schema::as_logical)) {
            // The source reads a year as its first day.
            (Value::Date(millis), Some(Logical::Date)) => {
                let date = self.config.settings.calendar.date(millis.div_euclid(MILLIS_PER_DAY));
                ((date.month, date.day) == (1, 1)).then_some(Stored::Integer(date.year))
            }
            (Value::Date(_), _) => None,
            _ => self.integer(value).ok(),
        };
        year.filter(|year| matches!(year, Stored::Integer(0 | 1901..=2155))).ok_or("is not a year from 1901 to 2155")
    }

    fn decimal(&mut self, value: &Value) -> Result<Stored, Unfit> {
        let start = self.text.len();
        match value {
            Value::Float32(_) | Value::Float64(_) if self.is(Dialect::Sqlite) => return self.float(value),
            Value::String(_) | Value::Float32(_) | Value::Float64(_) | Value::Decimal(_) => {
                self.text_of(value, None)?
            }
            _ => return self.integer(value).map_err(|_| NOT_A_NUMBER),
        };
        let text = &self.text[start..];
        match significant_digits(text) {
            Some(digits) if digits > SQLITE_DIGITS_MAX && self.is(Dialect::Sqlite) => {
                let whole = Decimal::parse(text).ok().and_then(|number| number.as_exact_long());
                whole.map(Stored::Integer).ok_or(ROUNDED)
            }
            Some(_) if self.is(Dialect::Sqlite) => self.float(value).map(|_| self.since(start)),
            Some(_) => Ok(self.since(start)),
            None if text.parse::<f64>().is_err() => Err(NOT_A_NUMBER),
            None if self.is(Dialect::Postgres) => Ok(self.since(start)),
            None => Err(NOT_FINITE),
        }
    }

    fn float(&self, value: &Value) -> Result<Stored, Unfit> {
        let (number, may_be_infinite) = match value {
            Value::Float32(number) => (f64::from(*number), true),
            Value::Float64(number) => (*number, true),
            Value::Decimal(number) => (number.to_float(), false),
            Value::String(text) => {
                (text.parse().map_err(|_| NOT_A_NUMBER)?, !text.ends_with(|it: char| it.is_ascii_digit()))
            }
            _ => (value.as_integer().ok_or(NOT_A_NUMBER)? as f64, false),
        };
        let is_storable = match self.config.dialect() {
            Dialect::Postgres => may_be_infinite,
            // SQLite would store NaN as null.
            Dialect::Sqlite => may_be_infinite && !number.is_nan(),
            Dialect::MySql => false,
        };
        if number.is_finite() || is_storable { Ok(Stored::Float(number)) } else { Err(NOT_FINITE) }
    }

    fn bytes(&self, value: &Value, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        let bytes = match value {
            Value::Bytes(bytes) => return Ok(Stored::Bytes(Arc::clone(bytes))),
            Value::String(text) if schema.is_some() => text.as_bytes().to_vec(),
            // That is how JsonConverter writes bytes.
            Value::String(text) => STANDARD.decode(&**text).map_err(|_| "is not Base64")?,
            _ => return Err("is neither bytes nor a string"),
        };
        Ok(Stored::Bytes(Arc::new(bytes.into())))
    }

    /// Appends an array in PostgreSQL's notation.
    fn array(&mut self, items: &[Value], schema: Option<&Schema>, element: &ColumnType) -> Result<(), Unfit> {
        let schema = schema.and_then(|schema| schema.values.as_deref());
        let mut buffer = String::new();
        let mut scratch = String::new();
        let separator = if *element == ColumnType::Geometry { ":" } else { "," };
        self.text.push('{');
        for (at, item) in items.iter().enumerate() {
            self.text.push_str(if at == 0 { "" } else { separator });
            if let Value::Array(inner) = item
                && *element != ColumnType::Json
            {
                self.array(inner, schema, element)?;
                continue;
            }
            buffer.clear();
            let stored = Converter { text: &mut buffer, ..*self }.convert(item, schema, element)?;
            let Some(text) = stored.cell(&buffer).as_text(&mut scratch) else {
                self.text.push_str("NULL");
                continue;
            };
            self.text.push('"');
            for letter in text.chars() {
                self.text.extend(matches!(letter, '"' | '\\').then_some('\\').into_iter().chain([letter]));
            }
            self.text.push('"');
        }
        self.text.push('}');
        Ok(())
    }

    fn moment(&self, value: &Value, schema: Option<&Schema>, to: &ColumnType) -> Option<Moment> {
        let calendar = self.config.settings.calendar;
        let units_per_second = if self.is_timestamp { self.config.timestamp_units_per_second } else { 1000 };
        let count = match value {
            Value::Date(millis) if schema.and_then(Schema::as_logical) == Some(Logical::Date) => {
                return Some(Moment::day(millis.div_euclid(MILLIS_PER_DAY), calendar));
            }
            Value::Date(millis) => return Some(Moment::since_1970(*millis, 1000, calendar)),
            Value::String(text) => match Moment::parse(text) {
                Some(moment) => return Some(moment),
                None => text.parse().ok()?,
            },
            Value::Float64(number) if number.is_finite() => {
                let micros = number * (1e6 / units_per_second as f64);
                return Some(Moment::since_1970(micros.round() as i64, 1_000_000, calendar));
            }
            Value::Decimal(number) => number.as_exact_long()?,
            _ => value.as_integer()?,
        };
        // It is more likely a date without separators than an instant on the first day of 1970.
        let is_text_or_date = matches!(value, Value::String(_)) || *to == ColumnType::Date;
        if YYYYMMDD.contains(&count) && is_text_or_date && !matches!(to, ColumnType::Time { .. }) {
            return None;
        }
        let counts_days = *to == ColumnType::Date && !self.is_timestamp && count.unsigned_abs() < DAYS_MAX;
        Some(if counts_days {
            Moment::day(count, calendar)
        } else {
            Moment::since_1970(count, units_per_second, calendar)
        })
    }

    fn time(&mut self, value: &Value, schema: Option<&Schema>, to: &ColumnType) -> Result<Stored, Unfit> {
        let zone = &self.config.settings.zone;
        let is_postgres = self.is(Dialect::Postgres);
        let Some(moment) = self.moment(value, schema, to) else {
            return match (value, to) {
                (Value::String(text), ColumnType::Time { .. }) if text.contains(':') => Ok(self.push(text)),
                (Value::String(text), _) if ["infinity", "-infinity"].contains(&&**text) => {
                    is_postgres.then(|| self.push(text)).ok_or("is infinite, which only PostgreSQL can store")
                }
                _ => Err(NOT_A_TIME),
            };
        };
        let is_time_of_day =
            matches!(to, ColumnType::Time { .. }) && schema.and_then(Schema::as_logical) == Some(Logical::Time);
        if is_time_of_day
            && *value == Value::Date(MILLIS_PER_DAY)
            && moment.in_zone(zone) == moment.in_zone(&TimeZone::UTC)
        {
            return Ok(self.push(END_OF_DAY));
        }
        let has_zone = matches!(to, ColumnType::Time { has_zone: true } | ColumnType::Timestamp { has_zone: true });
        let moment = match to {
            _ if has_zone => moment.in_utc(zone),
            ColumnType::Date if self.config.has_utc_dates => moment.in_zone(&TimeZone::UTC),
            _ => moment.in_zone(zone),
        };
        let start = self.text.len();
        let date = moment.date();
        let has_date = !matches!(to, ColumnType::Time { .. });
        // A number that is so large has another unit than the configuration says.
        if !((1..=9999).contains(&date.year) || is_postgres && matches!(value, Value::Date(_))) {
            return Err(FAR_TIME);
        }
        if has_date {
            write_date(date, self.text);
        }
        if *to != ColumnType::Date {
            self.text.push_str(if has_date { " " } else { "" });
            moment.write_time(if self.is(Dialect::Sqlite) { 9 } else { 6 }, self.text);
        }
        // MySQL takes no offset, so its session adds its own to the time.
        self.text.push_str(if has_zone && is_postgres { "+00" } else { "" });
        self.text.push_str(if has_date && date.year < 1 { " BC" } else { "" });
        Ok(self.since(start))
    }

    /// Writes a date, a time or a timestamp for a text column, in RFC 3339.
    fn iso_time(&mut self, millis: i64, schema: Option<&Schema>) -> Result<Stored, Unfit> {
        let start = self.text.len();
        let moment = Moment::since_1970(millis, 1000, self.config.settings.calendar);
        if !(1..=9999).contains(&moment.date().year) {
            return Err(FAR_TIME);
        }
        match schema.and_then(Schema::as_logical) {
            Some(Logical::Date) => write_date(moment.date(), self.text),
            Some(Logical::Time) if millis == MILLIS_PER_DAY => self.text.push_str(END_OF_DAY),
            Some(Logical::Time) => moment.write_time(3, self.text),
            _ => {
                write_date(moment.date(), self.text);
                self.text.push('T');
                moment.write_time(3, self.text);
                self.text.push('Z');
            }
        }
        Ok(self.since(start))
    }
}

fn boolean(value: &Value) -> Result<Stored, Unfit> {
    let number = match value {
        Value::Boolean(flag) => Some(i64::from(*flag)),
        Value::String(text) if text.eq_ignore_ascii_case("true") => Some(1),
        Value::String(text) if text.eq_ignore_ascii_case("false") => Some(0),
        Value::String(text) => text.parse().ok(),
        _ => value.as_integer(),
    };
    number.filter(|number| matches!(number, 0 | 1)).map(Stored::Integer).ok_or("is not true, false, 1 or 0")
}

/// Returns the number of digits from the first to the last that is not 0, or None if the text is not a decimal number.
fn significant_digits(text: &str) -> Option<usize> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text).as_bytes();
    let mut has_point = false;
    let mut has_digit = false;
    let mut count = 0;
    let mut significant = 0;
    for (at, byte) in unsigned.iter().enumerate() {
        match byte {
            b'0' => (has_digit, count) = (true, count + usize::from(count > 0)),
            b'1'..=b'9' => (has_digit, count, significant) = (true, count + 1, count + 1),
            b'.' if !has_point => has_point = true,
            b'e' | b'E' => {
                std::str::from_utf8(&unsigned[at + 1..]).ok()?.parse::<i32>().ok()?;
                break;
            }
            _ => return None,
        }
    }
    has_digit.then_some(significant)
}
