//! Reads a value as the scalar that a schema asks for. Feeds write numbers and times as strings, so those are parsed.
//! Only a conversion to a floating-point number may round.

use std::borrow::Cow;

use jiff::{Timestamp, civil};

use super::misfit::Misfit;
use crate::{
    data::{Decimal, Value},
    json::from_base64,
};

pub(super) const NS_PER_MS: i128 = 1_000_000;
pub(super) const NS_PER_DAY: i128 = 86_400_000 * NS_PER_MS;
/// The time to convert a decimal to or from binary grows with the square of its size.
pub(super) const DIGITS_MAX: usize = 2_000;

/// What a time is counted from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeKind {
    Date,
    OfDay,
    Instant,
    /// A date and time without a zone.
    Local,
}

pub(super) fn decimal(value: &Value) -> Option<Decimal> {
    match value {
        Value::Decimal(decimal) => Some(Decimal::clone(decimal)),
        Value::String(text) => Decimal::parse(text).ok(),
        Value::Float32(number) => Decimal::parse(&format!("{number:e}")).ok(),
        Value::Float64(number) => Decimal::parse(&format!("{number:e}")).ok(),
        other => other.as_integer().map(Decimal::from),
    }
}

/// Returns the decimal with exactly this scale.
pub(super) fn scaled(value: &Value, precision: usize, scale: i32) -> Result<Decimal, Misfit> {
    let fitting = decimal(value).and_then(|decimal| decimal.with_scale(scale, precision.min(DIGITS_MAX)));
    fitting.ok_or_else(|| Misfit::expected(format_args!("decimal({precision},{scale})"), value))
}

pub(super) fn decimal_of(bytes: &[u8], scale: i32) -> Result<Value, Misfit> {
    let decimal = (bytes.len() <= DIGITS_MAX).then(|| Decimal::from_unscaled_bytes(bytes, scale));
    let decimal = decimal.filter(Decimal::has_usable_scale).ok_or_else(|| Misfit::new("the decimal is too large"))?;
    Ok(Value::Decimal(decimal.into()))
}

pub(super) fn integer<T: TryFrom<i128>>(value: &Value) -> Option<T> {
    let number = match value.as_integer() {
        Some(number) => i128::from(number),
        None => decimal(value)?.with_scale(0, 20)?.to_string().parse().ok()?,
    };
    number.try_into().ok()
}

pub(super) fn double(value: &Value) -> Option<f64> {
    match value {
        Value::Float64(number) => Some(*number),
        Value::Float32(number) => Some(f64::from(*number)),
        Value::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => text.parse().ok(),
        other => Some(decimal(other)?.to_float::<f64>()).filter(|number| number.is_finite()),
    }
}

pub(super) fn float(value: &Value) -> Option<f32> {
    let wide = double(value)?;
    Some(wide as f32).filter(|narrow| narrow.is_finite() == wide.is_finite())
}

/// A string is read as Base64.
pub(super) fn bytes(value: &Value) -> Option<Cow<'_, [u8]>> {
    match value {
        Value::Bytes(bytes) => Some(Cow::Borrowed(bytes)),
        Value::String(text) => from_base64(text).map(Cow::Owned),
        _ => None,
    }
}

/// Returns a Connect date or an ISO 8601 string in nanoseconds since 1970 or since midnight.
pub(super) fn nanoseconds(value: &Value, kind: TimeKind) -> Option<i128> {
    let since_1970 = |time: civil::DateTime| time.duration_since(civil::date(1970, 1, 1).into()).as_nanos();
    match (value, kind) {
        (Value::Date(ms), _) => Some(i128::from(*ms) * NS_PER_MS),
        (Value::String(text), TimeKind::Instant) => text.parse::<Timestamp>().ok().map(Timestamp::as_nanosecond),
        (Value::String(text), TimeKind::Local | TimeKind::Date) => text.parse().ok().map(since_1970),
        (Value::String(text), TimeKind::OfDay) => {
            text.parse::<civil::Time>().ok().map(|time| time.duration_since(civil::Time::midnight()).as_nanos())
        }
        _ => None,
    }
}
