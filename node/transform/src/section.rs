//! The configuration keys under one prefix, trimmed, typed and validated like Kafka's `ConfigDef`, with its error messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{KeyError, Warning, java_regex::JavaRegex};

/// The errors and warnings that `Chain::compile` collects.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) errors: Vec<KeyError>,
    pub(crate) warnings: Vec<Warning>,
}

impl Findings {
    pub(crate) fn warn(&mut self, key: impl Into<String>, message: impl Into<String>) {
        self.warnings.push(Warning { key: key.into(), message: message.into() });
    }
}

pub(crate) struct Section<'a> {
    config: &'a BTreeMap<String, String>,
    /// Ends with a dot.
    prefix: String,
    known: Vec<&'a str>,
    /// True if the keys are those of a sink connector.
    pub(crate) is_sink: bool,
    /// See [`crate::keeps_nulls`].
    pub(crate) keeps_nulls: bool,
    pub(crate) findings: &'a mut Findings,
}

/// Formats a list as Java does.
pub(crate) fn print_list(values: &[Arc<str>]) -> String {
    format!("[{}]", values.join(", "))
}

/// Splits a list as Kafka does: at commas, trimming the whitespace around them.
pub(crate) fn split_list(text: &str) -> Vec<Arc<str>> {
    match text.trim() {
        "" => Vec::new(),
        some => some.split(',').map(|item| Arc::from(item.trim())).collect(),
    }
}

impl<'a> Section<'a> {
    pub(crate) fn new(config: &'a BTreeMap<String, String>, prefix: String, findings: &'a mut Findings) -> Self {
        Self { config, prefix, known: Vec::new(), is_sink: false, keeps_nulls: false, findings }
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the untrimmed value, and marks the key as known.
    pub(crate) fn raw(&mut self, name: &'static str) -> Option<&'a str> {
        self.known.push(name);
        self.config.get(&self.key(name)).map(String::as_str)
    }

    /// Marks the keys that are read elsewhere as known. `is_known` gets a key with its prefix.
    pub(crate) fn accept(&mut self, is_known: impl Fn(&str) -> bool) {
        let keys = self.config.keys().filter(|key| is_known(key));
        self.known.extend(keys.filter_map(|key| key.strip_prefix(&self.prefix)));
    }

    /// Records an error with Kafka's message and a hint.
    pub(crate) fn error(&mut self, name: &str, message: impl Into<String>, hint: impl Into<String>) {
        let key = self.key(name);
        let value = self.config.get(&key).cloned();
        self.findings.errors.push(KeyError { key, value, message: message.into(), hint: hint.into() });
    }

    /// Records Kafka's error for a value that fails validation. It names the key without the prefix.
    pub(crate) fn invalid(&mut self, name: &str, value: &str, why: &str) {
        self.error(name, format!("Invalid value {value} for configuration {name}: {why}"), "");
    }

    /// Records Kafka's error for a value of the wrong type. For a transform, it names the key with the prefix.
    pub(crate) fn invalid_type(&mut self, name: &str, value: &str, why: &str) {
        let is_converter = self.prefix.contains("converter.");
        let known_as = if is_converter { name.to_owned() } else { self.key(name) };
        self.error(name, format!("Invalid value {value} for configuration {known_as}: {why}"), "");
    }

    pub(crate) fn optional(&mut self, name: &'static str) -> Option<String> {
        self.raw(name).map(|value| value.trim().to_owned())
    }

    pub(crate) fn required(&mut self, name: &'static str) -> Option<String> {
        let value = self.optional(name);
        if value.is_none() {
            let message = format!("Missing required configuration \"{}\" which has no default value.", self.key(name));
            self.error(name, message, "");
        }
        value
    }

    pub(crate) fn flag(&mut self, name: &'static str, default: bool) -> bool {
        let Some(value) = self.raw(name) else { return default };
        match value.trim().to_ascii_lowercase().as_str() {
            "true" => true,
            "false" => false,
            _ => {
                self.invalid_type(name, value, "Expected value to be either true or false");
                default
            }
        }
    }

    /// Reads one of `choices`, or `default` if the key is absent. Returns None after recording an error.
    pub(crate) fn choice(
        &mut self,
        name: &'static str,
        choices: &[&'static str],
        default: &str,
    ) -> Option<&'static str> {
        let value = self.optional(name).unwrap_or_else(|| default.to_owned());
        let found = choices.iter().find(|choice| **choice == value).copied();
        if found.is_none() {
            self.invalid(name, &value, &format!("String must be one of: {}", choices.join(", ")));
        }
        found
    }

    pub(crate) fn regex(&mut self, name: &'static str) -> Option<JavaRegex> {
        let pattern = self.required(name)?;
        match JavaRegex::compile(&pattern) {
            Ok(regex) => Some(regex),
            Err(why) => {
                self.invalid(name, &pattern, &format!("Invalid regex: {why}"));
                None
            }
        }
    }

    pub(crate) fn list(&mut self, name: &'static str) -> Option<Vec<Arc<str>>> {
        self.required(name).map(|value| split_list(&value))
    }

    /// Reads a list of names. It may have empty and repeated items, as in Kafka 3.9; Kafka 4 refuses those.
    pub(crate) fn names(&mut self, name: &'static str, default: Option<&str>) -> Option<Vec<Arc<str>>> {
        let text = match default {
            Some(default) => self.optional(name).unwrap_or_else(|| default.to_owned()),
            None => self.required(name)?,
        };
        let values = split_list(&text);
        if values.is_empty() && default.is_none() {
            let why = "must not be empty. Valid values include: any non-empty value";
            self.error(name, format!("Configuration '{name}' {why}"), "");
            return None;
        }
        if values.iter().collect::<BTreeSet<_>>().len() < values.len() || values.iter().any(|value| value.is_empty()) {
            self.warn(name, "has an empty or repeated item, which Kafka 4 refuses");
        }
        Some(values)
    }

    /// Returns the name under which a renamed key is given, and warns of the old name. The new name takes precedence.
    pub(crate) fn renamed(&mut self, old: &'static str, new: &'static str) -> &'static str {
        let (has_old, has_new) = (self.raw(old).is_some(), self.raw(new).is_some());
        if has_old {
            let effect = if has_new { "has no effect beside" } else { "works, but is deprecated in favour of" };
            self.warn(old, format!("{effect} its successor {}", self.key(new)));
        }
        if has_old && !has_new { old } else { new }
    }

    /// Returns whether a null becomes the default of its schema.
    pub(crate) fn uses_defaults(&mut self) -> bool {
        self.flag("replace.null.with.default", !self.keeps_nulls)
    }

    pub(crate) fn warn(&mut self, name: &str, message: impl Into<String>) {
        self.findings.warn(self.key(name), message);
    }

    /// Warns about keys that were never read. Connect ignores them, so a misspelt mask would silently mask nothing.
    pub(crate) fn warn_of_unknown(self, class: &str) {
        let unknown = self.config.keys().filter_map(|key| Some((key, key.strip_prefix(&self.prefix)?)));
        for (key, name) in unknown.filter(|(_, name)| !self.known.contains(name)) {
            let hint = nearest(name, &self.known).map(|near| format!("; did you mean {near}?")).unwrap_or_default();
            self.findings.warn(key, format!("has no effect, as {class} has no such key{hint}"));
        }
    }
}

fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let limit = (name.len() / 3).clamp(1, 3);
    let scored = known.iter().map(|known| (strsim::osa_distance(&name.to_ascii_lowercase(), known), *known));
    scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, known)| known)
}
