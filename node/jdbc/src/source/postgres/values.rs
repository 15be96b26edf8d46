//! PostgreSQL's types: how each is selected, and the binary form in which it arrives.

use std::error::Error;

use tokio_postgres::{
    Row,
    types::{FromSql, Kind as Structure, Type},
};
use twinfeed_transform::data::Type as Width;

use crate::source::{
    column::{Column, Kind},
    convert::Cell,
    time::{DAY, INFINITE, SECOND},
};

/// The days from 1970 to 2000, from which PostgreSQL counts.
const EPOCH_DAYS: i64 = 10_957;
/// What a type modifier holds in addition to a length or precision.
const MODIFIER_BASE: i32 = 4;
/// The longest `varchar` whose values need no check of their size.
const NARROW_CHARS_MAX: i32 = 1024;

/// Returns a column of a type, and the type in which its values will arrive.
pub(super) fn column(name: &str, reference: String, declared: &Type, modifier: i32) -> (Column, u32) {
    let element = match declared.kind() {
        Structure::Array(element) if ![Type::INT2_VECTOR, Type::OID_VECTOR].contains(declared) => Some(base(element)),
        _ => None,
    };
    let (kind, casts) = representation(element.unwrap_or(declared), modifier);
    let mut column = Column::new(name, reference, kind);
    let suffix = if element.is_some() { "[]" } else { "" };
    let cast = |to: &Type| format!("::pg_catalog.{}{suffix}", to.name());
    column.expression = match (element, casts) {
        (Some(_), Some(casts)) => casts.iter().fold(column.reference.clone(), |text, to| text + &cast(to)),
        (Some(_), None) => column.reference.clone() + &cast(&Type::TEXT),
        (None, Some([only])) if only == declared => column.reference.clone(),
        (None, Some(casts)) => casts.iter().fold(column.reference.clone(), |text, to| text + &cast(to)),
        // A cast to text is not always the type's own notation: it adds a mask to an address.
        (None, None) => {
            format!("CASE WHEN pg_catalog.num_nulls({0}) = 0 THEN pg_catalog.format('%s', {0}) END", column.reference)
        }
    };
    let is_short = [Type::VARCHAR, Type::BPCHAR].contains(declared) && (0..=NARROW_CHARS_MAX).contains(&modifier);
    column.is_wide = element.is_some()
        || matches!(column.kind, Kind::Text | Kind::Bytes if !is_short && *declared != Type::UUID)
        || column.kind == Kind::UNBOUNDED_DECIMAL;
    if element.is_some() {
        column.kind = Kind::Array(Box::new(column.kind));
    }
    (column, casts.and_then(<[Type]>::last).unwrap_or(&Type::TEXT).oid())
}

/// Returns the type of a result's values, or of their elements.
pub(super) fn wire_type(of: &Type) -> u32 {
    if let Structure::Array(element) = of.kind() { element.oid() } else { of.oid() }
}

fn base(of: &Type) -> &Type {
    if let Structure::Domain(inner) = of.kind() { base(inner) } else { of }
}

/// Returns the kind of a type and the casts that lead to a form that [`decode`] reads, or none for the type's own notation.
fn representation(of: &Type, modifier: i32) -> (Kind, Option<&'static [Type]>) {
    let (kind, casts): (Kind, &'static [Type]) = match *of {
        Type::BOOL => (Kind::Boolean, const { &[Type::BOOL] }),
        Type::BIT if modifier == 1 => (Kind::Boolean, const { &[Type::INT4] }),
        Type::INT2 => (Kind::Integer(Width::Int16), const { &[Type::INT2] }),
        Type::INT4 => (Kind::Integer(Width::Int32), const { &[Type::INT4] }),
        Type::INT8 | Type::OID => (Kind::Integer(Width::Int64), const { &[Type::INT8] }),
        Type::FLOAT4 => (Kind::Float32, const { &[Type::FLOAT4] }),
        Type::FLOAT8 => (Kind::Float64, const { &[Type::FLOAT8] }),
        Type::MONEY => (Kind::Money, const { &[Type::NUMERIC, Type::TEXT] }),
        Type::NUMERIC => (numeric(modifier), const { &[Type::TEXT] }),
        Type::BYTEA => (Kind::Bytes, const { &[Type::BYTEA] }),
        Type::DATE => (Kind::Date, const { &[Type::DATE] }),
        Type::TIME => (Kind::Time, const { &[Type::TIME] }),
        Type::TIMETZ => (Kind::Time, const { &[Type::TIMETZ] }),
        Type::TIMESTAMP => (Kind::Timestamp { is_local: true }, const { &[Type::TIMESTAMP] }),
        Type::TIMESTAMPTZ => (Kind::Timestamp { is_local: false }, const { &[Type::TIMESTAMPTZ] }),
        // A cast to text would remove the padding.
        Type::BPCHAR => (Kind::Text, const { &[Type::BPCHAR] }),
        Type::TEXT | Type::VARCHAR | Type::JSON | Type::JSONB | Type::UUID => (Kind::Text, const { &[Type::TEXT] }),
        _ => return (Kind::Text, None),
    };
    (kind, Some(casts))
}

fn numeric(modifier: i32) -> Kind {
    if modifier < MODIFIER_BASE {
        return Kind::UNBOUNDED_DECIMAL;
    }
    // The scale is a signed number of 11 bits.
    let bits = modifier - MODIFIER_BASE;
    Kind::Decimal { precision: bits >> 16, scale: ((bits & 0x7ff) ^ 0x400) - 0x400 }
}

impl<'a> FromSql<'a> for Cell<'a> {
    fn from_sql(of: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        decode(of, raw).ok_or_else(|| "malformed value".into())
    }

    fn from_sql_null(_: &Type) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Cell::Null)
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

pub(super) fn cell(row: &Row, position: usize) -> Cell<'_> {
    row.try_get(position).unwrap_or_else(|_| Cell::Invalid("was sent in an unknown form", String::new()))
}

fn decode<'a>(of: &Type, raw: &'a [u8]) -> Option<Cell<'a>> {
    let long = || raw.first_chunk().copied().map(i64::from_be_bytes);
    let int = || raw.last_chunk().copied().map(i32::from_be_bytes);
    Some(match *of {
        Type::TEXT | Type::BPCHAR | Type::BYTEA => Cell::Bytes(raw),
        Type::BOOL => Cell::Integer((*raw.first()?).into()),
        Type::INT2 => Cell::Integer(i16::from_be_bytes(*raw.first_chunk()?).into()),
        Type::INT4 => Cell::Integer(int()?.into()),
        Type::OID => Cell::Integer((int()? as u32).into()),
        Type::INT8 => Cell::Integer(long()?),
        Type::NUMERIC => Cell::Integer(whole_numeric(raw)?),
        Type::FLOAT4 => Cell::Float(f32::from_bits(int()? as u32).into()),
        Type::FLOAT8 => Cell::Float(f64::from_bits(long()? as u64)),
        Type::DATE => match int()? {
            i32::MIN => Cell::Invalid("is infinite", "-infinity".to_owned()),
            i32::MAX => Cell::Invalid("is infinite", "infinity".to_owned()),
            days => Cell::Date(i64::from(days) + EPOCH_DAYS),
        },
        Type::TIME => Cell::Time { time: long()?, is_local: true },
        // The zone is in seconds west of Greenwich.
        Type::TIMETZ => Cell::Time { time: long()? + i64::from(int()?) * SECOND, is_local: false },
        Type::TIMESTAMP | Type::TIMESTAMPTZ => {
            let time = long()?;
            let time = if INFINITE.contains(&time) { time } else { time.saturating_add(EPOCH_DAYS * DAY) };
            Cell::Timestamp { time, is_local: *of == Type::TIMESTAMP }
        }
        _ if !matches!(of.kind(), Structure::Array(_)) => return None,
        _ if i32::from_be_bytes(*raw.first_chunk()?) > 1 => {
            Cell::Invalid("is an array with several dimensions; cast it to text in a query", String::new())
        }
        _ => Cell::Array(Vec::from_sql(of, raw).ok()?),
    })
}

/// Reads an id: a number of digits, the power of the first, a sign and a scale, then digits to the base 10,000.
fn whole_numeric(raw: &[u8]) -> Option<i64> {
    let word = |position: usize| raw.get(2 * position..)?.first_chunk().copied().map(i16::from_be_bytes);
    let sign = match word(2)? {
        0 => 1,
        0x4000 => -1,
        _ => return None,
    };
    (0..=word(1)?).try_fold(0_i64, |number, position| {
        number.checked_mul(10_000)?.checked_add(sign * i64::from(word(4 + position as usize).unwrap_or_default()))
    })
}
