//! Resolves the references in the node's own secrets, once, before anything starts.

use crate::{
    config::NodeConfig,
    feed::SecretSources,
    kafka,
    model::{connector::Config, ids::ClusterId, secret::Secret},
};

/// Minimum length of a secret: 96 random bits in base64.
const SECRET_BYTES_MIN: usize = 16;

/// The reason why a secret or a Kafka property in the node's configuration is unusable. Never quotes a value.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretError {
    /// A reference in a Kafka property cannot be resolved; `why` names the property.
    #[error("kafka.properties: {why}")]
    UnresolvedKafkaProperty { why: String },
    #[error(transparent)]
    KafkaOptions(#[from] kafka::Error),
    /// A reference in a secret cannot be resolved; `why` names the key.
    #[error("{why}")]
    Unresolved { why: String },
    #[error("{key} resolves to an empty value: generate a secret with `openssl rand -hex 32`")]
    Empty { key: &'static str },
    /// `risk` is what an attacker could do with the secret.
    #[error(
        "{key} has {length} characters, so an attacker could guess it and {risk}: generate one with `openssl rand -hex 32`"
    )]
    TooShort { key: &'static str, length: usize, risk: &'static str },
}

/// Resolves and validates the secrets in the configuration.
///
/// # Errors
/// Which key is invalid, why, and what to do.
pub(super) async fn resolve(config: &mut NodeConfig, sources: &SecretSources) -> Result<(), SecretError> {
    resolve_kafka(config, sources).await?;
    let token = resolved("access.root_token", &config.access.root_token, sources).await?;
    check("access.root_token", token.expose(), "control the cluster")?;
    let store_key = resolved("secrets.store_key", &config.secrets.store_key, sources).await?;
    store_key.expose().lines().try_for_each(|key| check("secrets.store_key", key, "read the store"))?;
    (config.access.root_token, config.secrets.store_key) = (token, store_key);
    Ok(())
}

async fn resolve_kafka(config: &mut NodeConfig, sources: &SecretSources) -> Result<(), SecretError> {
    let resolved = sources.resolve_all(&config.kafka.properties).await;
    config.kafka.properties = resolved.map_err(|why| SecretError::UnresolvedKafkaProperty { why })?;
    let mut options = kafka::Options::new(ClusterId::default(), &config.kafka.bootstrap);
    options.properties.clone_from(&config.kafka.properties);
    Ok(options.check()?)
}

/// Resolves one secret. An unset key stays empty; a key that is set must not resolve to an empty value.
async fn resolved(key: &'static str, written: &Secret, sources: &SecretSources) -> Result<Secret, SecretError> {
    if written.is_empty() {
        return Ok(Secret::new(""));
    }
    let values = Config::from([(key.to_owned(), written.expose().to_owned())]);
    let mut values = sources.resolve_all(&values).await.map_err(|why| SecretError::Unresolved { why })?;
    let value = values.remove(key).unwrap_or_default();
    if value.is_empty() {
        return Err(SecretError::Empty { key });
    }
    Ok(Secret::new(value))
}

fn check(key: &'static str, secret: &str, risk: &'static str) -> Result<(), SecretError> {
    if secret.is_empty() || secret.len() >= SECRET_BYTES_MIN {
        return Ok(());
    }
    Err(SecretError::TooShort { key, length: secret.len(), risk })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config;

    /// Resolves a configuration whose key refers to a file with this text, and returns the result.
    async fn resolve_from_file(section: &str, key: &str, text: &str) -> Result<NodeConfig, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let sources = SecretSources { file_root: dir.path().to_owned(), ..SecretSources::default() };
        let (file, secret) = (dir.path().join("node.toml"), dir.path().join("secret"));
        std::fs::write(&secret, text).expect("written");
        std::fs::write(&file, format!("[{section}]\n{key} = \"${{file:{}}}\"\n", secret.display())).expect("written");
        let mut config = config::load(Some(&file)).expect("valid").config;
        resolve(&mut config, &sources).await.map(|()| config).map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_root_token_is_read_from_its_file_and_must_be_long_enough() {
        let config = resolve_from_file("access", "root_token", "0123456789abcdef\n").await.expect("long enough");
        assert_eq!(config.access.root_token.expose(), "0123456789abcdef");
        let refused = resolve_from_file("access", "root_token", "hunter2").await.expect_err("too short");
        assert!(refused.contains("7 characters") && !refused.contains("hunter2"), "{refused}");
        assert!(
            resolve_from_file("access", "root_token", "").await.is_err(),
            "an empty file does not turn authentication off"
        );
    }

    #[tokio::test]
    async fn store_keys_are_one_per_line_and_must_be_long_enough() {
        let two = format!("{}\n{}\n", "a".repeat(64), "b".repeat(64));
        let config = resolve_from_file("secrets", "store_key", &two).await.expect("long enough");
        assert_eq!(config.secrets.store_key.expose().lines().count(), 2);
        let refused = resolve_from_file("secrets", "store_key", &format!("{two}short\n")).await.expect_err("too short");
        assert!(refused.contains("secrets.store_key has 5 characters"), "{refused}");
    }
}
