//! Configuration sources in increasing precedence: defaults, the file (with line numbers) and the environment.
//! Reports unknown keys and suggests the closest known one. Pure: `config.rs` passes in the texts.

use std::{collections::BTreeMap, fmt, ops::Range};

use toml::de::{DeTable, DeValue};

use super::keys::{self, KEYS, Key, Shape};

/// Minimum similarity, from 0 to 1, for a known name to be suggested.
const SIMILARITY_MIN: f64 = 0.8;

/// Where a value was set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ValueOrigin {
    Default,
    /// A one-based line of the file.
    File {
        line: usize,
    },
    Environment {
        variable: String,
    },
}

impl fmt::Display for ValueOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { line } => write!(f, "line {line}"),
            Self::Environment { variable } => f.write_str(variable),
        }
    }
}

/// A value before its shape is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RawValue {
    Text(String),
    List(Vec<String>),
    Table(BTreeMap<String, String>),
}

/// A problem with a key or its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub(super) origin: ValueOrigin,
    pub(super) key: String,
    pub(super) what: String,
}

impl Problem {
    /// Creates a problem with an environment variable that sets no key.
    pub(super) fn of_variable(variable: &str, what: impl Into<String>) -> Self {
        let origin = ValueOrigin::Environment { variable: variable.to_owned() };
        Self { origin, key: String::new(), what: what.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key.as_str() {
            "" => write!(f, "{}: {}", self.origin, self.what),
            key => write!(f, "{}: {key}: {}", self.origin, self.what),
        }
    }
}

/// Values by key path, with where they were set.
pub(super) type Values = BTreeMap<&'static str, (RawValue, ValueOrigin)>;

/// Merges the values of all sources, and reports syntax errors and unknown keys.
pub(super) fn collect(file: &str, environment: &[(String, String)]) -> (Values, Vec<Problem>) {
    let mut values = defaults();
    let mut problems = Vec::new();
    read_file(file, &mut values, &mut problems);
    read_environment(environment, &mut values, &mut problems);
    (values, problems)
}

pub(super) fn defaults() -> Values {
    let mut values = Values::new();
    for key in &KEYS {
        let default = match key.shape {
            Shape::Members | Shape::List | Shape::Rules => {
                RawValue::List(elements(key.default.trim_matches(['[', ']'])))
            }
            Shape::Properties => RawValue::Table(BTreeMap::new()),
            _ => RawValue::Text(key.default.to_owned()),
        };
        values.insert(key.path, (default, ValueOrigin::Default));
    }
    values
}

fn read_file(text: &str, values: &mut Values, problems: &mut Vec<Problem>) {
    let file = File { text };
    match DeTable::parse(text) {
        Ok(table) => file.table("", table.get_ref(), values, problems),
        Err(error) => {
            let origin = file.origin(&error.span().unwrap_or_default());
            problems.push(Problem { origin, key: String::new(), what: error.message().trim().to_owned() });
        }
    }
}

/// A TOML document, for mapping byte offsets to lines.
struct File<'a> {
    text: &'a str,
}

impl File<'_> {
    fn origin(&self, span: &Range<usize>) -> ValueOrigin {
        let before = &self.text.as_bytes()[..span.start.min(self.text.len())];
        ValueOrigin::File { line: 1 + before.iter().filter(|byte| **byte == b'\n').count() }
    }

    fn table(&self, above: &str, table: &DeTable<'_>, values: &mut Values, problems: &mut Vec<Problem>) {
        for (name, value) in table {
            let path = join(above, name.get_ref());
            let origin = self.origin(&name.span());
            match (keys::find(&path), value.get_ref()) {
                // TOML parses `bootstrap.servers = …` as a table below the key `bootstrap`.
                (Some(key), DeValue::Table(inner)) if takes_one_value(key) && !inner.is_empty() => {
                    problems.extend(inner.iter().map(|(name, _)| Problem {
                        origin: self.origin(&name.span()),
                        key: join(&path, name.get_ref()),
                        what: format!("unknown key, did you mean `{path}`?"),
                    }));
                }
                (Some(key), value) => match raw(key, value) {
                    Ok(raw) => drop(values.insert(key.path, (raw, origin))),
                    Err(what) => problems.push(Problem { origin, key: path, what }),
                },
                (None, DeValue::Table(inner)) if is_section(&path) => self.table(&path, inner, values, problems),
                (None, _) => problems.push(Problem { origin, what: unknown(&path), key: path }),
            }
        }
    }
}

fn takes_one_value(key: &Key) -> bool {
    !matches!(key.shape, Shape::Members | Shape::List | Shape::Rules | Shape::Properties)
}

fn is_section(path: &str) -> bool {
    KEYS.iter().any(|key| key.path.strip_prefix(path).is_some_and(|rest| rest.starts_with('.')))
}

fn join(above: &str, name: &str) -> String {
    if above.is_empty() { name.to_owned() } else { format!("{above}.{name}") }
}

fn raw(key: &Key, value: &DeValue<'_>) -> Result<RawValue, String> {
    match (key.shape, value) {
        (Shape::Members | Shape::List | Shape::Rules, DeValue::Array(items)) => {
            let items = items.iter().map(|item| scalar(item.get_ref()).ok_or("expects a list of strings"));
            Ok(RawValue::List(items.collect::<Result<_, _>>()?))
        }
        (Shape::Properties, DeValue::Table(table)) => {
            let mut properties = BTreeMap::new();
            flatten("", table, &mut properties)?;
            Ok(RawValue::Table(properties))
        }
        (Shape::Members, _) => Err("expects a list such as [\"n1=host:7400\"]".to_owned()),
        (Shape::List | Shape::Rules, _) => Err("expects a list of strings".to_owned()),
        (Shape::Properties, _) => Err("expects a table".to_owned()),
        (_, value) => scalar(value).map(RawValue::Text).ok_or_else(|| "expects one value".to_owned()),
    }
}

/// Flattens nested tables: TOML parses an unquoted dotted name as nested tables, and it must equal the quoted form.
fn flatten(above: &str, table: &DeTable<'_>, properties: &mut BTreeMap<String, String>) -> Result<(), String> {
    for (name, value) in table {
        let path = join(above, name.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) => flatten(&path, inner, properties)?,
            value => {
                let text = scalar(value).ok_or_else(|| format!("`{path}` expects one value"))?;
                properties.insert(path, text);
            }
        }
    }
    Ok(())
}

fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.clone().into_owned()),
        DeValue::Integer(number) => Some(number.to_string()),
        DeValue::Float(number) => Some(number.to_string()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn unknown(path: &str) -> String {
    match closest(path, KEYS.iter().map(|key| key.path)) {
        Some(key) => format!("unknown key, did you mean `{key}`?"),
        None => "unknown key; see docs/configuration.md".to_owned(),
    }
}

fn closest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let scored = known.map(|known| (strsim::jaro_winkler(name, known), known));
    let (score, best) = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (score >= SIMILARITY_MIN).then_some(best)
}

pub(super) fn read_environment(environment: &[(String, String)], values: &mut Values, problems: &mut Vec<Problem>) {
    let secrets = secrets_prefix(environment, values);
    for (variable, value) in environment {
        let origin = ValueOrigin::Environment { variable: variable.clone() };
        if let Some(key) = KEYS.iter().find(|key| key.variable() == *variable) {
            match from_variable(key, value) {
                Ok(raw) => drop(values.insert(key.path, (raw, origin))),
                Err(what) => problems.push(Problem { origin, key: key.path.to_owned(), what }),
            }
        } else if variable.starts_with("TWINFEED_") && variable.contains("__") && !variable.starts_with(&secrets) {
            // Only names with `__` are certainly meant for us: Kubernetes sets TWINFEED_PORT and the like in every pod
            // that shares a namespace with a service called `twinfeed`.
            let variables: Vec<String> = KEYS.iter().map(Key::variable).collect();
            let what = match closest(variable, variables.iter().map(String::as_str)) {
                Some(meant) => format!("sets no known key, did you mean `{meant}`?"),
                None => "sets no known key; see docs/configuration.md".to_owned(),
            };
            problems.push(Problem { origin, key: String::new(), what });
        }
    }
    // The conventional log filter variables. The later one takes precedence.
    for name in ["RUST_LOG", "TWINFEED_LOG"] {
        if let Some((variable, value)) =
            environment.iter().find(|(variable, value)| variable == name && !value.is_empty())
        {
            let origin = ValueOrigin::Environment { variable: variable.clone() };
            values.insert("log.filter", (RawValue::Text(value.clone()), origin));
        }
    }
}

/// Returns the prefix of the variables that hold connector secrets. They are never keys, whatever their names.
fn secrets_prefix(environment: &[(String, String)], values: &Values) -> String {
    let (raw, _) = &values["secrets.env_prefix"];
    let variable = keys::find("secrets.env_prefix").map(Key::variable);
    match (environment.iter().find(|(name, _)| Some(name) == variable.as_ref()), raw) {
        (Some((_, prefix)), _) => prefix.clone(),
        (None, RawValue::Text(prefix)) => prefix.clone(),
        (None, _) => String::new(),
    }
}

fn elements(list: &str) -> Vec<String> {
    split(list, ',')
}

fn split(list: &str, separator: char) -> Vec<String> {
    list.split(separator).map(str::trim).filter(|element| !element.is_empty()).map(str::to_owned).collect()
}

fn from_variable(key: &Key, value: &str) -> Result<RawValue, String> {
    match key.shape {
        Shape::Members | Shape::List => Ok(RawValue::List(elements(value))),
        // Rules are separated by semicolons, because their patterns may contain commas.
        Shape::Rules => Ok(RawValue::List(split(value, ';'))),
        Shape::Properties => {
            let pair = |part: &str| match part.split_once('=') {
                Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
                None => Err("expects name=value pairs separated by semicolons".to_owned()),
            };
            let parts = value.split(';').map(str::trim).filter(|part| !part.is_empty());
            Ok(RawValue::Table(parts.map(pair).collect::<Result<_, _>>()?))
        }
        _ => Ok(RawValue::Text(value.trim().to_owned())),
    }
}
