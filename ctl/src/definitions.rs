//! Connector definitions in files. `source` reads a file; `json`, `yaml` and `properties` parse
//! it into a `tree`, in which `connect` and `kubernetes` find the connectors. A key is used, or named in an error or a
//! warning. Validating the configuration is left to the cluster.

mod connect;
mod json;
mod kubernetes;
mod problem;
mod properties;
mod source;
mod tree;
mod yaml;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use twinfeed_properties::encoding::{self, Decoded};
use twinfeed_proto::admin::TargetState;

use self::{
    problem::{FORMATS, Problem},
    tree::Node,
};
use crate::{error::Error, output::Output};

/// Warnings shown for one file. More would push the result off the screen.
const WARNINGS_MAX: usize = 20;

pub(crate) type Config = BTreeMap<String, String>;

/// The desired configuration of a connector.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: Option<String>,
    pub(crate) config: Config,
    /// The state after creation, if the file specifies one.
    pub(crate) initial_state: Option<TargetState>,
    /// It has run on a Kafka Connect worker, whose defaults it may rely on.
    pub(crate) is_from_connect: bool,
    /// The directory of its file, against which relative paths are resolved. Only [`read_all`] sets it.
    pub(crate) directory: PathBuf,
}

impl Definition {
    /// Returns a warning if the connector's records may change because its worker supplied a converter. `has_default`
    /// says whether the cluster supplies a key instead.
    pub(crate) fn converter_warning(&self, has_default: impl Fn(&str) -> bool) -> Option<String> {
        // Without a transform or a table, there are no keys or their format does not matter.
        let uses_keys = self.config.contains_key("transforms") || self.config.contains_key("pk.mode");
        let used = ["value.converter"].into_iter().chain(uses_keys.then_some("key.converter"));
        let missing: Vec<&str> = used.filter(|key| !self.config.contains_key(*key) && !has_default(key)).collect();
        (self.is_from_connect && !missing.is_empty()).then(|| {
            format!(
                "it does not set {}, so Kafka Connect used its worker's (usually JsonConverter, which adds an envelope), \
                 and its records may change format; copy the worker's converter settings into the connector, or into the \
                 nodes' connector_defaults",
                missing.join(" and ")
            )
        })
    }
}

/// The content of one file.
#[derive(Debug, Default)]
struct Found {
    /// Each with the line on which it begins.
    definitions: Vec<(usize, Definition)>,
    warnings: Vec<Problem>,
    /// Kubernetes resources that are not connectors, by kind.
    skipped: BTreeMap<String, usize>,
}

/// Reads all connectors from files, from the files in directories, and from standard input for `-`. Names are unique.
/// Prints the warnings.
///
/// # Errors
/// [`Error::Usage`] for an unreadable or invalid file, and for a missing or duplicate connector name.
pub(crate) fn read_all(paths: &[PathBuf], output: Output) -> Result<Vec<(String, Definition)>, Error> {
    let mut all: BTreeMap<String, (String, Definition)> = BTreeMap::new();
    let mut has_skipped = false;
    for path in source::files(paths)? {
        let found = read(&path, output)?;
        has_skipped |= !found.skipped.is_empty();
        for (line, mut definition) in found.definitions {
            let unnamed = || Problem::at(line, "a connector has no name", "add the key \"name\"").in_file(&path);
            let name = definition.name.take().ok_or_else(unnamed)?;
            if name.trim().is_empty() {
                return Err(Problem::at(line, "a connector's name is empty", "set the key \"name\"").in_file(&path));
            }
            let place = format!("{} (line {line})", path.display());
            if let Some((other, _)) = all.get(&name) {
                let what = format!("connector {name:?} is defined twice: in {other} and in {place}");
                return Err(Error::usage(what, "remove or rename one of them"));
            }
            definition.directory = path.parent().map(Path::to_owned).unwrap_or_default();
            all.insert(name, (place, definition));
        }
    }
    if all.is_empty() && has_skipped {
        return Err(Error::usage("none of the Kubernetes resources is a connector", kubernetes::KINDS));
    }
    Ok(all.into_iter().map(|(name, (_, definition))| (name, definition)).collect())
}

/// Reads a file that contains exactly one connector. Prints the warnings.
///
/// # Errors
/// [`Error::Usage`] if the file is unreadable or invalid, or does not contain exactly one connector.
pub(crate) fn read_one(path: &Path, output: Output) -> Result<Definition, Error> {
    let mut definitions = read(path, output)?.definitions;
    match (definitions.pop(), definitions.len()) {
        (Some((_, only)), 0) => Ok(only),
        (None, _) => Err(Error::usage(format!("{} contains no connector", path.display()), FORMATS)),
        (Some(_), others) => {
            let what = format!("{} contains {} connectors", path.display(), others + 1);
            Err(Error::usage(what, format!("create or change them all with: wsctl apply -f {}", path.display())))
        }
    }
}

/// Parses the content of the file `path`.
///
/// # Errors
/// [`Error::Usage`] if it is invalid.
pub(crate) fn of_text(text: &str, path: &Path) -> Result<Vec<Definition>, Error> {
    let found = parse(text.into(), &source::extension(path)).map_err(|problem| problem.in_file(path))?;
    Ok(found.definitions.into_iter().map(|(_, definition)| definition).collect())
}

/// Reads a file as text, or standard input for `-`.
///
/// # Errors
/// [`Error::Usage`] if the file is unreadable, too large, or not in a Unicode encoding.
pub(crate) fn contents(path: &Path) -> Result<String, Error> {
    encoding::decode(source::bytes(path)?)
        .and_then(Decoded::unicode)
        .map_err(|error| Problem::from(error).in_file(path))
}

/// Parses a bare configuration map, as `connector edit` shows it.
///
/// # Errors
/// [`Error::Usage`] if the text is not one map of strings.
pub(crate) fn map(text: &str, path: &Path) -> Result<Config, Error> {
    let config = yaml::parse(text).and_then(|documents| match <[Node; 1]>::try_from(documents) {
        Ok([only]) if only.is_map() => only.into_map("the file")?.into_config(),
        _ => Err(Problem::new("the file is not a configuration", "expected KEY: VALUE on each line")),
    });
    config.map_err(|problem| problem.in_file(path))
}

fn read(path: &Path, output: Output) -> Result<Found, Error> {
    let found = parse(source::bytes(path)?, &source::extension(path)).map_err(|problem| problem.in_file(path))?;
    let warn = |text: String| output.progress(&format!("warning: {}: {text}", path.display()));
    found.warnings.iter().take(WARNINGS_MAX).for_each(|warning| warn(format!("{warning}; {}", warning.hint)));
    if found.warnings.len() > WARNINGS_MAX {
        warn(format!("{} more warnings", found.warnings.len() - WARNINGS_MAX));
    }
    if !found.skipped.is_empty() {
        let kinds: Vec<String> = found.skipped.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        warn(format!("skipped resources that are not connectors: {}", kinds.join(", ")));
    }
    Ok(found)
}

fn parse(bytes: Vec<u8>, extension: &str) -> Result<Found, Problem> {
    let decoded = encoding::decode(bytes)?;
    let text = decoded.text.trim_start();
    if text.is_empty() {
        return Err(Problem::new("the file is empty", FORMATS));
    }
    if text.starts_with("```") && extension != "properties" {
        return Err(Problem::new("the file begins with a Markdown code fence", "remove the lines with ```"));
    }
    let is_json = text.starts_with(['{', '['])
        || (extension != "properties" && text.starts_with('/'))
        || (extension == "json" && !yaml::is_likely(text));
    let mut found = Found::default();
    let documents = match extension {
        // YAML has a flow style that begins like JSON.
        "yaml" | "yml" if is_json => {
            let text = decoded.unicode()?;
            json::parse(&text, &mut found.warnings).or_else(|_| yaml::parse(&text))?
        }
        _ if is_json => json::parse(&decoded.unicode()?, &mut found.warnings)?,
        "yaml" | "yml" => yaml::parse(&decoded.unicode()?)?,
        _ if extension != "properties" && yaml::is_likely(text) => yaml::parse(&decoded.unicode()?)?,
        _ => vec![properties::parse(&decoded, &mut found.warnings)?],
    };
    if documents.is_empty() {
        return Err(Problem::new("the file contains no YAML document", FORMATS));
    }
    documents.into_iter().try_for_each(|document| connect::collect(document, &mut found))?;
    Ok(found)
}

#[cfg(test)]
#[path = "definitions_test.rs"]
mod tests;
