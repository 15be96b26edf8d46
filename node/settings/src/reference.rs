//! Text generated from the key tables: the node and connector keys in docs/configuration.md, and the effective values
//! with their origin. A test compares that file with `document`, so the two cannot drift apart.

use std::{collections::BTreeSet, fmt::Write};

use twinfeed_config::KeyKind;
use twinfeed_model::{
    classes::{ALL_CLASSES, WEBSOCKET_CLASS, all_tables},
    connector::Config,
    redaction::redacted_config,
    secret::{HIDDEN, Secret},
};

use super::{
    keys::{KEYS, Key, Shape},
    source::{RawValue, Values},
};

/// The sections of the keys of a WebSocket connector, each with the beginnings of its keys. A beginning does not repeat `twinfeed.`
/// or `websocket.`.
const FEED_TASKS: [(&str, &str); 13] = [
    ("Naming a feed and its topic", "name connector. url kafka.topic"),
    ("Connecting", ""),
    ("Logging in", "auth. oauth2. headers tls."),
    ("Subscribing", "subscri outgoing. messages.per.second"),
    ("Recording many symbols", "symbol gap.numbers."),
    ("Keeping a connection alive, and noticing a dead feed", "ping. pong. reply. idle. ignore. behind."),
    ("Reconnecting and resuming", "reconnect. renew. close. age. cursor."),
    ("Decoding, splitting and filtering messages", "payload. permessage. split channel. filter. value. errors."),
    ("Merging the subscriptions", "redundancy secondary. dedup."),
    ("Keeping order books", "snapshot."),
    ("Reporting and filling gaps", "gap. backfill."),
    ("Staying within a venue's limits", "host."),
    ("Writing to Kafka", "topic. partition timestamp. commit. buffer. spill. writer tasks."),
];

/// Returns the title of a key's section. The longest beginning decides.
fn task_of(key: &str) -> &'static str {
    let name = key.trim_start_matches("twinfeed.").trim_start_matches("websocket.");
    let beginnings = FEED_TASKS.iter().flat_map(|(title, all)| all.split(' ').map(move |it| (it, *title)));
    beginnings.filter(|(it, _)| name.starts_with(it)).max_by_key(|(it, _)| it.len()).map_or("", |(_, title)| title)
}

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
    let mut add_table = |title: &str, keys: Vec<&twinfeed_config::Key>| {
        write!(text, "\n### {title}\n\n| key | type | default | |\n|---|---|---|---|\n")
            .expect("writing to a String cannot fail");
        text.extend(keys.into_iter().map(row));
    };
    for (title, _) in FEED_TASKS {
        add_table(title, WEBSOCKET_CLASS.keys().filter(|key| task_of(key.name) == title).collect());
    }
    // Several classes share some tables.
    let mut listed_titles = BTreeSet::new();
    let tables = ALL_CLASSES.iter().filter(|class| class.runs_as_tasks()).flat_map(|class| all_tables(class));
    for table in tables.filter(|table| listed_titles.insert(table.title)) {
        add_table(table.title, table.keys.iter().collect());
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
