//! Reads the files of a worker and its connectors. No message quotes a value.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use serde_json::Value;
use twinfeed_model::{
    connector::{Config, TargetState},
    spec_keys::CONNECTOR_CLASS,
};
use twinfeed_properties::encoding::{self, DecodeError};
use twinfeed_settings::WorkerFile;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// A file that cannot be read or understood.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("cannot read the worker `{}`: {why}", path.display())]
    Worker { path: PathBuf, why: String },
    #[error("cannot read the connector `{}`: {why}", path.display())]
    Connector { path: PathBuf, why: String },
}

/// A connector as its file defines it.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: String,
    pub(super) config: Config,
    pub(super) target: TargetState,
}

impl Definition {
    /// Returns the file or SQLite database that the connector uses.
    pub(super) fn file(&self) -> Option<PathBuf> {
        let database = || twinfeed_jdbc::sqlite_file(self.config.get("connection.url")?.trim());
        let file = self.config.get("file").map(|file| PathBuf::from(file.trim())).or_else(database)?;
        // The target of a link, such as those under /var/log/containers.
        Some(file.canonicalize().unwrap_or(file))
    }
}

pub(super) fn worker(path: &Path) -> Result<WorkerFile, FileError> {
    let entries = text(path).and_then(|text| properties(&text));
    entries.map(WorkerFile::new).map_err(|why| FileError::Worker { path: path.to_owned(), why })
}

pub(super) fn connector(path: &Path, worker: &WorkerFile) -> Result<Definition, FileError> {
    let connector = text(path).and_then(|text| definition(&text));
    let mut connector = connector.map_err(|why| FileError::Connector { path: path.to_owned(), why })?;
    connector.config.values_mut().for_each(|value| *value = worker.with_usual_providers(value));
    Ok(connector)
}

fn text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err(format!("it has more than {FILE_BYTES_MAX} bytes"));
    }
    let at_line = |error: DecodeError| format!("line {}: {error}", error.line());
    let decoded = encoding::decode(bytes).map_err(at_line)?;
    if is_json(&decoded.text) { decoded.unicode().map_err(at_line) } else { Ok(decoded.text) }
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// Returns each key with its value and line.
fn properties(text: &str) -> Result<Vec<(String, String, usize)>, String> {
    if is_json(text) {
        return Err("it is JSON, but the first file must be a worker's properties".to_owned());
    }
    let entries = twinfeed_properties::entries(text);
    entries
        .map(|(line, entry)| entry.map(|it| (it.key, it.value, line)).map_err(|why| format!("line {line}: {why}")))
        .collect()
}

fn definition(text: &str) -> Result<Definition, String> {
    let (config, target) = if is_json(text) {
        json(&serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?)?
    } else {
        (properties(text)?.into_iter().map(|(key, value, _)| (key, value)).collect(), TargetState::Running)
    };
    let required = |key: &str| config.get(key).map(|value| value.trim().to_owned()).ok_or(format!("it has no {key}"));
    let (name, _) = (required("name")?, required(CONNECTOR_CLASS)?);
    Ok(Definition { name, config, target })
}

/// Reads a configuration, or the body of a request that creates a connector.
fn json(document: &Value) -> Result<(Config, TargetState), String> {
    let request = document.get("config").and_then(Value::as_object);
    let mut config = Config::new();
    for (key, value) in request.or(document.as_object()).into_iter().flatten() {
        match value {
            Value::Null => {}
            Value::String(text) => drop(config.insert(key.clone(), text.clone())),
            Value::Bool(_) | Value::Number(_) => drop(config.insert(key.clone(), value.to_string())),
            Value::Array(_) | Value::Object(_) => return Err(format!("the value of {key} must be a string")),
        }
    }
    if let Some(name) = document["name"].as_str()
        && config.insert("name".to_owned(), name.to_owned()).is_some_and(|inside| inside != name)
    {
        return Err("the name in its config differs from the one beside it".to_owned());
    }
    let target = match request.and(document["initial_state"].as_str()).map(str::to_ascii_uppercase).as_deref() {
        None | Some("RUNNING") => TargetState::Running,
        Some("PAUSED") => TargetState::Paused,
        Some("STOPPED") => TargetState::Stopped,
        Some(_) => return Err("initial_state must be RUNNING, PAUSED or STOPPED".to_owned()),
    };
    Ok((config, target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connector_is_properties_a_json_map_or_a_creation_request() {
        let read = |text| definition(text).map(|it| (it.name, it.config["tasks.max"].clone(), it.target));
        let running = Ok(("c".to_owned(), "2".to_owned(), TargetState::Running));
        assert_eq!(read("name = c \nconnector.class=X\ntasks.max=2"), running);
        assert_eq!(read(r#" {"name":"c","connector.class":"X","tasks.max":2}"#), running);
        let request = r#"{"name":"c","config":{"connector.class":"X","tasks.max":"2"},"initial_state":"paused"}"#;
        assert_eq!(read(request).map(|it| it.2), Ok(TargetState::Paused));
        assert_eq!(read("connector.class=X"), Err("it has no name".to_owned()));
        assert!(
            read(r#"{"name":"c","config":{"name":"d","connector.class":"X"}}"#)
                .is_err_and(|why| why.contains("differs"))
        );
    }
}
