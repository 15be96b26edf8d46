//! Checks, for every class, the keys that it does not define (unimplemented framework keys, typos and third-party keys), and
//! the references that would not be resolved.

use twinfeed_config::{References, nearest};
use twinfeed_connectors::ConnectorClass;

use super::{ConfigReader, registry::allows_references, templates::is_template};
use crate::{
    classes::{ALL_CLASSES, all_keys, find_key},
    foreign_keys::{KeyHandling, foreign_key},
    framework_keys as framework,
    rule_keys::VARIABLE_PREFIX,
    secret::{PROVIDERS_HINT, Secret},
    spec_keys as keys,
    template::Template,
};

/// Keys that every class accepts, although only the tables of the WebSocket source list them.
const OF_EVERY_CLASS: [&str; 3] = [framework::NAME.name, keys::CONNECTOR_CLASS, keys::TOPIC_CREATE];
/// Keys of transforms and converters: their own crate reads them.
const OF_CONVERSION: [&str; 5] =
    [keys::TRANSFORMS, "predicates", "key.converter", "value.converter", "header.converter"];
/// The foreign keys that have no effect on tasks for another reason than on streams.
const WITHOUT_EFFECT_ON_TASKS: [(&str, &str); 7] = [
    (framework::OFFSETS_TOPIC.name, "has no effect on this kind of connector"),
    ("errors.retry.timeout", RETRIES),
    ("errors.retry.delay.max.ms", RETRIES),
    ("exactly.once.support", "is not needed: every record is written exactly once regardless of its value"),
    ("transaction.boundary", TRANSACTIONS),
    ("transaction.boundary.interval.ms", TRANSACTIONS),
    ("tasks.max.enforce", "has no effect: tasks.max always applies"),
];
const RETRIES: &str = "has no effect: a bad record is not retried, and Kafka and databases are retried indefinitely";
const TRANSACTIONS: &str = "has no effect: a transaction holds whatever has been read since the previous one";

impl ConfigReader<'_> {
    /// Reports the keys that the class does not know, and then the references in those that it knows.
    pub(super) fn check_keys(&mut self, class: &ConnectorClass) {
        let (known, unknown): (Vec<_>, Vec<_>) = self.config.iter().partition(|(key, _)| is_known(class, key));
        for (key, value) in unknown {
            self.check_unknown_key(class, key, value);
        }
        for (key, value) in known {
            self.check_references(class, key, value);
        }
    }

    fn check_unknown_key(&mut self, class: &ConnectorClass, key: &str, value: &str) {
        if key == crate::symbol_keys::MARKET {
            return;
        }
        if let Some((_, why)) = WITHOUT_EFFECT_ON_TASKS.iter().find(|(name, _)| class.runs_as_tasks() && *name == key) {
            return self.warn(key, format!("it {why}"));
        }
        let similar = nearest(key, all_keys(class).map(|known| known.name).chain(OF_CONVERSION));
        // Kafka Connect ignores every unknown key, so only a key of Twinfeed's own, or a mistake that matters, is an error.
        let is_reserved =
            key.starts_with(keys::OWN_PREFIX) || class.reserved_prefixes.iter().any(|prefix| key.starts_with(prefix));
        let unknown = format!("Unknown configuration {key}");
        match (foreign_key(key), similar) {
            (Some(rule), _) if value.split(',').all(|item| rule.same.contains(&item.trim())) => {}
            (Some(rule), _) if rule.fate == KeyHandling::Ignored => self.warn(key, format!("it {}", rule.why)),
            (Some(rule), None) => {
                self.error(key, format!("Configuration {key} cannot be accepted: it {}", rule.why), "remove it");
            }
            (rule, Some(similar)) if rule.is_some() || is_reserved || self.matters(class, key, similar) => {
                self.error(key, unknown, format!("did you mean {similar}?"));
            }
            (None, None) if is_reserved => self.error(key, unknown, "docs/configuration.md lists the keys"),
            _ => {
                let own = find_key(class, &format!("{}{key}", keys::OWN_PREFIX));
                let hint = own.map(|own| format!("; did you mean {}?", own.name)).unwrap_or_default();
                self.warn(key, format!("unknown key; it is stored but has no effect{hint}"));
            }
        }
    }

    /// Returns whether the connector could miss a setting if an unknown key, which resembles the key `similar`, is ignored.
    fn matters(&self, class: &ConnectorClass, key: &str, similar: &str) -> bool {
        // Neither `topic` beside `topics`, nor `table.name` beside `table.name.format`, is a misspelling.
        let is_of_another_class = ALL_CLASSES.iter().any(|other| all_keys(other).any(|known| known.name == key));
        let is_left_over = (is_of_another_class || similar.starts_with(&format!("{key}."))) && self.is_given(similar);
        !is_left_over && !find_key(class, similar).is_some_and(|known| known.doc.starts_with("No effect"))
    }

    /// Refuses the references that would not be resolved, since they would be used literally.
    fn check_references(&mut self, class: &ConnectorClass, key: &str, value: &str) {
        if is_template(key) {
            // `check_templates` reports the errors in computed references.
            let template = Template::parse(self.without_token(key, value).expose()).unwrap_or_default();
            return self.check_providers(key, &template.literal());
        }
        // The readers of variables and of registries check their own keys.
        if key.starts_with(VARIABLE_PREFIX) || allows_references(key) {
            return;
        }
        let secret = Secret::new(value);
        let definition = find_key(class, key);
        if definition.is_some_and(|key| key.references != References::Refused) {
            return self.check_providers(key, &secret);
        }
        // In a task's SQL and in the keys of transforms, `${name:…}` with an unknown provider may be meant literally.
        let is_misspelt = definition.is_some() && !class.runs_as_tasks() && secret.bad_reference().is_some();
        if secret.has_reference() || is_misspelt {
            let message = format!("Invalid value for configuration {key}: references are not supported in this key");
            self.error(key, message, "use a literal value");
        }
    }

    fn check_providers(&mut self, key: &str, value: &Secret) {
        if let Some(why) = value.bad_reference() {
            self.error(key, format!("Invalid value for configuration {key}: {why}"), PROVIDERS_HINT);
        }
    }
}

/// Returns whether the class, the framework or the chain of transforms reads this key.
fn is_known(class: &ConnectorClass, key: &str) -> bool {
    match find_key(class, key) {
        Some(family) if family.name == keys::TOPIC_CREATION_PREFIX => foreign_key(key).is_none(),
        Some(_) => true,
        None => OF_EVERY_CLASS.contains(&key) || (twinfeed_transform::is_key(key) && key != keys::VALUE_FORMAT),
    }
}
