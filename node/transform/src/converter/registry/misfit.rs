//! The error for a value that does not fit its schema. It names the field and never quotes a value.

use std::fmt::{Display, Write as _};

use crate::{
    data::Value,
    exception::{Exception, serialization},
};

/// Limit on the nesting of schemas and values, which are processed recursively.
pub(super) const DEPTH_MAX: usize = 100;
/// The name of an unknown field comes from the message.
const NAME_CHARS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Misfit {
    /// From the innermost field outwards.
    path: Vec<String>,
    why: String,
}

impl Misfit {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { path: Vec::new(), why: why.into() }
    }

    pub(super) fn expected(what: impl Display, found: &Value) -> Self {
        let found = match found {
            Value::Null => "null",
            Value::Boolean(_) => "a boolean",
            Value::String(_) => "a string",
            Value::Bytes(_) => "bytes",
            Value::Date(_) => "a time",
            Value::Array(_) => "an array",
            Value::Map(_) | Value::Struct(_) => "an object",
            _ => "a number",
        };
        Self::new(format!("expected {what}, found {found} that does not fit"))
    }

    pub(super) fn too_deep() -> Self {
        Self::new(format!("it is nested more than {DEPTH_MAX} levels"))
    }

    /// Adds the name or index under which the value lies in its parent.
    pub(super) fn at(mut self, name: impl Display) -> Self {
        self.path.push(name.to_string().escape_debug().take(NAME_CHARS_MAX).collect());
        self
    }

    pub(super) fn exception(&self, schema: impl Display) -> Exception {
        let mut place = if self.path.is_empty() { "The record" } else { "Field " }.to_owned();
        for name in self.path.iter().rev() {
            let _ = write!(place, "/{name}");
        }
        serialization(format!("{place} does not fit {schema}: {}", self.why))
    }
}
