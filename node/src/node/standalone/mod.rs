//! `twinfeed standalone`: a single node that is configured by a Kafka Connect worker's file and runs the given connectors.

mod files;
mod java_offsets;
mod setup;

use std::{
    net::TcpListener,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args as ClapArgs;
use twinfeed_cluster::raft;
use twinfeed_model::{defaults::with_defaults, spec::FieldError};
use twinfeed_runtime::supervise::JobError;
use twinfeed_settings::LoadedConfig;

pub(super) use self::setup::Setup;
use super::{options::admin_limits, refuse, run_loaded};
use crate::admin;

/// `twinfeed standalone`.
#[derive(Debug, ClapArgs)]
#[command(
    after_help = "Examples:\n  twinfeed standalone worker.properties source.properties    # exit 78 without these files"
)]
pub struct Args {
    /// A Kafka Connect worker's properties. TWINFEED_… variables take precedence
    #[arg(value_name = "WORKER")]
    worker: PathBuf,
    /// Connectors, each as properties or JSON
    #[arg(value_name = "CONNECTOR")]
    connectors: Vec<PathBuf>,
    /// Stop when standard input closes, so that the node does not outlive its parent process
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

/// Runs until it receives a signal, with the exit codes of `twinfeed node`. Nothing starts unless every file is valid.
pub fn run(args: &Args) -> ExitCode {
    match load(args) {
        Ok((loaded, setup)) => run_loaded(loaded, args.exit_with_stdin, Some(setup)),
        Err(error) => refuse(&*error),
    }
}

fn load(args: &Args) -> Result<(LoadedConfig, Setup), JobError> {
    let worker = files::worker(&args.worker)?;
    let mut loaded = worker.load(&args.worker, usable_address)?;
    let mut setup = Setup { connectors: Vec::new(), connect_offsets: worker.offsets_file().map(Path::to_owned) };
    for path in &args.connectors {
        let connector = files::connector(path, &worker)?;
        if setup.connectors.iter().any(|other| other.name == connector.name) {
            return Err(format!("`{}`: an earlier file also defines {}", path.display(), connector.name).into());
        }
        let config = with_defaults(&connector.config, &loaded.connectors.defaults);
        admin::validate(&connector.name, &config, admin_limits(&loaded.config))
            .map_err(|error| invalid(path, error))?;
        loaded.connectors.files.allowed.extend(connector.file());
        setup.connectors.push(connector);
    }
    loaded.connectors.files.denied.push(args.worker.clone());
    if loaded.is_default("cluster.name") {
        loaded.config.cluster.name = cluster_name(&loaded.config.data_dir);
    }
    Ok((loaded, setup))
}

fn invalid(path: &Path, error: admin::Error) -> String {
    let line = |FieldError { key, message, hint }: &FieldError| {
        let key = key.strip_prefix(admin::CONFIG_FIELD).unwrap_or(key);
        if hint.is_empty() { format!("\n  {key}: {message}") } else { format!("\n  {key}: {message} ({hint})") }
    };
    let why = match error {
        admin::Error::Invalid { fields, .. } => fields.iter().map(line).collect(),
        other => format!(" {other}"),
    };
    format!("the connector `{}` is invalid:{why}", path.display())
}

/// Returns a default address, or a free port on its host if another worker has it.
fn usable_address(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let bound = TcpListener::bind(address).or_else(|_| TcpListener::bind((host, 0)));
    bound.and_then(|listener| listener.local_addr()).map_or_else(|_| address.to_owned(), |usable| usable.to_string())
}

/// Returns the name that is stored in the data directory, or a new random one. The name selects the topic of the sources'
/// offsets, which workers with equally named connectors must not share.
fn cluster_name(data_dir: &Path) -> String {
    let random = || format!("standalone-{:.12}", uuid::Uuid::new_v4().simple().to_string());
    raft::stored_cluster_name(data_dir).unwrap_or_else(random)
}
