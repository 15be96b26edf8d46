//! Resolves references such as `${env:NAME}` on the node at dial time, so that the next connection uses a rotated
//! secret and no secret is ever stored. Anyone who may create a connector can write references, so only variables with
//! a prefix and regular files below one directory are readable, and resolved values are not resolved again.
//! `secret_access` limits this further for each connector.

use std::{
    env::VarError,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use twinfeed_model::{
    connector::Config,
    secret::{HIDDEN, Secret, SecretPart, TOKEN_REFERENCE},
};
use twinfeed_runtime::cause;

use super::{
    error::Error,
    redactor::Redactor,
    secret_access::{AccessDenied, SecretAccess},
    secret_file::{self, TEXT_BYTES_MAX},
};

/// The sources that references may read on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretSources {
    /// Required prefix of environment variables. Default `TWINFEED_SECRET_`.
    pub env_prefix: String,
    /// Directory that files must be in, after resolving symbolic links. Default `/etc/twinfeed/secrets`.
    pub file_root: PathBuf,
    /// The value of `${oauth2:token}` while a connector that uses OAuth 2.0 is dialed.
    pub token: Option<Secret>,
}

impl Default for SecretSources {
    fn default() -> Self {
        Self { env_prefix: "TWINFEED_SECRET_".into(), file_root: "/etc/twinfeed/secrets".into(), token: None }
    }
}

impl SecretSources {
    /// Replaces every reference in `values` with its value, for the node's own use. An error names the key, never a value.
    ///
    /// # Errors
    /// When a referenced variable or file does not exist or may not be read.
    pub async fn resolve_all(&self, values: &Config) -> Result<Config, String> {
        SecretReader { sources: self, access: &SecretAccess::default() }
            .resolve_all(values)
            .await
            .map_err(|error| error.to_string())
    }
}

/// Reads secrets on behalf of a connector.
#[derive(Clone, Copy)]
pub struct SecretReader<'a> {
    pub sources: &'a SecretSources,
    pub access: &'a SecretAccess,
}

/// A secret or a file that cannot be read until an operator acts. The text names the reference, never its value.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnreadableSecret(String);

/// Why a secret was not read, as the rest of a sentence that begins with its reference.
enum Refusal {
    /// The connector may not read it.
    Forbidden(AccessDenied),
    /// It cannot be read on this node. Another node may have it, or it may be provided later.
    Unavailable(String),
}

impl Refusal {
    fn of(self, reference: &str) -> String {
        match self {
            Self::Forbidden(why) => format!("{reference} {why}"),
            Self::Unavailable(why) => format!("{reference} {why}"),
        }
    }
}

impl SecretReader<'_> {
    /// Replaces every reference in `secret` with its value, and records the values in `sent`.
    pub async fn resolve(self, secret: &Secret, sent: &mut Redactor) -> Result<String, Error> {
        let mut text = String::new();
        for part in secret.parts() {
            let value = self.value(&part).await.map_err(|why| Error::Unusable(why.of(&written(&part))))?;
            if !matches!(part, SecretPart::Literal(_)) {
                sent.note(&value);
            }
            text.push_str(&value);
        }
        Ok(text)
    }

    /// Replaces every reference in `values` with its value. An error names the key, never a value.
    pub async fn resolve_all(self, values: &Config) -> Result<Config, UnreadableSecret> {
        let mut resolved = Config::new();
        for (key, value) in values {
            let value = self.resolve(&Secret::new(value.as_str()), &mut Redactor::default()).await;
            let why = |error| match error {
                Error::Unusable(why) => UnreadableSecret(format!("{key}: {why}")),
                other => UnreadableSecret(format!("{key}: {}", other.reason())),
            };
            resolved.insert(key.clone(), value.map_err(why)?);
        }
        Ok(resolved)
    }

    /// Returns why the connector may not read one of the references in `secret`, if so. A missing one is no reason.
    pub async fn forbidden(self, secret: &Secret) -> Option<String> {
        for part in secret.parts() {
            if let Err(refusal @ Refusal::Forbidden(_)) = self.value(&part).await {
                return Some(refusal.of(&written(&part)));
            }
        }
        None
    }

    /// Reads a text file below the root, such as a certificate.
    pub async fn read_file(self, path: &str) -> Result<String, UnreadableSecret> {
        self.text(path).await.map_err(|why| UnreadableSecret(why.of(path)))
    }

    /// Reads a binary file below the root. Errors name `reference`.
    pub async fn bytes(self, reference: &str, path: &str, bytes_max: u64) -> Result<Vec<u8>, Error> {
        self.whole_file(path, bytes_max).await.map_err(|why| Error::Unusable(why.of(reference)))
    }

    async fn value(self, part: &SecretPart<'_>) -> Result<String, Refusal> {
        match *part {
            SecretPart::Literal(literal) => Ok(literal.to_owned()),
            SecretPart::Token => {
                let token = self.sources.token.as_ref().ok_or_else(|| unavailable("is not available here"))?;
                Ok(token.expose().to_owned())
            }
            SecretPart::Env(name) => self.variable(name).await,
            SecretPart::File { path, key: None } => self.text(path).await,
            SecretPart::File { path, key: Some(key) } => self.property(path, key).await,
            SecretPart::Directory { path, file } => self.text(&format!("{path}/{file}")).await,
        }
    }

    async fn variable(self, name: &str) -> Result<String, Refusal> {
        let prefix = &self.sources.env_prefix;
        if !name.starts_with(prefix) {
            return Err(unavailable(format!("is not allowed; only variables named {prefix}* are")));
        }
        self.access.check_variable(name).map_err(Refusal::Forbidden)?;
        let value = std::env::var(name).map_err(|error| match error {
            VarError::NotPresent => unavailable("is not set on this node; set it in the environment of every node"),
            VarError::NotUnicode(_) => unavailable("is not utf-8 text"),
        })?;
        self.access.check_value(value.as_bytes(), None).await.map_err(Refusal::Forbidden)?;
        Ok(value)
    }

    /// Reads one key of a properties file. The value is trimmed, as in Kafka Connect.
    async fn property(self, path: &str, key: &str) -> Result<String, Refusal> {
        let bytes = self.unchecked_content(path, TEXT_BYTES_MAX).await?;
        let properties = twinfeed_properties::read(&text_of(&bytes)?);
        let value = properties.as_ref().ok().and_then(|all| all.get(key)).map(|value| value.trim().to_owned());
        // The check comes first, because whether a secret file has a certain key tells something about its content.
        let checked = self.access.check_value(value.as_deref().unwrap_or_default().as_bytes(), Some(&bytes)).await;
        checked.map_err(Refusal::Forbidden)?;
        properties.map_err(|why| unavailable(format!("does not refer to a valid .properties file: {why}")))?;
        value.ok_or_else(|| unavailable("names a key that the file does not have"))
    }

    async fn text(self, path: &str) -> Result<String, Refusal> {
        text_of(&self.whole_file(path, TEXT_BYTES_MAX).await?)
    }

    async fn whole_file(self, path: &str, bytes_max: u64) -> Result<Vec<u8>, Refusal> {
        let bytes = self.unchecked_content(path, bytes_max).await?;
        self.access.check_value(&bytes, None).await.map_err(Refusal::Forbidden)?;
        Ok(bytes)
    }

    /// Reads a regular file below the root. The caller checks the part that it hands out.
    async fn unchecked_content(self, path: &str, bytes_max: u64) -> Result<Vec<u8>, Refusal> {
        let file_root = &self.sources.file_root;
        let outside = |remark: &str| {
            let root = file_root.display();
            unavailable(format!(
                "is not below secrets.file_root ({root}){remark}; move the file there or change that key"
            ))
        };
        let root = tokio::fs::canonicalize(file_root).await.map_err(|error| {
            if error.kind() == ErrorKind::NotFound && !Path::new(path).starts_with(file_root) {
                return outside(", which does not exist on this node");
            }
            let root = file_root.display();
            let why = cause::describe(&error);
            unavailable(format!("needs secrets.file_root ({root}), which cannot be opened on this node: {why}"))
        })?;
        let real = tokio::fs::canonicalize(path).await.map_err(|_| unavailable("does not exist on this node"))?;
        if !real.starts_with(&root) {
            return Err(outside(""));
        }
        self.access.check_path(&real).await.map_err(Refusal::Forbidden)?;
        secret_file::read(&real, bytes_max).await.map_err(|why| unavailable(why.to_string()))
    }
}

/// Returns a file's text without its trailing line ends.
fn text_of(bytes: &[u8]) -> Result<String, Refusal> {
    let text = str::from_utf8(bytes).map_err(|_| unavailable("is not utf-8 text"))?;
    Ok(text.trim_end_matches(['\n', '\r']).to_owned())
}

/// Returns a reference as it is written in a configuration.
fn written(part: &SecretPart<'_>) -> String {
    match part {
        SecretPart::Literal(_) => HIDDEN.to_owned(),
        SecretPart::Token => TOKEN_REFERENCE.to_owned(),
        SecretPart::Env(name) => format!("${{env:{name}}}"),
        SecretPart::File { path, key: None } => format!("${{file:{path}}}"),
        SecretPart::File { path, key: Some(key) } => format!("${{file:{path}:{key}}}"),
        SecretPart::Directory { path, file } => format!("${{directory:{path}:{file}}}"),
    }
}

fn unavailable(why: impl Into<String>) -> Refusal {
    Refusal::Unavailable(why.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn resolved(sources: &SecretSources, text: &str) -> Result<String, String> {
        let reader = SecretReader { sources, access: &SecretAccess::default() };
        reader.resolve(&Secret::new(text), &mut Redactor::default()).await.map_err(|error| error.reason())
    }

    #[tokio::test]
    async fn references_read_files_below_the_root_as_connects_providers_do_and_nothing_else() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("root");
        std::fs::create_dir(&root).expect("created");
        std::fs::write(root.join("token"), "s3\n").expect("written");
        std::fs::write(root.join("pairs"), "a=1\n b: two \\\n  ${file:/etc/hostname}\n").expect("written");
        std::fs::write(root.join("no pairs"), "a=\\users canary").expect("written");
        std::fs::write(dir.path().join("outside"), "canary").expect("written");
        std::os::unix::fs::symlink(dir.path().join("outside"), root.join("link")).expect("linked");
        std::fs::File::create(root.join("large")).and_then(|file| file.set_len(1 << 30)).expect("a sparse 1 GiB file");
        std::fs::write(root.join("longer"), vec![b'x'; 70_000]).expect("written");
        std::fs::write(dir.path().join("root-beside"), "canary").expect("written");
        std::os::unix::fs::symlink("/dev/zero", root.join("zero")).expect("linked");
        std::os::unix::fs::symlink("/proc/self/environ", root.join("environ")).expect("linked");
        std::os::unix::fs::symlink("loop", root.join("loop")).expect("linked");
        let fifo = root.join("fifo");
        assert!(std::process::Command::new("mkfifo").arg(&fifo).status().expect("mkfifo runs").success());
        let sources = SecretSources { file_root: root.clone(), ..SecretSources::default() };
        let shown = root.display();

        assert_eq!(resolved(&sources, &format!("Bearer ${{file:{shown}/token}}")).await.as_deref(), Ok("Bearer s3"));
        // Resolved values are not resolved again.
        let pairs = format!("${{file:{shown}/pairs:b}}");
        assert_eq!(resolved(&sources, &pairs).await.as_deref(), Ok("two ${file:/etc/hostname}"));
        // This is how Kubernetes mounts and updates a secret.
        for (version, secret) in [("..1", "old"), ("..2", "new")] {
            std::fs::create_dir(root.join(version)).expect("created");
            std::fs::write(root.join(version).join("key"), secret).expect("written");
            std::os::unix::fs::symlink(version, root.join("..next")).expect("linked");
            std::fs::rename(root.join("..next"), root.join("..data")).expect("moved");
            if version == "..1" {
                std::os::unix::fs::symlink("..data/key", root.join("key")).expect("linked");
            }
            let found = resolved(&sources, &format!("${{directory:{shown}:key}}")).await;
            assert_eq!(found.as_deref(), Ok(secret));
        }
        for outside in ["link", "..", "missing"] {
            let refusal = resolved(&sources, &format!("${{directory:{shown}:{outside}}}")).await.expect_err(outside);
            assert!(refusal.contains(&format!(":{outside}}}")) && !refusal.contains("canary"), "{refusal}");
        }
        for (bad, why) in [
            ("/link", "is not below"),
            ("/../outside", "is not below"),
            ("/missing", "does not exist"),
            ("/large", "is larger than"),
            ("/longer", "is larger than"),
            ("/zero", "is not below"),
            ("/environ", "is not below"),
            ("/loop", "does not exist"),
            ("-beside", "is not below"),
            ("/fifo", "is not a regular file"),
            ("", "is not a regular file"),
            ("/pairs:c", "names a key that the file does not have"),
            ("/no pairs:a", "four hexadecimal digits"),
        ] {
            let refusal = resolved(&sources, &format!("${{file:{shown}{bad}}}")).await.expect_err(bad);
            assert!(refusal.contains(why), "{bad}: {refusal}");
            assert!(!refusal.contains("canary"));
        }
        for outside in ["/proc/self/environ", "/etc/hostname", "/dev/zero", "/"] {
            let refusal = resolved(&sources, &format!("${{file:{outside}}}")).await.expect_err(outside);
            assert!(refusal.contains("is not below"), "{refusal}");
        }
        // A relative path must not resolve to a secret that depends on the working directory.
        assert!(resolved(&sources, "${file:token}").await.expect_err("relative").contains("does not exist"));
    }

    #[tokio::test]
    async fn a_missing_root_is_reported_with_its_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let sources = SecretSources { file_root: dir.path().join("nowhere"), ..SecretSources::default() };
        for (file, why) in [("token", "is not below secrets.file_root"), ("nowhere/token", "needs secrets.file_root")] {
            let reference = format!("${{file:{}}}", dir.path().join(file).display());
            let refusal = resolved(&sources, &reference).await.expect_err(file);
            assert!(refusal.contains(why), "{refusal}");
        }
    }

    #[tokio::test]
    async fn properties_are_resolved_as_a_whole() {
        let sources = SecretSources { env_prefix: "CARGO_PKG_N".into(), ..SecretSources::default() };
        let values = |value: &str| Config::from([("client.id".to_owned(), value.to_owned())]);
        let resolved = sources.resolve_all(&values("a-${env:CARGO_PKG_NAME}")).await;
        assert_eq!(resolved, Ok(values("a-twinfeed-net")));
        let refused = sources.resolve_all(&values("${env:CARGO_PKG_NONE}")).await.expect_err("unset");
        assert!(refused.starts_with("client.id: ") && refused.contains("is not set"), "{refused}");
    }

    #[tokio::test]
    async fn only_variables_with_the_prefix_can_be_named() {
        let sources = SecretSources { env_prefix: "CARGO_PKG_N".into(), ..SecretSources::default() };
        assert_eq!(resolved(&sources, "a-${env:CARGO_PKG_NAME}").await.as_deref(), Ok("a-twinfeed-net"));
        assert!(resolved(&sources, "${env:PATH}").await.expect_err("refused").contains("not allowed"));
        assert!(resolved(&sources, "${env:CARGO_PKG_NONE}").await.expect_err("unset").contains("is not set"));
    }
}
