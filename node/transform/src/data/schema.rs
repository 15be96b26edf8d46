//! Connect's schemas, limited to what can occur in a record here: no default values and no documentation.

use std::{fmt, sync::Arc};

use super::Value;
use crate::exception::{Exception, data, schema_builder};

/// A schema type, in the order in which Connect lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Type {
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

    pub const fn name(self) -> &'static str {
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
pub enum Logical {
    Decimal,
    Date,
    Time,
    Timestamp,
}

impl Logical {
    pub const fn schema_name(self) -> &'static str {
        match self {
            Self::Decimal => "org.apache.kafka.connect.data.Decimal",
            Self::Date => "org.apache.kafka.connect.data.Date",
            Self::Time => "org.apache.kafka.connect.data.Time",
            Self::Timestamp => "org.apache.kafka.connect.data.Timestamp",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    pub name: Arc<str>,
    pub schema: Arc<Schema>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    pub kind: Type,
    pub is_optional: bool,
    pub name: Option<Arc<str>>,
    pub version: Option<i32>,
    /// The scale of a Decimal, which Connect keeps as the first parameter.
    pub scale: Option<i32>,
    /// The other parameters, in order.
    pub parameters: Vec<(Arc<str>, Arc<str>)>,
    pub default: Option<Value>,
    pub doc: Option<Arc<str>>,
    /// The fields of a Struct.
    fields: Vec<Field>,
    /// The key schema of a Map. Connect allows maps and arrays without element schemas.
    pub keys: Option<Arc<Schema>>,
    /// The value schema of a Map or an Array.
    pub values: Option<Arc<Schema>>,
}

impl Schema {
    pub const fn new(kind: Type) -> Self {
        Self {
            kind,
            is_optional: false,
            name: None,
            version: None,
            scale: None,
            parameters: Vec::new(),
            default: None,
            doc: None,
            fields: Vec::new(),
            keys: None,
            values: None,
        }
    }

    pub fn logical(logical: Logical) -> Self {
        let kind = match logical {
            Logical::Decimal => Type::Bytes,
            Logical::Date | Logical::Time => Type::Int32,
            Logical::Timestamp => Type::Int64,
        };
        Self { name: Some(Arc::from(logical.schema_name())), version: Some(1), ..Self::new(kind) }
    }

    pub fn optional(self, is_optional: bool) -> Self {
        Self { is_optional, ..self }
    }

    /// Copies the name, version and scale of another schema, as transforms do.
    pub fn named_as(self, other: &Self) -> Self {
        Self { name: other.name.clone(), version: other.version, scale: other.scale, ..self }
    }

    pub fn as_logical(&self) -> Option<Logical> {
        let name = self.name.as_deref()?;
        let all = [Logical::Decimal, Logical::Date, Logical::Time, Logical::Timestamp];
        all.into_iter().find(|logical| logical.schema_name() == name)
    }

    /// Adds a field to a Struct that is being built.
    pub fn add(&mut self, name: &Arc<str>, schema: Arc<Self>) -> Result<(), Exception> {
        if name.is_empty() {
            return Err(schema_builder("fieldName cannot be null."));
        }
        if self.fields.iter().any(|field| field.name == *name) {
            return Err(schema_builder(format!("Cannot create field because of field name duplication {name}")));
        }
        self.fields.push(Field { name: Arc::clone(name), schema });
        Ok(())
    }

    pub fn fields(&self) -> Result<&[Field], Exception> {
        match self.kind {
            Type::Struct => Ok(&self.fields),
            _ => Err(data("Cannot list fields on non-struct type")),
        }
    }

    pub fn field(&self, name: &str) -> Result<Option<&Field>, Exception> {
        match self.kind {
            Type::Struct => Ok(self.fields.iter().find(|field| *field.name == *name)),
            _ => Err(data("Cannot look up fields on non-struct type")),
        }
    }

    /// Validates a value as Connect does when it is put into a Struct.
    pub fn check(&self, value: &Value, location: &str) -> Result<(), Exception> {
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
