//! The reasons why a converter cannot use a schema that the registry returned.

use std::fmt;

/// Why a registered schema cannot be used. The text follows "cannot use schema 7: ".
#[derive(Debug)]
pub(super) enum UnusableSchema {
    /// The schema is not in the converter's format.
    OtherFormat {
        found: String,
        expected: &'static str,
    },
    /// A schema that this one refers to cannot be used.
    InReference {
        name: String,
        cause: Box<Self>,
    },
    NotJson(serde_json::Error),
    TooDeep {
        levels_max: usize,
    },
    /// The library that compiles the schema has refused it, with this text.
    NotCompiled(String),
    MissingType,
    UndefinedType(String),
    /// The schema, or a type in it, lacks a part that it must have.
    Incomplete {
        subject: String,
        part: String,
    },
}

impl UnusableSchema {
    pub(super) fn incomplete(subject: impl Into<String>, part: impl Into<String>) -> Self {
        Self::Incomplete { subject: subject.into(), part: part.into() }
    }
}

impl fmt::Display for UnusableSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherFormat { found, expected } => write!(f, "its type is {found}, not {expected}"),
            Self::InReference { name, cause } => write!(f, "reference {name}: {cause}"),
            Self::NotJson(error) => write!(f, "it is not JSON: {error}"),
            Self::TooDeep { levels_max } => write!(f, "it is nested more than {levels_max} levels"),
            Self::NotCompiled(why) => f.write_str(why),
            Self::MissingType => f.write_str("a type is missing"),
            Self::UndefinedType(name) => write!(f, "the type {name} is not defined"),
            Self::Incomplete { subject, part } => write!(f, "{subject} has no {part}"),
        }
    }
}

impl std::error::Error for UnusableSchema {}
