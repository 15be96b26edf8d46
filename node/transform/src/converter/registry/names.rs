//! The names that Avro and Protobuf allow.

use std::borrow::Cow;

use super::{Settings, misfit::Misfit};

/// Replaces the characters that a name may not have. Confluent first encodes the name as for a URL, so `$` becomes `_24`.
pub(super) fn scrub(name: &str) -> Cow<'_, str> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let starts_well = name.starts_with(|letter: char| !letter.is_ascii_digit());
    if starts_well && name.chars().all(is_allowed) {
        return Cow::Borrowed(name);
    }
    let mut scrubbed = String::from(if starts_well { "" } else { "x" });
    for byte in name.bytes() {
        match byte {
            _ if byte.is_ascii_alphanumeric() => scrubbed.push(char::from(byte)),
            b'_' | b'-' | b'.' | b'*' | b' ' => scrubbed.push('_'),
            _ => scrubbed += &format!("_{byte:02X}"),
        }
    }
    Cow::Owned(scrubbed)
}

/// Returns the name of a field in a derived schema.
pub(super) fn simple(name: &str, settings: &Settings) -> Result<String, Misfit> {
    match scrub(name) {
        Cow::Owned(_) if !settings.scrubs_names => Err(Misfit::new(format!(
            "the name {name:?} is not allowed; set {}.scrub.invalid.names=true, or rename it",
            settings.converter
        ))),
        name => Ok(name.into_owned()),
    }
}

/// Returns the name of a type, which may have dots.
pub(super) fn qualified(name: &str, settings: &Settings) -> Result<String, Misfit> {
    Ok(name.split('.').map(|part| simple(part, settings)).collect::<Result<Vec<_>, _>>()?.join("."))
}
