//! The fields of a Struct or the members of a JSON object, as an encoder takes them one by one.

use std::borrow::Cow;

use super::{Settings, misfit::Misfit, names};
use crate::data::Value;

/// The members that have not been taken yet.
pub(super) struct Members<'a>(Vec<(Cow<'a, str>, &'a Value)>);

impl<'a> Members<'a> {
    pub(super) fn of(value: &'a Value, settings: &Settings) -> Option<Self> {
        let name = |name: &'a str| if settings.scrubs_names { names::scrub(name) } else { Cow::Borrowed(name) };
        let mut members: Vec<_> = match value {
            Value::Map(map) => map.iter().map(|(key, value)| (name(key), value)).collect(),
            Value::Struct(inner) => {
                let members = inner.members().ok()?;
                members
                    .map(|(it, value)| (name(&it.name), it.schema.or_default(value, settings.uses_defaults)))
                    .collect()
            }
            _ => return None,
        };
        // They are usually taken in order, and removed from the end.
        members.reverse();
        Some(Self(members))
    }

    pub(super) fn take(&mut self, name: &str) -> Option<&'a Value> {
        let position = self.0.iter().rposition(|(known, _)| known == name)?;
        Some(self.0.remove(position).1)
    }

    /// Fails if a value is left that would be lost.
    pub(super) fn finish(self, settings: &Settings) -> Result<(), Misfit> {
        match self.0.iter().rfind(|(_, value)| **value != Value::Null).filter(|_| !settings.ignores_unknown_fields) {
            None => Ok(()),
            Some((name, _)) => {
                let key = format!("{}.twinfeed.unknown.fields", settings.converter);
                Err(Misfit::new(format!("the schema has no such field ({key}=ignore leaves it out)")).at(name))
            }
        }
    }
}
