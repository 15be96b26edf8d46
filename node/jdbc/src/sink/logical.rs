//! The logical types beyond Connect's own: Debezium's, and Avro's times that are finer than milliseconds. Pure.
//!
//! A schema's name says what its number or bytes stand for. For a column of that meaning, the value is rewritten in a notation
//! that `convert` reads without a unit. Any other column gets the value as it is.

use std::{fmt::Write as _, sync::Arc};

use twinfeed_transform::data::{Decimal, Schema, Value};

use super::{
    convert::Unfit,
    infinity,
    rows::write_hex,
    table::ColumnType,
    time::{Moment, write_date},
};
use crate::connection::{Calendar, Dialect};

const MILLIS: i64 = 1_000;
const MICROS: i64 = 1_000_000;
const NANOS: i64 = 1_000_000_000;
/// The flag in the type of an extended well-known binary form, which says that the reference system follows.
const HAS_SYSTEM: u32 = 0x2000_0000;
/// The time to convert a decimal grows with the square of its size. PostgreSQL's largest has fewer bytes.
const DECIMAL_BYTES_MAX: usize = 64 << 10;
const MALFORMED: Unfit = "does not have the form of its logical type";

/// What a value stands for. Each number is that of its units in a second.
#[derive(Debug, Clone, Copy)]
enum Meaning {
    Days,
    Year,
    /// A time of day or a duration.
    Span(i64),
    /// A date and time without a zone, counted as if it were in UTC.
    LocalTime(i64),
    Instant(i64),
    /// A date, a time or both without a zone, but written with a `Z`.
    IsoText,
    Decimal,
    /// The least significant byte comes first.
    Bits,
    Geometry,
}

fn meaning(schema: &Schema) -> Option<Meaning> {
    Some(match schema.name.as_deref()? {
        "io.debezium.time.Date" => Meaning::Days,
        "io.debezium.time.Year" => Meaning::Year,
        "io.debezium.time.Time" => Meaning::Span(MILLIS),
        "io.debezium.time.MicroTime" | "io.debezium.time.MicroDuration" | "avro.time-micros" => Meaning::Span(MICROS),
        "io.debezium.time.NanoTime" | "io.debezium.time.NanoDuration" => Meaning::Span(NANOS),
        "io.debezium.time.Timestamp" | "avro.local-timestamp-millis" => Meaning::LocalTime(MILLIS),
        "io.debezium.time.MicroTimestamp" | "avro.local-timestamp-micros" => Meaning::LocalTime(MICROS),
        "io.debezium.time.NanoTimestamp" | "avro.local-timestamp-nanos" => Meaning::LocalTime(NANOS),
        "avro.timestamp-micros" => Meaning::Instant(MICROS),
        "avro.timestamp-nanos" => Meaning::Instant(NANOS),
        "io.debezium.time.IsoDate" | "io.debezium.time.IsoTime" | "io.debezium.time.IsoTimestamp" => Meaning::IsoText,
        "io.debezium.data.VariableScaleDecimal" => Meaning::Decimal,
        "io.debezium.data.Bits" => Meaning::Bits,
        "io.debezium.data.geometry.Geometry"
        | "io.debezium.data.geometry.Geography"
        | "io.debezium.data.geometry.Point" => Meaning::Geometry,
        _ => return None,
    })
}

fn is_temporal(column: &ColumnType) -> bool {
    matches!(column, ColumnType::Date | ColumnType::Time { .. } | ColumnType::Timestamp { .. } | ColumnType::Interval)
}

/// Returns the name of a number's type if a column needs its unit, and that is unknown.
pub(super) fn unknown_unit<'a>(value: &Value, schema: Option<&'a Schema>, column: &ColumnType) -> Option<&'a str> {
    let schema = schema?;
    if let (Value::Array(items), ColumnType::Array(element)) = (value, column) {
        return items.iter().find_map(|item| unknown_unit(item, schema.values.as_deref(), element));
    }
    let is_number = value.as_integer().is_some() || matches!(value, Value::Float32(_) | Value::Float64(_));
    schema.name.as_deref().filter(|_| is_number && is_temporal(column) && meaning(schema).is_none())
}

/// Returns the value in a notation that suits the column, or None if it needs no other.
pub(super) fn rewrite(
    value: &Value,
    schema: &Schema,
    column: &ColumnType,
    dialect: Dialect,
) -> Result<Option<Value>, Unfit> {
    if matches!(column, ColumnType::Date | ColumnType::Timestamp { .. })
        && let Some(text) = infinity::of(value, schema)
    {
        return Ok(Some(Value::string(text)));
    }
    let Some(meaning) = meaning(schema) else { return Ok(None) };
    let count = || value.as_integer().ok_or(MALFORMED);
    Ok(Some(match (meaning, column, value) {
        (Meaning::Days, ColumnType::Date | ColumnType::Timestamp { .. }, _) => {
            date_and_time(Moment::day(count()?.clamp(i32::MIN.into(), i32::MAX.into()), Calendar::Gregorian), "")?
        }
        (Meaning::Span(per_second), ColumnType::Time { .. } | ColumnType::Interval, _) => span(count()?, per_second),
        (Meaning::LocalTime(per_second), ColumnType::Date | ColumnType::Timestamp { .. }, _) => {
            date_and_time(Moment::since_1970(count()?, per_second, Calendar::Gregorian), "")?
        }
        (
            Meaning::Instant(per_second),
            ColumnType::Date | ColumnType::Time { .. } | ColumnType::Timestamp { .. },
            _,
        ) => date_and_time(Moment::since_1970(count()?, per_second, Calendar::Gregorian), "Z")?,
        (Meaning::IsoText, _, Value::String(text)) if is_temporal(column) => Value::string(text.trim_end_matches('Z')),
        _ if is_temporal(column) => return Err("has a logical type with another meaning than the column's type"),
        // A JSON column holds the struct, as in a table that the sink has created.
        (Meaning::Decimal, ColumnType::Decimal | ColumnType::Float | ColumnType::Integer, _) => decimal(value)?,
        (Meaning::Bits, ColumnType::Bits(length), Value::Bytes(bytes)) => match dialect {
            Dialect::Postgres => {
                bit_string(bytes, length.ok_or("does not say how many bits it has; use a bit(n) column")?)?
            }
            _ => Value::Bytes(Arc::new(bytes.iter().rev().copied().collect())),
        },
        (Meaning::Geometry, ColumnType::Point, _) => match (field(value, "x")?, field(value, "y")?) {
            (Value::Float64(x), Value::Float64(y)) => Value::string(format!("({x:?},{y:?})")),
            _ => return Err(MALFORMED),
        },
        (Meaning::Geometry, ColumnType::Geometry, _) => {
            let Value::Bytes(binary) = field(value, "wkb")? else { return Err(MALFORMED) };
            let system = field(value, "srid")?.as_integer().unwrap_or_default() as u32;
            geometry(binary, system, dialect).ok_or(MALFORMED)?
        }
        _ => return Ok(None),
    }))
}

fn field<'a>(value: &'a Value, name: &str) -> Result<&'a Value, Unfit> {
    let Value::Struct(structure) = value else { return Err(MALFORMED) };
    structure.get(name).or(Err(MALFORMED))
}

/// Puts the reference system where the database expects it: before the well-known binary form in MySQL, and after its type in
/// PostGIS. A value that comes from PostGIS may have it there already.
fn geometry(binary: &[u8], system: u32, dialect: Dialect) -> Option<Value> {
    let (order, rest) = binary.split_first()?;
    let ordered = |word: u32| if *order == 0 { word.swap_bytes() } else { word };
    let (kind, rest) = rest.split_first_chunk()?;
    let kind = ordered(u32::from_le_bytes(*kind));
    let (system, shape) = match kind & HAS_SYSTEM {
        0 => (system, rest),
        _ => rest.split_first_chunk().map(|(own, shape)| (ordered(u32::from_le_bytes(*own)), shape))?,
    };
    let bytes = |word| ordered(word).to_le_bytes();
    if dialect != Dialect::Postgres {
        let parts = [&system.to_le_bytes()[..], &[*order], &bytes(kind & !HAS_SYSTEM), shape];
        return Some(Value::Bytes(Arc::new(parts.concat().into())));
    }
    let mut text = String::new();
    write_hex(&[&[*order][..], &bytes(kind | HAS_SYSTEM), &bytes(system), shape].concat(), &mut text);
    Some(Value::string(text))
}

fn date_and_time(moment: Moment, zone: &str) -> Result<Value, Unfit> {
    if !(1..=9999).contains(&moment.date().year) {
        return Err("is not within the years 1 to 9999");
    }
    let mut text = String::new();
    write_date(moment.date(), &mut text);
    text.push(' ');
    moment.write_time(9, &mut text);
    Ok(Value::string(text + zone))
}

/// Writes hours, minutes and seconds. The database refuses a span that its column cannot hold.
fn span(count: i64, per_second: i64) -> Value {
    let sign = if count < 0 { "-" } else { "" };
    let micros = i128::from(count).abs() * i128::from(MICROS) / i128::from(per_second);
    let seconds = micros / 1_000_000;
    let fraction = micros % 1_000_000;
    let mut text = format!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    if fraction != 0 {
        let _ = write!(text, ".{fraction:06}");
    }
    Value::string(text)
}

fn decimal(value: &Value) -> Result<Value, Unfit> {
    match (field(value, "value")?, field(value, "scale")?) {
        (Value::Bytes(unscaled), Value::Int32(scale @ -200_000..=200_000)) if unscaled.len() <= DECIMAL_BYTES_MAX => {
            Ok(Value::Decimal(Arc::new(Decimal::from_unscaled_bytes(unscaled, *scale))))
        }
        _ => Err(MALFORMED),
    }
}

fn bit_string(bytes: &[u8], length: usize) -> Result<Value, Unfit> {
    let is_set = |bit: usize| bytes.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1);
    if (length..8 * bytes.len()).any(is_set) {
        return Err("has more bits than the column");
    }
    Ok(Value::string((0..length).rev().map(|bit| if is_set(bit) { '1' } else { '0' }).collect::<String>()))
}
