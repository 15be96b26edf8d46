//! `twinfeed recover`: shows the plan of a recovery from this node's data directory, and carries it out once confirmed.

use std::{
    error::Error,
    io::{self, IsTerminal as _, Write as _},
    path::PathBuf,
    process::ExitCode,
};

use twinfeed_cluster::raft::{self, Recovery};

use super::{print_error, raft_options};

/// The exit code of a usage error, as clap's.
const USAGE_EXIT_CODE: u8 = 2;

/// `twinfeed recover`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  twinfeed recover --config node.toml --dry-run    # exit 1 while the node runs")]
pub struct Args {
    /// The surviving node's TOML file. Without it, the defaults and TWINFEED_… variables apply
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Show the plan, and do not carry it out
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Runs the command. The exit code is 0, 1 if it is refused, declined or fails, 2 if it cannot ask for confirmation, or
/// 78 for an invalid configuration.
pub fn run(args: &Args) -> ExitCode {
    let failed = |error: &dyn Error, code| {
        print_error(error);
        ExitCode::from(code)
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error, 1),
    };
    match runtime.block_on(options(args)) {
        Ok(options) => runtime.block_on(recover(args, &options)).unwrap_or_else(|error| failed(&*error, 1)),
        Err(error) => failed(&*error, twinfeed_settings::EXIT_CODE),
    }
}

/// Reads the configuration as the node does: the store may be sealed, and the other nodes may require TLS.
async fn options(args: &Args) -> Result<raft::Options, Box<dyn Error>> {
    let prepared = twinfeed_settings::load(args.config.as_deref())?.prepare().await?;
    Ok(raft_options(&prepared.config, prepared.credentials.as_ref()))
}

async fn recover(args: &Args, options: &raft::Options) -> Result<ExitCode, Box<dyn Error>> {
    let mut out = io::stdout();
    let name = &options.name;
    let Some(recovery) = Recovery::prepare(options).await? else {
        writeln!(out, "Node {name} is a cluster of one already, so there is nothing to recover: start it.")?;
        return Ok(ExitCode::SUCCESS);
    };
    writeln!(out, "{}", recovery.plan())?;
    if args.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !args.yes {
        if !io::stdin().is_terminal() {
            eprintln!("error: nothing was changed, as there is no terminal to ask for confirmation: pass --yes");
            return Ok(ExitCode::from(USAGE_EXIT_CODE));
        }
        eprint!("Type the name of this node to confirm that the others are lost for good: ");
        let mut typed = String::new();
        io::stdin().read_line(&mut typed)?;
        if typed.trim() != name {
            return Err(format!("nothing was changed, as the answer was not `{name}`").into());
        }
    }
    recovery.carry_out().await?;
    writeln!(out, "Recovered. Start {name}, then the other nodes with empty data directories.")?;
    Ok(ExitCode::SUCCESS)
}
