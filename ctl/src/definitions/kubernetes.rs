//! Reads Kubernetes resources: Strimzi's `KafkaConnector` and the `Connector` of Confluent for Kubernetes. Others are
//! skipped, since charts and `kubectl get` mix them with connectors.

use twinfeed_proto::admin::TargetState;

use super::{
    Definition, Found,
    connect::{known_state, parse_state},
    problem::Problem,
    tree::Map,
};

/// The hint for a file without connectors.
pub(super) const KINDS: &str = "expected a KafkaConnector of Strimzi, or a Connector of platform.confluent.io";
const CONFLUENT_PAUSE: &str = "platform.confluent.io/pause-connector";
const INDENTATION: &str = "check its spelling and indentation";

/// The names of the fields in a resource's `spec`.
struct Dialect {
    config: &'static str,
    tasks: &'static str,
    /// Fields that instruct the Kubernetes operator and do not configure the connector.
    operator_fields: &'static [&'static str],
}

const STRIMZI: Dialect = Dialect {
    config: "config",
    tasks: "tasksMax",
    operator_fields: &["alterOffsets", "autoRestart", "listOffsets", "version"],
};
const CONFLUENT: Dialect = Dialect {
    config: "configs",
    tasks: "taskMax",
    operator_fields: &["connectClusterRef", "connectRest", "restartPolicy"],
};

pub(super) fn is_resource(map: &Map) -> bool {
    let has = |key: &str| map.get(key).is_some();
    map.get("spec").is_some_and(|spec| spec.is_map()) || (has("kind") && has("apiVersion"))
}

pub(super) fn collect(mut resource: Map, line: usize, found: &mut Found) -> Result<(), Problem> {
    let kind = resource.take_text("kind")?.unwrap_or_else(|| "KafkaConnector".to_owned());
    let version = resource.take_text("apiVersion")?.unwrap_or_default();
    let is_confluent = version.starts_with("platform.confluent.io/");
    let dialect = match (kind.trim().to_ascii_lowercase().as_str(), is_confluent) {
        ("kafkaconnector", false) => &STRIMZI,
        ("connector", true) => &CONFLUENT,
        other => {
            if matches!(other, ("kafkaconnect", _) | ("connect", true)) {
                let what = format!("the worker settings in this {kind} are not read");
                found.warnings.push(Problem::at(line, what, "copy its converter settings into each connector"));
            }
            *found.skipped.entry(kind).or_default() += 1;
            return Ok(());
        }
    };
    let spec = resource.take_map("spec")?;
    resource.refuse_others(&["metadata", "status"], "beside \"spec\"", INDENTATION)?;
    let mut spec = spec.ok_or_else(|| Problem::at(line, format!("the {kind} has no \"spec\""), INDENTATION))?;
    let (name, initial_state) = if is_confluent {
        (spec.take_text("name")?, confluent_state(&resource))
    } else {
        (None, strimzi_state(&mut spec, line)?)
    };
    let name = name.as_deref().or(resource.text_at(&["metadata", "name"])).map(|name| name.trim().to_owned());
    let mut config = spec.take_map(dialect.config)?.unwrap_or_default().into_config()?;
    for (field, key) in [("class", "connector.class"), (dialect.tasks, "tasks.max")] {
        let Some(value) = spec.take_text(field)? else { continue };
        if config.insert(key.to_owned(), value.clone()).is_some_and(|other| other != value) {
            found.warnings.push(Problem::at(line, format!("spec.{field} overrides {key:?}"), "remove one of them"));
        }
    }
    spec.refuse_others(dialect.operator_fields, "in \"spec\"", INDENTATION)?;
    for (field, node) in spec.0.iter().filter(|(field, _)| dialect.operator_fields.contains(&field.as_str())) {
        found.warnings.push(Problem::at(
            node.line,
            format!("spec.{field} is ignored"),
            "it is for the Kubernetes operator",
        ));
    }
    found
        .definitions
        .push((line, Definition { name, config, initial_state, is_from_connect: true, ..Definition::default() }));
    Ok(())
}

/// `state` wins over the older `pause`, as in Strimzi.
fn strimzi_state(spec: &mut Map, line: usize) -> Result<Option<TargetState>, Problem> {
    let paused = match spec.take_text("pause")?.map(|flag| flag.to_ascii_lowercase()).as_deref() {
        // Kubernetes reads YAML 1.1, which has several words for each.
        Some("true" | "yes" | "y" | "on") => Some(TargetState::Paused),
        Some("false" | "no" | "n" | "off") | None => None,
        Some(_) => return Err(Problem::at(line, "spec.pause is not a boolean", "expected true or false")),
    };
    Ok(spec.take_text("state")?.map(|word| parse_state(&word, line)).transpose()?.or(paused))
}

/// The specification has no state: an annotation requests a pause, and the status reports it.
fn confluent_state(resource: &Map) -> Option<TargetState> {
    match resource.text_at(&["metadata", "annotations", CONFLUENT_PAUSE]) {
        Some("true") => Some(TargetState::Paused),
        _ => resource.text_at(&["status", "connectorState"]).and_then(known_state),
    }
}
