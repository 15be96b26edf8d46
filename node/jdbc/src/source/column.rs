//! The columns of a table, and the schemas that they get.

use std::sync::Arc;

use twinfeed_transform::data::{Logical, Schema, Type};

use super::time::Zone;
use crate::connection::Calendar;

/// The scale that the original gives a `NUMERIC` without one.
const UNBOUNDED_SCALE: i32 = 127;
/// The most digits that always fit into 64 bits.
const INTEGER_DIGITS_MAX: i32 = 18;

/// The type of a column, whatever the database calls it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Boolean,
    /// One of Connect's four integer types.
    Integer(Type),
    Float32,
    Float64,
    /// An amount that arrives as digits, and becomes a float64 only if that has the same digits.
    Money,
    Text,
    Bytes,
    /// The precision is 0 if the column has none.
    Decimal {
        precision: i32,
        scale: i32,
    },
    Date,
    Time,
    /// A local timestamp is in `db.timezone`.
    Timestamp {
        is_local: bool,
    },
    Array(Box<Kind>),
}

impl Kind {
    pub(super) const UNBOUNDED_DECIMAL: Self = Self::Decimal { precision: 0, scale: UNBOUNDED_SCALE };
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The column in a statement.
    pub(super) reference: String,
    /// What to select for it: the reference, or a cast of it.
    pub(super) expression: String,
    /// Whether a value can be so large that the database must check its size before sending it.
    pub(super) is_wide: bool,
    pub(super) is_nullable: bool,
    pub(super) is_auto_increment: bool,
    pub(super) is_unique: bool,
    pub(super) is_in_primary_key: bool,
    /// Why rows could be skipped if they are found by this column.
    pub(super) caveat: Option<String>,
}

impl Column {
    /// Creates a nullable column that is not in any key.
    pub(super) fn new(name: &str, reference: String, kind: Kind) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            expression: reference.clone(),
            reference,
            is_wide: false,
            is_nullable: true,
            is_auto_increment: false,
            is_unique: false,
            is_in_primary_key: false,
            caveat: None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NumericMapping {
    None,
    PrecisionOnly,
    BestFit,
    EagerDouble,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeForm {
    Logical,
    Number,
    Digits,
    Iso,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Granularity {
    pub(super) form: TimeForm,
    pub(super) is_nanos: bool,
}

/// The keys that decide how values appear in records.
#[derive(Debug, Clone)]
pub(super) struct Formats {
    pub(super) numeric: NumericMapping,
    pub(super) granularity: Granularity,
    pub(super) zone: Zone,
    pub(super) calendar: Calendar,
}

impl Formats {
    /// Applies `numeric.mapping`.
    pub(super) fn map(&self, kind: &Kind) -> Kind {
        let (precision, scale) = match kind {
            Kind::Decimal { precision, scale } if self.numeric != NumericMapping::None => (*precision, *scale),
            Kind::Array(element) => return Kind::Array(Box::new(self.map(element))),
            _ => return kind.clone(),
        };
        let is_short = (1..=INTEGER_DIGITS_MAX).contains(&precision);
        match (self.numeric, precision - scale) {
            (NumericMapping::EagerDouble, _) if scale > 0 => Kind::Float64,
            (NumericMapping::BestFit, _) if scale > 0 && is_short => Kind::Float64,
            _ if scale > 0 => kind.clone(),
            (_, ..=2) => Kind::Integer(Type::Int8),
            (_, 3..=4) => Kind::Integer(Type::Int16),
            (_, 5..=9) => Kind::Integer(Type::Int32),
            (_, 10..=INTEGER_DIGITS_MAX) => Kind::Integer(Type::Int64),
            _ => kind.clone(),
        }
    }

    /// Returns the required schema for a kind that [`Self::map`] returned.
    pub(super) fn schema(&self, kind: &Kind) -> Schema {
        match kind {
            Kind::Boolean => Schema::new(Type::Boolean),
            Kind::Integer(width) => Schema::new(*width),
            Kind::Float32 => Schema::new(Type::Float32),
            Kind::Float64 | Kind::Money => Schema::new(Type::Float64),
            Kind::Text => Schema::new(Type::String),
            Kind::Bytes => Schema::new(Type::Bytes),
            Kind::Decimal { precision, scale } => {
                let mut schema = Schema::logical(Logical::Decimal);
                schema.scale = Some(*scale);
                schema.parameters.push(("connect.decimal.precision".into(), precision.to_string().into()));
                schema
            }
            Kind::Date => Schema::logical(Logical::Date),
            Kind::Time => Schema::logical(Logical::Time),
            Kind::Timestamp { .. } => match self.granularity.form {
                TimeForm::Logical => Schema::logical(Logical::Timestamp),
                TimeForm::Number => Schema::new(Type::Int64),
                TimeForm::Digits | TimeForm::Iso => Schema::new(Type::String),
            },
            Kind::Array(element) => {
                let mut schema = Schema::new(Type::Array);
                schema.values = Some(Arc::new(self.schema(element).optional(true)));
                schema
            }
        }
    }
}
