//! Saved contexts: each cluster's endpoints, trusted CAs and client credentials. They are stored in one file that only
//! the user can read, with secrets in separate files. Also selects the context for a run.

use std::{
    collections::BTreeMap,
    env, fs,
    io::Write as _,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use twinfeed_wire::TlsFiles;

use crate::{cli::Global, error::Error};

/// Default admin address of a node on this machine.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:9090";
const FILE_VARIABLE: &str = "WSCTL_CONFIG";
const TOKEN_VARIABLE: &str = "WSCTL_TOKEN";

/// The connection settings of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Context {
    pub(crate) endpoints: Vec<String>,
    /// PEM file with the CAs used to verify the nodes' certificates. None for the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) authority: Option<PathBuf>,
    /// The client certificate and its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
}

/// The contents of the contexts file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Contexts {
    #[serde(default)]
    pub(crate) current: Option<String>,
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// The resolved connection settings of one run.
#[derive(Clone)]
pub(crate) struct ConnectionSettings {
    pub(crate) endpoints: Vec<String>,
    pub(crate) files: TlsFiles,
    /// The bearer token.
    pub(crate) token: Option<String>,
}

impl ConnectionSettings {
    /// Selects the context and applies overrides from flags and environment variables. Explicit endpoints disable the
    /// current context, so that its token is never sent to a cluster it was not saved for.
    pub(crate) fn choose(global: &Global) -> Result<Self, Error> {
        let endpoints = global.endpoints.clone().unwrap_or_default();
        let context = match &global.context {
            Some(name) => Contexts::load()?.find(name)?.clone(),
            None if endpoints.is_empty() => {
                let contexts = Contexts::load()?;
                contexts.current.as_deref().map(|name| contexts.find(name)).transpose()?.cloned().unwrap_or_default()
            }
            None => Context::default(),
        };
        let token = match (env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty()), &context.token_file) {
            (Some(token), _) => Some(token),
            (None, Some(file)) => Some(read_token(file)?),
            (None, None) => None,
        };
        let endpoints = [endpoints, context.endpoints, vec![DEFAULT_ENDPOINT.to_owned()]];
        Ok(Self {
            endpoints: endpoints.into_iter().find(|some| !some.is_empty()).unwrap_or_default(),
            files: TlsFiles { own: context.certificate, authority: context.authority },
            token,
        })
    }
}

impl Contexts {
    /// Reads the file. A missing file counts as empty.
    ///
    /// # Errors
    /// [`Error::Usage`] if the file is unreadable or invalid.
    pub(crate) fn load() -> Result<Self, Error> {
        let path = file()?;
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(unusable(&path, &error.to_string())),
        };
        serde_json::from_str(&text).map_err(|error| unusable(&path, &error.to_string()))
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// [`Error::Usage`] if the file cannot be written.
    pub(crate) fn save(&self) -> Result<(), Error> {
        let path = file()?;
        let text = serde_json::to_string_pretty(self).expect("strings always encode as JSON");
        let new = path.with_extension("new");
        let written = || {
            if let Some(directory) = path.parent() {
                fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            }
            // A temporary file left by an earlier run may be readable by others.
            let _ = fs::remove_file(&new);
            write_secret(&new, &format!("{text}\n"))?;
            fs::rename(&new, &path)
        };
        written().map_err(|error| unusable(&path, &error.to_string()))
    }

    /// Returns the context with this name.
    ///
    /// # Errors
    /// [`Error::Usage`] if there is none. The error lists the existing contexts.
    pub(crate) fn find(&self, name: &str) -> Result<&Context, Error> {
        self.contexts.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            let help = match known.as_slice() {
                [] => "no contexts are saved; create one with: wsctl context add NAME --endpoints HOST:PORT".to_owned(),
                known => format!("saved contexts: {}", known.join(", ")),
            };
            Error::usage(format!("context {name:?} does not exist"), help)
        })
    }
}

/// Creates a file that only the user can read. Fails if the file exists.
pub(crate) fn write_secret(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Reads a token file, and rejects one that other users can access.
fn read_token(path: &Path) -> Result<String, Error> {
    let shown = path.display();
    let unreadable = |error: std::io::Error| {
        Error::usage(
            format!("cannot read the token in {shown}: {error}"),
            "check the context's token file: wsctl context ls",
        )
    };
    if fs::metadata(path).map_err(unreadable)?.permissions().mode() & 0o077 != 0 {
        return Err(Error::usage(
            format!("other users can read the token in {shown}"),
            format!("restrict it with: chmod 600 {shown}"),
        ));
    }
    let token = fs::read_to_string(path).map_err(unreadable)?.trim().to_owned();
    if token.is_empty() {
        return Err(Error::usage(
            format!("the token file {shown} is empty"),
            "create a token with: wsctl token create NAME --role ROLE",
        ));
    }
    Ok(token)
}

fn file() -> Result<PathBuf, Error> {
    let set = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let directory = || set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")));
    set(FILE_VARIABLE).or_else(|| Some(directory()?.join("wsctl/contexts.json"))).ok_or_else(|| {
        Error::usage(
            "cannot locate the contexts file: HOME is not set",
            format!("set {FILE_VARIABLE} to the path of a file"),
        )
    })
}

fn unusable(path: &Path, why: &str) -> Error {
    Error::usage(
        format!("{}: {why}", path.display()),
        format!("fix or remove the file, or set {FILE_VARIABLE} to another one"),
    )
}
