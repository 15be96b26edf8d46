//! The parts of a change request: etags, request ids, the keys that differ, and unresolved markers of secrets.

use std::collections::BTreeSet;

use twinfeed_model::{config_update::unresolved_markers, connector::Config, redaction::redacted_config};

use super::Error;

/// The old and new value of a key, with secrets redacted; `None` if it is not set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyChange {
    pub(crate) key: String,
    pub(crate) before: Option<String>,
    pub(crate) after: Option<String>,
}

/// Returns the keys that differ, sorted by name, with secrets redacted.
pub(super) fn differences(before: &Config, after: &Config) -> Vec<KeyChange> {
    let shown_before = redacted_config(before);
    let shown_after = redacted_config(after);
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differing = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
    let change = |key: &String| KeyChange {
        key: key.clone(),
        before: shown_before.get(key).cloned(),
        after: shown_after.get(key).cloned(),
    };
    differing.map(change).collect()
}

/// Rejects a value in which `[hidden]` stands for no stored secret.
pub(super) fn refuse_hidden(name: &str, config: &Config, stored: &Config) -> Result<(), Error> {
    let errors = unresolved_markers(config, stored);
    if errors.is_empty() { Ok(()) } else { Err(Error::invalid_config(name, errors)) }
}

/// Parses an etag into a revision. An empty etag gives 0, which matches any revision.
pub(super) fn revision_of(etag: &str) -> Result<u64, Error> {
    match etag {
        "" => Ok(0),
        etag => match etag.parse() {
            Ok(revision) if revision > 0 => Ok(revision),
            _ => Err(Error::invalid_field("etag", "is not an etag returned by this API")),
        },
    }
}

/// Rejects a request id that is not a UUID: short ids would collide between clients.
pub(super) fn check_request_id(request_id: &str) -> Result<(), Error> {
    match uuid::Uuid::try_parse(request_id) {
        Ok(_) => Ok(()),
        Err(_) if request_id.is_empty() => Ok(()),
        Err(_) => Err(Error::invalid_field("request_id", "must be a UUID")),
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        config_update::{MergedConfig, merge},
        secret::HIDDEN,
    };

    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn without_a_mask_the_map_is_replaced_as_a_whole() {
        let stored = config(&[("a", "1"), ("b", "2")]);
        let merged = merge(&stored, &config(&[("b", "3")]), &[]);
        assert_eq!(merged, MergedConfig { config: config(&[("b", "3")]), rests_on_stored: false });
    }

    #[test]
    fn a_mask_changes_and_removes_only_its_keys() {
        let stored = config(&[("a.x", "1"), ("b", "2"), ("c", "3")]);
        let merged = merge(&stored, &config(&[("a.x", "9"), ("c", "ignored")]), &["a.x", "b"]);
        let expected = MergedConfig { config: config(&[("a.x", "9"), ("c", "3")]), rests_on_stored: true };
        assert_eq!(merged, expected);
    }

    #[test]
    fn a_redacted_value_that_is_sent_back_keeps_the_secret() {
        let stored = config(&[("websocket.auth.token", "s3cret"), ("kafka.topic", "t")]);
        let mut shown = redacted_config(&stored);
        assert_ne!(shown["websocket.auth.token"], "s3cret");
        shown.insert("kafka.topic".into(), "other".into());
        let pairs: Vec<_> = shown.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let merged = merge(&stored, &config(&pairs), &[]);
        assert_eq!(merged.config["websocket.auth.token"], "s3cret");
        assert_eq!(merged.config["kafka.topic"], "other");
        assert!(merged.rests_on_stored);
    }

    /// One value for each way in which a secret can appear.
    const SECRETS: [(&str, &str); 9] = [
        ("websocket.url", "wss://h/ws/pqia91ma19a5s61cv6a81va65sdf19v8a65a1?x=CANARY"),
        ("websocket.headers", "X-Plain:a,X-Api-Key:CANARY"),
        ("twinfeed.websocket.headers", r#"{"Cookie":"a=b; c=d,CANARY","X-Plain":"a"}"#),
        ("websocket.auth.token", "CANARY"),
        ("websocket.subscription.message", r#"{"op":"login","args":["CANARY",1]}"#),
        ("twinfeed.websocket.subscription.messages", r#"[{"op":"auth","args":["CANARY"]},"AUTH CANARY"]"#),
        ("producer.override.ssl.key.pem", "CANARY"),
        ("producer.override.sasl.anything", "CANARY"),
        ("somebodys.private.thing", "CANARY"),
    ];

    #[test]
    fn redacted_values_survive_a_round_trip_and_edited_ones_are_rejected() {
        let stored = config(&SECRETS);
        let shown = redacted_config(&stored);
        assert!(!format!("{shown:?}").contains("CANARY"), "{shown:?}");
        let pairs: Vec<_> = shown.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let whole = merge(&stored, &config(&pairs), &[]);
        assert_eq!(whole.config, stored);
        assert!(refuse_hidden("c", &whole.config, &stored).is_ok());
        for (key, value) in pairs {
            assert!(value.contains(HIDDEN), "{key}: {value}");
            let masked = merge(&stored, &config(&[(key, value)]), &[key]);
            assert_eq!(masked.config, stored, "{key}");
            // Edited outside the secret, or copied into another connector.
            let edited = merge(&stored, &config(&[(key, &format!("{value} "))]), &[]).config;
            assert!(refuse_hidden("c", &edited, &stored).is_err(), "{key}");
            let copied = config(&[(key, value)]);
            assert!(refuse_hidden("c", &copied, &Config::new()).is_err(), "{key}");
        }
    }

    #[test]
    fn etags_and_request_ids_are_checked() {
        assert_eq!(revision_of("").ok(), Some(0));
        assert_eq!(revision_of("41").ok(), Some(41));
        assert!(revision_of("0").is_err() && revision_of("x").is_err());
        assert!(check_request_id("").is_ok());
        assert!(check_request_id("0d0f3a52-3a5e-4a6c-9d0e-6b1f7a1f6b0e").is_ok());
        assert!(check_request_id("1").is_err());
    }
}
