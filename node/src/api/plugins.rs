//! The classes, transforms, predicates and converters of Kafka Connect that a configuration may name. Both APIs list them.

use twinfeed_connectors::{Class, Direction, Key, KeyKind};
use twinfeed_transform::PluginKind;

/// Returns Connect's type of a class. `None` is the WebSocket source.
pub(super) fn connector_type(class: Option<&Class>) -> &'static str {
    if class.is_some_and(|class| class.direction == Direction::Sink) { "sink" } else { "source" }
}

/// Returns Kafka's name for the type of a key.
pub(super) fn key_type(key: &Key) -> &'static str {
    match key.kind {
        KeyKind::Text | KeyKind::Choice(_) => "STRING",
        KeyKind::Password => "PASSWORD",
        KeyKind::List => "LIST",
        KeyKind::Flag => "BOOLEAN",
        KeyKind::Number { max, .. } if i32::try_from(max).is_ok() => "INT",
        KeyKind::Number { .. } => "LONG",
    }
}

/// Returns the class name and kind of every plugin except the connectors.
pub(super) fn beside_connector() -> impl Iterator<Item = (String, &'static str)> {
    twinfeed_transform::plugins().map(|(class, kind)| (class, kind_name(kind)))
}

fn kind_name(kind: PluginKind) -> &'static str {
    match kind {
        PluginKind::Transformation => "transformation",
        PluginKind::Predicate => "predicate",
        PluginKind::Converter => "converter",
        PluginKind::HeaderConverter => "header_converter",
    }
}
