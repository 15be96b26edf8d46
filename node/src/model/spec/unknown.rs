//! Checks for keys that are not in the table (unimplemented framework keys, typos and third-party keys), and for
//! references that would not be resolved.

use super::registry::allows_references;
use super::{ConfigReader, templates::is_template};
use crate::model::{
    feed_keys::{
        CLIENT_PEM, OAUTH2_CLIENT_ID, OAUTH2_CLIENT_SECRET, OAUTH2_PARAMETERS, OAUTH2_SCOPE, OAUTH2_TOKEN_URL,
        PROXY_URL,
    },
    foreign_keys::{FOREIGN_KEYS, KeyHandling, foreign_key},
    rule_keys::VARIABLE_PREFIX,
    secret::PROVIDERS_HINT,
    spec_keys as keys,
    template::Template,
};

/// Prefixes that only this connector uses. An unknown key with one is a typo, even if no known key is similar.
const OWN_FAMILIES: [&str; 4] = [keys::OWN_PREFIX, "websocket.", "kafka.", "producer."];
/// Keys whose references a node resolves, besides `producer.override.*` and templates.
const RESOLVED: [&str; 9] = [
    keys::BACKFILL_URL,
    keys::BACKFILL_MESSAGE,
    PROXY_URL,
    CLIENT_PEM,
    OAUTH2_TOKEN_URL,
    OAUTH2_CLIENT_ID,
    OAUTH2_CLIENT_SECRET,
    OAUTH2_SCOPE,
    OAUTH2_PARAMETERS,
];

/// Keys of transforms and converters: their own crate reads them.
pub(super) const OF_CONVERSION: [&str; 5] =
    [keys::TRANSFORMS, "predicates", "key.converter", "value.converter", "header.converter"];

impl ConfigReader<'_> {
    pub(super) fn check_unknown(&mut self) {
        let config = self.config;
        for (key, value) in config {
            let is_known = keys::definition(key).is_some() || twinfeed_transform::is_key(key);
            if is_known || key.starts_with(keys::PRODUCER_OVERRIDE_PREFIX) || key.starts_with(VARIABLE_PREFIX) {
                continue;
            }
            match foreign_key(key) {
                Some(rule) if value.split(',').all(|item| rule.same.contains(&item.trim())) => {}
                Some(rule) if rule.fate == KeyHandling::Refused => {
                    let message = format!("Configuration {key} cannot be accepted: it {}", rule.why);
                    self.error(key, message, "remove it");
                }
                Some(rule) => self.warn(key, format!("it {}", rule.why)),
                // `topic` reads these.
                None if key.starts_with(keys::TOPIC_CREATION_PREFIX) => {}
                None => self.check_stray(key),
            }
        }
    }

    /// Reports an unknown key.
    fn check_stray(&mut self, key: &str) {
        let ours = keys::all().map(|known| known.name);
        let foreign = FOREIGN_KEYS.iter().map(|known| known.name).filter(|name| !name.ends_with('.'));
        match nearest(key, ours.chain(foreign).chain(OF_CONVERSION)) {
            Some(near) => self.error(key, format!("Unknown configuration {key}"), format!("did you mean {near}?")),
            None if OWN_FAMILIES.iter().any(|family| key.starts_with(family)) => {
                self.error(key, format!("Unknown configuration {key}"), "docs/configuration.md lists the keys");
            }
            None => self.warn(key, "unknown key; it is stored but has no effect"),
        }
    }

    /// Refuses references that would not be resolved, since they would be used literally.
    pub(super) fn check_references(&mut self) {
        let config = self.config;
        for (key, value) in config {
            let secret = self.without_token(key, value);
            let is_override = key.starts_with(keys::PRODUCER_OVERRIDE_PREFIX);
            if RESOLVED.contains(&key.as_str()) || is_override || is_template(key) {
                // `check_templates` reports the errors in computed references.
                let literal = if is_template(key) {
                    Template::parse(secret.expose()).unwrap_or_default().literal()
                } else {
                    secret
                };
                if let Some(why) = literal.bad_reference() {
                    let message = format!("Invalid value for configuration {key}: {why}");
                    self.error(key, message, PROVIDERS_HINT);
                }
            } else if twinfeed_transform::is_key(key)
                && !allows_references(key)
                && secret.with_references_as("") != *value
            {
                let message =
                    format!("Invalid value for configuration {key}: references are not supported in this key");
                self.error(key, message, "use a literal value");
            } else if keys::definition(key).is_some() || key.starts_with(keys::TOPIC_CREATION_PREFIX) {
                let has_reference = secret.with_references_as("") != *value || secret.bad_reference().is_some();
                if has_reference {
                    let message =
                        format!("Invalid value for configuration {key}: references are not supported in this key");
                    self.error(key, message, "use a literal value");
                }
            }
        }
    }
}

/// Returns the known name of which `key` may be a misspelling, ignoring case and the kind of separator.
pub(super) fn nearest<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |text: &str| text.trim().to_ascii_lowercase().replace(['_', '-'], ".");
    let key = plain(key);
    // At most a sixth of the name may differ: `websocket.ur` is a typo, `foo` is a third-party key.
    let limit = (key.len() / 6).clamp(1, 4);
    // Or its last part is missing: `retention` for `retention.ms`.
    let is_prefix = |name: &str| key.len() > 5 && name.strip_prefix(&key).is_some_and(|rest| rest.starts_with('.'));
    // The distance costs the product of both lengths. An edit changes the length by one and the set of letters by two.
    let letters = |text: &str| text.chars().fold(0_u64, |set, letter| set | 1 << (letter as u32 % 64));
    let (length, key_letters) = (key.chars().count(), letters(&key));
    let may_be_near = |name: &str| {
        name.len().abs_diff(length) <= limit && (letters(name) ^ key_letters).count_ones() as usize <= 2 * limit
    };
    known
        .filter(|name| is_prefix(name) || may_be_near(name))
        .map(|name| (strsim::osa_distance(&key, name), name))
        .filter(|(distance, name)| *distance <= limit || is_prefix(name))
        .min()
        .map(|(_, name)| name)
}
