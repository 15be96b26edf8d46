//! Resolves the references in the node's own configuration, and validates its secrets. No message quotes a value.

use std::{
    env, fs,
    io::ErrorKind,
    path::{self, Path},
};

use twinfeed_model::{
    connector::Config,
    secret::{Secret, SecretPart},
};
use twinfeed_net::SecretSources;

use super::{NodeConfig, Secrets, findings::Findings};

/// Minimum length of a secret: 96 random bits in base64.
const SECRET_BYTES_MIN: usize = 16;
const ADVICE: &str = "generate a secret with `openssl rand -hex 32`";

impl Secrets {
    /// Returns the variables and files that references may read.
    pub fn sources(&self) -> SecretSources {
        SecretSources { env_prefix: self.env_prefix.clone(), file_root: self.file_root.clone(), token: None }
    }
}

/// Replaces the root token and the encryption keys with their values.
pub(super) async fn prepare(findings: &mut Findings<'_>, config: &mut NodeConfig) {
    let sources = config.secrets.sources();
    let token = &mut config.access.root_token;
    if replace(findings, "access.root_token", token, &sources).await {
        check_length(findings, "access.root_token", token.expose(), "control the cluster");
    }
    for (path, keys, risk) in [
        ("secrets.store_key", &mut config.secrets.store_key, "read the store"),
        ("secrets.backup_key", &mut config.secrets.backup_key, "read a backup"),
    ] {
        if replace(findings, path, keys, &sources).await {
            for key in keys.expose().lines().filter(|key| !key.is_empty()) {
                check_length(findings, path, key, risk);
            }
        }
    }
}

/// Resolves a secret in place, and returns whether it has a value. A key that is set must not resolve to nothing.
async fn replace(findings: &mut Findings<'_>, key: &str, secret: &mut Secret, sources: &SecretSources) -> bool {
    if secret.is_empty() {
        return false;
    }
    let Some(value) = resolve(findings, key, "", secret, sources).await else { return false };
    if value.is_empty() {
        findings.add_invalid(key, format!("resolves to an empty value: check the variable or file that it names. If you have no secret yet, {ADVICE}"));
    }
    *secret = Secret::new(value);
    !secret.is_empty()
}

/// `risk` is what an attacker could do with the secret.
fn check_length(findings: &mut Findings<'_>, key: &str, secret: &str, risk: &str) {
    let length = secret.len();
    if length < SECRET_BYTES_MIN {
        let what = format!("has {length} characters, so an attacker could guess it and {risk}: {ADVICE}");
        findings.add_invalid(key, what);
    }
}

/// Returns `written` with its references resolved, or records why that fails. `entry` names it within a table.
pub(super) async fn resolve(
    findings: &mut Findings<'_>,
    key: &str,
    entry: &str,
    written: &Secret,
    sources: &SecretSources,
) -> Option<String> {
    let values = Config::from([(entry.to_owned(), written.expose().to_owned())]);
    let why = match sources.resolve_all(&values).await {
        Ok(mut values) => return values.remove(entry),
        Err(why) => why,
    };
    let why = why.trim_start_matches(": ");
    if is_missing(written, sources) {
        findings.add_missing(key, why);
    } else {
        findings.add_invalid(key, why);
    }
    None
}

/// Returns whether the references are all allowed, and one of them names something that this machine does not have.
fn is_missing(written: &Secret, sources: &SecretSources) -> bool {
    let is_file_missing = |file: &Path| match fs::canonicalize(file) {
        Ok(real) => real.starts_with(fs::canonicalize(&sources.file_root).ok()?).then_some(false),
        Err(error) => {
            let is_allowed = path::absolute(file).ok()?.starts_with(path::absolute(&sources.file_root).ok()?);
            (is_allowed && error.kind() == ErrorKind::NotFound).then_some(true)
        }
    };
    // `None` stands for a reference that is refused.
    let is_part_missing = |part: SecretPart<'_>| match part {
        SecretPart::Literal(_) => Some(false),
        SecretPart::Token => None,
        SecretPart::Env(name) => name.starts_with(&sources.env_prefix).then(|| env::var_os(name).is_none()),
        SecretPart::File { path, .. } => is_file_missing(Path::new(path)),
        SecretPart::Directory { path, file } => is_file_missing(&Path::new(path).join(file)),
    };
    let parts: Option<Vec<bool>> = written.parts().into_iter().map(is_part_missing).collect();
    parts.is_some_and(|parts| parts.contains(&true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate as config;

    /// Prepares a configuration whose key refers to a file with this text.
    async fn resolve_from_file(key: &str, text: &str) -> Result<NodeConfig, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("node.toml");
        let root = dir.path().display();
        fs::write(dir.path().join("secret"), text).expect("written");
        let toml = format!("secrets.file_root = \"{root}\"\n{key} = \"${{file:{root}/secret}}\"\n");
        fs::write(&file, toml).expect("written");
        let prepared = config::load(Some(&file)).expect("valid").prepare().await;
        prepared.map(|prepared| prepared.config).map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_root_token_is_read_from_its_file_and_must_be_long_enough() {
        let config = resolve_from_file("access.root_token", "0123456789abcdef\n").await.expect("long enough");
        assert_eq!(config.access.root_token.expose(), "0123456789abcdef");
        let refused = resolve_from_file("access.root_token", "hunter2").await.expect_err("too short");
        assert!(refused.contains("7 characters") && !refused.contains("hunter2"), "{refused}");
        let empty = resolve_from_file("access.root_token", "").await;
        assert!(empty.is_err(), "an empty file does not turn authentication off");
    }

    #[tokio::test]
    async fn store_keys_are_one_per_line_and_must_be_long_enough() {
        let two = format!("{}\n{}\n", "a".repeat(64), "b".repeat(64));
        let config = resolve_from_file("secrets.store_key", &two).await.expect("long enough");
        assert_eq!(config.secrets.store_key.expose().lines().count(), 2);
        let refused = resolve_from_file("secrets.store_key", &format!("{two}short\n")).await.expect_err("too short");
        assert!(refused.contains("secrets.store_key: has 5 characters"), "{refused}");
    }
}
