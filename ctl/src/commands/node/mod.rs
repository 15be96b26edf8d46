//! `wsctl node`: takes a node out of service, temporarily or permanently.

mod drain;
mod loglevel;
mod remove;
mod retire;
mod undrain;

use clap::Subcommand;
use serde_json::json;

use crate::{completion, error::Error, invocation::Invocation, output::Item};

/// Verbs of `node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the nodes and their Raft log positions
    #[command(visible_aliases = ["list", "ps"], after_help = "Examples:\n  wsctl node ls")]
    Ls,
    /// Move all work off a node, make-before-break; returns when the node is empty
    #[command(after_help = "Examples:\n  wsctl node drain n2")]
    Drain {
        /// Name of the node
        #[arg(add = completion::nodes())]
        node: String,
    },
    /// Allow a drained node to take work again
    #[command(after_help = "Examples:\n  wsctl node undrain n2")]
    Undrain {
        /// Name of the node
        #[arg(add = completion::nodes())]
        node: String,
    },
    /// Show or change the nodes' log levels at run time
    #[command(after_help = loglevel::EXAMPLES)]
    Loglevel(loglevel::Arguments),
    /// Remove a dead node permanently; its ID cannot be used again
    #[command(visible_alias = "rm", after_help = "Examples:\n  wsctl node remove n3 --yes")]
    Remove {
        /// Name of the node
        #[arg(add = completion::nodes())]
        node: String,
    },
    /// Drain a running node and remove it permanently, to scale the cluster down
    #[command(after_help = "Examples:\n  wsctl node retire n2 --yes")]
    Retire {
        /// Name of the node
        #[arg(add = completion::nodes())]
        node: String,
    },
}

pub(crate) async fn run(invocation: &mut Invocation, command: Command) -> Result<(), Error> {
    match command {
        Command::Ls => super::cluster::members::run(invocation).await,
        Command::Drain { node } => drain::run(invocation, node).await,
        Command::Undrain { node } => undrain::run(invocation, node).await,
        Command::Loglevel(arguments) => loglevel::run(invocation, arguments).await,
        Command::Remove { node } => remove::run(invocation, node).await,
        Command::Retire { node } => retire::run(invocation, node).await,
    }
}

/// Prints the result of a change to a node, as text or structured data.
fn changed(invocation: &Invocation, node: &str, words: &str) -> Result<(), Error> {
    let item = Item { name: format!("node/{node}"), json: json!({ "node": node, "result": words }), cells: Vec::new() };
    Ok(invocation.output.one(&item, &format!("node/{node} {words}\n"))?)
}
