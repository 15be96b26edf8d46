//! SimpleHeaderConverter: writes strings unchanged, and all other values in a JSON-like form.

use std::fmt::Write as _;

use crate::{data::Value, exception::Exception, json::base64, time::print_iso};

/// `Values.convertToString`.
pub(super) fn print(value: &Value) -> Result<String, Exception> {
    let mut text = String::new();
    append(&mut text, value, false)?;
    Ok(text)
}

fn append_string(text: &mut String, value: &str, is_embedded: bool) {
    if is_embedded {
        let _ = write!(text, "\"{value}\"");
    } else {
        text.push_str(value);
    }
}

fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"")
}

fn append_member(text: &mut String, is_first: bool, name: &str, value: &Value) -> Result<(), Exception> {
    text.push_str(if is_first { "" } else { "," });
    append_string(text, &escape(name), true);
    text.push(':');
    append(text, value, true)
}

fn append(text: &mut String, value: &Value, is_embedded: bool) -> Result<(), Exception> {
    match value {
        Value::String(value) if is_embedded => append_string(text, &escape(value), true),
        Value::Bytes(bytes) => append_string(text, &base64(bytes), is_embedded),
        Value::Date(ms) => text.push_str(&print_iso(*ms)),
        Value::Array(values) => {
            text.push('[');
            for (position, value) in values.iter().enumerate() {
                text.push_str(if position == 0 { "" } else { "," });
                append(text, value, true)?;
            }
            text.push(']');
        }
        Value::Map(map) => {
            text.push('{');
            for (position, (name, value)) in map.iter().enumerate() {
                append_member(text, position == 0, name, value)?;
            }
            text.push('}');
        }
        Value::Struct(structure) => {
            text.push('{');
            for (position, (field, value)) in structure.members()?.enumerate() {
                append_member(text, position == 0, &field.name, field.schema.or_default(value, true))?;
            }
            text.push('}');
        }
        other => text.push_str(&other.print()?),
    }
    Ok(())
}
