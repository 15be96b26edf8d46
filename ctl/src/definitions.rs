//! Parsing of connector definition files: Kafka Connect JSON, `.properties`, YAML, and Strimzi `KafkaConnector`
//! resources. Validating the configuration is left to the cluster.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use serde_json::{Map, Value};
use twinfeed_proto::admin::TargetState;

use crate::error::Error;

/// Far more than a configuration and its subscription messages need. Catches a wrong file name.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
const HELP: &str = "expected Kafka Connect JSON, YAML or .properties";

pub(crate) type Config = BTreeMap<String, String>;

/// The desired configuration of a connector.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: Option<String>,
    pub(crate) config: Config,
    /// The state after creation, if the file specifies one.
    pub(crate) initial_state: Option<TargetState>,
}

/// Reads all connectors from files, from the files in directories, and from standard input for `-`. Names are unique.
///
/// # Errors
/// [`Error::Usage`] for an unreadable file, and for a missing or duplicate connector name.
pub(crate) fn read_all(paths: &[PathBuf]) -> Result<Vec<(String, Definition)>, Error> {
    let mut found: BTreeMap<String, (PathBuf, Definition)> = BTreeMap::new();
    for path in files(paths)? {
        for mut definition in parse(&contents(&path)?, &path)? {
            let name = definition.name.take().ok_or_else(|| {
                Error::usage(
                    format!("{}: a connector has no name", path.display()),
                    "add a \"name\" next to \"config\"",
                )
            })?;
            if let Some((other, _)) = found.get(&name) {
                let what =
                    format!("connector {name:?} is defined twice: in {} and in {}", other.display(), path.display());
                return Err(Error::usage(what, "remove or rename one of them"));
            }
            found.insert(name, (path.clone(), definition));
        }
    }
    Ok(found.into_iter().map(|(name, (_, definition))| (name, definition)).collect())
}

/// Reads a file that contains exactly one connector.
///
/// # Errors
/// [`Error::Usage`] if the file is unreadable or does not contain exactly one connector.
pub(crate) fn read_one(path: &Path) -> Result<Definition, Error> {
    let mut definitions = parse(&contents(path)?, path)?;
    match (definitions.pop(), definitions.len()) {
        (Some(only), 0) => Ok(only),
        (None, _) => Err(Error::usage(format!("{} contains no connector", path.display()), HELP)),
        (Some(_), others) => {
            let what = format!("{} contains {} connectors", path.display(), others + 1);
            Err(Error::usage(what, format!("create or change them all with: wsctl apply -f {}", path.display())))
        }
    }
}

/// Reads a file as text, or standard input for `-`.
///
/// # Errors
/// [`Error::Usage`] if the file is unreadable or too large.
pub(crate) fn contents(path: &Path) -> Result<String, Error> {
    let unreadable =
        |error: io::Error| Error::usage(format!("cannot read {}: {error}", path.display()), "check the path");
    if path.as_os_str() == "-" {
        return io::read_to_string(io::stdin()).map_err(unreadable);
    }
    let size_bytes = fs::metadata(path).map_err(unreadable)?.len();
    if size_bytes > FILE_BYTES_MAX {
        let what = format!("{} has {size_bytes} bytes, more than the limit of {FILE_BYTES_MAX}", path.display());
        return Err(Error::usage(what, "check that this is the right file"));
    }
    fs::read_to_string(path).map_err(unreadable)
}

/// Parses a bare configuration map, as `connector edit` shows it.
///
/// # Errors
/// [`Error::Usage`] if the text is not a map of strings.
pub(crate) fn map(text: &str, path: &Path) -> Result<Config, Error> {
    let found = serde_saphyr::from_str_with_options(text, without_snippets());
    found.map_err(|error| Error::usage(format!("{}: {error}", path.display()), "expected KEY: VALUE on each line"))
}

/// Expands each directory to its definition files, sorted by name. Does not recurse.
fn files(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let unreadable =
            |error: io::Error| Error::usage(format!("cannot read {}: {error}", path.display()), "check the path");
        let mut there = fs::read_dir(path)
            .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect::<io::Result<Vec<_>>>())
            .map_err(unreadable)?;
        there.retain(|file| matches!(extension(file), Some("json" | "yaml" | "yml" | "properties")));
        there.sort();
        if there.is_empty() {
            let what = format!("{} contains no .json, .yaml, .yml or .properties file", path.display());
            return Err(Error::usage(what, "specify the files individually"));
        }
        files.extend(there);
    }
    Ok(files)
}

fn extension(path: &Path) -> Option<&str> {
    path.extension().and_then(|extension| extension.to_str())
}

fn parse(text: &str, path: &Path) -> Result<Vec<Definition>, Error> {
    let wrong = |why: String| Error::usage(format!("{}: {why}", path.display()), HELP);
    if text.trim().is_empty() {
        return Err(wrong("the file is empty".to_owned()));
    }
    if text.trim_start().starts_with(['{', '[']) {
        let document = serde_json::from_str(text).map_err(|error| wrong(error.to_string()))?;
        return of_json(document).map_err(wrong);
    }
    match extension(path) {
        Some("properties") => properties(text).map_err(wrong),
        Some("yaml" | "yml") => yaml(text).map_err(wrong),
        // Trying YAML first is safe: a .properties file that uses `=` never parses as a YAML mapping.
        _ => yaml(text).or_else(|_| properties(text)).map_err(wrong),
    }
}

/// Parses a `.properties` file as `connect-standalone` does.
fn properties(text: &str) -> Result<Vec<Definition>, String> {
    let config = twinfeed_properties::read(text).map_err(str::to_owned)?;
    let name = config.get("name").map(|name| name.trim().to_owned());
    Ok(vec![Definition { name, config, initial_state: None }])
}

// --- JSON ----------------------------------------------------------------------------------------------------------

/// Parses one connector or several: an array, `items` as `wsctl` prints them, or Connect's `GET /connectors?expand=info`.
fn of_json(document: Value) -> Result<Vec<Definition>, String> {
    let many =
        |values: Vec<Value>| values.into_iter().map(of_json).collect::<Result<Vec<_>, _>>().map(|all| all.concat());
    let mut fields = match document {
        Value::Array(values) => return many(values),
        Value::Object(fields) => fields,
        _ => return Err("not a JSON object".to_owned()),
    };
    if let Some(Value::Array(items)) = fields.get_mut("items") {
        return many(std::mem::take(items));
    }
    let is_expanded = |value: &Value| value.get("info").is_some_and(Value::is_object);
    if !fields.is_empty() && fields.values().all(is_expanded) {
        return many(fields.values_mut().map(|value| value["info"].take()).collect());
    }
    let initial_state = fields.get("initial_state").and_then(Value::as_str).map(state).transpose()?;
    let (name, map) = match fields.remove("config") {
        Some(Value::Object(config)) => (fields.remove("name"), config),
        Some(_) => return Err("\"config\" is not an object".to_owned()),
        None => (fields.get("name").cloned(), fields),
    };
    let name = name.and_then(|name| name.as_str().map(str::to_owned));
    Ok(vec![Definition { name, config: texts(map)?, initial_state }])
}

/// Converts the values to strings. Like Connect, accepts numbers and booleans.
fn texts(map: Map<String, Value>) -> Result<Config, String> {
    let text = |(key, value)| match value {
        Value::String(text) => Ok((key, text)),
        Value::Number(number) => Ok((key, number.to_string())),
        Value::Bool(flag) => Ok((key, flag.to_string())),
        Value::Null | Value::Array(_) | Value::Object(_) => Err(format!("the value of {key:?} is not a string")),
    };
    map.into_iter().map(text).collect()
}

fn state(word: &str) -> Result<TargetState, String> {
    TargetState::from_str_name(&format!("TARGET_STATE_{}", word.to_uppercase()))
        .filter(|state| *state != TargetState::Unspecified)
        .ok_or_else(|| format!("invalid state {word:?}: expected RUNNING, PAUSED or STOPPED"))
}

// --- YAML ----------------------------------------------------------------------------------------------------------

/// One YAML document. Values are kept as written: `1.10` stays `1.10`.
#[derive(Debug, Deserialize)]
struct Document {
    name: Option<String>,
    config: Option<Config>,
    initial_state: Option<String>,
    metadata: Option<Metadata>,
    spec: Option<Spec>,
}

#[derive(Debug, Deserialize)]
struct Metadata {
    name: String,
}

/// The `spec` of Strimzi's `KafkaConnector`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    class: Option<String>,
    tasks_max: Option<String>,
    state: Option<String>,
    pause: Option<bool>,
    #[serde(default)]
    config: Config,
}

/// Returns parser options that keep source snippets, which may contain secrets, out of error messages.
fn without_snippets() -> serde_saphyr::Options {
    serde_saphyr::options! { with_snippet: false }
}

fn yaml(text: &str) -> Result<Vec<Definition>, String> {
    let documents: Vec<Document> =
        serde_saphyr::from_multiple_with_options(text, without_snippets()).map_err(|error| error.to_string())?;
    if documents.is_empty() {
        return Err("the file contains no YAML document".to_owned());
    }
    if documents.iter().all(|document| document.config.is_none() && document.spec.is_none()) {
        let maps: Vec<Config> =
            serde_saphyr::from_multiple_with_options(text, without_snippets()).map_err(|error| error.to_string())?;
        return Ok(maps
            .into_iter()
            .map(|config| Definition { name: config.get("name").cloned(), config, initial_state: None })
            .collect());
    }
    documents.into_iter().map(of_document).collect()
}

fn of_document(document: Document) -> Result<Definition, String> {
    let Document { name, config, initial_state, metadata, spec } = document;
    let Some(spec) = spec else {
        let config = config.ok_or("a document has neither \"config\" nor \"spec\", unlike others in the file")?;
        return Ok(Definition { name, config, initial_state: initial_state.as_deref().map(state).transpose()? });
    };
    let is_paused = spec.pause.unwrap_or_default().then_some("paused");
    let initial_state = spec.state.as_deref().or(is_paused).map(state).transpose()?;
    let mut config = spec.config;
    config.extend(spec.class.map(|class| ("connector.class".to_owned(), class)));
    config.extend(spec.tasks_max.map(|tasks| ("tasks.max".to_owned(), tasks)));
    Ok(Definition { name: metadata.map(|metadata| metadata.name), config, initial_state })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str, file: &str) -> Vec<Definition> {
        parse(text, Path::new(file)).unwrap_or_else(|error| panic!("{file}: {}", error.report()))
    }

    fn definition(name: Option<&str>, pairs: &[(&str, &str)]) -> Definition {
        let config = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Definition { name: name.map(str::to_owned), config, initial_state: None }
    }

    #[test]
    fn json_is_accepted_in_every_form_that_connect_and_wsctl_use() {
        let btc = || definition(Some("btc"), &[("a", "b"), ("c", "true"), ("tasks.max", "1")]);
        let one = r#"{"name":"btc","config":{"tasks.max":1,"a":"b","c":true}}"#;
        assert_eq!(parsed(one, "f.json"), [btc()]);
        assert_eq!(parsed(&format!("[{one}]"), "-"), [btc()]);
        assert_eq!(parsed(&format!(r#"{{"items":[{one}]}}"#), "-"), [btc()]);
        let expanded = format!(r#"{{"btc":{{"info":{one}}}}}"#);
        assert_eq!(parsed(&expanded, "-"), [btc()], "GET /connectors?expand=info");
        let bare = definition(Some("btc"), &[("a", "b"), ("name", "btc")]);
        assert_eq!(parsed(r#"{"name":"btc","a":"b"}"#, "-"), [bare]);
        let paused = parsed(r#"{"name":"btc","config":{},"initial_state":"PAUSED"}"#, "-");
        assert_eq!(paused[0].initial_state, Some(TargetState::Paused));
        for bad in ["", "{", r#"{"config":1}"#, r#"{"config":{"a":null}}"#, r#"{"config":{"a":[1]}}"#, "[1]"] {
            assert!(parse(bad, Path::new("f.json")).is_err(), "{bad}");
        }
    }

    #[test]
    fn yaml_keeps_values_as_they_are_written() {
        let text = "name: btc\nconfig:\n  a: 1.10\n  b: yes\n  c: 007\n  d: \"{\\\"op\\\":1}\"\n---\nname: eth\nconfig: {a: b}\n";
        let expected = [
            definition(Some("btc"), &[("a", "1.10"), ("b", "yes"), ("c", "007"), ("d", r#"{"op":1}"#)]),
            definition(Some("eth"), &[("a", "b")]),
        ];
        assert_eq!(parsed(text, "f.yaml"), expected);
        assert_eq!(parsed("name: btc\na: b\n", "-"), [definition(Some("btc"), &[("a", "b"), ("name", "btc")])]);
    }

    #[test]
    fn a_strimzi_resource_is_parsed_as_a_connector() {
        let text = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnector\nmetadata:\n  name: btc\n  labels: {a: b}\nspec:\n  \
                    class: X\n  tasksMax: 1\n  state: stopped\n  config:\n    kafka.topic: t\n";
        let mut expected =
            definition(Some("btc"), &[("connector.class", "X"), ("kafka.topic", "t"), ("tasks.max", "1")]);
        expected.initial_state = Some(TargetState::Stopped);
        assert_eq!(parsed(text, "f.yml"), [expected]);
    }

    #[test]
    fn properties_are_distinguished_from_yaml() {
        let expected = definition(Some("btc"), &[("name", "btc"), ("websocket.url", "wss://a/ws?x=1")]);
        for file in ["f.properties", "-"] {
            assert_eq!(
                parsed("# a comment\nname=btc\nwebsocket.url=wss://a/ws?x=1\n", file),
                [&expected].map(|one| {
                    definition(one.name.as_deref(), &[("name", "btc"), ("websocket.url", "wss://a/ws?x=1")])
                })
            );
        }
    }

    #[test]
    fn duplicate_connector_names_are_rejected_and_directories_are_read_in_name_order() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).expect("written");
        file("b.json", r#"{"name":"btc","config":{}}"#);
        file("a.yaml", "name: eth\nconfig: {}\n");
        file("README", "nothing");
        let names =
            |paths: &[PathBuf]| read_all(paths).map(|all| all.into_iter().map(|(name, _)| name).collect::<Vec<_>>());
        assert_eq!(names(&[directory.path().to_owned()]).expect("valid"), ["btc", "eth"]);
        file("c.properties", "name=btc\n");
        let refused = names(&[directory.path().to_owned()]).expect_err("twice").report();
        assert!(refused.contains("defined twice") && refused.contains("c.properties"), "{refused}");
    }
}
