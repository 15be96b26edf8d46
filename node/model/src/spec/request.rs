//! The template of an HTTP request to a feed's provider, as the archive and the snapshots use it.

use std::collections::BTreeMap;

use http::Method;

use super::ConfigReader;
use crate::{
    feed_url::{Endpoint, public_url},
    secret::Secret,
};

/// A request whose texts may contain placeholders, such as `{symbol}`, and references.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestSpec {
    pub url: Secret,
    /// The URL without its secrets.
    pub public_url: String,
    pub method: Method,
    pub headers: Vec<(String, Secret)>,
    pub body: Secret,
}

impl RequestSpec {
    pub(super) fn get(url: &str, public_url: String) -> Self {
        Self { url: Secret::new(url), public_url, method: Method::GET, headers: Vec::new(), body: Secret::default() }
    }

    /// Returns the URL, the values of the headers, and the body.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let headers = self.headers.iter().map(|(_, value)| value);
        [&self.url, &self.body].into_iter().chain(headers).map(Secret::expose)
    }

    /// Returns whether one of the texts contains this placeholder.
    pub fn uses(&self, placeholder: &str) -> bool {
        self.texts().any(|text| text.contains(placeholder))
    }
}

/// The names of the keys of one request.
pub(super) struct RequestKeys {
    pub(super) url: &'static str,
    pub(super) method: &'static str,
    pub(super) headers: &'static str,
    pub(super) body: &'static str,
}

impl ConfigReader<'_> {
    /// Reads a request whose URL is given. `placeholders` are those that it may use.
    pub(super) fn request(&mut self, keys: &RequestKeys, placeholders: &[&str]) -> Option<RequestSpec> {
        let url = self.text(keys.url)?;
        let body = self.text(keys.body).unwrap_or_default();
        let is_post = match self.text(keys.method) {
            Some(method) => method.eq_ignore_ascii_case("POST"),
            None => !body.is_empty(),
        };
        if !is_post && !body.is_empty() {
            self.error(keys.body, "A GET request has no body", format!("remove {}, or set it to POST", keys.method));
        }
        for key in [keys.url, keys.headers, keys.body] {
            self.check_placeholders(key, placeholders);
        }
        let headers = self.request_headers(keys.headers)?;
        if Endpoint::parse_http(&Secret::new(&url).with_references_as("x")).is_none() {
            self.invalid(
                keys.url,
                &public_url(&url),
                "Not an https:// URL",
                "for example https://api.example.org/data",
            );
            return None;
        }
        let method = if is_post { Method::POST } else { Method::GET };
        Some(RequestSpec { method, headers, body: Secret::new(body), ..RequestSpec::get(&url, public_url(&url)) })
    }

    /// Warns of a word in braces that is not one of `known`, because it is probably a mistyped placeholder.
    pub(super) fn check_placeholders(&mut self, key: &str, known: &[&str]) {
        let text = self.text(key).unwrap_or_default();
        let is_word = |word: &&str| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
        let mut words = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0)).filter(is_word);
        if let Some(word) = words.find(|word| !known.contains(&format!("{{{word}}}").as_str())) {
            let known = known.join(", ");
            self.warn(
                key,
                format!("{{{word}}} is not a placeholder and is sent as it is; the placeholders are {known}"),
            );
        }
    }

    fn request_headers(&mut self, key: &str) -> Option<Vec<(String, Secret)>> {
        let text = self.text(key).unwrap_or_else(|| "{}".to_owned());
        let is_valid = |(name, value): (&String, &String)| {
            let is_framing = ["content-length", "transfer-encoding"].iter().any(|it| it.eq_ignore_ascii_case(name));
            let value = http::HeaderValue::from_str(&Secret::new(value).with_references_as("x"));
            !is_framing && http::HeaderName::from_bytes(name.as_bytes()).is_ok() && value.is_ok()
        };
        let why = match serde_json::from_str::<BTreeMap<String, String>>(&text) {
            Ok(headers) if headers.iter().all(is_valid) => {
                return Some(headers.into_iter().map(|(name, value)| (name, Secret::new(value))).collect());
            }
            Ok(_) => "a header is reserved, or has characters that HTTP does not allow",
            Err(_) => "Not a JSON object of strings",
        };
        let message = format!("Invalid value for configuration {key}: {why}");
        self.error(key, message, r#"for example {"X-API-Key":"${env:…}"}"#);
        None
    }
}
