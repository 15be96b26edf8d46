//! `wsctl`, Twinfeed's command-line client: parses the arguments, runs one command and maps the result to an exit code.
//! It uses only the admin API, and does not depend on the node's crates beyond the protocol and shared utilities.
//!
//! | subject | files |
//! |---|---|
//! | a command or flag | `cli.rs`, and one file for each verb in `commands/` |
//! | JSON output; exit codes | `json.rs`; `error.rs` |
//! | finding a node that answers | `connection.rs` |
//! | formats of definition files | `definitions/` |
//! | the columns of `wsctl status` and `wsctl connector ls` | `commands/connector/mod.rs` |

mod bulk;
mod cli;
mod commands;
mod completion;
mod connection;
mod contexts;
mod definitions;
mod error;
mod histories;
mod invocation;
mod json;
mod market;
mod nodes;
mod output;
mod period;
mod recipes;
mod text;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use clap_complete::CompleteEnv;

use crate::{cli::Cli, commands::shell::COMPLETE_VARIABLE, error::Error};

fn main() -> ExitCode {
    // For a shell completion request, this prints the candidates and exits.
    CompleteEnv::with_factory(Cli::command).var(COMPLETE_VARIABLE).complete();
    let cli = Cli::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime {
        Ok(runtime) => runtime.block_on(run(cli)),
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(cli: Cli) -> ExitCode {
    let ended = tokio::select! {
        ended = commands::run(cli) => ended,
        _ = tokio::signal::ctrl_c() => Err(Error::Interrupted),
    };
    let code = match ended {
        Ok(code) => code,
        Err(error) => {
            eprint!("{}", error.report());
            error.exit_code()
        }
    };
    ExitCode::from(code)
}
