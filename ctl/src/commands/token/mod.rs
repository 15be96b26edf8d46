//! `wsctl token`: manages API tokens and their roles.

mod create;
mod ls;
mod revoke;

use clap::Subcommand;
use twinfeed_proto::admin::Role;

use crate::{error::Error, invocation::Invocation};

/// Verbs of `token`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a token; its secret is shown only once, and the cluster stores only a hash
    #[command(after_help = create::EXAMPLES)]
    Create(create::Arguments),
    /// List the tokens with their roles, connectors and expiry times
    #[command(visible_alias = "list", after_help = "Examples:\n  wsctl token ls")]
    Ls,
    /// Revoke a token on all nodes, effective immediately
    #[command(after_help = "Examples:\n  wsctl token revoke grafana --yes")]
    Revoke {
        /// Name of the token
        name: String,
    },
}

pub(crate) async fn run(invocation: &mut Invocation, command: Command) -> Result<(), Error> {
    match command {
        Command::Create(arguments) => create::run(invocation, arguments).await,
        Command::Ls => ls::run(invocation).await,
        Command::Revoke { name } => revoke::run(invocation, name).await,
    }
}

/// Returns the role's name as `--role` accepts it.
pub(crate) fn role_word(role: Role) -> &'static str {
    match role {
        Role::Unspecified => "nothing",
        Role::Read => "read",
        Role::Operate => "operate",
        Role::Admin => "admin",
    }
}

/// Describes a token's connector scope. An empty pattern means all connectors.
pub(crate) fn scope_label(connectors: &str) -> &str {
    if connectors.is_empty() { "all connectors" } else { connectors }
}
