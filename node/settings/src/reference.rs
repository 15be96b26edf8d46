//! Text generated from the key tables: the node and connector keys in docs/configuration.md, and the effective values
//! with their origin. A test compares that file with `document`, so the two cannot drift apart.

use std::{collections::BTreeSet, fmt::Write};

use twinfeed_config::KeyKind;
use twinfeed_model::{
    classes::{ALL_CLASSES, all_tables},
    connector::Config,
    redaction::redacted_config,
    secret::{HIDDEN, Secret},
};

use super::{
    keys::{KEYS, Key, Shape},
    source::{RawValue, Values},
};

/// Renders the documentation of all keys as Markdown.
pub fn document() -> String {
    let mut text = "\n## Keys of a node\n".to_owned();
    let mut section = "";
    for key in &KEYS {
        let table = key.path.split_once('.').map_or("", |(table, _)| table);
        if table != section {
            section = table;
            write!(text, "\n### `[{table}]`\n").expect("writing to a String cannot fail");
        }
        let default = match key.default {
            "" => String::new(),
            value if key.shape == Shape::List => format!(" Default: `{}`.", listed(value)),
            value => format!(" Default: `{value}`."),
        };
        let path = key.path;
        let variable = key.variable();
        let doc = key.doc;
        let shape = describe(key.shape);
        write!(text, "\n**`{path}`** · {shape} · `{variable}`\n\n{doc}{default}\n")
            .expect("writing to a String cannot fail");
    }
    text.push_str("\n## Keys of a connector\n");
    let mut listed_titles = BTreeSet::new();
    for table in ALL_CLASSES.iter().flat_map(|class| all_tables(class)) {
        let title = table.title;
        // Several classes share some tables.
        if !listed_titles.insert(title) {
            continue;
        }
        write!(text, "\n### {title}\n\n| key | type | default | |\n|---|---|---|---|\n")
            .expect("writing to a String cannot fail");
        text.extend(table.keys.iter().map(row));
    }
    text.push('\n');
    text
}

/// Returns the environment variables of all node keys.
pub fn variables() -> impl Iterator<Item = String> {
    KEYS.iter().map(Key::variable)
}

/// Returns the dotted paths of all node keys.
pub fn paths() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.path)
}

fn row(key: &twinfeed_config::Key) -> String {
    let bounds = match key.kind {
        KeyKind::Number { min, max } => format!(", {min} to {max}"),
        KeyKind::Choice(words) => format!(", one of {}", words.join(", ")),
        KeyKind::Text | KeyKind::List | KeyKind::Password | KeyKind::Flag => String::new(),
    };
    let default = match (key.is_required, key.default) {
        (true, _) => "required".to_owned(),
        (false, Some(value)) => format!("`{value}`"),
        (false, None) => String::new(),
    };
    let name = key.name;
    let kind = key.type_name;
    let doc = key.doc.replace('|', "\\|");
    format!("| `{name}` | {kind}{bounds} | {default} | {doc} |\n")
}

/// Renders the effective values as a configuration file, with the origin of each and with secrets redacted.
pub(super) fn effective(values: &Values) -> String {
    let mut text = String::new();
    let mut section = "";
    for key in &KEYS {
        let (table, name) = key.path.split_once('.').unwrap_or(("", key.path));
        if table != section {
            section = table;
            text.push_str(&format!("\n[{table}]\n"));
        }
        let (raw, origin) = &values[key.path];
        let value = match raw {
            RawValue::Text(text)
                if key.shape == Shape::Secret && !text.is_empty() && !Secret::new(text.as_str()).is_reference() =>
            {
                quote(HIDDEN)
            }
            RawValue::Text(text) => quote(text),
            RawValue::List(items) => {
                format!("[{}]", items.iter().map(|item| quote(item)).collect::<Vec<_>>().join(", "))
            }
            RawValue::Table(table) => {
                let shown = redacted_config(&Config::from(table.clone()));
                let pairs: Vec<String> =
                    shown.iter().map(|(name, value)| format!("{} = {}", quote(name), quote(value))).collect();
                format!("{{ {} }}", pairs.join(", "))
            }
        };
        writeln!(text, "{name} = {value}  # {origin}").expect("writing to a String cannot fail");
    }
    text
}

/// Formats a list default from the key table as TOML.
fn listed(default: &str) -> String {
    let elements = default.trim_matches(['[', ']']).split(", ").filter(|element| !element.is_empty());
    format!("[{}]", elements.map(quote).collect::<Vec<_>>().join(", "))
}

fn describe(shape: Shape) -> String {
    match shape {
        Shape::Text => "text".to_owned(),
        Shape::Name => "name".to_owned(),
        Shape::Address => "host:port".to_owned(),
        Shape::Addresses => "host:port, …".to_owned(),
        Shape::Members => "list of name=host:port".to_owned(),
        Shape::Rules => "list of rules".to_owned(),
        Shape::Secret => "secret".to_owned(),
        Shape::List => "list".to_owned(),
        Shape::Properties => "table".to_owned(),
        Shape::OneOf(words) => format!("one of {}", words.join(", ")),
        Shape::Filter => "log filter".to_owned(),
        Shape::Duration { min, max } => {
            format!("duration, {} to {}", humantime::format_duration(min), humantime::format_duration(max))
        }
        Shape::Bytes { min, max } => format!("size, {} to {}", size(min), size(max)),
        Shape::Count { min, max } => format!("number, {min} to {max}"),
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        _ if bytes.is_multiple_of(1 << 20) => format!("{}MiB", bytes >> 20),
        _ if bytes.is_multiple_of(1 << 10) => format!("{}KiB", bytes >> 10),
        _ => format!("{bytes}B"),
    }
}

/// Quotes text as a TOML basic string.
fn quote(text: &str) -> String {
    let mut quoted = String::from("\"");
    for letter in text.chars() {
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            letter if letter.is_control() => quoted.push_str(&format!("\\u{:04X}", u32::from(letter))),
            letter => quoted.push(letter),
        }
    }
    quoted.push('"');
    quoted
}
