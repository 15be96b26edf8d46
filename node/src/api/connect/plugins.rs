//! `/connector-plugins`: the available plugins, their keys, and configuration validation.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use serde::Serialize;
use serde_json::json;
use twinfeed_config::{Key, KeyKind, KeyTable};
use twinfeed_connectors::ConnectorClass;
use twinfeed_model::{
    classes::{ALL_CLASSES, TWINFEED_GROUP, all_keys, all_tables, connector_class, find_class},
    connector::Config,
    foreign_keys::foreign_key,
    redaction::echoed_config,
    spec::FieldError,
    spec_keys::CONNECTOR_CLASS,
};
use twinfeed_transform::PluginKind;

use super::{
    KAFKA_VERSION, RestCall, RestResult, VERSION,
    body::{self, RawConfigValues},
    error::{RestError, line},
    framework::{FRAMEWORK_FORM, FormField, GROUPS},
    ok,
    validation::worded,
};
use crate::{
    admin::{Error, check_size},
    api::plugins::{beside_connector, connector_type},
};

const ALIAS_SUFFIX: &str = "Connector";

/// `ConfigKeyInfo`.
#[derive(Debug, Clone, Serialize)]
struct Definition {
    name: String,
    #[serde(rename = "type")]
    kind: &'static str,
    required: bool,
    default_value: Option<&'static str>,
    importance: &'static str,
    documentation: String,
    group: Option<&'static str>,
    order_in_group: i32,
    /// The name of `order_in_group` until Kafka 4.1. UIs still read it.
    order: i32,
    width: &'static str,
    display_name: String,
    dependents: [&'static str; 0],
    #[serde(skip)]
    choices: &'static [&'static str],
}

#[derive(Debug, Serialize)]
struct Plugin {
    class: String,
    #[serde(rename = "type")]
    kind: &'static str,
    version: &'static str,
}

/// Lists the connector classes and, with `connectorsOnly=false`, all other plugins.
pub(super) fn list(query: &[(String, String)]) -> Response {
    let mut plugins: Vec<Plugin> = ALL_CLASSES
        .iter()
        .map(|class| Plugin { class: class.name().to_owned(), kind: connector_type(class), version: VERSION })
        .collect();
    if query.iter().any(|(key, value)| key == "connectorsOnly" && value == "false") {
        plugins.extend(beside_connector().map(|(class, kind)| Plugin { class, kind, version: KAFKA_VERSION }));
    }
    ok(&plugins)
}

/// The keys of one connector class.
pub(super) fn config(plugin: &str) -> RestResult {
    let class = find_class(plugin).ok_or_else(|| RestError::not_found(format!("Unknown plugin {plugin}.")))?;
    Ok(ok(&class_definitions(class.tables.iter())))
}

impl RestCall<'_> {
    /// Returns `ConfigInfos`: every key with its value and errors. Changes nothing.
    pub(super) async fn validate(&self, plugin: &str, body: &str) -> RestResult {
        let config = body::config(&body::parse::<RawConfigValues>(body)?)?;
        let name = config.get("name").map(|name| name.trim()).unwrap_or_default();
        check_size(name, &config)?;
        let Some(class) = config.get(CONNECTOR_CLASS) else {
            return Err(RestError::bad_request("Connector config contains no connector type"));
        };
        // Compare as Connect does: full names or aliases, with or without the `Connector` suffix.
        let bare =
            |name: &str| name.strip_suffix(ALIAS_SUFFIX).filter(|rest| !rest.is_empty()).unwrap_or(name).to_owned();
        if !bare(class).ends_with(&bare(plugin)) {
            let text = format!("Included connector type {class} does not match request type {plugin}");
            return Err(RestError::bad_request(text));
        }
        let mut errors = match self.admin.validate(name, &config).await {
            Ok(_) => Vec::new(),
            Err(Error::Invalid { fields, .. }) => worded(name, &config, fields),
            Err(error) => return Err(error.into()),
        };
        if let Some(unknown) = errors.iter().find(|error| error.key == CONNECTOR_CLASS) {
            return Err(RestError::bad_request(&unknown.message));
        }
        if let Some(unnamed) = errors.iter_mut().find(|error| error.key == "name" && !config.contains_key("name")) {
            unnamed.message = "Missing required configuration \"name\" which has no default value.".to_owned();
        }
        Ok(ok(&infos(&config, &errors)))
    }
}

fn infos(config: &Config, errors: &[FieldError]) -> serde_json::Value {
    let shown = echoed_config(config);
    let class = connector_class(config);
    let mut definitions: Vec<Definition> =
        FRAMEWORK_FORM.iter().map(|field| framework_definition(field, class)).collect();
    definitions.extend(class_definitions(all_tables(class)));
    // An invalid key that is in no table, such as a transform's, is listed too.
    let known: BTreeSet<String> = definitions.iter().map(|definition| definition.name.clone()).collect();
    let mut lines: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for error in errors {
        lines.entry(&error.key).or_default().push(line(error));
    }
    definitions.extend(lines.keys().copied().filter(|key| !known.contains(*key)).map(unknown_key));
    let configs = definitions.iter().map(|definition| {
        let name = &definition.name;
        let value = shown.get(name).map(String::as_str).or(definition.default_value);
        let errors = lines.get(name.as_str()).map(Vec::as_slice).unwrap_or_default();
        json!({
            "definition": definition,
            "value": {
                "name": name, "value": value, "recommended_values": recommended(definition), "errors": errors, "visible": true,
            },
        })
    });
    let groups: Vec<&str> = GROUPS.into_iter().chain([TWINFEED_GROUP]).collect();
    json!({
        "name": class.name(),
        "error_count": errors.len(),
        "groups": groups,
        "configs": configs.collect::<Vec<_>>(),
    })
}

fn recommended(definition: &Definition) -> Vec<String> {
    let of_kind = |wanted: PluginKind| {
        twinfeed_transform::plugins().filter(move |(_, kind)| *kind == wanted).map(|(class, _)| class).collect()
    };
    match definition.name.as_str() {
        "key.converter" | "value.converter" => of_kind(PluginKind::Converter),
        "header.converter" => of_kind(PluginKind::HeaderConverter),
        _ => definition.choices.iter().map(|choice| (*choice).to_owned()).collect(),
    }
}

/// Returns the definition of a key that has no place in a form.
fn definition(key: &Key) -> Definition {
    Definition {
        name: key.name.to_owned(),
        kind: key.type_name,
        required: key.is_required,
        default_value: key.default,
        importance: key.importance.name(),
        documentation: key.doc.to_owned(),
        group: None,
        order_in_group: -1,
        order: -1,
        width: "NONE",
        display_name: key.name.to_owned(),
        dependents: [],
        choices: key.choices(),
    }
}

/// Returns the definition of a framework key, with the documentation of its effect on this class.
fn framework_definition(field: &FormField, class: &ConnectorClass) -> Definition {
    let key = &field.key;
    let documentation = match (all_keys(class).find(|own| own.name == key.name), foreign_key(key.name)) {
        (Some(own), _) => own.doc.to_owned(),
        (None, Some(foreign)) => format!("It {}.", foreign.why),
        (None, None) => key.doc.to_owned(),
    };
    // The converters in the form are the defaults of a stream.
    let has_other_default = class.runs_as_tasks() && matches!(key.name, "key.converter" | "value.converter");
    Definition {
        default_value: key.default.filter(|_| !has_other_default),
        documentation,
        group: Some(field.group),
        order_in_group: field.order,
        order: field.order,
        width: field.width,
        display_name: field.display_name.to_owned(),
        ..definition(key)
    }
}

/// Returns the definitions of the keys in `tables` that the framework's form lacks. Keys in a group are numbered from 1.
fn class_definitions(tables: impl Iterator<Item = &'static KeyTable>) -> Vec<Definition> {
    let mut definitions = Vec::new();
    let mut order = 0;
    for table in tables {
        for key in table.keys.iter().filter(|key| FRAMEWORK_FORM.iter().all(|field| field.key.name != key.name)) {
            if table.group.is_some() {
                order += 1;
                definitions.push(Definition { group: table.group, order_in_group: order, order, ..definition(key) });
            } else {
                definitions.push(definition(key));
            }
        }
    }
    definitions
}

fn unknown_key(name: &str) -> Definition {
    Definition {
        name: name.to_owned(),
        display_name: name.to_owned(),
        ..definition(&Key::new("", KeyKind::Text, "").low())
    }
}
