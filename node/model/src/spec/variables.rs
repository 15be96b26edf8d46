//! The keys `twinfeed.vars.NAME.*`, which define signatures, tokens and HTTP calls (docs/logins.md).

use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use twinfeed_config::nearest;

use super::ConfigReader;
use crate::{
    encoding::Encoding,
    feed_url::{Endpoint, public_url},
    message_match::Pointer,
    rule_keys::{VARIABLE_PREFIX, variable_key},
    secret::Secret,
    template::{Template, is_variable_name},
};

const VARIABLES_MAX: usize = 32;
const INTERVAL_MS: std::ops::RangeInclusive<u64> = 100..=86_400_000;

/// Each type, and the keys that it has.
const TYPES: [(&str, &[&str]); 6] = [
    ("hmac", &["key", "key.encoding", "message", "algorithm", "encoding"]),
    ("digest", &["message", "algorithm", "encoding"]),
    ("signature", &["key", "key.encoding", "message", "algorithm", "encoding"]),
    ("jwt", &["key", "key.encoding", "algorithm", "claims", "header"]),
    ("random", &[]),
    ("http", &["url", "method", "headers", "body", "pointer", "interval.ms"]),
];
const HASHES: [(&str, Hash); 4] =
    [("sha256", Hash::Sha256), ("sha384", Hash::Sha384), ("sha512", Hash::Sha512), ("sha1", Hash::Sha1)];
const OUTPUT_ENCODINGS: [(&str, Encoding); 4] =
    [("base64", Encoding::Base64), ("base64url", Encoding::Base64Url), ("hex", Encoding::Hex), ("raw", Encoding::Raw)];
/// The encodings of bytes in a configuration.
pub(super) const INPUT_ENCODINGS: [(&str, Encoding); 3] =
    [("text", Encoding::Raw), ("base64", Encoding::Base64), ("hex", Encoding::Hex)];
const JWT_ALGORITHMS: [(&str, JwtAlgorithm); 4] = [
    ("ES256", JwtAlgorithm::Es256),
    ("EdDSA", JwtAlgorithm::EdDsa),
    ("RS256", JwtAlgorithm::Rs256),
    ("HS256", JwtAlgorithm::Hs256),
];
const SIGNATURE_ALGORITHMS: [(&str, SignatureAlgorithm); 3] =
    [("PS256", SignatureAlgorithm::Ps256), ("RS256", SignatureAlgorithm::Rs256), ("EdDSA", SignatureAlgorithm::EdDsa)];
const METHODS: [(&str, Method); 5] = [
    ("GET", Method::GET),
    ("POST", Method::POST),
    ("PUT", Method::PUT),
    ("PATCH", Method::PATCH),
    ("DELETE", Method::DELETE),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JwtAlgorithm {
    Es256,
    EdDsa,
    Rs256,
    Hs256,
}

impl JwtAlgorithm {
    pub fn name(self) -> &'static str {
        JWT_ALGORITHMS.iter().find(|(_, known)| *known == self).map_or("", |(name, _)| name)
    }
}

/// An algorithm with a private key, under its name in RFC 7518 or RFC 8037.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignatureAlgorithm {
    /// RSA-PSS with SHA-256, and a salt of 32 bytes.
    Ps256,
    Rs256,
    EdDsa,
}

impl SignatureAlgorithm {
    pub fn name(self) -> &'static str {
        SIGNATURE_ALGORITHMS.iter().find(|(_, known)| *known == self).map_or("", |(name, _)| name)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SigningKey {
    pub text: Template,
    pub encoding: Encoding,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpCall {
    pub url: Template,
    pub public_url: String,
    pub method: Method,
    pub headers: Vec<(String, Template)>,
    pub body: Template,
    pub pointer: Option<Pointer>,
    /// Set for a keep-alive call.
    pub interval_ms: Option<u64>,
}

/// How the value of a variable comes about.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Computation {
    /// An HMAC if it has a key.
    Digest {
        key: Option<SigningKey>,
        message: Template,
        hash: Hash,
        encoding: Encoding,
    },
    Signature {
        key: SigningKey,
        message: Template,
        algorithm: SignatureAlgorithm,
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

impl Computation {
    /// Returns the texts that the value is computed from.
    pub fn templates(&self) -> Vec<&Template> {
        match self {
            Self::Digest { key, message, .. } => key.iter().map(|key| &key.text).chain([message]).collect(),
            Self::Signature { key, message, .. } => vec![&key.text, message],
            Self::Jwt { key, header, claims, .. } => vec![&key.text, header, claims],
            Self::Random => Vec::new(),
            Self::Http(call) => call.headers.iter().map(|(_, value)| value).chain([&call.url, &call.body]).collect(),
        }
    }

    pub fn templates_mut(&mut self) -> Vec<&mut Template> {
        match self {
            Self::Digest { key, message, .. } => key.iter_mut().map(|key| &mut key.text).chain([message]).collect(),
            Self::Signature { key, message, .. } => vec![&mut key.text, message],
            Self::Jwt { key, header, claims, .. } => vec![&mut key.text, header, claims],
            Self::Random => Vec::new(),
            Self::Http(HttpCall { headers, url, body, .. }) => {
                headers.iter_mut().map(|(_, value)| value).chain([url, body]).collect()
            }
        }
    }
}

impl ConfigReader<'_> {
    /// Returns the valid variables by name.
    pub(super) fn variables(&mut self) -> BTreeMap<String, Computation> {
        let config = self.config;
        let mut names = BTreeSet::new();
        for key in config.keys().filter(|key| key.starts_with(VARIABLE_PREFIX)) {
            match variable_key(key).filter(|(name, _)| is_variable_name(name)) {
                Some((name, _)) => drop(names.insert(name)),
                None => {
                    let hint = format!("write {VARIABLE_PREFIX}NAME.type, with a name of letters, digits, _ and -");
                    self.error(key, format!("Unknown configuration {key}"), hint);
                }
            }
        }
        if let Some(name) = names.iter().nth(VARIABLES_MAX) {
            self.error(&format!("{VARIABLE_PREFIX}{name}.type"), format!("More than {VARIABLES_MAX} variables"), "");
            return BTreeMap::new();
        }
        let read = |name: &str| {
            let variable = VariableReader { reader: self, prefix: format!("{VARIABLE_PREFIX}{name}.") }.variable()?;
            Some((name.to_owned(), variable))
        };
        names.into_iter().filter_map(read).collect()
    }
}

/// Reads the keys of one variable.
struct VariableReader<'r, 'c> {
    reader: &'r mut ConfigReader<'c>,
    prefix: String,
}

impl<'c> VariableReader<'_, 'c> {
    fn variable(mut self) -> Option<Computation> {
        self.required("type")?;
        let (kind, known) = self.choice("type", &TYPES.map(|entry| (entry.0, entry)))?;
        self.check_keys(kind, known);
        match kind {
            "random" => Some(Computation::Random),
            "http" => self.http().map(Computation::Http),
            "signature" => {
                let algorithm =
                    self.required("algorithm").and_then(|_| self.choice("algorithm", &SIGNATURE_ALGORITHMS));
                let (key, encoding) = (self.key(), self.choice("encoding", &OUTPUT_ENCODINGS));
                let message = self.required("message").and_then(template)?;
                Some(Computation::Signature { key: key?, message, algorithm: algorithm?, encoding: encoding? })
            }
            "jwt" => {
                let algorithm = self.required("algorithm").and_then(|_| self.choice("algorithm", &JWT_ALGORITHMS));
                let key = self.key();
                let header = self.object("header");
                let claims = self.object("claims");
                self.required("claims")?;
                Some(Computation::Jwt { key: key?, algorithm: algorithm?, header: header?, claims: claims? })
            }
            _ => {
                let key = (kind == "hmac").then(|| self.key());
                let hash = self.choice("algorithm", &HASHES);
                let encoding = self.choice("encoding", &OUTPUT_ENCODINGS);
                let message = self.required("message").and_then(template)?;
                let key = key.map_or(Some(None), |key| key.map(Some))?;
                Some(Computation::Digest { key, message, hash: hash?, encoding: encoding? })
            }
        }
    }

    fn check_keys(&mut self, kind: &str, known: &[&str]) {
        let config = self.reader.config;
        for (key, suffix) in config.keys().filter_map(|key| Some((key, key.strip_prefix(&self.prefix)?))) {
            if suffix != "type" && !known.contains(&suffix) {
                let hint = match nearest(suffix, known.iter().copied()) {
                    Some(near) => format!("did you mean {}{near}?", self.prefix),
                    None => format!(
                        "the keys of type {kind} are: {}",
                        ["type"].iter().chain(known).copied().collect::<Vec<_>>().join(", ")
                    ),
                };
                self.reader.error(key, format!("Unknown configuration {key}"), hint);
            }
        }
    }

    /// Returns the value as written: white space is part of a text to sign.
    fn value(&self, suffix: &str) -> Option<&'c str> {
        let config = self.reader.config;
        config.get(&format!("{}{suffix}", self.prefix)).map(String::as_str).filter(|value| !value.trim().is_empty())
    }

    fn required(&mut self, suffix: &str) -> Option<&'c str> {
        if self.value(suffix).is_none() {
            let key = format!("{}{suffix}", self.prefix);
            let message = format!("Missing required configuration \"{key}\" which has no default value.");
            self.reader.error(&key, message, "docs/logins.md lists the keys of each type");
        }
        self.value(suffix)
    }

    /// Adds an error that does not quote the value.
    fn refuse<T>(&mut self, suffix: &str, why: &str, hint: &str) -> Option<T> {
        let key = format!("{}{suffix}", self.prefix);
        self.reader.error(&key, format!("Invalid value for configuration {key}: {why}"), hint);
        None
    }

    /// Returns the named choice, or by default the first.
    fn choice<T: Clone>(&mut self, suffix: &str, choices: &[(&str, T)]) -> Option<T> {
        let value = self.value(suffix).map_or(choices[0].0, str::trim);
        choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)).map(|(_, it)| it.clone()).or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            self.refuse(suffix, &format!("String must be one of: {}", names.join(", ")), "")
        })
    }

    fn key(&mut self) -> Option<SigningKey> {
        let encoding = self.choice("key.encoding", &INPUT_ENCODINGS);
        let text = self.required("key")?.trim();

        Some(SigningKey { text: template(text)?, encoding: encoding? })
    }

    fn object(&mut self, suffix: &str) -> Option<Template> {
        let text = self.value(suffix).unwrap_or("{}");
        let shape = Secret::new(text).with_references_as("1");
        match serde_json::from_str::<serde_json::Map<_, _>>(&shape) {
            Ok(_) => template(text),
            Err(_) => self.refuse(suffix, "Not a JSON object", r#"for example {"sub":"me","exp":${time:s+120}}"#),
        }
    }

    fn http(&mut self) -> Option<HttpCall> {
        let body = self.value("body").unwrap_or_default().trim();
        let is_post = self.value("method").is_none() && !body.is_empty();
        let method = if is_post { Some(Method::POST) } else { self.choice("method", &METHODS) };
        let headers = self.headers();
        let url = self.required("url")?.trim();
        let secret = Secret::new(url);
        if !secret.starts_with_reference() && Endpoint::parse_http(&secret.with_references_as("x")).is_none() {
            return self.refuse("url", "Not an https:// URL", "for example https://api.example.org/token");
        }
        let pointer = match self.value("pointer").map(|text| Pointer::parse(text.trim())).transpose() {
            Ok(pointer) => pointer,
            Err(why) => return self.refuse("pointer", &why, "for example /data/token"),
        };
        let interval_ms = match self.value("interval.ms").map(|text| text.trim().parse()) {
            None => None,
            Some(Ok(ms)) if INTERVAL_MS.contains(&ms) => Some(ms),
            Some(_) => return self.refuse("interval.ms", &format!("Value must be in {INTERVAL_MS:?}"), ""),
        };
        let public_url = public_url(url);
        let url = template(url)?;
        let body = template(body)?;
        Some(HttpCall { url, public_url, method: method?, headers: headers?, body, pointer, interval_ms })
    }

    fn headers(&mut self) -> Option<Vec<(String, Template)>> {
        let Ok(headers) = serde_json::from_str::<BTreeMap<String, String>>(self.value("headers").unwrap_or("{}"))
        else {
            return self.refuse("headers", "Not a JSON object of strings", r#"for example {"X-API-Key":"${env:…}"}"#);
        };
        let is_valid = |(name, value): (&String, &String)| {
            let is_framing = ["content-length", "transfer-encoding"].iter().any(|it| it.eq_ignore_ascii_case(name));
            let value = http::HeaderValue::from_str(&Secret::new(value).with_references_as("x"));
            !is_framing && http::HeaderName::from_bytes(name.as_bytes()).is_ok() && value.is_ok()
        };
        if !headers.iter().all(is_valid) {
            return self.refuse("headers", "a header is reserved, or has characters that HTTP does not allow", "");
        }
        headers.into_iter().map(|(name, value)| Some((name, template(&value)?))).collect()
    }
}

/// `templates` reports the error of an invalid one.
fn template(text: &str) -> Option<Template> {
    Template::parse(text).ok()
}
