//! The definitions of configuration keys, and a reader that collects every error in a configuration.

use std::collections::BTreeMap;

use twinfeed_transform::{KeyError, Warning};

/// The type of a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyKind {
    Text,
    /// Hidden wherever it is shown.
    Password,
    /// Comma-separated.
    List,
    Flag,
    Number {
        min: i64,
        max: i64,
    },
    /// Compared without regard to case.
    Choice(&'static [&'static str]),
}

/// One configuration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    pub name: &'static str,
    pub kind: KeyKind,
    pub is_required: bool,
    pub default: Option<&'static str>,
    /// One sentence for the reference and for `config/validate`.
    pub doc: &'static str,
}

impl Key {
    /// Defines an optional key without a default.
    pub const fn new(name: &'static str, kind: KeyKind, doc: &'static str) -> Self {
        Self { name, kind, is_required: false, default: None, doc }
    }

    #[must_use]
    pub const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    #[must_use]
    pub const fn or(self, default: &'static str) -> Self {
        Self { default: Some(default), ..self }
    }
}

/// Reads the keys of one configuration. An invalid value is recorded as an error and reads as absent.
pub struct KeyReader<'a> {
    config: &'a BTreeMap<String, String>,
    /// The keys whose references to secrets are not resolved yet.
    unresolved: &'a [&'a str],
    pub errors: Vec<KeyError>,
    pub warnings: Vec<Warning>,
}

impl<'a> KeyReader<'a> {
    /// Creates a reader. The values of the `unresolved` keys contain references, and can be checked only when a task starts.
    pub fn new(config: &'a BTreeMap<String, String>, unresolved: &'a [&'a str]) -> Self {
        Self { config, unresolved, errors: Vec::new(), warnings: Vec::new() }
    }

    /// Returns whether the key's value still contains a reference such as `${env:NAME}`.
    pub fn is_unresolved(&self, name: &str) -> bool {
        self.unresolved.contains(&name)
    }

    /// Returns whether the key has a value that is not blank.
    pub fn is_given(&self, key: &Key) -> bool {
        self.config.get(key.name).is_some_and(|value| !value.trim().is_empty())
    }

    /// Returns the keys below a prefix, without it, and their trimmed values.
    pub fn under(&self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.config.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.trim())))
    }

    /// Records an error. The message must not contain a secret.
    pub fn error(&mut self, name: &str, message: impl Into<String>, hint: impl Into<String>) {
        self.errors.push(KeyError { key: name.to_owned(), value: None, message: message.into(), hint: hint.into() });
    }

    /// Records an error in Kafka's wording for an invalid value, which must not be a secret.
    pub fn invalid(&mut self, key: &Key, value: &str, why: &str) {
        self.error(key.name, format!("Invalid value {value} for configuration {}: {why}", key.name), key.doc);
    }

    pub fn warn(&mut self, name: &str, message: impl Into<String>) {
        self.warnings.push(Warning { key: name.to_owned(), message: message.into() });
    }

    /// Returns the trimmed value, or the default if it is blank or missing. A choice is spelled as in its definition.
    pub fn text(&mut self, key: &Key) -> Option<&'a str> {
        let given = self.config.get(key.name).map(|value| value.trim()).filter(|value| !value.is_empty());
        if given.is_none() && key.is_required {
            let message = format!("Missing required configuration \"{}\" which has no default value.", key.name);
            self.error(key.name, message, key.doc);
        }
        let value = given.or(key.default)?;
        let KeyKind::Choice(choices) = key.kind else { return Some(value) };
        let choice = choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value));
        if choice.is_none() {
            self.invalid(key, value, &format!("String must be one of: {}", choices.join(", ")));
        }
        choice
    }

    /// Returns the trimmed items that are not empty.
    pub fn list(&mut self, key: &Key) -> Vec<&'a str> {
        self.text(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    pub fn flag(&mut self, key: &Key) -> bool {
        let Some(value) = self.text(key) else { return false };
        if !["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(value)) {
            self.invalid(key, value, "Expected value to be either true or false");
        }
        value.eq_ignore_ascii_case("true")
    }

    /// Returns the number if it is within the key's bounds.
    pub fn number(&mut self, key: &Key) -> Option<i64> {
        let value = self.text(key)?;
        let KeyKind::Number { min, max } = key.kind else { unreachable!("{} is defined as a number", key.name) };
        match value.parse() {
            Ok(number) if (min..=max).contains(&number) => return Some(number),
            Ok(_) => self.invalid(key, value, &format!("Value must be in {min}..={max}")),
            Err(_) => self.invalid(key, value, "Not a whole number"),
        }
        None
    }
}
