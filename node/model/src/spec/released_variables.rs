//! The released form of a feed's variables, which has no signatures, and its conversions. It is not deprecated, because its successor
//! [`VariableSpec`] is not offered to other programs.

use super::{Computation, FeedOptions, FeedRules, Hash, HttpCall, JwtAlgorithm, SigningKey, VariableSpec};
use crate::{encoding::Encoding, template::Template};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Variable {
    /// An HMAC if it has a key.
    Digest {
        key: Option<SigningKey>,
        message: Template,
        hash: Hash,
        encoding: Encoding,
    },
    Jwt {
        key: SigningKey,
        algorithm: JwtAlgorithm,
        header: Template,
        claims: Template,
    },
    Random,
    Http(HttpCall),
}

impl Variable {
    /// Returns the texts that the value is computed from.
    pub fn templates(&self) -> Vec<&Template> {
        match self {
            Self::Digest { key, message, .. } => key.iter().map(|key| &key.text).chain([message]).collect(),
            Self::Jwt { key, header, claims, .. } => vec![&key.text, header, claims],
            Self::Random => Vec::new(),
            Self::Http(call) => call.headers.iter().map(|(_, value)| value).chain([&call.url, &call.body]).collect(),
        }
    }

    pub fn templates_mut(&mut self) -> Vec<&mut Template> {
        match self {
            Self::Digest { key, message, .. } => key.iter_mut().map(|key| &mut key.text).chain([message]).collect(),
            Self::Jwt { key, header, claims, .. } => vec![&mut key.text, header, claims],
            Self::Random => Vec::new(),
            Self::Http(HttpCall { headers, url, body, .. }) => {
                headers.iter_mut().map(|(_, value)| value).chain([url, body]).collect()
            }
        }
    }
}

/// A variable, with its place among the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedVariable {
    pub name: String,
    pub variable: Variable,
    /// It uses the greeting, itself or through another variable.
    pub follows_greeting: bool,
}

impl NamedVariable {
    pub(super) fn of(spec: &VariableSpec) -> Option<Self> {
        let VariableSpec { name, variable, follows_greeting } = spec.clone();
        let variable = match variable {
            Computation::Digest { key, message, hash, encoding } => Variable::Digest { key, message, hash, encoding },
            Computation::Signature { .. } => return None,
            Computation::Jwt { key, algorithm, header, claims } => Variable::Jwt { key, algorithm, header, claims },
            Computation::Random => Variable::Random,
            Computation::Http(call) => Variable::Http(call),
        };
        Some(Self { name, variable, follows_greeting })
    }

    fn to_spec(&self) -> VariableSpec {
        let Self { name, variable, follows_greeting } = self.clone();
        let variable = match variable {
            Variable::Digest { key, message, hash, encoding } => Computation::Digest { key, message, hash, encoding },
            Variable::Jwt { key, algorithm, header, claims } => Computation::Jwt { key, algorithm, header, claims },
            Variable::Random => Computation::Random,
            Variable::Http(call) => Computation::Http(call),
        };
        VariableSpec { name, variable, follows_greeting }
    }
}

impl FeedOptions {
    /// Returns the feed's variables. A released program may have set them in `rules`, so those apply unless a signature needs ours.
    #[doc(hidden)]
    pub fn variables_with(&self, rules: &FeedRules) -> Vec<VariableSpec> {
        if self.variables.iter().any(|it| matches!(it.variable, Computation::Signature { .. })) {
            return self.variables.clone();
        }
        rules.variables.iter().map(NamedVariable::to_spec).collect()
    }
}
