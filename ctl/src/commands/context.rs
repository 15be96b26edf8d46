//! `wsctl context`: manages the saved cluster contexts. No cluster is contacted.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;

use crate::{
    cli::Global,
    contexts::{Context, Contexts},
    error::Error,
    output::{
        Column::{self, Left},
        Item, Output,
    },
    text::or_dash,
};

const COLUMNS: &[Column] = &[Left("CURRENT"), Left("NAME"), Left("ENDPOINTS"), Left("TLS"), Left("AUTHENTICATED BY")];

/// Verbs of `context`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Save a context; the first one saved becomes the current context
    #[command(after_help = "Examples:\n  wsctl context add here --endpoints 127.0.0.1:9090")]
    Add(Arguments),
    /// List the contexts; * marks the current one
    #[command(visible_alias = "list", after_help = "Examples:\n  wsctl context ls")]
    Ls,
    /// Set the current context, which is used unless endpoints are given
    #[command(after_help = "Examples:\n  wsctl context use here")]
    Use {
        /// Name of the context
        name: String,
    },
    /// Remove a context; the files it refers to are kept
    #[command(visible_alias = "remove", after_help = "Examples:\n  wsctl context rm here")]
    Rm {
        /// Name of the context
        name: String,
    },
}

/// Arguments of `context add`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the context; replaces an existing context of that name
    name: String,
    /// Directory created by `twinfeed tls client`, with the CA certificate, client certificate and key
    #[arg(long, value_name = "DIR", conflicts_with_all = ["authority", "certificate", "key"])]
    tls: Option<PathBuf>,
    /// PEM file with the CA certificates used to verify the nodes
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
    /// PEM file with the client certificate
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// PEM file with the client's private key
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// File containing the API token; must not be readable by other users
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

pub(crate) fn run(global: &Global, output: Output, command: Command) -> Result<(), Error> {
    let mut contexts = Contexts::load()?;
    let words = match command {
        Command::Ls => return ls(&contexts, output),
        Command::Add(arguments) => {
            let name = arguments.name.clone();
            let context = read(global.endpoints.clone().unwrap_or_default(), arguments)?;
            contexts.contexts.insert(name.clone(), context);
            let is_current = *contexts.current.get_or_insert_with(|| name.clone()) == name;
            format!("context/{name} saved{}\n", if is_current { " and in use" } else { "" })
        }
        Command::Use { name } => {
            contexts.find(&name)?;
            contexts.current = Some(name.clone());
            format!("context/{name} in use\n")
        }
        Command::Rm { name } => {
            contexts.find(&name)?;
            contexts.contexts.remove(&name);
            contexts.current.take_if(|current| *current == name);
            format!("context/{name} removed\n")
        }
    };
    contexts.save()?;
    output.progress(words.trim_end());
    Ok(())
}

fn read(endpoints: Vec<String>, arguments: Arguments) -> Result<Context, Error> {
    let Arguments { tls, authority, certificate, key, token_file, .. } = arguments;
    if endpoints.is_empty() {
        return Err(Error::usage("a context needs at least one endpoint", "add --endpoints HOST:PORT,..."));
    }
    let context = match tls {
        Some(directory) => {
            let own = (directory.join("certificate.pem"), directory.join("key.pem"));
            let authority = Some(directory.join("authority.pem"));
            Context { endpoints, authority, certificate: own.0.exists().then_some(own), token_file }
        }
        None => Context { endpoints, authority, certificate: certificate.zip(key), token_file },
    };
    // Store absolute paths, as later runs may start in another directory, and report a missing file now.
    let found = |path: PathBuf| {
        let missing = |error: std::io::Error| {
            Error::usage(format!("{}: {error}", path.display()), "nothing was saved; specify an existing file")
        };
        std::fs::metadata(&path).and_then(|_| std::path::absolute(&path)).map_err(missing)
    };
    Ok(Context {
        authority: context.authority.map(found).transpose()?,
        certificate: context.certificate.map(|(own, key)| Ok::<_, Error>((found(own)?, found(key)?))).transpose()?,
        token_file: context.token_file.map(found).transpose()?,
        ..context
    })
}

fn ls(contexts: &Contexts, output: Output) -> Result<(), Error> {
    let shown = |path: &Path| path.display().to_string();
    let item = |(name, context): (&String, &Context)| {
        let is_current = contexts.current.as_ref() == Some(name);
        let identity = match (&context.token_file, &context.certificate) {
            (Some(file), _) => format!("token in {}", shown(file)),
            (None, Some((certificate, _))) => format!("certificate {}", shown(certificate)),
            (None, None) => String::new(),
        };
        let cells = vec![
            if is_current { "*" } else { "" }.to_owned(),
            name.clone(),
            context.endpoints.join(","),
            or_dash(&context.authority.as_deref().map(shown).unwrap_or_default()),
            or_dash(&identity),
        ];
        let json = json!({ "name": name, "current": is_current, "context": context });
        Item { name: format!("context/{name}"), json, cells }
    };
    Ok(output.list(COLUMNS, &contexts.contexts.iter().map(item).collect::<Vec<_>>())?)
}
