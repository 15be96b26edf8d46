//! Predicates, which decide whether a transform applies to a record.

use std::sync::Arc;

use crate::{
    data::Value,
    java_regex::JavaRegex,
    record::{ChainRecord, RecordPart},
    section::Section,
};

#[derive(Debug, Clone)]
pub(crate) enum Predicate {
    TopicNameMatches(JavaRegex),
    HasHeaderKey(Arc<str>),
    RecordIsTombstone,
}

/// The predicate class names, without the package.
const NAMES: [&str; 3] = ["TopicNameMatches", "HasHeaderKey", "RecordIsTombstone"];
const PACKAGE: &str = "org.apache.kafka.connect.transforms.predicates.";

/// Returns the full names of the predicate classes.
pub(crate) fn classes() -> impl Iterator<Item = String> {
    NAMES.into_iter().map(|name| format!("{PACKAGE}{name}"))
}

impl Predicate {
    /// Resolves a full or simple class name.
    pub(crate) fn find(name: &str) -> Option<&'static str> {
        let name = name.strip_prefix(PACKAGE).unwrap_or(name);
        NAMES.into_iter().find(|known| *known == name)
    }

    /// Reads the keys of a class returned by `find`. Returns None after recording an error.
    pub(crate) fn read(class: &str, section: &mut Section<'_>) -> Option<Self> {
        let (key, pattern) = match class {
            "TopicNameMatches" => ("pattern", true),
            "HasHeaderKey" => ("name", false),
            _ => return Some(Self::RecordIsTombstone),
        };
        let text = section.required(key)?;
        if text.is_empty() {
            section.invalid(key, "", "String must be non-empty");
            return None;
        }
        if pattern { section.regex(key).map(Self::TopicNameMatches) } else { Some(Self::HasHeaderKey(Arc::from(text))) }
    }

    pub(crate) fn test(&self, record: &ChainRecord) -> bool {
        match self {
            Self::TopicNameMatches(pattern) => pattern.is_match(&record.topic),
            Self::HasHeaderKey(name) => record.headers.iter().any(|header| header.key == *name),
            Self::RecordIsTombstone => record.get(RecordPart::Value).value == Value::Null,
        }
    }
}
