//! Finds the connectors in a document that has one of the shapes which Kafka Connect and `wsctl` read or print.

use twinfeed_proto::admin::TargetState;

use super::{
    Config, Definition, Found, kubernetes,
    problem::{FORMATS, Problem},
    tree::{Map, Node, Value},
};

/// Fields that Kafka Connect and `wsctl` print beside a configuration, and that define nothing.
const OUTPUT_FIELDS: [&str; 7] = ["createTime", "etag", "revision", "status", "tasks", "type", "updateTime"];
const EXPAND: &str = "get the connectors from /connectors?expand=info&expand=status";

pub(super) fn collect(node: Node, found: &mut Found) -> Result<(), Problem> {
    let line = node.line;
    let mut map = match node.value {
        Value::Map(map) => map,
        Value::List(items) if items.iter().any(|item| matches!(item.value, Value::Text(_))) => {
            return Err(Problem::at(line, "the list has names instead of connectors", EXPAND));
        }
        Value::List(items) => return items.into_iter().try_for_each(|item| collect(item, found)),
        Value::Null | Value::Text(_) => {
            return Err(Problem::at(line, "this is not an object with keys and values", FORMATS));
        }
    };
    if !map.0.is_empty() && map.0.iter().all(|(_, node)| is_expanded(node)) {
        for (name, node) in map.0 {
            found.definitions.push((node.line, expanded(&name, node)?));
        }
    } else if map.get("items").is_some_and(|items| matches!(items.value, Value::List(_))) {
        map.refuse_others(
            &["apiVersion", "items", "kind", "metadata"],
            "beside \"items\"",
            "move it into a connector",
        )?;
        if let Some(items) = map.take("items") {
            collect(items, found)?;
        }
    } else if kubernetes::is_resource(&map) {
        kubernetes::collect(map, line, found)?;
    } else {
        found.definitions.push((line, connector(map, line)?));
    }
    Ok(())
}

/// Returns whether this is an entry of Connect's `GET /connectors?expand=…`.
fn is_expanded(node: &Node) -> bool {
    let Value::Map(Map(parts)) = &node.value else { return false };
    !parts.is_empty() && parts.iter().all(|(key, part)| matches!(key.as_str(), "info" | "status") && part.is_map())
}

fn expanded(name: &str, node: Node) -> Result<Definition, Problem> {
    let line = node.line;
    let mut parts = node.into_map(name)?;
    let no_info = || Problem::at(line, format!("{name:?} has a status but no configuration"), EXPAND);
    let definition = connector(parts.take_map("info")?.ok_or_else(no_info)?, line)?;
    let reported = parts.text_at(&["status", "connector", "state"]).and_then(known_state);
    Ok(Definition { initial_state: definition.initial_state.or(reported), is_from_connect: true, ..definition })
}

/// Reads a name with a `config`, or a bare configuration.
fn connector(mut map: Map, line: usize) -> Result<Definition, Problem> {
    let mut state = map.take_text("initial_state")?;
    // Only a worker's response lists the tasks beside the configuration.
    let is_from_connect = map.get("config").is_some() && map.get("tasks").is_some();
    let (name, config) = if map.get("config").is_some() {
        let name = map.take_text("name")?;
        state = state.or(map.take_text("targetState")?);
        let config = map.take_map("config")?;
        map.refuse_others(&OUTPUT_FIELDS, "beside \"config\"", "move it into \"config\", or remove it")?;
        (name, config.ok_or_else(|| Problem::at(line, "\"config\" has no value", FORMATS))?.into_config()?)
    } else {
        let config = map.into_config()?;
        refuse_other_files(&config)?;
        (None, config)
    };
    let name = name.as_ref().or(config.get("name")).map(|name| name.trim().to_owned());
    Ok(Definition {
        name,
        config,
        initial_state: state.map(|word| parse_state(&word, line)).transpose()?,
        is_from_connect,
        ..Definition::default()
    })
}

/// Recognises the files of a Kafka Connect installation that are mistaken for a connector's.
fn refuse_other_files(config: &Config) -> Result<(), Problem> {
    let has = |key: &str| config.contains_key(key);
    if has("connector.class") || has("websocket.url") {
        Ok(())
    } else if has("bootstrap.servers") {
        Err(Problem::new(
            "this is the configuration of a Kafka Connect worker, not of a connector",
            "copy its key.converter and value.converter settings into each connector; in the node's configuration, \
             bootstrap.servers is kafka.bootstrap, and producer.* and the security settings go into [kafka.properties] \
             without the prefix",
        ))
    } else if has("error_code") {
        Err(Problem::new("this is an error response of Kafka Connect, not a connector", EXPAND))
    } else {
        Ok(())
    }
}

/// Parses a requested state.
pub(super) fn parse_state(word: &str, line: usize) -> Result<TargetState, Problem> {
    known_state(word)
        .ok_or_else(|| Problem::at(line, format!("invalid state {word:?}"), "expected RUNNING, PAUSED or STOPPED"))
}

/// Parses a reported state. Others, such as FAILED, say nothing about the requested one.
pub(super) fn known_state(word: &str) -> Option<TargetState> {
    match word.trim().to_ascii_uppercase().trim_start_matches("TARGET_STATE_") {
        "RUNNING" => Some(TargetState::Running),
        "PAUSED" => Some(TargetState::Paused),
        "STOPPED" => Some(TargetState::Stopped),
        _ => None,
    }
}
