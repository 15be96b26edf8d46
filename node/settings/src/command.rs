//! `twinfeed config …`: inspects a configuration without starting a node. Results go to stdout and problems to stderr.
//! The exit code is 0 or `EXIT_CODE`.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::Subcommand;

use super::{ConfigError, EXIT_CODE, LoadedConfig, document, findings::Findings, load};

/// The subcommands of `twinfeed config`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Validate the file, the environment, and the certificates and secrets that they name; exit with code 78 if there
    /// is a problem. A file or variable that this machine lacks is a warning
    #[command(after_help = "Examples:\n  twinfeed config check --config node.toml")]
    Check {
        /// The node's TOML file
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Validate like `check`, on the node's own machine: a missing file or variable is a problem too
    #[command(after_help = "Examples:\n  twinfeed config preflight --config node.toml")]
    Preflight {
        /// The node's TOML file
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Print the effective values and where each was set; secrets are hidden
    #[command(after_help = "Examples:\n  twinfeed config print-effective --config node.toml")]
    PrintEffective {
        /// The node's TOML file
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Print the documentation of every key as Markdown
    #[command(after_help = "Examples:\n  twinfeed config docs")]
    Docs,
}

/// Runs the command.
///
/// # Errors
/// When stdout cannot be written.
pub fn run(command: Command) -> io::Result<ExitCode> {
    let path = match &command {
        Command::Docs => return succeed(&document()),
        Command::Check { config } | Command::Preflight { config } | Command::PrintEffective { config } => config,
    };
    let loaded = match load(path.as_deref()) {
        Ok(loaded) => loaded,
        Err(error) => return fail(&error),
    };
    warn(&loaded.warnings)?;
    match command {
        Command::PrintEffective { .. } => succeed(&loaded.effective()),
        _ => check(&loaded, matches!(command, Command::Preflight { .. })),
    }
}

fn check(loaded: &LoadedConfig, is_own_machine: bool) -> io::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let Findings { mut invalid, mut missing, warnings, .. } = runtime.block_on(loaded.check());
    if is_own_machine {
        invalid.append(&mut missing);
    }
    warn(&warnings)?;
    warn(&missing)?;
    if !invalid.is_empty() {
        fail(&loaded.invalid(invalid))
    } else if missing.is_empty() {
        succeed("the configuration is valid\n")
    } else {
        succeed(
            "the configuration is valid, except that what is missing on this machine was not checked; run \
             `twinfeed config preflight` on the node's machine\n",
        )
    }
}

fn warn(warnings: &[impl std::fmt::Display]) -> io::Result<()> {
    warnings.iter().try_for_each(|warning| writeln!(io::stderr(), "warning: {warning}"))
}

fn succeed(answer: &str) -> io::Result<ExitCode> {
    io::stdout().write_all(answer.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

fn fail(error: &ConfigError) -> io::Result<ExitCode> {
    let why = std::error::Error::source(error).map_or(String::new(), |source| format!(": {source}"));
    writeln!(io::stderr(), "error: {error}{why}")?;
    Ok(ExitCode::from(EXIT_CODE))
}
