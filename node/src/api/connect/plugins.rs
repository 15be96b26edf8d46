//! `/connector-plugins`: the available plugins, their keys, and configuration validation.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use serde::Serialize;
use serde_json::json;
use twinfeed_connectors::{Class, Key, KeyKind};
use twinfeed_transform::PluginKind;

use super::{
    KAFKA_VERSION, RestCall, RestResult, VERSION,
    body::{self, RawConfigValues},
    error::{RestError, line},
    framework::{FRAMEWORK_KEYS, FrameworkKey, GROUPS},
    ok,
    validation::worded,
};
use crate::{
    admin::{Error, check_size},
    api::plugins::{beside_connector, connector_type, key_type},
    model::{
        classes::{CLASSES, class_named, class_of, keys_of},
        connector::Config,
        foreign_keys::foreign_key,
        redaction::echoed_config,
        spec::FieldError,
        spec_keys::{
            self as keys, CONNECTOR_CLASS, CONNECTOR_CLASSES, CONNECTOR_KEYS, Importance, KeyDefinition, KeyType,
        },
    },
};

/// Group of the keys that Connect does not know.
const OWN_GROUP: &str = "Twinfeed";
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
    let mut plugins = vec![Plugin { class: CONNECTOR_CLASSES[0].to_owned(), kind: "source", version: VERSION }];
    let of_class =
        |class: &Class| Plugin { class: class.name().to_owned(), kind: connector_type(Some(class)), version: VERSION };
    plugins.extend(CLASSES.map(of_class));
    if query.iter().any(|(key, value)| key == "connectorsOnly" && value == "false") {
        plugins.extend(beside_connector().map(|(class, kind)| Plugin { class, kind, version: KAFKA_VERSION }));
    }
    ok(&plugins)
}

/// The keys of one connector class.
pub(super) fn config(plugin: &str) -> RestResult {
    match class_named(plugin) {
        Some(class) => Ok(ok(&class.keys().map(of_class).collect::<Vec<_>>())),
        None if CONNECTOR_CLASSES.contains(&plugin) => Ok(ok(&own_keys().collect::<Vec<_>>())),
        None => Err(RestError::not_found(format!("Unknown plugin {plugin}."))),
    }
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
            Err(Error::Invalid { fields, .. }) => worded(name, fields),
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
    let class = class_of(config);
    let mut definitions: Vec<Definition> = FRAMEWORK_KEYS.iter().map(of_framework).collect();
    match class {
        Some(class) => add_class(&mut definitions, class),
        None => definitions.extend(own_keys()),
    }
    // An invalid key that is in no table, such as a transform's, is listed too.
    let known: BTreeSet<String> = definitions.iter().map(|definition| definition.name.clone()).collect();
    let mut lines: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    errors.iter().for_each(|error| lines.entry(&error.key).or_default().push(line(error)));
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
    let groups: Vec<&str> = GROUPS.into_iter().chain([OWN_GROUP]).collect();
    json!({
        "name": class.map_or(CONNECTOR_CLASSES[0], Class::name),
        "error_count": errors.len(),
        "groups": groups,
        "configs": configs.collect::<Vec<_>>(),
    })
}

/// Adds the keys of a class that runs as tasks, and corrects the framework's keys for it.
fn add_class(definitions: &mut Vec<Definition>, class: &Class) {
    for definition in definitions.iter_mut().filter(|it| matches!(&*it.name, "key.converter" | "value.converter")) {
        definition.default_value = None;
    }
    for key in keys_of(class).map(of_class) {
        match definitions.iter_mut().find(|definition| definition.name == key.name) {
            Some(definition) => definition.documentation = key.documentation,
            None => definitions.push(key),
        }
    }
}

fn of_class(key: &Key) -> Definition {
    Definition {
        kind: key_type(key),
        required: key.is_required,
        default_value: key.default,
        importance: if key.is_required { "HIGH" } else { "MEDIUM" },
        documentation: key.doc.to_owned(),
        choices: if let KeyKind::Choice(choices) = key.kind { choices } else { &[] },
        ..unknown_key(key.name)
    }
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

fn choices(key: &KeyDefinition) -> &'static [&'static str] {
    if let KeyType::Choice(choices) = key.kind { choices } else { &[] }
}

fn of_framework(key: &FrameworkKey) -> Definition {
    let documentation = match (key.doc, keys::definition(key.name), foreign_key(key.name)) {
        ("", Some(known), _) => known.doc.to_owned(),
        ("", None, Some(foreign)) => format!("It {}.", foreign.why),
        (doc, ..) => doc.to_owned(),
    };
    Definition {
        name: key.name.to_owned(),
        kind: key.kind,
        required: matches!(key.name, "name" | CONNECTOR_CLASS),
        default_value: key.default,
        importance: key.importance,
        documentation,
        group: Some(key.group),
        order_in_group: key.order,
        order: key.order,
        width: key.width,
        display_name: key.display_name.to_owned(),
        dependents: [],
        choices: keys::definition(key.name).map_or(&[], choices),
    }
}

/// Returns the keys of the original connector, followed by those that Twinfeed adds.
fn own_keys() -> impl Iterator<Item = Definition> {
    let is_frameworks = |name: &str| FRAMEWORK_KEYS.iter().any(|key| key.name == name);
    let added = keys::all().skip(CONNECTOR_KEYS.len()).filter(move |key| !is_frameworks(key.name));
    let added = added.enumerate().map(|(order, key)| own(key, Some(OWN_GROUP), order as i32 + 1));
    CONNECTOR_KEYS.iter().map(|key| own(key, None, -1)).chain(added)
}

fn own(key: &KeyDefinition, group: Option<&'static str>, order: i32) -> Definition {
    Definition {
        name: key.name.to_owned(),
        kind: key.kind.name(),
        required: key.required,
        default_value: key.default,
        importance: match key.importance {
            Importance::High => "HIGH",
            Importance::Medium => "MEDIUM",
            Importance::Low => "LOW",
        },
        documentation: key.doc.to_owned(),
        group,
        order_in_group: order,
        order,
        width: "NONE",
        display_name: key.name.to_owned(),
        dependents: [],
        choices: choices(key),
    }
}

fn unknown_key(name: &str) -> Definition {
    let unknown = KeyDefinition {
        name: "",
        kind: KeyType::Text,
        required: false,
        default: None,
        importance: Importance::Low,
        outside: keys::OutOfRange::Refused,
        doc: "",
    };
    Definition { name: name.to_owned(), display_name: name.to_owned(), ..own(&unknown, None, -1) }
}
