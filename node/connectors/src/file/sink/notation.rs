//! The line that the sink writes for a value.

use std::fmt::Write as _;

use twinfeed_transform::{Exception, data::Value};

/// Appends a value and LF, or nothing if it fails. A byte array is written as it is, and anything else as Java prints it.
pub(super) fn write_line(value: &Value, lines: &mut Vec<u8>) -> Result<(), Exception> {
    match value {
        Value::Bytes(bytes) => lines.extend_from_slice(bytes),
        Value::String(text) => lines.extend_from_slice(text.as_bytes()),
        _ => lines.extend_from_slice(print(value)?.as_bytes()),
    }
    lines.push(b'\n');
    Ok(())
}

/// Extends [`Value::print`] to values that contain byte arrays, for which Java prints an address.
fn print(value: &Value) -> Result<String, Exception> {
    let join = |items: Result<Vec<String>, Exception>, separator| items.map(|items| items.join(separator));
    value.print().or_else(|error| match value {
        Value::Bytes(bytes) => Ok(bytes.iter().fold("0x".to_owned(), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        })),
        Value::Array(items) => Ok(format!("[{}]", join(items.iter().map(print).collect(), ", ")?)),
        Value::Map(map) => {
            let entries = map.iter().map(|(key, value)| Ok(format!("{key}={}", print(value)?)));
            Ok(format!("{{{}}}", join(entries.collect(), ", ")?))
        }
        Value::Struct(structure) => {
            let present = structure.members()?.filter(|(_, value)| **value != Value::Null);
            let members = present.map(|(field, value)| Ok(format!("{}={}", field.name, print(value)?)));
            Ok(format!("Struct{{{}}}", join(members.collect(), ",")?))
        }
        _ => Err(error),
    })
}
