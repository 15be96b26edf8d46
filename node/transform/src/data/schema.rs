//! Connect's schemas, limited to what can occur in a record here: no default values and no documentation.

use std::{fmt, sync::Arc};

use super::Value;
use crate::exception::{Exception, data, schema_builder};

/// A schema type, in the order in which Connect lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Type {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array,
    Map,
    Struct,
}

impl Type {
    pub(crate) const ALL: [Self; 12] = [
        Self::Int8,
        Self::Int16,
        Self::Int32,
        Self::Int64,
        Self::Float32,
        Self::Float64,
        Self::Boolean,
        Self::String,
        Self::Bytes,
        Self::Array,
        Self::Map,
        Self::Struct,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Int8 => "INT8",
            Self::Int16 => "INT16",
            Self::Int32 => "INT32",
            Self::Int64 => "INT64",
            Self::Float32 => "FLOAT32",
            Self::Float64 => "FLOAT64",
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Array => "ARRAY",
            Self::Map => "MAP",
            Self::Struct => "STRUCT",
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Connect's logical types, which are identified by their schema name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Logical {
    Decimal,
    Date,
    Time,
    Timestamp,
}

impl Logical {
    pub(crate) const fn schema_name(self) -> &'static str {
        match self {
            Self::Decimal => "org.apache.kafka.connect.data.Decimal",
            Self::Date => "org.apache.kafka.connect.data.Date",
            Self::Time => "org.apache.kafka.connect.data.Time",
            Self::Timestamp => "org.apache.kafka.connect.data.Timestamp",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: Arc<str>,
    pub(crate) schema: Arc<Schema>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(crate) kind: Type,
    pub(crate) is_optional: bool,
    pub(crate) name: Option<Arc<str>>,
    pub(crate) version: Option<i32>,
    /// The scale of a Decimal, which is the only schema parameter.
    pub(crate) scale: Option<i32>,
    /// The fields of a Struct.
    fields: Vec<Field>,
    /// The key schema of a Map. Connect allows maps and arrays without element schemas.
    pub(crate) keys: Option<Arc<Schema>>,
    /// The value schema of a Map or an Array.
    pub(crate) values: Option<Arc<Schema>>,
}

impl Schema {
    pub(crate) const fn new(kind: Type) -> Self {
        let fields = Vec::new();
        Self { kind, is_optional: false, name: None, version: None, scale: None, fields, keys: None, values: None }
    }

    pub(crate) fn logical(logical: Logical) -> Self {
        let kind = match logical {
            Logical::Decimal => Type::Bytes,
            Logical::Date | Logical::Time => Type::Int32,
            Logical::Timestamp => Type::Int64,
        };
        Self { name: Some(Arc::from(logical.schema_name())), version: Some(1), ..Self::new(kind) }
    }

    pub(crate) fn optional(self, is_optional: bool) -> Self {
        Self { is_optional, ..self }
    }

    /// Copies the name, version and scale of another schema, as transforms do.
    pub(crate) fn named_as(self, other: &Self) -> Self {
        Self { name: other.name.clone(), version: other.version, scale: other.scale, ..self }
    }

    pub(crate) fn as_logical(&self) -> Option<Logical> {
        let name = self.name.as_deref()?;
        let all = [Logical::Decimal, Logical::Date, Logical::Time, Logical::Timestamp];
        all.into_iter().find(|logical| logical.schema_name() == name)
    }

    /// Adds a field to a Struct that is being built.
    pub(crate) fn add(&mut self, name: &Arc<str>, schema: Arc<Self>) -> Result<(), Exception> {
        if name.is_empty() {
            return Err(schema_builder("fieldName cannot be null."));
        }
        if self.fields.iter().any(|field| field.name == *name) {
            return Err(schema_builder(format!("Cannot create field because of field name duplication {name}")));
        }
        self.fields.push(Field { name: Arc::clone(name), schema });
        Ok(())
    }

    pub(crate) fn fields(&self) -> Result<&[Field], Exception> {
        match self.kind {
            Type::Struct => Ok(&self.fields),
            _ => Err(data("Cannot list fields on non-struct type")),
        }
    }

    pub(crate) fn field(&self, name: &str) -> Result<Option<&Field>, Exception> {
        match self.kind {
            Type::Struct => Ok(self.fields.iter().find(|field| *field.name == *name)),
            _ => Err(data("Cannot look up fields on non-struct type")),
        }
    }

    /// Validates a value as Connect does when it is put into a Struct.
    pub(crate) fn check(&self, value: &Value, location: &str) -> Result<(), Exception> {
        if *value == Value::Null {
            return if self.is_optional {
                Ok(())
            } else {
                let kind = self.kind;
                Err(data(format!("Invalid value: null used for required {location}, schema type: {kind}")))
            };
        }
        if !self.expects(value) {
            let name = self.name.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
            let (kind, class) = (self.kind, value.class());
            return Err(data(format!(
                "Invalid Java object for schema{name} with type {kind}: class {class} for {location}"
            )));
        }
        match value {
            Value::Struct(inner) if *inner.schema != *self => Err(data("Struct schemas do not match.")),
            Value::Struct(inner) => inner.check(),
            _ => Ok(()),
        }
    }

    fn expects(&self, value: &Value) -> bool {
        match (self.as_logical(), value) {
            (Some(Logical::Decimal), value) => matches!(value, Value::Decimal(_)),
            (Some(_), value) => matches!(value, Value::Date(_)),
            (None, value) => value.kind() == Some(self.kind),
        }
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "Schema{{{name}:{}}}", self.kind),
            None => write!(f, "Schema{{{}}}", self.kind),
        }
    }
}
