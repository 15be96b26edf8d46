//! The plugins that a configuration may name: the connector, and the supported transforms, predicates and converters of
//! Kafka Connect. Both APIs return this list.

use twinfeed_proto::admin::{Plugin, PluginKey};
use twinfeed_transform::PluginKind;

use crate::model::spec_keys::{self, CONNECTOR_CLASSES, KeyDefinition};

/// Returns the class name and kind of every plugin except the connector.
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

pub(super) fn all() -> Vec<Plugin> {
    let keys = spec_keys::all().map(key).collect();
    let connector = Plugin { class: CONNECTOR_CLASSES[0].to_owned(), kind: "source".to_owned(), keys };
    let others = beside_connector().map(|(class, kind)| Plugin { class, kind: kind.to_owned(), keys: Vec::new() });
    std::iter::once(connector).chain(others).collect()
}

fn key(key: &KeyDefinition) -> PluginKey {
    PluginKey {
        name: key.name.to_owned(),
        r#type: key.kind.name().to_owned(),
        required: key.required,
        default_value: key.default.unwrap_or_default().to_owned(),
        documentation: key.doc.to_owned(),
    }
}
